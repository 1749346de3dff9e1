//! Looks up which broker of the source leads each partition, and hands the partition to the link to it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::{LeaderEpoch, TopicId};
use lean::SortedMap;
use replication::backoff::Backoff;
use replication::cores::PartitionKey;
use replication::mirror::copy::{Goal, Report, is_replaced, needs_epoch};
use replication::mirror::{MirrorFailure, TopicState};
use wire::error_code::ErrorCode;
use wire::mirror_facts::{MirrorProblem, problem};
use wire::primitives::Uuid;

use super::{Cx, wait, within};
use crate::copier::LinkTask;
use crate::source::{PartitionMetadata, TopicMetadata};

/// Runs until the mirror is deleted.
pub(super) async fn run(cx: Cx) {
    let mut timeout = Backoff::new(TIMEOUT_MIN, TIMEOUT_MAX);
    let mut refresh_at = cx.now() + REFRESH;
    while !cx.has_ended.get() {
        if cx.now() >= refresh_at {
            refresh_at = cx.now() + REFRESH;
            cx.links
                .borrow()
                .values()
                .for_each(|it| it.names.borrow().topics().for_each(|it| cx.look_up(it)));
        }
        // Until the source's cluster id is recorded, two brokers could copy from two clusters.
        let is_known = cx.mirror.borrow().source_cluster_id.is_some();
        let due = cx.lookups.borrow().next().filter(|_| is_known);
        if due.is_none_or(|due| due > cx.now()) {
            let refresh_at = (!cx.links.borrow().is_empty()).then_some(refresh_at);
            wait(&cx.core.rt, &cx.lookups_changed, due.into_iter().chain(refresh_at).min()).await;
            continue;
        }
        let topics = wanted_topics(&cx);
        if topics.is_empty() {
            cx.lookup_failure.take();
            continue;
        }
        let (source, names): (_, Vec<_>) = (cx.source(), topics.keys().map(|it| &**it).collect());
        let found = within(&cx.core.rt, timeout.pause(), source.metadata(Some(&names))).await;
        let failure = match found {
            Some(Ok(metadata)) => {
                cx.lookup_failure.take();
                route_all(&cx, topics, &metadata.topics).await;
                continue;
            }
            Some(Err(error)) => error.problem(),
            None => {
                // The first timeout is short, so that one slow broker does not delay the others' partitions.
                timeout.grow();
                let message =
                    "the source does not respond to Metadata; check that it runs".to_owned();
                MirrorProblem { cause: problem::UNREACHABLE, subject: String::new(), message }
            }
        };
        cx.set_back(&mut cx.lookup_failure.borrow_mut(), failure);
        topics.values().for_each(|topic| cx.look_up(*topic));
    }
}

/// The topics whose lookup is due, and of which a partition still needs the source.
fn wanted_topics(cx: &Cx) -> SortedMap<Arc<str>, TopicId> {
    let (image, due) = (cx.core.image(), cx.lookups.borrow_mut().take(cx.now()));
    let needs_source = |key| cx.with_part(key, |part| part.needs_source()) == Some(true);
    let due = due.into_iter().filter(|id| cx.keys_of(*id).into_iter().any(needs_source));
    due.filter_map(|id| Some((Arc::clone(&image.topics().get(id)?.name), id))).collect()
}

async fn route_all(cx: &Cx, mut topics: SortedMap<Arc<str>, TopicId>, found: &[TopicMetadata]) {
    let (mut pace, mut is_stale) = (cx.core.rt.pace(), false);
    for topic in found {
        let Some(id) = topics.remove(&*topic.name) else { continue };
        let Some(entry) = cx.core.with_image(|image| image.mirrored_topic(id)) else { continue };
        let is_denied = topic.error == ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        is_stale |= !is_denied && cx.lookups.borrow().is_stuck(id);
        for key in cx.keys_of(id) {
            if cx.with_part(key, |part| part.needs_source()) == Some(true) {
                route(cx, key, entry.source_topic_id, topic);
            }
            pace.visit(1).await;
        }
    }
    topics.values().for_each(|omitted| cx.look_up(*omitted));
    if is_stale {
        cx.source().prefer_another_broker();
    }
}

/// `recorded` is the id that the source's topic had when the copying began.
fn route(cx: &Cx, key: PartitionKey, recorded: TopicId, topic: &TopicMetadata) {
    let has_ids = recorded.0 != Uuid::ZERO && topic.id.0 != Uuid::ZERO;
    if has_ids && topic.error == ErrorCode::NONE && recorded != topic.id {
        let details =
            format!("the source's topic has the id {} instead of {}", topic.id.0, recorded.0);
        return cx.fail(key, MirrorFailure::SourceRecreated, &details);
    }
    let at = topic.partitions.binary_search_by_key(&key.partition.0, |it| it.index);
    let found = at.ok().filter(|_| topic.error == ErrorCode::NONE).map(|at| topic.partitions[at]);
    let Some(PartitionMetadata { leader: Some(leader), leader_epoch, .. }) = found else {
        cx.unroute(key);
        match topic.error {
            ErrorCode::NONE if at.is_err() => {
                let message = format!(
                    "the source lacks partition {}. If it was added here, as in a drill, add it there too, \
                     or stop this topic and delete it here to copy it anew",
                    key.partition
                );
                cx.hinder(key, problem::OTHER, message);
            }
            ErrorCode::NONE => {
                let message = format!("partition {} has no leader at the source", key.partition);
                cx.hinder(key, problem::UNREACHABLE, message);
            }
            code => cx.rejected(key, code),
        }
        return cx.look_up(key.topic);
    };
    let Some((epoch, state, old)) = cx.with_part(key, |it| (it.epoch, it.state, it.route)) else {
        return;
    };
    if old == Some((leader, leader_epoch)) {
        cx.with_part(key, |part| part.stale_since = None);
        return;
    }
    if is_stale(cx, key, leader_epoch) {
        if old.is_none() {
            let message = format!(
                "the source's metadata gives partition {} the leader epoch {leader_epoch}, which has been \
                 replaced; the logs are compared if that lasts for a minute",
                key.partition
            );
            cx.hinder(key, problem::OTHER, message);
        }
        return cx.look_up(key.topic);
    }
    if needs_epoch(epoch, leader_epoch)
        && !matches!(state, TopicState::Failed(_))
        && cx.with_part(key, |part| part.history.leaps.allows(epoch, leader_epoch)) == Some(true)
    {
        cx.report(key, Report::NeedsEpoch(leader_epoch));
    }
    cx.unroute(key);
    cx.with_part(key, |part| {
        (part.route, part.stale_since) = (Some((leader, leader_epoch)), None);
        part.history.source_epoch = Some(leader_epoch);
    });
    let link = Rc::clone(
        cx.links.borrow_mut().entry(leader).or_insert_with(|| LinkTask::start(cx, leader)),
    );
    let goal = match state {
        TopicState::Mirroring if has_ids => Goal::Copy,
        TopicState::Mirroring => Goal::CopyByName,
        _ => Goal::Compare,
    };
    link.names.borrow_mut().insert(key.topic, &topic.name, topic.id);
    link.state.borrow_mut().add(key, leader_epoch, goal);
    link.changed.raise();
}

/// Whether the metadata is that of a broker that lags behind. If all agree for long, the source has gone back.
fn is_stale(cx: &Cx, key: PartitionKey, source_epoch: LeaderEpoch) -> bool {
    let (now, last) = (cx.now(), cx.core.partitions.open(key).ok().and_then(|it| it.last_epoch()));
    let is_stale = cx.with_part(key, |part| {
        is_replaced(source_epoch, part.history.source_epoch, last)
            && now.since(*part.stale_since.get_or_insert(now)) < STALE_MAX
    });
    is_stale == Some(true)
}

impl Cx {
    /// Notes the source's error for a partition.
    pub(super) fn rejected(&self, key: PartitionKey, code: ErrorCode) {
        let (cause, message) = match code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => (
                problem::DENIED,
                "the source denies the topic; grant the mirror's user READ and DESCRIBE on it"
                    .to_owned(),
            ),
            _ => (
                problem::OTHER,
                format!("the source responds with {} for partition {}", code.name(), key.partition),
            ),
        };
        self.hinder(key, cause, message);
    }
}

/// A leader that is cut off from its cluster goes on responding, so only the metadata shows that it was replaced.
const REFRESH: Duration = Duration::from_secs(60);
const STALE_MAX: Duration = Duration::from_secs(60);
const TIMEOUT_MIN: Duration = Duration::from_secs(4);
const TIMEOUT_MAX: Duration = Duration::from_secs(64);
