//! While a majority of voters and enough undamaged ISR members can reach each other, every
//! partition gets a serving leader within a bounded time. This includes faults that never heal:
//! some runs end with one, and then append to every partition.

use std::time::Duration;

use super::Report;
use crate::history::History;

pub(super) fn check(history: &History, report: &mut Report) {
    let Some((fault, since)) = history.ending.permanent_fault else { return };
    for wait in history.append_waits.iter().filter(|wait| wait.began >= since) {
        if wait.took > WAIT_MAX {
            let (place, took) = (wait.place, wait.took);
            report.violated(format!("{place} took no records for {took:?} after a {fault}"));
        }
    }
}

/// The longest broker session, plus a few controller elections and a client's timeout.
const WAIT_MAX: Duration = Duration::from_secs(25);
