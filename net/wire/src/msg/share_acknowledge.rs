//! ShareAcknowledge (79), v1–2: acknowledges records of a share group.
//!
//! v2 renewal of locks

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    hot:

    /// The next request of a share session. Epoch −1 closes the session.
    request ShareAcknowledgeRequest<'a> 79, 1..=2, flexible 0 {
        group_id: Option<&'a str> = None,
        member_id: Option<&'a str>,
        share_session_epoch: i32,
        is_renew_ack: bool [2..],
        topics: List<'a, AcknowledgeTopic<'a>>,
    }

    /// One topic of the request.
    struct AcknowledgeTopic<'a> {
        topic_id: Uuid,
        partitions: List<'a, AcknowledgePartition<'a>>,
    }

    /// One partition of the request.
    struct AcknowledgePartition<'a> {
        partition_index: i32,
        acknowledgement_batches: List<'a, AcknowledgementBatch<'a>>,
    }

    /// A range of offsets, with one type for all or one for each: 0 gap, 1 accept, 2 release,
    /// 3 reject, 4 renew.
    struct AcknowledgementBatch<'a> {
        first_offset: i64,
        last_offset: i64,
        // An array of int8 has the encoding of bytes, which do not count as array elements.
        acknowledge_types: &'a [u8],
    }

    /// The result for each partition.
    response ShareAcknowledgeResponse<'a> 79, 1..=2, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
        acquisition_lock_timeout_ms: i32 [2.., ignorable],
        responses: List<'a, ShareAcknowledgeTopicResponse<'a>>,
        node_endpoints: List<'a, NodeEndpoint<'a>>,
    }

    /// The result for one topic.
    struct ShareAcknowledgeTopicResponse<'a> {
        topic_id: Uuid,
        partitions: List<'a, PartitionData<'a>>,
    }

    /// The address of a leader that the response names.
    struct NodeEndpoint<'a> {
        node_id: i32,
        host: &'a str,
        port: i32,
        rack: Option<&'a str> = None,
    }

    /// One partition.
    struct PartitionData<'a> {
        partition_index: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
        current_leader: LeaderIdAndEpoch,
    }

    /// The current leader, if the error says that it has changed.
    struct LeaderIdAndEpoch {
        leader_id: i32,
        leader_epoch: i32,
    }
}
