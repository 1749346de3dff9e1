//! An appender's state: how far its bytes are appended, written and synced.

use std::collections::VecDeque;
use std::rc::Rc;

use smallvec::SmallVec;

use super::{AppenderSpec, CHUNK_MAX, Progress, WRITES_MAX};
use crate::buf::{BLOCK, Chunk};
use crate::error::LogError;
use crate::rt::Instant;

/// Fields are ordered by use for cache locality, as in [`Log`](crate::log::Log).
#[repr(C)]
pub(in crate::log) struct State {
    pub(in crate::log) failed: Option<Box<LogError>>,
    /// After an append found no disk space, all appends are rejected with this error until this instant.
    /// Otherwise a later, smaller batch could overtake the retry of the rejected one.
    pub(super) rejection: Option<Box<(Instant, LogError)>>,
    pub(super) grow_error: Option<Box<LogError>>,
    pub(in crate::log) end: u64,
    pub(in crate::log) written: u64,
    pub(in crate::log) synced: u64,
    /// The bytes from `synced` up to this position were copied to the journal. Those up to `journaled` are
    /// already durable there.
    pub(super) journaling: u64,
    pub(super) journaled: u64,
    pub(in crate::log) progress: Progress,
    /// End position and end offset of each append that is not yet synced.
    pub(super) marks: VecDeque<Mark>,
    /// End of the last chunk that was given to the device or is ready for it.
    pub(super) submitted: u64,
    /// Sync up to this position regardless of the flush policy.
    pub(super) sync_to: u64,
    /// Write up to this position without holding anything back.
    pub(super) write_to: u64,
    /// Length of the file.
    pub(in crate::log) allocated: u64,
    /// The file length that a waiting append needs.
    pub(super) grow_to: u64,
    /// The running average of the bytes per device write, used to size new chunks.
    pub(super) stride: u64,
    /// The chunk that appends are copied into.
    pub(in crate::log) open: Option<Rc<Chunk>>,
    /// Whether the append in progress is also copied to the journal.
    pub(super) tees: bool,
    /// Whether a file growth is in flight.
    pub(super) growing: bool,
    pub(in crate::log) running: bool,
    pub(in crate::log) closing: bool,
    /// Whether records were appended since the last close, which allows the file to grow ahead of
    /// them. A file that was truncated to its data must not grow just because it is synced.
    pub(super) continues: bool,
    pub(super) unsynced_records: u64,
    pub(super) last_append: Option<Instant>,
    /// When the oldest unsynced byte was appended.
    pub(super) unsynced_since: Option<Instant>,
    /// When the oldest append that needs no sync and still waits for the journal began.
    pub(super) waits_for_journal_since: Option<Instant>,
    /// Full chunks that have not been submitted to the device yet.
    pub(super) ready: VecDeque<Rc<Chunk>>,
    /// The chunk before `open`. Its incomplete last block is copied to the start of the next chunk.
    pub(super) last: Option<Rc<Chunk>>,
    /// Writes that were submitted to the device, in file order.
    pub(super) in_flight: SmallVec<[WriteInFlight; WRITES_MAX]>,
    /// Everything between `synced` and this position is durable once the `O_DSYNC` writes in flight
    /// complete.
    pub(super) through: u64,
    /// Writes that start below this position are part of a large amount of pending data. They use `O_DSYNC`,
    /// so they need no separate sync.
    pub(super) through_wanted: u64,
    /// The file does not grow ahead of its data until this instant, because the last attempt found
    /// the disk full.
    pub(super) no_growth_ahead_until: Option<Instant>,
    pub(super) sync_began: Option<Instant>,
    /// The file was truncated but not synced, so a crash may restore the zeros after its data.
    pub(super) cut_unsynced: bool,
}

pub(super) struct WriteInFlight {
    pub(super) start: u64,
    /// The file positions at which the data ends, and at which the write ends after padding to whole blocks.
    pub(super) end: u64,
    pub(super) padded_end: u64,
    pub(super) chunk: Rc<Chunk>,
    pub(super) done: bool,
    /// Whether the write uses `O_DSYNC`, so that it is durable when it completes.
    pub(super) through: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) position: u64,
    pub(super) offset: i64,
}

impl State {
    /// The state for a fully synced file. `last` holds its incomplete last block.
    pub(super) fn new(spec: &AppenderSpec, last: Option<Rc<Chunk>>) -> Self {
        Self {
            open: None,
            ready: VecDeque::new(),
            last,
            in_flight: SmallVec::new(),
            end: spec.end,
            submitted: spec.end,
            written: spec.end,
            synced: spec.end,
            through: spec.end,
            through_wanted: 0,
            journaling: spec.end,
            journaled: spec.end,
            tees: false,
            allocated: spec.allocated,
            grow_to: 0,
            growing: false,
            no_growth_ahead_until: None,
            grow_error: None,
            rejection: None,
            write_to: 0,
            sync_to: 0,
            marks: VecDeque::new(),
            progress: Progress {
                written: spec.end_offset,
                synced: spec.end_offset,
                in_file: spec.end_offset,
            },
            last_append: None,
            unsynced_since: None,
            waits_for_journal_since: None,
            unsynced_records: 0,
            sync_began: None,
            cut_unsynced: false,
            stride: 0,
            failed: None,
            running: false,
            closing: false,
            continues: false,
        }
    }

    /// Whether everything is synced and no write or growth is pending.
    pub(in crate::log) fn is_quiet(&self) -> bool {
        self.synced == self.end && self.in_flight.is_empty() && self.grow_to <= self.allocated
    }

    pub(super) fn wanted_growth(&self) -> Option<Growth> {
        let is_fast = self.end > GROWTH_MAX && self.stride >= CHUNK_MAX as u64 / 8;
        let step_max = if is_fast { GROWTH_FAST_MAX } else { GROWTH_MAX };
        let step = (self.end / 2).next_multiple_of(GROWTH_MIN).clamp(GROWTH_MIN, step_max);
        if self.grow_to > self.allocated {
            let wish = self.grow_to.max(self.allocated.next_multiple_of(BLOCK as u64) + step);
            return Some(Growth { need: self.grow_to, wish });
        }
        // Grow ahead of the data so that appends rarely wait: all partitions of a topic may need
        // room at about the same time. Use a larger margin for a stream of large appends.
        let ahead = self.allocated - self.end.min(self.allocated);
        let margin = if is_fast { step / 2 } else { step / 4 };
        let soon = self.continues && ahead < margin;
        soon.then(|| Growth { need: 0, wish: self.allocated.next_multiple_of(BLOCK as u64) + step })
    }

    /// The end offset of the last append that ends at or before `position`, but at least `before`.
    pub(super) fn offset_at(&self, position: u64, before: i64) -> i64 {
        let passed = self.marks.partition_point(|mark| mark.position <= position);
        passed.checked_sub(1).map_or(before, |at| self.marks[at].offset.max(before))
    }

    /// Records the end position and end offset of an append.
    pub(super) fn mark(&mut self, mark: Mark) {
        note(&mut self.marks, mark, self.synced.max(self.journaled));
    }

    /// Records that the file is synced up to `covered`.
    pub(super) fn note_synced(&mut self, covered: u64) {
        self.synced = covered;
        self.progress.in_file = self.offset_at(covered, self.progress.in_file);
        self.note_durable();
        let passed = self.marks.partition_point(|mark| mark.position <= covered);
        self.marks.drain(..passed);
    }

    /// Like `note_synced`, after an `O_DSYNC` write or a sync shared with other logs. If everything is synced
    /// now, it also resets the age and count of unsynced records.
    pub(super) fn note_synced_alone(&mut self, covered: u64) {
        self.note_synced(covered);
        if self.end <= covered {
            (self.unsynced_since, self.unsynced_records) = (None, 0);
        }
    }

    pub(super) fn note_durable(&mut self) {
        let durable = self.synced.max(self.journaled);
        self.progress.synced = self.offset_at(durable, self.progress.synced);
        self.progress.written = self.progress.written.max(self.progress.synced);
    }

    /// The file length needed to append `bytes` more.
    pub(super) fn need(&self, bytes: u64) -> u64 {
        (self.end + bytes).next_multiple_of(BLOCK as u64)
    }

    /// Whether the file has room for `bytes` more, and the backlog of unwritten bytes is below its
    /// limit.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        self.need(bytes) <= self.allocated && self.end - self.written < UNWRITTEN_MAX
    }

    /// Where the last complete append ends.
    pub(super) fn committed(&self) -> u64 {
        self.marks.back().map_or(self.synced, |mark| mark.position)
    }

    /// Whether written bytes need a sync of the file to become durable. Journaled bytes do not: for
    /// them the file is synced only when the journal needs its space.
    pub(super) fn needs_sync(&self) -> bool {
        self.written > self.synced.max(self.journaling)
    }

    /// Whether there is something to do for the flush task after an append.
    pub(super) fn has_work(&self) -> bool {
        !self.is_held_back() || self.needs_sync() || self.wanted_growth().is_some()
    }

    /// Whether all unwritten bytes are in the journal, so that their write can wait and be merged
    /// with later appends.
    pub(super) fn is_held_back(&self) -> bool {
        let committed = self.committed();
        self.journaling >= committed
            && self.sync_to.max(self.write_to) <= self.submitted
            && committed.saturating_sub(self.submitted) < HELD_BACK_MAX
    }
}

/// Records where an append ends. Appends below `durable` are already safe in the journal, so only a few of
/// their marks are kept: those marks only track the segment file's progress, and many could pile up before it
/// is written.
fn note(marks: &mut VecDeque<Mark>, mark: Mark, durable: u64) {
    while let Some(before) = marks.len().checked_sub(2)
        && marks[before + 1].position <= durable
        && mark.position - marks[before].position < MARK_DISTANCE
    {
        marks.pop_back();
    }
    marks.push_back(mark);
}

/// A request to grow the file: `need` is the required length, and `wish` the length that spares
/// later appends a wait.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Growth {
    pub(in crate::log) need: u64,
    pub(in crate::log) wish: u64,
}

/// Journaled bytes are written to the segment file once this many have accumulated, which makes one
/// efficient write.
const HELD_BACK_MAX: u64 = 256 << 10;
/// Distance between the marks that are kept for journaled appends.
const MARK_DISTANCE: u64 = 64 << 10;
/// Maximum unwritten bytes of one log. Beyond this, appends wait.
const UNWRITTEN_MAX: u64 = 8 << 20;
/// Steps in which the file grows: small at first, since many partitions stay small.
const GROWTH_MIN: u64 = 64 * 1024;
const GROWTH_MAX: u64 = 8 << 20;
/// The largest step for a stream of large appends. Each step commits the file system's own log, which all cores
/// of a drive share.
const GROWTH_FAST_MAX: u64 = 32 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_that_the_journal_keeps_leave_few_marks() {
        const BYTES: u64 = 1_000;
        let mut marks = VecDeque::new();
        for number in 1..=1_000 {
            // Vary how many appends are in flight at a time.
            let durable = (number - 1_u64).saturating_sub(number % 5);
            let mark = Mark { position: number * BYTES, offset: number.cast_signed() };
            note(&mut marks, mark, durable * BYTES);
            assert_eq!(marks.back().map(|last| last.position), Some(number * BYTES));
            for awaited in durable + 1..=number {
                let is_there = marks.iter().any(|mark| mark.position == awaited * BYTES);
                assert!(is_there, "append {awaited} of {number}, which is not durable");
            }
        }
        let most = 2 * 1_000 * BYTES / MARK_DISTANCE + 5;
        assert!(marks.len() as u64 <= most, "{} marks", marks.len());
    }
}
