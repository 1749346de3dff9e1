//! Log compaction, which keeps the newest record of each key.
//!
//! ```text
//!  [ 0 .. cleaned ..)[ cleaned .. first dirty │ dirty ..)[ dirty ..)[ .. high watermark .. active
//!  └──────────── read again, and filtered ────────────┘
//!                                             └─── keys of these go into the map ───┘
//! ```
//!
//! A pass finds the latest offset of each key in the dirty closed segments. It then rewrites all
//! segments up to there without superseded records, group by group, and swaps each group in
//! ([`swap`]). Offsets do not change, and readers of an old segment finish on its open file.
//! [`compact`](crate::batch::compact) decides which records of a batch are kept, and [`txns`] when a
//! transaction marker may be removed. The rules are those of Kafka 4.3 (`LogCleaner`, `Cleaner`),
//! with two exceptions. The last batch of every cleaned segment is kept, empty if necessary, so
//! that the segment's offsets show which segments it replaces. And only the broker's clock decides
//! when a tombstone's delete horizon has passed.
//!
//! A log records [how far it has removed tombstones and markers](bounds), because a replica that has missed
//! one must copy the log again. Compaction keeps the tombstones and markers that a lagging follower, or the repair of
//! another replica, still has to fetch.
//!
//! Removing or replacing closed segments takes the log's `segments.lock`, which does not block
//! appends.

mod bounds;
mod map;
mod outcomes;
pub(super) mod outdated;
mod pass;
mod replaced;
mod shared;
pub(super) mod sink;
pub(super) mod source;
mod state;
pub(super) mod swap;
mod throttle;
mod txns;

use std::rc::Rc;

pub(super) use bounds::Progress;
pub use bounds::{CompactionBounds, CompactionReport};
pub use shared::{CleanerBudget, SharedRate};
pub(crate) use state::Compaction;
pub use throttle::{Cleaner, CleanerLimits, Throttle};
use throttle::{SHARE_MAX, SHARE_MIN};

use super::Log;
use super::reader::Windows;
use super::segment::Segment;
use crate::error::LogError;
use pass::Pass;

/// A log that is due for compaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DirtyLog {
    /// Records from here on were never cleaned.
    first_dirty: i64,
    /// The first offset that may not be cleaned yet. It is the base offset of a segment.
    end: i64,
    clean_bytes: u64,
    dirty_bytes: u64,
    /// Whether a record has waited longer than `max.compaction.lag.ms`.
    overdue: bool,
    /// See [`Self::with_horizons_from`].
    horizons_from_ms: i64,
    /// The log's truncation count when these offsets were chosen.
    truncations: u64,
}

impl DirtyLog {
    /// Makes `delete.retention.ms` count from this time for the tombstones and markers that the pass sees first,
    /// if the pass's own time is earlier. A node that doubts its clock gives the later of the two times here.
    #[must_use]
    pub fn with_horizons_from(self, horizons_from_ms: i64) -> Self {
        Self { horizons_from_ms, ..self }
    }

    /// Uncleaned bytes of the cleanable part.
    #[must_use]
    pub fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes
    }

    /// Share of uncleaned bytes in the cleanable part: Kafka's dirty ratio.
    #[must_use]
    pub fn ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }

    /// The share of a core's time to spend on cleaning this log. Compaction slows down appends, and
    /// costs less per byte the dirtier the log is. So the share starts low and rises with the dirty
    /// ratio, to keep up with a busy log.
    fn share(&self) -> f64 {
        if self.overdue {
            return SHARE_MAX;
        }
        let urgency = (self.ratio() - RELAXED_RATIO) / (URGENT_RATIO - RELAXED_RATIO);
        SHARE_MIN + urgency.clamp(0.0, 1.0) * (SHARE_MAX - SHARE_MIN)
    }
}

/// The result of a compaction pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionOutcome {
    /// Records below this offset are clean now.
    pub through: i64,
    /// Bytes of the segments that were read.
    pub bytes_before: u64,
    /// The bytes of the new segments, which replaced the segments that were read.
    pub bytes_after: u64,
    /// The number of records that were removed.
    pub records_removed: u64,
}

impl Log {
    /// Returns the part of the log below `last_stable` that is due for compaction, if any.
    pub(crate) async fn dirty_log(
        self: &Rc<Self>,
        last_stable: i64,
        now_ms: i64,
    ) -> Result<Option<DirtyLog>, LogError> {
        self.check_open()?;
        let config = self.config();
        let is_held_back =
            self.compaction.is_uncleanable() || self.dir_move.is_running() || self.needs_repair();
        // A broker's default can make a tiered topic compacted. A tombstone must outlive its remote records.
        if !config.cleanup_policy.compact || self.is_tiered() || is_held_back {
            return Ok(None);
        }
        let active = self.active();
        // The active segment is never compacted, and an idle log has no append that would roll it.
        if !self.is_locked_by_stall() && self.is_overdue(&active, now_ms).await? {
            self.roll_idle(&active).await?;
        }
        let segments = self.segments.all();
        let (active, closed) = segments.split_last().expect("a log has a segment");
        let (first_dirty, truncations) = (self.first_dirty(), self.truncations.get());
        let dirty = || {
            let nexts = segments.iter().skip(1).map(|next| next.base);
            closed.iter().zip(nexts).filter(|(_, next)| *next > first_dirty).map(|(s, _)| s)
        };
        let mut limit = last_stable.min(active.base);
        if config.min_compaction_lag_ms > 0 {
            let safe_from = now_ms.saturating_sub(config.min_compaction_lag_ms);
            for segment in dirty() {
                if self.age_from(segment).await? > safe_from {
                    limit = limit.min(segment.base);
                    break;
                }
            }
        }
        let limit = limit.max(first_dirty);
        let end = segments.iter().rev().find(|s| s.base <= limit).map_or(limit, |s| s.base);
        let dirty_bytes = dirty().filter(|s| s.base < end).map(|s| s.size()).sum();
        let all_bytes: u64 = closed.iter().filter(|s| s.base < end).map(|s| s.size()).sum();
        let clean_bytes = all_bytes - dirty_bytes;
        let mut dirty_log = DirtyLog {
            first_dirty,
            end,
            clean_bytes,
            dirty_bytes,
            overdue: false,
            horizons_from_ms: now_ms,
            truncations,
        };
        for segment in dirty().filter(|s| s.base < end) {
            dirty_log.overdue = dirty_log.overdue || self.is_overdue(segment, now_ms).await?;
        }
        // A tombstone has a key, which may be what an operator must erase. Kafka keeps it until the log gets dirty.
        let has_expired_tombstones = config.max_compaction_lag_ms < i64::MAX
            && clean_bytes > 0
            && self.compaction.tombstones_due_ms() <= now_ms;
        let due = dirty_log.overdue
            || dirty_log.ratio() > config.min_cleanable_dirty_ratio
            || has_expired_tombstones;
        Ok(due.then_some(dirty_log))
    }

    /// Whether a segment's first record has waited longer than `max.compaction.lag.ms`.
    async fn is_overdue(
        self: &Rc<Self>,
        segment: &Rc<Segment>,
        now_ms: i64,
    ) -> Result<bool, LogError> {
        let before = now_ms.saturating_sub(self.config().max_compaction_lag_ms);
        if before <= 0 || segment.size() == 0 {
            return Ok(false);
        }
        // No client can postpone the deadline by a timestamp that is missing or lies in the future.
        let first = self.first_timestamp(segment).await?;
        let is_dated = (1..=now_ms).contains(&first);
        Ok(if is_dated { first < before } else { segment.created_ms() < before })
    }

    /// The first offset that has not been compacted yet.
    pub(crate) fn first_dirty(&self) -> i64 {
        self.compaction.progress().clean_below.max(self.log_start())
    }

    /// Runs one compaction pass over the log. Must not be called concurrently.
    ///
    /// # Errors
    /// `Closed` or `Retry` if the log has changed since it was found due. A damaged log is not cleaned again.
    /// Groups that were already swapped in are kept.
    pub(crate) async fn clean(
        self: &Rc<Self>,
        cleaner: &Cleaner,
        dirty_log: DirtyLog,
        now_ms: i64,
    ) -> Result<CompactionOutcome, LogError> {
        let map_memory = cleaner.take_memory().await;
        let _rewrite = self.segments.rewrite_lock.lock().await;
        let truncations = self.truncations.get();
        // After a truncation or a repair, the chosen offsets may skip new records, or include uncommitted ones.
        let is_outdated =
            dirty_log.truncations != truncations || dirty_log.first_dirty > self.first_dirty();
        if is_outdated || self.needs_repair() {
            return Err(LogError::Retry);
        }
        let cleaned = Pass::run(self, cleaner, map_memory, dirty_log, now_ms).await;
        if matches!(cleaned, Err(LogError::Corrupt { .. } | LogError::Io { .. })) {
            // A running truncation may have caused the error. It changes the files before it increments `truncations`,
            // so wait for it to finish before the check below.
            drop(self.segments.lock.lock().await);
        }
        match cleaned {
            // The log was truncated during the read, so the files were gone or had other records.
            Err(LogError::Corrupt { .. } | LogError::Io { .. })
                if truncations != self.truncations.get() =>
            {
                Err(LogError::Retry)
            }
            // A replay rebuilds that index without the rewrite that would let compaction resume.
            Err(LogError::Corrupt { .. }) if self.segments.any(|it| it.health.lacks_txns()) => {
                Err(LogError::Retry)
            }
            Err(error @ LogError::Corrupt { .. }) => {
                self.compaction.note_damage();
                self.site.cx.metrics.damage_found.inc();
                Err(error)
            }
            cleaned => cleaned,
        }
    }

    /// Removes the journal's entries for closed segments. Otherwise the next start would compare those
    /// entries with the compacted files.
    pub(super) async fn leave_journal(self: &Rc<Self>) -> Result<(), LogError> {
        let _appends = self.append_lock.lock().await;
        self.check_open()?;
        self.appender().drain().await?;
        self.cancel_journal_entries().await
    }

    /// Timestamp of a segment's first batch.
    async fn first_timestamp(self: &Rc<Self>, segment: &Rc<Segment>) -> Result<i64, LogError> {
        if segment.first_timestamp_ms().is_none() && segment.size() > 0 {
            let look = |log: &Self, windows: &Windows| log.header_at(segment, 0, windows);
            let header = self.retry_lookup(look).await?;
            segment.set_first_timestamp_ms(Some(header.max_timestamp));
        }
        Ok(segment.first_timestamp_ms().unwrap_or(-1))
    }
}

/// A log with at most this dirty ratio is cleaned at the lowest rate.
const RELAXED_RATIO: f64 = 0.5;
/// A log with at least this dirty ratio is cleaned at the highest rate.
const URGENT_RATIO: f64 = 0.9;
/// Compaction always decompresses batches up to this size, even if `max.message.bytes` is lower: that limit
/// may have been higher when the batch was appended.
const OPENED_BYTES_MAX: usize = 256 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn share(dirty_bytes: u64, overdue: bool) -> f64 {
        let clean_bytes = 1_000 - dirty_bytes;
        let dirty_log = DirtyLog {
            first_dirty: 0,
            end: 1,
            clean_bytes,
            dirty_bytes,
            overdue,
            horizons_from_ms: 0,
            truncations: 0,
        };
        dirty_log.share()
    }

    #[test]
    fn a_log_gets_more_of_the_core_the_dirtier_it_is() {
        assert_eq!([share(10, false), share(500, false)], [SHARE_MIN; 2]);
        assert!(share(500, false) < share(501, false) && share(899, false) < share(900, false));
        assert_eq!([share(900, false), share(1_000, false)], [SHARE_MAX; 2]);
        assert_eq!(share(10, true), SHARE_MAX, "overdue");
    }
}
