//! ShareFetch (78), v1–2: acknowledges records of a share group, and acquires more.
//!
//! v2 acquire modes and renewal of locks

use crate::list::List;
use crate::primitives::{Records, Uuid};
use crate::schema::wire;

wire! {
    hot:

    /// The next request of a share session. Epoch 0 opens the session, and −1 closes it.
    request ShareFetchRequest<'a> 78, 1..=2, flexible 0 {
        group_id: Option<&'a str> = None,
        member_id: Option<&'a str>,
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        max_records: i32,
        batch_size: i32,
        share_acquire_mode: i8 [2.., ignorable],
        is_renew_ack: bool [2..],
        topics: List<'a, FetchTopic<'a>>,
        forgotten_topics_data: List<'a, ForgottenTopic<'a>>,
    }

    /// One topic of the request.
    struct FetchTopic<'a> {
        topic_id: Uuid,
        partitions: List<'a, FetchPartition<'a>>,
    }

    /// Partitions that leave the session.
    struct ForgottenTopic<'a> {
        topic_id: Uuid,
        partitions: List<'a, i32>,
    }

    /// One partition of the request.
    struct FetchPartition<'a> {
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

    /// The records, and which offsets among them the member now holds.
    response ShareFetchResponse<'a> 78, 1..=2, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<&'a str> = None,
        acquisition_lock_timeout_ms: i32,
        responses: List<'a, ShareFetchableTopicResponse<'a>>,
        node_endpoints: List<'a, NodeEndpoint<'a>>,
    }

    /// The result for one topic.
    struct ShareFetchableTopicResponse<'a> {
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
        acknowledge_error_code: i16,
        acknowledge_error_message: Option<&'a str> = None,
        current_leader: LeaderIdAndEpoch,
        records: Records<'a>,
        acquired_records: List<'a, AcquiredRecords>,
    }

    /// The current leader, if the error says that it has changed.
    struct LeaderIdAndEpoch {
        leader_id: i32,
        leader_epoch: i32,
    }

    /// A range of offsets that the member now holds.
    struct AcquiredRecords {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }
}
