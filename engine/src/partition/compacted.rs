//! What replication needs to know of a partition's compaction, and the restart of a replica that has missed some.
//!
//! `replication::isr::catch_up` has the leader's decisions, and `replication::fetcher::recopy` the follower's.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use super::Partition;
use super::follow::Restart;
use super::unfinished::Unfinished;
use crate::error::{FollowError, LogError};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{CompactionBounds, CompactionReport};
use crate::rt::Instant;

impl Partition {
    /// How far compaction has changed this log.
    #[must_use]
    #[inline]
    pub fn compacted(&self) -> CompactionBounds {
        self.log.compaction.bounds()
    }

    /// Whether the topic is compacted, or has been.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.compacted() != CompactionBounds::default() || self.config().cleanup_policy.compact
    }

    /// When a tombstone or a marker was last removed, or else when the log was opened. All that is read while this
    /// stays the same fits together.
    #[must_use]
    pub fn last_removal(&self) -> Instant {
        self.log.compaction.last_removal()
    }

    /// The state of compaction that a Fetch response reports to a replica that copies this log.
    #[must_use]
    pub fn compaction_report(&self) -> CompactionReport {
        CompactionReport { bounds: self.compacted(), last_removal: self.last_removal() }
    }

    /// Makes compaction keep all tombstones and markers for a while, because another replica is repaired from this
    /// one. Any removal would make that repair begin again.
    pub fn keep_removals_for_repair(&self) {
        self.log.compaction.keep_until(self.cx.rt.now() + REPAIR_PAUSE_MAX);
    }

    /// Makes compaction keep the tombstones and markers from this offset on, also in a pass that has begun.
    pub fn keep_removals_from(&self, offset: Option<Offset>) {
        self.log.compaction.keep_from(offset);
    }

    /// Whether the log lacks records because of later ones that it does not have. That is so while a follower copies
    /// the compacted part of its leader's log, and after a truncation of committed records.
    #[must_use]
    #[inline]
    pub fn lacks_successors(&self) -> bool {
        let end = self.log.log_end();
        end < self.compacted().compacted_below.0 && end > self.log.log_start()
    }

    /// When this follower last advanced in a copy of the compacted log of the leader of `epoch`.
    #[must_use]
    pub fn copy_advanced(&self, epoch: LeaderEpoch) -> Option<Instant> {
        self.log.compaction.copy().filter(|it| it.0 == epoch).map(|it| it.1)
    }

    /// Notes that such a copy has begun or has advanced, or else that there is none.
    pub fn note_copy(&self, epoch: Option<LeaderEpoch>) {
        self.log.compaction.set_copy(epoch.map(|epoch| (epoch, self.cx.rt.now())));
    }

    /// Records durably that the records which are appended next come from a log with these bounds.
    ///
    /// # Errors
    /// On a file system error, or `Retry` if the log is truncated meanwhile.
    pub fn inherit_compaction(
        &self,
        of: CompactionBounds,
    ) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(self.log.raise_compacted(of, self.log.truncation_count()))
    }

    /// Keeps the segments that [`Partition::copy_again`] has set aside for good, because the leader lacks keys.
    ///
    /// # Errors
    /// On a file system error.
    pub fn keep_outdated(&self) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(self.log.keep_outdated())
    }

    /// Lowers the bounds to the log end offset, because the log is empty or is known to have all that is committed.
    ///
    /// # Errors
    /// On a file system error.
    pub fn limit_compaction(&self) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            let limited = self.compacted().at_most(Offset(self.log.log_end()));
            if limited == self.compacted() {
                return Ok(());
            }
            self.log.compaction.set_bounds(limited);
            self.changed();
            self.log.save_compacted().await
        })
    }

    /// Called when this replica begins to lead. After an unclean election it may lack records that others have kept,
    /// even below its log end offset, so every follower has to copy its log.
    pub(super) fn lead_compacted(self: &Rc<Self>, epoch: LeaderEpoch) {
        let end = Offset(self.log.log_end());
        if end >= self.compacted().compacted_below {
            return;
        }
        self.log.compaction.set_bounds(CompactionBounds {
            compacted_below: end,
            removed_below: Offset(end.0 + 1),
            lacks_keys_since: Some(epoch),
        });
        let log = Rc::clone(&self.log);
        // After a failure, housekeeping keeps the segments, and the next pass of compaction saves the bounds.
        let saving = async move {
            if log.keep_outdated().await.is_ok() {
                drop(log.save_compacted().await);
            }
        };
        self.cx.rt.spawn("bounds of compaction", saving).detach();
    }

    /// Empties the log, so that it is copied again from the leader of `epoch`, whose log starts at `leader_start`.
    /// Returns whether the old segments are kept until then. Completes even if the caller is dropped. A crash in
    /// between leaves a prefix of the old log.
    ///
    /// # Errors
    /// As [`Partition::truncate_to`] and [`Partition::restart_at`].
    pub fn copy_again(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        leader_start: Offset,
    ) -> LocalBoxFuture<'_, Result<bool, FollowError>> {
        let me = Rc::clone(self);
        Box::pin(self.finish("restart of a compacted log", async move {
            let is_kept = me.truncate_outdated(epoch).await?;
            me.watch_room();
            // This also drops the producer state from before the log start offset.
            me.restart(epoch, leader_start.0, Restart::Empty { old_end: me.log.log_end() }).await?;
            me.limit_compaction().await?;
            me.cx.metrics.compacted_recopies.inc();
            Ok(is_kept)
        }))
    }

    /// Deletes the outdated segments as soon as room is short. Many copies may have counted on the same free space,
    /// and the next retention check can be minutes away.
    fn watch_room(self: &Rc<Self>) {
        if !self.log.compaction.has_outdated() || self.log.compaction.set_watched(true) {
            return;
        }
        let (weak, rt) = (Rc::downgrade(self), self.cx.rt.clone());
        let watching = async move {
            while let Some(me) = weak.upgrade() {
                if me.check_open().is_err() || !me.log.compaction.has_outdated() {
                    me.log.compaction.set_watched(false);
                    return;
                }
                // The retention check reports errors.
                let spare = me.release_if_short().await.unwrap_or(0);
                drop(me);
                let pause = Duration::from_millis(spare / FASTEST_BYTES_PER_MS);
                rt.sleep(pause.clamp(WATCH_MIN, WATCH_MAX)).await;
            }
        };
        self.cx.rt.spawn("room for a copy", watching).detach();
    }

    /// Returns how many bytes the disk had to spare.
    async fn release_if_short(&self) -> Result<u64, LogError> {
        let spare = self.log.spare_bytes().await?;
        if spare == 0 {
            self.check_open()?;
            self.log.delete_outdated(self.copy_advanced(self.leader_epoch()).is_some()).await?;
            self.log_dir().remove_due_soon();
        }
        Ok(spare)
    }

    async fn truncate_outdated(self: &Rc<Self>, epoch: LeaderEpoch) -> Result<bool, FollowError> {
        let _segments = self.log.segments.lock.lock().await;
        let _appends = self.log.append_lock.lock().await;
        self.begin_pending_role();
        self.check_following(epoch)?;
        self.note_copy(None);
        // Another replica may be repairing itself from this log, and the new copy may lack the tombstones of records
        // that it has already fetched. Recording a removal makes that repair begin again.
        self.log.compaction.note_removal(self.cx.rt.now());
        let unfinished = Unfinished::begin(&self.log, "a truncation");
        let truncated = self.log.truncate_outdated().await;
        unfinished.done();
        let is_kept = truncated?;
        // After a crash, the old checkpoint would report these records as lost.
        self.log.checkpoint_soon();
        let high_watermark = Offset(self.log.high_watermark.get());
        self.log.producers_mut(|producers| producers.on_high_watermark(high_watermark));
        self.changed();
        self.check_order();
        Ok(is_kept)
    }
}

/// How long a repair may pause between two fetches, as under a throttle.
const REPAIR_PAUSE_MAX: Duration = Duration::from_mins(10);
/// The rate at which a disk is assumed to fill at most, so that one with much room is seldom asked.
const FASTEST_BYTES_PER_MS: u64 = 2 << 20;
/// The shortest pause between two checks of the free space.
const WATCH_MIN: Duration = Duration::from_secs(1);
/// The longest such pause.
const WATCH_MAX: Duration = Duration::from_secs(30);
