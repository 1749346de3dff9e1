//! The follower's side of a partition: appends the leader's records, and truncates records that the
//! leader does not have.
//!
//! Each call names the epoch of the leader that was fetched from. A response of an earlier leader
//! says nothing about the current leader's log, so it is rejected.

use std::future::Future;
use std::ops::Range;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use wire::plant::PlantedBug;

use super::read::ReadBound;
use super::role::{Following, Role};
use super::state::Offsets;
use super::unfinished::Unfinished;
use super::{Origin, Partition};
use crate::batch::header::BatchHeader;
use crate::batch::validate::{AppendBatch, Placement, ValidatedBatches};
use crate::buf::{ReceivedRecords, RecordsBuf, Slice};
use crate::error::{FollowError, LogError};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{EpochEnd, Load, RemoteStart};

/// How a follower's log begins again.
#[derive(Clone, Copy)]
pub(super) enum Restart<'a> {
    /// Without records. `old_end` is the log end offset for which that was decided.
    Empty { old_end: i64 },
    /// Behind the remote segments.
    Behind(&'a RemoteStart),
}

/// The state of the leader's log, from a fetch response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderLog {
    /// The leader epoch in which the fetch was sent.
    pub epoch: LeaderEpoch,
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start offset.
    pub log_start: Offset,
}

/// Which of the records that a truncation removes are set aside.
#[derive(Clone, Copy)]
enum Keep {
    Nothing,
    Committed,
    All,
}

impl Partition {
    /// Memory to receive the next `len` bytes of fetched batches in. [`Partition::append_as_follower`] then
    /// needs no copy, unless the log has changed meanwhile or rolls. `None` if they are better copied.
    #[must_use]
    pub fn records_buf(&self, len: usize) -> Option<RecordsBuf> {
        self.log.appender().records_buf(len)
    }

    /// Appends fetched batches with the leader's offsets and epochs, and adopts the leader's high watermark
    /// and log start offset, as far as this log is durable. `records` may be empty. Returns the log end
    /// offset, from which to fetch next. [`Partition::durable_past`] reports what is durable. Appends wait
    /// while too much data is not durable yet.
    ///
    /// Call this only for a response without a diverging epoch, because its high watermark is
    /// trusted.
    ///
    /// # Errors
    /// If the batches do not continue this log, or the append fails. The batches before the first
    /// bad one are appended.
    pub async fn append_as_follower(
        self: &Rc<Self>,
        records: impl Into<ReceivedRecords>,
        leader: LeaderLog,
    ) -> Result<Offset, FollowError> {
        let records: ReceivedRecords = records.into();
        if let Some(base) = self.begins_inside(records.bytes(), leader.log_start) {
            self.restart_at(leader.epoch, base).await?;
        }
        let fetched_from = self.log.log_end();
        let appends = self.log.append_lock.lock().await;
        self.begin_pending_role();
        if self.log.log_end() < fetched_from {
            // The log was cut or restarted meanwhile. The missing records would pass for a compacted gap.
            self.check_following(leader.epoch)?;
            return Ok(Offset(self.log.log_end()));
        }
        let appended = self.append_replicated(&records, leader.epoch).await;
        drop(appends);
        self.readers[ReadBound::LogEnd as usize].wake_below(self.log.log_end());
        let confirmed = match appended {
            Ok(gapped_end) => self.confirm_gap(gapped_end >= Some(leader.high_watermark)).await,
            Err(error) => Err(error),
        };
        if confirmed.as_ref().err().is_none_or(FollowError::lacks_room) {
            // On a full disk too, because the leader's log start offset may be all that can free space.
            self.learn(leader)?;
        }
        confirmed?;
        if self.log.log_end() < leader.high_watermark.0 {
            // No consumer reads the old records that a lagging follower appends, and they would evict other
            // partitions' recent records from the cache.
            self.log.forget_cached_tail();
        }
        Ok(Offset(self.log.log_end()))
    }

    pub(super) async fn confirm_gap(&self, is_before_last_batch: bool) -> Result<(), FollowError> {
        if is_before_last_batch || self.owes_checkpoint.get() {
            // Recovery doubts a log's last batch if it follows a gap, because no checksum covers its
            // offset. This batch may stay the last committed one, so a checkpoint must confirm it
            // before the leader learns that we have it.
            self.owes_checkpoint.set(true);
            self.log.checkpoint_all_changes().await?;
            self.owes_checkpoint.set(false);
        }
        Ok(())
    }

    /// The base offset of the first fetched batch, if this log ends inside that batch and has no records that
    /// the leader still has. This happens because after DeleteRecords the leader's log may start inside a
    /// batch: a follower that starts there, or was truncated to there, receives the whole batch.
    pub(super) fn begins_inside(&self, records: &Slice, leader_start: Offset) -> Option<Offset> {
        let Offsets { log_start, log_end, .. } = self.offsets();
        if log_start != log_end && log_end > leader_start {
            return None;
        }
        let first = BatchHeader::decode(records).ok()?;
        (first.base_offset < log_end && log_end <= first.last_offset()).then_some(first.base_offset)
    }

    /// Returns the end offset of the last batch that follows a gap which recovery would doubt.
    pub(super) async fn append_replicated(
        self: &Rc<Self>,
        received: &ReceivedRecords,
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, FollowError> {
        let records = received.bytes();
        self.check_copying(epoch)?;
        if records.is_empty() {
            return Ok(None);
        }
        let mut validated = ValidatedBatches::default();
        self.validate(records, epoch, Origin::Replica, false, &mut validated)?;
        self.append_validated(received, &validated.batches, epoch).await
    }

    /// Like `append_replicated`, for `batches` that were validated in `received`.
    pub(super) async fn append_validated(
        self: &Rc<Self>,
        received: &ReceivedRecords,
        batches: &[AppendBatch],
        epoch: LeaderEpoch,
    ) -> Result<Option<Offset>, FollowError> {
        let (segment_bytes, is_copy) = (self.log.config().segment_bytes, self.mirror.is_copy.get());
        let (mut rest, mut gapped_end) = (batches, None);
        while !rest.is_empty() {
            let (together, behind) = rest.split_at(fit_together(rest, segment_bytes));
            let load = self.check_continues(together)?;
            match is_copy {
                true => self.prepare_copy(together, load).await?,
                false => self.log.prepare(load).await?,
            }
            // The role may have changed while we waited.
            self.check_copying(epoch)?;
            gapped_end = self.write_replicated(received, together)?.or(gapped_end);
            rest = behind;
        }
        // A copy has listed its gaps, which confirms them without a checkpoint.
        Ok(gapped_end.filter(|_| !is_copy))
    }

    /// Checks that `batches`, which are in order, continue the log. Returns their total size, last offset and
    /// largest timestamp.
    fn check_continues(&self, batches: &[AppendBatch]) -> Result<Load, FollowError> {
        let mut newest = self.log.epochs(|epochs| epochs.latest()).unwrap_or(-1);
        let expected = Offset(self.log.log_end());
        let mut load = Load { bytes: 0, max_timestamp_ms: -1, last_offset: expected.0 };
        for batch in batches {
            let header = batch.header_at(Placement::AsIs);
            if header.base_offset < expected {
                return Err(FollowError::Misplaced { found: header.base_offset, expected });
            }
            // Recovery would mistake a batch with an older epoch for leftover data.
            if header.leader_epoch.0 >= 0 && header.leader_epoch.0 < newest {
                let (found, newest) = (header.leader_epoch, LeaderEpoch(newest));
                return Err(FollowError::OldEpoch { found, newest, offset: header.base_offset });
            }
            newest = newest.max(header.leader_epoch.0);
            load.bytes += batch.size() as u64;
            load.max_timestamp_ms = load.max_timestamp_ms.max(header.max_timestamp);
            load.last_offset = header.last_offset().0;
        }
        Ok(load)
    }

    /// Appends batches for which the log is prepared, as one append. Returns as `append_replicated`.
    fn write_replicated(
        &self,
        received: &ReceivedRecords,
        batches: &[AppendBatch],
    ) -> Result<Option<Offset>, LogError> {
        let unfinished = Unfinished::begin(&self.log, "an append");
        let records = received.bytes();
        // Readers and the device see all of a chunk, so it must hold nothing but this append.
        if batches.iter().map(AppendBatch::size).sum::<usize>() == records.len() {
            self.log.appender().adopt(received);
        }
        let (mut count, mut gapped_end) = (0, None);
        for batch in batches {
            let (head, payload) = batch.pieces(records, Placement::AsIs);
            let expected = Offset(self.log.log_end());
            self.log.append(&head, payload, batch.trail())?;
            let view =
                batch.unchanged(records).expect("a replica's batches are stored as they came");
            self.log.replayed(&view);
            if view.leader_epoch.0 < 0 {
                self.log.note_epochless(view.base_offset.0);
            }
            if view.base_offset > expected && self.log.doubts_gap(expected.0, view.base_offset.0) {
                gapped_end = Some(view.next_offset());
            }
            count += u64::try_from(view.records_count).unwrap_or(0);
        }
        self.log.commit(count);
        unfinished.done();
        Ok(gapped_end)
    }

    /// Adopts the high watermark and log start offset of a leader whose log matches this replica's log.
    fn learn(self: &Rc<Self>, leader: LeaderLog) -> Result<(), FollowError> {
        self.check_following(leader.epoch)?;
        self.unconfirmed_end.set(0);
        *self.role.borrow_mut() = Role::Follower(Following {
            epoch: leader.epoch,
            high_watermark: leader.high_watermark.0,
            log_start: leader.log_start.0,
        });
        self.on_progress();
        Ok(())
    }

    /// Raises the log start offset to the leader's or the mirror's source's, in a background task. The new offset is
    /// persisted first, or a restart after a crash would show deleted records.
    pub(super) fn follow_log_start(self: &Rc<Self>) {
        if self.wanted_log_start().is_none() || !self.start.begin_following() {
            return;
        }
        let me = Rc::clone(self);
        let moving = async move {
            while let Some((epoch, to)) = me.wanted_log_start() {
                // After a failure, the leader's next response triggers a retry.
                if me.note_log_start_if_room(to).await.is_err()
                    || !me.raise_log_start(epoch, to).await
                {
                    break;
                }
                me.log.copy_log_start().await;
            }
            me.start.end_following();
        };
        self.cx.rt.spawn("log start of a follower", moving).detach();
    }

    fn wanted_log_start(&self) -> Option<(LeaderEpoch, i64)> {
        let (epoch, start) = match *self.role.borrow() {
            Role::Follower(following) => (following.epoch, following.log_start),
            Role::Leader(leadership) => (leadership.epoch, leadership.source_start),
            _ => return None,
        };
        let to = start.min(self.log.high_watermark.get());
        (to > self.log.log_start()).then_some((epoch, to))
    }

    pub(super) fn check_following(&self, epoch: LeaderEpoch) -> Result<(), FollowError> {
        self.check_open()?;
        match *self.role.borrow() {
            Role::Follower(following) if following.epoch == epoch => Ok(()),
            _ => Err(FollowError::OtherRole { requested: epoch, current: self.leader_epoch() }),
        }
    }

    /// Truncates the log to `end`, rounded down to a batch boundary, because the leader of `epoch`
    /// has different records there or none. Also removes the leader epochs that began there. The
    /// truncation is durable on return, and completes even if the caller is dropped. Returns the
    /// log end offset.
    ///
    /// If that removes records which this replica knows to be committed, they are set aside and an error is
    /// logged: it may have the last copy.
    ///
    /// # Errors
    /// If this broker no longer follows that leader, or the disk has no space for the records to
    /// set aside. Also if the truncation itself fails, after which the log stops serving.
    pub fn truncate_to(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> LocalBoxFuture<'_, Result<Offset, FollowError>> {
        Box::pin(async move {
            let me = Rc::clone(self);
            self.finish(
                "truncation",
                async move { me.truncate(epoch, |_| end, Keep::Committed).await },
            )
            .await
        })
    }

    /// Like [`Partition::truncate_to`], for damage that no other replica can repair. All removed
    /// records are set aside.
    ///
    /// # Errors
    /// As [`Partition::truncate_to`].
    pub fn truncate_damaged(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> LocalBoxFuture<'_, Result<Offset, FollowError>> {
        Box::pin(async move {
            let me = Rc::clone(self);
            self.finish("truncation", async move { me.truncate(epoch, |_| end, Keep::All).await })
                .await
        })
    }

    /// Like [`Partition::truncate_to`], when the leader reports a diverging epoch. `diverging` is the diverging
    /// epoch and its end offset from the fetch response. The next fetch shows whether that was far enough.
    ///
    /// # Errors
    /// As [`Partition::truncate_to`].
    pub fn truncate_by_epoch(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        diverging: EpochEnd,
    ) -> LocalBoxFuture<'_, Result<Offset, FollowError>> {
        Box::pin(async move {
            let me = Rc::clone(self);
            let common = move |partition: &Self| partition.common_end(diverging);
            self.finish("truncation", async move {
                let wanted = common(&me);
                let end = me.truncate(epoch, common, Keep::Committed).await?;
                if !me.mirror.is_copy.get() || wanted.0 >= me.log.log_start() {
                    return Ok(end);
                }
                // An earlier leader has skipped offsets that this one has given to other records.
                me.restart(epoch, wanted.0, Restart::Empty { old_end: end.0 }).await?;
                Ok(wanted)
            })
            .await
        })
    }

    /// Like [`Partition::truncate_by_epoch`], but for the metadata log, and sets nothing aside. A partition
    /// of that log does not know the quorum's high watermark (on the leader it tracks only its own durable
    /// end), so the caller must check that no committed record is truncated.
    ///
    /// # Errors
    /// As [`Partition::truncate_to`].
    pub fn truncate_uncommitted(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        diverging: EpochEnd,
    ) -> LocalBoxFuture<'_, Result<Offset, FollowError>> {
        Box::pin(async move {
            let me = Rc::clone(self);
            let common = move |partition: &Self| partition.common_end(diverging);
            self.finish(
                "truncation",
                async move { me.truncate(epoch, common, Keep::Nothing).await },
            )
            .await
        })
    }

    /// The offset to which [`Partition::truncate_by_epoch`] would truncate the log.
    #[must_use]
    pub fn common_end(&self, diverging: EpochEnd) -> Offset {
        // The logs diverge somewhere in the remote part, whose epochs this replica has lost.
        let Ok(own) = self.confirmed_epoch_end(diverging.epoch) else {
            return self.offsets().log_start;
        };
        match own {
            // This log lacks the leader's epoch, so everything after the end of our earlier epoch
            // diverges.
            Some(own) if own.epoch != diverging.epoch => own.end,
            Some(own) => own.end.min(diverging.end),
            None => diverging.end,
        }
    }

    async fn truncate(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        end: impl FnOnce(&Self) -> Offset,
        keep: Keep,
    ) -> Result<Offset, FollowError> {
        let _segments = self.log.segments.lock.lock().await;
        let _appends = self.log.append_lock.lock().await;
        self.begin_pending_role();
        self.check_following(epoch)?;
        if self.cx.rt.planted(PlantedBug::SkippedTruncation) {
            return Ok(Offset(self.log.log_end()));
        }
        let unfinished = Unfinished::begin(&self.log, "a truncation");
        let (end, log_start) = (end(self).0, self.log.log_start());
        let (committed, old_end) = (self.log.high_watermark.get(), self.log.log_end());
        let mut truncated = match keep {
            Keep::Nothing => self.log.truncate_to(end).await,
            Keep::All => self.log.truncate_aside(end).await,
            Keep::Committed => self.truncate_keeping_committed(end).await,
        };
        if truncated.is_ok() {
            truncated = self.log.drop_trailing_gap(old_end, false).await;
        }
        if truncated.is_ok() && end.max(log_start) < self.log.local_start() {
            // The logs diverge in the remote part, for which no producer state is at hand. Begin again.
            truncated = self.log.start_from(&RemoteStart::empty(log_start)).await;
            self.log.checkpoint_soon();
        }
        unfinished.done();
        truncated?;
        if self.log.log_end() < committed && !matches!(keep, Keep::Nothing) {
            // The checkpoint's entry no longer matches the truncated log, so a start after a crash would have to
            // read more of the log.
            self.log.checkpoint_soon();
        }
        // The producer state was rebuilt; mark the transactions that end below the high watermark
        // as replicated.
        let high_watermark = Offset(self.log.high_watermark.get());
        self.log.producers_mut(|producers| producers.on_high_watermark(high_watermark));
        self.changed();
        self.check_order();
        Ok(Offset(self.log.log_end()))
    }

    /// Also sets aside what may have been committed before the start. That is seldom so, and therefore raises no
    /// alarm, and does not keep a replica on a full disk from following.
    async fn truncate_keeping_committed(&self, end: i64) -> Result<(), LogError> {
        let committed = self.known_committed();
        if (committed..self.unconfirmed_end.get()).contains(&end) {
            match self.log.truncate_aside(end).await {
                Err(error) if error.lacks_room() => {}
                outcome => return outcome,
            }
        }
        self.log.truncate_keeping(end, committed).await
    }

    /// The offset below which everything is known to be committed. After a start it comes from the checkpoint.
    fn known_committed(&self) -> i64 {
        let own = self.log.high_watermark.get();
        match *self.role.borrow() {
            // Our own high watermark stops at what is synced, so the leader's may be higher.
            Role::Follower(following) => own.max(following.high_watermark),
            _ => own,
        }
    }

    /// Empties the log and restarts it at `offset`, because the leader of `epoch` no longer has the
    /// records that would continue it, or a snapshot replaces them. Completes even if the caller is
    /// dropped. A crash in between leaves the log unchanged, truncated, or starting at `offset`.
    ///
    /// # Errors
    /// If this broker no longer follows that leader, or the disk is full; the log is then
    /// unchanged. Also if the restart itself fails, after which the log stops serving.
    pub fn restart_at(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        offset: Offset,
    ) -> LocalBoxFuture<'_, Result<(), FollowError>> {
        Box::pin(async move {
            let (me, restart) = (Rc::clone(self), Restart::Empty { old_end: self.log.log_end() });
            self.finish(
                "restart of a log",
                async move { me.restart(epoch, offset.0, restart).await },
            )
            .await
        })
    }

    /// Handles an out-of-range fetch from the leader of `epoch`: truncates the log to the leader's
    /// log end offset, or restarts it at the leader's log start offset. Returns the log end offset.
    ///
    /// # Errors
    /// As [`Partition::truncate_to`] and [`Partition::restart_at`].
    pub fn fit_range(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        leader: Range<Offset>,
    ) -> LocalBoxFuture<'_, Result<Offset, FollowError>> {
        Box::pin(async move {
            let Offsets { log_start, log_end, .. } = self.offsets();
            if leader.end < log_start {
                // The leader has not deleted these records but lacks them, so committed ones are set aside.
                self.truncate_to(epoch, log_start).await?;
            }
            if leader.end < log_start || log_end < leader.start {
                let restarted = self.restart_at(epoch, leader.start).await;
                self.make_room_for(&restarted, epoch, leader.start)?;
                return restarted.map(|()| leader.start);
            }
            self.truncate_to(epoch, leader.end.min(log_end)).await
        })
    }

    /// If an attempt had no room, adopts the leader's log start offset, so that retention deletes the old
    /// segments and a later attempt succeeds.
    pub(super) fn make_room_for(
        self: &Rc<Self>,
        attempt: &Result<(), FollowError>,
        epoch: LeaderEpoch,
        log_start: Offset,
    ) -> Result<(), FollowError> {
        match attempt.as_ref().is_err_and(FollowError::lacks_room) {
            true => self.adopt_log_start(epoch, log_start),
            false => Ok(()),
        }
    }

    /// Records the leader's log start offset. A background task then raises this follower's log start offset
    /// to it, but not above the follower's high watermark. This needs no disk space.
    ///
    /// # Errors
    /// If this broker no longer follows the leader of `epoch`.
    pub fn adopt_log_start(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        log_start: Offset,
    ) -> Result<(), FollowError> {
        self.check_following(epoch)?;
        if let Role::Follower(following) = &mut *self.role.borrow_mut() {
            following.log_start = log_start.0;
        }
        self.on_progress();
        Ok(())
    }

    /// Restarts the log with the log start offset `offset`.
    pub(super) async fn restart(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        offset: i64,
        restart: Restart<'_>,
    ) -> Result<(), FollowError> {
        self.settled().await;
        self.check_copying(epoch)?;
        let old_start = self.log.log_start();
        let noted = match offset > old_start {
            // Persist the new start first, so that recovery does not join old segments and the new
            // one.
            true => self.note_log_start(offset).await,
            false => Ok(()),
        };
        let restarted = match noted {
            Ok(()) => self.restart_locked(epoch, offset, restart).await,
            Err(error) => Err(error.into()),
        };
        match restarted {
            Ok(()) => self.start.reset(&self.log),
            Err(_) => self.start.withdraw(&self.log),
        }
        if self.log.log_start() >= old_start {
            self.log.checkpoint_soon();
        } else if self.log.checkpoint().await.is_err() {
            // After a crash, the old log start offset would hide the records that come now.
            self.owes_checkpoint.set(true);
        }
        restarted
    }

    async fn restart_locked(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        offset: i64,
        restart: Restart<'_>,
    ) -> Result<(), FollowError> {
        let _segments = self.log.segments.lock.lock().await;
        let _appends = self.log.append_lock.lock().await;
        self.begin_pending_role();
        self.check_copying(epoch)?;
        let expected = Offset(self.log.log_end());
        // A join and a fetch run in different tasks. If the other one came first, the leader may already count
        // on the log's new end.
        let outdated = match restart {
            Restart::Empty { old_end } => {
                (self.is_tiered() && old_end < expected.0).then_some(offset)
            }
            Restart::Behind(history) => Some(history.offsets().end).filter(|end| *end < expected.0),
        };
        if let Some(found) = outdated {
            return Err(FollowError::Misplaced { found: Offset(found), expected });
        }
        if matches!(restart, Restart::Behind(_)) && !self.is_tiered() {
            // Tiering was switched off, so the remote segments are being deleted.
            return Err(LogError::Retry.into());
        }
        self.note_restart(offset).await?;
        let unfinished = Unfinished::begin(&self.log, "a restart");
        let restarted = match restart {
            Restart::Behind(history) => self.log.start_from(history).await,
            // Recovery takes a tiered log's start from the checkpoint alone, so it needs the atomic way.
            Restart::Empty { .. } if self.is_tiered() => {
                self.log.start_from(&RemoteStart::empty(offset)).await
            }
            Restart::Empty { .. } => self.log.restart_at(offset).await,
        };
        unfinished.done();
        restarted?;
        self.changed();
        self.check_order();
        Ok(())
    }

    /// Runs a change of the log in its own task, so that it completes even if the caller is
    /// dropped.
    pub(super) async fn finish<T: 'static>(
        &self,
        what: &'static str,
        change: impl Future<Output = Result<T, FollowError>> + 'static,
    ) -> Result<T, FollowError> {
        match self.cx.rt.spawn(what, change).await {
            Ok(done) => done,
            Err(panicked) => Err(self.log.fail(&panicked.to_string()).into()),
        }
    }

    /// The leader epoch of the last record; `None` in an empty log. A follower sends it in its
    /// fetches, so that the leader can detect divergence.
    #[must_use]
    pub fn last_epoch(&self) -> Option<LeaderEpoch> {
        let log_end = self.log.log_end();
        let last = (log_end > self.log.log_start()).then_some(log_end - 1)?;
        self.log.epochs(|epochs| epochs.at(last)).map(LeaderEpoch)
    }
}

/// How many of `batches` (at least one) are written as one append, which needs only one sync and
/// one journal entry.
fn fit_together(batches: &[AppendBatch], segment_bytes: u64) -> usize {
    let most = segment_bytes.min(APPEND_BYTES_MAX);
    let mut bytes = 0;
    let fits = |batch: &&AppendBatch| {
        bytes += batch.size() as u64;
        bytes <= most
    };
    batches.iter().take_while(fits).count().max(1)
}

/// The most bytes that a follower appends at once. It equals a producer's default request size limit.
const APPEND_BYTES_MAX: u64 = 1 << 20;
