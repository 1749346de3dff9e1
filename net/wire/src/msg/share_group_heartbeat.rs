//! ShareGroupHeartbeat (76), v1: join, stay in, or leave a share group (KIP-932).
//!
//! Null means "unchanged", in the request and in the response.

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// A member with its subscription. Epoch 0 joins, and −1 leaves.
    request ShareGroupHeartbeatRequest<'a> 76, 1..=1, flexible 0 {
        group_id: &'a str,
        member_id: &'a str,
        member_epoch: i32,
        rack_id: Option<&'a str> = None,
        subscribed_topic_names: Option<List<'a, &'a str>> = None,
    }

    /// The member's epoch and assignment.
    response ShareGroupHeartbeatResponse<'a> 76, 1..=1, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
        member_id: Option<&'a str> = None,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        assignment: Option<Assignment<'a>> = None,
    }

    /// What is assigned to a member.
    struct Assignment<'a> {
        topic_partitions: List<'a, TopicPartitions<'a>>,
    }

    /// Partitions of a topic.
    struct TopicPartitions<'a> {
        topic_id: Uuid,
        partitions: List<'a, i32>,
    }
}
