//! Local retention: drops segment files whose records are in the object store, or below the log start
//! offset. It never moves the log start offset.

use std::rc::Rc;

use crate::error::{LogError, is_full};
use crate::log::Log;
use crate::log::segment::Segment;

/// What may be dropped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uploaded {
    /// The catalog has finished segments for all offsets from the local start up to this one.
    pub(crate) until: i64,
    /// Whether the disk is nearly full, so that the uploaded segments go before their local retention ends.
    pub(crate) lacks_room: bool,
}

/// One check of a tiered log's retention.
pub(crate) struct TieredRetention<'a> {
    pub(crate) log: &'a Rc<Log>,
    /// The wall clock.
    pub(crate) now_ms: i64,
}

impl TieredRetention<'_> {
    /// Drops the oldest segments, as far as they are safe elsewhere and no longer wanted here.
    /// `uploaded` is called under the segments lock, so that no truncation outdates its result.
    pub(crate) async fn drop_uploaded(
        &self,
        uploaded: impl Fn() -> Uploaded,
    ) -> Result<(), LogError> {
        let _segments = self.log.segments.lock.lock().await;
        self.log.check_open()?;
        let mut gone = self.unwanted(uploaded()).await?;
        // Save the leader epochs even if no segment is dropped now, because the disk may be full later.
        self.log.keep_epochs().await;
        if !gone.is_empty() {
            // Recovery reads unsaved leader epochs from the segments, so those segments stay. A leader that
            // lacked an epoch would let diverged followers into the ISR.
            let unsaved = self.log.first_unsaved_epoch().await;
            gone.retain(|(_, end)| *end <= unsaved);
        }
        let mut may_write = true;
        while let Some(&(_, end)) = gone.last().filter(|(_, end)| *end > self.log.log_start()) {
            // After one failed write, more would only replay the same segments again.
            let is_kept = match std::mem::take(&mut may_write) {
                true => self.keep_producers_at(end).await?,
                false => self.log.snapshot_at(end).await?.is_some(),
            };
            if is_kept {
                break;
            }
            gone.pop();
        }
        let local_start = gone.last().map_or(self.log.segments.first_base(), |(_, end)| *end);
        self.log.tiering.note_local_start(&self.log.site, local_start).await?;
        let log_start = self.log.log_start();
        self.log.start_file.raise(&self.log.site, log_start).await?;
        // Tiering may have been switched off meanwhile.
        let safe_until = uploaded().until.max(log_start);
        gone.retain(|(_, end)| *end <= safe_until);
        if gone.is_empty() {
            return Ok(());
        }
        // A removed segment's file is open until its last reference is dropped, and there may be more segments
        // than descriptors.
        for (segment, _) in gone {
            // A side file that is still being written would reappear under its old name.
            let _files = self.log.side_files_lock.lock().await;
            self.log.take_out(&segment).await?;
            self.log.retire_segment(&segment).await?;
        }
        let place = self.log.site.path();
        let synced = self.log.site.cx.rt.sync_dir(&place).await;
        synced.map_err(|error| LogError::io("sync", &place, &error))
    }

    /// Makes sure of a producer snapshot at `end`, before the segments are dropped from which it could be
    /// rebuilt. Returns false if the replay finds damage, or if there are producers and the snapshot cannot be
    /// written. A restart and all later uploads would forget them: retried batches would be written twice, and
    /// consumers could get aborted records.
    async fn keep_producers_at(&self, end: i64) -> Result<bool, LogError> {
        if self.log.snapshot_at(end).await?.is_some() {
            return Ok(true);
        }
        // A replay reads whole segments, so skip it until the disk has room for the snapshot.
        let (dir, unsaved) = (self.log.site.dir(), self.log.tiering.unsaved_snapshot_bytes.get());
        let reserve = dir.tier_reserve();
        if unsaved > 0 && !reserve.has_room_for_file(unsaved).await {
            return Ok(false);
        }
        self.log.tiering.unsaved_snapshot_bytes.set(0);
        let (producers, _) = self.log.replay_producers_until(end).await?;
        if self.log.marked_before(end).is_some() {
            return Ok(false);
        }
        let _files = self.log.side_files_lock.lock().await;
        let snapshot = producers.snapshot();
        let save = async || {
            self.log.retry_side_files().await?;
            self.log.save_snapshot(end, &snapshot).await
        };
        let Err(error) = save().await else { return Ok(true) };
        if producers.is_empty() || !is_full(&error) {
            return Ok(producers.is_empty());
        }
        // Dropping the segments frees more than this takes.
        let bytes = snapshot.len() as u64;
        let is_saved = reserve.release_for_file(bytes).await && save().await.is_ok();
        self.log.tiering.unsaved_snapshot_bytes.set(if is_saved { 0 } else { bytes });
        Ok(is_saved)
    }

    async fn unwanted(&self, uploaded: Uploaded) -> Result<Vec<(Rc<Segment>, i64)>, LogError> {
        let (config, log_start) = (self.log.config(), self.log.log_start());
        let safe_until = uploaded.until.min(self.log.high_watermark.get()).max(log_start);
        let mut closed = self.log.closed_from(i64::MIN);
        closed.retain(|(_, end)| *end <= safe_until);
        // The producer state may lack what a hole has hidden, such as the end of a transaction. Only the
        // replay after the repair corrects that, and it needs the segments from there on.
        let is_unrepaired = |(segment, end): &(Rc<Segment>, i64)| {
            *end > log_start && self.log.repair.is_pending(segment)
        };
        closed.truncate(closed.iter().position(is_unrepaired).unwrap_or(closed.len()));
        let limit = config.local_retention_bytes_effective();
        let mut surplus = limit.map_or(0, |limit| self.log.size_bytes().saturating_sub(limit));
        let mut gone = 0;
        for (segment, end) in &closed {
            let is_unwanted = *end <= log_start
                || uploaded.lacks_room
                || (surplus > 0 && surplus >= segment.size())
                || self.is_past_local_retention(segment).await?;
            if !is_unwanted {
                break;
            }
            surplus = surplus.saturating_sub(segment.size());
            gone += 1;
        }
        closed.truncate(gone);
        Ok(closed)
    }

    async fn is_past_local_retention(&self, segment: &Rc<Segment>) -> Result<bool, LogError> {
        let Some(keep_ms) = self.log.config().local_retention_ms_effective() else {
            return Ok(false);
        };
        let mut since_ms = self.log.age_from(segment).await?;
        if since_ms > self.now_ms {
            // One record that is dated in the future would keep this segment and all later ones on disk.
            since_ms = self.log.modified_ms(segment).await?;
        }
        Ok(self.now_ms.saturating_sub(since_ms) > keep_ms)
    }

    /// Rolls an active segment that is past `segment.ms` or its retention. Only closed segments are
    /// uploaded, and a quiet topic has no append that would close it.
    pub(crate) async fn roll_if_due(&self) -> Result<(), LogError> {
        let active = self.log.active();
        // A first record that is dated in the future must not delay the upload until then.
        let is_overdue = active.first_timestamp_ms().is_some_and(|first| first > self.now_ms)
            && self.now_ms.saturating_sub(active.created_ms()) > self.log.config().segment_ms;
        let is_due = active.size() > 0
            && (is_overdue
                || self.log.is_time_to_roll(self.now_ms)
                || self.log.log_end() <= self.log.log_start()
                || self.log.config().local_retention_bytes_effective() == Some(0)
                || self.is_past_local_retention(&active).await?);
        if is_due { self.log.roll_idle(&active).await } else { Ok(()) }
    }

    /// The offset below which the segment files are past the topic's full retention.
    pub(crate) async fn expired_until(&self) -> Result<i64, LogError> {
        let (segments, log_end) = (self.log.segments.all(), self.log.log_end());
        let gone = self.log.expired(self.log.high_watermark.get(), self.now_ms).await?;
        // A roll only appends to the list. After any other change the count means other segments.
        let is_same = segments.iter().all(|segment| self.log.segments.contains(segment));
        Ok(match is_same {
            true => segments.get(gone).map_or(log_end, |kept| kept.base),
            false => self.log.log_start(),
        })
    }
}
