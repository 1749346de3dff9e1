//! Deletes the start of a log: by age, by size, or by DeleteRecords.
//!
//! Whole segments are deleted, oldest first. As in Kafka, their files are renamed to `.deleted` and
//! removed `file.delete.delay.ms` later, so that current readers can finish.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use super::Log;
use super::segment::Segment;
use super::{FileKind, names};
use crate::error::LogError;

impl Log {
    /// Deletes the segments below `high_watermark` that are past retention or below the log start
    /// offset. Returns how many were deleted.
    pub(crate) async fn apply_retention(
        self: &Rc<Self>,
        high_watermark: i64,
        now_ms: i64,
    ) -> Result<usize, LogError> {
        let gone = self.expired(high_watermark, now_ms).await?;
        if gone == 0 {
            return Ok(0);
        }
        let _segments = self.segments.lock.lock().await;
        let _appends = self.append_lock.lock().await;
        self.check_open()?;
        // Check again, because getting the locks may have taken a long time.
        let gone = self.expired(high_watermark, now_ms).await?;
        let mut segments = self.segments.all();
        if gone == segments.len() {
            // Roll first, because a log must always have a segment to append to.
            match self.roll().await {
                // Keep the active segment for now. Deleting the others frees space for the roll.
                Err(LogError::DiskFull { .. }) => drop(segments.pop()),
                rolled => rolled?,
            }
        }
        segments.truncate(gone);
        let deleted = segments.len();
        // A side file of these segments that is still being written would reappear under its old
        // name.
        let _files = self.side_files_lock.lock().await;
        // A removed segment's file is open until its last reference is dropped, and there may be more segments
        // than descriptors.
        for segment in segments {
            self.remove_segment(&segment).await?;
        }
        let place = self.site.path();
        let synced = self.site.cx.rt.sync_dir(&place).await;
        synced.map_err(|error| LogError::io("sync", &place, &error))?;
        // Checkpoint the new log start offset, or the next start would consider the deleted
        // segments lost.
        self.checkpoint_soon();
        Ok(deleted)
    }

    /// The number of oldest segments that may be deleted.
    pub(super) async fn expired(
        self: &Rc<Self>,
        high_watermark: i64,
        now_ms: i64,
    ) -> Result<usize, LogError> {
        let config = self.config();
        let segments = self.segments.all();
        let log_start = self.log_start();
        let deletes = config.cleanup_policy.delete && !self.site.cx.holds_retention.get();
        let limit = config.retention_bytes.filter(|_| deletes);
        let mut surplus = limit.map_or(0, |limit| self.size_bytes().saturating_sub(limit));
        let mut gone = 0;
        for (at, segment) in segments.iter().enumerate() {
            let next = segments.get(at + 1).map(|next| next.base);
            let end = next.unwrap_or_else(|| self.log_end());
            if end > high_watermark || (next.is_none() && segment.size() == 0) {
                break;
            }
            let passed = end <= log_start;
            let surplus_here = surplus > 0 && surplus >= segment.size();
            let old = match config.retention_ms.filter(|_| deletes) {
                Some(keep_ms) if !passed && !surplus_here => {
                    let is_old = |since_ms| now_ms.saturating_sub(since_ms) > keep_ms;
                    is_old(self.age_from(segment).await?)
                        && (next.is_none()
                            || self.confirm_newest(segment).await
                            || is_old(self.modified_ms(segment).await?))
                }
                _ => false,
            };
            if !(passed || surplus_here || old) {
                break;
            }
            surplus = surplus.saturating_sub(segment.size());
            gone = at + 1;
        }
        Ok(gone)
    }

    /// The time from which a segment's age is measured. As in Kafka, this is its largest timestamp, or the
    /// file's modification time if its records have no timestamps.
    pub(super) async fn age_from(self: &Rc<Self>, segment: &Rc<Segment>) -> Result<i64, LogError> {
        let newest = self.newest_of(segment).await?;
        if newest >= 0 {
            return Ok(newest);
        }
        self.modified_ms(segment).await
    }

    pub(super) async fn modified_ms(&self, segment: &Segment) -> Result<i64, LogError> {
        let file = segment.file(&self.site.cx).await?;
        let modified = file.modified_ms().await;
        modified.map_err(|error| LogError::io("inspect", &segment.path(FileKind::Log), &error))
    }

    /// Takes a segment out of the log and renames its files. The caller holds the append lock, and
    /// a later segment exists.
    async fn remove_segment(&self, segment: &Rc<Segment>) -> Result<(), LogError> {
        let Some(next) = self.segments.next_base(segment) else { return Ok(()) };
        self.take_out(segment).await?;
        self.raise_log_start(next);
        self.retire_segment(segment).await
    }

    /// Takes the oldest segment out of the log, in memory.
    pub(super) async fn take_out(&self, segment: &Rc<Segment>) -> Result<(), LogError> {
        // Open the file now, so that readers can still use it after the rename.
        segment.pin(&self.site.cx);
        segment.file(&self.site.cx).await?;
        self.check_removable(segment)?;
        self.segments.remove(segment);
        self.forget_oldest(segment);
        Ok(())
    }

    /// Renames the files of a segment that was removed from the log, and schedules their deletion.
    pub(super) async fn retire_segment(&self, segment: &Segment) -> Result<(), LogError> {
        let rt = &self.site.cx.rt;
        let mut deleted = Vec::new();
        let snapshot = segment.path(FileKind::Snapshot);
        for path in segment.paths().into_iter().rev().chain([snapshot]) {
            let to = names::deleted(&path);
            match rt.rename(&path, &to).await {
                Ok(()) => deleted.push(to),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => return Err(LogError::io("rename", &path, &error)),
            }
        }
        self.site.cx.metrics.segments_deleted.inc();
        let what = match self.is_tiered() && self.log_start() < self.segments.first_base() {
            true => "the local copy of an uploaded segment",
            false => "a segment",
        };
        tracing::info!(log = &*self.site.name, segment = segment.base, "deleted {what}");
        let delay = u64::try_from(self.config().file_delete_delay_ms).unwrap_or(0);
        self.site.dir().delete_later(deleted, Duration::from_millis(delay));
        Ok(())
    }

    /// Drops the cached chunks of the oldest segment.
    pub(super) fn forget_oldest(&self, segment: &Segment) {
        // Skip a segment that compaction wrote after the active one was created: it has no chunks in the
        // cache of recent appends, which evicts by uid, and its uid does not reflect the age of its records.
        if segment.uid < self.active().uid {
            self.site.tail.forget_through(segment.uid);
        }
    }

    /// Renames the log's directory so that it no longer counts as a partition, and schedules its
    /// deletion.
    pub(crate) async fn delete(self: &Rc<Self>, deleted_name: &str) -> Result<(), LogError> {
        let to = self.rename_closed(deleted_name, true).await?;
        let delay = u64::try_from(self.config().file_delete_delay_ms).unwrap_or(0);
        self.site.dir().delete_later(vec![to], Duration::from_millis(delay));
        Ok(())
    }

    /// Like [`Log::delete`], but the renamed directory stays. Returns its path.
    pub(crate) async fn set_aside(self: &Rc<Self>, stray_name: &str) -> Result<PathBuf, LogError> {
        let appends = self.append_lock.lock().await;
        if let Err(error) = self.appender().drain().await {
            tracing::warn!(log = &*self.site.name, %error, "failed to write the last records of a log that is set aside");
        }
        drop(appends);
        self.rename_closed(stray_name, false).await
    }

    /// With `may_remove`, files are removed at once if the disk has no room for the rename.
    pub(super) async fn rename_closed(
        self: &Rc<Self>,
        name: &str,
        may_remove: bool,
    ) -> Result<PathBuf, LogError> {
        // Journal entries without a directory look like a loss, so they usually go first. But a log that was abandoned
        // may have records only there. If its rename failed after that, it would pass for a complete replica.
        let is_renamed_first = self.state.borrow().closed;
        self.abandon();
        let _segments = self.segments.lock.lock().await;
        let _appends = self.append_lock.lock().await;
        let _files = self.side_files_lock.lock().await;
        self.appender().discard();
        if !is_renamed_first {
            self.cancel_for_good().await;
        }
        let rt = &self.site.cx.rt;
        // Read the path only now: the log may have moved while we waited for the locks.
        let (from, dir) = (self.site.path(), self.site.dir());
        let to: PathBuf = dir.path().join(name);
        let renamed = match may_remove {
            true => dir.rename_or_remove(&from, &to).await,
            false => rt.rename(&from, &to).await,
        };
        renamed.map_err(|e| LogError::io("rename", &from, &e))?;
        self.site.place().moved_to(to.clone());
        rt.sync_dir(dir.path()).await.map_err(|e| LogError::io("sync", dir.path(), &e))?;
        if is_renamed_first {
            self.cancel_for_good().await;
        }
        for segment in self.segments.all() {
            self.forget(&segment);
            segment.close_file();
        }
        Ok(to)
    }

    /// A reassignment may bring the partition back, and a start must not replay old bytes into the new log.
    async fn cancel_for_good(self: &Rc<Self>) {
        match self.cancel_journal_entries().await {
            Ok(()) => {}
            Err(LogError::DiskFull { .. }) => self.appender().leave_journal_later(),
            Err(error) => {
                tracing::warn!(log = &*self.site.name, %error, "failed to cancel the commit journal's entries for a deleted partition");
            }
        }
    }
}
