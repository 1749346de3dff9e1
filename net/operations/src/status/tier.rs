//! Tiered storage: how much is in the object store, what waits for its upload, and why.

use lean::{SortedMap, SortedSet};
use serde_json::{Value, json};
use wire::msg::describe_facts::{KeptFacts, ReplicaFacts, TierFacts, hold, kept};

use super::{Level, Problem};
use crate::survey::{Facts, Survey};
use crate::words::{count, size, some, span};

/// Sums over tiered partitions, each as its leader reports it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    pub partitions: usize,
    pub remote_segments: i64,
    pub remote_bytes: i64,
    pub waiting_segments: i64,
    pub waiting_bytes: i64,
    /// The longest wait.
    pub waiting_ms: Option<i64>,
}

/// A replica of a tiered topic.
#[derive(Clone, Copy)]
pub struct TieredReplica<'a> {
    pub node: &'a Facts,
    pub replica: &'a ReplicaFacts,
    pub tier: &'a TierFacts,
}

impl Totals {
    /// `None` without a tiered partition.
    pub fn of<'a>(led: impl IntoIterator<Item = TieredReplica<'a>>) -> Option<Self> {
        let sums = led.into_iter().fold(Self::default(), |sum, TieredReplica { tier, .. }| Self {
            partitions: sum.partitions + 1,
            remote_segments: sum.remote_segments.saturating_add(tier.remote_segments),
            remote_bytes: sum.remote_bytes.saturating_add(tier.remote_bytes),
            waiting_segments: sum.waiting_segments.saturating_add(tier.waiting_segments),
            waiting_bytes: sum.waiting_bytes.saturating_add(tier.waiting_bytes),
            waiting_ms: sum.waiting_ms.max(Some(tier.waiting_ms).filter(|ms| *ms >= 0)),
        });
        (sums.partitions > 0).then_some(sums)
    }

    pub fn line(&self) -> String {
        let (partitions, bytes) = (self.partitions, size(self.remote_bytes));
        let segments = count(self.remote_segments, "segment", "segments");
        format!(
            "Tiered partitions: {partitions}; {bytes} in {segments} uploaded; {}",
            self.waiting()
        )
    }

    pub fn json(&self) -> Value {
        json!({
            "partitions": self.partitions,
            "remote_segments": self.remote_segments, "remote_bytes": self.remote_bytes,
            "waiting_segments": self.waiting_segments, "waiting_bytes": self.waiting_bytes,
            "waiting_seconds": self.waiting_ms.map(|ms| ms / 1000),
        })
    }

    fn waiting(&self) -> String {
        let Some(ms) = self.waiting_ms else { return "nothing waits for upload".to_owned() };
        let segments = count(self.waiting_segments, "segment", "segments");
        let (bytes, age) = (size(self.waiting_bytes), span(ms));
        format!("{bytes} in {segments} waiting for upload, for up to {age}")
    }
}

impl TieredReplica<'_> {
    fn name(&self) -> String {
        let ReplicaFacts { topic, partition, .. } = self.replica;
        format!("{topic}-{partition} on broker {}", self.node.node_id)
    }
}

fn replicas(survey: &Survey) -> impl Iterator<Item = TieredReplica<'_>> {
    survey.nodes.values().flatten().flat_map(|node| {
        let replicas = node.replicas.iter();
        replicas.filter_map(move |it| {
            Some(TieredReplica { node, replica: it, tier: it.tier.as_ref()? })
        })
    })
}

/// The replicas that lead according to the metadata, so that a former leader is not counted.
pub fn led(survey: &Survey) -> impl Iterator<Item = TieredReplica<'_>> {
    replicas(survey).filter(|TieredReplica { node, replica, .. }| {
        let partition = survey.partition(&replica.topic, replica.partition);
        partition.is_some_and(|it| it.leader == node.node_id)
    })
}

/// What is wrong with a tiered replica, or else what holds its closed segments back.
pub fn why_waiting(tier: &TierFacts) -> Option<&str> {
    tier.problem.as_deref().or(match tier.hold {
        hold::DELAY => Some("remote.copy.lag.ms or remote.copy.lag.bytes delays the upload"),
        hold::UNSTABLE => Some("a transaction is open, or the followers lack the records"),
        hold::CATALOG => Some("the leader has not read __remote_log_metadata to its end"),
        _ => None,
    })
}

pub(super) fn problems(survey: &Survey) -> Vec<Problem> {
    let mut problems = Vec::from_iter(unreadable(survey));
    problems.extend(failing_store(survey));
    problems.extend(unusable_credentials(survey));
    problems.extend(failing_replicas(survey));
    problems.extend(failing_backup(survey));
    problems.extend(different_stores(survey));
    problems.extend(undecided_segments(survey));
    problems.extend(expiring_metadata(survey));
    problems.extend(SLOW.iter().filter_map(|&(hold, fix)| slow_uploads(survey, hold, fix)));
    problems
}

fn unreadable(survey: &Survey) -> Option<Problem> {
    let all: Vec<_> = replicas(survey).filter(|it| it.tier.is_unreadable).collect();
    let first = all.first()?;
    let partitions: SortedSet<_> =
        all.iter().map(|it| (&it.replica.topic, it.replica.partition)).collect();
    let text = format!(
        "remote records of {} cannot be read, such as {}: {}",
        count(partitions.len(), "partition", "partitions"),
        first.name(),
        first.tier.problem.as_deref()?
    );
    let fix = if first.node.store.is_some() { REPLACE_OBJECTS } else { ADD_STORE };
    Some(Level::Failing.problem("remote-unreadable", text, fix).of_topics([&first.replica.topic]))
}

fn failing_store(survey: &Survey) -> Option<Problem> {
    let nodes = survey.nodes.values().flatten();
    let failing: Vec<_> = nodes.filter(|it| it.store_failure.is_some()).collect();
    let first = failing.first()?;
    let mut text = format!(
        "{} {} cannot use {}: {}",
        if failing.len() == 1 { "broker" } else { "brokers" },
        some(failing.iter().map(|it| it.node_id)),
        first.store.as_deref().unwrap_or("the object store"),
        first.store_failure.as_deref()?
    );
    let affected = Totals::of(led(survey).filter(|it| it.node.store_failure.is_some()));
    if let Some(totals) = affected.filter(|it| it.waiting_ms.is_some()) {
        text += &format!("; {}", totals.waiting());
    }
    let is_needed = failing.iter().flat_map(|it| &it.replicas).any(|it| it.tier.is_some());
    let fix = "repair the store or renew the credentials file, which needs no restart; or correct \
               the broker's settings for the store and restart the broker. \
               Until then segments stay on disk, and remote records may be unreadable";
    Some(if is_needed { Level::AtRisk } else { Level::Warning }.problem("store-failing", text, fix))
}

fn unusable_credentials(survey: &Survey) -> Option<Problem> {
    let nodes = survey.nodes.values().flatten();
    let failing: Vec<_> = nodes.filter(|it| it.credentials_failure.is_some()).collect();
    let why = failing.first()?.credentials_failure.as_deref()?;
    let text = format!(
        "{} {} cannot use the file with the object store's credentials: {why}",
        if failing.len() == 1 { "broker" } else { "brokers" },
        some(failing.iter().map(|it| it.node_id)),
    );
    let fix = "correct the file, which the broker's log names. Until then the broker uses the previous \
               credentials, and would not start again";
    Some(Level::Warning.problem("credentials-unusable", text, fix))
}

/// The failures that a failing store does not explain.
fn failing_replicas(survey: &Survey) -> Option<Problem> {
    let mut all = replicas(survey).filter(|TieredReplica { node, tier, .. }| {
        tier.problem.is_some() && !tier.is_unreadable && node.store_failure.is_none()
    });
    let first = all.next()?;
    let text = format!(
        "tiered storage fails for {}, such as {}: {}",
        count(all.count() + 1, "replica", "replicas"),
        first.name(),
        first.tier.problem.as_deref()?
    );
    let fix = match first.node.store {
        Some(_) => "remove that cause, and the broker retries; odradek tier status shows all",
        None => ADD_STORE,
    };
    Some(Level::AtRisk.problem("tier-failing", text, fix).of_topics([&first.replica.topic]))
}

fn different_stores(survey: &Survey) -> Option<Problem> {
    let brokers = survey.nodes.values().flatten().filter(|it| it.node.is_broker);
    let mut stores = brokers.filter_map(|it| Some((it.node_id, it.store.as_ref()?)));
    let (first, store) = stores.next()?;
    let (other, its) = stores.find(|(_, it)| *it != store)?;
    let text = format!("broker {first} uses {store}, but broker {other} uses {its}");
    let fix = "unless both name the same objects, correct odradek.tier.url, restart that broker, and \
               move what it has uploaded to the right place";
    Some(Level::Warning.problem("stores-differ", text, fix))
}

/// The remote segments that belong to no tiered topic, summed up for each topic.
pub fn kept_segments(survey: &Survey) -> Vec<KeptFacts> {
    let mut topics = SortedMap::<_, KeptFacts>::new();
    for it in survey.nodes.values().flatten().flat_map(|node| &node.kept) {
        let none = || KeptFacts { segments: 0, bytes: 0, ..it.clone() };
        let sum = topics.entry((&it.topic, it.topic_id)).or_insert_with(none);
        sum.segments = sum.segments.saturating_add(it.segments);
        sum.bytes = sum.bytes.saturating_add(it.bytes);
    }
    topics.into_values().collect()
}

/// Why these segments stay, and the remedy.
pub fn why_kept(it: &KeptFacts, now_ms: i64) -> (String, String) {
    let (bytes, segments) = (size(it.bytes), count(it.segments, "segment", "segments"));
    let (topic, id) = (&it.topic, it.topic_id);
    let stays = format!("the store keeps {bytes} in {segments} of");
    match it.cause {
        kept::DELETED => (
            format!(
                "{stays} the deleted topic {topic} for another {}",
                span(it.due_ms.saturating_sub(now_ms).max(0))
            ),
            format!(
                "odradek tier undelete {topic} --id {id} brings it back, and odradek tier purge {id} \
                 deletes them now"
            ),
        ),
        kept::UNDELETING => (
            format!("{stays} topic {topic} for an undelete that has not finished"),
            format!(
                "if odradek tier undelete has ended, repeat it, or delete them with odradek tier purge {id}"
            ),
        ),
        kept::UNTIERED => (
            format!("{stays} topic {topic}, which is not tiered"),
            "set remote.storage.enable=true again together with the topic's retention, or set \
             remote.log.delete.on.disable=true to delete them"
                .to_owned(),
        ),
        _ => (
            format!(
                "{stays} topic {topic}, which the metadata lacks although no deletion is recorded"
            ),
            format!(
                "bring it back with odradek tier undelete {topic} --id {id}, or delete \
                 them with odradek tier purge {id}"
            ),
        ),
    }
}

fn undecided_segments(survey: &Survey) -> Option<Problem> {
    let mut all = kept_segments(survey).into_iter().filter(|it| it.cause != kept::DELETED);
    let (mut text, fix) = why_kept(&all.next()?, 0);
    if let more @ 1.. = all.count() {
        text += &format!("; odradek tier status lists {more} more");
    }
    Some(Level::Warning.problem("segments-kept", text, fix))
}

fn expiring_metadata(survey: &Survey) -> Option<Problem> {
    let nodes = || survey.nodes.values().flatten();
    let config = nodes().find_map(|it| it.remote_metadata_expiry.as_ref())?;
    let keeps = |id| survey.facts(id).is_some_and(|it| it.remote_metadata_expiry.is_some());
    let all_keep = survey.cluster.nodes.iter().all(|it| !it.is_broker || keeps(it.id));
    let text = format!(
        "__remote_log_metadata has {config}, by which a broker of Kafka would \
         lose the list of remote segments"
    );
    let fix = "odradek topic alter __remote_log_metadata --config retention.ms=-1 --config \
               retention.bytes=-1 --config cleanup.policy=delete";
    let level = if all_keep { Level::Warning } else { Level::AtRisk };
    Some(level.problem("remote-metadata-expires", text, fix))
}

/// Why the backup is not up to date, unless a failing store explains it.
pub fn backup_failure(survey: &Survey) -> Option<String> {
    let mut nodes = survey.nodes.values().flatten().filter(|it| it.store_failure.is_none());
    let (id, why) = nodes.find_map(|it| Some((it.node_id, it.backup_failure.as_ref()?)))?;
    Some(format!("broker {id} cannot bring the backup of the cluster's metadata up to date: {why}"))
}

fn failing_backup(survey: &Survey) -> Option<Problem> {
    let fix = "remove that cause, and the broker retries. Until then a restore would give older \
               topics, configs or group offsets";
    Some(Level::Warning.problem("backup-failing", backup_failure(survey)?, fix))
}

fn slow_uploads(survey: &Survey, hold: i8, fix: &str) -> Option<Problem> {
    let slow = || {
        led(survey).filter(move |TieredReplica { node, tier, .. }| {
            let has_failure = tier.problem.is_some() || node.store_failure.is_some();
            tier.hold == hold && tier.waiting_ms >= SLOW_MS && !has_failure
        })
    };
    let (totals, oldest) = (Totals::of(slow())?, slow().max_by_key(|it| it.tier.waiting_ms)?);
    let why = why_waiting(oldest.tier).unwrap_or("the uploads do not keep up");
    let text = format!("{}, such as {}: {why}", totals.waiting(), oldest.name());
    Some(Level::Warning.problem("uploads-waiting", text, fix).of_topics([&oldest.replica.topic]))
}

/// The reasons for a wait that no topic config causes, with their remedies.
const SLOW: [(i8, &str); 3] = [
    (
        hold::NONE,
        "raise remote.log.manager.copy.max.bytes.per.second or odradek.tier.memory.bytes, or \
         check the link to the store",
    ),
    (hold::UNSTABLE, "odradek txn list shows the open transactions"),
    (hold::CATALOG, "give __remote_log_metadata a leader, and the brokers permission to read it"),
];
/// A longer wait is reported. The alert `OdradekUploadsWaiting` has the same limit.
const SLOW_MS: i64 = 15 * 60_000;
const REPLACE_OBJECTS: &str = "replace a damaged object, or put back the missing ones that odradek tier check lists. If it \
     lists unknown ones instead, run odradek tier rebuild";
pub(super) const ADD_STORE: &str =
    "set odradek.tier.url on that broker as on the others, and restart it";
