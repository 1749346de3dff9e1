//! Checks batches against the producer state before an append, without changing that state yet.

use smallvec::SmallVec;

use super::entry::{AppendedBatch, BatchMark, NO_EPOCH, ProducerEntry};
use super::txns::CompletedTxn;
use super::{ProducerStates, entry};
use crate::batch::control::EndTxnMarker;
use crate::batch::header::{BatchHeader, NO_SEQUENCE};
use crate::batch::validate::Origin;
use crate::ids::{Offset, ProducerEpoch, ProducerId};

/// The context of an append that the producer checks need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlanRules {
    /// The source of the append. A client's sequences are checked; a replica's batches are not
    /// validated.
    pub origin: Origin,
    /// Whether the transaction coordinator confirmed that the producer's transaction is open and
    /// holds this partition (KIP-890). Without that a transaction can't begin here.
    pub verified: bool,
    /// `transaction.version` under which a marker is written: from 2 on its epoch must be newer
    /// than that of the records (KIP-890, KIP-1228).
    pub transaction_version: i16,
    /// Whether an unknown producer may begin after sequence 0: see [`ProducerStates::judge_gap`].
    pub may_resume: bool,
}

impl PlanRules {
    /// The rules for batches that were already validated elsewhere, or that belong to no
    /// transaction.
    #[must_use]
    pub fn trusting(origin: Origin) -> Self {
        Self { origin, verified: false, transaction_version: 0, may_resume: true }
    }
}

/// What to do with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Append the batch.
    Append,
    /// The batch is a duplicate: append nothing of the request, and respond with the original's
    /// position.
    Duplicate(AppendedBatch),
}

/// The changes to the producer state that apply once the checked batches are in the log.
#[derive(Debug)]
pub struct AppendPlan {
    rules: PlanRules,
    changes: SmallVec<Change, 1>,
    events: SmallVec<TxnEvent, 1>,
    end: Offset,
}

#[derive(Debug)]
struct Change {
    id: ProducerId,
    /// The producer's epoch before this plan; −1 for an unknown producer.
    epoch_before: ProducerEpoch,
    entry: ProducerEntry,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum TxnEvent {
    Started { id: ProducerId, first: Offset },
    Completed(CompletedTxn),
}

impl AppendPlan {
    /// A plan without batches.
    #[must_use]
    pub fn new(rules: PlanRules) -> Self {
        let (changes, events) = (SmallVec::new(), SmallVec::new());
        Self { rules, changes, events, end: Offset(i64::MIN) }
    }

    /// Removes all batches, and checks the next ones by `rules`.
    pub(crate) fn restart(&mut self, rules: PlanRules) {
        self.changes.clear();
        self.events.clear();
        (self.rules, self.end) = (rules, Offset(i64::MIN));
    }

    /// Checks `batch`, whose header has its final offsets, and adds it to the plan. `marker` is the
    /// content of a control batch with a producer id; it is also `None` if compaction emptied that
    /// batch.
    ///
    /// # Errors
    /// The batch is rejected, and nothing of the request may be appended.
    pub fn add(
        &mut self,
        states: &ProducerStates,
        batch: &BatchHeader,
        marker: Option<EndTxnMarker>,
    ) -> Result<Step, ProducerError> {
        if batch.has_producer() {
            let known = states.get(batch.producer_id);
            if self.rules.origin == Origin::Client
                && let Some(duplicate) = known.and_then(|entry| duplicate(entry, batch))
            {
                return Ok(Step::Duplicate(duplicate));
            }
            let rules = self.rules;
            let change = self.change(batch.producer_id, known);
            change.check_transaction(rules, batch)?;
            let event = match (batch.attributes.is_control(), marker) {
                (false, _) => change.data(rules, batch)?,
                (true, Some(marker)) => change.end_txn(rules, batch, marker)?,
                (true, None) => None,
            };
            if let Some(event) = event {
                self.events.push(event);
            }
        }
        self.end = batch.next_offset();
        Ok(Step::Append)
    }

    /// Whether no batch has a producer id.
    #[must_use]
    pub fn is_without_producers(&self) -> bool {
        self.changes.is_empty() && self.events.is_empty()
    }

    /// The offset after the last batch.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    /// The new entry of each producer.
    pub(super) fn entries(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.changes.iter().map(|change| (change.id, &change.entry))
    }

    pub(super) fn events(&self) -> &[TxnEvent] {
        &self.events
    }

    fn change(&mut self, id: ProducerId, known: Option<&ProducerEntry>) -> &mut Change {
        let at = self.changes.iter().position(|change| change.id == id).unwrap_or_else(|| {
            let (at, epoch_before) = (self.changes.len(), known.map_or(NO_EPOCH, |it| it.epoch));
            self.changes.push(Change { id, epoch_before, entry: ProducerEntry::unknown() });
            if let Some(known) = known {
                self.changes[at].entry.copy_from(known);
            }
            at
        });
        &mut self.changes[at]
    }
}

impl Change {
    /// Checks that a new transaction was verified with the coordinator.
    fn check_transaction(
        &self,
        rules: PlanRules,
        batch: &BatchHeader,
    ) -> Result<(), ProducerError> {
        let judged = matches!(rules.origin, Origin::Client | Origin::Coordinator);
        let (epoch, current) = (batch.producer_epoch, self.entry.epoch);
        let ongoing = self.entry.current_txn_first.is_some() && epoch == current;
        if !judged || !batch.attributes.is_transactional() || ongoing {
            return Ok(());
        }
        if !batch.attributes.is_control() {
            self.check_epoch(rules, batch, false)?;
            if !rules.verified {
                return Err(ProducerError::NotInTransaction { producer_id: self.id });
            }
        }
        Ok(())
    }

    fn data(
        &mut self,
        rules: PlanRules,
        batch: &BatchHeader,
    ) -> Result<Option<TxnEvent>, ProducerError> {
        self.check_epoch(rules, batch, false)?;
        if rules.origin == Origin::Client {
            self.check_sequence(rules, batch)?;
        }
        let transactional = batch.attributes.is_transactional();
        if self.entry.current_txn_first.is_some()
            && !transactional
            && rules.origin != Origin::Replica
        {
            let (producer_id, offset) = (self.id, batch.base_offset);
            return Err(ProducerError::OutsideTransaction { producer_id, offset });
        }
        self.entry.enter(batch.producer_epoch);
        self.entry.push(BatchMark::of(batch));
        if transactional && self.entry.current_txn_first.is_none() {
            self.entry.current_txn_first = Some(batch.base_offset);
            return Ok(Some(TxnEvent::Started { id: self.id, first: batch.base_offset }));
        }
        Ok(None)
    }

    fn end_txn(
        &mut self,
        rules: PlanRules,
        batch: &BatchHeader,
        marker: EndTxnMarker,
    ) -> Result<Option<TxnEvent>, ProducerError> {
        self.check_epoch(rules, batch, rules.transaction_version >= 2)?;
        let current = self.entry.coordinator_epoch;
        if current > marker.coordinator_epoch && rules.origin != Origin::Replica {
            return Err(ProducerError::CoordinatorFenced {
                producer_id: self.id,
                offset: batch.base_offset,
                epoch: marker.coordinator_epoch,
                current,
            });
        }
        // A marker without earlier records does not move the last stable offset and is not indexed.
        let completed = self.entry.current_txn_first.take().map(|first| CompletedTxn {
            producer_id: self.id,
            first,
            last: batch.base_offset,
            aborted: !marker.commit,
        });
        self.entry.enter(batch.producer_epoch);
        self.entry.coordinator_epoch = marker.coordinator_epoch;
        self.entry.last_timestamp = marker.timestamp;
        Ok(completed.map(TxnEvent::Completed))
    }

    /// Checks the producer epoch. If `newer` is set, the batch's epoch must be higher than the current one,
    /// unless the batch repeats a marker that was already applied (KAFKA-19999).
    fn check_epoch(
        &self,
        rules: PlanRules,
        batch: &BatchHeader,
        newer: bool,
    ) -> Result<(), ProducerError> {
        let (epoch, current) = (batch.producer_epoch, self.entry.epoch);
        let repeated = epoch == current && self.entry.current_txn_first.is_none();
        let stale = if newer { epoch <= current && !repeated } else { epoch < current };
        if stale && rules.origin != Origin::Replica {
            return Err(ProducerError::InvalidProducerEpoch {
                producer_id: self.id,
                offset: batch.base_offset,
                epoch,
                current,
            });
        }
        Ok(())
    }

    fn check_sequence(&self, rules: PlanRules, batch: &BatchHeader) -> Result<(), ProducerError> {
        let (producer_id, offset) = (self.id, batch.base_offset);
        let (epoch, sequence) = (batch.producer_epoch, batch.base_sequence);
        let current = self.entry.epoch;
        if epoch != current {
            if sequence != 0 && current == NO_EPOCH && !rules.may_resume {
                let last = NO_SEQUENCE;
                return Err(ProducerError::OutOfOrderSequence {
                    producer_id,
                    offset,
                    sequence,
                    last,
                });
            }
            if sequence != 0 && current != NO_EPOCH {
                return Err(ProducerError::NotFirstOfEpoch {
                    producer_id,
                    offset,
                    epoch,
                    sequence,
                    current,
                });
            }
            return Ok(());
        }
        let last = self.entry.last_sequence();
        let follows = if last == i32::MAX { sequence == 0 } else { sequence == last + 1 };
        if follows || self.epoch_before == NO_EPOCH {
            return Ok(());
        }
        Err(ProducerError::OutOfOrderSequence { producer_id, offset, sequence, last })
    }
}

pub(super) fn duplicate(
    known: &entry::ProducerEntry,
    batch: &BatchHeader,
) -> Option<AppendedBatch> {
    let same_epoch = known.epoch == batch.producer_epoch;
    same_epoch.then(|| known.find(batch.base_sequence, batch.last_sequence())).flatten()
}

/// Why a producer's batch may not be appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProducerError {
    /// INVALID_PRODUCER_EPOCH: a newer instance of the producer has taken over.
    #[error(
        "Epoch of producer {producer_id} at offset {offset} is {epoch}, which is smaller than the last seen epoch {current}"
    )]
    InvalidProducerEpoch {
        producer_id: ProducerId,
        /// The offset that the batch would get.
        offset: Offset,
        /// The epoch in the batch.
        epoch: ProducerEpoch,
        /// The producer's current epoch.
        current: ProducerEpoch,
    },
    /// OUT_OF_ORDER_SEQUENCE_NUMBER: batches are missing before this one, or it is an old batch
    /// that is no longer cached.
    #[error(
        "Out of order sequence number for producer {producer_id} at offset {offset}: {sequence} (incoming seq. number), {last} (current end sequence number)"
    )]
    OutOfOrderSequence {
        producer_id: ProducerId,
        /// The offset that the batch would get.
        offset: Offset,
        /// The batch's first sequence number.
        sequence: i32,
        /// The producer's last sequence number in the log.
        last: i32,
    },
    /// Batches are missing before this one, and may still arrive. Reported as NOT_ENOUGH_REPLICAS, because
    /// every client retries that error without searching for another leader.
    #[error(
        "Producer {producer_id} sent sequence {sequence}, but this partition expects {expected}; the replicas are healthy, retry the batches in order"
    )]
    SequenceGap {
        producer_id: ProducerId,
        /// The batch's first sequence number.
        sequence: i32,
        /// The next sequence that the log accepts.
        expected: i32,
    },
    /// OUT_OF_ORDER_SEQUENCE_NUMBER: a new epoch must start at sequence 0.
    #[error(
        "Invalid sequence number for new epoch of producer {producer_id} at offset {offset}: {epoch} (request epoch), {sequence} (seq. number), {current} (current producer epoch)"
    )]
    NotFirstOfEpoch {
        producer_id: ProducerId,
        /// The offset that the batch would get.
        offset: Offset,
        /// The epoch in the batch.
        epoch: ProducerEpoch,
        /// The batch's first sequence number.
        sequence: i32,
        /// The producer's current epoch.
        current: ProducerEpoch,
    },
    /// INVALID_TXN_STATE: records without the transactional bit inside a transaction.
    #[error("Expected transactional write from producer {producer_id} at offset {offset}")]
    OutsideTransaction {
        producer_id: ProducerId,
        /// The offset that the batch would get.
        offset: Offset,
    },
    /// INVALID_TXN_STATE: records of a transaction that the coordinator did not confirm.
    #[error("Record was not part of an ongoing transaction")]
    NotInTransaction { producer_id: ProducerId },
    /// TRANSACTION_COORDINATOR_FENCED: the marker comes from a coordinator that has been replaced.
    #[error(
        "Invalid coordinator epoch for producerId {producer_id} at offset {offset}: {epoch} (zombie), {current} (current)"
    )]
    CoordinatorFenced {
        producer_id: ProducerId,
        /// The offset that the marker would get.
        offset: Offset,
        /// The coordinator epoch in the marker.
        epoch: i32,
        /// The newest coordinator epoch seen.
        current: i32,
    },
}
