//! Reads and writes a segment file at any position, by direct I/O.

use std::io;
use std::path::Path;
use std::rc::Rc;

use super::STEP_BYTES;
use crate::buf::BLOCK;
use crate::rt::{File, OpenMode, Rt};

/// An open segment file.
pub(super) struct SegmentFile {
    pub(super) file: File,
    pub(super) len: u64,
}

impl SegmentFile {
    pub(super) async fn open(rt: &Rt, path: &Path, mode: OpenMode) -> io::Result<Self> {
        let file = rt.open(path, mode).await?;
        Ok(Self { len: file.len().await?, file })
    }

    /// Writes `bytes` at `position`, and keeps the other bytes of their first and last block.
    pub(super) async fn write(
        &mut self,
        rt: &Rt,
        mut position: u64,
        mut bytes: &[u8],
    ) -> io::Result<()> {
        while !bytes.is_empty() {
            let (start, inside) = block_of(position);
            let (part, rest) = bytes.split_at(bytes.len().min(STEP_BYTES - inside));
            let (filled, end) = (inside + part.len(), position + part.len() as u64);
            let whole = filled.next_multiple_of(BLOCK);
            let mut buf = rt.alloc(whole.next_power_of_two());
            buf[..inside].copy_from_slice(&self.read(start, inside).await?);
            buf[inside..filled].copy_from_slice(part);
            buf[filled..whole].copy_from_slice(&self.read(end, whole - filled).await?);
            self.file.write_at(Rc::new(buf), whole, start).await?;
            self.len = self.len.max(start + whole as u64);
            (position, bytes) = (end, rest);
        }
        Ok(())
    }

    /// The `count` bytes at `position`, with zeros for those beyond the end of the file.
    pub(super) async fn read(&self, position: u64, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(count);
        while bytes.len() < count && position + (bytes.len() as u64) < self.len {
            let (start, inside) = block_of(position + bytes.len() as u64);
            let blocks = (inside + count - bytes.len()).next_multiple_of(BLOCK).min(STEP_BYTES);
            let read = self.file.read_at(start, blocks).await?;
            let Some(read) = read.get(inside..).filter(|read| !read.is_empty()) else { break };
            bytes.extend_from_slice(&read[..read.len().min(count - bytes.len())]);
        }
        bytes.resize(count, 0);
        Ok(bytes)
    }
}

/// The start of the block that holds `position`, and the distance from there.
fn block_of(position: u64) -> (u64, usize) {
    let inside = position % BLOCK as u64;
    (position - inside, usize::try_from(inside).expect("less than a block"))
}
