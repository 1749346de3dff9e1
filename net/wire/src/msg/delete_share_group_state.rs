//! DeleteShareGroupState (86), v0: the group coordinator has the share coordinator delete share
//! partitions.

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The partitions to delete.
    request DeleteShareGroupStateRequest<'a> 86, 0..=0, flexible 0 {
        group_id: &'a str,
        topics: List<'a, DeleteStateData<'a>>,
    }

    /// One topic of the request.
    struct DeleteStateData<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionData>,
    }

    /// One partition.
    struct PartitionData {
        partition: i32,
    }

    /// The result for each partition.
    response DeleteShareGroupStateResponse<'a> 86, 0..=0, flexible 0 {
        results: List<'a, DeleteStateResult<'a>>,
    }

    /// The result for one topic.
    struct DeleteStateResult<'a> {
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
