//! Retention of a tiered partition. The leader moves the log start offset by the topic's full retention, and
//! each replica drops its own segment files by the local retention.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use wire::plant::Plant;

use crate::error::LogError;
use crate::ids::Offset;
use crate::log::{TieredRetention, Uploaded};
use crate::partition::Partition;
use crate::tier::fact::Occasion;
use crate::tier::record::{RemoteSegment, SegmentState};

/// A run of offsets that only the store has.
struct Span {
    end: i64,
    bytes: u64,
    newest_ms: i64,
}

impl Partition {
    /// The periodic retention check.
    pub(in crate::partition) async fn housekeep_tiered(
        self: &Rc<Self>,
        now_ms: i64,
    ) -> Result<(), LogError> {
        if let Some(leadership) = self.leadership() {
            let to = self.expired_until(now_ms).await?;
            if self.leader_epoch() == leadership.epoch {
                self.move_log_start(to).await?;
            }
        }
        TieredRetention { log: &self.log, now_ms }.roll_if_due().await?;
        self.apply_local_retention(now_ms).await?;
        self.save_catalog().await;
        Ok(())
    }

    /// Drops the segment files that the catalog makes unnecessary. Also moves the log start offset past
    /// records whose remote segments were deleted on purpose.
    ///
    /// # Errors
    /// On a file system error. The partition keeps serving.
    pub fn apply_local_retention(
        self: &Rc<Self>,
        now_ms: i64,
    ) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            self.move_log_start(self.first_not_deleted()).await?;
            if !self.is_tiered() {
                return Ok(());
            }
            let space = self.cx.rt.space(self.log_dir().path()).await;
            // On a small disk, a replica that has resigned needs more than that share to come back.
            let lacks_room = space.is_ok_and(|it| {
                it.free_bytes <= it.needed_to_resume().max(it.total_bytes / NEARLY_FULL)
            });
            let uploaded = || {
                let state = self.remote.state.borrow();
                // An older catalog may list segments that were deleted when tiering was switched off.
                let is_trusted = state.is_current && self.cx.rt.now() >= state.keeps_files_until;
                let until = if is_trusted && self.is_tiered() { self.first_to_upload() } else { 0 };
                let is_early = self.cx.rt.planted(Plant::EarlyLocalRetention);
                Uploaded { until: if is_early { i64::MAX } else { until }, lacks_room }
            };
            let dropped = TieredRetention { log: &self.log, now_ms }.drop_uploaded(uploaded).await;
            self.report_replica(|| Occasion::Retention);
            dropped
        })
    }

    /// Notes that tiering was switched on.
    pub(in crate::partition) fn begin_tiering(&self) {
        let mut state = self.remote.state.borrow_mut();
        if state.is_loaded {
            // It was on before, and the deletion of those segments may be on its way to the catalog.
            state.keeps_files_until = self.cx.rt.now() + DELETION_DELAY_MAX;
        }
    }

    /// The log start offset that the deletions in the catalog imply. A replica may have missed the
    /// leader's, for example by an unclean election.
    fn first_not_deleted(&self) -> i64 {
        let remote = self.log.log_start()..self.log.local_start();
        if !self.is_tiered() || self.cx.rt.planted(Plant::LocalStartAsLogStart) {
            return remote.end;
        }
        let deleted_until = self.remote.state.borrow().deleted_until.min(remote.end);
        if deleted_until <= remote.start || !self.catalog_is_current() {
            return remote.start;
        }
        // Segments of another history are deleted too, so stop at any that this log still has.
        let kept = self.catalog(|catalog, history, end| {
            catalog.in_history(history, end).find(|it| it.end >= remote.start).map(|it| it.start)
        });
        kept.map_or(deleted_until, |kept| kept.min(deleted_until))
    }

    /// Persists a higher log start offset and applies it, in either role.
    async fn move_log_start(self: &Rc<Self>, to: i64) -> Result<(), LogError> {
        let epoch = self.leader_epoch();
        if to > self.log.log_start() && to <= self.log.high_watermark.get() {
            self.note_log_start_if_room(to).await?;
            self.raise_log_start(epoch, to).await;
        }
        Ok(())
    }

    /// The offset below which the records are past the topic's full retention. Each offset counts once,
    /// whether it is local, remote or both.
    async fn expired_until(self: &Rc<Self>, now_ms: i64) -> Result<i64, LogError> {
        let config = self.config();
        let remote = self.log.log_start()..self.log.local_start();
        let mut until = remote.start;
        if !config.cleanup_policy.delete || !(remote.is_empty() || self.catalog_is_current()) {
            return Ok(until);
        }
        let spans = self.spans(remote);
        let bytes = self.log.size_bytes() + spans.iter().map(|span| span.bytes).sum::<u64>();
        let mut surplus = config.retention_bytes.map_or(0, |limit| bytes.saturating_sub(limit));
        for span in spans {
            let age_ms = now_ms.saturating_sub(span.newest_ms);
            let is_old = config.retention_ms.is_some_and(|keep_ms| age_ms > keep_ms);
            if !(is_old || surplus > 0 && surplus >= span.bytes) {
                return Ok(until);
            }
            (until, surplus) = (span.end, surplus.saturating_sub(span.bytes));
        }
        // Offsets that the catalog lacks go only together with newer records.
        let first_file = self.log.local_start();
        let local = TieredRetention { log: &self.log, now_ms }.expired_until().await?;
        Ok(if local > first_file { local } else { until })
    }

    /// The remote segments within `offsets`, cut so that they do not overlap.
    fn spans(&self, offsets: Range<i64>) -> Vec<Span> {
        self.catalog(|catalog, history, log_end| {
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
                // A segment with a later epoch belongs to a leader that this one has not heard of.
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
/// The longest time from a decision to delete a segment until the catalog shows it.
const DELETION_DELAY_MAX: Duration = Duration::from_secs(60);
