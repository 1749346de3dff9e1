//! Calls to the groups of one core. A group belongs to one partition of `__consumer_offsets`
//! (`shard`), and the core that owns that partition runs its coordinator.

use coordinator::group::{
    Absent, CommitRequest, CommittedOffset, ConsumerDescription, ConsumerHeartbeat, Description,
    HeartbeatOutcome, JoinRequest, Joined, LeavingMember, Listing, SyncRequest, Synced,
};
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;

use super::Failure;

/// JoinGroup: a member joins, and waits for the other members.
pub(crate) struct JoinGroup {
    pub(crate) shard: i32,
    pub(crate) request: JoinRequest,
}

/// The new generation, or the error and the member id to use.
pub(crate) type JoinOutcome = Result<Joined, (ErrorCode, String)>;

/// SyncGroup: a member waits for its assignment.
pub(crate) struct SyncGroup {
    pub(crate) shard: i32,
    pub(crate) request: SyncRequest,
}

/// The member's assignment.
pub(crate) type SyncOutcome = Result<Synced, ErrorCode>;

/// Heartbeat of a member of a classic group.
pub(crate) struct GroupHeartbeat {
    pub(crate) shard: i32,
    pub(crate) group: String,
    pub(crate) generation: i32,
    pub(crate) member: String,
    pub(crate) instance: Option<String>,
}

/// `Ok` if the member may keep its assignment.
pub(crate) type ClassicHeartbeatOutcome = Result<(), ErrorCode>;

/// LeaveGroup: members leave a classic group.
pub(crate) struct LeaveGroup {
    pub(crate) shard: i32,
    pub(crate) group: String,
    pub(crate) leavers: Vec<LeavingMember>,
}

/// The result for each item of a request, or one error for the whole request.
pub(crate) type PartOutcomes = Result<Vec<Result<(), ErrorCode>>, ErrorCode>;

/// ConsumerGroupHeartbeat: a member reports its subscription and its current partitions.
pub(crate) struct ConsumerGroupBeat {
    pub(crate) shard: i32,
    /// Boxed, or every message between cores would be as large as this struct.
    pub(crate) beat: Box<ConsumerHeartbeat>,
}

/// The response to a ConsumerGroupHeartbeat, with the member's assignment.
pub(crate) type ConsumerGroupBeatOutcome = Result<HeartbeatOutcome, Failure>;

/// OffsetCommit: stores a group's offsets.
pub(crate) struct CommitOffsets {
    pub(crate) shard: i32,
    pub(crate) request: CommitRequest,
}

/// OffsetFetch: requests the committed offsets of groups.
pub(crate) struct FetchOffsets(pub(crate) Vec<FetchOffsetsOfGroup>);

/// One group whose offsets are requested.
pub(crate) struct FetchOffsetsOfGroup {
    pub(crate) shard: i32,
    pub(crate) group: String,
    /// The member id, if a member of a consumer group sends the request; `epoch` is its epoch.
    pub(crate) member: Option<String>,
    pub(crate) epoch: i32,
    /// The requested partitions by topic; `None` for all.
    pub(crate) topics: Option<Vec<(String, Uuid, Vec<i32>)>>,
    /// Return an error for offsets that an open transaction may still change.
    pub(crate) stable_only: bool,
}

/// The committed offsets of each requested group.
pub(crate) type OffsetsOfGroups = Vec<Result<OffsetsOfGroup, ErrorCode>>;

/// Offsets of one group.
pub(crate) enum OffsetsOfGroup {
    /// The requested offsets, in request order.
    Asked(Vec<OffsetTold>),
    /// All offsets, sorted by topic and partition.
    All(Vec<(String, i32, OffsetTold)>),
}

/// The committed offset if there is one, or the error to return instead.
pub(crate) type OffsetTold = Result<Option<CommittedOffset>, ErrorCode>;

/// OffsetDelete: deletes committed offsets of a group.
pub(crate) struct DeleteOffsets {
    pub(crate) shard: i32,
    pub(crate) group: String,
    /// Topic and partition.
    pub(crate) places: Vec<(String, i32)>,
}

/// Describes consumer groups, given as (shard, group id).
pub(crate) struct DescribeConsumerGroups(pub(crate) Vec<(i32, String)>);

/// The description of each requested consumer group.
pub(crate) type ConsumerGroupDescriptions =
    Vec<Result<Result<ConsumerDescription, Absent>, ErrorCode>>;

/// Describes groups, given as (shard, group id).
pub(crate) struct DescribeGroups(pub(crate) Vec<(i32, String)>);

/// The description of each requested group.
pub(crate) type GroupDescriptions = Vec<Result<Result<Description, Absent>, ErrorCode>>;

/// Lists all groups of a core.
pub(crate) struct ListGroups;

/// The groups, sorted by shard and id. An error while any shard is still loading.
pub(crate) type GroupListing = Result<Vec<Listing>, ErrorCode>;

/// Deletes groups, given as (shard, group id).
pub(crate) struct DeleteGroups(pub(crate) Vec<(i32, String)>);

/// The result of deleting each group.
pub(crate) type GroupsDeleted = Vec<Result<Result<(), Failure>, ErrorCode>>;
