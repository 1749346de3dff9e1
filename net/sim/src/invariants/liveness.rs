//! While a majority of voters and enough undamaged ISR members can reach each other, every
//! partition gets a serving leader within a bounded time. This includes faults that never heal:
//! some runs end with one, and then append to every partition.
//!
//! With pods, the clients never stop. A cluster has to begin and to become healthy again, and neither writes
//! nor transactions may pause for longer than the faults of the moment explain.

use std::time::Duration;

use super::Report;
use crate::history::History;
use crate::history::network::{Demand, NetworkHistory};

pub(super) fn check(history: &History, report: &mut Report) {
    check_pods(&history.operator.network, report);
    let Some((fault, since)) = history.ending.permanent_fault else { return };
    for wait in history.append_waits.iter().filter(|wait| wait.began >= since) {
        if wait.took > WAIT_MAX {
            let (place, took) = (wait.place, wait.took);
            report.violated(format!("{place} took no records for {took:?} after a {fault}"));
        }
    }
}

fn check_pods(history: &NetworkHistory, report: &mut Report) {
    for demand in &history.demands {
        let due =
            history.clients.iter().filter(|it| demand.has_transactions || !it.is_transactional);
        let pauses = due.map(|client| (client, longest_pause(demand, &client.successes)));
        let mut long =
            pauses.filter(|(it, (from, to))| *to - *from > demand.pause_max + it.interval);
        let Some((client, (from, to))) = long.next() else { continue };
        let failure = client.failures.iter().rfind(|(at, _)| *at <= to);
        report.violated(format!(
            "{} paused from {from:.1?} to {to:.1?}, although {}; the limit is {:?}, and the last \
             failure was: {}",
            client.what,
            demand.reason,
            demand.pause_max,
            failure.map_or("none", |(_, why)| why)
        ));
    }
    for stall in &history.stalls {
        report.violated(stall.clone());
    }
}

/// The beginning and the end of the longest time without a success while a demand held.
fn longest_pause(demand: &Demand, successes: &[Duration]) -> (Duration, Duration) {
    let within = successes.iter().copied().filter(|at| demand.time.contains(at));
    let starts = std::iter::once(demand.time.start).chain(within.clone());
    let pauses = starts.zip(within.chain([demand.time.end]));
    pauses.max_by_key(|(from, to)| *to - *from).expect("there is at least one")
}

/// The longest broker session, plus a few controller elections and a client's timeout.
const WAIT_MAX: Duration = Duration::from_secs(25);
