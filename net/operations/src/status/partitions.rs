//! Counts the partitions that are not well, groups them by cause, and lists what is being copied.

use engine::rt::Space;
use engine::tier::record::METADATA_TOPIC;
use lean::SortedMap;
use wire::msg::describe_facts::{FollowerFacts, PartitionFacts, TopicFacts, cause};

use super::advice::{can_remove, or_remove, with_brokers};
use super::nodes::{
    Affected, Node, Remedy, State, find, is_led, live_isr, min_isr, unless_joining,
};
use super::service::{fix_for_unreachable, is_unreachable_for};
use super::{Level, Problem, Status};
use crate::survey::{Survey, accepts_replicas};
use crate::words::{count, quoted, size};

/// The numbers of partitions. A partition counts for only the worst of the first three.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) all: usize,
    pub(super) offline: usize,
    pub(super) under_min_isr: usize,
    /// The partitions with fewer replicas in sync than they have, not counting those that are being added.
    pub(super) under_replicated: usize,
    pub(super) single_copy: usize,
    pub(super) moving: usize,
}

/// A replica that is being copied, or should be.
#[derive(Debug, Clone)]
pub struct Transfer {
    pub topic: String,
    pub partition: i32,
    pub broker: i32,
    /// `move`, `catch-up`, or `directory` for a move within the broker.
    pub kind: &'static str,
    pub cause: &'static str,
    pub bytes_left: Option<i64>,
    pub bytes_per_s: Option<i64>,
    /// `None` also if the replica does not gain on its leader.
    pub ms_left: Option<i64>,
}

impl Status {
    /// The replicas that are being copied, the largest first.
    pub fn copies(&self) -> &[Transfer] {
        &self.transfers
    }
}

/// What is wrong with a partition, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Offline(Successor),
    UnderMinIsr,
    UnderReplicated,
    SingleCopy,
    /// `min.insync.replicas`, which has this value, leaves no replica to spare.
    NoSpare(usize),
}

/// The best replica that could lead an offline partition, among the brokers that serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Successor {
    None,
    OutOfSync,
    InSync,
}

/// What partitions must share to be reported together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Cause<'a> {
    kind: Kind,
    /// An internal topic is reported on its own, because it affects clients of all topics.
    internal: Option<&'a str>,
    /// The broker whose replica is missing, and the leader's reason for that.
    missing: Option<(i32, Option<i8>)>,
    /// The leader, if the missing broker cannot reach it.
    unreachable_leader: Option<i32>,
}

pub(super) fn assess(survey: &Survey, nodes: &[Node]) -> (Counts, Vec<Problem>) {
    let (mut counts, mut causes) = (Counts::default(), SortedMap::<_, Affected<'_>>::new());
    let brokers = survey.cluster.nodes.iter().filter(|it| accepts_replicas(it)).count();
    for (topic, partition) in survey.partitions() {
        let internal = Some(&*topic.name).filter(|name| INTERNAL.iter().any(|it| it.0 == *name));
        let mut note = |kind, missing: Option<(i32, Option<i8>)>| {
            let unreachable_leader = Some(partition.leader).filter(|leader| {
                missing.is_some_and(|(id, _)| is_unreachable_for(survey, id, *leader))
            });
            causes
                .entry(Cause { kind, internal, missing, unreachable_leader })
                .or_default()
                .add(topic);
        };
        let is_unusable = |id: &i32| is_unusable(survey, topic, partition, *id);
        let mut live = live_isr(nodes, partition);
        live.retain(|id| !is_unusable(id));
        // A follower stays in sync without accepting any connection.
        let is_unreachable =
            |id: &i32| find(nodes, *id).is_some_and(|it| it.state == State::Unreachable);
        live.extend(
            partition
                .isr
                .iter()
                .copied()
                .filter(|id| *id != partition.leader && is_unreachable(id)),
        );
        let wanted = partition.replicas.len().saturating_sub(partition.adding.len());
        counts.all += 1;
        counts.moving +=
            usize::from(!partition.adding.is_empty() || !partition.removing.is_empty());
        counts.single_copy += usize::from(wanted == 1);
        let (kind, number) = if !is_led(nodes, partition) || is_unusable(&partition.leader) {
            (Kind::Offline(successor(nodes, partition, &live, &is_unusable)), &mut counts.offline)
        } else if live.len() < min_isr(topic, partition).min(wanted) {
            (Kind::UnderMinIsr, &mut counts.under_min_isr)
        } else if live.len() < wanted {
            (Kind::UnderReplicated, &mut counts.under_replicated)
        } else {
            if wanted == 1 && brokers > 1 {
                note(Kind::SingleCopy, None);
            } else if wanted > 1 && wanted <= min_isr(topic, partition) {
                note(Kind::NoSpare(usize::try_from(topic.min_isr).unwrap_or(wanted)), None);
            }
            continue;
        };
        *number += 1;
        let missing = missing(nodes, partition, &live);
        let reason = |id| match is_unusable(&id) {
            true => Some(UNUSABLE),
            false => follower(survey, topic, partition, id)
                .map(|it| cause_of(survey, topic, partition, it)),
        };
        let serves = |id: &i32| find(nodes, *id).is_some_and(|it| it.state.serves());
        note(kind, missing.map(|id| (id, Some(id).filter(serves).and_then(reason))));
    }
    let problems = causes.iter().map(|(cause, affected)| {
        let mut problem = problem(survey, cause, affected, nodes, brokers);
        if cause.kind == Kind::SingleCopy && cause.internal.is_some_and(|it| it != METADATA_TOPIC) {
            problem.fix = unless_joining(survey, problem.fix);
        }
        let missing = cause.missing.and_then(|(id, _)| find(nodes, id));
        problem.absent_node = missing.filter(|it| !it.state.serves()).map(|it| it.id);
        problem.of_topics(&affected.topics)
    });
    (counts, problems.collect())
}

/// Whether the broker reports that its replica does not serve, while no other broker leads. The only replica of a
/// partition may stay its leader.
fn is_unusable(survey: &Survey, topic: &TopicFacts, partition: &PartitionFacts, id: i32) -> bool {
    let own = || survey.facts(id)?.replica(&topic.name, partition.index);
    (partition.leader == id || partition.leader < 0)
        && own().is_some_and(|it| it.error.is_some() && !it.is_leader)
}

fn successor(
    nodes: &[Node],
    partition: &PartitionFacts,
    live: &[i32],
    is_unusable: &dyn Fn(&i32) -> bool,
) -> Successor {
    let serves =
        |id: &i32| find(nodes, *id).is_some_and(|it| it.state.serves()) && !is_unusable(id);
    match live {
        [_, ..] => Successor::InSync,
        [] if partition.replicas.iter().any(|id| serves(id) && *id != partition.leader) => {
            Successor::OutOfSync
        }
        [] => Successor::None,
    }
}

/// The broker that a partition misses most: one that does not serve before one that does, and among
/// those the leader or an eligible leader.
fn missing(nodes: &[Node], partition: &PartitionFacts, live: &[i32]) -> Option<i32> {
    let is_missing = |id: &i32| !live.contains(id) && !partition.adding.contains(id);
    partition.replicas.iter().copied().filter(is_missing).min_by_key(|id| {
        let may_lead = partition.isr.contains(id) || partition.elr.contains(id);
        (find(nodes, *id).is_some_and(|it| it.state.serves()), *id != partition.leader, !may_lead)
    })
}

fn follower<'a>(
    survey: &'a Survey,
    topic: &TopicFacts,
    partition: &PartitionFacts,
    id: i32,
) -> Option<&'a FollowerFacts> {
    let led = survey.facts(partition.leader)?.replica(&topic.name, partition.index)?;
    led.followers.iter().find(|it| it.broker == id)
}

/// Why a follower is not in sync. Its leader sees only that no fetch comes, which a throttle would explain too.
fn cause_of(
    survey: &Survey,
    topic: &TopicFacts,
    partition: &PartitionFacts,
    seen: &FollowerFacts,
) -> i8 {
    let own = survey.facts(seen.broker).and_then(|it| it.replica(&topic.name, partition.index));
    let fails = own
        .and_then(|it| it.tier.as_ref())
        .is_some_and(|it| it.problem.is_some() && !it.is_unreadable);
    match seen.cause {
        cause::THROTTLED | cause::NOT_FETCHING if fails && seen.bytes_per_s <= 0 => TIER_FAILS,
        cause::CATCHING_UP | cause::NOT_FETCHING if own.is_some_and(|it| it.error.is_some()) => {
            IMPAIRED
        }
        cause => cause,
    }
}

fn problem(
    survey: &Survey,
    cause: &Cause<'_>,
    affected: &Affected<'_>,
    nodes: &[Node],
    brokers: usize,
) -> Problem {
    let mut who = affected.name();
    if let Some((_, purpose)) = INTERNAL.iter().find(|it| Some(it.0) == cause.internal) {
        who += &format!(" (the state of {purpose})");
    }
    let verb = |one, many| if affected.partitions == 1 { one } else { many };
    let topic = match affected.topics.first() {
        Some(only) if affected.topics.len() == 1 => quoted(only),
        _ => "TOPIC".to_owned(),
    };
    let more_replicas = |factor: usize| {
        let command = format!("odradek topic alter {topic} --replication-factor {factor}");
        with_brokers(survey, factor, command)
    };
    let (lacked, fix) = lack_of(survey, nodes, cause);
    match cause.kind {
        Kind::Offline(successor) => {
            let without = if lacked.is_empty() { "" } else { " without " };
            let text = format!("{who} {} offline{without}{lacked}", verb("is", "are"));
            let fix = fix_for_offline(survey, nodes, (cause, successor), &topic, fix);
            Level::Failing.problem("offline", text, fix)
        }
        Kind::UnderMinIsr => {
            let text =
                format!("{who} {} under min.insync.replicas without {lacked}", verb("is", "are"));
            Level::Failing.problem("under-min-isr", text, fix)
        }
        Kind::UnderReplicated => {
            let text = format!("{who} {} {lacked}", verb("lacks", "lack"));
            Level::AtRisk.problem("under-replicated", text, fix)
        }
        Kind::SingleCopy => {
            let brokers_text = count(brokers, "broker", "brokers");
            let text = format!("{who} {} a single copy among {brokers_text}", verb("has", "have"));
            Level::AtRisk.problem("single-copy", text, more_replicas(brokers.min(3)))
        }
        Kind::NoSpare(min_isr) => {
            let text = format!("{who} {} every replica for acks=all", verb("needs", "need"));
            Level::Warning.problem("no-spare-replica", text, more_replicas(min_isr + 1))
        }
    }
}

/// `fix` is the remedy for the broker that the partitions lack.
fn fix_for_offline(
    survey: &Survey,
    nodes: &[Node],
    (cause, successor): (&Cause<'_>, Successor),
    topic: &str,
    fix: String,
) -> String {
    let absent = cause.missing.map(|(id, _)| id);
    let absent = absent.filter(|id| find(nodes, *id).is_none_or(|it| !it.state.serves()));
    let remedy = absent.and_then(|id| find(nodes, id)).map(|it| it.remedy);
    let first = match absent {
        None if matches!(cause.missing, Some((_, Some(UNUSABLE)))) => fix,
        None => "see the controller's log".to_owned(),
        Some(_) if matches!(remedy, Some(Remedy::Rejoin | Remedy::CorrectAddress)) => fix,
        Some(id) => format!("start broker {id}"),
    };
    let mut fix = match successor {
        Successor::None => first,
        // The controller sees no reason for an election, or there is none to hold it.
        _ if remedy == Some(Remedy::CorrectAddress) => first,
        Successor::OutOfSync if !survey.has_controller => first,
        Successor::OutOfSync => {
            format!("{first}; or, if records may be lost: odradek topic elect {topic} --unclean")
        }
        Successor::InSync => {
            "wait until an active controller has elected another replica: odradek status --wait"
                .into()
        }
    };
    if cause.internal == Some(METADATA_TOPIC) && successor != Successor::InSync {
        fix += "; if its records are lost: odradek tier rebuild";
    }
    fix
}

/// What the partitions lack, and the remedy. Both are empty if no broker is missing.
fn lack_of(survey: &Survey, nodes: &[Node], cause: &Cause<'_>) -> (String, String) {
    match (cause.missing, cause.unreachable_leader) {
        (Some((id, _)), Some(leader)) => (
            format!("broker {id}, which cannot reach the leader, broker {leader}"),
            fix_for_unreachable(leader),
        ),
        (missing, _) => missing.map(|it| lack(survey, nodes, it)).unwrap_or_default(),
    }
}

/// Names a missing broker with the reason, and the remedy.
fn lack(survey: &Survey, nodes: &[Node], (id, reason): (i32, Option<i8>)) -> (String, String) {
    let (which, fix) = match (find(nodes, id), reason) {
        (None, _) => {
            let mut fix = format!("start broker {id}");
            if can_remove(survey, id) {
                fix += &or_remove(id);
            }
            ("is not registered".to_owned(), fix)
        }
        (Some(node), _) if !node.state.serves() => {
            (node.absence(), node.first_step(&format!("broker {id}")))
        }
        (_, Some(cause::CATCHING_UP | cause::NOT_FETCHING | TIER_FAILS | IMPAIRED))
            if let Some(fix) = room_to_make(survey, id) =>
        {
            ("waits for disk space".to_owned(), fix)
        }
        (_, Some(cause::CATCHING_UP | cause::AWAITS_CONTROLLER)) => {
            ("is catching up".to_owned(), "odradek status --wait".to_owned())
        }
        (_, Some(cause::THROTTLED)) => (
            "is catching up under a throttle".to_owned(),
            "odradek status --wait; to lift the throttle and end all moves: odradek move cancel"
                .into(),
        ),
        (_, Some(IMPAIRED)) => (
            "runs, but cannot use its replica".to_owned(),
            format!("fix the problem that is reported for the replicas on broker {id}"),
        ),
        (_, Some(UNUSABLE)) => (
            "runs, but cannot use its replica".to_owned(),
            format!("fix what the log of broker {id} reports, and restart it"),
        ),
        (_, Some(TIER_FAILS)) => {
            ("waits for tiered storage".to_owned(), "odradek tier status".to_owned())
        }
        (_, Some(cause::NOT_FETCHING)) => (
            "runs, but does not fetch".to_owned(),
            format!("see the log of broker {id}, and check that it reaches the leaders"),
        ),
        _ => ("runs, but is not in sync".to_owned(), "odradek status --wait".to_owned()),
    };
    (format!("broker {id}, which {which}"), fix)
}

/// The remedy for a broker with a log directory in which replicas do not resume.
fn room_to_make(survey: &Survey, id: i32) -> Option<String> {
    survey.facts(id)?.dirs.iter().find_map(|dir| {
        let (free_bytes, total_bytes) = (dir.free_bytes.try_into().ok()?, dir.total_bytes.try_into().ok()?);
        let needed = Space { free_bytes, total_bytes, lacks_inodes: false }.needed_to_resume();
        let (path, enough) = (&dir.path, size(i64::try_from(needed).ok()?));
        (needed > 0 && free_bytes <= needed).then(|| {
            format!(
                "free up space until {path} has more than {enough} left. Segments that were just uploaded or deleted are \
                 free after file.delete.delay.ms"
            )
        })
    })
}

/// The replicas that are being moved, and those that catch up on a broker that runs.
pub(super) fn transfers(survey: &Survey) -> Vec<Transfer> {
    let known = |number: i64| Some(number).filter(|it| *it >= 0);
    let mut transfers = Vec::new();
    for (topic, partition) in survey.partitions() {
        let replica = |id: i32| survey.facts(id)?.replica(&topic.name, partition.index);
        let transfer = |broker, kind, cause, bytes_left| Transfer {
            topic: topic.name.clone(),
            partition: partition.index,
            broker,
            kind,
            cause,
            bytes_left,
            bytes_per_s: None,
            ms_left: None,
        };
        for &id in &partition.replicas {
            let own = replica(id);
            if let Some(own) = own.filter(|it| it.future_dir >= 0) {
                let left = (own.size_bytes - own.future_bytes).max(0);
                transfers.push(transfer(id, "directory", "copying", Some(left)));
            }
            let is_added = partition.adding.contains(&id);
            let can_catch_up = survey.facts(id).is_some() && partition.leader >= 0;
            if partition.isr.contains(&id) || !is_added && !can_catch_up {
                continue;
            }
            let (kind, led) =
                (if is_added { "move" } else { "catch-up" }, replica(partition.leader));
            let Some(seen) = follower(survey, topic, partition, id) else {
                // A leader of Kafka tells only the sizes.
                let left = led.map(|led| led.size_bytes - own.map_or(0, |it| it.size_bytes));
                let cause = if partition.leader < 0 { "no leader" } else { "unknown" };
                transfers.push(transfer(id, kind, cause, left.map(|it| it.max(0))));
                continue;
            };
            let (left, bytes_per_s) = (known(seen.bytes_left), known(seen.bytes_per_s));
            let gain = bytes_per_s.map(|rate| rate - led.map_or(0, |it| it.bytes_in_per_s));
            let time = left.zip(gain.filter(|gain| *gain > 0));
            let ms_left = time.map(|(left, gain)| left.saturating_mul(1000) / gain);
            let cause = name_of(cause_of(survey, topic, partition, seen));
            transfers.push(Transfer { bytes_per_s, ms_left, ..transfer(id, kind, cause, left) });
        }
    }
    transfers.sort_by_key(|it| std::cmp::Reverse(it.bytes_left));
    transfers
}

fn name_of(code: i8) -> &'static str {
    match code {
        cause::CATCHING_UP => "copying",
        cause::THROTTLED => "throttled",
        cause::BROKER_DOWN => "broker down",
        cause::NOT_FETCHING | IMPAIRED => "not fetching",
        cause::AWAITS_CONTROLLER => "joining the ISR",
        TIER_FAILS => "tiered storage fails",
        _ => "unknown",
    }
}

/// Causes that no leader sends.
const TIER_FAILS: i8 = i8::MIN;
const UNUSABLE: i8 = i8::MIN + 1;
const IMPAIRED: i8 = i8::MIN + 2;

/// The internal topics, and whose state they hold.
const INTERNAL: [(&str, &str); 4] = [
    (METADATA_TOPIC, "tiered topics"),
    ("__consumer_offsets", "groups"),
    ("__transaction_state", "transactions"),
    ("__share_group_state", "share groups"),
];
