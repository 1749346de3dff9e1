//! A partition's background work (retention, compaction, producer expiry), DeleteRecords, and its
//! deletion.

use std::path::PathBuf;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use wire::primitives::Uuid;

use super::tier::Retention;
use super::{Partition, dir_move};
use crate::error::{AppendError, LogError, ReadError};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{Cleaner, CompactionOutcome, DirtyLog, deleted_dir_name, stray_dir};

impl Partition {
    /// Expires producers that have been idle for longer than the current limit, and returns how
    /// many. Called by the core's background task; `now_ms` is the wall clock.
    pub fn expire_producers(&self, now_ms: i64) -> usize {
        let limits = self.cx.producer_limits();
        self.log.producers_mut(|producers| {
            producers.set_limits(limits);
            producers.expire(now_ms)
        })
    }

    /// Applies retention and writes state that is not saved yet. Called by the core's background
    /// task every few seconds to minutes; `now_ms` is the wall clock.
    ///
    /// # Errors
    /// On a file system error. The partition keeps serving.
    pub fn housekeep(self: &Rc<Self>, now_ms: i64) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            self.check_open()?;
            // The caller must get to the other logs, whose retention frees space.
            if self.log.is_locked_by_stall() {
                return Ok(());
            }
            let high_watermark = self.log.high_watermark.get();
            let start = self.log.log_start();
            let applied = match self.is_tiered() {
                true => Retention { partition: self, now_ms }.apply().await,
                false => self.log.apply_retention(high_watermark, now_ms).await.map(drop),
            };
            self.wake_tier();
            // The log start offset may have moved before an error.
            if self.log.log_start() != start {
                self.changed();
                self.check_order();
            }
            applied?;
            self.log.keep_epochs().await;
            self.log.copy_log_start().await;
            self.log.keep_segment_list().await;
            self.log.rest_closed();
            self.log.delete_outdated(self.copy_advanced(self.leader_epoch()).is_some()).await
        })
    }

    /// Whether it is time to compact the log, and how much there is to do; `now_ms` is the wall
    /// clock.
    ///
    /// # Errors
    /// When the log is closed, or cannot be read.
    pub fn dirty_log(
        self: &Rc<Self>,
        now_ms: i64,
    ) -> LocalBoxFuture<'_, Result<Option<DirtyLog>, LogError>> {
        Box::pin(async move { self.log.dirty_log(self.offsets().last_stable.0, now_ms).await })
    }

    /// Whether compaction has stopped for this log, because a pass found damage.
    #[must_use]
    pub fn is_uncleanable(&self) -> bool {
        self.log.compaction.is_uncleanable()
    }

    /// Compacts the log while appends and reads continue. Only one call may run at a time.
    ///
    /// # Errors
    /// On a file system error: completed work is kept, and the partition keeps serving except after
    /// [`LogError::Failed`]. [`LogError::Corrupt`] on damage, after which the log is not compacted
    /// until the next start.
    pub fn clean<'a>(
        self: &'a Rc<Self>,
        cleaner: &'a Cleaner,
        dirty_log: DirtyLog,
        now_ms: i64,
    ) -> LocalBoxFuture<'a, Result<CompactionOutcome, LogError>> {
        Box::pin(async move { self.log.clean(cleaner, dirty_log, now_ms).await })
    }

    /// Raises the log start offset to `before` (−1 for the high watermark) and returns it. Older
    /// records are no longer readable, even after a crash, and the next housekeeping deletes their
    /// segments. On a full disk the new offset applies, but an untiered log may lose it in a crash.
    ///
    /// # Errors
    /// `OutOfRange` for an offset above the high watermark; `NotLeader` on a follower.
    pub fn delete_records(
        self: &Rc<Self>,
        before: Offset,
    ) -> LocalBoxFuture<'_, Result<Offset, ReadError>> {
        Box::pin(async move {
            self.check_open()?;
            let leader = self.leader().map_err(|_: AppendError| ReadError::NotLeader)?;
            self.settle().await;
            let high_watermark = self.log.high_watermark.get();
            let to = if before.0 == -1 { high_watermark } else { before.0 };
            if to > high_watermark || to < 0 {
                let offsets = self.offsets();
                return Err(ReadError::OutOfRange {
                    requested: before,
                    log_start: offsets.log_start,
                    log_end: offsets.high_watermark,
                });
            }
            // Persist the current start too: it may have been raised on a full disk.
            let to = to.max(self.log.log_start());
            self.note_log_start_if_room(to).await?;
            if !self.raise_log_start(leader.epoch, to).await {
                return Err(ReadError::NotLeader);
            }
            // Persist the offset again: a concurrent DeleteRecords that was abandoned may have undone our new log
            // start offset along with its own.
            self.note_log_start_if_room(to).await?;
            let log_start = self.log.log_start();
            self.log.copy_log_start().await;
            Ok(Offset(log_start))
        })
    }

    /// Persists `to` as the log start offset before it takes effect, so that no client sees a start
    /// offset that a crash could undo.
    pub(super) async fn note_log_start(&self, to: i64) -> Result<(), LogError> {
        self.report_raised_start(to);
        self.start.persist(&self.log, to).await
    }

    /// Like `note_log_start`, but succeeds without persisting on a full disk: deleting frees space,
    /// so it must not need any. A tiered log then persists the offset that it has now.
    pub(super) fn note_log_start_if_room(
        &self,
        to: i64,
    ) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            match self.note_log_start(to).await {
                Err(error) if error.lacks_room() => match self.is_tiered() {
                    true => self.log.keep_log_start().await,
                    false => Ok(()),
                },
                noted => noted,
            }
        })
    }

    /// Raises the log start offset to the persisted `to`, under the append lock. Returns false if
    /// the role in `epoch` has ended, because the log may have been truncated since.
    pub(super) async fn raise_log_start(&self, epoch: LeaderEpoch, to: i64) -> bool {
        let _appends = self.log.append_lock.lock().await;
        let same = self.is_settled() && self.leader_epoch() == epoch && self.check_open().is_ok();
        if !same || to > self.log.high_watermark.get() {
            self.start.withdraw(&self.log);
            return false;
        }
        if to > self.log.log_start() {
            self.log.raise_log_start(to);
            self.forget_deleted_txns();
            self.wake_tier();
            self.changed();
            self.check_order();
        }
        true
    }

    /// Like [`Partition::delete`], but the directory stays as a stray one. Returns its path.
    ///
    /// # Errors
    /// When the directory could not be renamed.
    pub fn set_aside(self: &Rc<Self>) -> LocalBoxFuture<'_, Result<PathBuf, LogError>> {
        Box::pin(async move {
            let mut unique = [0; 16];
            self.cx.rt.fill_random(&mut unique);
            let name = stray_dir(&self.spec.topic, self.spec.partition.0, Uuid(unique));
            let copy = self.log.dir_move.cancel();
            self.end_role();
            let kept = self.log.set_aside(&name).await?;
            if let Some(to) = copy {
                dir_move::discard(&to).await;
            }
            Ok(kept)
        })
    }

    /// Like [`Partition::delete`], but the log stays among the [kept ones](crate::log::dir::KeptLogs), because its
    /// topic was deleted at `deleted_ms` and may come back. Returns the error because of which it may lack records.
    ///
    /// # Errors
    /// When the disk is full, or the log cannot be renamed. The caller deletes it then.
    pub fn keep_deleted(
        self: &Rc<Self>,
        deleted_ms: i64,
    ) -> LocalBoxFuture<'_, Result<Option<LogError>, LogError>> {
        Box::pin(async move {
            let copy = self.log.dir_move.cancel();
            self.end_role();
            let kept = self.log.keep_deleted(deleted_ms).await;
            if let Some(to) = copy {
                dir_move::discard(&to).await;
            }
            kept
        })
    }

    /// Deletes the partition: it stops serving, its directory is renamed so that a restart does not
    /// find it, and the log directory removes it after `file.delete.delay.ms`.
    ///
    /// # Errors
    /// When the directory could not be renamed.
    pub fn delete(self: &Rc<Self>) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            let mut unique = [0; 16];
            self.cx.rt.fill_random(&mut unique);
            let name = deleted_dir_name(&self.spec.topic, self.spec.partition.0, Uuid(unique));
            let copy = self.log.dir_move.cancel();
            self.end_role();
            let deleted = self.log.delete(&name).await;
            if let Some(to) = copy {
                dir_move::discard(&to).await;
            }
            deleted
        })
    }
}
