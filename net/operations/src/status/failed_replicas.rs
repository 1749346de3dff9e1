//! Replicas that cannot serve, and the remedy for their cause.

use wire::msg::describe_facts::{ReplicaFacts, replica_cause};

use super::{Level, Problem};
use crate::survey::{Facts, Survey};
use crate::words::count;

pub(super) fn of(survey: &Survey, facts: &Facts) -> Option<Problem> {
    let dir = |index: i32| facts.dirs.get(usize::try_from(index).ok()?);
    let failed = facts.replicas.iter().filter(|it| it.error.is_some());
    let failed: Vec<_> =
        failed.filter(|it| dir(it.dir).is_none_or(|it| it.error.is_none())).collect();
    let first = failed.first()?;
    let error = first.error.as_deref()?;
    let text = format!(
        "{} on broker {} cannot serve, such as {}-{}: {error}",
        count(failed.len(), "replica", "replicas"),
        facts.node_id,
        first.topic,
        first.partition
    );
    let awaits_leader = |it: &&ReplicaFacts| {
        let partition = survey.partition(&it.topic, it.partition);
        partition.is_some_and(|it| it.leader < 0 && it.replicas.len() > 1)
    };
    let fix = match first.cause {
        replica_cause::PERMISSION_DENIED => {
            "give the log directory back to the node's user with chown -R, and restart the node"
        }
        replica_cause::STOPPED_ON_FULL_DISK => "free space on that disk, and restart the broker",
        replica_cause::DISK_FULL => "free space on that disk, and the broker retries",
        replica_cause::UNWRITABLE => {
            "check that disk with df and df -i, and free space or inodes; the broker retries"
        }
        replica_cause::NO_STORE => super::tier::ADD_STORE,
        replica_cause::STOPPED => "check that disk, and restart the broker",
        _ if failed.iter().all(awaits_leader) => {
            "a replica is copied again from its leader, so fix the offline partitions first"
        }
        // A replica that is not open has no directory, and cannot be scrubbed.
        _ if first.dir < 0 => "fix the error that the log of that broker reports",
        _ => "odradek scrub",
    };
    Some(Level::AtRisk.problem("replica-failed", text, fix).of_topics([&first.topic]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;

    fn remedy(error: &str, cause: i8) -> String {
        let (topic, error) = ("orders".into(), Some(error.to_owned()));
        let replicas = vec![ReplicaFacts { topic, error, cause, ..Default::default() }];
        of(&healthy(), &Facts { replicas, ..Facts::default() }).expect("a problem").fix
    }

    /// Each cause, with a typical message and a part of the remedy.
    const CAUSES: [(i8, &str, &str); 8] = [
        (replica_cause::PERMISSION_DENIED, "open /a: Permission denied", "chown -R"),
        (
            replica_cause::DISK_FULL,
            "open /a: No space left on device",
            "disk, and the broker retries",
        ),
        (
            replica_cause::STOPPED_ON_FULL_DISK,
            "t-0 stopped serving: No space left on device",
            "free space on that disk, and restart",
        ),
        (replica_cause::UNWRITABLE, "it rejects writes for lack of space", "df -i"),
        (
            replica_cause::NO_STORE,
            "this node has no store; set odradek.tier.url",
            "set odradek.tier.url",
        ),
        (
            replica_cause::STOPPED,
            "t-0 stopped serving: cannot truncate",
            "check that disk, and restart",
        ),
        (replica_cause::STOPPED, "/a hangs: a file operation", "check that disk, and restart"),
        (replica_cause::OTHER, "it is damaged", "the log of that broker"),
    ];

    #[test]
    fn rewording_a_message_does_not_change_the_remedy() {
        for (cause, _, expected) in CAUSES {
            for message in CAUSES.map(|it| it.1).into_iter().chain(["quite other words"]) {
                assert!(remedy(message, cause).contains(expected), "{cause}: {message}");
            }
        }
    }

    #[test]
    fn a_cause_of_a_later_release_gets_the_general_remedy() {
        for cause in [i8::MIN, 7, i8::MAX] {
            assert_eq!(remedy("Permission denied", cause), remedy("", replica_cause::OTHER));
        }
    }
}
