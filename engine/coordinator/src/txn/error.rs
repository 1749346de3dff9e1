//! Errors of the transaction coordinator.

/// Why a transaction request was rejected or failed. The comment of each variant names Kafka's error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TxnError {
    /// INVALID_REQUEST (42): the request is invalid.
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// INVALID_TRANSACTION_TIMEOUT (50): the transaction timeout is outside the range that the broker allows.
    #[error(
        "the transaction timeout of {requested_ms} ms is out of range: transaction.max.timeout.ms allows 1 to {max_ms}"
    )]
    InvalidTimeout {
        /// The requested timeout.
        requested_ms: i32,
        /// `transaction.max.timeout.ms`.
        max_ms: i32,
    },
    /// INVALID_PRODUCER_ID_MAPPING (49): the transactional id is unknown, or belongs to another producer id.
    #[error("the producer id is not assigned to this transactional id")]
    InvalidProducerIdMapping,
    /// PRODUCER_FENCED (90), or INVALID_PRODUCER_EPOCH (47) for older clients: another producer has taken
    /// over the transactional id.
    #[error("a newer producer uses the transactional id")]
    ProducerFenced,
    /// CONCURRENT_TRANSACTIONS (51): another change is in flight, or the previous transaction is still
    /// ending. The client retries.
    #[error("another update of the transactional id is in progress")]
    ConcurrentTransactions,
    /// INVALID_TXN_STATE (48): the request is not valid in the transaction's current state.
    #[error("the request is not valid in the transaction's current state")]
    InvalidTxnState,
    /// TRANSACTION_ABORTABLE (120): the partition is not part of the transaction.
    #[error("the partition is not in the transaction")]
    TransactionAbortable,
    /// TRANSACTIONAL_ID_NOT_FOUND (105): the transactional id is unknown.
    #[error("no such transactional id")]
    NotFound,
    /// COORDINATOR_LOAD_IN_PROGRESS (14): the broker is fetching new producer ids.
    #[error("new producer ids are being fetched")]
    NoProducerId,
    /// COORDINATOR_NOT_AVAILABLE (15): transactions have used up their memory limit.
    #[error("transactions use all of their memory on this core")]
    OutOfMemory,
    /// COORDINATOR_NOT_AVAILABLE (15): the record cannot be written now.
    #[error("the transaction's record cannot be written now")]
    Unwritten,
    /// UNKNOWN_SERVER_ERROR (−1), as in Kafka: the record would exceed the maximum batch size.
    #[error(
        "the transaction's record of {bytes} bytes is too large: max.message.bytes of __transaction_state is {max}"
    )]
    TooLarge {
        /// The size of the record in bytes.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// NOT_COORDINATOR (16): another broker coordinates the transactional id now.
    #[error("this broker is not the coordinator of the transactional id")]
    NotCoordinator,
}
