//! DescribeTransactions (65), v0: the newest transactions of transactional ids (KIP-664).

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The transactional ids to describe.
    request DescribeTransactionsRequest<'a> 65, 0..=0, flexible 0 {
        transactional_ids: List<'a, &'a str>,
    }

    /// The transaction state of each id.
    response DescribeTransactionsResponse<'a> 65, 0..=0, flexible 0 {
        throttle_time_ms: i32,
        transaction_states: List<'a, TransactionState<'a>>,
    }

    /// One transactional id.
    struct TransactionState<'a> {
        error_code: i16,
        transactional_id: &'a str,
        transaction_state: &'a str,
        /// The time after which an open transaction is aborted.
        transaction_timeout_ms: i32,
        /// Unix ms; −1 without a transaction.
        transaction_start_time_ms: i64,
        producer_id: i64,
        producer_epoch: i16,
        /// The partitions in which the transaction has not ended yet.
        topics: List<'a, TopicData<'a>>,
    }

    /// Partitions of a topic.
    struct TopicData<'a> {
        topic: &'a str,
        partitions: List<'a, i32>,
    }
}
