//! Load only makes a cluster slower. No request waits for a timeout while the nodes that it needs are
//! healthy, so a stalled follower delays only the connections that write to its partitions. No load removes a
//! healthy follower from the ISR, fences a broker, unseats a controller, keeps the voters from electing one, or
//! expires a member that sends its heartbeats.

use std::time::Duration;

use engine::ids::BrokerId;
use replication::image::Image;

use super::Report;
use crate::history::History;
use crate::history::pressure::{Needs, PressureHistory, Stall, Wait};

pub(super) fn check(history: &History, report: &mut Report) {
    let history = &history.pressure;
    check_elections(history, report);
    for ((_, before), (at, after)) in history.images.iter().zip(history.images.iter().skip(1)) {
        if let Some(what) = demotion(before, after, |node| is_stalled(history, node, *at)) {
            report.violated(format!("at {at:.3?} {what}, although it was healthy"));
        }
    }
    let mut reported = Vec::new();
    for wait in &history.waits {
        let (took, what) = (unexcused(history, wait), wait.errand.what);
        let limit = if wait.errand.is_light { LIGHT_WAIT_MAX } else { WAIT_MAX } + wait.errand.poll;
        if took > limit && !reported.contains(&what) {
            reported.push(what);
            let failure = wait.failure.as_deref().unwrap_or("none");
            report.violated(format!(
                "{what} waited from {:.3?} to {:.3?}, for {took:.3?} with healthy nodes; the limit is \
                 {limit:?}, and the last failure was: {failure}",
                wait.since, wait.until
            ));
        }
    }
    for (at, group) in &history.expiries {
        report.violated(format!("at {at:.3?} {group} had expired a member that sent heartbeats"));
    }
}

fn check_elections(history: &PressureHistory, report: &mut Report) {
    let of_controller = || history.stalls.iter().filter(|stall| stall.is_active_controller);
    for (at, winner) in &history.elections {
        if !of_controller().any(|stall| (stall.began..stall.ended + AFTERMATH).contains(at)) {
            report.violated(format!("at {at:.3?} node {winner} replaced a healthy controller"));
        }
    }
    for stall in of_controller().filter(|stall| stall.is_pause) {
        let took = replaced(history, stall) - stall.began;
        if took > ELECTION_MAX {
            let (node, began) = (stall.node, stall.began);
            report.violated(format!(
                "controller {node} was paused at {began:.3?}, and had no successor for {took:.3?}"
            ));
        }
    }
}

/// Says which broker was fenced or has left an ISR between two images without an excuse.
fn demotion(before: &Image, after: &Image, excused: impl Fn(BrokerId) -> bool) -> Option<String> {
    let mut serving = before.brokers().unfenced().map(|broker| broker.id);
    if let Some(node) = serving.find(|id| !after.brokers().is_active(*id) && !excused(*id)) {
        return Some(format!("broker {node} was fenced"));
    }
    before.topics().partitions().find_map(|(topic, index, was)| {
        let is = after.topics().partition(topic.id, index)?;
        let node = was.isr.iter().find(|node| !is.isr.contains(node) && !excused(**node))?;
        Some(format!("broker {node} left the ISR of {}-{}", topic.name, index.0))
    })
}

fn is_stalled(history: &PressureHistory, node: BrokerId, at: Duration) -> bool {
    let mut stalls = history.stalls.iter().filter(|stall| stall.node == node);
    stalls.any(|stall| (stall.began..stall.ended + AFTERMATH).contains(&at))
}

/// When a paused controller got a successor, or went on.
fn replaced(history: &PressureHistory, stall: &Stall) -> Duration {
    let mut elections = history.elections.iter().map(|(at, _)| *at);
    elections.find(|at| *at > stall.began).map_or(stall.ended, |at| at.min(stall.ended))
}

/// The longest part of a wait in which all that the request needs was healthy.
fn unexcused(history: &PressureHistory, wait: &Wait) -> Duration {
    let (mut from, mut longest) = (wait.since, Duration::ZERO);
    for stall in history.stalls.iter().filter(|stall| stall.began < wait.until) {
        let until = match wait.errand.needs {
            Needs::Brokers(brokers) if brokers.contains(&stall.node.0) => stall.ended,
            Needs::Controller(broker) if broker == stall.node.0 => stall.ended,
            Needs::Controller(_) if stall.is_active_controller => match stall.is_pause {
                true => (replaced(history, stall) + DISCOVERY).min(stall.ended),
                false => stall.ended,
            },
            _ => continue,
        };
        longest = longest.max(stall.began.saturating_sub(from));
        from = from.max(until + RECOVERY);
    }
    longest.max(wait.until.saturating_sub(from))
}

/// Below the shortest default timeout that could end a wait, `offsets.commit.timeout.ms`, and far above the
/// virtual time that any load takes.
const WAIT_MAX: Duration = Duration::from_secs(4);
/// Below the second after which a core checks its connections, which may free memory.
const LIGHT_WAIT_MAX: Duration = Duration::from_millis(600);
/// The time that a node gets to catch up after a stall.
const RECOVERY: Duration = Duration::from_secs(1);
/// A broker asks for the successor of a hung controller only when its own fetch from that one has timed out.
const DISCOVERY: Duration = Duration::from_secs(2);
/// A decision against a stalled node may be committed this long after the stall.
const AFTERMATH: Duration = Duration::from_secs(3);
/// The quorum's fetch timeout, and a few split votes.
const ELECTION_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::pressure::Errand;

    #[test]
    fn a_stall_excuses_only_the_requests_that_need_its_node() {
        let s = Duration::from_secs;
        let (node, began, ended) = (BrokerId(3), s(10), s(20));
        let stall = Stall { node, is_pause: true, is_active_controller: true, began, ended };
        let elections = vec![(s(13), BrokerId(2))];
        let history = PressureHistory { stalls: vec![stall], elections, ..Default::default() };
        let took = |needs, since, until| {
            let errand = Errand { what: "", needs, is_light: false, poll: s(0) };
            unexcused(&history, &Wait { errand, since: s(since), until: s(until), failure: None })
        };
        assert_eq!(took(Needs::Brokers(&[1, 3]), 10, 21), s(0));
        assert_eq!(took(Needs::Brokers(&[1, 3]), 5, 23), s(5), "before the stall");
        assert_eq!(took(Needs::Brokers(&[1, 3]), 9, 40), s(19), "after it");
        assert_eq!(took(Needs::Brokers(&[1, 2]), 10, 21), s(11));
        assert_eq!(took(Needs::Controller(1), 10, 21), s(5), "once it can know the successor");
    }
}
