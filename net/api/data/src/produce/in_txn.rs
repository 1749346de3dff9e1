//! Appends transactional records, on the core that owns their partitions.
//!
//! A partition accepts the first records of a transaction only after the coordinator confirms that
//! the transaction is open and includes the partition (KIP-890). The producer's later requests wait
//! behind them.

use std::rc::Rc;

use coordinator::txn::{Producer, Protocol};
use engine::batch::BatchHeader;
use engine::error::AppendError;
use engine::partition::{Acks, TxnCheck};
use futures_util::future::join_all;
use net_core::calls::produce::ProducePart;
use net_core::calls::transactions::ProducingTxn;
use net_core::calls::{Failure, Parts};
use wire::error_code::ErrorCode;
use wire::plant::PlantedBug;

use super::owner::{Part, append, append_now, options, read_only, writable};
use crate::{ApiCore, txns};

/// The outcome of the transaction check for one partition; `None` if it needs no check.
type Checked = Result<Option<TxnCheck>, Failure>;

/// Appends the batches of one request, after those of the producer's earlier requests.
pub(super) async fn append_all(
    core: &Rc<ApiCore>,
    txn: &ProducingTxn,
    parts: Parts<ProducePart>,
    acks: Acks,
) -> Parts<Part> {
    // The partitions are looked up again after each wait, so they must not move to another core meanwhile.
    let in_use = |part: &ProducePart| core.partitions.open(part.key).ok();
    let _in_use: Option<Vec<_>> = (core.cores() > 1).then(|| parts.iter().map(in_use).collect());
    let producers: Vec<_> = parts.iter().map(producer).collect();
    let mut turn =
        producers.iter().flatten().next().map(|of| core.coordinator.transactions.turns.take(of.id));
    if let Some(turn) = &mut turn {
        turn.come().await;
    }
    let checks = check(core, txn, &parts, &producers).await;
    let allowance = &Rc::default();
    let appends = parts.into_iter().zip(checks).map(|(part, checked)| async move {
        let check = match checked {
            Ok(check) => check,
            Err(failure) => return Part::from(failure),
        };
        let options = options(acks, check.as_ref().map(TxnCheck::id));
        let mut part = Part::Routed(core.id(), part);
        if !append_now(core, &mut part, options, allowance) {
            append(core, &mut part, options, allowance).await;
        }
        part
    });
    let begun = join_all(appends).await.into_iter().collect();
    drop(turn);
    begun
}

/// The producer of the batch, if the batch is transactional.
fn producer(part: &ProducePart) -> Option<Producer> {
    let batch = BatchHeader::decode(&part.records).ok()?;
    let producer = Producer { id: batch.producer_id.0, epoch: batch.producer_epoch.0 };
    batch.attributes.is_transactional().then_some(producer)
}

/// Has the transaction coordinator verify the transaction, for the partitions that have none of its
/// records yet.
async fn check(
    core: &Rc<ApiCore>,
    txn: &ProducingTxn,
    parts: &[ProducePart],
    producers: &[Option<Producer>],
) -> Vec<Checked> {
    let Some(first) = producers.iter().flatten().next().copied() else {
        return parts.iter().map(|_| Ok(None)).collect();
    };
    let (mut requested, mut slots) = (Vec::new(), Vec::new());
    let mut checks = Vec::with_capacity(parts.len());
    for (slot, (part, producer)) in parts.iter().zip(producers).enumerate() {
        checks.push(match producer {
            None => Ok(None),
            Some(other) if *other != first => {
                Err(Failure::bare(ErrorCode::INVALID_PRODUCER_ID_MAPPING))
            }
            // Fail now if the partition is not open. If it opened while we wait for the
            // coordinator, the batch would be appended without verification.
            Some(_) => writable(core, part.key).and_then(|partition| {
                let (id, epoch) = (first.id.into(), first.epoch.into());
                let check = partition.check_txn(id, epoch, txn.protocol == Protocol::V2);
                if check.is_some() {
                    // The coordinator would add the partition to the transaction.
                    if let Some(role) = partition.mirror_role() {
                        partition.note_rejection(&AppendError::Mirrored(role));
                        return Err(read_only(core, &partition, role));
                    }
                    requested.push((partition.topic().to_owned(), partition.partition().0));
                    slots.push(slot);
                }
                Ok(check)
            }),
        });
    }
    let verifies = core.node.config.transaction_partition_verification_enable;
    let is_unguarded = core.rt.planted(PlantedBug::UnguardedTransactions);
    if requested.is_empty() || is_unguarded || txn.protocol == Protocol::V1 && !verifies {
        return checks;
    }
    let outcome = txns::confirm(core, txn, first, requested).await;
    for (at, slot) in slots.into_iter().enumerate() {
        let outcome = outcome.as_ref().map_err(|code| *code).and_then(|outcome| outcome[at]);
        if let Err(code) = outcome {
            checks[slot] = Err(Failure::bare(producer_error_code(code, txn.protocol)));
        }
    }
    checks
}

/// Maps the coordinator's error for the producer, which does not expect coordinator errors in a
/// Produce response.
fn producer_error_code(code: ErrorCode, protocol: Protocol) -> ErrorCode {
    match code {
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR => ErrorCode::NOT_ENOUGH_REPLICAS,
        ErrorCode::CONCURRENT_TRANSACTIONS if protocol == Protocol::V1 => {
            ErrorCode::NOT_ENOUGH_REPLICAS
        }
        code => code,
    }
}
