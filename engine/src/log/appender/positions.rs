//! How far the bytes of one segment file have come, and the order between those positions.
//!
//! ```text
//!   synced ≤ written ≤ submitted ≤ committed ≤ end ≤ allocated
//!                      journaled ≤ committed
//! ```
//!
//! Only the steps in this file move a position. A step that would violate the order changes nothing and
//! returns a [`Disorder`], because the log would otherwise acknowledge bytes that are not on disk.

use std::collections::VecDeque;

use super::Progress;

/// The positions of an appender, in bytes from the start of its file.
#[repr(C)]
pub(in crate::log) struct Positions {
    end: u64,
    committed: u64,
    submitted: u64,
    written: u64,
    synced: u64,
    journaling: u64,
    journaled: u64,
    allocated: u64,
    /// `written`, `synced` and `journaled` as offsets.
    progress: Progress,
    /// End position and end offset of each append that is not yet synced.
    marks: VecDeque<Mark>,
}

/// A step that would have violated the order of the positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {what} of its active segment would move to byte {to}, outside of {min} to {max}")]
pub(in crate::log) struct Disorder {
    what: &'static str,
    to: u64,
    min: u64,
    max: u64,
}

#[derive(Clone, Copy)]
struct Mark {
    position: u64,
    offset: i64,
}

impl Positions {
    /// The positions of a file of `allocated` bytes whose records end at `end` and `end_offset`, and are synced.
    pub(super) fn synced_at(end: u64, end_offset: i64, allocated: u64) -> Self {
        Self {
            end,
            committed: end,
            submitted: end,
            written: end,
            synced: end,
            journaling: end,
            journaled: end,
            allocated,
            progress: Progress { written: end_offset, synced: end_offset, in_file: end_offset },
            marks: VecDeque::new(),
        }
    }

    /// The position after the last appended byte.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Where the last complete append ends.
    pub(super) fn committed(&self) -> u64 {
        self.committed
    }

    /// The end of the last write that was given to the device.
    pub(super) fn submitted(&self) -> u64 {
        self.submitted
    }

    /// All writes below this position have completed.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// The file is synced up to this position.
    pub(super) fn synced(&self) -> u64 {
        self.synced
    }

    /// The bytes from `synced` up to this position were copied to the journal.
    pub(super) fn journaling(&self) -> u64 {
        self.journaling
    }

    /// The bytes from `synced` up to this position are durable in the journal.
    pub(super) fn journaled(&self) -> u64 {
        self.journaled
    }

    /// The length of the file.
    pub(super) fn allocated(&self) -> u64 {
        self.allocated
    }

    pub(super) fn progress(&self) -> Progress {
        self.progress
    }

    /// Adds `bytes` at the end, for which the file must have room. Returns where they begin.
    pub(super) fn append(&mut self, bytes: u64) -> Result<u64, Disorder> {
        let start = self.end;
        self.end = check("end", start + bytes, 0, self.allocated)?;
        Ok(start)
    }

    /// Completes an append, whose records end at `offset`.
    pub(super) fn commit(&mut self, offset: i64) {
        self.committed = self.end;
        let mark = Mark { position: self.end, offset };
        note(&mut self.marks, mark, self.synced.max(self.journaled));
    }

    /// Records that all complete appends were copied to the journal.
    pub(super) fn note_journaling(&mut self) {
        self.journaling = self.committed;
    }

    /// Stops counting on the copies in the journal that are not durable yet.
    pub(super) fn cancel_journaling(&mut self) {
        self.journaling = self.journaled;
    }

    /// Records that the journal has made everything below `to` durable.
    pub(super) fn note_journaled(&mut self, to: u64) -> Result<(), Disorder> {
        self.journaled = check("journaled part", to, self.journaled, self.committed)?;
        self.note_durable();
        Ok(())
    }

    /// Records that the bytes below `to` were given to the device.
    pub(super) fn note_submitted(&mut self, to: u64) -> Result<(), Disorder> {
        self.submitted = check("submitted part", to, self.submitted, self.committed)?;
        Ok(())
    }

    /// Records that all writes below `to` have completed.
    pub(super) fn note_written(&mut self, to: u64) -> Result<(), Disorder> {
        self.written = check("written part", to, self.written, self.submitted)?;
        self.progress.written = self.offset_at(to, self.progress.written);
        Ok(())
    }

    /// Records that the file is synced up to `to`.
    pub(super) fn note_synced(&mut self, to: u64) -> Result<(), Disorder> {
        self.synced = check("synced part", to, self.synced, self.written)?;
        self.progress.in_file = self.offset_at(to, self.progress.in_file);
        self.note_durable();
        let passed = self.marks.partition_point(|mark| mark.position <= to);
        self.marks.drain(..passed);
        Ok(())
    }

    /// Records that the file has grown to at least `length`.
    pub(super) fn note_grown(&mut self, length: u64) {
        self.allocated = self.allocated.max(length);
    }

    /// Records that the file was truncated to `length`, which must be the end of its data.
    pub(super) fn note_truncated(&mut self, length: u64) -> Result<(), Disorder> {
        self.allocated = check("file's end", length, self.end, self.end)?;
        Ok(())
    }

    fn note_durable(&mut self) {
        let durable = self.synced.max(self.journaled);
        self.progress.synced = self.offset_at(durable, self.progress.synced);
        self.progress.written = self.progress.written.max(self.progress.synced);
    }

    /// The end offset of the last append that ends at or before `position`, but at least `before`.
    fn offset_at(&self, position: u64, before: i64) -> i64 {
        if let Some(last) = self.marks.back().filter(|last| last.position <= position) {
            return last.offset.max(before);
        }
        let passed = self.marks.partition_point(|mark| mark.position <= position);
        passed.checked_sub(1).map_or(before, |at| self.marks[at].offset.max(before))
    }
}

#[inline]
fn check(what: &'static str, to: u64, min: u64, max: u64) -> Result<u64, Disorder> {
    if min <= to && to <= max { Ok(to) } else { Err(Disorder { what, to, min, max }) }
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

/// Distance between the marks that are kept for journaled appends.
const MARK_DISTANCE: u64 = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    /// Each position is 100 bytes ahead of the next: synced at 100, and the file ends at 600.
    fn spread_out() -> Positions {
        let mut at = Positions::synced_at(100, 1, 600);
        for offset in 2..=4 {
            at.append(100).expect("room");
            at.commit(offset);
        }
        at.append(100).expect("room");
        at.note_submitted(300).expect("committed");
        at.note_written(200).expect("submitted");
        at
    }

    #[test]
    fn a_step_stays_between_its_neighbors_or_changes_nothing() {
        type Step = fn(&mut Positions, u64) -> Result<(), Disorder>;
        let steps: [(Step, u64, u64); 5] = [
            (Positions::note_synced, 100, 200),
            (Positions::note_written, 200, 300),
            (Positions::note_submitted, 300, 400),
            (Positions::note_journaled, 100, 400),
            (Positions::note_truncated, 500, 500),
        ];
        let all = |at: &Positions| {
            let Positions { end, committed, submitted, written, synced, .. } = *at;
            ([end, committed, submitted, written, synced, at.journaled, at.allocated], at.progress)
        };
        for (step, min, max) in steps {
            for to in [min - 1, min, max, max + 1] {
                let mut at = spread_out();
                let is_allowed = (min..=max).contains(&to);
                assert_eq!(step(&mut at, to).is_ok(), is_allowed, "{to} of {min} to {max}");
                assert!(is_allowed || all(&at) == all(&spread_out()));
            }
        }
        let mut at = spread_out();
        assert!(at.append(101).is_err());
        assert_eq!(at.append(100), Ok(500));
    }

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
