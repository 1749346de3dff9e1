//! Verifies with the coordinator that a transaction is open before its first records are appended
//! to a partition.
//!
//! ```text
//! check_txn ──▶ the coordinator confirms ──▶ append with the check
//!      └──────── a marker in between: the append is rejected ────────┘
//! ```
//!
//! Without the check, records that were in flight while their transaction ended would begin a
//! hanging transaction (KIP-890). A new leader epoch does not affect a check. But markers that a
//! follower replicates bypass this code, so if the broker was a follower meanwhile, the producer
//! has to retry.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::Partition;
use crate::batch::header::BatchHeader;
use crate::error::AppendError;
use crate::ids::{ProducerEpoch, ProducerId};

/// Identifies a pending verification of a producer's transaction with its coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnCheckId(pub u64);

/// A pending verification of a producer's transaction with its coordinator. Dropping it cancels the
/// verification.
pub struct TxnCheck {
    partition: Rc<Partition>,
    id: TxnCheckId,
}

/// The pending transaction verifications of one partition; usually none.
#[derive(Default)]
pub(super) struct TxnChecks {
    open: RefCell<Vec<Open>>,
    next: Cell<u64>,
}

#[derive(Clone, Copy)]
struct Open {
    id: TxnCheckId,
    producer: ProducerId,
    epoch: ProducerEpoch,
    /// Whether the producer bumps its epoch for each transaction (transaction version 2).
    epoch_per_txn: bool,
    /// This broker has not been the leader for the whole time since the check began.
    is_outdated: bool,
}

impl TxnCheck {
    /// The id to pass in [`AppendOptions::txn_check`](super::AppendOptions::txn_check).
    #[must_use]
    pub fn id(&self) -> TxnCheckId {
        self.id
    }
}

impl Drop for TxnCheck {
    fn drop(&mut self) {
        self.partition.txn_checks.open.borrow_mut().retain(|open| open.id != self.id);
    }
}

impl Partition {
    /// Begins a check. Call it before sending the request that verifies with the coordinator that the
    /// producer's transaction is open. Returns `None` if the transaction already has records here, so that no
    /// request is needed. `epoch_per_txn` says that the producer bumps its epoch for each transaction.
    pub fn check_txn(
        self: &Rc<Self>,
        producer: ProducerId,
        epoch: ProducerEpoch,
        epoch_per_txn: bool,
    ) -> Option<TxnCheck> {
        let is_open = self.log.producers(|producers| {
            let entry = producers.get(producer);
            entry.is_some_and(|it| it.epoch == epoch && it.current_txn_first.is_some())
        });
        if is_open {
            return None;
        }
        let checks = &self.txn_checks;
        let id = TxnCheckId(checks.next.get());
        checks.next.set(id.0 + 1);
        let is_outdated = !self.is_leader();
        checks.open.borrow_mut().push(Open { id, producer, epoch, epoch_per_txn, is_outdated });
        Some(TxnCheck { partition: Rc::clone(self), id })
    }

    /// Whether nothing has happened since the check began that could have ended the transaction.
    pub(super) fn txn_check_holds(
        &self,
        id: TxnCheckId,
        batches: &[BatchHeader],
    ) -> Result<bool, AppendError> {
        match self.txn_checks.find(id) {
            None => Ok(false),
            Some(open) if open.is_outdated => Err(AppendError::NotLeader),
            Some(open) => Ok(batches.iter().all(|batch| batch.producer_id == open.producer)),
        }
    }
}

impl TxnChecks {
    pub(super) fn any(&self) -> bool {
        !self.open.borrow().is_empty()
    }

    fn find(&self, id: TxnCheckId) -> Option<Open> {
        self.open.borrow().iter().find(|open| open.id == id).copied()
    }

    /// Whether the producer of this check bumps its epoch for each transaction (transaction version 2).
    pub(super) fn has_epoch_per_txn(&self, id: TxnCheckId) -> bool {
        self.find(id).is_some_and(|open| open.epoch_per_txn)
    }

    /// Invalidates all checks when this broker becomes a follower: the new leader's markers may end
    /// their transactions.
    pub(super) fn outdate(&self) {
        self.open.borrow_mut().iter_mut().for_each(|open| open.is_outdated = true);
    }

    /// Cancels the producer's checks after its marker was appended, except those for its next
    /// transaction.
    pub(super) fn end(&self, marker: &BatchHeader) {
        let mut open = self.open.borrow_mut();
        if !open.is_empty() {
            open.retain(|open| {
                let comes_after = open.epoch_per_txn && open.epoch >= marker.producer_epoch;
                open.producer != marker.producer_id || comes_after
            });
        }
    }
}
