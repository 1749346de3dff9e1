//! Records that are received into a chunk, so that their log can adopt it instead of copying them.
//!
//! ```text
//! │ the log's incomplete last block │ records │ free │
//! └ aligned in memory and in the file
//! ```
//!
//! The log knows nothing of the chunk until the records are complete and valid.

use std::rc::Rc;

use super::chunk::{BLOCK, Chunk, ChunkPool};
use crate::rt::slice::Slice;

/// The memory for a known number of bytes of records, while they arrive.
pub struct RecordsBuf {
    chunk: Rc<Chunk>,
    /// The file position at which the records are expected.
    position: u64,
    missing: usize,
}

/// Records from another broker. Not `Clone`, because only one log may adopt their chunk.
pub struct ReceivedRecords {
    bytes: Slice,
    /// The chunk that ends with `bytes`, if they were received into one.
    chunk: Option<Rc<Chunk>>,
}

impl RecordsBuf {
    /// Memory for `len` bytes at `position` of a file. `last_block` has the bytes of that block before them.
    #[must_use]
    pub fn new(pool: &ChunkPool, position: u64, last_block: &[u8], len: usize) -> Self {
        let size = (last_block.len() + len).next_power_of_two().max(BLOCK);
        let chunk = pool.take(size, position - last_block.len() as u64);
        chunk.extend(last_block);
        Self { chunk, position, missing: len }
    }

    pub(crate) fn chunk(&self) -> &Chunk {
        &self.chunk
    }

    /// The bytes of records that have yet to arrive.
    #[must_use]
    pub fn missing(&self) -> usize {
        self.missing
    }

    /// The space for the missing bytes, and what is free after it. The log never reads the latter. Only records
    /// and their framing may be written here, because the memory of chunks is lent to sockets.
    pub fn room(&mut self) -> &mut [u8] {
        Rc::get_mut(&mut self.chunk).expect("only `finish` shares the chunk").room_mut()
    }

    /// Counts the first `count` bytes of [`Self::room`] as arrived.
    ///
    /// # Panics
    /// If fewer are missing.
    pub fn advance(&mut self, count: usize) {
        assert!(count <= self.missing, "{count} bytes have arrived of {}", self.missing);
        self.missing -= self.chunk.extend_with(|_| count);
    }

    /// The bytes that have arrived.
    #[must_use]
    pub fn finish(self) -> ReceivedRecords {
        let bytes = self.chunk.slice(self.position, self.chunk.end());
        ReceivedRecords { bytes, chunk: Some(self.chunk) }
    }
}

impl ReceivedRecords {
    /// The batches, which are not validated yet.
    #[inline]
    #[must_use]
    pub fn bytes(&self) -> &Slice {
        &self.bytes
    }

    pub(crate) fn chunk(&self) -> Option<&Rc<Chunk>> {
        self.chunk.as_ref()
    }
}

impl From<Slice> for ReceivedRecords {
    #[inline]
    fn from(bytes: Slice) -> Self {
        Self { bytes, chunk: None }
    }
}
