//! Records of a transaction, on the core that owns their partitions.
//!
//! A partition takes the first records of a transaction only while the coordinator says that the
//! transaction is open and has the partition (KIP-890). What the producer sends meanwhile waits behind them.

use std::rc::Rc;

use coordinator::txn::{Producer, Protocol};
use engine::batch::BatchHeader;
use engine::partition::{Acks, TxnCheck};
use engine::rt::sim::Plant;
use futures_util::future::join_all;
use wire::error_code::ErrorCode;

use super::{Begun, append, append_now, options, writable};
use crate::api::ApiCore;
use crate::api::txns;
use crate::calls::produce::ProducePart;
use crate::calls::transactions::ProducingTxn;
use crate::calls::{Failure, Parts};

/// What a partition's records may begin with.
type Checked = Result<Option<TxnCheck>, Failure>;

/// Appends the parts of one request, in the order in which the producer has sent its requests.
pub(super) async fn append_all(
    core: &Rc<ApiCore>,
    txn: &ProducingTxn,
    parts: Parts<ProducePart>,
    acks: Acks,
) -> Parts<Begun> {
    let producers: Vec<_> = parts.iter().map(producer).collect();
    let mut turn =
        producers.iter().flatten().next().map(|of| core.coordinator.transactions.turns.take(of.id));
    if let Some(turn) = &mut turn {
        turn.come().await;
    }
    let checks = check(core, txn, &parts, &producers).await;
    let appends = parts.into_iter().zip(checks).map(|(part, checked)| async move {
        let check = checked?;
        let options = options(acks, check.as_ref().map(TxnCheck::id));
        match append_now(core, &part, options) {
            Some(begun) => begun,
            None => append(core, part, options).await,
        }
    });
    let begun = join_all(appends).await.into_iter().collect();
    drop(turn);
    begun
}

/// Who wrote the records, if they belong to a transaction.
fn producer(part: &ProducePart) -> Option<Producer> {
    let batch = BatchHeader::decode(&part.records).ok()?;
    let producer = Producer { id: batch.producer_id.0, epoch: batch.producer_epoch.0 };
    batch.attributes.is_transactional().then_some(producer)
}

/// Has the coordinator confirm the transaction where it has no records yet.
async fn check(
    core: &Rc<ApiCore>,
    txn: &ProducingTxn,
    parts: &[ProducePart],
    producers: &[Option<Producer>],
) -> Vec<Checked> {
    let Some(first) = producers.iter().flatten().next().copied() else {
        return parts.iter().map(|_| Ok(None)).collect();
    };
    let (mut asked, mut slots) = (Vec::new(), Vec::new());
    let mut checks = Vec::with_capacity(parts.len());
    for (slot, (part, producer)) in parts.iter().zip(producers).enumerate() {
        checks.push(match producer {
            None => Ok(None),
            Some(other) if *other != first => {
                Err(Failure::bare(ErrorCode::INVALID_PRODUCER_ID_MAPPING))
            }
            // A partition that is opened while the coordinator is asked would have no check.
            Some(_) => writable(core, part.key).map(|partition| {
                let (id, epoch) = (first.id.into(), first.epoch.into());
                let check = partition.check_txn(id, epoch, txn.protocol == Protocol::V2)?;
                asked.push((partition.topic().to_owned(), partition.partition().0));
                slots.push(slot);
                Some(check)
            }),
        });
    }
    let verifies = core.node.config.transaction_partition_verification_enable;
    let is_unguarded = core.rt.planted(Plant::UnguardedTransactions);
    if asked.is_empty() || is_unguarded || txn.protocol == Protocol::V1 && !verifies {
        return checks;
    }
    let told = txns::confirm(core, txn, first, asked).await;
    for (at, slot) in slots.into_iter().enumerate() {
        let told = told.as_ref().map_err(|code| *code).and_then(|told| told[at]);
        if let Err(code) = told {
            checks[slot] = Err(Failure::bare(producer_error_code(code, txn.protocol)));
        }
    }
    checks
}

/// What a producer is told: it knows no coordinators in answers about partitions.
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
