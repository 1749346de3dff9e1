//! Device operations and their results: writes, syncs, file growth.

use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use super::positions::Disorder;
use super::{
    Appender, Growing, Growth, Last, NO_GROWTH_AHEAD, PARTIAL_WHILE_BUSY, State, WRITES_MAX,
    WriteInFlight,
};
use crate::buf::{BLOCK, Chunk, Slice};
use crate::error::LogError;
use crate::rt::{DmaBuf, File, Instant};

/// A device write of `len` bytes at file position `start`.
pub(in crate::log) struct Write {
    pub(in crate::log) start: u64,
    /// The first blocks, if they are written from their chunk.
    front: Option<Slice>,
    /// The rest.
    buf: Rc<DmaBuf>,
    pub(in crate::log) len: usize,
    /// Whether the write uses `O_DSYNC`, so that it is durable when it completes.
    pub(in crate::log) through: bool,
}

/// Smallest write that uses `O_DSYNC`, which costs a sync and one more open file. By default the
/// journal accepts appends up to this size.
pub(super) const THROUGH_MIN: u64 = 48 * 1024;
/// Fewer bytes are copied, which costs less than having the kernel pin their pages.
const GATHERED_MIN: u64 = 16 * 1024;

impl Write {
    pub(in crate::log) async fn to(&self, file: &File) -> io::Result<()> {
        match &self.front {
            Some(front) => file.write_gathered(front, &self.buf, self.start).await,
            None => file.write_at(Rc::clone(&self.buf), self.len, self.start).await,
        }
    }
}

impl Appender {
    /// Whether at least `THROUGH_MIN` bytes wait to be written and must be synced immediately, which makes an
    /// `O_DSYNC` write worthwhile. For a log that bypasses the journal it always is.
    pub(in crate::log) fn is_awaited(&self) -> bool {
        let state = self.state.borrow();
        let at = &state.positions;
        let bytes = at.committed().saturating_sub(at.journaling().max(at.submitted()));
        let bytes_min = if state.bypass.is_on() { 1 } else { THROUGH_MIN };
        self.policy.get().sync_at_once && bytes >= bytes_min
    }

    /// The next write for the device, if one may start now. With `may_go_through` it may use
    /// `O_DSYNC`, and then needs no separate sync.
    pub(in crate::log) fn next_write(&self, may_go_through: bool) -> Option<Write> {
        let mut state = self.state.borrow_mut();
        if state.failed.is_some() || state.in_flight.len() >= WRITES_MAX || state.is_held_back() {
            return None;
        }
        let always_through =
            may_go_through && state.bypass.is_on() && self.policy.get().sync_at_once;
        // A write beside a separate sync needs another one, so a busy log would never get to `O_DSYNC`.
        if always_through && state.awaits_separate_sync() {
            return None;
        }
        let (chunk, is_full) = match state.ready.front() {
            Some(first) => (Rc::clone(first), true),
            None => (Rc::clone(state.open.as_ref()?), false),
        };
        let (submitted, committed) = (state.positions.submitted(), state.positions.committed());
        let end = if is_full { chunk.end() - chunk.end() % BLOCK as u64 } else { chunk.end() };
        let new_bytes = end.saturating_sub(submitted);
        let from = chunk.start().max(submitted - submitted % BLOCK as u64);
        let flying_end = state.in_flight.last().filter(|f| !f.done).map_or(0, |f| f.padded_end);
        let busy = state.in_flight.iter().any(|flight| !flight.done);
        if from < flying_end
            || end > committed
            || new_bytes == 0
            || (!is_full && busy && !always_through && new_bytes < PARTIAL_WHILE_BUSY)
        {
            return None;
        }
        if let Err(disorder) = state.positions.note_submitted(end) {
            drop(state);
            self.violated(&disorder);
            return None;
        }
        if is_full {
            state.ready.pop_front();
        } else if is_nearly_full(&chunk, new_bytes) {
            state.last = state.open.take().map(Last::Cached);
            chunk.seal();
        }
        let (front, buf) = self.blocks_of(&chunk, from..end);
        let padded = front.as_ref().map_or(0, |front| front.len()) + buf.len();
        // Small writes share a later sync, unless their log bypasses the journal.
        if always_through || committed - submitted >= THROUGH_MIN {
            state.through.wanted = committed;
        }
        // `O_DSYNC` does not cover earlier writes, so use it only if none of them still needs a
        // sync.
        let through = may_go_through
            && submitted < state.through.wanted
            && self.policy.get().sync_at_once
            && end > state.positions.journaling()
            && submitted <= state.positions.synced().max(state.through.submitted);
        if through {
            state.through.submitted = end;
        }
        state.stride = (state.stride * 3 + new_bytes) / 4;
        state.in_flight.push(WriteInFlight {
            start: from,
            end,
            padded_end: from + padded as u64,
            evictable_end: chunk.end(),
            chunk,
            done: false,
            through,
        });
        Some(Write { start: from, front, buf, len: padded, through })
    }

    /// The memory of a [`Write`] of the positions `range` of `chunk`. Unless the chunk is full, its last block
    /// is a padded copy, so that appends can continue to fill the original.
    fn blocks_of(&self, chunk: &Chunk, range: Range<u64>) -> (Option<Slice>, Rc<DmaBuf>) {
        let Range { start: from, end } = range;
        if let Some(whole) = chunk.full_buffer().filter(|_| from == chunk.start()) {
            return (None, Rc::clone(whole));
        }
        let last = end.next_multiple_of(BLOCK as u64) - BLOCK as u64;
        let (front, rest) = match last - from >= GATHERED_MIN {
            true => (Some(chunk.slice(from, last)), last),
            false => (None, from),
        };
        let len = usize::try_from(end - rest).expect("a few blocks");
        (front, self.cx.rt.copied(&chunk.bytes_from(rest)[..len]).0)
    }

    /// Handles the completion of a write.
    pub(in crate::log) fn wrote(&self, start: u64, result: io::Result<()>) {
        if let Err(error) = result {
            self.fail_io("write failed", &error);
            return;
        }
        if self.state.borrow().failed.is_none() {
            self.advanced(self.complete_write(start));
        }
    }

    /// Marks a write as done, and moves the positions past the writes that are done in a row.
    fn complete_write(&self, start: u64) -> Result<(), Disorder> {
        let state = &mut *self.state.borrow_mut();
        if let Some(flight) = state.in_flight.iter_mut().find(|f| f.start == start && !f.done) {
            flight.done = true;
        }
        let landed = state.in_flight.iter().take_while(|flight| flight.done).count();
        let mut durable = state.positions.synced();
        for flight in state.in_flight.drain(..landed) {
            let before = state.positions.written();
            state.positions.note_written(flight.end)?;
            self.cx.dirty.remove(flight.end - before);
            self.tail.mark_written(&flight.chunk, flight.evictable_end);
            if flight.through {
                durable = flight.end;
            }
        }
        self.release_evicted(state);
        self.cx.dirty.wake_if_room();
        match durable > state.positions.synced() {
            true => state.note_synced_alone(durable),
            false => Ok(()),
        }
    }

    /// Notifies the waiters after a step of the positions, or fails the log if the step was out of order.
    pub(super) fn advanced(&self, step: Result<(), Disorder>) {
        match step {
            Ok(()) => {
                self.moved.wake_all();
                (self.on_progress)();
            }
            Err(disorder) => drop(self.violated(&disorder)),
        }
    }

    /// The position that a sync would cover, if one should start now. Writes in flight are covered
    /// by a later sync.
    pub(in crate::log) fn next_sync(&self) -> Option<u64> {
        let mut state = self.state.borrow_mut();
        let unsynced = state.positions.written() - state.positions.synced();
        if state.failed.is_some() || unsynced == 0 {
            return None;
        }
        let policy = self.policy.get();
        let due = state.sync_to > state.positions.synced()
            || (state.needs_sync()
                && (policy.sync_at_once
                    || unsynced >= policy.unsynced_bytes
                    || state.unsynced.records >= policy.unsynced_records
                    || self.sync_deadline(&state).is_some_and(|at| at <= self.cx.rt.now())));
        if !due {
            return None;
        }
        state.unsynced.sync_began = Some(self.cx.rt.now());
        state.unsynced.records = 0;
        Some(state.positions.written())
    }

    /// The time at which the flush policy requires a sync, if there is unsynced data.
    pub(in crate::log) fn deadline(&self) -> Option<Instant> {
        let state = self.state.borrow();
        if !state.needs_sync() || state.failed.is_some() {
            return None;
        }
        self.sync_deadline(&state)
    }

    fn sync_deadline(&self, state: &State) -> Option<Instant> {
        state.unsynced.since.map(|since| since + self.policy.get().unsynced_for)
    }

    /// Handles the completion of a sync that covered everything below `covered`.
    pub(in crate::log) fn synced(&self, covered: u64, result: io::Result<()>) {
        if let Err(error) = result {
            self.fail_io("sync failed", &error);
            return;
        }
        let step = {
            let mut state = self.state.borrow_mut();
            let began = state.unsynced.sync_began.take();
            if state.failed.is_some() || covered <= state.positions.synced() {
                return;
            }
            // The bytes that this sync does not cover are hardly older than the sync itself, so measure their
            // age from its start.
            state.unsynced.since = began.filter(|_| state.positions.end() > covered);
            state.positions.note_synced(covered)
        };
        self.advanced(step);
    }

    /// Handles the completion of a sync shared by many logs, which covered this log below
    /// `covered`.
    pub(in crate::log) fn synced_with_others(&self, covered: u64, result: &io::Result<()>) {
        if let Err(error) = result {
            self.fail_io("sync failed", error);
            return;
        }
        let step = {
            let mut state = self.state.borrow_mut();
            if state.failed.is_some() || covered <= state.positions.synced() {
                return;
            }
            state.note_synced_alone(covered)
        };
        if let Err(disorder) = step {
            self.violated(&disorder);
            return;
        }
        self.moved.wake_all();
        self.work.raise();
        (self.on_progress)();
    }

    /// How far to grow the file, if an append waits for space or soon will.
    pub(in crate::log) fn next_growth(&self) -> Option<Growth> {
        let mut state = self.state.borrow_mut();
        if state.failed.is_some() || state.space.growing.has_failed() {
            return None;
        }
        // Grow even while the log is closing, because the close may wait for an append that waits
        // for space.
        let now = self.cx.rt.now();
        let ahead = state.space.no_growth_ahead_until.is_none_or(|until| until <= now);
        let growth = state.wanted_growth().filter(|growth| growth.need > 0 || ahead)?;
        state.space.growing = Growing::InFlight;
        Some(growth)
    }

    /// Handles the completion of a file growth. `result` holds the new length.
    pub(in crate::log) fn grew(&self, growth: Growth, result: io::Result<u64>) {
        {
            let mut state = self.state.borrow_mut();
            state.space.growing = Growing::Idle;
            match result {
                Ok(length) => {
                    state.positions.note_grown(length);
                    // A later append may need more space than this growth provided.
                    if state.space.grow_to <= state.positions.allocated() {
                        state.space.grow_to = 0;
                    }
                }
                Err(error) if crate::error::is_full(&error) => {
                    if growth.need > 0 {
                        self.cx.metrics.disk_full.inc();
                        state.space.growing = Growing::Failed(Box::new(self.disk_full()));
                    }
                    state.space.no_growth_ahead_until = Some(self.cx.rt.now() + NO_GROWTH_AHEAD);
                }
                Err(error) => {
                    drop(state);
                    self.fail_io("failed to grow the segment file", &error);
                    return;
                }
            }
        }
        self.moved.wake_all();
    }

    fn fail_io(&self, what: &str, error: &io::Error) {
        let reason = format!("{what}: {error}").into();
        self.fail(LogError::Failed { log: Arc::clone(&self.log), reason });
    }
}

/// Whether to leave the rest of `chunk` unused after a write of `new_bytes`. A large append that spans two
/// chunks needs two writes, so more is given up if another one like this would not fit.
fn is_nearly_full(chunk: &Chunk, new_bytes: u64) -> bool {
    let (room, capacity) = (chunk.room() as u64, chunk.capacity() as u64);
    room < capacity / 8 || (room < capacity / 4 && new_bytes > room.max(THROUGH_MIN))
}
