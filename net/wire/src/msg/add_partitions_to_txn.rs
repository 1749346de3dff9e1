//! AddPartitionsToTxn (24), v0–5: a transaction is about to write to partitions.
//!
//! v2 PRODUCER_FENCED · v3 flexible · v4 sent by brokers: several transactions, and verification
//! without adding (KIP-890) · v5 for producers whose epoch rises with each transaction (KIP-890)
//!
//! v1 changes only when throttling happens.

use crate::list::List;
use crate::schema::wire;

wire! {
    /// Partitions to add.
    request AddPartitionsToTxnRequest<'a> 24, 0..=5, flexible 3 {
        transactions: List<'a, AddPartitionsToTxnTransaction<'a>> [4..],
        v3_and_below_transactional_id: &'a str [..=3],
        v3_and_below_producer_id: i64 [..=3],
        v3_and_below_producer_epoch: i16 [..=3],
        v3_and_below_topics: List<'a, AddPartitionsToTxnTopic<'a>> [..=3],
    }

    /// One transaction's part of the request.
    struct AddPartitionsToTxnTransaction<'a> {
        transactional_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        /// Only verify that the transaction includes the partitions; add nothing.
        verify_only: bool,
        topics: List<'a, AddPartitionsToTxnTopic<'a>>,
    }

    /// Partitions of a topic.
    struct AddPartitionsToTxnTopic<'a> {
        name: &'a str,
        partitions: List<'a, i32>,
    }

    /// The result for each partition.
    response AddPartitionsToTxnResponse<'a> 24, 0..=5, flexible 3 {
        throttle_time_ms: i32,
        error_code: i16 [4.., ignorable],
        results_by_transaction: List<'a, AddPartitionsToTxnResult<'a>> [4..],
        results_by_topic_v3_and_below: List<'a, AddPartitionsToTxnTopicResult<'a>> [..=3],
    }

    /// One transaction's part of the response.
    struct AddPartitionsToTxnResult<'a> {
        transactional_id: &'a str,
        topic_results: List<'a, AddPartitionsToTxnTopicResult<'a>>,
    }

    /// One topic's part of the response.
    struct AddPartitionsToTxnTopicResult<'a> {
        name: &'a str,
        results_by_partition: List<'a, AddPartitionsToTxnPartitionResult>,
    }

    /// The result for one partition.
    struct AddPartitionsToTxnPartitionResult {
        partition_index: i32,
        partition_error_code: i16,
    }
}
