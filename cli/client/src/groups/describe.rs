//! A group of any type, as its coordinator describes it.

use anyhow::{Context, Result};
use wire::error_code::ErrorCode;
use wire::list::List;
use wire::msg::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use wire::msg::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use wire::msg::share_group_describe::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use wire::msg::streams_group_describe::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, Subtopology, TaskIds,
};

use super::{Coordinator, Group, Kind, Member, MemberTarget, SILENCE};
use crate::conn::{Conn, check_code};
use crate::partitions::TopicPartition;
use crate::subscription::decode_assignment;

/// Describes a group of the consumer protocol. Returns `None` for any other group.
pub(super) fn consumer(
    conn: &mut Conn,
    coordinator: &Coordinator,
    group: &str,
) -> Result<Option<Group>> {
    if conn.version::<ConsumerGroupDescribeRequest<'_>>().is_err() {
        return Ok(None);
    }
    let names = [group];
    let request = ConsumerGroupDescribeRequest { group_ids: (&names).into(), ..Default::default() };
    let response: ConsumerGroupDescribeResponse<'_> = conn.call(&request)?;
    let found = response.groups.first().context(SILENCE)?;
    if NO_SUCH.contains(&ErrorCode(found.error_code)) {
        return Ok(None);
    }
    check_code(found.error_code, found.error_message)?;
    let members = found.members.iter().map(|member| Member {
        id: member.member_id.to_owned(),
        instance: member.instance_id.map(str::to_owned),
        client: member.client_id.to_owned(),
        host: member.client_host.to_owned(),
        has: partitions_of(&member.assignment),
        modern: Some(MemberTarget {
            epoch: member.member_epoch,
            target: partitions_of(&member.target_assignment),
        }),
    });
    Ok(Some(Group {
        kind: Kind::Consumer,
        state: found.group_state.to_owned(),
        assignor: found.assignor_name.to_owned(),
        coordinator: coordinator.clone(),
        epochs: Some((found.group_epoch, found.assignment_epoch)),
        members: members.collect(),
    }))
}

/// Describes a group of the classic protocol.
pub(super) fn classic(conn: &mut Conn, coordinator: &Coordinator, group: &str) -> Result<Group> {
    let names = [group];
    let request = DescribeGroupsRequest { groups: (&names).into(), ..Default::default() };
    let response: DescribeGroupsResponse<'_> = conn.call(&request)?;
    let found = response.groups.first().context(SILENCE)?;
    check_code(found.error_code, found.error_message)?;
    // Only the assignments of protocol type "consumer" contain partitions.
    let of_consumers = found.protocol_type == "consumer";
    let has = |bytes| if of_consumers { decode_assignment(bytes) } else { Ok(Vec::new()) };
    let members = found.members.iter().map(|member| {
        Ok(Member {
            id: member.member_id.to_owned(),
            instance: member.group_instance_id.map(str::to_owned),
            client: member.client_id.to_owned(),
            host: member.client_host.to_owned(),
            has: has(member.member_assignment)?,
            modern: None,
        })
    });
    Ok(Group {
        kind: Kind::Classic,
        state: found.group_state.to_owned(),
        assignor: found.protocol_data.to_owned(),
        coordinator: coordinator.clone(),
        epochs: None,
        members: members.collect::<Result<_>>()?,
    })
}

/// Describes a share group. Returns `None` for any other group.
pub(super) fn share(
    conn: &mut Conn,
    coordinator: &Coordinator,
    group: &str,
) -> Result<Option<Group>> {
    if conn.version::<ShareGroupDescribeRequest<'_>>().is_err() {
        return Ok(None);
    }
    let names = [group];
    let request = ShareGroupDescribeRequest { group_ids: (&names).into(), ..Default::default() };
    let response: ShareGroupDescribeResponse<'_> = conn.call(&request)?;
    let found = response.groups.first().context(SILENCE)?;
    if NO_SUCH.contains(&ErrorCode(found.error_code)) {
        return Ok(None);
    }
    check_code(found.error_code, found.error_message)?;
    let members = found.members.iter().map(|member| {
        let mut has = Vec::new();
        for topic in &member.assignment.topic_partitions {
            has.extend(topic.partitions.iter().map(|id| TopicPartition::new(topic.topic_name, id)));
        }
        has.sort();
        Member {
            id: member.member_id.to_owned(),
            instance: None,
            client: member.client_id.to_owned(),
            host: member.client_host.to_owned(),
            modern: Some(MemberTarget { epoch: member.member_epoch, target: has.clone() }),
            has,
        }
    });
    Ok(Some(Group {
        kind: Kind::Share,
        state: found.group_state.to_owned(),
        assignor: found.assignor_name.to_owned(),
        coordinator: coordinator.clone(),
        epochs: Some((found.group_epoch, found.assignment_epoch)),
        members: members.collect(),
    }))
}

/// Describes a streams group. Returns `None` for any other group.
pub(super) fn streams(
    conn: &mut Conn,
    coordinator: &Coordinator,
    group: &str,
) -> Result<Option<Group>> {
    if conn.version::<StreamsGroupDescribeRequest<'_>>().is_err() {
        return Ok(None);
    }
    let names = [group];
    let request = StreamsGroupDescribeRequest { group_ids: (&names).into(), ..Default::default() };
    let response: StreamsGroupDescribeResponse<'_> = conn.call(&request)?;
    let found = response.groups.first().context(SILENCE)?;
    if NO_SUCH.contains(&ErrorCode(found.error_code)) {
        return Ok(None);
    }
    check_code(found.error_code, found.error_message)?;
    let parts = found.topology.and_then(|it| it.subtopologies).unwrap_or_default().to_vec();
    let members = found.members.iter().map(|member| Member {
        id: member.member_id.to_owned(),
        instance: member.instance_id.map(str::to_owned),
        client: member.client_id.to_owned(),
        host: member.client_host.to_owned(),
        has: inputs_of(&parts, &member.assignment.active_tasks),
        modern: Some(MemberTarget {
            epoch: member.member_epoch,
            target: inputs_of(&parts, &member.target_assignment.active_tasks),
        }),
    });
    Ok(Some(Group {
        kind: Kind::Streams,
        state: found.group_state.to_owned(),
        // Version 0 does not name the assignor, and its brokers have no other.
        assignor: found.assignor_name.unwrap_or("sticky").to_owned(),
        coordinator: coordinator.clone(),
        epochs: Some((found.group_epoch, found.assignment_epoch)),
        members: members.collect(),
    }))
}

/// The partitions that these tasks read.
fn inputs_of<'a>(parts: &[Subtopology<'a>], tasks: &List<'a, TaskIds<'a>>) -> Vec<TopicPartition> {
    let mut inputs = Vec::new();
    for tasks in tasks {
        for part in parts.iter().filter(|part| part.subtopology_id == tasks.subtopology_id) {
            let repartitioned = part.repartition_source_topics.iter().map(|topic| topic.name);
            for topic in part.source_topics.iter().chain(repartitioned) {
                inputs.extend(tasks.partitions.iter().map(|id| TopicPartition::new(topic, id)));
            }
        }
    }
    inputs.sort();
    inputs
}

pub(super) fn partitions_of(assignment: &Assignment<'_>) -> Vec<TopicPartition> {
    let topics = assignment.topic_partitions.iter();
    let mut partitions: Vec<_> = topics
        .flat_map(|topic| {
            let partitions = topic.partitions.to_vec().into_iter();
            partitions.map(move |id| TopicPartition::new(topic.topic_name, id))
        })
        .collect();
    partitions.sort();
    partitions
}

/// The group is of another type, or the cluster has that type switched off.
const NO_SUCH: [ErrorCode; 2] = [ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::UNSUPPORTED_VERSION];
