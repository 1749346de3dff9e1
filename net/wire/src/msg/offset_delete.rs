//! OffsetDelete (47), v0: deletes a group's committed offsets for some partitions (KIP-496).

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The offsets to delete.
    request OffsetDeleteRequest<'a> 47, 0..=0, flexible never {
        group_id: &'a str,
        topics: List<'a, OffsetDeleteRequestTopic<'a>>,
    }

    /// Partitions of one topic.
    struct OffsetDeleteRequestTopic<'a> {
        name: &'a str,
        partitions: List<'a, OffsetDeleteRequestPartition>,
    }

    /// One partition.
    struct OffsetDeleteRequestPartition {
        partition_index: i32,
    }

    /// The result for each partition.
    response OffsetDeleteResponse<'a> 47, 0..=0, flexible never {
        error_code: i16,
        throttle_time_ms: i32 [ignorable],
        topics: List<'a, OffsetDeleteResponseTopic<'a>>,
    }

    /// The results for one topic.
    struct OffsetDeleteResponseTopic<'a> {
        name: &'a str,
        partitions: List<'a, OffsetDeleteResponsePartition>,
    }

    /// The result for one partition.
    struct OffsetDeleteResponsePartition {
        partition_index: i32,
        error_code: i16,
    }
}
