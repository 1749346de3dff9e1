//! StreamsGroupDescribe (89), v0–1: streams groups with their topologies and members.
//!
//! Runs on the cores that own the groups' partitions of `__consumer_offsets`: one call per core.

use std::rc::Rc;

use coordinator::group::streams::{
    self, STREAMS_ASSIGNOR, StreamsDescription, StreamsMemberDescription, StreamsTopology,
    TaskLists, topics_of,
};
use net_core::calls::streams::{DescribeStreamsGroups, StreamsGroupDescriptions};
use net_core::conn::reply::Reply;
use net_core::core::Serve;
use wire::list::List;
use wire::msg::streams_group_describe::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse, Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use wire::record::group::streams as stored;

use super::authz::{Operation, ResourceKind};
use super::group_descriptions::{authorized_operations, outcomes, read_each};
use super::streams_group_heartbeat::check_enabled;
use super::{ApiCore, Cx, groups};
use crate::ControlApis;

pub(super) async fn handle(cx: &Cx, request: StreamsGroupDescribeRequest<'_>) -> Reply {
    let names = groups::distinct(request.group_ids.iter());
    let found: StreamsGroupDescriptions = match check_enabled(cx) {
        Ok(()) => groups::send_request(cx, &names, DescribeStreamsGroups).await,
        Err(code) => names.iter().map(|_| Err(code)).collect(),
    };
    let size: usize = found.iter().flatten().flatten().map(elements).sum();
    cx.claim(names.len() + size).await;
    let is_hidden = |topic: &str| !cx.allows(Operation::Describe, ResourceKind::Topic, topic);
    let has_hidden =
        |group: &StreamsDescription| group.topology.iter().flat_map(topics_of).any(is_hidden);
    let found = outcomes(&names, found, has_hidden, HIDDEN);
    let groups = names.iter().zip(&found).map(|(name, found)| match found {
        Ok(group) => DescribedGroup {
            group_id: name,
            group_state: group.state,
            group_epoch: group.epoch,
            assignment_epoch: group.target_epoch,
            topology: group.topology.as_ref().map(topology),
            members: group.members.iter().map(member).collect(),
            authorized_operations: authorized_operations(
                cx,
                name,
                request.include_authorized_operations,
            ),
            topology_description_status: match request.include_topology_description {
                true => NOT_STORED,
                false => NOT_REQUESTED,
            },
            assignor_name: Some(STREAMS_ASSIGNOR),
            ..DescribedGroup::default()
        },
        Err(failure) => DescribedGroup {
            error_code: failure.code.into(),
            error_message: failure.message.as_deref(),
            group_id: name,
            ..DescribedGroup::default()
        },
    });
    let groups = groups.collect();
    cx.reply(&StreamsGroupDescribeResponse { throttle_time_ms: cx.throttle_ms(), groups })
}

/// About how many array elements the response needs for a group.
fn elements(group: &StreamsDescription) -> usize {
    let tasks = |it: &TaskLists| -> usize {
        let lists = [&it.active_tasks, &it.standby_tasks, &it.warmup_tasks];
        lists.into_iter().flatten().map(|tasks| 1 + tasks.partitions.len()).sum()
    };
    let members = group.members.iter().map(|it| {
        let reported = it.profile.client_tags.len() + it.offsets.len() + it.end_offsets.len();
        1 + reported + tasks(&it.assignment) + tasks(&it.target)
    });
    members.sum::<usize>() + group.topology.iter().flat_map(topics_of).count()
}

fn topology(topology: &StreamsTopology) -> Topology<'_> {
    let subtopologies = topology.subtopologies.iter().map(|it| Subtopology {
        subtopology_id: &it.subtopology_id,
        source_topics: sorted(&it.source_topics),
        repartition_sink_topics: sorted(&it.repartition_sink_topics),
        state_changelog_topics: topics(&it.state_changelog_topics),
        repartition_source_topics: topics(&it.repartition_source_topics),
    });
    Topology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}

fn sorted(names: &[String]) -> List<'_, &str> {
    let mut names: Vec<_> = names.iter().map(String::as_str).collect();
    names.sort_unstable();
    names.into()
}

fn topics(topics: &[stored::TopicInfo]) -> List<'_, TopicInfo<'_>> {
    let topics = topics.iter().map(|topic| TopicInfo {
        name: &topic.name,
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: pairs(&topic.topic_configs),
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_by_key(|topic| topic.name);
    topics.into()
}

fn pairs(pairs: &[stored::KeyValue]) -> List<'_, KeyValue<'_>> {
    pairs.iter().map(|pair| KeyValue { key: &pair.key, value: &pair.value }).collect()
}

fn member(member: &StreamsMemberDescription) -> Member<'_> {
    let profile = &member.profile;
    let endpoint = profile.user_endpoint.as_ref();
    Member {
        member_id: &member.member,
        member_epoch: member.epoch,
        instance_id: profile.instance_id.as_deref(),
        rack_id: profile.rack_id.as_deref(),
        client_id: &profile.client_id,
        client_host: &profile.client_host,
        topology_epoch: profile.topology_epoch,
        process_id: &profile.process_id,
        user_endpoint: endpoint.map(|it| Endpoint { host: &it.host, port: it.port }),
        client_tags: pairs(&profile.client_tags),
        task_offsets: offsets(&member.offsets),
        task_end_offsets: offsets(&member.end_offsets),
        assignment: assignment(&member.assignment),
        target_assignment: assignment(&member.target),
        is_classic: false,
    }
}

fn offsets(offsets: &[streams::TaskOffset]) -> List<'_, TaskOffset<'_>> {
    let offsets = offsets.iter().map(|it| TaskOffset {
        subtopology_id: &it.subtopology,
        partition: it.partition,
        offset: it.offset,
    });
    offsets.collect()
}

fn assignment(tasks: &TaskLists) -> Assignment<'_> {
    fn ids(tasks: &[stored::TaskIds]) -> List<'_, TaskIds<'_>> {
        let ids = tasks.iter().map(|it| TaskIds {
            subtopology_id: &it.subtopology_id,
            partitions: (&it.partitions).into(),
        });
        ids.collect()
    }
    Assignment {
        active_tasks: ids(&tasks.active_tasks),
        standby_tasks: ids(&tasks.standby_tasks),
        warmup_tasks: ids(&tasks.warmup_tasks),
    }
}

/// Runs on the core that owns the groups' coordinators.
impl Serve<ApiCore, ControlApis> for DescribeStreamsGroups {
    fn serve(
        core: Rc<ApiCore>,
        Self(groups): Self,
    ) -> impl Future<Output = StreamsGroupDescriptions> + 'static {
        read_each(core, groups, |shard, group| shard.describe_streams(group))
    }
}

/// The values of `topology_description_status`. Odradek stores no descriptions.
const NOT_REQUESTED: i8 = 0;
const NOT_STORED: i8 = 1;
/// Kafka's error message, verbatim.
const HIDDEN: &str =
    "The described group uses topics that the client is not authorized to describe.";
