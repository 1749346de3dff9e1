//! DescribeShareGroupOffsets (90), v0–1: the start offsets of share groups.
//!
//! v1 the lag

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The groups and their partitions; a null list of topics means all.
    request DescribeShareGroupOffsetsRequest<'a> 90, 0..=1, flexible 0 {
        groups: List<'a, DescribeShareGroupOffsetsRequestGroup<'a>>,
    }

    /// One group of the request.
    struct DescribeShareGroupOffsetsRequestGroup<'a> {
        group_id: &'a str,
        topics: Option<List<'a, DescribeShareGroupOffsetsRequestTopic<'a>>>,
    }

    /// One topic of the request.
    struct DescribeShareGroupOffsetsRequestTopic<'a> {
        topic_name: &'a str,
        partitions: List<'a, i32>,
    }

    /// The offsets of each group.
    response DescribeShareGroupOffsetsResponse<'a> 90, 0..=1, flexible 0 {
        throttle_time_ms: i32,
        groups: List<'a, DescribeShareGroupOffsetsResponseGroup<'a>>,
    }

    /// The result for one group.
    struct DescribeShareGroupOffsetsResponseGroup<'a> {
        group_id: &'a str,
        topics: List<'a, DescribeShareGroupOffsetsResponseTopic<'a>>,
        error_code: i16,
        error_message: Option<&'a str> = None,
    }

    /// The result for one topic.
    struct DescribeShareGroupOffsetsResponseTopic<'a> {
        topic_name: &'a str,
        topic_id: Uuid,
        partitions: List<'a, DescribeShareGroupOffsetsResponsePartition<'a>>,
    }

    /// The result for one partition.
    struct DescribeShareGroupOffsetsResponsePartition<'a> {
        partition_index: i32,
        start_offset: i64,
        leader_epoch: i32,
        lag: i64 [1.., ignorable] = -1,
        error_code: i16,
        error_message: Option<&'a str> = None,
    }
}
