//! Writes transaction markers in place of those that are lost with a hole.
//!
//! Only a marker ends a transaction, for consumers and for compaction. Without it, the producer's next marker
//! would decide this transaction too. The outcome comes from the first source that has it:
//!
//! 1. the index of aborted transactions, if it lists a marker in the hole;
//! 2. the damaged bytes, if they still show their batches, and a checksum confirms each marker;
//! 3. the index and the producer state, if they were computed before the damage: an ended transaction that
//!    the index does not list has committed.
//!
//! Otherwise the transaction is aborted, which only an operator's discard may do.

use std::ops::Range;

use lean::SortedMap;

use super::Repairer;
use super::health::Hole;
use super::walk::Walk;
use crate::batch::BatchOptions;
use crate::batch::control::EndTxnMarker;
use crate::batch::header::{BatchView, LENGTH_PREFIX_BYTES, MAGIC};
use crate::error::LogError;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use crate::log::scan::Found;
use crate::log::segment::Segment;
use crate::producer::ProducerStates;

/// Offsets of a segment whose records are given up.
pub(super) struct Loss<'a> {
    pub(super) segment: &'a Segment,
    pub(super) offsets: Range<i64>,
    /// The state as of the first lost offset.
    pub(super) producers: &'a ProducerStates,
    /// All markers among the lost batches, if the damaged bytes show them.
    pub(super) seen: Option<Vec<Outcome>>,
}

/// What a marker says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    producer: ProducerId,
    commit: bool,
}

impl Repairer<'_> {
    /// The markers to write in place of the lost ones, in order.
    pub(super) async fn lost_markers(&self, loss: &Loss<'_>) -> Result<Vec<Vec<u8>>, LogError> {
        let txns = loss.segment.txns(&self.log.site.cx).await;
        let mut listed = txns.map(|txns| txns.borrow().entries().to_vec()).unwrap_or_default();
        listed.retain(|txn| loss.offsets.contains(&txn.last.0));
        // The transactions, each with the offset before which its marker must lie.
        let mut ended = Vec::new();
        for active in loss.producers.active() {
            let (producer, Some(first)) = (active.producer_id, active.current_txn_first) else {
                continue;
            };
            let abort = listed.iter().find(|txn| txn.producer_id == producer);
            if abort.is_none_or(|txn| txn.first > first)
                && let Some(commit) = self.outcome(loss, producer, first).await?
            {
                let before = abort.map_or(loss.offsets.end, |txn| txn.last.0);
                ended.push((before, Outcome { producer, commit }));
            }
        }
        if loss.seen.is_none() {
            self.drop_redundant(&mut ended, loss.offsets.end).await?;
        }
        let mut markers = SortedMap::new();
        for txn in listed {
            markers.insert(txn.last.0, Outcome { producer: txn.producer_id, commit: false });
        }
        ended.sort_by_key(|(before, _)| *before);
        for (before, outcome) in ended {
            match (loss.offsets.start..before).find(|at| !markers.contains_key(at)) {
                Some(at) => drop(markers.insert(at, outcome)),
                None => tracing::error!(
                    partition = &*self.log.site.name,
                    producer = outcome.producer.0,
                    "no discarded offset is left for this producer's marker, so its next marker decides its \
                     transaction"
                ),
            }
        }
        Ok(markers.iter().map(|(at, outcome)| self.marker(loss, *at, *outcome)).collect())
    }

    /// Whether to commit or abort the transaction that began at `first`, or `None` if it goes on after the loss.
    async fn outcome(
        &self,
        loss: &Loss<'_>,
        producer: ProducerId,
        first: Offset,
    ) -> Result<Option<bool>, LogError> {
        if let Some(seen) = &loss.seen {
            return Ok(seen.iter().find(|it| it.producer == producer).map(|it| it.commit));
        }
        if self.log.repair.marks.hides_outcome(&loss.offsets, first.0) {
            tracing::error!(
                partition = &*self.log.site.name,
                producer = producer.0,
                "the transaction that began at offset {first} is aborted, because its marker may be among the \
                 discarded records. If it had committed, read its records with read_uncommitted and produce them \
                 again"
            );
            return Ok(Some(false));
        }
        // Read the state first: a marker that arrives meanwhile is in the index by then.
        let open = self.log.producers(|it| it.get(producer)?.current_txn_first);
        let aborted = self.log.surely_aborted(first.0, first.0 + 1).await?;
        let goes_on = open.is_some_and(|open| open <= first)
            || aborted.iter().any(|txn| txn.producer_id == producer);
        Ok((!goes_on).then_some(true))
    }

    /// Drops the outcomes that the producer's first marker from offset `end` on has too. That marker may be the
    /// transaction's own, and the lost offsets may be too few for both.
    async fn drop_redundant(
        &self,
        ended: &mut Vec<(i64, Outcome)>,
        end: i64,
    ) -> Result<(), LogError> {
        let last = ended.iter().filter(|(before, _)| *before == end);
        let mut waiting: Vec<ProducerId> = last.map(|(_, it)| it.producer).collect();
        if waiting.is_empty() {
            return Ok(());
        }
        // The end of the active segment may not be in its file yet.
        self.close_segment(&self.log.active()).await?;
        for segment in self.log.segments.starting_at(end) {
            let next = self.log.segments.next_base(&segment).filter(|_| !waiting.is_empty());
            let Some(next) = next else { break };
            let see = |found: &Found| {
                let marker = found.control.as_deref().and_then(outcome_of);
                if let Some(marker) = marker.filter(|_| found.header.base_offset.0 >= end)
                    && waiting.contains(&marker.producer)
                {
                    waiting.retain(|it| *it != marker.producer);
                    ended.retain(|(_, it)| *it != marker);
                }
            };
            self.log.visit_intact_batches(&segment, 0, next, see).await?;
        }
        Ok(())
    }

    fn marker(&self, loss: &Loss<'_>, offset: i64, outcome: Outcome) -> Vec<u8> {
        let known = loss.producers.get(outcome.producer);
        let marker = EndTxnMarker {
            commit: outcome.commit,
            coordinator_epoch: known.map_or(0, |it| it.coordinator_epoch.max(0)),
            timestamp: known.map_or(0, |it| it.last_timestamp.max(0)),
        };
        let leader_epoch = self.log.epochs(|epochs| epochs.at(offset));
        marker.to_batch(BatchOptions {
            base_offset: Offset(offset),
            leader_epoch: leader_epoch.map_or(LeaderEpoch::NONE, LeaderEpoch),
            producer_id: outcome.producer,
            producer_epoch: known.map_or(ProducerEpoch(0), |it| it.epoch),
            ..BatchOptions::default()
        })
    }
}

impl Walk<'_> {
    /// The markers in a hole. `None` unless the damaged bytes account for all of it.
    pub(super) async fn markers_in(
        &mut self,
        hole: &Hole,
    ) -> Result<Option<Vec<Outcome>>, LogError> {
        let (mut at, mut left) = (hole.bytes.start, hole.offsets.end - hole.offsets.start);
        let mut markers = Vec::new();
        while at < hole.bytes.end && left != 0 {
            if let Some(marker) = restored(self.reader.copy(at..at + MARKER_BYTES).await?) {
                markers.push(marker);
                (at, left) = (at + MARKER_BYTES, left - 1);
                continue;
            }
            let Some(claim) = self.claim_at(at).await? else { return Ok(None) };
            let (count, offsets) = (claim.header.records_count, claim.header.last_offset_delta);
            if claim.header.attributes.is_control()
                || count <= 0
                || claim.size() == MARKER_BYTES && offsets != count - 1
            {
                return Ok(None);
            }
            (at, left) = (claim.end(), left - i64::from(offsets) - 1);
        }
        // Compaction leaves gaps, so the bytes count too, unless the file may have been cut there.
        Ok((left == 0 || at == hole.bytes.end && at < self.reader.len()).then_some(markers))
    }
}

/// The marker in `batch`, if at most one of the bits that its checksum covers has flipped.
fn restored(mut batch: Vec<u8>) -> Option<Outcome> {
    if batch.len() as u64 != MARKER_BYTES {
        return None;
    }
    let length = (MARKER_BYTES as u32 - LENGTH_PREFIX_BYTES as u32).to_be_bytes();
    // The start of a longer batch is its producer's choice, and may be one bit away from a marker.
    let bits = if batch[8..12] == length { CRC_AT * 8..batch.len() * 8 } else { 0..0 };
    batch[8..12].copy_from_slice(&length);
    batch[CRC_AT - 1] = MAGIC as u8;
    outcome_of(&batch).or_else(|| {
        bits.into_iter().find_map(|bit| {
            let mut flipped = batch.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            outcome_of(&flipped)
        })
    })
}

fn outcome_of(batch: &[u8]) -> Option<Outcome> {
    let view = BatchView::decode(batch).ok();
    let view = view.filter(|it| it.attributes.is_control() && it.checksum_holds())?;
    let marker = EndTxnMarker::of_batch(&view).ok()??;
    Some(Outcome { producer: view.producer_id, commit: marker.commit })
}

/// The size of every marker that Kafka or Odradek writes, until compaction gives it a delete horizon.
const MARKER_BYTES: u64 = 78;
/// The checksum follows the magic byte.
const CRC_AT: usize = 17;
