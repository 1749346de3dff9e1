//! ReadShareGroupState (84), v0: a partition's leader loads share partitions, and fences former
//! leaders.

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The partitions, with the epochs of their leaders.
    request ReadShareGroupStateRequest<'a> 84, 0..=0, flexible 0 {
        group_id: &'a str,
        topics: List<'a, ReadStateData<'a>>,
    }

    /// One topic of the request.
    struct ReadStateData<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionData>,
    }

    /// One partition.
    struct PartitionData {
        partition: i32,
        leader_epoch: i32,
    }

    /// The stored state of each partition.
    response ReadShareGroupStateResponse<'a> 84, 0..=0, flexible 0 {
        results: List<'a, ReadStateResult<'a>>,
    }

    /// The result for one topic.
    struct ReadStateResult<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionResult<'a>>,
    }

    /// The result for one partition.
    struct PartitionResult<'a> {
        partition: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
        state_epoch: i32,
        start_offset: i64,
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
}
