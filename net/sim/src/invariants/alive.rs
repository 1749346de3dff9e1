//! When the faults stop, the node serves again: it starts, accepts records for every partition, and
//! returns all that it has. Most such failures are recorded when they happen; this file checks that
//! every remaining topic was read to its end. A panic closes its connection or stops its partition,
//! so no panic may happen in a run.

use super::Report;
use crate::history::{Event, History};

pub(super) fn check(history: &History, report: &mut Report) {
    for panic in &history.panics {
        report.violated(panic.clone());
    }
    let listed = history.events.iter().rev().find_map(|(_, event)| match event {
        Event::Listed { topics, .. } => Some(topics),
        _ => None,
    });
    let audits = history.last_audits();
    for (name, id) in listed.into_iter().flatten() {
        if audits.keys().all(|place| place.topic != *id) {
            report.violated(format!("nothing of {name} ({id}) could be read at the end"));
        }
    }
}
