//! Decides which transactional records and markers compaction may remove.
//!
//! Records of an aborted transaction are removed immediately. A marker is kept as long as any
//! record of its transaction is, and then until its delete horizon, because a reader in the middle
//! of the transaction needs it. The tracker must see every batch of a pass, in order.

use std::collections::{BTreeMap, BTreeSet};

use super::outcomes::Outcomes;
use crate::batch::control::EndTxnMarker;
use crate::batch::header::BatchView;
use crate::ids::ProducerId;
use crate::producer::txn_index::AbortedTxn;

/// What a pass over a log has seen of its transactions.
#[derive(Debug, Default)]
pub(super) struct TxnTrack {
    /// Aborted transactions that begin later in the log, by first offset and producer.
    ahead: BTreeMap<(i64, ProducerId), AbortedTxn>,
    /// Aborted transactions that have begun, and whether a batch of each was seen.
    aborted: BTreeMap<ProducerId, (AbortedTxn, bool)>,
    /// Producers with records in a transaction that was not aborted.
    committed: BTreeSet<ProducerId>,
    pub(super) outcomes: Outcomes,
}

/// Whether compaction still needs a control batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Marker {
    /// Records of its transaction remain, or it is not a transaction marker.
    Needed,
    /// The marker of an aborted transaction that still has batches.
    NeededByAborted(AbortedTxn),
    /// No record of the marker's transaction remains.
    Outlived,
}

impl TxnTrack {
    pub(super) fn new(log_start: i64) -> Self {
        Self { outcomes: Outcomes::new(log_start), ..Self::default() }
    }

    /// Adds the aborted transactions from the log's index for the offsets that come next.
    pub(super) fn add(&mut self, aborted: &[AbortedTxn]) {
        for txn in aborted {
            self.ahead.insert((txn.first.0, txn.producer_id), *txn);
        }
    }

    /// Whether a data batch belongs to an aborted transaction.
    pub(super) fn is_aborted(&mut self, batch: &BatchView<'_>) -> bool {
        self.advance(batch.last_offset().0);
        if !batch.attributes.is_transactional() {
            return false;
        }
        let aborted = self.aborted.get_mut(&batch.producer_id);
        self.outcomes.assume(batch, aborted.as_ref().map(|(txn, _)| txn.last.0));
        match aborted {
            Some((_, seen)) => {
                *seen = true;
                true
            }
            None => {
                self.committed.insert(batch.producer_id);
                false
            }
        }
    }

    /// Decides whether a control batch is still needed.
    pub(super) fn judge(&mut self, batch: &BatchView<'_>) -> Marker {
        self.advance(batch.last_offset().0);
        self.outcomes.end(batch);
        if batch.records_count == 0 {
            return Marker::Outlived;
        }
        if !batch.has_producer() {
            return Marker::Needed;
        }
        let Ok(Some(marker)) = EndTxnMarker::of_batch(batch) else { return Marker::Needed };
        let producer = batch.producer_id;
        match marker.commit {
            true if self.committed.remove(&producer) => Marker::Needed,
            true => Marker::Outlived,
            false => match self.aborted.remove(&producer) {
                Some((txn, true)) => Marker::NeededByAborted(txn),
                _ => Marker::Outlived,
            },
        }
    }

    /// Whether a transaction has had a batch, but not its marker.
    pub(super) fn has_open(&self) -> bool {
        !self.committed.is_empty() || !self.aborted.is_empty()
    }

    fn advance(&mut self, offset: i64) {
        while let Some(first) = self.ahead.first_entry().filter(|e| e.key().0 <= offset) {
            let txn = first.remove();
            self.aborted.entry(txn.producer_id).or_insert((txn, false));
        }
    }
}
