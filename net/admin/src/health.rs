//! Liveness and readiness checks.

use replication::image::{ConfigResource, Topic, directory};

use super::{Phase, Report};

/// Reasons to restart the process: cores that do not respond. Nothing else counts, because a
/// supervisor kills a process that fails the liveness check.
#[must_use]
pub fn missing_for_life(report: &Report) -> Vec<String> {
    let silent = report.cores.iter().enumerate().filter(|(_, shot)| shot.is_none());
    silent.map(|(core, _)| format!("core {core} does not answer")).collect()
}

/// Reasons why the node is not ready, a line each.
#[must_use]
pub fn missing(report: &Report) -> Vec<String> {
    let mut missing = missing_for_life(report);
    match report.phase {
        Phase::Starting => missing.push("it is starting: its logs are being recovered".to_owned()),
        Phase::Stopping => missing.push("it is stopping".to_owned()),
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
    failed.sort_unstable();
    // Each core reports a failed directory separately.
    failed.dedup_by(|later, first| later.0 == first.0);
    missing.extend(
        failed.iter().map(|(path, reason)| format!("log directory {path} is offline: {reason}")),
    );
    missing.extend(lost_replicas(report));
    missing
}

/// Describes the replicas that have left leadership and the ISR because they cannot serve. Replicas
/// of tiered topics are skipped: they never serve, and would keep the node unready forever.
fn lost_replicas(report: &Report) -> Option<String> {
    let is_tiered = |topic: &Topic| {
        let configs = report.image.configs().get(&ConfigResource::topic(&topic.name));
        let value = configs.and_then(|configs| configs.get("remote.storage.enable"));
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let mut lost = report.image.topics().partitions().filter(|(topic, _, partition)| {
        partition.directory_of(report.node) == Some(directory::LOST) && !is_tiered(topic)
    });
    let (topic, partition, _) = lost.next()?;
    Some(format!(
        "replicas that cannot serve: {}, such as {}-{partition}; the node's log says why",
        lost.count() + 1,
        topic.name
    ))
}
