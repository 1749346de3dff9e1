//! Reads the batches of a closed segment in order. Recent records come from memory. Older ones bypass the
//! read cache, because they are read only once and consumers need that cache. Every block is checked as in
//! any other read.

use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;

use super::super::segment::Segment;
use super::super::site::Site;
use super::OPENED_BYTES_MAX;
use crate::batch::header::HEADER_BYTES;
use crate::batch::legacy::{is_old, stored_checksum_holds, stored_header, to_format_2};
use crate::buf::Chunk;
use crate::cache::{Tail, WINDOW};
use crate::cx::EngineCx;
use crate::error::LogError;

/// A reader of one segment.
pub(in crate::log) struct Source {
    cx: Rc<EngineCx>,
    tail: Rc<Tail>,
    segment: Rc<Segment>,
    /// The segment's size, which is fixed because the segment is closed.
    size: u64,
    position: u64,
    read_at: u64,
    reads: FuturesOrdered<Read>,
    windows: VecDeque<Rc<Chunk>>,
}

type Read = Pin<Box<dyn Future<Output = Result<Rc<Chunk>, LogError>>>>;

impl Source {
    /// A reader that starts with the batch at byte `from`.
    pub(in crate::log) fn new(site: &Site, segment: &Rc<Segment>, from: u64) -> Self {
        Self {
            cx: Rc::clone(&site.cx),
            tail: Rc::clone(&site.tail),
            segment: Rc::clone(segment),
            size: segment.size(),
            position: from,
            read_at: from / WINDOW * WINDOW,
            reads: FuturesOrdered::new(),
            windows: VecDeque::new(),
        }
    }

    /// Reads the next batch into `batch`. Returns false at the end of the segment.
    pub(in crate::log) async fn next(&mut self, batch: &mut Vec<u8>) -> Result<bool, LogError> {
        batch.clear();
        self.segment.check_position(self.position)?;
        let left = self.size - self.position;
        if left == 0 {
            return Ok(false);
        }
        self.copy((HEADER_BYTES as u64).min(left), batch).await?;
        let (segment, at) = (Rc::clone(&self.segment), self.position);
        let corrupt = |reason: &str| segment.damaged(at, reason);
        let header = stored_header(batch).map_err(|error| corrupt(&error.to_string()))?;
        if header.size() as u64 > left {
            return Err(corrupt("a batch extends past the end of its segment"));
        }
        self.copy(header.size() as u64, batch).await?;
        // A message in an old format may be shorter than a header.
        batch.truncate(header.size());
        if !stored_checksum_holds(batch, &header) {
            return Err(corrupt("checksum does not match"));
        }
        self.position += header.size() as u64;
        let position = self.position;
        self.windows.retain(|window| window.end() > position);
        Ok(true)
    }

    /// Like `next`, but converts older message formats to format 2.
    pub(in crate::log) async fn next_in_format_2(
        &mut self,
        batch: &mut Vec<u8>,
    ) -> Result<bool, LogError> {
        let (at, found) = (self.position, self.next(batch).await?);
        if found && is_old(batch) {
            let mut scratch = self.cx.scratch.borrow_mut();
            let upgraded = to_format_2(batch, scratch.codecs(), OPENED_BYTES_MAX);
            let upgraded = upgraded.map_err(|error| self.segment.corrupt(at, &error.to_string()));
            *batch = upgraded?.into_owned();
        }
        Ok(found)
    }

    /// Whether there is no further batch.
    pub(in crate::log) fn is_at_end(&self) -> bool {
        self.position == self.size
    }

    /// Fills `batch` up to `len` bytes with the data at the current position.
    async fn copy(&mut self, len: u64, batch: &mut Vec<u8>) -> Result<(), LogError> {
        while (batch.len() as u64) < len {
            let at = self.position + batch.len() as u64;
            let found = self.windows.iter().find(|w| w.start() <= at && at < w.end());
            let Some(window) = found else {
                match self.tail.find(self.segment.uid, at) {
                    Some(chunk) => self.windows.push_back(chunk),
                    None => self.read(at).await?,
                }
                continue;
            };
            let bytes = window.bytes_from(at);
            let count = bytes.len().min(usize::try_from(len).unwrap_or(usize::MAX) - batch.len());
            batch.extend_from_slice(&bytes[..count]);
        }
        Ok(())
    }

    /// Waits for the next read from disk. If none is in flight, starts one for the range that contains byte
    /// `at`.
    async fn read(&mut self, at: u64) -> Result<(), LogError> {
        let is_wanted = self.reads.is_empty();
        if is_wanted {
            self.read_at = at / WINDOW * WINDOW;
        }
        while self.reads.is_empty()
            || (self.reads.len() < READS_MAX
                && self.read_at < self.size
                && self.tail.find(self.segment.uid, self.read_at).is_none())
        {
            let (segment, cx, start) =
                (Rc::clone(&self.segment), Rc::clone(&self.cx), self.read_at);
            self.reads.push_back(Box::pin(segment.read_window(cx, start)));
            self.read_at += WINDOW;
        }
        let window = self.reads.next().await.ok_or(LogError::Retry)??;
        // The segment was truncated meanwhile.
        if is_wanted && window.end() <= at {
            return Err(LogError::Retry);
        }
        self.windows.push_back(window);
        Ok(())
    }
}

/// The number of concurrent window reads: enough to overlap disk reads with processing.
const READS_MAX: usize = 2;
