//! Writes responses to the socket: one vectored send for all that are ready.

use engine::rt::Outgoing;
use smallvec::SmallVec;

use super::close::CloseReason;
use super::loans::Loans;
use super::reply::Response;
use super::socket::Socket;
use super::watch::{Kinds, Watch};

/// Sends the responses in order. `parked` is the memory that later requests hold meanwhile. The connection is
/// closed if the peer does not read each [`PIECE_BYTES`] within the response progress timeout.
pub(crate) async fn send(
    stream: &Socket,
    responses: &[Response],
    watch: &Watch,
    loans: &Loans,
    parked: Kinds,
) -> Result<(), CloseReason> {
    watch.begin_sending(responses.iter().map(Response::keeps).fold(parked, Kinds::and));
    let loan = loans.begin_send();
    let mut later = responses.iter().flat_map(move |response| response.pieces_under(loan));
    let mut offered: Vec<Outgoing<'_>> = Vec::new();
    let mut taken = 0_usize;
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
    bufs: SmallVec<[Outgoing<'a>; 8]>,
    len: usize,
}

impl Piece<'_> {
    async fn send(&mut self, stream: &Socket, watch: &Watch) -> Result<(), CloseReason> {
        watch
            .unless_killed(std::pin::pin!(stream.send_outgoing(&self.bufs)))
            .await?
            .map_err(CloseReason::Broken)?;
        watch.sent_piece();
        self.bufs.clear();
        self.len = 0;
        Ok(())
    }
}

/// Bytes that a peer must read to count as making progress. With the timeout of 30 s, that is 9
/// KB/s.
const PIECE_BYTES: usize = 256 << 10;
/// Buffers per send: the kernel takes 1024 (`IOV_MAX`).
const PIECE_BUFS: usize = 1024;
/// Most large responses have no more buffers than this, so their list is allocated once.
const USUAL_BUFS: usize = 32;
