//! Enforces the timeouts of connections, and reports the use of their memory.

use std::rc::{Rc, Weak};

use futures_util::future::join;

use super::budget::{Budget, BudgetSet};
use super::watch::{TICK, Timeouts};
use super::{ConnCore, withdrawal};
use crate::core::budgets::{BudgetId, largest_users};

/// Closes the connections of the core that time out or lose their credentials, forever.
pub async fn sweep(core: Rc<ConnCore>) {
    join(check_timeouts(&core), withdrawal::follow_credentials(&core)).await;
}

/// Checks the timeouts of all connections once per tick.
async fn check_timeouts(core: &ConnCore) {
    let timeouts = Timeouts::new(&core.node.config);
    for ticks in 1..u64::MAX {
        core.rt.sleep(TICK).await;
        let wanted = core.memory.budgets().filter(|budget| budget.is_wanted());
        let wanted = wanted.fold(BudgetSet::NONE, |set, budget| set.with(budget.id()));
        report(core);
        core.node.resources.busyness.measure(core.id(), &core.rt);
        // Killing a connection only wakes its task, so the list does not change during the loop.
        for (_, watch) in core.watches.borrow().iter() {
            watch.tick(timeouts, wanted);
        }
        super::node_logins::end_untrusted(core);
        if ticks.is_multiple_of(IDLE_CHECK_TICKS) {
            end_idle_fetch_watches(core);
        }
    }
}

/// A running Fetch has taken its watches out of its connection, and keeps them.
fn end_idle_fetch_watches(core: &ConnCore) {
    let open = core.open.borrow();
    let conns = open.iter().filter_map(|(_, conn)| Weak::upgrade(conn));
    conns.filter(|conn| conn.watch.is_long_idle()).for_each(|it| drop(it.fetch_watches.take()));
}

fn report(core: &ConnCore) {
    let memory = &core.memory;
    let level = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
    core.metrics.frame_bytes.set(level(memory.frame_bytes()));
    core.metrics.working_bytes.set(level(memory.working_bytes()));
    core.metrics.pinned_bytes.set(level(memory.pinned_bytes()));
    core.metrics.calls_waiting.set(level(core.mesh.calls_waiting()));
    // The holders may be on another core than the requests that wait.
    let long_full = core.node.resources.budgets.long_full();
    let usage = |budget: &Rc<Budget>| {
        let mut usage = budget.tick(TICK);
        if long_full.contains(&budget.id()) {
            usage.users = users(core, budget.id());
        }
        (budget.id(), usage)
    };
    let mut usages: Vec<_> = memory.budgets().map(usage).collect();
    if core.id().index() == 0 {
        usages.push((BudgetId::TokenGroups, core.node.resources.token_groups.tick(TICK)));
    }
    core.node.resources.budgets.report(core.id(), usages);
}

/// The clients that hold the most of a budget on this core.
fn users(core: &ConnCore, id: BudgetId) -> Vec<(String, u64)> {
    let open = core.open.borrow();
    let conns = open.iter().filter_map(|(_, conn)| Weak::upgrade(conn));
    let holders = conns.filter_map(|conn| {
        let bytes = conn.watch.holdings().of(id) as u64;
        let (identity, client_id) = (conn.identity.borrow(), conn.client_id.borrow());
        let (principal, host) = (&identity.principal, identity.peer.ip().to_canonical());
        let client_id = &client_id[..client_id.floor_char_boundary(CLIENT_ID_LEN_SHOWN)];
        (bytes > 0).then(|| (format!("client {client_id:?} of {principal} at {host}"), bytes))
    });
    largest_users(holders.collect())
}

const IDLE_CHECK_TICKS: u64 = 30;
const CLIENT_ID_LEN_SHOWN: usize = 100;
