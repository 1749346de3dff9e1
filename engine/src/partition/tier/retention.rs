//! Retention of a tiered partition. The leader moves the log start offset by the topic's full retention, and
//! each replica drops its own segment files by the local retention.

use std::ops::Range;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use wire::plant::PlantedBug;

use crate::error::LogError;
use crate::ids::Offset;
use crate::log::{TieredRetention, Uploaded};
use crate::partition::Partition;
use crate::tier::fact::ReportReason;
use crate::tier::record::{RemoteSegment, SegmentState};

/// A run of offsets that only the store has.
struct Span {
    end: i64,
    bytes: u64,
    newest_ms: i64,
}

/// One check of a tiered partition's retention.
pub(in crate::partition) struct Retention<'a> {
    pub(in crate::partition) partition: &'a Rc<Partition>,
    /// The wall clock.
    pub(in crate::partition) now_ms: i64,
}

impl Retention<'_> {
    /// The periodic retention check.
    pub(in crate::partition) async fn apply(&self) -> Result<(), LogError> {
        if self.partition.has_lost_tiering() {
            // The topic's retention may have been lost with the tiering setting.
            return self.apply_local().await;
        }
        if let Some(leadership) = self.partition.leadership() {
            let to = self.expired_until().await?;
            if self.partition.leader_epoch() == leadership.epoch {
                self.move_log_start(to).await?;
            }
        }
        self.of_log().roll_if_due().await?;
        self.apply_local().await?;
        self.partition.save_catalog().await;
        Ok(())
    }

    async fn apply_local(&self) -> Result<(), LogError> {
        self.move_log_start(self.first_not_deleted()).await?;
        let is_on = || self.partition.config().remote_storage_enable;
        if !is_on() {
            return Ok(());
        }
        let space = self.partition.cx.rt.space(self.partition.log_dir().path()).await;
        // On a small disk, a replica that has resigned needs more than that share to come back.
        let lacks_room = space.is_ok_and(|it| {
            it.free_bytes <= it.needed_to_resume().max(it.total_bytes / NEARLY_FULL)
        });
        let uploaded = || {
            let state = self.partition.remote.state.borrow();
            // An older catalog may list segments that were deleted when tiering was switched off.
            let is_trusted =
                state.is_current() && self.partition.cx.rt.now() >= state.keeps_files_until;
            let found = self.partition.cx.tier().map_or(Some(i64::MAX), |_| state.found_until);
            let until = if is_trusted && is_on() {
                self.partition.first_to_upload().min(found.unwrap_or(0))
            } else {
                0
            };
            let is_early = self.partition.cx.rt.planted(PlantedBug::EarlyLocalRetention);
            Uploaded { until: if is_early { i64::MAX } else { until }, lacks_room }
        };
        let dropped = self.of_log().drop_uploaded(uploaded).await;
        self.partition.report_replica(|| ReportReason::Retention);
        dropped
    }

    /// The log start offset that the deletions in the catalog imply. A replica may have missed the
    /// leader's, for example by an unclean election.
    fn first_not_deleted(&self) -> i64 {
        let remote = self.partition.log.log_start()..self.partition.log.local_start();
        if !self.partition.is_tiered()
            || self.partition.cx.rt.planted(PlantedBug::LocalStartAsLogStart)
        {
            return remote.end;
        }
        let deleted_until = self.partition.remote.state.borrow().deleted_until.min(remote.end);
        if deleted_until <= remote.start || !self.partition.catalog_is_current() {
            return remote.start;
        }
        // Segments of another history are deleted too, so stop at any that this log still has.
        let kept = self.partition.catalog(|catalog, history, end| {
            catalog.in_history(history, end).find(|it| it.end >= remote.start).map(|it| it.start)
        });
        kept.map_or(deleted_until, |kept| kept.min(deleted_until))
    }

    /// Persists a higher log start offset and applies it, in either role.
    async fn move_log_start(&self, to: i64) -> Result<(), LogError> {
        let epoch = self.partition.leader_epoch();
        if to > self.partition.log.log_start() && to <= self.partition.log.high_watermark.get() {
            self.partition.note_log_start_if_room(to).await?;
            self.partition.raise_log_start(epoch, to).await;
        }
        Ok(())
    }

    /// The offset below which the records are past the topic's full retention. Each offset counts once,
    /// whether it is local, remote or both.
    async fn expired_until(&self) -> Result<i64, LogError> {
        let config = self.partition.config();
        let remote = self.partition.log.log_start()..self.partition.log.local_start();
        let mut until = remote.start;
        if !config.cleanup_policy.delete
            || self.partition.cx.holds_retention.get()
            || !(remote.is_empty() || self.partition.catalog_is_current())
        {
            return Ok(until);
        }
        let spans = self.spans(remote);
        let bytes =
            self.partition.log.size_bytes() + spans.iter().map(|span| span.bytes).sum::<u64>();
        let mut surplus = config.retention_bytes.map_or(0, |limit| bytes.saturating_sub(limit));
        for span in spans {
            let is_past = |keep_ms| self.now_ms.saturating_sub(span.newest_ms) > keep_ms;
            let is_old = config.retention_ms.is_some_and(is_past);
            if !(is_old || surplus > 0 && surplus >= span.bytes) {
                return Ok(until);
            }
            (until, surplus) = (span.end, surplus.saturating_sub(span.bytes));
        }
        // Offsets that the catalog lacks go only together with newer records.
        let first_file = self.partition.log.local_start();
        let local = self.of_log().expired_until().await?;
        Ok(if local > first_file { local } else { until })
    }

    /// The remote segments within `offsets`, cut so that they do not overlap.
    fn spans(&self, offsets: Range<i64>) -> Vec<Span> {
        self.partition.catalog(|catalog, history, log_end| {
            let (mut spans, mut next) = (Vec::new(), offsets.start);
            for segment in catalog.in_history(history, log_end) {
                if segment.start >= offsets.end {
                    break;
                }
                let (start, end) = (segment.start.max(next), (segment.end + 1).min(offsets.end));
                if start < end {
                    let share = (end - start) as f64 / (segment.end + 1 - segment.start) as f64;
                    let bytes = (f64::from(segment.size) * share) as u64;
                    let has_time = segment.max_timestamp_ms >= 0;
                    let newest_ms =
                        if has_time { segment.max_timestamp_ms } else { segment.event_ms };
                    spans.push(Span { end, bytes, newest_ms });
                    next = end;
                }
            }
            spans
        })
    }

    fn of_log(&self) -> TieredRetention<'_> {
        TieredRetention { log: &self.partition.log, now_ms: self.now_ms }
    }
}

impl Partition {
    /// Drops the segment files that the catalog makes unnecessary. Also moves the log start offset past
    /// records whose remote segments were deleted on purpose.
    ///
    /// # Errors
    /// On a file system error. The partition keeps serving.
    pub fn apply_local_retention(
        self: &Rc<Self>,
        now_ms: i64,
    ) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move { Retention { partition: self, now_ms }.apply_local().await })
    }

    /// The next remote segment that this node must find in its own store, before it drops those records from
    /// its disk.
    #[must_use]
    pub fn segment_to_find(&self) -> Option<RemoteSegment> {
        let uploaded = self.log.local_start()..self.first_to_upload();
        let found_until = self.remote.state.borrow().found_until;
        let offset = found_until.unwrap_or(0).max(uploaded.start);
        let is_due = self.catalog_is_current() && uploaded.contains(&offset);
        is_due.then(|| self.catalog(|catalog, history, end| catalog.find(offset, history, end)))?
    }

    /// Notes that this node's store has the [segment to find](Self::segment_to_find).
    pub fn note_found(&self, segment: &RemoteSegment) {
        self.remote.state.borrow_mut().found_until = Some(segment.end + 1);
    }

    /// Up to `count` remote segments that a leader should delete, and the log start offset that the in-sync
    /// replicas must have reached before.
    ///
    /// # Errors
    /// If the log start offset cannot be persisted.
    pub fn segments_to_delete(
        self: &Rc<Self>,
        count: usize,
    ) -> LocalBoxFuture<'_, Result<(Vec<RemoteSegment>, Offset), LogError>> {
        Box::pin(async move {
            let (config, log_start) = (self.config(), self.log.log_start());
            let is_switched_off =
                !config.remote_storage_enable && config.remote_log_delete_on_disable;
            let has_deletions = !self.remote.state.borrow().has_no_deletions;
            let doomed: Vec<_> = self.catalog(|catalog, history, _| {
                let first_epoch = history.first().map_or(-1, |(epoch, _)| *epoch);
                // A segment with a later epoch belongs to a leader that this replica has not heard of.
                let is_expired = |it: &RemoteSegment| {
                    it.end < log_start && it.epochs.iter().all(|(epoch, _)| *epoch <= first_epoch)
                };
                let searched =
                    |it: &RemoteSegment| is_switched_off || has_deletions || it.start < log_start;
                let is_doomed = |it: &RemoteSegment| {
                    is_switched_off || it.state == SegmentState::DeleteStarted || is_expired(it)
                };
                catalog.iter().take_while(searched).filter(is_doomed).take(count).collect()
            });
            match doomed.is_empty() {
                true => self.remote.state.borrow_mut().has_no_deletions = true,
                false => self.note_log_start_if_room(log_start).await?,
            }
            Ok((doomed, Offset(log_start)))
        })
    }
}

/// A disk with less than one part in so many free is nearly full.
const NEARLY_FULL: u64 = 20;
