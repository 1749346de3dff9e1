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
    verified: Verified,
    holes: RefCell<Vec<Hole>>,
    /// The position of the first block that the disk could not read in the last examination.
    pub(super) unreadable: Cell<Option<u64>>,
    /// Whether the last attempt to load the aborted transactions found their file wrong.
    has_wrong_txns: Cell<bool>,
    /// Whether the batches contradict the transaction index. This is not saved, because such a segment is
    /// marked, and a start examines all marked segments.
    withholds_txns: Cell<bool>,
    alarm: Rc<Alarm>,
}

/// What has been verified of a segment: the part of [`Health`] that moves with it to another core. A segment
/// with holes does not move.
#[derive(Clone)]
pub(crate) struct Verified {
    /// Whether there are or were holes or unchecked bytes. A read of an intact segment checks only this.
    needs_care: Cell<bool>,
    examination: Cell<Examination>,
    irregularities: Cell<Irregularities>,
    /// A range that covers all bytes that were read from disk without a block checksum to verify
    /// them.
    unchecked: Cell<(u64, u64)>,
    /// Unverified bytes from which block checksums were recomputed.
    resumed: Cell<Option<(u64, u64)>>,
    /// The largest timestamp, once the batches have confirmed it.
    confirmed_ms: Cell<i64>,
    /// Whether the transaction index is a copy of one that nothing had confirmed.
    copies_unconfirmed_txns: Cell<bool>,
    txn_proof: Cell<TxnProof>,
    /// Whether compaction has already found the transaction index wrong once, and requested its rebuild.
    had_txns_rejected: Cell<bool>,
}

/// Whether anything shows that a segment's transaction index is right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TxnProof {
    /// No read has needed the index yet.
    Unknown,
    /// Odradek has written the index, or has compared it with the batches.
    Present,
    Missing,
    /// A read has asked for an examination.
    Requested,
}

/// Whether this process has read the whole segment, and whether the repair task should.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Examination {
    /// The segment was not read, and nothing points to damage.
    NotDone,
    /// The segment is suspect, and no earlier examination counts.
    Due,
    Done,
    /// The segment is suspect, but the result of the last examination holds until the next.
    DueAgain,
}

/// What reads make of offset gaps and unexpected leader epochs, which may or may not be damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Irregularities {
    /// No read has met one. An examination does not change that, because a bit may flip later.
    NoneMet,
    /// A read has met one. Such reads fail until the segment is examined.
    Unexplained,
    /// The segment was examined after that, or had holes. Reads accept them.
    Explained,
}

impl Examination {
    fn suspected(self) -> Self {
        if self.is_done() { Self::DueAgain } else { Self::Due }
    }

    /// The repair task takes the suspicion before it reads, so that a new one during the read is not lost.
    fn begun(self) -> Self {
        if self.is_done() { Self::Done } else { Self::NotDone }
    }

    fn completed(self) -> Self {
        if self.is_due() { Self::DueAgain } else { Self::Done }
    }

    fn is_due(self) -> bool {
        matches!(self, Self::Due | Self::DueAgain)
    }

    fn is_done(self) -> bool {
        matches!(self, Self::Done | Self::DueAgain)
    }
}

impl Default for Verified {
    fn default() -> Self {
        Self {
            needs_care: Cell::new(false),
            examination: Cell::new(Examination::NotDone),
            irregularities: Cell::new(Irregularities::NoneMet),
            unchecked: Cell::new((u64::MAX, 0)),
            resumed: Cell::new(None),
            confirmed_ms: Cell::new(-1),
            copies_unconfirmed_txns: Cell::new(false),
            txn_proof: Cell::new(TxnProof::Unknown),
            had_txns_rejected: Cell::new(false),
        }
    }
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
    pub(crate) fn new(alarm: &Rc<Alarm>, verified: Verified) -> Self {
        let (holes, unreadable, has_wrong_txns, withholds_txns) = Default::default();
        Self {
            verified,
            holes,
            unreadable,
            has_wrong_txns,
            withholds_txns,
            alarm: Rc::clone(alarm),
        }
    }

    pub(crate) fn verified(&self) -> Verified {
        self.verified.clone()
    }

    /// Schedules the segment for examination by the repair task.
    pub(crate) fn suspect(&self) {
        if !self.is_suspect() {
            self.keep_suspicion();
            self.alarm.raise();
        }
    }

    /// Like [`Health::suspect`], for a wrong `.txnindex` file, and only once. The replay that rebuilds the file
    /// waits while the segment is suspect, so consumers that retry would hold it up for ever.
    pub(crate) fn suspect_txns(&self) {
        if !self.has_wrong_txns.replace(true) {
            self.suspect();
        }
    }

    pub(crate) fn trust_txns(&self) {
        self.has_wrong_txns.set(false);
    }

    /// Keeps the transaction index from being used until a replay. The segment must be marked for one.
    pub(crate) fn withhold_txns(&self) {
        self.withholds_txns.set(true);
    }

    /// Notes that compaction has found the transaction index wrong. Returns whether this is the first time.
    pub(in crate::log) fn note_txns_rejected(&self) -> bool {
        !self.verified.had_txns_rejected.replace(true)
    }

    pub(super) fn note_replayed(&self) {
        self.withholds_txns.set(false);
        self.set_txn_proof(TxnProof::Present);
    }

    pub(crate) fn withholds_txns(&self) -> bool {
        self.withholds_txns.get()
    }

    /// Keeps a copied transaction index from getting a checksum before the segment is examined.
    pub(crate) fn note_unconfirmed_txns(&self) {
        self.verified.copies_unconfirmed_txns.set(true);
    }

    pub(crate) fn has_unconfirmed_txns(&self) -> bool {
        self.verified.copies_unconfirmed_txns.get() && !self.is_examined()
    }

    pub(crate) fn txn_proof(&self) -> TxnProof {
        match self.verified.txn_proof.get() {
            _ if self.is_examined() => TxnProof::Present,
            TxnProof::Present if self.has_unconfirmed_txns() => TxnProof::Missing,
            proof => proof,
        }
    }

    pub(crate) fn set_txn_proof(&self, proof: TxnProof) {
        self.verified.txn_proof.set(proof);
    }

    /// Whether the transaction index is unusable until it is rebuilt.
    pub(crate) fn lacks_txns(&self) -> bool {
        self.has_wrong_txns.get() || self.withholds_txns()
    }

    /// Like [`Health::suspect`], for damage that an earlier examination has not seen.
    pub(super) fn examine_again(&self) {
        self.suspect();
        self.verified.examination.set(Examination::Due);
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.verified.examination.get().is_due()
    }

    pub(super) fn take_suspicion(&self) -> bool {
        let was_suspect = self.is_suspect();
        self.verified.examination.update(Examination::begun);
        was_suspect
    }

    /// The examination failed, and is repeated after the repair task's backoff.
    pub(super) fn keep_suspicion(&self) {
        self.verified.examination.update(Examination::suspected);
    }

    /// Records the holes that an examination found.
    pub(super) fn set_examined(&self, holes: Vec<Hole>) {
        let Verified { examination, irregularities, .. } = &self.verified;
        examination.update(Examination::completed);
        if irregularities.get() == Irregularities::Unexplained || !holes.is_empty() {
            irregularities.set(Irregularities::Explained);
        }
        if !holes.is_empty() && holes != *self.holes.borrow() {
            self.verified.needs_care.set(true);
            self.alarm.raise();
        }
        *self.holes.borrow_mut() = holes;
    }

    /// Adds a hole after all others.
    pub(crate) fn push_hole(&self, hole: Hole) {
        self.verified.needs_care.set(true);
        self.holes.borrow_mut().push(hole);
        self.suspect();
    }

    /// Makes readers check each batch in `bytes`.
    pub(crate) fn note_unchecked(&self, bytes: Range<u64>) {
        if !bytes.is_empty() {
            let (from, to) = self.verified.unchecked.get();
            self.verified.unchecked.set((from.min(bytes.start), to.max(bytes.end)));
            self.verified.needs_care.set(true);
        }
    }

    /// Notes that a block checksum was recomputed from `bytes`, at whose end the segment continues.
    pub(crate) fn note_resumed(&self, bytes: Range<u64>) {
        let start =
            self.verified.resumed.get().map_or(bytes.start, |(start, _)| start.min(bytes.start));
        self.verified.resumed.set((start < bytes.end).then_some((start, bytes.end)));
        self.note_unchecked(bytes);
    }

    pub(super) fn resumed(&self) -> Option<Range<u64>> {
        self.verified.resumed.get().map(|(start, end)| start..end)
    }

    pub(super) fn forget_resumed(&self) {
        self.verified.resumed.set(None);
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
        self.verified.needs_care.get()
    }

    pub(crate) fn needs_repair(&self) -> bool {
        self.is_suspect() || self.has_holes()
    }

    pub(crate) fn has_holes(&self) -> bool {
        !self.holes.borrow().is_empty()
    }

    pub(crate) fn is_examined(&self) -> bool {
        self.verified.examination.get().is_done()
    }

    /// Notes that a read has met an offset gap or an unexpected leader epoch. Returns whether an examination
    /// must first tell if that is damage.
    pub(super) fn note_irregular(&self) -> bool {
        let is_new = self.verified.irregularities.get() != Irregularities::Explained;
        if is_new {
            self.verified.irregularities.set(Irregularities::Unexplained);
        }
        is_new
    }

    /// Whether the batches have confirmed `timestamp_ms` as the segment's largest.
    pub(crate) fn is_newest_confirmed(&self, timestamp_ms: i64) -> bool {
        self.verified.confirmed_ms.get() == timestamp_ms
    }

    pub(crate) fn confirm_newest(&self, timestamp_ms: i64) {
        self.verified.confirmed_ms.set(timestamp_ms);
    }

    pub(super) fn unchecked(&self) -> Range<u64> {
        let (from, to) = self.verified.unchecked.get();
        from..to
    }

    pub(super) fn is_unchecked(&self, bytes: &Range<u64>) -> bool {
        let (from, to) = self.verified.unchecked.get();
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
    pub(in crate::log) fn sound_from(&self, offset: i64) -> u64 {
        let holes = self.holes.borrow();
        holes.iter().rfind(|hole| hole.offsets.end <= offset).map_or(0, |hole| hole.bytes.end)
    }
}
