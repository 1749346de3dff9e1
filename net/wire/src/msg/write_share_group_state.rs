//! WriteShareGroupState (85), v0–1: a partition's leader stores changes of share partitions.
//!
//! v1 the number of finished records, from which the lag is computed

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The changed ranges of each partition.
    request WriteShareGroupStateRequest<'a> 85, 0..=1, flexible 0 {
        group_id: &'a str,
        topics: List<'a, WriteStateData<'a>>,
    }

    /// One topic of the request.
    struct WriteStateData<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionData<'a>>,
    }

    /// One partition.
    struct PartitionData<'a> {
        partition: i32,
        state_epoch: i32,
        leader_epoch: i32,
        start_offset: i64,
        delivery_complete_count: i32 [1.., ignorable] = -1,
        state_batches: List<'a, StateBatch>,
    }

    /// A range of offsets with one delivery count and state: 0 available, 2 acknowledged,
    /// 3 archiving, 4 archived.
    struct StateBatch {
        first_offset: i64,
        last_offset: i64,
        delivery_state: i8,
        delivery_count: i16,
    }

    /// The result for each partition.
    response WriteShareGroupStateResponse<'a> 85, 0..=1, flexible 0 {
        results: List<'a, WriteStateResult<'a>>,
    }

    /// The result for one topic.
    struct WriteStateResult<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionResult<'a>>,
    }

    /// The result for one partition.
    struct PartitionResult<'a> {
        partition: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
    }
}
