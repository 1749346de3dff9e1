//! Appends to a log and rolls its segments.

use std::rc::Rc;

use config::TopicConfig;
use futures_util::future::LocalBoxFuture;

use super::Log;
use super::appender::{Appender, AppenderSpec};
use super::aside::{self, Tail};
use super::recovery::{Leftover, Report};
use super::segment::Segment;
use crate::batch::header::{BatchHeader, HEADER_BYTES};
use crate::checksum::CrcTrail;
use crate::error::{LogError, is_full};
use crate::ids::PartitionId;
use crate::waiters::OwnedFifoGuard;

/// A new active segment and its appender.
pub(super) type Begun = (Rc<Segment>, Rc<Appender>);

/// The properties of a pending append that decide whether the log must roll first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) bytes: u64,
    /// The largest timestamp in the append.
    pub(crate) max_timestamp_ms: i64,
    /// The offset of the append's last record.
    pub(crate) last_offset: i64,
}

impl Log {
    /// Prepares for the append that `load` describes: rolls the log if necessary, and reserves the space. The
    /// caller holds the append lock, and must then append without awaiting anything.
    ///
    /// # Errors
    /// `DiskFull`, which leaves the log unchanged.
    pub(crate) async fn prepare(self: &Rc<Self>, load: Load) -> Result<(), LogError> {
        self.check_open()?;
        if self.appender().uncommitted() > 0 {
            // A panic interrupted an earlier append. Its partial bytes must not be committed with
            // this one.
            return Err(self.fail("an earlier append did not complete"));
        }
        if let Some(error) = self.appender().recent_rejection() {
            return Err(error);
        }
        let mut releases = 0;
        let room = loop {
            match self.make_room(load).await {
                Err(error) if error.lacks_room() && self.release_reserve(&mut releases).await => {}
                room => break room,
            }
        };
        if let Err(error) = &room {
            self.note_rejection(error);
        }
        room
    }

    /// Notes that an append has failed before it wrote anything, so that the broker can hand the leadership over.
    pub(crate) fn note_rejection(&self, error: &LogError) {
        self.appender().reject_appends_briefly(error);
        self.append_error.set(Some(Box::new(error.clone())));
        self.site.cx.note_rejected_append();
    }

    /// Like `prepare`, but returns false and changes nothing if it would have to wait, roll or
    /// fail.
    pub(crate) fn prepare_now(&self, load: Load) -> bool {
        let appender = self.appender();
        self.is_open()
            && appender.uncommitted() == 0
            && appender.recent_rejection().is_none()
            && self.leftover.borrow().is_none()
            && !self.should_roll(load)
            && appender.reserve_now(load.bytes)
    }

    /// Frees some space if this log has a reserve. Returns whether to retry.
    async fn release_reserve(&self, releases: &mut u32) -> bool {
        self.site.topic == config::tier::METADATA_TOPIC
            && self.site.dir().tier_reserve().release(releases).await
    }

    async fn make_room(self: &Rc<Self>, load: Load) -> Result<(), LogError> {
        self.clear_leftover().await?;
        if self.should_roll(load) {
            self.roll().await?;
        }
        self.note_long_file();
        let appender = self.appender();
        appender.reserve(load.bytes).await
    }

    /// Sets aside the invalid bytes after the log end, which recovery could not move because the disk was
    /// full. The caller holds the append lock.
    pub(super) async fn clear_leftover(&self) -> Result<(), LogError> {
        let Some(Leftover { end, len, why }) = self.leftover.borrow().clone() else {
            return Ok(());
        };
        let (segment, mut report) = (self.active(), Report::default());
        // Boxed, or this rare step would enlarge the future of every append.
        match Box::pin(aside::cut(&self.site, &segment, end, len, &why, &mut report)).await? {
            Tail::InPlace => return Err(self.site.full()),
            Tail::None | Tail::Zeros | Tail::Aside => {}
        }
        self.site.cx.metrics.set_aside_bytes.add(report.cut_bytes);
        self.appender().was_cut(end)?;
        *self.leftover.borrow_mut() = None;
        Ok(())
    }

    /// Appends one batch, for which [`Log::prepare`] made room. `trail` has the payload's CRC
    /// values, if they are known.
    ///
    /// # Errors
    /// If the batch does not continue the log, or no room was made. Either fails the log.
    pub(crate) fn append(
        &self,
        head: &[u8; HEADER_BYTES],
        payload: &[u8],
        trail: Option<&CrcTrail>,
    ) -> Result<(), LogError> {
        let header = BatchHeader::decode(head).expect("whoever appends built it");
        let (segment, appender, log_end) = {
            let state = self.state.borrow();
            (Rc::clone(&state.active), Rc::clone(&state.appender), state.log_end)
        };
        let base = header.base_offset.0;
        if base < log_end {
            return Err(self.violated(&format_args!(
                "a batch at offset {base} would be appended below the log end offset {log_end}"
            )));
        }
        let position = appender.append(head, payload)?;
        segment.note_bytes(position, head);
        match (position + head.len() as u64, trail) {
            (position, Some(trail)) => segment.note_summed(position, payload, trail),
            (position, None) => segment.note_bytes(position, payload),
        }
        segment.note_batch(&header, position, self.config.borrow().index_interval_bytes);
        let mut state = self.state.borrow_mut();
        state.log_end = header.next_offset().0;
        state.epochs.assign(header.leader_epoch.0, base);
        Ok(())
    }

    /// Allows the appends since the last commit to be written to the device.
    pub(crate) fn commit(&self, records: u64) {
        let (appender, log_end) = (self.appender(), self.log_end());
        self.note_change();
        let bytes = appender.uncommitted();
        self.site.cx.metrics.appended_bytes.add(bytes);
        self.site.dir().note_appended(bytes);
        appender.commit(log_end, records);
    }

    /// Whether to roll to a new segment, by Kafka's conditions.
    fn should_roll(&self, load: Load) -> bool {
        let (state, config) = (self.state.borrow(), self.config.borrow());
        let segment = &state.active;
        let size = segment.size();
        if size == 0 {
            return segment.relative(load.last_offset).is_none();
        }
        size + load.bytes > config.segment_bytes
            || segment.relative(load.last_offset).is_none()
            || segment.index_full(config.segment_index_bytes)
            || self.is_too_old(segment, &config, load.max_timestamp_ms)
    }

    /// Whether the active segment spans more than `segment.ms`, measured by record timestamps if it has any.
    pub(crate) fn is_time_to_roll(&self, timestamp_ms: i64) -> bool {
        self.is_too_old(&self.active(), &self.config(), timestamp_ms)
    }

    #[inline]
    fn is_too_old(&self, segment: &Segment, config: &TopicConfig, timestamp_ms: i64) -> bool {
        let waited = match segment.first_timestamp_ms() {
            Some(first) if first >= 0 => timestamp_ms.saturating_sub(first),
            _ => self.site.cx.rt.wall_ms() - segment.created_ms(),
        };
        let mut segment_ms = config.segment_ms;
        if config.cleanup_policy.compact {
            // The active segment is never compacted, so roll in time for `max.compaction.lag.ms`.
            segment_ms = segment_ms.min(config.max_compaction_lag_ms);
        }
        // Keep the jitter below the maximum age, or a segment could roll right after its first
        // append.
        let jitter_ms = segment.jitter_ms(config.segment_jitter_ms.min(segment_ms));
        segment.size() > 0 && waited > segment_ms - jitter_ms
    }

    /// Rolls without an append, unless `active` is empty or has been rolled meanwhile.
    pub(super) async fn roll_idle(self: &Rc<Self>, active: &Rc<Segment>) -> Result<(), LogError> {
        let _appends = self.append_lock.lock().await;
        self.check_open()?;
        if !Rc::ptr_eq(active, &self.active()) || active.size() == 0 {
            return Ok(());
        }
        match self.roll().await {
            // Deleting other segments may free the space.
            Err(LogError::DiskFull { .. }) => Ok(()),
            rolled => rolled,
        }
    }

    /// Closes the active segment and begins one at the log's end. The caller holds the lock.
    ///
    /// A new segment is created only after everything before it is synced, so recovery may treat
    /// any segment with a successor as complete. The old segment's side files are written in the
    /// background under `side_files_lock`. If a crash interrupts that, recovery rescans the
    /// segment.
    pub(crate) fn roll(self: &Rc<Self>) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            self.clear_leftover().await?;
            let (began, metrics) = (self.site.cx.rt.now(), &self.site.cx.metrics);
            let (old, appender) = (self.active(), self.appender());
            appender.drain().await?;
            let trimmed = match appender.cut().await {
                Ok(_) => appender.trim().await,
                Err(error) if is_full(&error) => return Err(self.site.full()),
                Err(error) => Err(error),
            };
            if let Err(error) = trimmed {
                return Err(self.fail(&format!("cannot trim a segment: {error}")));
            }
            let base = self.log_end();
            if base <= old.base && old.size() > 0 {
                let old = old.base;
                let what = format!("a segment at offset {base} would follow the one at {old}");
                return Err(self.violated(&what));
            }
            // Wait until the previous roll's indexes and snapshot are written, so that at most one segment has
            // unsaved ones.
            let files = self.side_files_lock.lock_owned().await;
            let (fresh, next) = match self.begin_segment(base).await {
                Ok(begun) => begun,
                Err(error) if base == old.base => return Err(error),
                Err(error) => {
                    // Remove the new segment again: an empty segment in the middle of the log would hide the
                    // records that are appended to the old one from now on.
                    if let Err(left) = self.with_room(self.site.discard(base)).await {
                        return Err(
                            self.fail(&format!("cannot remove a partly created segment: {left}"))
                        );
                    }
                    return Err(error);
                }
            };
            appender.rest();
            fresh.start_txns();
            fresh.start_indexes();
            self.segments.push(&fresh);
            let mut state = self.state.borrow_mut();
            state.active = fresh;
            state.appender = next;
            drop(state);
            self.save_closed(&old, base, files);
            self.note_change();
            metrics.segments_rolled.inc();
            metrics.roll_time.record(self.site.cx.rt.now() - began);
            self.checkpoint_soon();
            if self.is_tiered() {
                self.site.cx.tier_due.push(self.site.topic_id, PartitionId(self.site.partition));
            }
            self.check_segments("a roll")
        })
    }

    /// In the background, writes the indexes and checksums of segment `old`, which was just closed at offset
    /// `end`, and the producer snapshot for that offset.
    fn save_closed(self: &Rc<Self>, old: &Rc<Segment>, end: i64, files: OwnedFifoGuard) {
        self.note_open_at_end(old);
        old.finish_time_index();
        old.close_sidecar();
        old.set_unsaved(&self.site.cx, true);
        old.unpin(&self.site.cx);
        let producers = self.producers(|producers| producers.snapshot());
        let (log, old) = (Rc::clone(self), Rc::clone(old));
        let saving = async move {
            log.save_segment(&old).await;
            // Write the snapshot last, because recovery treats the segments before a snapshot as
            // complete, and takes their leader epochs from the file.
            if log.retry_side_files().await.is_ok() && log.save_epochs().await {
                drop(log.save_snapshot(end, &producers).await);
            }
            old.set_unsaved(&log.site.cx, false);
            log.save_segment_list().await;
            drop(files);
        };
        self.site.cx.rt.spawn("log roll", saving).detach();
    }

    pub(super) async fn begin_segment(self: &Rc<Self>, base: i64) -> Result<Begun, LogError> {
        let fresh = self.site.create_segment(base).await?;
        let appender = self.make_appender(&fresh, base).await?;
        Ok((fresh, appender))
    }

    /// Creates an appender at the end of `segment`, all of which is synced.
    pub(super) async fn make_appender(
        self: &Rc<Self>,
        segment: &Rc<Segment>,
        end_offset: i64,
    ) -> Result<Rc<Appender>, LogError> {
        let config = self.config();
        let spec = self.site.appender_spec(segment, end_offset, &config).await?;
        Ok(self.appender_of(spec))
    }

    pub(super) fn appender_of(self: &Rc<Self>, spec: AppenderSpec) -> Rc<Appender> {
        let me = Rc::downgrade(self);
        let listener = move || {
            if let Some(log) = me.upgrade() {
                log.progressed();
            }
        };
        Appender::new(&self.site.cx, spec, listener)
    }
}
