//! What is known about damage in one segment.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use crate::waiters::Waiters;

/// A range of a segment that has no intact batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    /// The damaged byte range. It is empty if the file was cut short.
    pub(crate) bytes: Range<u64>,
    /// The offsets between the intact batches before and after the hole.
    pub(crate) offsets: Range<i64>,
    /// False for a mere gap in the offsets, which Kafka's compaction or retention may have left. Such a gap is
    /// accepted if no other replica has records there.
    pub(crate) is_certain: bool,
    pub(crate) why: Arc<str>,
}

/// Wakes the core's repair task.
#[derive(Default)]
pub(crate) struct Alarm {
    is_raised: Cell<bool>,
    waiters: Waiters,
}

/// The health of one segment.
pub(crate) struct Health {
    /// Whether there are holes or unchecked bytes. A read of an intact segment checks only this
    /// flag.
    needs_care: Cell<bool>,
    is_suspect: Cell<bool>,
    /// Whether this process has read the whole segment.
    is_examined: Cell<bool>,
    /// Whether the segment was examined after a read had met an offset gap or an unexpected leader epoch, or
    /// had holes. Reads then accept those. No other examination sets this, because a bit may flip later.
    is_explained: Cell<bool>,
    /// Whether a read has met an offset gap or an unexpected leader epoch.
    is_irregular: Cell<bool>,
    /// A range that covers all bytes that were read from disk without a block checksum to verify
    /// them.
    unchecked: Cell<(u64, u64)>,
    /// Unverified bytes from which block checksums were recomputed.
    resumed: Cell<Option<(u64, u64)>>,
    holes: RefCell<Vec<Hole>>,
    /// The position of the first block that the disk could not read in the last examination.
    pub(super) unreadable: Cell<Option<u64>>,
    /// The largest timestamp, once the batches have confirmed it.
    pub(crate) confirmed_ms: Cell<i64>,
    alarm: Rc<Alarm>,
}

/// Which bytes of a segment without holes have been verified: the fields of [`Health`] that move with it to
/// another core.
#[derive(Clone, Copy)]
pub(crate) struct Verified {
    needs_care: bool,
    is_examined: bool,
    is_explained: bool,
    unchecked: (u64, u64),
    resumed: Option<(u64, u64)>,
    confirmed_ms: i64,
}

impl Alarm {
    pub(crate) fn raise(&self) {
        self.is_raised.set(true);
        self.waiters.wake_all();
    }

    /// Waits until the alarm has been raised since the last wait ended.
    pub(crate) async fn wait(&self) {
        self.waiters.until(0, || self.is_raised.take().then_some(())).await;
    }
}

impl Health {
    pub(crate) fn new(alarm: &Rc<Alarm>) -> Self {
        Self {
            needs_care: Cell::new(false),
            is_suspect: Cell::new(false),
            is_examined: Cell::new(false),
            is_explained: Cell::new(false),
            is_irregular: Cell::new(false),
            unchecked: Cell::new((u64::MAX, 0)),
            resumed: Cell::new(None),
            holes: RefCell::default(),
            unreadable: Cell::new(None),
            confirmed_ms: Cell::new(-1),
            alarm: Rc::clone(alarm),
        }
    }

    pub(crate) fn verified(&self) -> Verified {
        Verified {
            needs_care: self.needs_care.get(),
            is_examined: self.is_examined.get(),
            is_explained: self.is_explained.get(),
            unchecked: self.unchecked.get(),
            resumed: self.resumed.get(),
            confirmed_ms: self.confirmed_ms.get(),
        }
    }

    pub(crate) fn set_verified(&self, verified: Verified) {
        self.needs_care.set(verified.needs_care);
        self.is_examined.set(verified.is_examined);
        self.is_explained.set(verified.is_explained);
        self.unchecked.set(verified.unchecked);
        self.resumed.set(verified.resumed);
        self.confirmed_ms.set(verified.confirmed_ms);
    }

    /// Schedules the segment for examination by the repair task.
    pub(crate) fn suspect(&self) {
        if !self.is_suspect.replace(true) {
            self.alarm.raise();
        }
    }

    /// Like [`Health::suspect`], for damage that an earlier examination has not seen.
    pub(super) fn examine_again(&self) {
        self.is_examined.set(false);
        self.suspect();
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.is_suspect.get()
    }

    pub(super) fn take_suspicion(&self) -> bool {
        self.is_suspect.take()
    }

    /// The examination failed, and is repeated after the repair task's backoff.
    pub(super) fn keep_suspicion(&self) {
        self.is_suspect.set(true);
    }

    /// Records the holes that an examination found.
    pub(super) fn set_examined(&self, holes: Vec<Hole>) {
        self.is_examined.set(true);
        self.is_explained.update(|it| it || self.is_irregular.get() || !holes.is_empty());
        if !holes.is_empty() && holes != *self.holes.borrow() {
            self.needs_care.set(true);
            self.alarm.raise();
        }
        *self.holes.borrow_mut() = holes;
    }

    /// Adds a hole after all others.
    pub(crate) fn push_hole(&self, hole: Hole) {
        self.needs_care.set(true);
        self.holes.borrow_mut().push(hole);
        self.suspect();
    }

    /// Makes readers check each batch in `bytes`.
    pub(crate) fn note_unchecked(&self, bytes: Range<u64>) {
        if !bytes.is_empty() {
            let (from, to) = self.unchecked.get();
            self.unchecked.set((from.min(bytes.start), to.max(bytes.end)));
            self.needs_care.set(true);
        }
    }

    /// Notes that a block checksum was recomputed from `bytes`, at whose end the segment continues.
    pub(crate) fn note_resumed(&self, bytes: Range<u64>) {
        let start = self.resumed.get().map_or(bytes.start, |(start, _)| start.min(bytes.start));
        self.resumed.set((start < bytes.end).then_some((start, bytes.end)));
        self.note_unchecked(bytes);
    }

    pub(super) fn resumed(&self) -> Option<Range<u64>> {
        self.resumed.get().map(|(start, end)| start..end)
    }

    pub(super) fn forget_resumed(&self) {
        self.resumed.set(None);
    }

    /// The position at which to truncate the log to offset `end`, if that offset lies in a hole.
    /// The part of the hole below `end` is kept, because other replicas may rely on this replica's
    /// log end offset.
    pub(crate) fn truncation_in_hole(&self, end: i64) -> Option<u64> {
        let holes = self.holes.borrow();
        let hole = holes.iter().find(|hole| hole.offsets.start <= end && end < hole.offsets.end)?;
        Some(if end == hole.offsets.start { hole.bytes.start } else { hole.bytes.end })
    }

    /// Adjusts the holes after the segment was truncated to offset `end`.
    pub(crate) fn truncated(&self, end: i64) {
        let mut holes = self.holes.borrow_mut();
        holes.retain(|hole| hole.offsets.start < end);
        holes.iter_mut().for_each(|hole| hole.offsets.end = hole.offsets.end.min(end));
    }

    pub(crate) fn needs_care(&self) -> bool {
        self.needs_care.get()
    }

    pub(crate) fn needs_repair(&self) -> bool {
        self.is_suspect.get() || self.has_holes()
    }

    pub(crate) fn has_holes(&self) -> bool {
        !self.holes.borrow().is_empty()
    }

    pub(crate) fn is_examined(&self) -> bool {
        self.is_examined.get()
    }

    /// Notes that a read has met an offset gap or an unexpected leader epoch. Returns whether an examination
    /// must first tell if that is damage.
    pub(super) fn note_irregular(&self) -> bool {
        self.is_irregular.set(true);
        !self.is_explained.get()
    }

    pub(super) fn unchecked(&self) -> Range<u64> {
        let (from, to) = self.unchecked.get();
        from..to
    }

    pub(super) fn is_unchecked(&self, bytes: &Range<u64>) -> bool {
        let (from, to) = self.unchecked.get();
        bytes.start < to && from < bytes.end
    }

    pub(crate) fn holes(&self) -> Vec<Hole> {
        self.holes.borrow().clone()
    }

    /// The first hole for which `wanted` holds.
    pub(super) fn find_hole(&self, wanted: impl Fn(&Hole) -> bool) -> Option<Hole> {
        self.holes.borrow().iter().find(|hole| wanted(hole)).cloned()
    }

    /// The position after the last hole that lies below `offset`.
    pub(super) fn sound_from(&self, offset: i64) -> u64 {
        let holes = self.holes.borrow();
        holes.iter().rfind(|hole| hole.offsets.end <= offset).map_or(0, |hole| hole.bytes.end)
    }
}
