//! Calls to the share groups of one core. `shard` is a group's partition of `__consumer_offsets`.

use coordinator::group::{Absent, OwnedPartitions, ShareDescription, ShareHeartbeat};
use wire::error_code::ErrorCode;

use super::Failure;

/// ShareGroupHeartbeat: a member reports its subscription.
pub(crate) struct ShareGroupBeat {
    pub(crate) shard: i32,
    /// Boxed, or every message between cores would be as large as this struct.
    pub(crate) beat: Box<ShareHeartbeat>,
}

/// Describes share groups, given as (shard, group id).
pub(crate) struct DescribeShareGroups(pub(crate) Vec<(i32, String)>);

/// The description of each requested share group.
pub(crate) type ShareGroupDescriptions = Vec<Result<Result<ShareDescription, Absent>, ErrorCode>>;

/// Lists the partitions for which share groups have state. Groups are given as (shard, group id).
pub(crate) struct ListSharePartitions(pub(crate) Vec<(i32, String)>);

/// The partitions of each requested group.
pub(crate) type SharePartitionLists = Vec<Result<OwnedPartitions, ErrorCode>>;

/// Changes the state of an empty share group.
pub(crate) struct ChangeShareOffsets {
    pub(crate) shard: i32,
    pub(crate) group: String,
    pub(crate) change: OffsetsChange,
}

pub(crate) enum OffsetsChange {
    /// AlterShareGroupOffsets: topic, partition and start offset.
    Alter(Vec<(String, i32, i64)>),
    /// DeleteShareGroupOffsets: topics.
    Delete(Vec<String>),
}

/// The failure, if any, of each item of the change; or one error for the whole request.
pub(crate) type ShareOffsetsChanged = Result<Vec<Option<Failure>>, Failure>;
