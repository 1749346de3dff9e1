//! Writes responses to the socket: one vectored send for all that are ready.

use engine::rt::Outgoing;
use smallvec::SmallVec;

use super::close::CloseReason;
use super::reply::Response;
use super::socket::Socket;
use super::watch::{Kinds, Watch};

/// Sends the responses in order. `parked` is the memory that later requests hold meanwhile. The connection is
/// closed if the peer does not read each [`PIECE_BYTES`] within the response progress timeout.
pub(crate) async fn send(
    stream: &Socket,
    responses: &[Response],
    watch: &Watch,
    parked: Kinds,
) -> Result<(), CloseReason> {
    watch.begin_sending(responses.iter().map(Response::keeps).fold(parked, Kinds::and));
    let mut piece = Piece::default();
    for mut rest in responses.iter().flat_map(Response::pieces) {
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
            .unless_killed(stream.send_outgoing(&self.bufs))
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
