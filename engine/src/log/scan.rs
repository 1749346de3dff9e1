//! Reads a segment file from front to back, batch by batch, for recovery and verification.
//!
//! Several large reads are in flight. A batch that spans reads is checked in pieces, so only
//! headers and the rare control batch are copied.

use std::collections::VecDeque;
use std::io;
use std::rc::Rc;

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;

use crate::batch::header::{BatchError, BatchHeader, HEADER_BYTES, is_zero_header};
use crate::batch::legacy::{StoredSum, stored_header};
use crate::buf::BLOCK;
use crate::rt::{DMA_ALIGN, DmaBuf, File, Rt};

/// A batch found in the file.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    /// The batch's position in the file.
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
    /// The complete bytes, if this is a control batch.
    pub(crate) control: Option<Vec<u8>>,
}

/// Why there is no further batch at a position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum End {
    /// The file ends here.
    #[error("end of file")]
    OfFile,
    /// At least a header's length of zeros follows, so nothing was written here.
    #[error("zeros")]
    Zeros,
    /// The bytes are not a valid batch.
    #[error(transparent)]
    Bad(BatchError),
    /// The batch's checksum does not match.
    #[error("checksum does not match")]
    Checksum,
}

/// A sequential reader of one file.
pub(crate) struct Scanner {
    rt: Rt,
    file: File,
    len: u64,
    /// The position of the next byte to examine.
    position: u64,
    /// Buffers with the bytes from `position` on.
    pieces: VecDeque<Piece>,
    reads: FuturesOrdered<ReadFuture>,
    /// Where the next read starts.
    read_at: u64,
}

struct Piece {
    start: u64,
    bytes: Rc<DmaBuf>,
}

type ReadFuture = std::pin::Pin<Box<dyn Future<Output = (u64, io::Result<DmaBuf>)>>>;

impl Scanner {
    /// A scanner for bytes `from..len` of `file`.
    pub(crate) fn new(rt: &Rt, file: File, from: u64, len: u64) -> Self {
        Self {
            rt: rt.clone(),
            file,
            len,
            position: from,
            pieces: VecDeque::new(),
            reads: FuturesOrdered::new(),
            read_at: from - from % BLOCK as u64,
        }
    }

    /// The next batch, or why there is none. `payload` is called with the bytes of each batch in
    /// order, even if its checksum then fails.
    pub(crate) async fn next(
        &mut self,
        mut payload: impl FnMut(&[u8]),
    ) -> io::Result<Result<Found, End>> {
        self.rt.yield_now().await;
        let position = self.position;
        self.fill(position + HEADER_BYTES as u64).await?;
        let mut head = [0; HEADER_BYTES];
        let have = self.copy(position, &mut head);
        if have == 0 {
            return Ok(Err(End::OfFile));
        }
        if is_zero_header(&head[..have]) {
            return Ok(Err(End::Zeros));
        }
        let header = match stored_header(&head[..have]) {
            Ok(header) => header,
            Err(error) => return Ok(Err(End::Bad(error))),
        };
        let (size, left) = (header.size() as u64, self.len - position);
        if size > left {
            let have = usize::try_from(left).unwrap_or(usize::MAX);
            let cut = BatchError::Truncated { have, need: header.size() };
            return Ok(Err(End::Bad(cut)));
        }
        let keep = header.attributes.is_control() && header.size() <= CONTROL_MAX;
        let mut control = keep.then(Vec::new);
        let crc = self.sum(StoredSum::new(&head), size, &mut control, &mut payload).await?;
        if crc != header.crc {
            return Ok(Err(End::Checksum));
        }
        self.position = position + size;
        self.drop_before(self.position);
        Ok(Ok(Found { position, header, control }))
    }

    /// The header of the batch that [`Scanner::next`] would check, if there is one in format 2.
    pub(crate) async fn peek(&mut self) -> io::Result<Option<BatchHeader>> {
        self.fill(self.position + HEADER_BYTES as u64).await?;
        let mut head = [0; HEADER_BYTES];
        let have = self.copy(self.position, &mut head);
        Ok(BatchHeader::decode(&head[..have]).ok())
    }

    /// Checksum of the batch of `size` bytes at the position.
    async fn sum(
        &mut self,
        mut sum: StoredSum,
        size: u64,
        control: &mut Option<Vec<u8>>,
        payload: &mut impl FnMut(&[u8]),
    ) -> io::Result<u32> {
        let (start, end) = (self.position, self.position + size);
        let covers_from = start + sum.covers_from() as u64;
        let mut at = start;
        while at < end {
            self.fill(at + 1).await?;
            let Some(piece) = self.piece_at(at) else {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the file became shorter",
                ));
            };
            let from = usize::try_from(at - piece.start).expect("inside a buffer");
            let count =
                piece.bytes.len().min(usize::try_from(end - piece.start).unwrap_or(usize::MAX));
            let bytes = &piece.bytes[from..count];
            let covered = usize::try_from(covers_from.saturating_sub(at)).expect("small");
            sum.add(bytes.get(covered..).unwrap_or_default());
            payload(bytes);
            if let Some(control) = control {
                control.extend_from_slice(bytes);
            }
            at += bytes.len() as u64;
            let seen = at;
            if control.is_none() && seen < end {
                self.drop_before(seen);
            }
        }
        Ok(sum.finish())
    }

    /// Waits until the bytes up to `to`, or up to the end of the file, are in memory.
    async fn fill(&mut self, to: u64) -> io::Result<()> {
        loop {
            while self.reads.len() < READS_MAX && self.read_at < self.len {
                let (file, start) = (self.file.clone(), self.read_at);
                // Most segments that are scanned at startup are far shorter than `READ_BYTES`, so read no
                // more than is left.
                let left = (self.len - start).min(READ_BYTES as u64) as usize;
                self.reads.push_back(Box::pin(async move {
                    (start, file.read_at(start, left.next_multiple_of(DMA_ALIGN)).await)
                }));
                self.read_at += READ_BYTES as u64;
            }
            let have = self.pieces.back().map_or(0, |p| p.start + p.bytes.len() as u64);
            if have >= to.min(self.len) {
                return Ok(());
            }
            let Some((start, read)) = self.reads.next().await else { return Ok(()) };
            let mut read = read?;
            let want = usize::try_from(self.len - start).unwrap_or(usize::MAX).min(READ_BYTES);
            if read.len() < want {
                let short = format!("{} bytes at {start} where the file has {want}", read.len());
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, short));
            }
            read.truncate(want);
            self.pieces.push_back(Piece { start, bytes: Rc::new(read) });
        }
    }

    fn piece_at(&self, at: u64) -> Option<&Piece> {
        self.pieces.iter().find(|p| at >= p.start && at < p.start + p.bytes.len() as u64)
    }

    fn copy(&self, from: u64, out: &mut [u8]) -> usize {
        let mut done = 0;
        while done < out.len() {
            let at = from + done as u64;
            let Some(piece) = self.piece_at(at) else { break };
            let start = usize::try_from(at - piece.start).expect("inside a buffer");
            let count = (piece.bytes.len() - start).min(out.len() - done);
            out[done..done + count].copy_from_slice(&piece.bytes[start..start + count]);
            done += count;
        }
        done
    }

    fn drop_before(&mut self, position: u64) {
        while let Some(first) = self.pieces.front() {
            if first.start + first.bytes.len() as u64 > position {
                return;
            }
            self.pieces.pop_front();
        }
    }
}

/// The size and number of concurrent reads, which saturate the disks that this was measured on.
const READ_BYTES: usize = 512 * 1024;
const READS_MAX: usize = 4;
/// Control batches are small. One whose header claims more than this is not kept in memory.
pub(super) const CONTROL_MAX: usize = 1 << 20;
