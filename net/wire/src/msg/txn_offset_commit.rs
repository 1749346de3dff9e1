//! TxnOffsetCommit (28), v0–6: offsets that take effect with a transaction.
//!
//! v2 leader epoch · v3 flexible; member id and generation (KIP-447) · v4 TRANSACTION_ABORTABLE
//! (KIP-890) · v5 the group's partition is added to the transaction implicitly (KIP-890) · v6 topic
//! ids instead of names (KIP-1319), from Kafka 4.4 on
//!
//! v1 changes only when throttling happens.

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// Offsets to keep if the transaction is committed.
    request TxnOffsetCommitRequest<'a> 28, 0..=6, flexible 3 {
        transactional_id: &'a str,
        group_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        /// −1 if the committer is not a member of the group.
        generation_id: i32 [3..] = -1,
        member_id: &'a str [3..],
        group_instance_id: Option<&'a str> [3..] = None,
        topics: List<'a, TxnOffsetCommitRequestTopic<'a>>,
    }

    /// Offsets in one topic.
    struct TxnOffsetCommitRequestTopic<'a> {
        name: &'a str [..=5, ignorable],
        topic_id: Uuid [6.., ignorable],
        partitions: List<'a, TxnOffsetCommitRequestPartition<'a>>,
    }

    /// The offset in one partition.
    struct TxnOffsetCommitRequestPartition<'a> {
        partition_index: i32,
        /// The offset of the next record to read.
        committed_offset: i64,
        /// The leader epoch of the last record read; −1 for unknown.
        committed_leader_epoch: i32 [2.., ignorable] = -1,
        /// Arbitrary text that the client stores with the offset.
        committed_metadata: Option<&'a str>,
    }

    /// The result for each partition.
    response TxnOffsetCommitResponse<'a> 28, 0..=6, flexible 3 {
        throttle_time_ms: i32,
        topics: List<'a, TxnOffsetCommitResponseTopic<'a>>,
    }

    /// The results for one topic.
    struct TxnOffsetCommitResponseTopic<'a> {
        name: &'a str [..=5, ignorable],
        topic_id: Uuid [6.., ignorable],
        partitions: List<'a, TxnOffsetCommitResponsePartition>,
    }

    /// The result for one partition.
    struct TxnOffsetCommitResponsePartition {
        partition_index: i32,
        error_code: i16,
    }
}
