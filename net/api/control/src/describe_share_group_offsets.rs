//! DescribeShareGroupOffsets (90), v0–1: the start offsets and lags of share groups.
//!
//! The group coordinator lists the partitions, the share coordinators have the start offsets, and
//! the partitions' leaders have the high watermarks.

mod ends;

use std::rc::Rc;

use coordinator::share_state::{StoredShareState, TopicPartition};
use engine::ids::{LeaderEpoch, PartitionId, TopicId};
use futures_util::{StreamExt, stream};
use lean::{SortedMap, SortedSet};
use net_broker::coordinator::features::GroupFeature;
use net_broker::coordinator::share_state;
use net_core::calls::share_groups::{ListSharePartitions, SharePartitionLists};
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use net_core::error_codes::Failure;
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::msg::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as RequestGroup,
    DescribeShareGroupOffsetsResponse, DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use wire::primitives::Uuid;

use super::authz::{Operation, ResourceKind};
use super::group_descriptions::read_each;
use super::{ApiCore, Cx, groups};
use crate::ControlApis;

/// A topic of the response.
struct Topic<'a> {
    name: &'a str,
    /// Zero if the topic is unknown or hidden.
    id: Uuid,
    is_hidden: bool,
    partitions: Vec<i32>,
}

/// The stored state of one group's partitions.
type States = SortedMap<TopicPartition, Result<StoredShareState, Failure>>;

pub(super) async fn handle(cx: &Cx, request: DescribeShareGroupOffsetsRequest<'_>) -> Reply {
    let image = cx.image();
    // A group's partitions are copied before their memory is claimed, so all of them are listed only once.
    let mut seen = SortedSet::new();
    let requested: Vec<RequestGroup<'_>> = request
        .groups
        .iter()
        .filter(|it| it.topics.is_some() || seen.insert(it.group_id))
        .collect();
    let names: Vec<&str> = requested.iter().map(|group| group.group_id).collect();
    let wanted: Vec<Result<Vec<Topic<'_>>, Failure>> = match GroupFeature::Share.check_level(&image)
    {
        Err(failure) => names.iter().map(|_| Err(failure.clone())).collect(),
        Ok(()) => {
            let distinct = groups::distinct(names.iter().copied());
            let lists = groups::send_request(cx, &distinct, ListSharePartitions).await;
            let lists: SortedMap<_, _> = distinct.into_iter().zip(lists).collect();
            let wanted = requested.iter().map(|group| match &lists[group.group_id] {
                Ok(list) => Ok(topics(cx, &image, group, list)),
                Err(code) => Err(Failure::bare(*code)),
            });
            wanted.collect()
        }
    };
    let size: usize = wanted.iter().flatten().flatten().map(|it| 1 + it.partitions.len()).sum();
    cx.claim(names.len() + size).await;
    let reads = names
        .iter()
        .zip(&wanted)
        .map(|(name, topics)| read_states(cx, &image, name, topics.as_deref().unwrap_or_default()));
    let states: Vec<States> = stream::iter(reads).buffered(GROUPS_AT_ONCE).collect().await;
    let started = states.iter().flatten().filter(|(_, state)| state.as_ref().is_ok_and(has_lag));
    let started: SortedSet<_> = started.map(|(at, _)| *at).filter(|_| cx.version >= 1).collect();
    let ends = ends::high_watermarks(cx, &image, started).await;
    let groups = names.iter().zip(&wanted).zip(&states).map(|((group_id, topics), states)| {
        let described = topics.iter().flatten().map(|topic| ResponseTopic {
            topic_name: topic.name,
            topic_id: topic.id,
            partitions: topic
                .partitions
                .iter()
                .map(|at| partition(topic, *at, states, &ends))
                .collect(),
        });
        ResponseGroup {
            group_id,
            topics: described.collect(),
            error_code: Failure::code_of(topics.as_ref().err()),
            error_message: Failure::message_of(topics.as_ref().err()),
        }
    });
    let groups = groups.collect();
    cx.reply(&DescribeShareGroupOffsetsResponse { throttle_time_ms: cx.throttle_ms(), groups })
}

/// The requested topics, or else all that have state and that the principal may describe.
fn topics<'a>(
    cx: &Cx,
    image: &'a Image,
    group: &RequestGroup<'a>,
    with_state: &[(Uuid, Vec<i32>)],
) -> Vec<Topic<'a>> {
    let Some(requested) = &group.topics else {
        let all = with_state.iter().cloned().filter_map(|(id, partitions)| {
            let name = &*image.topics().get(TopicId(id))?.name;
            let is_shown = cx.may(Operation::Describe, ResourceKind::Topic, name);
            is_shown.then_some(Topic { name, id, is_hidden: false, partitions })
        });
        return all.collect();
    };
    let topics = requested.iter().map(|topic| {
        let name = topic.topic_name;
        let is_hidden = !cx.allows(Operation::Describe, ResourceKind::Topic, name);
        let known = image.topics().named(name).filter(|_| !is_hidden);
        let id = known.map_or(Uuid::ZERO, |topic| topic.id.0);
        Topic { name, id, is_hidden, partitions: topic.partitions.iter().collect() }
    });
    topics.collect()
}

async fn read_states(cx: &Cx, image: &Image, group: &str, topics: &[Topic<'_>]) -> States {
    let all = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| TopicPartition { topic: topic.id, partition: *partition })
    });
    let exists = |at: &TopicPartition| {
        image.topics().partition(TopicId(at.topic), PartitionId(at.partition)).is_some()
    };
    let known: SortedSet<_> = all.filter(exists).collect();
    let parts = known.iter().copied().collect();
    let states = share_state::summaries(&cx.core.coordinator, group, parts).await;
    known
        .into_iter()
        .zip(states)
        .map(|(at, it)| (at, it.map(|it| within_cut(image, at, it))))
        .collect()
}

/// Lowers the start offset if a mirror has set aside records that the group had already finished. The partition's
/// leader does the same when it loads the state.
fn within_cut(image: &Image, at: TopicPartition, state: StoredShareState) -> StoredShareState {
    let is_of_leader = state.leader_epoch > 0 || state.is_moved;
    let cut = image.mirror_cut(TopicId(at.topic), PartitionId(at.partition));
    match cut.filter(|_| is_of_leader).and_then(|it| it.end_of(LeaderEpoch(state.leader_epoch))) {
        Some(end) if end.0 < state.start_offset => {
            StoredShareState { start_offset: end.0, delivery_complete_count: 0, ..state }
        }
        _ => state,
    }
}

/// Whether the state says how many records are finished.
fn has_lag(state: &StoredShareState) -> bool {
    state.start_offset >= 0 && state.delivery_complete_count >= 0
}

/// A partition that does not exist has no offset, which is not an error. The lag stays unknown if
/// the leader does not respond.
fn partition<'a>(
    topic: &Topic<'_>,
    partition_index: i32,
    states: &'a States,
    ends: &SortedMap<TopicPartition, i64>,
) -> ResponsePartition<'a> {
    let at = TopicPartition { topic: topic.id, partition: partition_index };
    let none = ResponsePartition { partition_index, start_offset: -1, ..Default::default() };
    match states.get(&at) {
        None if topic.is_hidden => {
            ResponsePartition { error_code: ErrorCode::TOPIC_AUTHORIZATION_FAILED.into(), ..none }
        }
        None => none,
        Some(Err(failure)) => ResponsePartition {
            error_code: failure.code.into(),
            error_message: failure.message.as_deref(),
            ..none
        },
        Some(Ok(state)) => {
            let finished = state.start_offset.saturating_add(state.delivery_complete_count.into());
            let end = ends.get(&at).filter(|_| has_lag(state));
            ResponsePartition {
                start_offset: state.start_offset,
                leader_epoch: state.leader_epoch,
                lag: end.map_or(-1, |end| (end - finished).max(0)),
                ..none
            }
        }
    }
}

/// Runs on the core that owns the groups' coordinators.
impl Serve<ApiCore, ControlApis> for ListSharePartitions {
    fn serve(
        core: Rc<ApiCore>,
        Self(groups): Self,
    ) -> impl Future<Output = SharePartitionLists> + 'static {
        read_each(core, groups, |shard, group| shard.share_partitions(group))
    }
}

/// How many groups' states are requested from the share coordinators at a time.
const GROUPS_AT_ONCE: usize = 16;
