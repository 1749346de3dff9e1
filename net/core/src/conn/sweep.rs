//! Enforces the timeouts of connections, and updates the gauges of their memory.

use std::rc::Rc;

use super::ConnCore;
use super::watch::{Kinds, TICK, Timeouts};

/// Checks the timeouts of all connections of the core once per tick, forever.
pub async fn sweep(core: Rc<ConnCore>) {
    let timeouts = Timeouts::new(&core.node.config);
    loop {
        core.rt.sleep(TICK).await;
        let memory = &core.memory;
        let wanted = Kinds {
            filling: memory.filling.contended(),
            probing: memory.probing.contended(),
            large: memory.large.contended(),
            working: core.working.contended() || core.working_produce.contended(),
            pinned: core.pinned.contended() || core.pinned_by_replicas.contended(),
        };
        gauge(&core);
        core.node.resources.busyness.measure(core.id(), &core.rt);
        // Killing a connection only wakes its task, so the list does not change during the loop.
        for (_, watch) in core.watches.borrow().iter() {
            watch.tick(timeouts, wanted);
        }
    }
}

fn gauge(core: &ConnCore) {
    let memory = &core.memory;
    let budgets =
        [&memory.filling, &memory.serving, &core.serving_produce, &memory.probing, &memory.large];
    let level = |bytes: usize| i64::try_from(bytes).unwrap_or(i64::MAX);
    core.metrics.frame_bytes.set(level(budgets.iter().map(|budget| budget.used()).sum()));
    core.metrics.working_bytes.set(level(core.working.used() + core.working_produce.used()));
    core.metrics.pinned_bytes.set(level(core.pinned.used() + core.pinned_by_replicas.used()));
    core.metrics.calls_waiting.set(level(core.mesh.calls_waiting()));
}
