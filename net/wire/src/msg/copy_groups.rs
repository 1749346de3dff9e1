//! CopyGroups, v0, Odradek's own: the broker that polls a mirror's source requests how far partitions are copied
//! from their leaders, and gives the source's groups to their coordinators.

use crate::primitives::Uuid;
use crate::schema::wire;

/// The values of [`CopiedGroup::kind`].
pub mod kind {
    /// A classic group, or one that has only offsets.
    pub const CLASSIC: i8 = 0;
    /// A group of KIP-848.
    pub const CONSUMER: i8 = 1;
    /// A group of KIP-1071.
    pub const STREAMS: i8 = 2;
    /// A group of KIP-932, whose offsets are start offsets.
    pub const SHARE: i8 = 3;
}

wire! {
    /// Repeating a request changes nothing.
    request CopyGroupsRequest 21009, 0..=0, flexible 0 {
        /// The sender, which must be the broker that polls for the mirror.
        broker_id: i32,
        mirror: String,
        groups: Vec<CopiedGroup>,
        /// The partitions whose last stable offsets are requested.
        partitions: Vec<CopiedPartition>,
        /// Requests their log end offsets instead.
        wants_log_ends: bool,
        /// The topics that have had a drill, and for which the groups' offsets were read from the source.
        drilled_topics: Vec<Uuid> [0.., tag 0],
    }

    /// A group of the source.
    struct CopiedGroup {
        group_id: String,
        /// One of [`kind`].
        kind: i8,
        offsets: Vec<CopiedOffset>,
        /// Whether this request and earlier ones together have all of the group's offsets. If so, an offset in
        /// `drilled_topics` that still dates from the drill has no counterpart in the source, and is deleted.
        is_whole: bool [0.., tag 0],
    }

    /// An offset that a group has committed in the source.
    struct CopiedOffset {
        /// The topic's id in this cluster.
        topic_id: Uuid,
        partition: i32,
        /// The partition's leader epoch in this cluster, which every change of the topic's state raises.
        current_leader_epoch: i32,
        offset: i64,
        committed_leader_epoch: i32 = -1,
        metadata: String,
    }

    /// A partition that the receiver leads in this epoch.
    struct CopiedPartition {
        topic_id: Uuid,
        partition: i32,
        current_leader_epoch: i32,
    }

    /// Sent once the groups' records are committed.
    response CopyGroupsResponse 21009, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String> [ignorable],
        /// One for each group of the request.
        groups: Vec<CopiedGroupResult>,
        /// One for each partition of the request; −1 if it is not known.
        offsets: Vec<i64>,
        /// The same offsets, or the source's high watermark where its log ends in a gap after one of them.
        beyond_gaps: Vec<i64>,
    }

    /// What became of a group.
    struct CopiedGroupResult {
        /// NON_EMPTY_GROUP if it has members here. FENCED_LEADER_EPOCH if the receiver's metadata differs.
        error_code: i16,
        error_message: Option<String> [ignorable],
    }
}
