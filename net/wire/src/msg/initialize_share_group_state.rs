//! InitializeShareGroupState (83), v0: the group coordinator has the share coordinator reset share
//! partitions.

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The new start offsets.
    request InitializeShareGroupStateRequest<'a> 83, 0..=0, flexible 0 {
        group_id: &'a str,
        topics: List<'a, InitializeStateData<'a>>,
    }

    /// One topic of the request.
    struct InitializeStateData<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionData>,
    }

    /// One partition.
    struct PartitionData {
        partition: i32,
        state_epoch: i32,
        start_offset: i64,
    }

    /// The result for each partition.
    response InitializeShareGroupStateResponse<'a> 83, 0..=0, flexible 0 {
        results: List<'a, InitializeStateResult<'a>>,
    }

    /// The result for one topic.
    struct InitializeStateResult<'a> {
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
