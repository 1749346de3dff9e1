//! Calls to the groups of one core. A group belongs to one partition of `__consumer_offsets`
//! (`shard`), and the core that owns that partition runs its coordinator.

use coordinator::group::{
    CommitRequest, CommittedOffset, ConsumerDescription, ConsumerHeartbeat, DescribeGroupError,
    Description, HeartbeatOutcome, JoinRequest, JoinedGroup, LeavingMember, Listing, SyncRequest,
    SyncedAssignment,
};
use wire::error_code::ErrorCode;
use wire::msg::copy_groups::CopiedGroup;
use wire::primitives::Uuid;

use super::Failure;

/// JoinGroup: a member joins, and waits for the other members.
pub struct JoinGroup {
    pub shard: i32,
    pub request: JoinRequest,
}

/// The new generation, or the error and the member id to use.
pub type JoinOutcome = Result<JoinedGroup, (ErrorCode, String)>;

/// SyncGroup: a member waits for its assignment.
pub struct SyncGroup {
    pub shard: i32,
    pub request: SyncRequest,
}

/// The member's assignment.
pub type SyncOutcome = Result<SyncedAssignment, ErrorCode>;

/// Heartbeat of a member of a classic group.
pub struct GroupHeartbeat {
    pub shard: i32,
    pub group: String,
    pub generation: i32,
    pub member: String,
    pub instance: Option<String>,
}

/// `Ok` if the member may keep its assignment.
pub type ClassicHeartbeatOutcome = Result<(), ErrorCode>;

/// LeaveGroup: members leave a classic group.
pub struct LeaveGroup {
    pub shard: i32,
    pub group: String,
    pub leavers: Vec<LeavingMember>,
}

/// The result for each item of a request, or one error for the whole request.
pub type PartOutcomes = Result<Vec<Result<(), ErrorCode>>, ErrorCode>;

/// ConsumerGroupHeartbeat: a member reports its subscription and its current partitions.
pub struct ConsumerHeartbeatCall {
    pub shard: i32,
    /// Boxed, or every message between cores would be as large as this struct.
    pub beat: Box<ConsumerHeartbeat>,
}

/// The response to a ConsumerGroupHeartbeat, with the member's assignment.
pub type ConsumerHeartbeatOutcome = Result<HeartbeatOutcome, Failure>;

/// OffsetCommit: stores a group's offsets.
pub struct CommitOffsets {
    pub shard: i32,
    pub request: CommitRequest,
}

/// CopyGroups: a mirror's polling broker copies a group of the source.
pub struct CopyGroup {
    pub shard: i32,
    pub broker_id: i32,
    pub mirror: String,
    /// Boxed, or every message between cores would be as large as this call.
    pub group: Box<CopiedGroup>,
    /// The request's `drilled_topics`.
    pub drilled: std::sync::Arc<lean::SortedSet<wire::primitives::Uuid>>,
}

/// CopyGroups: requests the source's offsets up to which mirrored partitions with these ends lack nothing.
pub struct PassMirrorGaps(pub Vec<(replication::cores::PartitionKey, i64)>);

/// OffsetFetch: requests the committed offsets of groups.
pub struct FetchOffsets(pub Vec<FetchOffsetsOfGroup>);

/// One group whose offsets are requested.
pub struct FetchOffsetsOfGroup {
    pub shard: i32,
    pub group: String,
    /// The member id, if a member of a consumer group sends the request; `epoch` is its epoch.
    pub member: Option<String>,
    pub epoch: i32,
    /// The requested partitions by topic; `None` for all.
    pub topics: Option<Vec<(String, Uuid, Vec<i32>)>>,
    /// Return an error for offsets that an open transaction may still change.
    pub stable_only: bool,
}

/// The committed offsets of each requested group.
pub type OffsetsOfGroups = Vec<Result<OffsetsOfGroup, ErrorCode>>;

/// Offsets of one group.
pub enum OffsetsOfGroup {
    /// The requested offsets, in request order.
    Requested(Vec<OffsetResult>),
    /// All offsets, sorted by topic and partition.
    All(Vec<(String, i32, OffsetResult)>),
}

/// The committed offset if there is one, or the error to return instead.
pub type OffsetResult = Result<Option<CommittedOffset>, ErrorCode>;

/// OffsetDelete: deletes committed offsets of a group.
pub struct DeleteOffsets {
    pub shard: i32,
    pub group: String,
    /// Topic and partition.
    pub places: Vec<(String, i32)>,
}

/// Describes consumer groups, given as (shard, group id).
pub struct DescribeConsumerGroups(pub Vec<(i32, String)>);

/// The description of each requested consumer group.
pub type ConsumerGroupDescriptions =
    Vec<Result<Result<ConsumerDescription, DescribeGroupError>, ErrorCode>>;

/// Describes groups, given as (shard, group id).
pub struct DescribeGroups(pub Vec<(i32, String)>);

/// The description of each requested group.
pub type GroupDescriptions = Vec<Result<Result<Description, DescribeGroupError>, ErrorCode>>;

/// Lists all groups of a core.
pub struct ListGroups;

/// The groups, sorted by shard and id. An error while any shard is still loading.
pub type GroupListing = Result<Vec<Listing>, ErrorCode>;

/// Deletes groups, given as (shard, group id).
pub struct DeleteGroups(pub Vec<(i32, String)>);

/// The result of deleting each group.
pub type GroupsDeleted = Vec<Result<Result<(), Failure>, ErrorCode>>;
