//! The log of a tiered topic, whose oldest records may be only in the object store.
//!
//! ```text
//!   log start              local start                              log end
//!       ├── only remote ───────┼── segment files, some uploaded ───────┤
//! ```
//!
//! Leader epochs, producers and the checkpoints follow the log start offset. Only segment files follow the
//! local start, which is the base offset of the first one.

pub(super) mod join;
pub(super) mod note;
mod restored;
mod retention;
mod upload;

use std::cell::Cell;

use config::TopicConfig;
pub use join::RemoteStart;
pub(crate) use retention::{TieredRetention, Uploaded};
pub use upload::{ClosedSegment, SegmentFiles};

use super::Log;
use super::epochs::EpochCache;
use super::segment::Segment;
use crate::error::LogError;

/// What a tiered log knows of its own small files, so that it need not write them again.
#[derive(Clone, Default)]
pub(super) struct Tiering {
    /// The offset in `local-start.odradek`, if it is known.
    noted_local_start: Cell<Option<i64>>,
    /// The size of the producer snapshot for which local retention last found no room, or 0.
    unsaved_snapshot_bytes: Cell<u64>,
}

/// Whether a topic's config neither switches tiering on nor gives up the remote records.
pub(super) fn is_undecided(config: &TopicConfig) -> bool {
    !config.remote_storage_enable && !config.remote_log_delete_on_disable
}

impl Log {
    /// The first offset that may be read from this disk.
    pub(crate) fn local_start(&self) -> i64 {
        self.log_start().max(self.segments.first_base())
    }

    /// Whether records may be remote.
    pub(crate) fn is_tiered(&self) -> bool {
        self.config.borrow().remote_storage_enable || self.has_lost_tiering()
    }

    /// Whether the log has dropped uploaded segments, although its topic is not tiered and nobody has
    /// given up those records. A recovery of the cluster metadata can lose the topic's config.
    pub(crate) fn has_lost_tiering(&self) -> bool {
        self.tiering.noted_local_start.get().is_some_and(|noted| {
            is_undecided(&self.config.borrow())
                && self.log_start() < noted.min(self.segments.first_base())
        })
    }

    /// Replaces the leader epochs by others that differ only in the remote part.
    pub(crate) fn replace_epochs(&self, entries: Vec<(i32, i64)>) {
        let mut epochs = EpochCache::from_entries(entries);
        epochs.truncate_start(self.log_start());
        self.state.borrow_mut().epochs = epochs;
    }

    /// Fails if the segment with `offset` has become remote during a read. The read may then have
    /// skipped to the next segment, or have missed the aborted transactions.
    pub(super) fn check_still_local(&self, offset: i64) -> Result<(), LogError> {
        match (self.log_start()..self.segments.first_base()).contains(&offset) {
            true => Err(LogError::Retry),
            false => Ok(()),
        }
    }

    /// The closed segments from the one with `offset` on, each with the offset after it.
    fn closed_from(&self, offset: i64) -> Vec<(std::rc::Rc<Segment>, i64)> {
        let segments = self.segments.starting_at(offset);
        segments.array_windows().map(|[one, next]| (std::rc::Rc::clone(one), next.base)).collect()
    }
}
