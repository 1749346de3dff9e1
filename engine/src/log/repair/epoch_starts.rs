//! Compares with the other replicas where the leader epochs begin that recovery has learned from the batches.
//!
//! No checksum covers a recent batch's epoch. Inside an epoch its neighbours show damage. But the first or last
//! batch of an epoch is just as plausible with the epoch of its other neighbour.

use std::ops::Range;

use super::{OtherReplicas, RepairResponse, Repairer};
use crate::batch::ReadRange;
use crate::batch::header::BatchHeader;
use crate::error::LogError;
use crate::ids::LeaderEpoch;
use crate::log::Log;

/// The right leader epoch of the batch with these offsets.
pub(super) struct Correction {
    pub(super) offsets: Range<i64>,
    pub(super) epoch: LeaderEpoch,
}

/// What the other replicas show about a batch's epoch.
enum Verdict {
    /// One has the same epoch, or no two agree on another.
    Keep,
    Correct(LeaderEpoch),
    /// Two agree on other records.
    Diverged,
    /// Too few have responded.
    Unknown,
}

impl Log {
    /// Notes the batches on both sides of each epoch's start, as far as no checkpoint confirms them: from offset
    /// `from` on.
    pub(super) fn doubt_epoch_starts(&self, from: i64) {
        let unconfirmed = from.max(self.local_start())..self.log_end();
        let offsets = self.epochs(|epochs| {
            let starts = epochs.entries().iter().rev().filter(|(epoch, _)| *epoch > 0);
            let sides = starts.take(EPOCHS_MAX).flat_map(|&(_, start)| [start, start - 1]);
            sides.filter(|offset| unconfirmed.contains(offset)).collect()
        });
        self.repair.doubted_epochs.replace(offsets);
    }

    /// Whether [`Repairer::compare_epochs`] has anything to do.
    pub(crate) fn doubts_epochs(&self) -> bool {
        !self.repair.doubted_epochs.borrow().is_empty()
    }
}

impl Repairer<'_> {
    /// Corrects each doubted epoch that two other replicas contradict. Stops at a batch that cannot be compared yet.
    pub(crate) async fn compare_epochs(
        &self,
        replicas: &dyn OtherReplicas,
    ) -> Result<(), LogError> {
        let (log, doubted) = (self.log, &self.log.repair.doubted_epochs);
        let oldest = || doubted.borrow().last().copied();
        while let Some(offset) = oldest() {
            if replicas.count() >= 2 && (log.local_start()..log.log_end()).contains(&offset) {
                // Only committed batches are the same on all replicas.
                if offset >= log.high_watermark.get() || log.needs_repair() {
                    return Ok(());
                }
                let truncations = log.truncations.get();
                if let Some(own) = self.header_at(offset).await? {
                    match verdict(&own, replicas).await {
                        Verdict::Keep => {}
                        Verdict::Correct(epoch) => {
                            self.correct(&own, epoch, truncations, replicas).await?;
                        }
                        Verdict::Diverged => self.report_diverged(&own),
                        Verdict::Unknown => return Ok(()),
                    }
                }
            }
            doubted.borrow_mut().pop();
        }
        Ok(())
    }

    /// Reports an uncommitted batch that has escaped its truncation, because a damaged epoch made it seem the
    /// next leader's.
    fn report_diverged(&self, own: &BatchHeader) {
        let log = self.log;
        if log.config().cleanup_policy.compact || log.compaction.cleaned_through().is_some() {
            return;
        }
        log.site.cx.metrics.damage_found.inc();
        tracing::error!(
            partition = &*log.site.name,
            "the batch at offset {} differs from that of two other replicas: stop this broker, check its disk, and \
             move {} away. It is then fetched again",
            own.base_offset,
            log.site.path().display()
        );
    }

    async fn header_at(&self, offset: i64) -> Result<Option<BatchHeader>, LogError> {
        let below = self.log.high_watermark.get();
        let range = ReadRange { from: offset, below, max_bytes: 1, at_least_one: true };
        let read = self.log.read(range).await?;
        Ok(BatchHeader::decode_spread(read.slices.iter().map(|slice| &slice[..])).ok())
    }

    /// Rewrites the segment of the batch `own`, which was read after so many `truncations`.
    async fn correct(
        &self,
        own: &BatchHeader,
        epoch: LeaderEpoch,
        truncations: u64,
        replicas: &dyn OtherReplicas,
    ) -> Result<(), LogError> {
        let _rewrite = self.log.segments.rewrite_lock.lock().await;
        let offsets = own.base_offset.0..own.next_offset().0;
        let segment = self.log.segments.at(offsets.start);
        let segment = segment.filter(|_| truncations == self.log.truncations.get());
        let segment = segment.ok_or(LogError::Retry)?;
        // Recovery would take a batch whose epoch is out of order for damage.
        if !self.log.epochs(|epochs| epochs.around(offsets.clone())).contains(&epoch.0) {
            return Ok(());
        }
        self.rewrite(&segment, Some(replicas), Some(&Correction { offsets, epoch })).await?;
        self.log.site.cx.metrics.damage_found.inc();
        self.log.site.cx.metrics.segments_repaired.inc();
        self.log.repair.count_repair();
        tracing::warn!(
            partition = &*self.log.site.name,
            "repaired the batch at offset {}: it had leader epoch {}, and the other replicas have {epoch}; \
             check this broker's disk",
            own.base_offset,
            own.leader_epoch
        );
        self.log.keep_epochs().await;
        self.log.checkpoint_soon();
        Ok(())
    }
}

async fn verdict(own: &BatchHeader, replicas: &dyn OtherReplicas) -> Verdict {
    let (mut others, mut otherwise) = (Vec::new(), Verdict::Keep);
    for replica in 0..replicas.count() {
        let bytes = match replicas.fetch(replica, own.base_offset, false).await {
            RepairResponse::Batches(bytes) => bytes,
            RepairResponse::Deleted => continue,
            RepairResponse::NotReached | RepairResponse::Unavailable => {
                otherwise = Verdict::Unknown;
                continue;
            }
        };
        let Ok(other) = BatchHeader::decode(&bytes) else { continue };
        let batch = |it: &BatchHeader| (it.base_offset, it.crc);
        let copy = (batch(&other), other.leader_epoch);
        match batch(&other) == batch(own) {
            true if other.leader_epoch == own.leader_epoch => return Verdict::Keep,
            true if others.contains(&copy) => return Verdict::Correct(other.leader_epoch),
            // An empty batch stands for discarded records.
            false if others.contains(&copy) && other.records_count.min(own.records_count) > 0 => {
                return Verdict::Diverged;
            }
            _ => others.push(copy),
        }
    }
    otherwise
}

/// The newest epochs that are compared. Between two checkpoints, few begin.
const EPOCHS_MAX: usize = 16;
