//! JoinGroup (11), v0–9: a member joins or rejoins a classic group for its next generation.
//!
//! v1 rebalance timeout · v2 throttle time · v4 MEMBER_ID_REQUIRED for a member without an id
//! (KIP-394) · v5 static membership (KIP-345) · v6 flexible · v7 protocol type in the response
//! (KIP-559) · v8 reason (KIP-800) · v9 the group leader may be told to skip the assignment
//!
//! v3 changes only when throttling happens.

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The member that joins, with the protocols that it supports.
    request JoinGroupRequest<'a> 11, 0..=9, flexible 6 {
        group_id: &'a str,
        /// The member is removed if it sends no heartbeat for this long.
        session_timeout_ms: i32,
        /// How long a rebalance waits for the member; v0 means the session timeout.
        rebalance_timeout_ms: i32 [1.., ignorable] = -1,
        /// Empty for a new member.
        member_id: &'a str,
        /// The `group.instance.id` of a static member.
        group_instance_id: Option<&'a str> [5..] = None,
        /// `consumer`, `connect` or another.
        protocol_type: &'a str,
        /// The supported protocols, most preferred first.
        protocols: List<'a, JoinGroupRequestProtocol<'a>>,
        reason: Option<&'a str> [8.., ignorable] = None,
    }

    /// An assignment protocol that the member supports.
    struct JoinGroupRequestProtocol<'a> {
        name: &'a str,
        /// Passed on to the group leader. For the `consumer` protocol type, a subscription.
        metadata: &'a [u8],
    }

    /// The generation that the member is in.
    response JoinGroupResponse<'a> 11, 0..=9, flexible 6 {
        throttle_time_ms: i32 [2.., ignorable],
        error_code: i16,
        generation_id: i32 = -1,
        protocol_type: Option<&'a str> [7.., ignorable] = None,
        /// The protocol that the coordinator chose.
        protocol_name: Option<&'a str> [null 7..],
        /// Member id of the leader.
        leader: &'a str,
        /// Whether the group leader must skip the assignment and keep the current one.
        skip_assignment: bool [9..],
        member_id: &'a str,
        /// The group's members. Only the group leader receives them.
        members: List<'a, JoinGroupResponseMember<'a>>,
    }

    /// A member for the group leader to assign partitions to.
    struct JoinGroupResponseMember<'a> {
        member_id: &'a str,
        group_instance_id: Option<&'a str> [5.., ignorable] = None,
        /// The member's metadata for the chosen protocol.
        metadata: &'a [u8],
    }
}
