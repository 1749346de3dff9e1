//! Writes responses to the socket: one vectored send for all that are ready.

use std::io::IoSlice;

use engine::rt::OutgoingPiece;
use smallvec::SmallVec;

use super::close::CloseReason;
use super::loans::Loans;
use super::reply::Response;
use super::socket::Socket;
use super::watch::Watch;

/// Sends as much of short responses, `bytes` in all, as the socket takes without waiting. Returns the number
/// of bytes sent. Unless that is all of them, [`send`] must follow.
pub(super) fn try_send(
    stream: &Socket,
    responses: &[Response],
    bytes: usize,
    watch: &Watch,
    loans: &Loans,
) -> Result<usize, CloseReason> {
    let (Socket::Plain(plain), 1..=SHORT_BYTES) = (stream, bytes) else { return Ok(0) };
    if let Some(reason) = watch.killed() {
        return Err(reason);
    }
    let mut bufs = SmallVec::<IoSlice<'_>, USUAL_BUFS>::new();
    for response in responses {
        response.pieces().for_each(|piece| bufs.push(IoSlice::new(piece.bytes())));
    }
    let taken = plain.try_send(&bufs).map_err(CloseReason::Broken)?;
    if taken == bytes {
        // Each send settles exactly one earlier loan, even if it lends nothing.
        loans.begin_send();
        watch.end_sending();
    }
    Ok(taken)
}

/// Sends the responses in order, except for the bytes that the socket has `taken` from [`try_send`].
/// The connection is closed if the peer does not read each [`PIECE_BYTES`] within the response progress
/// timeout.
pub(crate) async fn send(
    stream: &Socket,
    responses: &[Response],
    mut taken: usize,
    watch: &Watch,
    loans: &Loans,
) -> Result<(), CloseReason> {
    watch.begin_sending();
    let loan = loans.begin_send();
    let mut later = responses.iter().flat_map(move |response| response.pieces_under(loan));
    let mut offered: Vec<OutgoingPiece<'_>> = Vec::new();
    // Only a send that waits has to show progress, so the socket first gets all that it has room for.
    if let Socket::Plain(plain) = stream
        && responses.iter().map(Response::len).sum::<usize>() > PIECE_BYTES
    {
        offered.reserve(USUAL_BUFS);
        offered.extend(later.by_ref().take(PIECE_BUFS));
        taken = plain.try_send_outgoing(&offered).map_err(CloseReason::Broken)?;
    }
    let mut piece = Piece::default();
    for mut rest in offered.into_iter().chain(&mut later) {
        if taken > 0 {
            let sent = taken.min(rest.bytes().len());
            taken -= sent;
            rest = rest.split_at(sent).1;
        }
        while let len @ 1.. = rest.bytes().len().min(PIECE_BYTES - piece.len) {
            let (now, later) = rest.split_at(len);
            piece.bufs.push(now);
            piece.len += len;
            rest = later;
            if piece.len == PIECE_BYTES || piece.bufs.len() == PIECE_BUFS {
                piece.send(stream, watch).await?;
            }
        }
    }
    if piece.len > 0 {
        piece.send(stream, watch).await?;
    }
    watch.end_sending();
    Ok(())
}

#[derive(Default)]
struct Piece<'a> {
    bufs: SmallVec<OutgoingPiece<'a>, 8>,
    len: usize,
}

impl Piece<'_> {
    async fn send(&mut self, stream: &Socket, watch: &Watch) -> Result<(), CloseReason> {
        watch
            .unless_killed(std::pin::pin!(stream.send_outgoing(&self.bufs)))
            .await?
            .map_err(CloseReason::Broken)?;
        watch.begin_sending();
        self.bufs.clear();
        self.len = 0;
        Ok(())
    }
}

/// Bytes that a peer must read to count as making progress. With the timeout of 30 s, that is 9
/// KB/s.
const PIECE_BYTES: usize = 256 << 10;
/// Responses of up to this many bytes have no slice that could be sent by reference.
const SHORT_BYTES: usize = 32 << 10;
/// Buffers per send: the kernel takes 1024 (`IOV_MAX`).
const PIECE_BUFS: usize = 1024;
/// Most large responses have no more buffers than this, so their list is allocated once.
const USUAL_BUFS: usize = 32;

#[cfg(test)]
mod tests {
    use engine::buf::Slice;
    use engine::rt::{Instant, Rt, Stream, sim};
    use futures_util::future::join;
    use wire::writer::Writer;

    use super::*;
    use crate::conn::reply::Records;

    fn response() -> Response {
        let (mut records, mut writer) = (Records::default(), Writer::new());
        let (token, _) = records.push([Slice::from_vec(b"abc".to_vec())]);
        writer.bytes(b"<");
        writer.splice(token, 3);
        writer.bytes(b">");
        Response::new(writer.finish(), records)
    }

    async fn pair(rt: &Rt) -> (Stream, Socket) {
        let listener = rt.listen(([127, 0, 0, 1], 0).into(), 1).await.unwrap();
        let (client, accepted) = join(rt.connect(listener.local_addr()), listener.accept()).await;
        (client.unwrap(), Socket::Plain(Stream::adopt(rt, accepted.unwrap().0).unwrap()))
    }

    /// What a client receives of two responses, and when, if its socket has `room` for only so many bytes.
    async fn receive(rt: Rt, room: usize, tries_first: bool) -> (Vec<u8>, Instant) {
        const WINDOW_BYTES: usize = 256 << 10;
        let (client, server) = pair(&rt).await;
        let (watch, loans) = (Watch::new(), Loans::default());
        let (responses, earlier) = ([response(), response()], WINDOW_BYTES - room);
        let mut received = vec![0_u8; earlier + 10];
        server.send(&received[..earlier]).await.unwrap();
        let sending = async {
            let mut taken = 0;
            if tries_first {
                taken = try_send(&server, &responses, 10, &watch, &loans).unwrap();
                assert_eq!(taken, room);
            }
            if taken < 10 {
                send(&server, &responses, taken, &watch, &loans).await.unwrap();
            }
        };
        let receiving = async {
            let mut len = 0;
            while len < received.len() {
                len += client.recv(&mut received[len..]).await.unwrap();
            }
        };
        join(sending, receiving).await;
        (received.split_off(earlier), rt.now())
    }

    #[test]
    fn a_send_without_a_future_delivers_the_same_bytes_at_the_same_time() {
        for room in 0..=10 {
            let run = |tries_first: bool| sim::run(1, move |rt| receive(rt, room, tries_first));
            let (short, general) = (run(true), run(false));
            assert_eq!(short.0, b"<abc><abc>");
            assert_eq!(short, general, "room for {room} bytes");
        }
    }

    #[test]
    fn a_send_continues_wherever_the_socket_was_full() {
        sim::run(1, async |rt| {
            let (client, server) = pair(&rt).await;
            let (watch, loans) = (Watch::new(), Loans::default());
            let responses = [response(), response()];
            for taken in 0..10 {
                send(&server, &responses, taken, &watch, &loans).await.unwrap();
                let (mut received, mut len) = ([0_u8; 16], 0);
                while taken + len < 10 {
                    len += client.recv(&mut received[len..]).await.unwrap();
                }
                assert_eq!(received[..len], b"<abc><abc>"[taken..]);
            }
        });
    }
}
