//! Tiered storage: no produce request and no local read waits for the store, and the records in a core's open
//! requests stay within `odradek.tier.memory.bytes`.

use std::time::Duration;

use super::Report;
use crate::history::History;

pub(super) fn check(history: &History, report: &mut Report) {
    for (place, took) in history.tier.waits.iter().filter(|(_, took)| *took > WAIT_MAX) {
        report
            .violated(format!("a write and a read of {place} took {took:?} while the store hung"));
    }
    if history.tier.excess_bytes > 0 {
        let bytes = history.tier.excess_bytes;
        report.violated(format!("a core's open requests had {bytes} bytes more than its memory"));
    }
}

/// Less than the store hangs, and enough for a client's timeout and its retry.
const WAIT_MAX: Duration = Duration::from_secs(7);
