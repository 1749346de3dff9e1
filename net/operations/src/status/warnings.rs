//! Problems beside nodes and partitions: disks, certificates, versions, settings, clocks and balance.

use lean::SortedMap;
use wire::msg::describe_facts::{DirFacts, PartitionFacts, section};

use super::advice::{can_drain, can_remove, or_remove};
use super::nodes::{Node, State, is_settling};
use super::partitions::Counts;
use super::{Level, Problem, failed_replicas};
use crate::survey::{Facts, MissingFacts, Survey};
use crate::words::{count, size, some, span};

pub(super) fn of(survey: &Survey, nodes: &[Node], counts: &Counts, now_ms: i64) -> Vec<Problem> {
    let mut problems = Vec::new();
    let for_data = fix_for_data(survey);
    for facts in survey.nodes.values().flatten() {
        problems.extend(facts.dirs.iter().filter_map(|dir| disk(facts.node_id, dir, &for_data)));
        problems.extend(
            facts.metadata_dirs.iter().filter_map(|dir| disk(facts.node_id, dir, MAKE_ROOM)),
        );
        problems.extend(failed_replicas::of(survey, facts));
        problems.extend(certificate(facts, now_ms));
        problems.extend(replay_cache(facts));
        problems.extend(controller_users(facts));
        problems.extend(audit_log(facts));
    }
    problems.extend(super::admin_password::problem(survey));
    problems.extend(registry(survey));
    problems.extend(lost_schemas(survey));
    problems.extend(older_leaders(survey));
    problems.extend(versions(survey));
    problems.extend(ignored_settings(survey));
    problems.extend(ignored_group_acls(survey));
    problems.extend(clocks(survey));
    problems.extend(gaps(survey, nodes));
    let cordoned = survey.cluster.nodes.iter().filter(|it| it.is_cordoned);
    problems.extend(cordoned.map(|it| cordon(survey, it.id)));
    if counts.moving == 0 {
        problems.extend(throttle(survey));
        // Leaders and replicas are uneven for a good reason while something is down.
        let ill = counts.offline + counts.under_min_isr + counts.under_replicated;
        if ill == 0 && !is_settling(survey) {
            problems.extend(imbalance(survey, nodes));
        }
    }
    problems
}

/// It is no mere warning, because a restart would lose the lines that wait.
fn audit_log(facts: &Facts) -> Option<Problem> {
    let (id, stalled_ms) = (facts.node_id, facts.node.audit_stalled_ms);
    let (level, text) = if facts.node.is_audit_full {
        (
            Level::Failing,
            format!("node {id} rejects changes, because it cannot write its audit log"),
        )
    } else if stalled_ms >= AUDIT_STALLED_MS {
        let time = span(stalled_ms);
        (Level::AtRisk, format!("node {id} has been unable to write its audit log for {time}"))
    } else {
        return None;
    };
    let fix = "check the disk and the folder of odradek.audit.log; the lines wait in memory, so do \
               that before a restart";
    Some(level.problem("audit-log", text, fix))
}

/// A slow sync takes less.
const AUDIT_STALLED_MS: i64 = 10_000;

fn registry(survey: &Survey) -> Option<Problem> {
    let failing = || survey.nodes.values().flatten().filter(|it| it.registry_failure.is_some());
    let why = failing().next()?.registry_failure.as_ref()?;
    let text = format!(
        "the schema registry fails on node {}: {why}",
        some(failing().map(|it| it.node_id))
    );
    let fix = "give _schemas one compacted partition, and a leader that the brokers can read from";
    Some(Level::Failing.problem("registry-fails", text, fix))
}

/// New schemas in the registry show that the cluster goes on without the lost ones. From then on the
/// loss is a warning, so that it does not keep a rolling restart waiting.
fn lost_schemas(survey: &Survey) -> Option<Problem> {
    let facts = survey.nodes.values().flatten().max_by_key(|it| it.lost_schemas)?;
    if facts.lost_schemas <= 0 {
        return None;
    }
    let text = format!(
        "the schema registry has lost {}, because _schemas was deleted or lost records; consumers \
         cannot decode the records that were written with a lost schema",
        count(facts.lost_schemas, "schema", "schemas")
    );
    let fix = "before any node restarts, import the schemas from a copy: odradek schema import --from \
               URL --execute; if no record needs them, restart the nodes to clear this report";
    let level = if facts.has_lost_all_schemas { Level::Failing } else { Level::Warning };
    Some(level.problem("schemas-lost", text, fix))
}

fn older_leaders(survey: &Survey) -> Vec<Problem> {
    let mut problems: Vec<Problem> = Vec::new();
    for leader in survey.nodes.values().flatten().flat_map(|it| &it.older_leaders) {
        let (id, topic) = (leader.broker_id, leader.topic.as_str());
        let effect = match topic {
            replication::names::SCHEMAS => "schemas can only be read",
            _ => "its schema ids are not validated",
        };
        let text = format!("broker {id} runs Kafka and leads {topic}, so {effect}");
        if problems.iter().all(|it| it.text != text) {
            let fix = match can_drain(survey, id) {
                true => format!("upgrade it, or run odradek node drain {id}"),
                false => "upgrade it".to_owned(),
            };
            problems.push(Level::Warning.problem("schemas", text, fix));
        }
    }
    problems
}

fn cordon(survey: &Survey, id: i32) -> Problem {
    let (text, fix) = match survey.partitions().any(|(_, it)| it.removing.contains(&id)) {
        true => (
            format!("broker {id} is cordoned, and its replicas are moving to other brokers"),
            format!(
                "wait; odradek move list shows the moves. To keep it: odradek node undrain {id}"
            ),
        ),
        false => {
            let mut fix = format!("to put it back into service: odradek node undrain {id}");
            if can_remove(survey, id) {
                fix += &or_remove(id);
            }
            (format!("broker {id} is cordoned, and gets no new replicas"), fix)
        }
    };
    Level::Warning.problem("cordoned", text, fix)
}

/// When the directory's volume is full, if its replicas keep growing as they have.
pub fn ms_until_full(dir: &DirFacts) -> Option<i64> {
    let is_growing = dir.growth_bytes_per_s > 0 && dir.free_bytes >= 0;
    is_growing.then(|| (dir.free_bytes / dir.growth_bytes_per_s).saturating_mul(1000))
}

/// The percentage of the directory's volume that is not free.
pub fn percent_used(dir: &DirFacts) -> Option<i64> {
    let is_known = dir.total_bytes > 0 && dir.free_bytes >= 0;
    is_known.then(|| 100 - (dir.free_bytes as f64 * 100.0 / dir.total_bytes as f64).ceil() as i64)
}

/// A lower retention comes last, because it deletes records.
fn fix_for_data(survey: &Survey) -> String {
    let dirs: usize = survey.nodes.values().flatten().map(|it| it.dirs.len()).sum();
    let balance =
        if dirs > 1 { "; if other disks have room: odradek balance --execute" } else { "" };
    format!(
        "enlarge the volume{balance}; if old records may be deleted: odradek topic alter TOPIC \
         --config retention.bytes=N"
    )
}

const MAKE_ROOM: &str = "enlarge the volume of metadata.log.dir, or remove other files from it";

fn disk(node: i32, dir: &DirFacts, fix: &str) -> Option<Problem> {
    let name = format!("log directory {} of node {node}", dir.path);
    if let Some(error) = &dir.error {
        let fix = format!("repair or replace the disk, and restart node {node}");
        return Some(Level::AtRisk.problem(
            "dir-offline",
            format!("{name} is offline: {error}"),
            fix,
        ));
    }
    let used = percent_used(dir)?;
    // Retention deletes whole segments, so a short measurement shows only growth. It counts for a
    // shorter time ahead, but must report a disk that would be full before the measurement is complete.
    let is_measured = dir.growth_window_ms >= MEASURED_MS;
    let full_in = ms_until_full(dir).filter(|ms| is_measured || *ms < HOUR);
    let is_full = used >= 95 && dir.free_bytes < 1 << 30;
    let level = match full_in {
        _ if is_full => Level::AtRisk,
        Some(..MEASURED_MS) => Level::AtRisk,
        Some(..HOUR) if is_measured => Level::AtRisk,
        Some(..DAY) => Level::Warning,
        _ if used >= 90 => Level::Warning,
        _ => return None,
    };
    let when = match full_in {
        _ if is_full && dir.free_bytes < 1 << 20 => ", so writes to it are rejected".to_owned(),
        Some(ms) if is_measured => format!(", and is full in {}", span(ms)),
        Some(ms) => format!(", and is full in {} unless retention frees space", span(ms)),
        None => String::new(),
    };
    let text = format!("{name} has {} free ({used}% used){when}", size(dir.free_bytes));
    Some(level.problem("disk-filling", text, fix))
}

fn certificate(facts: &Facts, now_ms: i64) -> Option<Problem> {
    let first = facts.node.certificates.iter().min_by_key(|it| it.expires_ms)?;
    let (level, when) = match first.expires_ms.saturating_sub(now_ms) {
        left @ ..=0 => (Level::Failing, format!("expired {} ago", span(left.saturating_abs()))),
        left if left < 30 * DAY => (Level::Warning, format!("expires in {}", span(left))),
        _ => return None,
    };
    let text = format!("the certificate of node {} for {} {when}", facts.node_id, first.listener);
    let fix = "replace its file, which the node reloads; see odradek secure node --help";
    Some(level.problem("certificate", text, fix))
}

fn replay_cache(facts: &Facts) -> Option<Problem> {
    let (id, why) = (facts.node_id, facts.node.replay_cache_failure.as_ref()?);
    let text = format!("node {id} keeps its Kerberos replay cache only in memory: {why}");
    let fix = format!(
        "make odradek-replay-cache in the metadata directory writable, and restart node {id}"
    );
    Some(Level::Warning.problem("replay-cache", text, fix))
}

/// The warning names no user, because DESCRIBE on the cluster does not show users. The node's log names one.
fn controller_users(facts: &Facts) -> Vec<Problem> {
    let rejects = "rejects users of the JAAS section KafkaServer; if a node logs in as one, the \
                   next election can fail";
    let admits = "admits PLAIN logins that the inter-broker listener rejects";
    let mut problems = Vec::new();
    for (listener, effect) in [
        (&facts.node.listener_rejecting_users, rejects),
        (&facts.node.listener_admitting_users, admits),
    ] {
        let Some(name) = listener else { continue };
        let text = format!("the listener {name} of node {} {effect}", facts.node_id);
        let fix = format!(
            "on every node, add a JAAS section {}.KafkaServer with only the nodes' users, and \
             restart one node at a time",
            name.to_ascii_lowercase()
        );
        problems.push(Level::Warning.problem("controller-users", text, fix));
    }
    problems
}

/// The version of a node that has responded.
pub fn version(facts: &Facts) -> &str {
    if facts.has(section::NODE) { &facts.node.version } else { "Kafka" }
}

fn versions(survey: &Survey) -> Option<Problem> {
    let mut nodes: SortedMap<&str, Vec<i32>> = SortedMap::new();
    for facts in survey.nodes.values().flatten() {
        nodes.entry(version(facts)).or_default().push(facts.node_id);
    }
    let each = nodes.iter().map(|(version, ids)| format!("{version} on {}", some(ids)));
    let text = format!("the nodes run different versions: {}", each.collect::<Vec<_>>().join("; "));
    let fix = "finish the upgrade, one node at a time after odradek node may-stop ID --wait";
    (nodes.len() > 1).then(|| Level::Warning.problem("mixed-versions", text, fix))
}

/// Kafka's nodes do not send `knows_groups`.
fn ignored_group_acls(survey: &Survey) -> Option<Problem> {
    let nodes = || survey.nodes.values().flatten();
    let ids: Vec<_> = nodes().filter(|it| !it.node.knows_groups).map(|it| it.node_id).collect();
    if ids.is_empty() || !nodes().any(|it| it.node.has_group_acls) {
        return None;
    }
    let (noun, verb) = if ids.len() == 1 { ("node", "ignores") } else { ("nodes", "ignore") };
    let text = format!(
        "{noun} {} {verb} the ACLs for groups, so users have only their own rights there",
        some(ids)
    );
    let fix = "set odradek.oauth.groups.claim on every broker that takes OAuth tokens, and upgrade \
               the nodes that run Kafka";
    Some(Level::Warning.problem("group-acls-ignored", text, fix))
}

fn ignored_settings(survey: &Survey) -> Vec<Problem> {
    let mut nodes: SortedMap<(&[String], &str), Vec<i32>> = SortedMap::new();
    for facts in survey.nodes.values().flatten() {
        for ignored in &facts.node.ignored_settings {
            nodes.entry((&ignored.keys, &ignored.reason)).or_default().push(facts.node_id);
        }
    }
    let problems = nodes.into_iter().map(|((keys, reason), ids)| {
        let (noun, verb) = if ids.len() == 1 { ("node", "ignores") } else { ("nodes", "ignore") };
        let text = format!("{noun} {} {verb} {}: {reason}", some(ids), some(keys));
        let fix = "remove the keys from the configuration; see odradek config describe --broker ID";
        Level::Warning.problem("ignored-settings", text, fix)
    });
    problems.collect()
}

fn clocks(survey: &Survey) -> Option<Problem> {
    let clocks = || survey.clocks_ahead_ms.iter();
    let (fast, slow) = (clocks().max_by_key(|it| it.1)?, clocks().min_by_key(|it| it.1)?);
    let ahead = fast.1.saturating_sub(*slow.1);
    let text =
        format!("the clock of node {} is {} ahead of node {}'s", fast.0, span(ahead), slow.0);
    let fix = "run timedatectl set-ntp true on both machines";
    (ahead >= 2000).then(|| Level::Warning.problem("clocks", text, fix))
}

/// What this status could not see.
fn gaps(survey: &Survey, nodes: &[Node]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for node in nodes.iter().filter(|it| it.state == State::Unseen) {
        let is_broker = survey.registered(node.id).is_some_and(|it| it.is_broker);
        if let (true, Some(Err(missing))) = (is_broker, survey.nodes.get(&node.id)) {
            let fix = match missing {
                MissingFacts::OutOfReach => {
                    "run this command where the brokers' addresses can be reached"
                }
                _ => "give --bootstrap-server and credentials for a listener that all brokers have",
            };
            problems.push(Level::Warning.problem(
                "unseen",
                format!("broker {} {missing}", node.id),
                fix,
            ));
        }
    }
    if survey.cluster.hidden_topics != 0 {
        let topics = usize::try_from(survey.cluster.hidden_topics)
            .map_or("some topics may be".to_owned(), |it| count(it, "topic is", "topics are"));
        let text = format!("{topics} not checked, because this user may not describe them");
        let fix = match survey.facts(survey.source).is_some_and(|it| it.has(section::NODE)) {
            true => "odradek acl allow USER describe 'topic:*'",
            // Kafka's requests give `min.insync.replicas` only with this permission, which implies no other.
            false => {
                "allow the user DESCRIBE and DESCRIBE_CONFIGS on all topics: odradek acl --help"
            }
        };
        problems.push(Level::Warning.problem("hidden-topics", text, fix));
    }
    let partial = survey.nodes.values().flatten().filter(|it| it.is_partial).map(|it| it.node_id);
    let partial: Vec<_> = partial.chain(survey.is_partial.then_some(survey.source)).collect();
    if !partial.is_empty() {
        let text = format!(
            "this status is incomplete, because node {} had too little time or too much to report",
            some(partial)
        );
        let fix = "allow more time: odradek status --timeout 10000";
        problems.push(Level::Warning.problem("partial", text, fix));
    }
    problems
}

/// The lowest replication throttle that applies to some topic.
pub fn lowest_throttle(survey: &Survey) -> Option<i64> {
    let rates = survey.cluster.nodes.iter().map(|it| it.throttle).filter(|rate| *rate >= 0);
    rates.min().filter(|_| survey.cluster.topics.iter().any(|it| it.is_throttled))
}

fn throttle(survey: &Survey) -> Option<Problem> {
    let topics = survey.cluster.topics.iter().filter(|it| it.is_throttled).map(|it| &it.name);
    let rate = size(lowest_throttle(survey)?);
    let text = format!(
        "no replica is moving, but a throttle of {rate}/s is still set on {}",
        some(topics.clone())
    );
    Some(Level::Warning.problem("throttle-left-on", text, "odradek move cancel").of_topics(topics))
}

fn imbalance(survey: &Survey, nodes: &[Node]) -> Option<Problem> {
    let is_off = |has: usize, fair: usize| has.abs_diff(fair) > (fair / 5).max(2);
    let sharing = || nodes.iter().filter(|it| it.fair_share.1 > 0);
    let replicas = sharing().map(|it| (it.id, it.replicas, it.fair_share.1, "replica"));
    let leaders = sharing().map(|it| (it.id, it.leaders, it.fair_share.0, "leader"));
    let (id, has, fair, what) = replicas.chain(leaders).find(|it| is_off(it.1, it.2))?;
    let has = count(has, what, &format!("{what}s"));
    let text = format!("broker {id} has {has}, and its fair share is {fair}");
    let prefers = |it: &PartitionFacts| it.replicas.first() == Some(&id);
    let preferred = survey.partitions().filter(|(_, it)| prefers(it)).count();
    let fix = match what == "leader" && !is_off(preferred, fair) {
        true => "wait for the preferred leaders to return, or: odradek topic elect --all",
        false => "odradek balance --execute",
    };
    Some(Level::Warning.problem("uneven", text, fix))
}

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
/// After this time, a directory's growth includes what retention deletes.
const MEASURED_MS: i64 = 10 * MINUTE;
