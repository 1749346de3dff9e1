//! What requests about transactions have in common.

use std::pin::pin;
use std::rc::Rc;

use coordinator::host::{Now, Ticket};
use coordinator::txn::{Producer, Protocol, Shard};
use engine::ids::CoreId;
use futures_util::future::{Either, select};
use wire::error_code::ErrorCode;

use super::ApiCore;
use super::Cx;
use super::authz::{Operation, ResourceKind};
use super::coordinators::{home_of, remote_coordinator};
use crate::calls::transactions::{AddToTxn, AddedToTxn, ProducingTxn, TxnProducer};
use crate::coordinator::{TRANSACTION_STATE, add_partitions_remotely};
use crate::core::Floor;
use crate::error_codes::Coded;

/// Whether the principal may write with a transactional id.
pub(super) fn permits(cx: &Cx, id: &str) -> Result<(), ErrorCode> {
    match cx.allows(Operation::Write, ResourceKind::TransactionalId, id) {
        true => Ok(()),
        false => Err(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
    }
}

/// Where a transactional id is that the principal may write with: its partition of `__transaction_state`,
/// and the core that owns that.
pub(super) fn home(cx: &Cx, id: &str) -> Result<(i32, CoreId), ErrorCode> {
    permits(cx, id)?;
    locate(cx, id)
}

/// As [`home`], without the permission: brokers need none on the id.
pub(super) fn locate(cx: &Cx, id: &str) -> Result<(i32, CoreId), ErrorCode> {
    match id.is_empty() {
        true => Err(ErrorCode::INVALID_REQUEST),
        false => home_of(&cx.core, TRANSACTION_STATE, id).ok_or(ErrorCode::NOT_COORDINATOR),
    }
}

/// The protocol that a producer follows which sends the request in this version, if `v2` is the first
/// version of those that follow the second one.
pub(super) fn protocol(version: i16, v2: i16) -> Protocol {
    if version >= v2 { Protocol::V2 } else { Protocol::V1 }
}

/// PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH to clients that do not know it.
pub(super) fn fenced(code: ErrorCode, is_known: bool) -> ErrorCode {
    match code {
        ErrorCode::PRODUCER_FENCED if !is_known => ErrorCode::INVALID_PRODUCER_EPOCH,
        code => code,
    }
}

/// Asks a coordinator of this core, and waits for as long as a client may.
pub(super) async fn ask(
    core: &ApiCore,
    shard: i32,
    call: impl FnOnce(&mut Shard, Now, Ticket),
) -> TxnProducer {
    let host = core.coordinator.transactions.host(shard)?;
    let late = core.deadlines.at(core.rt.now() + host.commit_timeout());
    match select(pin!(host.ask(call)), late).await {
        Either::Left((told, _)) => told?.map_err(|error| error.code()),
        // It may yet be kept.
        Either::Right(_) => Err(ErrorCode::COORDINATOR_NOT_AVAILABLE),
    }
}

/// On behalf of a partition's leader: has the coordinator say that the producer's transaction is open and
/// has these partitions, or with protocol 2 add them. A code for each, as producers are told.
pub(super) async fn confirm(
    core: &Rc<ApiCore>,
    txn: &ProducingTxn,
    producer: Producer,
    partitions: Vec<(String, i32)>,
) -> AddedToTxn {
    let (id, protocol) = (txn.id.clone(), txn.protocol);
    let verify_only = protocol == Protocol::V1;
    let told = match remote_coordinator(core, TRANSACTION_STATE, &id) {
        Some(broker) => {
            add_partitions_remotely(
                &core.coordinator,
                broker,
                &id,
                producer,
                verify_only,
                &partitions,
            )
            .await
        }
        None => {
            let home = home_of(core, TRANSACTION_STATE, &id);
            let (shard, to) = home.ok_or(ErrorCode::NOT_COORDINATOR)?;
            let call = AddToTxn { shard, id, producer, protocol, verify_only, partitions };
            core.call(to, call).await.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE))
        }
    };
    let producer_error_code = |code: ErrorCode| match code {
        ErrorCode::TRANSACTION_ABORTABLE if !txn.knows_abortable => ErrorCode::INVALID_TXN_STATE,
        code => fenced(code, false),
    };
    let told = told.map_err(producer_error_code)?;
    Ok(told.into_iter().map(|told| told.map_err(producer_error_code)).collect())
}
