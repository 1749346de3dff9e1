//! ReadShareGroupStateSummary (87), v0–1: the start offsets of share partitions. It fences nobody.
//!
//! v1 the number of finished records, from which the lag is computed

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The partitions to read.
    request ReadShareGroupStateSummaryRequest<'a> 87, 0..=1, flexible 0 {
        group_id: &'a str,
        topics: List<'a, ReadStateSummaryData<'a>>,
    }

    /// One topic of the request.
    struct ReadStateSummaryData<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionData>,
    }

    /// One partition.
    struct PartitionData {
        partition: i32,
        leader_epoch: i32,
    }

    /// The summary of each partition.
    response ReadShareGroupStateSummaryResponse<'a> 87, 0..=1, flexible 0 {
        results: List<'a, ReadStateSummaryResult<'a>>,
    }

    /// The result for one topic.
    struct ReadStateSummaryResult<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionResult<'a>>,
    }

    /// The result for one partition.
    struct PartitionResult<'a> {
        partition: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
        state_epoch: i32,
        leader_epoch: i32,
        start_offset: i64,
        delivery_complete_count: i32 [1.., ignorable] = -1,
        /// An Odradek extension, which Kafka ignores: a leader has moved the start offset since the state
        /// was initialized.
        is_moved: bool [0.., tag 1000, ignorable],
    }
}
