//! Calls about transactions. A transactional id belongs to one partition of `__transaction_state`
//! (`shard`), and the core that owns that partition runs its coordinator.

use coordinator::group::CommitRequest;
use coordinator::host::TxnEnd;
use coordinator::txn::{Producer, Protocol, TransactionListing, TxnState};
use engine::ids::{PartitionId, ProducerEpoch, ProducerId};
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::record::transaction::TransactionLogValue;

/// InitProducerId: a producer takes over a transactional id, or bumps its epoch.
pub struct InitTxnProducer {
    pub shard: i32,
    pub id: String,
    pub timeout_ms: i32,
    /// The producer's current id and epoch; [`Producer::NONE`] for a new producer.
    pub current: Producer,
}

/// The producer id and epoch to use from now on.
pub type TxnProducer = Result<Producer, ErrorCode>;

/// AddPartitionsToTxn: adds partitions to a transaction, or verifies that they are in it.
pub struct AddToTxn {
    pub shard: i32,
    pub id: String,
    pub producer: Producer,
    pub protocol: Protocol,
    /// Only verify that the partitions are in the transaction.
    pub verify_only: bool,
    /// Topic and partition.
    pub partitions: Vec<(String, i32)>,
}

/// The result for each partition in request order, or one error for all.
pub type AddedToTxn = Result<Vec<Result<(), ErrorCode>>, ErrorCode>;

/// A producer ends its transaction.
pub struct EndTxn {
    pub shard: i32,
    pub id: String,
    pub producer: Producer,
    pub commit: bool,
    pub protocol: Protocol,
}

/// TxnOffsetCommit: offsets that a group commits as part of a transaction.
pub struct CommitTxnOffsets {
    /// The group's partition of `__consumer_offsets`.
    pub shard: i32,
    pub request: CommitRequest,
    pub txn: Box<ProducingTxn>,
    pub producer: Producer,
}

/// The transaction that a request writes to.
#[derive(Clone, Debug)]
pub struct ProducingTxn {
    pub id: String,
    pub protocol: Protocol,
    /// Whether the client's request version supports the error TRANSACTION_ABORTABLE.
    pub knows_abortable: bool,
}

/// Describes transactional ids, given as (shard, id).
pub struct DescribeTxns(pub Vec<(i32, String)>);

/// The description of each requested transactional id.
pub type TxnDescriptions = Vec<Result<TxnDescription, ErrorCode>>;

/// A transactional id and its newest transaction.
pub struct TxnDescription {
    pub state: TxnState,
    pub timeout_ms: i32,
    /// When the transaction began, in Unix milliseconds; −1 if there is none.
    pub start_ms: i64,
    pub producer: Producer,
    /// The partitions in which the transaction has not ended yet.
    pub partitions: Vec<(String, i32)>,
}

/// Lists the transactional ids of a core. An empty or absent filter matches all.
pub struct ListTxns {
    pub states: Vec<TxnState>,
    pub producer_ids: Vec<i64>,
    /// Only transactions open for longer than this many milliseconds; negative for all.
    pub open_for_ms: i64,
}

/// The matching transactions. An error while any shard is still loading.
pub type TxnListings = Result<Vec<TransactionListing>, ErrorCode>;

/// Writes transaction markers to partitions that one core owns.
pub struct MarkPartitions(pub Vec<MarkerPart>);

/// The transaction marker for one partition.
#[derive(Clone, Copy, Debug)]
pub struct MarkerPart {
    pub key: PartitionKey,
    pub end: TxnEnd,
}

/// The result for each marker, in request order.
pub type PartitionsMarked = Vec<Result<(), ErrorCode>>;

/// Requests the open transactions in a core's partitions.
pub struct FindOpenTransactions;

/// Appends batches to partitions of the core, in order. Returns true when all are durable.
pub struct EndTransactions(pub Vec<(PartitionKey, Vec<u8>)>);

/// A transaction that has records but no marker in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub key: PartitionKey,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The coordinator epoch of the producer's last marker; −1 without one.
    pub coordinator_epoch: i32,
}

/// The state of a transactional id as stored in `__transaction_state`.
#[derive(Clone, Debug, PartialEq)]
pub struct LoggedTransaction {
    /// The partition of `__transaction_state` that stores the state.
    pub partition: PartitionId,
    /// That partition's leader epoch, which markers carry.
    pub coordinator_epoch: i32,
    /// The transactional id.
    pub transactional_id: String,
    /// The newest record's value.
    pub value: TransactionLogValue,
    /// The schema version of the stored value.
    pub version: i16,
}
