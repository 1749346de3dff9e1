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
pub(crate) struct InitTxnProducer {
    pub(crate) shard: i32,
    pub(crate) id: String,
    pub(crate) timeout_ms: i32,
    /// The producer's current id and epoch; [`Producer::NONE`] for a new producer.
    pub(crate) current: Producer,
}

/// The producer id and epoch to use from now on.
pub(crate) type TxnProducer = Result<Producer, ErrorCode>;

/// AddPartitionsToTxn: adds partitions to a transaction, or verifies that they are in it.
pub(crate) struct AddToTxn {
    pub(crate) shard: i32,
    pub(crate) id: String,
    pub(crate) producer: Producer,
    pub(crate) protocol: Protocol,
    /// Only verify that the partitions are in the transaction.
    pub(crate) verify_only: bool,
    /// Topic and partition.
    pub(crate) partitions: Vec<(String, i32)>,
}

/// The result for each partition in request order, or one error for all.
pub(crate) type AddedToTxn = Result<Vec<Result<(), ErrorCode>>, ErrorCode>;

/// A producer ends its transaction.
pub(crate) struct EndTxn {
    pub(crate) shard: i32,
    pub(crate) id: String,
    pub(crate) producer: Producer,
    pub(crate) commit: bool,
    pub(crate) protocol: Protocol,
}

/// TxnOffsetCommit: offsets that a group commits as part of a transaction.
pub(crate) struct CommitTxnOffsets {
    /// The group's partition of `__consumer_offsets`.
    pub(crate) shard: i32,
    pub(crate) request: CommitRequest,
    pub(crate) txn: Box<ProducingTxn>,
    pub(crate) producer: Producer,
}

/// The transaction that a request writes to.
#[derive(Clone, Debug)]
pub(crate) struct ProducingTxn {
    pub(crate) id: String,
    pub(crate) protocol: Protocol,
    /// Whether the client's request version supports the error TRANSACTION_ABORTABLE.
    pub(crate) knows_abortable: bool,
}

/// Describes transactional ids, given as (shard, id).
pub(crate) struct DescribeTxns(pub(crate) Vec<(i32, String)>);

/// The description of each requested transactional id.
pub(crate) type TxnDescriptions = Vec<Result<TxnDescription, ErrorCode>>;

/// A transactional id and its newest transaction.
pub(crate) struct TxnDescription {
    pub(crate) state: TxnState,
    pub(crate) timeout_ms: i32,
    /// When the transaction began, in Unix milliseconds; −1 if there is none.
    pub(crate) start_ms: i64,
    pub(crate) producer: Producer,
    /// The partitions in which the transaction has not ended yet.
    pub(crate) partitions: Vec<(String, i32)>,
}

/// Lists the transactional ids of a core. An empty or absent filter matches all.
pub(crate) struct ListTxns {
    pub(crate) states: Vec<TxnState>,
    pub(crate) producer_ids: Vec<i64>,
    /// Only transactions open for longer than this many milliseconds; negative for all.
    pub(crate) open_for_ms: i64,
    /// A valid regular expression that the ids must match.
    pub(crate) pattern: Option<String>,
}

/// The matching transactions. An error while any shard is still loading.
pub(crate) type TxnListings = Result<Vec<TransactionListing>, ErrorCode>;

/// Writes transaction markers to partitions that one core owns.
pub(crate) struct MarkPartitions(pub(crate) Vec<MarkerPart>);

/// The transaction marker for one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MarkerPart {
    pub(crate) key: PartitionKey,
    pub(crate) end: TxnEnd,
}

/// The result for each marker, in request order.
pub(crate) type PartitionsMarked = Vec<Result<(), ErrorCode>>;

/// Requests the open transactions in a core's partitions.
pub(crate) struct FindOpenTransactions;

/// Appends batches to partitions of the core, in order. Returns true when all are durable.
pub(crate) struct EndTransactions(pub(crate) Vec<(PartitionKey, Vec<u8>)>);

/// A transaction that has records but no marker in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Open {
    pub(crate) key: PartitionKey,
    pub(crate) producer_id: ProducerId,
    pub(crate) producer_epoch: ProducerEpoch,
    /// The coordinator epoch of the producer's last marker; −1 without one.
    pub(crate) coordinator_epoch: i32,
}

/// The state of a transactional id as stored in `__transaction_state`.
#[derive(Clone, Debug, PartialEq)]
pub struct Logged {
    /// The partition of `__transaction_state` that stores it.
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
