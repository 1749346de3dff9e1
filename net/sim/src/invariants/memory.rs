//! Every buffer is counted for as long as anybody holds it. A budget exceeds its limit by at most one request,
//! and is empty again when the clients have gone.

use net::budgets::BudgetId;

use super::Report;
use crate::history::History;
use crate::history::pressure::{BudgetUse, ChunkUse};

pub(super) fn check(history: &History, report: &mut Report) {
    for &ChunkUse { node, alive, counted } in &history.pressure.chunks {
        if alive > counted {
            report.violated(format!(
                "a core of node {node} holds {alive} bytes of log chunks, but counts {counted}"
            ));
        }
    }
    for &BudgetUse { node, budget, limit, peak, left, waiting } in &history.pressure.budgets {
        let name = budget.name();
        if let Some(limit) = limit.filter(|limit| peak > limit + REQUEST_MAX) {
            report.violated(format!("node {node} used {peak} bytes of {name}, which has {limit}"));
        }
        if waiting > 0 || left > of_idle_nodes(budget) {
            report.violated(format!(
                "the clients have gone, but node {node} uses {left} bytes of {name}, and {waiting} \
                 requests wait for it"
            ));
        }
    }
}

/// What the long polls of the other nodes may hold.
fn of_idle_nodes(budget: BudgetId) -> u64 {
    match budget {
        BudgetId::Connections | BudgetId::Buffers | BudgetId::Polls => 1 << 20,
        _ => 0,
    }
}

/// More than the largest request of the load takes.
const REQUEST_MAX: u64 = 16 << 20;
