//! Produce (0), v3–13: record batches go to the cores that own their partitions.
//!
//! ```text
//! connection core                                owner core
//! names → ids → owners, one call per core  ──▶  append to all partitions, in request order
//! gather, encode, respond                  ◀──  acks=all: when the high watermark has passed
//! ```
//!
//! If the connection's core owns all partitions, there is no call: the same steps work on the plan's parts.
//!
//! Versions: zstd batches are rejected before v7. From v10 on, a broker that is not the leader
//! names the leader (KIP-951). From v12 on, partitions are added to their transaction implicitly
//! (KIP-890); see `in_txn`.

mod commit;
mod handover;
mod in_txn;
mod owner;
mod plan;
mod response;
mod usual;

use engine::partition::Acks;
use wire::error_code::ErrorCode;
use wire::msg::produce::ProduceRequest;

use self::owner::Part;
use self::plan::{Plan, acks_of};
use super::scatter::Scatter;
use super::{Cx, txns};
use crate::calls::Failure;
use crate::calls::produce::ProduceCall;
use crate::calls::transactions::ProducingTxn;
use crate::conn::read::Frame;
use crate::conn::reply::Reply;
use crate::core::deadlines::millis;

pub(crate) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    let mut plan = Plan::default();
    let request = if let Some(request) = plan.add_usual(cx, &frame) {
        request
    } else {
        let request: ProduceRequest<'_> = match cx.decode(&frame).await {
            Ok(request) => request,
            Err(rejection) => return Reply::Close(rejection),
        };
        plan.add_decoded(cx, &frame, &request);
        request
    };
    let acks = acks_of(&request).unwrap_or(Acks::None);
    if plan.is_transactional || plan.needs_other_cores {
        // Boxed, so that it does not set the size of every request's future.
        Box::pin(call_owners(cx, &request, acks, &mut plan)).await;
    } else if let Some(bytes) = plan.routed_bytes {
        cx.conn.traffic.note(cx.core.id(), bytes);
        owner::serve(&cx.core, &mut plan.parts, acks, millis(request.timeout_ms.into())).await;
    }
    if cx.core.broker.is_handing_over() && acks == Acks::All {
        Box::pin(handover::wait(cx, &plan, millis(request.timeout_ms.into()))).await;
    }
    match request.acks {
        0 => response::unacknowledged(&plan),
        _ => response::build(cx, &plan),
    }
}

/// Sends one call to each core that owns some of the partitions.
async fn call_owners(cx: &Cx, request: &ProduceRequest<'_>, acks: Acks, plan: &mut Plan<'_>) {
    // As in Kafka, a request is transactional if its batches are, whether or not it has a transactional id.
    // Otherwise a user could omit the id and append to another user's open transaction.
    let txn_id = request.transactional_id.filter(|_| plan.is_transactional);
    if plan.is_transactional && txn_id.is_none_or(|id| txns::permits(cx, id).is_err()) {
        let denied = || Part::rejected(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
        return plan.parts.fill_with(denied);
    }
    let mut scatter = Scatter::new();
    for (slot, part) in plan.parts.iter().enumerate() {
        if let Part::Routed(core, part) = part {
            scatter.add(*core, slot, part.clone());
        }
    }
    for (core, parts) in scatter.cores() {
        cx.conn.traffic.note(core, parts.iter().map(|part| part.records.len()).sum());
    }
    let timeout = millis(request.timeout_ms.into());
    let txn = txn_id.map(|id| {
        Box::new(ProducingTxn {
            id: id.to_owned(),
            protocol: txns::protocol(cx.version, 12),
            knows_abortable: cx.version >= 11,
        })
    });
    let call = |parts| ProduceCall { acks, timeout, parts, txn: txn.clone() };
    for (slot, outcome) in scatter.call(cx, call).await {
        let outcome = outcome.unwrap_or_else(|error| Err(Failure::from_error(&error).into()));
        plan.parts[slot] = Part::Done(outcome);
    }
}
