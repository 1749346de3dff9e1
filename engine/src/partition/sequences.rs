//! Handles batches that do not continue their producer's sequence. This is the slow path of an append.

use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use super::{Origin, Partition, ReadBound, ReadSpec, TxnCheckId};
use crate::batch::header::{BatchHeader, Batches};
use crate::batch::validate::ValidateError;
use crate::error::{AppendError, ReadError};
use crate::ids::{Offset, ProducerId};
use crate::producer::{GapVerdict, MARKS, ProducerError};

impl Partition {
    /// Sets the first producer id that the cluster had not allocated when the log was opened.
    /// Producers with this or a higher id must begin at sequence 0.
    pub fn set_first_new_producer_id(&self, id: ProducerId) {
        self.log.producers_mut(|producers| producers.set_first_new_id(id));
    }

    /// Applies the rule for sequence gaps to a batch that was rejected with `error`. `Ok` means
    /// that the producer's state was lost, and it may resume with this batch.
    #[cold]
    pub(super) fn judge_gap(
        &self,
        batch: &BatchHeader,
        txn_check: Option<TxnCheckId>,
        error: ProducerError,
    ) -> Result<(), ProducerError> {
        let (producer_id, sequence) = (batch.producer_id, batch.base_sequence);
        let is_gap = matches!(
            error,
            ProducerError::OutOfOrderSequence { .. } | ProducerError::NotFirstOfEpoch { .. }
        );
        // With transaction version 2, each transaction begins at sequence 0, and the state of an open one
        // never expires, so an unknown producer must not resume in the middle. Such clients retry this error
        // when an earlier batch has failed.
        let must_begin = txn_check.is_some_and(|check| self.txn_checks.has_epoch_per_txn(check))
            && self.log.producers(|producers| producers.get(producer_id).is_none());
        if !is_gap || must_begin {
            return Err(error);
        }
        let now = self.cx.rt.now();
        match self.log.producers_mut(|producers| producers.judge_gap(batch, now)) {
            GapVerdict::Resume => Ok(()),
            GapVerdict::Reject => Err(error),
            GapVerdict::Retry { expected } => {
                Err(ProducerError::SequenceGap { producer_id, sequence, expected })
            }
        }
    }

    /// Restarts the timeouts of sequence gaps after a transient append error. The missing batch could not
    /// have been accepted, so the batches after it must not time out.
    #[cold]
    pub fn note_rejection(&self, error: &AppendError) {
        if matches!(
            error,
            AppendError::NotLeader
                | AppendError::Mirrored(_)
                | AppendError::NotEnoughReplicas { .. }
                | AppendError::Log(_)
                | AppendError::Batch(
                    ValidateError::UncheckedSchemaIds | ValidateError::OverAllowance
                )
        ) {
            self.log.producers_mut(|producers| producers.restart_gaps());
        }
    }

    /// Detects whether `records` may be a client's retry of a batch that is no longer in the producer state.
    /// If so, returns its header, and the offset below which to search the log for the original.
    #[cold]
    pub(super) fn retry_to_search(
        &self,
        records: &[u8],
        origin: Origin,
    ) -> Option<(BatchHeader, Offset)> {
        let batch = BatchHeader::decode(records).ok();
        let batch = batch.filter(|_| origin == Origin::Client && self.is_leader())?;
        Some((batch, self.log.producers(|producers| producers.unremembered_below(&batch))?))
    }

    /// Reads the log backwards from `below`, and caches the last batches of the producer of
    /// `retry`. The caller holds the append lock, so that nothing is truncated meanwhile. Remote
    /// segments are not searched, because appends would wait for the object store.
    pub(super) fn remember_older_batches<'a>(
        self: &'a Rc<Self>,
        retry: &'a BatchHeader,
        mut below: Offset,
    ) -> LocalBoxFuture<'a, Result<(), AppendError>> {
        Box::pin(async move {
            let (mut older, mut span, mut budget) =
                (Vec::<BatchHeader>::new(), 1_i64, SEARCH_BYTES_MAX);
            while budget > 0
                && below > self.local_start()
                && older.len() < MARKS - 1
                && older.last().is_none_or(|oldest| oldest.base_sequence != 0)
            {
                let from = Offset(below.0.saturating_sub(span)).max(self.local_start());
                let (first, found) = match self.batches_of(retry, from, below, &mut budget).await {
                    Ok(found) => found,
                    Err(ReadError::Log(error)) => return Err(error.into()),
                    // Retention has deleted the older records.
                    Err(_) => break,
                };
                older.extend(found.into_iter().rev());
                (below, span) = (first, span.saturating_mul(2));
            }
            self.log.producers_mut(|producers| producers.remember_older(retry.producer_id, &older));
            Ok(())
        })
    }

    /// Reads the batches that the producer of `retry` wrote in offsets `from..below`. Also returns where the
    /// search began, which is the start of the batch that contains `from`.
    async fn batches_of(
        self: &Rc<Self>,
        retry: &BatchHeader,
        mut from: Offset,
        below: Offset,
        budget: &mut usize,
    ) -> Result<(Offset, Vec<BatchHeader>), ReadError> {
        let (mut first, mut found) = (from, Vec::new());
        while from < below && *budget > 0 {
            let (max_bytes, up_to) = (READ_BYTES, ReadBound::LogEnd);
            let spec = ReadSpec { from, max_bytes, at_least_one: true, up_to };
            let read = self.read_ready(spec).await?;
            *budget = budget.saturating_sub(read.bytes.max(READ_BYTES));
            let mut bytes = Vec::with_capacity(read.bytes);
            read.slices.iter().for_each(|slice| bytes.extend_from_slice(slice));
            let before = from;
            for batch in Batches::new(&bytes).map_while(Result::ok) {
                (first, from) = (first.min(batch.base_offset), batch.next_offset());
                let is_its = batch.producer_id == retry.producer_id
                    && batch.producer_epoch == retry.producer_epoch;
                if is_its && batch.base_offset < below && !batch.attributes.is_control() {
                    found.push(*batch.header());
                }
            }
            if from == before {
                // No progress: these are records of an old format, which has no producer ids.
                break;
            }
        }
        Ok((first, found))
    }
}

/// The most that one search reads. Appends wait during the search, which happens once per producer.
/// Batches that were in flight together are close to each other in the log.
const SEARCH_BYTES_MAX: usize = 32 << 20;
const READ_BYTES: usize = 256 << 10;
