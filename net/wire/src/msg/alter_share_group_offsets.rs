//! AlterShareGroupOffsets (91), v0: resets the start offsets of an empty share group.

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The new start offsets.
    request AlterShareGroupOffsetsRequest<'a> 91, 0..=0, flexible 0 {
        group_id: &'a str,
        topics: List<'a, AlterShareGroupOffsetsRequestTopic<'a>>,
    }

    /// One topic of the request.
    struct AlterShareGroupOffsetsRequestTopic<'a> {
        topic_name: &'a str,
        partitions: List<'a, AlterShareGroupOffsetsRequestPartition>,
    }

    /// One partition of the request.
    struct AlterShareGroupOffsetsRequestPartition {
        partition_index: i32,
        start_offset: i64,
    }

    /// The result for each partition.
    response AlterShareGroupOffsetsResponse<'a> 91, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
        responses: List<'a, AlterShareGroupOffsetsResponseTopic<'a>>,
    }

    /// The result for one topic.
    struct AlterShareGroupOffsetsResponseTopic<'a> {
        topic_name: &'a str,
        topic_id: Uuid,
        partitions: List<'a, AlterShareGroupOffsetsResponsePartition<'a>>,
    }

    /// The result for one partition.
    struct AlterShareGroupOffsetsResponsePartition<'a> {
        partition_index: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
    }
}
