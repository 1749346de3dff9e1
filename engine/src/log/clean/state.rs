//! What a log remembers of compaction from one pass to the next.

use std::cell::Cell;

/// How far a log is compacted, and whether it can be.
#[derive(Clone, Default)]
pub(crate) struct Compaction {
    cleaned_through: Cell<Option<i64>>,
    is_uncleanable: Cell<bool>,
}

impl Compaction {
    /// The state of a log that an earlier run has compacted below `cleaned_through`, if it recorded that.
    pub(in crate::log) fn resumed(cleaned_through: Option<i64>) -> Self {
        Self { cleaned_through: Cell::new(cleaned_through), ..Self::default() }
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
    }

    /// Makes the next pass begin at the log start offset, because the segments were replaced.
    pub(in crate::log) fn start_over(&self) {
        self.cleaned_through.set(None);
    }
}
