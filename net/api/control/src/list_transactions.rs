//! ListTransactions (66), v0–2: the transactional ids that this broker coordinates. Calls every
//! core.

use std::rc::Rc;

use coordinator::txn::{Filter, TxnState};
use lean::join_all;
use net_broker::coordinator::NoCoordinator;
use net_core::calls::transactions::{ListTxns, TxnListings};
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_core::error_codes::ToErrorCode;
use wire::error_code::ErrorCode;
use wire::msg::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionState,
};

use super::authz::{Operation, ResourceKind};
use super::{ApiCore, Cx};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, request: ListTransactionsRequest<'_>) -> Reply {
    let throttle_time_ms = cx.throttle_ms();
    let (mut states, mut unknown) = (Vec::new(), Vec::new());
    for name in &request.state_filters {
        match TxnState::named(name) {
            Some(state) => states.push(state),
            // Valid state names in Kafka, but Odradek never uses these states, so they match nothing.
            None if IN_MEMORY.contains(&name) => {}
            None => unknown.push(name),
        }
    }
    let no_state_matches = states.is_empty() && !request.state_filters.is_empty();
    let calls = cx.core.mesh.cores().filter(|_| !no_state_matches).map(|core| {
        let call = ListTxns {
            states: states.clone(),
            producer_ids: request.producer_id_filters.iter().collect(),
            open_for_ms: request.duration_filter,
        };
        cx.call(core, call)
    });
    let (mut listed, mut code) = (Vec::new(), ErrorCode::NONE);
    for outcome in join_all(calls).await {
        match outcome.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)) {
            Ok(some) => listed.extend(some),
            Err(error) => code = error,
        }
    }
    if code != ErrorCode::NONE {
        listed.clear();
    }
    listed.retain(|txn| cx.permits(&txn.id));
    // A client that may describe no id gets none, whatever its pattern is.
    if let Some(pattern) = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty())
        && (!listed.is_empty() || cx.may_any(Operation::Describe, ResourceKind::TransactionalId))
    {
        let coordinator = &cx.core.coordinator;
        (listed, code) = match coordinator.compile(pattern).await {
            Ok(it) => (coordinator.matching(&it, listed.into_iter(), |txn| &txn.id).await, code),
            Err(_) => (Vec::new(), ErrorCode::INVALID_REGULAR_EXPRESSION),
        };
    }
    listed.sort_by(|a, b| a.id.cmp(&b.id));
    cx.claim(listed.len()).await;
    let states = listed.iter().map(|txn| TransactionState {
        transactional_id: &txn.id,
        producer_id: txn.producer_id,
        transaction_state: txn.state.name(),
    });
    let transaction_states = states.collect();
    cx.reply(&ListTransactionsResponse {
        throttle_time_ms,
        error_code: code.into(),
        unknown_state_filters: unknown.into(),
        transaction_states,
    })
}

/// Runs on every core, and lists the transactions that it coordinates.
impl Serve<ApiCore, ControlApis> for ListTxns {
    fn serve(core: Rc<ApiCore>, requested: Self) -> impl Future<Output = TxnListings> + 'static {
        lean::boxed(async move {
            let Self { states, producer_ids, open_for_ms } = requested;
            let filter = Filter { producer_ids, states, open_for_ms: Some(open_for_ms) };
            let mut listed = Vec::new();
            for host in core.coordinator.transactions.all() {
                match host.check_serving() {
                    Ok(()) => host.with(|shard, now| listed.extend(shard.list(now, &filter))),
                    // This coordinator's transactions are not known now, so the list would be
                    // incomplete.
                    Err(error @ (NoCoordinator::Loading | NoCoordinator::CutOff)) => {
                        return Err(error.code());
                    }
                    Err(NoCoordinator::Elsewhere) => {}
                }
                core.rt.yield_now().await;
            }
            Ok(listed)
        })
    }
}

/// Transaction states that exist only in Kafka's memory, never in the log.
const IN_MEMORY: [&str; 2] = ["Dead", "PrepareEpochFence"];
