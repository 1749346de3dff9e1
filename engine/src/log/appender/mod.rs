//! Turns appends to one segment file into device writes and syncs.
//!
//! Appends copy their bytes into the open chunk. A separate task ([`super::flush`]) writes chunks
//! to the device, at most [`WRITES_MAX`] at a time, and syncs them. [`positions`] tracks how far the
//! bytes have come.
//!
//! - A full chunk is written whole. A partly filled chunk is written when the device is idle, with
//!   a copy of its last block that is padded with zeros. That incomplete block is written again with the
//!   following data, after the first write has completed. If the chunk is nearly full, that block
//!   moves to the head of a new chunk.
//! - A follower's large appends bring a chunk of their own, and are not copied ([`adopt`]).
//! - One sync covers everything that was written when it starts, and overlaps with further writes.
//!   A large write that a caller waits for uses `O_DSYNC` instead, if no earlier write still needs
//!   a sync.
//! - The file is extended ahead of the data, never by a write. An append first reserves its space,
//!   so a full disk is detected before any data is accepted.
//! - After the first failed write or sync, nothing is retried.
//!
//! Callers wait for durability by *offset*, using [`Appender::progress`]. They do not need to know
//! whether the file or the journal made it durable.
//!
//! Bytes that also went to the journal ([`super::journal`]) are durable once the journal is
//! synced. They are held back from the segment file until there are enough for a large write, or
//! the journal needs its space. A busy log does without the journal ([`bypass`]).

mod adopt;
mod bypass;
pub(super) mod core_move;
mod device;
mod evict;
mod positions;
mod stall;
mod state;
mod tee;
mod write_cache;

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use wire::plant::PlantedBug;

use self::device::THROUGH_MIN;
pub(super) use self::device::Write;
use self::stall::Stall;
pub(super) use self::state::Growth;
use self::state::{Growing, Last, State, WriteInFlight};
pub(super) use self::write_cache::CommitTimes;
use super::journal::JournalSlot;
use super::segment::Segment;
use crate::batch::header::HEADER_BYTES;
use crate::buf::{BLOCK, Chunk};
use crate::cache::{SegmentUid, Tail};
use crate::cx::EngineCx;
use crate::error::LogError;
use crate::rt::{File, Instant};
use crate::waiters::{Signal, Waiters};

/// When written data is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FlushPolicy {
    /// Sync as soon as something is written. If false, sync when one of the limits below is
    /// reached.
    pub(crate) sync_at_once: bool,
    /// The number of written but unsynced bytes that triggers a sync.
    pub(crate) unsynced_bytes: u64,
    /// The age of the oldest unsynced byte that triggers a sync.
    pub(crate) unsynced_for: Duration,
    /// The number of unsynced records that triggers a sync (`flush.messages`).
    pub(crate) unsynced_records: u64,
}

/// An appender's progress, as offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// All records below this offset have been written to the device.
    pub(crate) written: i64,
    /// All records below this offset survive a power loss.
    pub(crate) synced: i64,
    /// All records below this offset are synced in the segment file itself, not only in the
    /// journal.
    pub(crate) in_file: i64,
}

/// The write side of one segment file. Fields are ordered by use for cache locality, as in
/// [`Log`](super::Log).
#[repr(C)]
pub(crate) struct Appender {
    /// Woken when the file has grown, a write or sync has completed, or the appender has failed.
    pub(super) moved: Waiters,
    /// Called whenever the written or synced offset advances, and once when the appender fails.
    on_progress: Box<dyn Fn()>,
    pub(super) cx: Rc<EngineCx>,
    tail: Rc<Tail>,
    pub(super) state: RefCell<State>,
    pub(super) policy: Cell<FlushPolicy>,
    /// This segment's handle to the commit journal, or `None` if there is no journal.
    pub(super) slot: Option<JournalSlot>,
    pub(super) log: Arc<str>,
    pub(super) uid: SegmentUid,
    pub(super) segment: Rc<Segment>,
    /// Signalled to wake the flush task when it has something to write or sync.
    pub(super) work: Signal,
    stall: Stall,
    is_metadata: bool,
    me: Weak<Self>,
}

/// The parameters for creating an appender.
pub(crate) struct AppenderSpec {
    pub(crate) log: Arc<str>,
    /// Whether this is the metadata log.
    pub(crate) is_metadata: bool,
    pub(crate) segment: Rc<Segment>,
    pub(crate) tail: Rc<Tail>,
    pub(crate) policy: FlushPolicy,
    /// The file position at which the valid data ends. All data before it is synced.
    pub(crate) end: u64,
    pub(crate) end_offset: i64,
    /// Length of the file.
    pub(crate) allocated: u64,
    /// The bytes of the last, incomplete block, up to `end`.
    pub(crate) last_block: Vec<u8>,
    /// The segment's handle to the commit journal, if it uses the journal.
    pub(crate) slot: Option<JournalSlot>,
}

impl Appender {
    pub(crate) fn new(
        cx: &Rc<EngineCx>,
        spec: AppenderSpec,
        on_progress: impl Fn() + 'static,
    ) -> Rc<Self> {
        let last = (!spec.last_block.is_empty()).then(|| {
            let chunk = cx.chunks.take(BLOCK, spec.end - spec.last_block.len() as u64);
            chunk.extend(&spec.last_block);
            chunk.seal();
            chunk
        });
        let state = RefCell::new(State::new(&spec, last.clone()));
        spec.segment.hold_knowledge(cx);
        let appender = Rc::new_cyclic(|me| Self {
            cx: Rc::clone(cx),
            log: spec.log,
            uid: spec.segment.uid,
            segment: spec.segment,
            tail: spec.tail,
            state,
            policy: Cell::new(spec.policy),
            work: Signal::default(),
            moved: Waiters::default(),
            on_progress: Box::new(on_progress),
            slot: spec.slot,
            stall: Stall::default(),
            is_metadata: spec.is_metadata,
            me: me.clone(),
        });
        if let Some(chunk) = last {
            appender.cache(&chunk);
            appender.tail.mark_written(&chunk, chunk.end());
        }
        appender
    }

    /// Adds the chunk that receives appends from now on to the cache.
    fn cache(&self, chunk: &Rc<Chunk>) {
        self.tail.push(self.uid, chunk, Weak::<Self>::clone(&self.me));
    }

    /// The segment's file, opened on demand because few of a core's thousands of logs are written
    /// to at a time.
    pub(super) async fn file(&self) -> io::Result<File> {
        self.segment.try_file(&self.cx).await
    }

    /// The position after the last appended byte.
    pub(crate) fn end(&self) -> u64 {
        self.state.borrow().positions.end()
    }

    /// Bytes that are in the file, whether synced or not.
    pub(crate) fn written_end(&self) -> u64 {
        self.state.borrow().positions.written()
    }

    pub(crate) fn progress(&self) -> Progress {
        self.state.borrow().positions.progress()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.state.borrow().failed.is_some()
    }

    pub(crate) fn failure(&self) -> Option<LogError> {
        self.state.borrow().failed.as_deref().cloned()
    }

    pub(crate) fn set_policy(&self, policy: FlushPolicy) {
        self.policy.set(policy);
        self.work.raise();
    }

    /// Waits until `bytes` more may be appended: the file has room for them, and the backlog of
    /// unwritten bytes is small enough. Only the holder of the log's append lock may call this.
    ///
    /// # Errors
    /// `DiskFull`, which leaves the appender unchanged, or the error with which the appender
    /// failed.
    pub(crate) async fn reserve(self: &Rc<Self>, bytes: u64) -> Result<(), LogError> {
        let has_room = self.room_for(bytes)?;
        if !has_room {
            self.start();
            self.work.raise();
        }
        if !has_room || !self.cx.dirty.has_room() {
            self.wait_for_room(bytes).await?;
        }
        self.choose_journal_or_file(bytes);
        Ok(())
    }

    /// Like `reserve`, but returns false instead of waiting.
    pub(crate) fn reserve_now(&self, bytes: u64) -> bool {
        let has_room = {
            let state = self.state.borrow();
            state.failed.is_none() && !state.space.growing.has_failed() && state.has_room(bytes)
        };
        if has_room && self.cx.dirty.has_room() {
            self.choose_journal_or_file(bytes);
            return true;
        }
        false
    }

    fn room_for(&self, bytes: u64) -> Result<bool, LogError> {
        let mut state = self.state.borrow_mut();
        if let Some(error) = &state.failed {
            return Err(LogError::clone(error));
        }
        if let Some(error) = state.space.growing.take_error() {
            state.space.grow_to = 0;
            return Err(*error);
        }
        if self.is_stalled() {
            return Err(self.disk_full());
        }
        let need = state.need(bytes);
        if need > state.positions.allocated() {
            state.space.grow_to = state.space.grow_to.max(need);
        }
        Ok(state.has_room(bytes))
    }

    /// Appends a batch, for which [`Appender::reserve`] made room. Returns its position in the file.
    ///
    /// # Errors
    /// If no room was reserved, which fails the appender.
    pub(crate) fn append(
        &self,
        head: &[u8; HEADER_BYTES],
        payload: &[u8],
    ) -> Result<u64, LogError> {
        let bytes = (head.len() + payload.len()) as u64;
        let appended = self.state.borrow_mut().positions.append(bytes);
        let position = appended.map_err(|disorder| self.violated(&disorder))?;
        self.cx.dirty.add(bytes);
        if !self.is_adopted(position) && !self.copy_whole(head, payload) {
            self.copy_in(position, head);
            self.copy_in(position + head.len() as u64, payload);
        }
        Ok(position)
    }

    /// Like `copy_in`, for a whole batch at once. Returns false, having done nothing, unless the open chunk
    /// has room left after it.
    fn copy_whole(&self, head: &[u8; HEADER_BYTES], payload: &[u8]) -> bool {
        let (state, count) = (self.state.borrow(), HEADER_BYTES + payload.len());
        let Some(chunk) = state.open.as_ref().filter(|open| open.room() > count) else {
            return false;
        };
        let slot = self.slot.as_ref().filter(|_| state.tees);
        chunk.extend_with(|room| {
            room[..HEADER_BYTES].copy_from_slice(head);
            room[HEADER_BYTES..count].copy_from_slice(payload);
            if let Some(slot) = slot {
                slot.extend(&room[..count]);
            }
            count
        });
        true
    }

    /// Copies `bytes`, which belong at `position`, into chunks and into the open journal entry.
    fn copy_in(&self, mut position: u64, mut bytes: &[u8]) {
        let slot = self.slot.as_ref().filter(|_| self.state.borrow().tees);
        while !bytes.is_empty() {
            let chunk = self.chunk_for(position, bytes.len());
            let count = chunk.extend_with(|room| {
                let count = room.len().min(bytes.len());
                room[..count].copy_from_slice(&bytes[..count]);
                if let Some(slot) = slot {
                    slot.extend(&room[..count]);
                }
                count
            });
            (position, bytes) = (position + count as u64, &bytes[count..]);
            if chunk.room() == 0 {
                chunk.seal();
                let mut state = self.state.borrow_mut();
                state.open = None;
                state.ready.push_back(chunk);
            }
        }
    }

    /// Marks the bytes appended so far as one complete append, whose records end at `end_offset`. Bytes are
    /// not written to the device before this call.
    pub(crate) fn commit(self: &Rc<Self>, end_offset: i64, records: u64) {
        let has_work = {
            let mut state = self.state.borrow_mut();
            state.positions.commit(end_offset);
            if std::mem::take(&mut state.tees)
                && let Some(slot) = &self.slot
            {
                state.positions.note_journaling();
                slot.finish(self, state.positions.end());
                if self.cx.dirty.is_half_full() {
                    slot.journal.clean_soon();
                }
            }
            state.unsynced.records += records;
            let now = self.cx.rt.coarse_now();
            state.last_append = Some(now);
            state.space.continues = true;
            state.unsynced.since.get_or_insert(now);
            state.has_work()
        };
        // Most small appends give the flush task nothing to do, so do not spawn or wake it for
        // each.
        if has_work {
            self.start();
            self.work.raise();
        }
    }

    /// The size of the append in progress: the bytes added since the last call of `commit`.
    pub(crate) fn uncommitted(&self) -> u64 {
        let state = self.state.borrow();
        state.positions.end() - state.positions.committed()
    }

    /// Waits until everything appended so far is synced.
    pub(crate) async fn drain(self: &Rc<Self>) -> Result<(), LogError> {
        self.sync_through(self.end()).await
    }

    /// Waits until everything below `target` is written to the device, or the log has failed.
    pub(super) async fn write_through(self: &Rc<Self>, target: u64) {
        self.write_unless(target, |_| false).await;
    }

    /// Like `write_through`, but ends early if `gives_up`.
    pub(super) async fn write_unless(self: &Rc<Self>, target: u64, gives_up: fn(&Self) -> bool) {
        {
            let mut state = self.state.borrow_mut();
            if state.positions.written() >= target {
                return;
            }
            state.write_to = state.write_to.max(target);
        }
        self.go_on();
        self.work.raise();
        self.moved
            .until(0, || {
                let state = self.state.borrow();
                (state.positions.written() >= target || state.failed.is_some() || gives_up(self))
                    .then_some(())
            })
            .await;
    }

    /// Waits until everything below `target` is synced.
    ///
    /// # Errors
    /// `DiskFull` while a write waits for space, or the error with which the appender failed.
    pub(crate) async fn sync_through(self: &Rc<Self>, target: u64) -> Result<(), LogError> {
        self.sync_unless(target, Self::is_stalled).await
    }

    /// Like `sync_through`, but waits for space too.
    pub(crate) async fn sync_with_room(self: &Rc<Self>, target: u64) -> Result<(), LogError> {
        self.sync_unless(target, |_| false).await
    }

    async fn sync_unless(
        self: &Rc<Self>,
        target: u64,
        gives_up: fn(&Self) -> bool,
    ) -> Result<(), LogError> {
        {
            let mut state = self.state.borrow_mut();
            if state.positions.synced() >= target && state.failed.is_none() {
                return Ok(());
            }
            state.sync_to = state.sync_to.max(target);
        }
        self.go_on();
        self.work.raise();
        self.moved
            .until(0, || {
                let state = self.state.borrow();
                match &state.failed {
                    Some(error) => Some(Err(LogError::clone(error))),
                    None if state.positions.synced() >= target => Some(Ok(())),
                    None => gives_up(self).then(|| Err(self.disk_full())),
                }
            })
            .await
    }

    /// The instant at which the appender will have been idle for `time`. `None` if nothing was ever
    /// appended.
    pub(crate) fn idle_at(&self, time: Duration) -> Option<Instant> {
        self.state.borrow().last_append.map(|at| at + time)
    }

    /// Whether everything is in the file, synced or not.
    pub(crate) fn is_written(&self) -> bool {
        let state = self.state.borrow();
        state.positions.written() == state.positions.end() && state.in_flight.is_empty()
    }

    /// Lets the flush task exit once it has no more work. The next append starts a new task.
    pub(crate) fn rest(&self) {
        {
            let mut state = self.state.borrow_mut();
            (state.closing, state.space.continues) = (true, false);
        }
        self.work.raise();
    }

    /// Lets the flush task exit, and waits until no file growth is in flight. A late growth could extend the
    /// file again after the caller has truncated it.
    pub(crate) async fn stop_and_await_growth(&self) {
        {
            let mut state = self.state.borrow_mut();
            // Drop the growth request of a cancelled append.
            state.space.grow_to = 0;
            state.space.growing.take_error();
        }
        self.rest();
        let still = || {
            let state = self.state.borrow();
            (!state.space.growing.is_in_flight() || state.failed.is_some()).then_some(())
        };
        self.moved.until(0, still).await;
    }

    /// Truncates the preallocated zeros from the file and syncs it. The caller must have synced all appended
    /// data, and must block appends. The file does not grow again before the next append.
    pub(crate) async fn trim(&self) -> io::Result<()> {
        if self.cut().await? {
            self.file().await?.sync().await?;
            self.state.borrow_mut().space.cut_unsynced = false;
        }
        Ok(())
    }

    /// Truncates the preallocated zeros from the file. All data must be written, and the caller must block
    /// appends. Returns whether the new length still needs a sync. Until that sync a crash may bring the
    /// zeros back, so the log must not roll to a new segment.
    pub(crate) async fn cut(&self) -> io::Result<bool> {
        self.stop_and_await_growth().await;
        let (end, allocated) = {
            let state = self.state.borrow();
            if let Some(error) = &state.failed {
                return Err(io::Error::other(error.to_string()));
            }
            (state.positions.end(), state.positions.allocated())
        };
        if end < allocated {
            self.file().await?.truncate(end).await?;
            self.was_cut(end).map_err(io::Error::other)?;
            self.state.borrow_mut().space.cut_unsynced = true;
        }
        Ok(self.state.borrow().space.cut_unsynced)
    }

    /// The error to reject appends with, if an append found no disk space a moment ago.
    pub(crate) fn recent_rejection(&self) -> Option<LogError> {
        let state = self.state.borrow();
        let (until, error) = state.rejection.as_deref()?;
        (self.cx.rt.now() < *until).then(|| error.clone())
    }

    /// Rejects appends with `error` for a short time, after an append found no room.
    pub(crate) fn reject_appends_briefly(&self, error: &LogError) {
        let until = self.cx.rt.now() + REJECT_AFTER_FAILURE;
        self.state.borrow_mut().rejection = Some(Box::new((until, error.clone())));
    }

    /// Ends the time in which appends are rejected without a try.
    pub(crate) fn end_rejection(&self) {
        self.state.borrow_mut().rejection = None;
    }

    /// Records that the file was truncated to `length`.
    ///
    /// # Errors
    /// If that is not the end of its data, which fails the appender.
    pub(crate) fn was_cut(&self, length: u64) -> Result<(), LogError> {
        let noted = self.state.borrow_mut().positions.note_truncated(length);
        noted.map_err(|disorder| self.violated(&disorder))
    }

    /// Fails the appender because an invariant of its log does not hold. Returns its first failure.
    #[cold]
    pub(crate) fn violated(&self, what: &dyn Display) -> LogError {
        let reason = format!(
            "{what}. This is a bug in Odradek, please report it. A restart recovers the partition from its files"
        );
        self.cx.rt.report_violation(&format!("{}: {reason}", self.log));
        let error = LogError::Failed { log: Arc::clone(&self.log), reason: reason.into() };
        self.fail(error.clone());
        self.failure().unwrap_or(error)
    }

    /// Marks the appender as permanently failed.
    pub(crate) fn fail(&self, error: LogError) {
        {
            let mut state = self.state.borrow_mut();
            if state.failed.is_some() {
                return;
            }
            tracing::error!(log = &*self.log, %error, "log failed and no longer serves reads or writes");
            self.cx.metrics.logs_failed.inc();
            let is_only_journaled = state.positions.journaled() > state.positions.synced();
            if let Some(slot) = self.slot.as_ref().filter(|_| is_only_journaled) {
                slot.journal.stop_appends(&error);
            }
            state.failed = Some(Box::new(error));
            self.cx.dirty.remove(state.positions.end() - state.positions.written());
        }
        self.moved.wake_all();
        self.work.raise();
        (self.on_progress)();
    }

    /// Ends all writes and syncs without an error, because the log is deleted and its file may vanish.
    pub(crate) fn discard(&self) {
        {
            let mut state = self.state.borrow_mut();
            if state.failed.replace(Box::new(LogError::Closed)).is_none() {
                self.cx.dirty.remove(state.positions.end() - state.positions.written());
            }
        }
        self.moved.wake_all();
        self.work.raise();
    }

    /// The memory buffer (chunk) for the bytes after `end`. A new chunk is sized for `need` bytes and for the
    /// recent write rate.
    fn chunk_for(&self, end: u64, need: usize) -> Rc<Chunk> {
        let mut state = self.state.borrow_mut();
        let before = match state.open.take() {
            // If a large append would start in a small, nearly empty chunk, move to a chunk of the
            // right size.
            Some(open) if open.room() < need && open.end() - open.start() <= BLOCK as u64 => {
                Some((open.start(), Last::Cached(open)))
            }
            Some(open) if !open.is_sealed() => {
                state.open = Some(Rc::clone(&open));
                return open;
            }
            // No chunk is open, or the cache has evicted the open one after all its bytes were written.
            evicted => {
                let last = evicted.map(Last::Cached).or_else(|| state.last.take());
                last.map(|last| (end - end % BLOCK as u64, last))
            }
        };
        let start = before.as_ref().map_or(end, |(start, _)| *start);
        let head = usize::try_from(end - start).expect("at most one block");
        // Journaled bytes are written to the segment file late and together, so size the chunk for that
        // backlog.
        let backlog = if state.is_held_back() { end - state.positions.submitted() } else { 0 };
        // Room for later appends is memory that an overfull cache does not have.
        let (stride, size_min) = match self.cx.tails.is_overfull() {
            true => (backlog, BLOCK),
            false => {
                let stride = state.stride.max(backlog).max(state.bypass.chunk_bytes());
                (stride, self.chunk_bytes_min(&state))
            }
        };
        let want = usize::try_from(stride).unwrap_or(CHUNK_MAX).max(head + need);
        let size = want.min(CHUNK_MAX).next_power_of_two().max(size_min);
        let chunk = match self.is_metadata {
            // The metadata log holds credentials, and cannot be fetched through a broker's listeners.
            true => self.cx.chunks.take(size, start),
            false => self.cx.chunks.take_loanable(size, start),
        };
        if let Some((_, before)) = before.filter(|_| head > 0) {
            match self.cx.rt.planted(PlantedBug::TailNotCopied) {
                true => chunk.extend(&[0; BLOCK][..head]),
                false => chunk.extend(&before.bytes_from(start)[..head]),
            };
        }
        self.cache(&chunk);
        state.open = Some(Rc::clone(&chunk));
        chunk
    }

    /// The smallest chunk for the append in progress. An append across two chunks takes two writes, so appends
    /// of medium size share a chunk. Its free space counts against the cache, so a log gets it only if it
    /// has several times as much cached, which few logs can have at once.
    fn chunk_bytes_min(&self, state: &State) -> usize {
        let bytes = state.positions.end() - state.positions.committed();
        let is_medium = (THROUGH_MIN..=SHARED_CHUNK_BYTES as u64 / 4).contains(&bytes);
        if !is_medium || state.tees {
            BLOCK
        } else if self.tail.holds(4 * SHARED_CHUNK_BYTES) {
            SHARED_CHUNK_BYTES
        } else {
            // A chunk for only the rest of an append may be too short for a zero-copy send, and would
            // divide the responses that include it.
            usize::try_from(bytes).expect("less than a chunk").next_power_of_two()
        }
    }
}

/// Maximum device writes in flight. Four of 256 KiB saturate the disks that this was measured on.
pub(super) const WRITES_MAX: usize = 4;
/// Largest chunk that appends are copied into, and so about the largest device write.
const CHUNK_MAX: usize = 1 << 20;
/// The chunk for appends of up to a quarter of this size: the most that a write leaves unused, so that the
/// next append does not span two chunks.
const SHARED_CHUNK_BYTES: usize = 512 << 10;
/// A partly filled chunk is written while other writes are in flight only if it has this many new
/// bytes. Smaller writes wait and are merged.
const PARTIAL_WHILE_BUSY: u64 = 256 * 1024;
/// How long appends are rejected after one append found no disk space. This is long enough for the producer's
/// pipelined requests to arrive and be rejected too.
const REJECT_AFTER_FAILURE: Duration = Duration::from_millis(100);
/// How long to stop growing the file ahead of its data after the disk was full.
const NO_GROWTH_AHEAD: Duration = Duration::from_secs(1);
