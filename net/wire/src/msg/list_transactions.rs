//! ListTransactions (66), v0–2: the transactional ids that a broker coordinates (KIP-664).
//!
//! v1 a filter by duration (KIP-994) · v2 a filter by transactional id pattern (KIP-1152)

use crate::list::List;
use crate::schema::wire;

wire! {
    /// The filters that select transactions. An empty list matches all.
    request ListTransactionsRequest<'a> 66, 0..=2, flexible 0 {
        state_filters: List<'a, &'a str>,
        producer_id_filters: List<'a, i64>,
        /// Only transactions open for longer than this many milliseconds; negative for all.
        duration_filter: i64 [1..] = -1,
        /// A regular expression; empty or null for all.
        transactional_id_pattern: Option<&'a str> [2..] = None,
    }

    /// The transactional ids.
    response ListTransactionsResponse<'a> 66, 0..=2, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        /// The state filters in the request that are not valid states.
        unknown_state_filters: List<'a, &'a str>,
        transaction_states: List<'a, TransactionState<'a>>,
    }

    /// One transactional id.
    struct TransactionState<'a> {
        transactional_id: &'a str,
        producer_id: i64,
        transaction_state: &'a str,
    }
}
