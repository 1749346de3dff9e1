//! The health checks: whether a node is alive, ready for clients, and caught up.

use engine::ids::PartitionId;
use replication::image::{ConfigResource, Topic, directory};

use super::{Phase, Report};
use crate::counts::Vote;

/// Reasons to restart the process: cores that do not respond, and a metadata log that has failed. Nothing
/// else counts, because a supervisor kills a process that fails the liveness check.
#[must_use]
pub fn missing_for_life(report: &Report) -> Vec<String> {
    let silent = report.cores.iter().enumerate().filter(|(_, shot)| shot.is_none());
    let failure = report.standing.log_failure.iter().map(|why| {
        format!(
            "the metadata log has failed, so restart the node: {}",
            why.replace(char::is_control, " ")
        )
    });
    silent.map(|(core, _)| format!("core {core} does not answer")).chain(failure).collect()
}

/// Reasons why the node is not ready, a line each.
#[must_use]
pub fn missing(report: &Report) -> Vec<String> {
    let mut missing = missing_for_life(report);
    match report.phase {
        Phase::Starting => missing.push(starting(report)),
        Phase::Stopping => missing.push("it is stopping".to_owned()),
        // A majority is no condition: a supervisor may start the next voter only when this one is ready.
        Phase::Serving if report.standing.is_controller_only => {}
        Phase::Serving => match report.image.brokers().get(report.node) {
            None => missing.push("the controller does not know this broker".to_owned()),
            Some(broker) if broker.fenced => {
                missing.push("the controller has fenced this broker".to_owned());
            }
            Some(_) => {}
        },
    }
    let mut failed: Vec<_> =
        report.cores.iter().flatten().flat_map(|shot| shot.failed_dirs.iter()).collect();
    failed.sort();
    // Each core reports a failed directory separately.
    failed.dedup_by(|later, first| later.0 == first.0);
    missing.extend(
        failed.iter().map(|(path, reason)| format!("log directory {path} is offline: {reason}")),
    );
    missing.extend(lost_replicas(report));
    missing
}

/// Reasons why the node cannot stand in for another one yet, a line each.
#[must_use]
pub fn missing_to_catch_up(report: &Report) -> Vec<String> {
    let (mut missing, standing) = (missing(report), &report.standing);
    if report.phase != Phase::Serving {
        return missing;
    }
    missing.extend(standing.lacks_controller.then(|| no_controller(report)));
    if standing.metadata_behind > 0 {
        missing.push(format!("metadata records to apply: {}", standing.metadata_behind));
    }
    let vote = match standing.vote {
        Vote::Observer | Vote::Voter => None,
        Vote::Suspended => Some("it has lost its metadata, and may not vote yet".to_owned()),
        Vote::Lost => Some(format!(
            "it does not vote, because the voter of its id has another disk; run `odradek quorum add {}`",
            report.node
        )),
    };
    missing.extend(vote);
    if report.image.brokers().get(report.node).is_some_and(|it| it.in_controlled_shutdown) {
        missing.push("it is handing over its partitions to stop".to_owned());
    }
    if let Some(first) = report.unreached_by.first() {
        missing.push(format!(
            "brokers that have not reached its advertised address: {}, such as broker {first}",
            report.unreached_by.len()
        ));
    }
    let topics = report.image.topics();
    // A replica that a reassignment adds is an extra copy, on which no partition depends yet.
    let behind = topics.partitions_of(report.node).filter(|(_, _, partition)| {
        !partition.isr.contains(&report.node) && !partition.adding.contains(&report.node)
    });
    missing.extend(count(
        report,
        "replicas that are not in the ISR",
        behind.map(|it| (&**it.0, it.1)),
    ));
    let unserved = report.cores.iter().flatten().flat_map(|shot| &shot.unserved);
    let unserved = unserved.filter_map(|key| Some((&**topics.get(key.topic)?, key.partition)));
    missing.extend(count(report, "replicas without a usable log", unserved));
    missing
}

/// A line that fails no check. All nodes share the object store, so its outage must not take them out
/// of service, or stop a rolling restart that corrects its settings.
#[must_use]
pub fn warning(report: &Report) -> Option<String> {
    let problem = report.cores.iter().flatten().find_map(|shot| shot.tier_problem.as_deref())?;
    Some(format!("warning: tiered storage {}\n", problem.replace(char::is_control, " ")))
}

/// What a node that is starting does. It names no topic.
pub(super) fn starting(report: &Report) -> String {
    match report.standing.lacks_controller {
        true => format!("it is starting, and waits: {}", no_controller(report)),
        false => "it is starting: its logs are being recovered".to_owned(),
    }
}

fn no_controller(report: &Report) -> String {
    match &report.standing.reach {
        Some(reach) if reach.has_rejected_leader => {
            "no active controller: this node has another history than its cluster; see \"Two \
             histories\" in the manual"
                .to_owned()
        }
        Some(reach) => format!("no active controller: {}", reach.summary()),
        None => "no active controller".to_owned(),
    }
}

/// Describes the replicas that have left leadership and the ISR because they cannot serve.
fn lost_replicas(report: &Report) -> Option<String> {
    let partitions = report.image.topics().partitions();
    let lost = partitions.filter(|it| it.2.directory_of(report.node) == Some(directory::LOST));
    let line = count(report, "replicas that cannot serve", lost.map(|it| (&**it.0, it.1)))?;
    Some(line + "; the node's log says why")
}

/// Counts replicas and names the first. On a node without an object store, replicas of tiered topics are
/// skipped: they never serve, and would fail the check forever.
fn count<'a>(
    report: &Report,
    what: &str,
    replicas: impl Iterator<Item = (&'a Topic, PartitionId)>,
) -> Option<String> {
    let is_tiered = |topic: &Topic| {
        let configs = report.image.configs().get(&ConfigResource::topic(&topic.name));
        let value = configs.and_then(|configs| configs.get("remote.storage.enable"));
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let has_store = report.cores.iter().flatten().any(|shot| shot.has_store);
    let mut replicas = replicas.filter(|(topic, _)| has_store || !is_tiered(topic));
    let (topic, partition) = replicas.next()?;
    Some(format!("{what}: {}, such as {}-{partition}", replicas.count() + 1, topic.name))
}
