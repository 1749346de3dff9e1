//! ShareGroupDescribe (77), v1: share groups with their members.

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The groups to describe.
    request ShareGroupDescribeRequest<'a> 77, 1..=1, flexible 0 {
        group_ids: List<'a, &'a str>,
        include_authorized_operations: bool,
    }

    /// A description or an error for each group.
    response ShareGroupDescribeResponse<'a> 77, 1..=1, flexible 0 {
        throttle_time_ms: i32,
        groups: List<'a, DescribedGroup<'a>>,
    }

    /// One group.
    struct DescribedGroup<'a> {
        error_code: i16,
        error_message: Option<&'a str> = None,
        group_id: &'a str,
        group_state: &'a str,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: &'a str,
        members: List<'a, Member<'a>>,
        authorized_operations: i32 = i32::MIN,
    }

    /// One member.
    struct Member<'a> {
        member_id: &'a str,
        rack_id: Option<&'a str> = None,
        member_epoch: i32,
        client_id: &'a str,
        client_host: &'a str,
        subscribed_topic_names: List<'a, &'a str>,
        assignment: Assignment<'a>,
    }

    /// What is assigned to a member.
    struct Assignment<'a> {
        topic_partitions: List<'a, TopicPartitions<'a>>,
    }

    /// Partitions of a topic.
    struct TopicPartitions<'a> {
        topic_id: Uuid,
        topic_name: &'a str,
        partitions: List<'a, i32>,
    }
}
