//! Damage in a partition's files, and its repair. The steps are in [`crate::log`]'s `repair`.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use super::Partition;
use crate::batch::ReadRange;
use crate::batch::header::BatchHeader;
use crate::error::{FollowError, LogError, ReadError, RemoteError};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{
    CompactionReport, EpochEnd, OtherReplicas, RepairResponse, Throttle, UnconfirmedBatch,
};

impl Partition {
    /// Whether damage is known or suspected.
    #[must_use]
    pub fn needs_repair(&self) -> bool {
        self.log.needs_repair()
    }

    /// Whether a part of the log may be damaged, and has yet to be checked by [`Partition::examine`].
    #[must_use]
    pub fn is_suspect(&self) -> bool {
        self.log.is_suspect()
    }

    /// The offsets that this replica cannot serve, in order.
    #[must_use]
    pub fn damaged_ranges(&self) -> Vec<Range<Offset>> {
        self.log.damaged_ranges()
    }

    /// How many segments and files were repaired since the partition was opened.
    #[must_use]
    pub fn repairs(&self) -> u32 {
        self.log.repair.finished()
    }

    /// Sets the last batch aside if it begins a leader epoch that must be wrong. No checksum covers that field.
    /// Call this before the partition has a role.
    ///
    /// With an epoch above the partition's `current` one, the log would seem the most recent in every election, yet
    /// could neither lead nor follow. With the epoch of the next leader, an uncommitted batch would pass for that
    /// leader's, and never be truncated. Nothing proves such damage, and this may be the last copy. So a replica
    /// that `can_refill` its log keeps that batch until [`Partition::compare_last_batch`] has seen the leader's.
    ///
    /// # Errors
    /// When the log cannot be truncated.
    pub fn cut_doubtful_epoch(
        self: &Rc<Self>,
        current: LeaderEpoch,
        can_refill: bool,
    ) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            let Some(batch) = self.recovery.unconfirmed_epoch else { return Ok(()) };
            let UnconfirmedBatch { offset, epoch, .. } = batch;
            // An undelete begins a new epoch, which no batch from before the deletion can have.
            let is_inherited = self.recovery.end_at_deletion.is_some_and(|end| offset < end);
            if epoch <= current.0 - i32::from(is_inherited) {
                let before = self.log.epochs(|epochs| epochs.at(offset - 1)).unwrap_or(0);
                // Clearing the lowest bit gives the highest epoch from which one flipped bit leads to the
                // batch's epoch.
                let may_be_flipped = epoch > 0 && epoch & (epoch - 1) >= before;
                self.doubted.set((can_refill && may_be_flipped).then_some(batch));
                return Ok(());
            }
            self.cx.metrics.damage_found.inc();
            tracing::error!(
                partition = &*self.name(),
                "the last batch, at offset {offset}, is damaged and set aside: it has leader epoch {epoch}, and the \
                 partition's is {current}"
            );
            let _segments = self.log.segments.lock.lock().await;
            let _appends = self.log.append_lock.lock().await;
            self.log.truncate_aside(offset).await?;
            let high_watermark = Offset(self.log.high_watermark.get());
            self.log.producers_mut(|producers| producers.on_high_watermark(high_watermark));
            Ok(())
        })
    }

    fn doubted_batch(&self) -> Option<UnconfirmedBatch> {
        self.doubted.get().filter(|it| {
            let end = self.log.log_end();
            end == self.unconfirmed_end.get()
                && (self.log.high_watermark.get()..end).contains(&it.offset)
        })
    }

    /// Whether a Fetch response must pass [`Partition::compare_last_batch`] before it is appended.
    #[must_use]
    pub fn doubts_last_batch(&self) -> bool {
        self.doubted_batch().is_some()
    }

    /// A follower's fetch offset and last fetched epoch: those of the log's end, or of the start of a doubted batch.
    #[must_use]
    pub fn fetch_position(&self) -> (Offset, Option<LeaderEpoch>) {
        let from = self.doubted_batch().map_or(self.log.log_end(), |it| it.offset);
        let last = (from > self.log.log_start()).then_some(from - 1);
        let epoch = match last {
            Some(at) => self.log.epochs(|it| it.at(at)).map(LeaderEpoch),
            None => self.epoch_of_restart(from),
        };
        (Offset(from), epoch)
    }

    /// Keeps a doubted batch if the leader's `records` at its offset begin with the same, and otherwise sets it aside.
    ///
    /// # Errors
    /// As [`Partition::truncate_to`].
    pub fn compare_last_batch(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        leader_start: Offset,
        records: &[u8],
    ) -> LocalBoxFuture<'_, Result<(), FollowError>> {
        let leaders = BatchHeader::decode(records).ok().map(|it| UnconfirmedBatch {
            offset: it.base_offset.0,
            epoch: it.leader_epoch.0,
            crc: it.crc,
        });
        Box::pin(async move {
            if let Some(own) = self.doubted_batch().filter(|own| Some(*own) != leaders) {
                let truncated = self.truncate_damaged(epoch, Offset(own.offset)).await.map(drop);
                self.make_room_for(&truncated, epoch, leader_start)?;
                truncated?;
                tracing::info!(
                    partition = &*self.name(),
                    "the last batch, at offset {}, is set aside: the leader has another or none",
                    own.offset
                );
            }
            self.doubted.set(None);
            Ok(())
        })
    }

    /// Whether bytes were removed from the log's end when it was opened, or may have been lost with a part of
    /// the journal.
    #[must_use]
    pub fn was_cut(&self) -> bool {
        let is_gone = |it: UnconfirmedBatch| it.offset >= self.log.log_end();
        let (dir, spec) = (self.log_dir(), &self.spec);
        let was_there = dir.contents().holds(&spec.topic, spec.partition.0);
        self.recovery.cut_bytes > 0
            || (was_there && dir.contents().journal.replayed.is_cut())
            || self.recovery.missing_segment.is_some()
            || self.recovery.unconfirmed_epoch.is_some_and(is_gone)
    }

    /// Verifies the records above the high watermark that recovery did not read, because they may exist on no
    /// other replica. Damage there marks the log as [suspect](Partition::is_suspect).
    pub fn check_uncommitted(self: &Rc<Self>) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let (mut from, below) = (self.log.high_watermark.get(), self.recovery.rescanned_from);
            while from < below {
                let range = ReadRange { from, below, max_bytes: 1 << 20, at_least_one: true };
                match self.log.read(range).await {
                    Ok(read) if read.until > from => from = read.until,
                    Ok(_) | Err(_) => return,
                }
            }
        })
    }

    /// Whether recovery has found leader epochs whose start no checksum confirms, and
    /// [`Partition::compare_epochs`] has not finished.
    #[must_use]
    pub fn doubts_epochs(&self) -> bool {
        self.log.doubts_epochs()
    }

    /// Checks that a follower whose last record has `epoch` may be told where that epoch ends.
    ///
    /// # Errors
    /// `Corrupt` while damaged records hide that offset.
    pub fn check_epoch_end(&self, epoch: LeaderEpoch) -> Result<(), LogError> {
        match self.log.was_opened_damaged() {
            true => self.epoch_end(epoch).map_or(Ok(()), |it| self.log.check_epoch_end(it.end.0)),
            false => Ok(()),
        }
    }

    /// The latest offset at which `epoch` can end, for a follower that [`Partition::check_epoch_end`] rejects. It
    /// names that very epoch, so the follower truncates only its records from there on, which have certainly diverged.
    #[must_use]
    pub fn latest_epoch_end(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        self.epoch_end(epoch).map(|found| EpochEnd { epoch, ..found })
    }

    /// Like [`Partition::diverging_epoch`], for a replica that truncates at the result, or else counts as a copy.
    ///
    /// # Errors
    /// Also those of [`Partition::check_epoch_end`], unless the follower has certainly diverged.
    #[inline]
    pub fn diverging_epoch_of_follower(
        &self,
        from: Offset,
        last_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<EpochEnd>, ReadError> {
        if let Some(epoch) = last_epoch
            && let Err(error) = self.check_epoch_end(epoch)
        {
            return self
                .latest_epoch_end(epoch)
                .filter(|it| it.end < from)
                .map(Some)
                .ok_or(error.into());
        }
        self.diverging_epoch(from, last_epoch)
    }

    /// Compares the start of those epochs with the other replicas, and repairs a batch whose epoch is damaged.
    ///
    /// # Errors
    /// As [`Partition::repair`].
    pub fn compare_epochs<'a>(
        self: &'a Rc<Self>,
        replicas: &'a dyn OtherReplicas,
        throttle: &'a Throttle,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move { self.log.repairer(throttle).compare_epochs(replicas).await })
    }

    /// Reads the whole log and records any damage found.
    ///
    /// # Errors
    /// When the log is closed, or a part of it could not be examined.
    pub fn scrub<'a>(
        self: &'a Rc<Self>,
        throttle: &'a Throttle,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move { self.log.repairer(throttle).scrub().await })
    }

    /// Finds the damaged ranges in the segments that a read or recovery has marked as suspect.
    ///
    /// # Errors
    /// On a file system error. The segments stay suspect.
    pub fn examine<'a>(
        self: &'a Rc<Self>,
        throttle: &'a Throttle,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move { self.log.repairer(throttle).examine_suspects().await })
    }

    /// Replaces damaged ranges with data from other replicas or remote segments. Appends and reads continue meanwhile,
    /// in any role.
    ///
    /// # Errors
    /// On a file system error, or `Retry` if the log changed meanwhile. Completed repairs are kept.
    pub fn repair<'a>(
        self: &'a Rc<Self>,
        replicas: &'a dyn OtherReplicas,
        throttle: &'a Throttle,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let damaged = self.damaged_ranges();
            let sources = WithStore::new(self, replicas);
            let repaired = self.log.repairer(throttle).repair(&sources).await;
            if sources.has_supplied.get() && self.damaged_ranges() != damaged {
                tracing::warn!(
                    partition = &*self.name(),
                    "repaired damaged records from the object store; check this broker's disk"
                );
            }
            // The last stable offset may have moved.
            self.changed();
            repaired
        })
    }

    /// Permanently discards the damaged records that `replicas` cannot supply now, so that
    /// consumers and followers skip them. Their bytes are set aside. Returns their offsets.
    ///
    /// # Errors
    /// As [`Partition::repair`].
    pub fn discard_damaged<'a>(
        self: &'a Rc<Self>,
        replicas: &'a dyn OtherReplicas,
        throttle: &'a Throttle,
    ) -> LocalBoxFuture<'a, Result<Vec<Range<Offset>>, LogError>> {
        Box::pin(async move {
            let sources = WithStore::new(self, replicas);
            let discarded = self.log.repairer(throttle).discard_damaged(&sources).await;
            self.changed();
            discarded
        })
    }
}

/// Takes from the remote segments what a replica cannot supply: it may have dropped its copy.
struct WithStore<'a> {
    partition: &'a Partition,
    replicas: &'a dyn OtherReplicas,
    has_supplied: Cell<bool>,
    /// A store that hangs must not hold up the core's other repairs once for each hole.
    has_timed_out: Cell<bool>,
    failure: RefCell<Option<String>>,
}

impl<'a> WithStore<'a> {
    fn new(partition: &'a Partition, replicas: &'a dyn OtherReplicas) -> Self {
        let (has_supplied, has_timed_out, failure) = Default::default();
        Self { partition, replicas, has_supplied, has_timed_out, failure }
    }

    fn has_store(&self) -> bool {
        let partition = self.partition;
        partition.config().is_tiered(partition.topic()) && partition.cx.tier().is_some()
    }
}

impl OtherReplicas for WithStore<'_> {
    fn count(&self) -> usize {
        self.replicas.count().max(self.has_store().into())
    }

    fn fetch(
        &self,
        replica: usize,
        from: Offset,
        uncommitted: bool,
    ) -> LocalBoxFuture<'_, RepairResponse> {
        Box::pin(async move {
            let fetched = match replica < self.replicas.count() {
                true => self.replicas.fetch(replica, from, uncommitted).await,
                // The partition has no other replica. With `Deleted`, the repair accepts an offset gap
                // unless the store has those records.
                false => RepairResponse::Deleted,
            };
            if matches!(fetched, RepairResponse::Batches(_)) || !self.has_store() {
                return fetched;
            } else if self.has_timed_out.get() {
                return RepairResponse::Unavailable;
            }
            match self.partition.remote_read().uploaded_batches(from.0).await {
                Ok(None) => fetched,
                Ok(Some(batches)) => {
                    self.has_supplied.set(true);
                    RepairResponse::Batches(batches)
                }
                Err(error) => {
                    self.has_timed_out
                        .set(matches!(error, ReadError::Remote(RemoteError::Timeout)));
                    self.failure.replace(Some(error.to_string()));
                    RepairResponse::Unavailable
                }
            }
        })
    }

    fn vouches_for_unknown_epochs(&self, replica: usize) -> bool {
        replica < self.replicas.count() && self.replicas.vouches_for_unknown_epochs(replica)
    }

    fn compaction(&self, replica: usize) -> Option<CompactionReport> {
        (replica < self.replicas.count()).then(|| self.replicas.compaction(replica))?
    }

    fn store_failure(&self) -> Option<String> {
        self.failure.borrow().clone().filter(|_| self.replicas.waits_for_store())
    }
}
