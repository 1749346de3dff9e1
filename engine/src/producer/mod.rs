//! A partition's state for its idempotent and transactional producers.
//!
//! ```text
//!            ┌ duplicate ─► the response of the first time
//! batch ─► plan ─ error  ─► fenced, out of order, not in a transaction
//!            └ append ─► (the log appends) ─► apply ─► entries, open transactions, aborted list
//! ```
//!
//! One [`ProducerStates`] belongs to one partition and lives on its owner core. It does no I/O:
//! the log appends between [`AppendPlan::add`] and [`ProducerStates::apply`], keeps snapshot files
//! and transaction indexes, and replays batches after a load ([`ProducerStates::replay`]).
//!
//! The rules are those of Kafka 4.3 (`ProducerAppendInfo`, `ProducerStateManager`), with three
//! differences:
//! - a gap in a sequence first gets a retriable error, and a new producer must begin at 0 (see `gaps`);
//! - a producer expires when neither its batches' timestamps nor the time of its last append (or
//!   load from disk) is recent. Kafka checks only timestamps, and so expires a producer of old
//!   records within minutes, and with it the protection against duplicates;
//! - at most [`ProducerLimits::entries_max`] producers are kept; the least recently seen are
//!   evicted first.

mod entry;
mod gaps;
mod image;
mod plan;
pub mod snapshot;
#[cfg(test)]
mod tests;
pub mod txn_index;
mod txns;

use lean::SortedMap;
use smallvec::SmallVec;

pub(crate) use entry::MARKS;
pub use entry::{AppendedBatch, ProducerEntry};
pub use gaps::GapVerdict;
pub use image::{MarkImage, ProducerImage};
pub use plan::{AppendPlan, PlanRules, ProducerError, Step};
pub use txns::CompletedTxn;

use self::gaps::Gaps;
use self::snapshot::SnapshotError;
use self::txn_index::AbortedTxn;
use self::txns::Transactions;
use crate::batch::control::{ControlError, EndTxnMarker, is_producer_reset};
use crate::batch::header::{BatchHeader, BatchView};
use crate::batch::validate::Origin;
use crate::ids::{Offset, ProducerEpoch, ProducerId};

/// Limits on how many producers a partition tracks, and for how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerLimits {
    /// `producer.id.expiration.ms`: the idle time after which a producer's state expires.
    pub expiration_ms: i64,
    /// The maximum number of producers per partition. Those with an open transaction are never
    /// evicted.
    pub entries_max: usize,
}

impl Default for ProducerLimits {
    fn default() -> Self {
        Self { expiration_ms: 86_400_000, entries_max: ENTRIES_MAX }
    }
}

/// The producers of one partition, as of [`ProducerStates::end`].
///
/// The fields that every append reads come first, as in the log that contains this struct.
#[derive(Clone, Debug)]
#[repr(C)]
pub struct ProducerStates {
    txns: Transactions,
    /// The offset after the last batch that was applied.
    end: Offset,
    /// A tree instead of a hash map, because clients choose the ids and could cause collisions, and because a
    /// fixed order makes snapshots comparable.
    /// Boxed, so that a search for each batch touches only the few cache lines of the ids.
    entries: SortedMap<ProducerId, Box<ProducerEntry>>,
    limits: ProducerLimits,
    gaps: Gaps,
}

impl ProducerStates {
    /// No producers, for a log that starts (or was emptied) at `start`.
    #[must_use]
    pub fn new(limits: ProducerLimits, start: Offset) -> Self {
        let (txns, gaps) = (Transactions::default(), Gaps::default());
        Self { limits, entries: SortedMap::new(), txns, end: start, gaps }
    }

    /// Loads the producers from the `.snapshot` file of offset `end`. The caller replays the log
    /// from there.
    ///
    /// # Errors
    /// If `file` is damaged or has an unknown version. The caller can use an older snapshot, or
    /// replay the whole log.
    pub fn load(
        limits: ProducerLimits,
        file: &[u8],
        end: Offset,
        now: i64,
    ) -> Result<Self, SnapshotError> {
        let mut states = Self::new(limits, end);
        for (id, mut entry) in snapshot::decode(file)? {
            entry.last_seen = now;
            if let Some(first) = entry.current_txn_first {
                states.txns.start(id, first);
            }
            states.entries.insert(id, Box::new(entry));
        }
        Ok(states)
    }

    /// Changes the limits; takes effect with the next append or expiry.
    pub fn set_limits(&mut self, limits: ProducerLimits) {
        self.limits = limits;
    }

    /// Applies a plan once its batches are in the log. Returns the aborted transactions, which go
    /// into the transaction index of that segment in this order.
    pub fn apply(&mut self, plan: &AppendPlan, now: i64) -> SmallVec<AbortedTxn, 1> {
        if plan.is_without_producers() {
            self.end = self.end.max(plan.end());
            return SmallVec::new();
        }
        for (id, entry) in plan.entries() {
            if let Some(known) = self.entries.get_mut(&id) {
                known.copy_from(entry);
                known.last_seen = now;
                continue;
            }
            self.make_room(now);
            self.gaps.close(id);
            self.entries.insert(id, Box::new(ProducerEntry { last_seen: now, ..entry.clone() }));
        }
        let mut aborted = SmallVec::new();
        for event in plan.events() {
            match *event {
                plan::TxnEvent::Started { id, first } => self.txns.start(id, first),
                plan::TxnEvent::Completed(txn) => {
                    let last_stable = self.txns.last_stable_after(&txn);
                    self.txns.complete(&txn);
                    if txn.aborted {
                        aborted.push(AbortedTxn {
                            producer_id: txn.producer_id,
                            first: txn.first,
                            last: txn.last,
                            last_stable,
                        });
                    }
                }
            }
        }
        self.end = self.end.max(plan.end());
        aborted
    }

    /// Applies a batch from the log without validating it, in recovery and on followers.
    ///
    /// # Errors
    /// When a control batch of a producer holds no transaction marker.
    pub fn replay(
        &mut self,
        batch: &BatchView<'_>,
        now: i64,
    ) -> Result<SmallVec<AbortedTxn, 1>, ControlError> {
        let mut marker = None;
        if batch.attributes.is_control() {
            if batch.has_producer() {
                marker = EndTxnMarker::of_batch(batch)?;
            } else if is_producer_reset(batch) {
                self.reset();
            }
        }
        let mut plan = AppendPlan::new(PlanRules::trusting(Origin::Replica));
        let step = plan.add(self, batch.header(), marker);
        debug_assert!(matches!(step, Ok(Step::Append)), "a replica's batches are not judged");
        Ok(self.apply(&plan, now))
    }

    /// Removes all producers, because the log has a [record](is_producer_reset) that says so. An open transaction
    /// stays, or its records would pass for committed ones.
    pub(crate) fn reset(&mut self) {
        self.entries.retain(|id, entry| {
            let is_open = entry.current_txn_first.is_some();
            if !is_open {
                self.gaps.note_removed(*id);
            }
            is_open
        });
    }

    /// Everything below the high watermark is replicated: transactions that ended there no longer
    /// hold back the last stable offset.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.txns.replicated_to(high_watermark);
    }

    /// Notes a higher log start offset. Producers stay until they expire.
    pub fn on_log_start(&mut self, log_start: Offset) {
        self.txns.replicated_to(log_start);
        self.end = self.end.max(log_start);
    }

    /// Forgets the open transactions all of whose records lie before `log_start`. Returns whether there were any.
    pub(crate) fn forget_deleted_txns(&mut self, log_start: Offset) -> bool {
        if self.txns.first_open().is_none_or(|first| first >= log_start) {
            return false;
        }
        let (entries, mut has_forgotten) = (&mut self.entries, false);
        self.txns.forget_below(log_start, &mut |id| {
            let entry = entries.get_mut(&id);
            let deleted = entry.filter(|it| it.last_offset().is_some_and(|last| last < log_start));
            let Some(entry) = deleted else { return false };
            (entry.current_txn_first, has_forgotten) = (None, true);
            true
        });
        has_forgotten
    }

    /// After a truncation, copies two things from the earlier state `before`: the cached batches that are
    /// still in the log, and the record of which producers were removed. This is needed because a snapshot
    /// holds one batch per producer, but the producer may retry five.
    pub fn keep_batches_of(&mut self, before: &Self) {
        self.gaps = before.gaps.clone();
        for (id, before) in &before.entries {
            match self.entries.get_mut(id) {
                Some(entry) => entry.keep_batches_of(before),
                // The producer's batches were truncated, or lie before the log start offset.
                None => self.gaps.note_removed(*id),
            }
        }
    }

    /// The offset below which the log may hold a duplicate of `batch` that is not cached, because
    /// its producer was loaded from a snapshot with fewer batches than it may retry.
    #[must_use]
    pub fn unremembered_below(&self, batch: &BatchHeader) -> Option<Offset> {
        self.get(batch.producer_id)?.unremembered_below(batch)
    }

    /// The cached batch that `batch` repeats, if there is one.
    pub(crate) fn duplicate_of(&self, batch: &BatchHeader) -> Option<AppendedBatch> {
        plan::duplicate(self.get(batch.producer_id)?, batch)
    }

    /// Caches `older` batches of a producer, found in the log and given newest first. The
    /// producer's entry then counts as complete.
    pub fn remember_older(&mut self, id: ProducerId, older: &[BatchHeader]) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.remember_older(older);
        }
    }

    /// Expires producers that have been idle for too long, and returns how many.
    pub fn expire(&mut self, now: i64) -> usize {
        let before = self.entries.len();
        let expiration_ms = self.limits.expiration_ms;
        self.entries.retain(|id, entry| {
            let is_expired = entry.is_expired(now, expiration_ms);
            if is_expired {
                self.gaps.note_removed(*id);
            }
            !is_expired
        });
        before - self.entries.len()
    }

    /// The offset after the last batch that was applied. Snapshot files are named after it.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Encodes the `.snapshot` file for offset [`ProducerStates::end`].
    #[must_use]
    pub fn snapshot(&self) -> Vec<u8> {
        snapshot::encode(self.entries.iter().map(|(id, entry)| (id, &**entry)))
    }

    /// The number of producers with state.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// State of one producer.
    #[must_use]
    pub fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.entries.get(&id).map(Box::as_ref)
    }

    /// Every producer, by id, as DescribeProducers shows it.
    pub fn active(&self) -> impl Iterator<Item = ActiveProducer> + '_ {
        self.entries.iter().map(|(id, entry)| ActiveProducer {
            producer_id: *id,
            producer_epoch: entry.epoch,
            last_sequence: entry.last_sequence(),
            last_timestamp: entry.last_timestamp,
            coordinator_epoch: entry.coordinator_epoch,
            current_txn_first: entry.current_txn_first,
        })
    }

    /// Whether a transaction has no marker yet.
    #[must_use]
    pub fn has_open_transactions(&self) -> bool {
        self.txns.first_open().is_some()
    }

    /// The first offset of the oldest transaction that has no marker yet.
    #[must_use]
    pub fn first_open(&self) -> Option<Offset> {
        self.txns.first_open()
    }

    /// The first unstable offset: the start of the oldest transaction that is open, or whose marker
    /// is not replicated yet.
    #[must_use]
    pub fn first_unstable(&self) -> Option<Offset> {
        self.txns.first_unstable()
    }

    /// The last stable offset: where a reader of committed records must stop.
    #[must_use]
    pub fn last_stable(&self, log_start: Offset, high_watermark: Offset) -> Offset {
        match self.first_unstable() {
            Some(unstable) => unstable.max(log_start).min(high_watermark),
            None => high_watermark,
        }
    }

    /// The last timestamp of the producer of the oldest open transaction, in Unix ms. An old value
    /// means that the transaction hangs.
    #[must_use]
    pub fn oldest_txn_timestamp(&self) -> Option<i64> {
        let id = self.txns.oldest_open()?;
        self.entries.get(&id).map(|entry| entry.last_timestamp)
    }

    fn make_room(&mut self, now: i64) {
        if self.entries.len() < self.limits.entries_max || self.expire(now) > 0 {
            return;
        }
        let idle = self.entries.iter().filter(|(_, entry)| entry.current_txn_first.is_none());
        let mut idle: Vec<_> = idle.map(|(id, entry)| (entry.last_seen, *id)).collect();
        // Evict a sixteenth at once, so that a stream of new producers rarely pays for the scan.
        let victims = (self.limits.entries_max / 16).max(1).min(idle.len());
        if victims > 0 {
            idle.select_nth_unstable(victims - 1);
            for (_, id) in &idle[..victims] {
                self.entries.remove(id);
                self.gaps.note_removed(*id);
            }
        }
    }
}

/// One producer, as DescribeProducers shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The sequence of the producer's last record; −1 when that is not known.
    pub last_sequence: i32,
    /// The largest timestamp of the producer's last batch, Unix ms.
    pub last_timestamp: i64,
    /// The epoch of the coordinator that wrote the producer's last marker; −1 without one.
    pub coordinator_epoch: i32,
    /// The first offset of the producer's open transaction.
    pub current_txn_first: Option<Offset>,
}

/// The default limit of producers per partition. 65 536 take about 14 MiB; a typical partition has
/// tens.
const ENTRIES_MAX: usize = 65_536;
