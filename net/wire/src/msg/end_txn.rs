//! EndTxn (26), v0–5: commit or abort a transaction.
//!
//! v2 PRODUCER_FENCED · v3 flexible · v4 TRANSACTION_ABORTABLE (KIP-890) · v5 each transaction has an
//! epoch of its own, and the response brings the next one (KIP-890)
//!
//! v1 changes only when throttling happens.

use crate::schema::wire;

wire! {
    /// The transaction, and whether to commit or abort it.
    request EndTxnRequest<'a> 26, 0..=5, flexible 3 {
        transactional_id: &'a str,
        producer_id: i64,
        producer_epoch: i16,
        /// True to commit, false to abort.
        committed: bool,
    }

    /// Whether the coordinator accepted the decision.
    response EndTxnResponse 26, 0..=5, flexible 3 {
        throttle_time_ms: i32,
        error_code: i16,
        /// The producer id and epoch for the next transaction.
        producer_id: i64 [5.., ignorable] = -1,
        producer_epoch: i16 [5.., ignorable] = -1,
    }
}
