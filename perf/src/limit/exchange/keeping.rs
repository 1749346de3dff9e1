//! Writes requests to disk before their responses. Requests that arrive while the disk is busy
//! are written together.
//!
//! This is the minimum that a durable broker does: it checksums incoming data, keeps it in memory
//! for consumers that read soon, and writes it to a never-written part of a log file.

// Unsafe code is needed because io_uring takes raw pointers.
#![allow(unsafe_code)]

use std::collections::VecDeque;
use std::hint::black_box;
use std::mem;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::Arc;

use anyhow::{Result, ensure};
use io_uring::{IoUring, opcode, types::Fd};
use rustix::io::ReadWriteFlags;

use crate::limit::disk::{ALIGNMENT, Aligned, TestFile};

/// How requests become durable.
#[derive(Clone, Debug)]
pub(super) enum Way {
    /// By a synced write to the log.
    Log,
    /// By a synced write to a preallocated part of a file that is reused circularly. The log is written
    /// later.
    Ring(Arc<TestFile>, Range<usize>),
}

/// Makes received requests durable.
pub(super) struct Keeper {
    /// Declared before `memory`, so that the ring and its operations on that memory are dropped
    /// first.
    ring: IoUring,
    way: Way,
    log: TestFile,
    /// A circular buffer of the newest requests, in the order of their writes.
    memory: Aligned,
    /// Range of the requests that arrived since the last write began.
    came: Range<usize>,
    /// The maximum number of bytes that can arrive before a response is sent.
    most: usize,
    /// Ranges being written, in order, and which of them are done.
    writing: VecDeque<(Range<usize>, bool)>,
    /// The maximum number of concurrent synced writes.
    at_a_time: usize,
    /// The position of the next synced write, relative to the start of the circular part of the file.
    next: usize,
    /// Range that is durable, or about to be, and not written to the log yet.
    pending: Range<usize>,
    /// Ranges being written to the log.
    logging: Vec<Range<usize>>,
    /// The end position of the log.
    end: usize,
}

impl Keeper {
    /// Creates a writer that appends to `log`. At most `most` received bytes may be waiting to become
    /// durable.
    pub(super) fn new(way: Way, at_a_time: usize, log: TestFile, most: usize) -> Result<Self> {
        let most = most.next_multiple_of(ALIGNMENT);
        if let Way::Ring(_, part) = &way {
            let room = part.len();
            ensure!(most <= room, "{most} B of requests do not fit into the buffer of {room} B");
        }
        Ok(Self {
            ring: IoUring::new(RING_ENTRIES)?,
            way,
            log,
            memory: Aligned::new(MEMORY_BYTES.max(most * 4)),
            came: 0..0,
            most,
            writing: VecDeque::new(),
            at_a_time,
            next: 0,
            pending: 0..0,
            logging: Vec::new(),
            end: 0,
        })
    }

    /// The buffer for the next received bytes, at most `most` long.
    pub(super) fn room(&mut self, most: usize) -> Result<&mut [u8]> {
        let left = self.most - self.came.len();
        ensure!(left > 0, "more requests await a response than the load may have in flight");
        Ok(&mut self.memory.as_mut_slice()[self.came.end..][..most.min(left)])
    }

    /// Accepts `bytes` newly received bytes and checksums them.
    pub(super) fn take(&mut self, bytes: usize) {
        let new = self.came.end..self.came.end + bytes;
        black_box(crc_fast::crc32_iscsi(&self.memory.as_mut_slice()[new.clone()]));
        self.came.end = new.end;
    }

    /// Starts to write the received bytes, if there are any and another write is allowed.
    pub(super) fn write(&mut self) -> Result<bool> {
        let len = self.came.len().next_multiple_of(ALIGNMENT);
        if self.writing.len() >= self.at_a_time || len == 0 {
            return Ok(false);
        }
        let written = self.came.start..self.came.start + len;
        let is_round = written.end + self.most > self.memory.len();
        let start = if is_round { 0 } else { written.end };
        let next = start..start + self.most;
        // Do not overwrite memory that a write in flight still needs.
        let overlaps = |range: &Range<usize>| range.start < next.end && next.start < range.end;
        let mut durable = self.writing.iter().map(|(range, _)| range);
        if self.logging.iter().any(overlaps) || durable.any(overlaps) {
            return Ok(false);
        }
        let (fd, at) = match &self.way {
            Way::Log => (Fd(self.log.as_raw_fd()), self.log_place(len)),
            Way::Ring(file, part) => {
                if self.next + len > part.len() {
                    self.next = 0;
                }
                let at = part.start + self.next;
                self.next += len;
                (Fd(file.as_raw_fd()), at)
            }
        };
        self.submit(fd, written.clone(), at, true)?;
        self.writing.push_back((written.clone(), false));
        self.came = start..start;
        if let Way::Ring(..) = self.way {
            self.pending = self.pending.start..written.end;
            if is_round || self.pending.len() >= LOG_WRITE_BYTES {
                let to_log = mem::replace(&mut self.pending, start..start);
                let at = self.log_place(to_log.len());
                self.submit(Fd(self.log.as_raw_fd()), to_log.clone(), at, false)?;
                self.logging.push(to_log);
            }
        }
        Ok(true)
    }

    /// How many of the oldest writes have completed, so that their responses can be sent.
    pub(super) fn written(&mut self) -> Result<usize> {
        while let Some(done) = self.ring.completion().next() {
            let error = std::io::Error::from_raw_os_error(-done.result());
            ensure!(done.result() >= 0, "a disk write failed: {error}");
            let (start, is_durable) = (done.user_data() as usize / 2, done.user_data() % 2 == 1);
            let requested = if is_durable {
                let ended = self.writing.iter_mut().find(|(range, _)| range.start == start);
                ended.map(|(range, ended)| {
                    *ended = true;
                    range.len()
                })
            } else {
                let ended = self.logging.iter().position(|range| range.start == start);
                ended.map(|ended| self.logging.swap_remove(ended).len())
            };
            let written = done.result() as usize;
            ensure!(requested == Some(written), "the disk wrote only {written} B of {requested:?}");
        }
        let ended = self.writing.iter().take_while(|(_, ended)| *ended).count();
        self.writing.drain(..ended);
        Ok(ended)
    }

    /// The position of the log's next write. A full log wraps around.
    fn log_place(&mut self, bytes: usize) -> usize {
        if self.end + bytes > LOG_BYTES {
            self.end = 0;
        }
        self.end += bytes;
        self.end - bytes
    }

    fn submit(&mut self, fd: Fd, bytes: Range<usize>, at: usize, is_durable: bool) -> Result<()> {
        let flags = if is_durable { ReadWriteFlags::DSYNC } else { ReadWriteFlags::empty() };
        let pointer = self.memory.as_mut_slice()[bytes.clone()].as_ptr();
        let write = opcode::Write::new(fd, pointer, bytes.len() as u32)
            .offset(at as u64)
            .rw_flags(flags.bits().cast_signed())
            .build()
            .user_data(bytes.start as u64 * 2 + u64::from(is_durable));
        // SAFETY: these bytes stay as they are until the write has ended, which `written` reports,
        // or the ring has been torn down.
        unsafe { self.ring.submission().push(&write) }?;
        self.ring.submit()?;
        Ok(())
    }
}

impl AsFd for Keeper {
    fn as_fd(&self) -> BorrowedFd<'_> {
        // SAFETY: the descriptor belongs to the ring, which lives as long as `self`.
        unsafe { BorrowedFd::borrow_raw(self.ring.as_raw_fd()) }
    }
}

const RING_ENTRIES: u32 = 64;
/// The size of the request buffer: larger than the CPU caches, like the memory from which a broker serves
/// consumers.
const MEMORY_BYTES: usize = 64 << 20;
/// The minimum size of a log write, large enough to be efficient.
const LOG_WRITE_BYTES: usize = 256 << 10;
/// Length of a log's file.
pub(super) const LOG_BYTES: usize = 1 << 30;
