//! InitProducerId (22), v0–5: gives a producer its id and epoch.
//!
//! The controller allocates ids in blocks of 1000, and each core has its own block. As in Kafka, an
//! idempotent producer that sends its current id and epoch (v3 and later; both or neither) gets a
//! new id. A request with a transactional id goes to its coordinator, on the core that owns its
//! partition of `__transaction_state`.

use std::rc::Rc;

use coordinator::host::{CurrentTime, Ticket};
use coordinator::txn::{self, Producer, Shard, TxnError, TxnState};
use engine::ids::CoreId;
use net_core::calls::transactions::{DescribeTxns, InitTxnProducer, TxnProducer};
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_core::core::audit::{Line, Outcome, PendingLine, Resource};
use net_core::error_codes::{ToErrorCode, audit_outcome};
use wire::error_code::ErrorCode;
use wire::msg::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use super::authz::{CLUSTER, Operation, ResourceKind};
use super::{ApiCore, Cx, txns};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, request: InitProducerIdRequest<'_>) -> Reply {
    let has_id = request.producer_id != -1;
    let outcome = match request.transactional_id {
        Some(id) => init(cx, id, &request).await,
        None if has_id != (request.producer_epoch != -1) => Err(ErrorCode::INVALID_REQUEST),
        None => next_id(cx).await.map(|id| Producer { id, epoch: 0 }),
    };
    let throttle_time_ms = cx.throttle_ms();
    cx.reply(&match outcome {
        Ok(Producer { id, epoch }) => InitProducerIdResponse {
            throttle_time_ms,
            error_code: ErrorCode::NONE.into(),
            producer_id: id,
            producer_epoch: epoch,
        },
        Err(code) => InitProducerIdResponse {
            throttle_time_ms,
            error_code: txns::fenced(code, cx.version >= 4).into(),
            producer_epoch: -1,
            ..Default::default()
        },
    })
}

async fn init(cx: &Cx, id: &str, request: &InitProducerIdRequest<'_>) -> TxnProducer {
    let (shard, core) = txns::owner_core(cx, id)?;
    let call = InitTxnProducer {
        shard,
        id: id.to_owned(),
        timeout_ms: request.transaction_timeout_ms,
        current: Producer { id: request.producer_id, epoch: request.producer_epoch },
    };
    let audited = match cx.audit().is_on() && request.producer_id == -1 {
        true => record_abort(cx, (shard, core), id).await?,
        false => None,
    };
    let outcome = cx.call(core, call).await.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    if let Some(line) = audited {
        line.end(match outcome {
            // With this error the abort has begun, and its markers are still being written.
            Ok(_) | Err(ErrorCode::CONCURRENT_TRANSACTIONS) => Outcome::Ok,
            Err(code) => audit_outcome(code),
        });
    }
    outcome
}

/// A request without a producer id aborts the id's open transaction, which is how administrators end one. If there
/// is such a transaction, this records that in the audit log.
async fn record_abort(
    cx: &Cx,
    (shard, core): (i32, CoreId),
    id: &str,
) -> Result<Option<PendingLine>, ErrorCode> {
    // Producers retry this error, and the transaction times out meanwhile.
    const LATER: ErrorCode = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    let described = cx.call(core, DescribeTxns(vec![(shard, id.to_owned())])).await;
    let txn = match described.ok().and_then(|mut all| all.pop()).ok_or(LATER)? {
        Ok(txn) if txn.state == TxnState::Ongoing => txn,
        Ok(_) | Err(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND) => return Ok(None),
        Err(code) => return Err(code),
    };
    let resource = Resource::new("transactional_id", id).text("action", "abort");
    let resources = vec![resource.value("producer_id", &txn.producer.id)];
    let line = Line::new(cx.actor(), cx.row.key.name(), resources);
    let mut pending = cx.audit().begin(line).map_err(|_| LATER)?;
    pending.record(&cx.core.rt).await.map_err(|_| LATER)?;
    Ok(Some(pending))
}

async fn next_id(cx: &Cx) -> Result<i64, ErrorCode> {
    let cluster = cx.may(Operation::IdempotentWrite, ResourceKind::Cluster, CLUSTER);
    if !cluster && !cx.may_any(Operation::Write, ResourceKind::Topic) && !cx.permits(CLUSTER) {
        return Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    }
    loop {
        if let Some(id) = cx.core.controller.producer_ids.take() {
            return Ok(id);
        }
        wait_for_ids(&cx.core).await?;
    }
}

/// Waits for a block of producer ids if the core has none left.
async fn wait_for_ids(core: &Rc<ApiCore>) -> Result<(), ErrorCode> {
    let Some(request) = core.controller.request_producer_ids() else { return Ok(()) };
    let outcome = request.await.map_err(|_| ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
    outcome.map_err(|failure| failure.code)
}

/// Calls a coordinator that may need a new producer id. The controller is contacted only if an id
/// is needed and this core has none left.
pub(super) async fn call_with_ids(
    core: &Rc<ApiCore>,
    shard: i32,
    call: impl Fn(&mut Shard, CurrentTime, Ticket),
) -> TxnProducer {
    let outcome = txns::send_request(core, shard, &call).await;
    // A coordinator that is still loading returns the same error code.
    if outcome != Err(TxnError::NoProducerId.code())
        || core.coordinator.transactions.host(shard).is_err()
    {
        return outcome;
    }
    wait_for_ids(core).await?;
    txns::send_request(core, shard, &call).await
}

/// Runs on the core that owns the transaction's coordinator.
impl Serve<ApiCore, ControlApis> for InitTxnProducer {
    fn serve(core: Rc<ApiCore>, call: Self) -> impl Future<Output = TxnProducer> + 'static {
        lean::boxed(async move {
            let Self { shard, id, timeout_ms, current } = call;
            let known = call_with_ids(&core, shard, |shard, now, ticket| {
                let request = txn::InitProducerId { id: &id, timeout_ms, current };
                shard.init_producer_id(now, ticket, request);
            });
            known.await
        })
    }
}
