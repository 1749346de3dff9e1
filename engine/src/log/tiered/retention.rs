//! Local retention: drops segment files whose records are in the object store, or below the log start
//! offset. It never moves the log start offset.

use std::rc::Rc;

use crate::error::LogError;
use crate::log::Log;
use crate::log::segment::Segment;

/// What may be dropped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uploaded {
    /// The catalog has finished segments for all offsets from the local start up to this one.
    pub(crate) until: i64,
    /// Whether the disk is nearly full, so that they go before their local retention ends.
    pub(crate) lacks_room: bool,
}

impl Log {
    /// Drops the oldest segments, as far as they are safe elsewhere and no longer wanted here.
    /// `uploaded` is called under the segments lock, so that no truncation outdates its result.
    pub(crate) async fn drop_uploaded(
        self: &Rc<Self>,
        uploaded: impl Fn() -> Uploaded,
        now_ms: i64,
    ) -> Result<(), LogError> {
        let _segments = self.segments.lock.lock().await;
        self.check_open()?;
        let mut gone = self.unwanted(uploaded(), now_ms).await?;
        // Save the leader epochs even if no segment is dropped now, because the disk may be full later.
        self.keep_epochs().await;
        if !gone.is_empty() {
            // Recovery reads unsaved leader epochs from the segments, so those segments stay. A leader that
            // lacked an epoch would let diverged followers into the ISR.
            let unsaved = self.first_unsaved_epoch().await;
            gone.retain(|(_, end)| *end <= unsaved);
        }
        let mut may_write = true;
        while let Some(&(_, end)) = gone.last().filter(|(_, end)| *end > self.log_start()) {
            // After one failed write, more would only replay the same segments again.
            let is_kept = match std::mem::take(&mut may_write) {
                true => self.keep_producers_at(end).await?,
                false => self.snapshot_at(end).await?.is_some(),
            };
            if is_kept {
                break;
            }
            gone.pop();
        }
        let local_start = gone.last().map_or(self.segments.first_base(), |(_, end)| *end);
        self.note_local_start(local_start).await?;
        let log_start = self.log_start();
        self.raise_start_file(log_start).await?;
        // Tiering may have been switched off meanwhile.
        let safe_until = uploaded().until.max(log_start);
        gone.retain(|(_, end)| *end <= safe_until);
        if gone.is_empty() {
            return Ok(());
        }
        for (segment, _) in &gone {
            // A side file that is still being written would reappear under its old name.
            let _files = self.side_files_lock.lock().await;
            self.take_out(segment).await?;
            self.retire_segment(segment).await?;
        }
        let place = self.site.path();
        let synced = self.site.cx.rt.sync_dir(&place).await;
        synced.map_err(|error| LogError::io("sync", &place, &error))
    }

    async fn unwanted(
        self: &Rc<Self>,
        uploaded: Uploaded,
        now_ms: i64,
    ) -> Result<Vec<(Rc<Segment>, i64)>, LogError> {
        let (config, log_start) = (self.config(), self.log_start());
        let safe_until = uploaded.until.min(self.high_watermark.get()).max(log_start);
        let mut closed = self.closed_from(i64::MIN);
        closed.retain(|(_, end)| *end <= safe_until);
        // The producer state may lack what a hole has hidden, such as the end of a transaction. Only the
        // replay after the repair corrects that, and it needs the segments from there on.
        let is_unrepaired = |(segment, end): &(Rc<Segment>, i64)| {
            *end > log_start && (segment.health.needs_repair() || self.marks.contains(segment.base))
        };
        closed.truncate(closed.iter().position(is_unrepaired).unwrap_or(closed.len()));
        let limit = config.local_retention_bytes_effective();
        let mut surplus = limit.map_or(0, |limit| self.size_bytes().saturating_sub(limit));
        let mut gone = 0;
        for (segment, end) in &closed {
            let is_unwanted = *end <= log_start
                || uploaded.lacks_room
                || (surplus > 0 && surplus >= segment.size())
                || self.is_past_local_retention(segment, now_ms).await?;
            if !is_unwanted {
                break;
            }
            surplus = surplus.saturating_sub(segment.size());
            gone += 1;
        }
        closed.truncate(gone);
        Ok(closed)
    }

    async fn is_past_local_retention(
        self: &Rc<Self>,
        segment: &Rc<Segment>,
        now_ms: i64,
    ) -> Result<bool, LogError> {
        let Some(keep_ms) = self.config().local_retention_ms_effective() else { return Ok(false) };
        Ok(now_ms.saturating_sub(self.age_from(segment).await?) > keep_ms)
    }

    /// Rolls an active segment that is past `segment.ms` or its retention. Only closed segments are
    /// uploaded, and a quiet topic has no append that would close it.
    pub(crate) async fn roll_if_due(self: &Rc<Self>, now_ms: i64) -> Result<(), LogError> {
        let active = self.active();
        // A first record that is dated in the future must not delay the upload until then.
        let is_overdue = active.first_timestamp_ms().is_some_and(|first| first > now_ms)
            && now_ms.saturating_sub(active.created_ms()) > self.config().segment_ms;
        let is_due = active.size() > 0
            && (is_overdue
                || self.is_time_to_roll(now_ms)
                || self.log_end() <= self.log_start()
                || self.config().local_retention_bytes_effective() == Some(0)
                || self.is_past_local_retention(&active, now_ms).await?);
        if !is_due {
            return Ok(());
        }
        let _appends = self.append_lock.lock().await;
        self.check_open()?;
        if !Rc::ptr_eq(&active, &self.active()) || active.size() == 0 {
            return Ok(());
        }
        match self.roll().await {
            // Dropping other segments may free the space.
            Err(LogError::DiskFull { .. }) => Ok(()),
            rolled => rolled,
        }
    }

    /// The offset below which the segment files are past the topic's full retention.
    pub(crate) async fn expired_until(self: &Rc<Self>, now_ms: i64) -> Result<i64, LogError> {
        let (segments, log_end) = (self.segments.all(), self.log_end());
        let gone = self.expired(self.high_watermark.get(), now_ms).await?;
        // A roll only appends to the list. After any other change the count means other segments.
        let is_same = segments.iter().all(|segment| self.segments.contains(segment));
        Ok(match is_same {
            true => segments.get(gone).map_or(log_end, |kept| kept.base),
            false => self.log_start(),
        })
    }
}
