//! AddOffsetsToTxn (25), v0–4: a transaction is about to commit offsets of a group.
//!
//! v2 PRODUCER_FENCED · v3 flexible · v4 TRANSACTION_ABORTABLE (KIP-890)
//!
//! v1 changes only when throttling happens.

use crate::schema::wire;

wire! {
    /// The transaction, and the group whose offsets it will commit.
    request AddOffsetsToTxnRequest<'a> 25, 0..=4, flexible 3 {
        transactional_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        group_id: &'a str,
    }

    /// Whether the group was added to the transaction.
    response AddOffsetsToTxnResponse 25, 0..=4, flexible 3 {
        throttle_time_ms: i32,
        error_code: i16,
    }
}
