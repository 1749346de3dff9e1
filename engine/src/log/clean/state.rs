//! What a log remembers of compaction from one pass to the next.

use std::cell::Cell;

use super::{CompactionBounds, Progress};
use crate::ids::{LeaderEpoch, Offset};
use crate::rt::Instant;

/// How far a log is compacted, and whether it can be.
#[derive(Clone, Default)]
pub(crate) struct Compaction {
    cleaned_through: Cell<Option<i64>>,
    /// Where the next pass begins. After a start, this can be less than `cleaned_through`.
    clean_below: Cell<i64>,
    /// The next start finds no higher value of `clean_below` in the log's directory.
    recorded_clean_max: Cell<i64>,
    is_uncleanable: Cell<bool>,
    bounds: Cell<CompactionBounds>,
    /// The progress that is known to be durable.
    saved: Cell<Option<Progress>>,
    last_removal: Cell<Instant>,
    /// Tombstones and markers from this offset on are kept for followers that catch up.
    kept_from: Cell<Option<Offset>>,
    /// Compaction keeps all tombstones and markers until this time, because another replica is being
    /// repaired from this one.
    kept_until: Cell<Instant>,
    /// The leader epoch in which a follower copies compacted records, and when it last did.
    copy: Cell<Option<(LeaderEpoch, Instant)>>,
    /// Whether segments were set aside that are to be deleted after such a copy.
    has_outdated: Cell<bool>,
    /// Whether a task watches the free space for the outdated segments.
    is_watched: Cell<bool>,
    /// When a pass could remove the first tombstone of the clean part. After a start that is unknown, and so 0.
    tombstones_due_ms: Cell<i64>,
}

impl Compaction {
    /// The state of a log that an earlier run has compacted below `cleaned_through`, if it recorded that.
    /// Its directory has the `recorded` progress.
    pub(in crate::log) fn resumed(
        cleaned_through: Option<i64>,
        recorded: Progress,
        now: Instant,
    ) -> Self {
        // Each of our passes records its bounds first, so another program has made this one.
        let unrecorded =
            cleaned_through.map(Offset).filter(|it| *it > recorded.bounds.compacted_below);
        let bounds =
            recorded.bounds.max(CompactionBounds::anything_below(unrecorded.unwrap_or_default()));
        Self {
            cleaned_through: Cell::new(cleaned_through),
            clean_below: Cell::new(recorded.clean_below.min(cleaned_through.unwrap_or(0))),
            recorded_clean_max: Cell::new(recorded.clean_below),
            bounds: Cell::new(bounds),
            last_removal: Cell::new(now),
            ..Self::default()
        }
    }

    #[inline]
    pub(crate) fn bounds(&self) -> CompactionBounds {
        self.bounds.get()
    }

    pub(crate) fn set_bounds(&self, bounds: CompactionBounds) {
        self.bounds.set(bounds);
    }

    pub(super) fn progress(&self) -> Progress {
        Progress { bounds: self.bounds(), clean_below: self.clean_below.get() }
    }

    pub(super) fn saved(&self) -> Option<Progress> {
        self.saved.get()
    }

    /// Until [`Self::end_save`], the directory may have either the old or the new progress.
    pub(super) fn begin_save(&self, progress: Progress) {
        self.saved.set(None);
        self.recorded_clean_max.update(|it| it.max(progress.clean_below));
    }

    pub(super) fn end_save(&self, progress: Progress) {
        self.saved.set(Some(progress));
        self.recorded_clean_max.set(progress.clean_below);
    }

    /// Whether the bounds are durable, and no lower than `least`.
    pub(super) fn has_saved(&self, least: CompactionBounds) -> bool {
        let bounds = self.bounds();
        self.saved().is_some_and(|it| it.bounds == bounds) && bounds.max(least) == bounds
    }

    /// Whether the next start might find that the record at `offset` is clean.
    pub(super) fn may_record_clean(&self, offset: i64) -> bool {
        offset < self.recorded_clean_max.get()
    }

    pub(super) fn note_dirty_from(&self, offset: i64) {
        self.clean_below.update(|it| it.min(offset));
    }

    pub(crate) fn last_removal(&self) -> Instant {
        self.last_removal.get()
    }

    /// Call this in the step in which readers lose a tombstone or a marker.
    pub(crate) fn note_removal(&self, now: Instant) {
        self.last_removal.set(now);
    }

    pub(crate) fn keep_from(&self, offset: Option<Offset>) {
        self.kept_from.set(offset);
    }

    pub(crate) fn keep_until(&self, until: Instant) {
        self.kept_until.set(until);
    }

    /// Whether the tombstones and markers below `end` may be removed once their delete horizon has passed.
    pub(super) fn may_remove_below(&self, end: Offset, now: Instant) -> bool {
        now >= self.kept_until.get() && self.kept_from.get().is_none_or(|kept| end <= kept)
    }

    pub(crate) fn copy(&self) -> Option<(LeaderEpoch, Instant)> {
        self.copy.get()
    }

    pub(crate) fn set_copy(&self, copy: Option<(LeaderEpoch, Instant)>) {
        self.copy.set(copy);
    }

    /// Returns the previous value.
    pub(crate) fn set_watched(&self, is_watched: bool) -> bool {
        self.is_watched.replace(is_watched)
    }

    pub(crate) fn has_outdated(&self) -> bool {
        self.has_outdated.get()
    }

    pub(in crate::log) fn set_has_outdated(&self, has_outdated: bool) {
        self.has_outdated.set(has_outdated);
    }

    /// Records below this offset were compacted. It is saved periodically for the next start.
    pub(in crate::log) fn cleaned_through(&self) -> Option<i64> {
        self.cleaned_through.get()
    }

    /// Whether a pass has covered `offset`, and so may have removed its record.
    pub(in crate::log) fn has_cleaned(&self, offset: i64) -> bool {
        self.cleaned_through().is_some_and(|through| offset < through)
    }

    /// Whether a pass found damage. The log is then not compacted again until a repair or the next start.
    pub(crate) fn is_uncleanable(&self) -> bool {
        self.is_uncleanable.get()
    }

    pub(super) fn note_cleaned(&self, through: i64) {
        self.cleaned_through.set(Some(through));
        self.clean_below.set(through);
    }

    pub(super) fn tombstones_due_ms(&self) -> i64 {
        self.tombstones_due_ms.get()
    }

    pub(super) fn set_tombstones_due_ms(&self, due_ms: i64) {
        self.tombstones_due_ms.set(due_ms);
    }

    pub(super) fn note_damage(&self) {
        self.is_uncleanable.set(true);
    }

    pub(in crate::log) fn note_repair(&self) {
        self.is_uncleanable.set(false);
    }

    /// Notes that the log now ends at `end`. Records appended from there on have not been compacted.
    pub(in crate::log) fn note_truncation(&self, end: i64) {
        self.cleaned_through.update(|through| through.map(|it| it.min(end)));
        self.note_dirty_from(end);
    }

    /// Makes the next pass begin at the log start offset, because the segments were replaced.
    pub(in crate::log) fn start_over(&self) {
        self.cleaned_through.set(None);
        self.note_dirty_from(0);
    }
}
