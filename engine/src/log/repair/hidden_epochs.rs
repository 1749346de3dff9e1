//! Leader epochs that may have begun in a hole.
//!
//! Recovery learns recent epochs from the batches, so it takes the first one after a hole for the start of its epoch.
//! That epoch may have begun earlier, and whole epochs may lie in the hole. A follower that believed such a start
//! would truncate acknowledged records, or keep diverged ones.

use std::cell::Cell;

use super::super::epochs::EpochCache;
use super::health::Hole;
use crate::error::LogError;
use crate::log::Log;

/// What was known about damage when the log was opened. Epochs that begin later have their true start.
#[derive(Clone, Default)]
pub(super) struct DamageAtOpening {
    /// The log end offset at that time, if the log was damaged and is not repaired yet.
    pub(super) log_end: Cell<Option<i64>>,
    /// Whether the suspect segments have been examined since, so that their holes are known.
    pub(super) is_examined: Cell<bool>,
    /// Whether a repair has learned of epochs that no checkpoint has yet.
    has_unsaved_epochs: Cell<bool>,
}

impl Log {
    pub(crate) fn was_opened_damaged(&self) -> bool {
        self.repair.at_opening.log_end.get().is_some()
    }

    /// Fails if a follower must not be told that an epoch ends at `end`.
    pub(crate) fn check_epoch_end(&self, end: i64) -> Result<(), LogError> {
        let is_unknown = !self.repair.at_opening.is_examined.get() && self.was_recovered(end);
        let Some(segment) =
            self.segments.at(end - 1).filter(|_| is_unknown || self.hides_start(end))
        else {
            return Ok(());
        };
        let reason = format!("a leader epoch may begin in damaged records before offset {end}");
        Err(segment.corrupt(self.hole_at(end - 1).map_or(0, |hole| hole.bytes.start), &reason))
    }

    /// Adds the starts of epochs among batches that were fetched after so many `truncations`, and saves them. That
    /// must precede the swap, because afterwards no hole would show a restart that the saved starts are wrong.
    pub(super) async fn learn_hidden_epochs(
        &self,
        mut starts: Vec<(i32, i64)>,
        truncations: u64,
    ) -> Result<(), LogError> {
        if truncations != self.truncations.get() {
            return Err(LogError::Retry);
        }
        let is_unsaved = &self.repair.at_opening.has_unsaved_epochs;
        self.epochs(|known| starts.extend_from_slice(known.entries()));
        starts.sort();
        let mut merged = EpochCache::from_entries(starts);
        merged.truncate_start(self.log_start());
        let mut before = std::mem::replace(&mut self.state.borrow_mut().epochs, merged);
        before.truncate_start(self.log_start());
        if self.epochs(|now| *now != before) {
            is_unsaved.set(true);
            self.note_change();
        }
        if is_unsaved.get() {
            self.keep_epochs().await;
            self.checkpoint_all_changes().await?;
            is_unsaved.set(false);
        }
        Ok(())
    }

    /// Whether the epoch that seems to begin at `offset` directly follows a hole that recovery may have skipped.
    pub(super) fn hides_start(&self, offset: i64) -> bool {
        self.was_recovered(offset)
            && self.epochs(|epochs| epochs.at(offset) != epochs.at(offset - 1))
            && self.hole_at(offset - 1).is_some()
            && self.hole_at(offset).is_none()
    }

    /// The end of a range that ends at `end`. It is moved past the adjoining holes of later segments, if they may hide
    /// the start of an epoch.
    pub(super) fn end_with_hidden_start(&self, end: i64) -> i64 {
        let holes = std::iter::successors(self.hole_at(end), |it| self.hole_at(it.offsets.end));
        holes.map(|it| it.offsets.end).find(|it| self.hides_start(*it)).unwrap_or(end)
    }

    fn was_recovered(&self, offset: i64) -> bool {
        self.repair.at_opening.log_end.get().is_some_and(|end| offset < end)
    }

    fn hole_at(&self, offset: i64) -> Option<Hole> {
        self.segments.at(offset)?.health.find_hole(|hole| hole.offsets.contains(&offset))
    }
}
