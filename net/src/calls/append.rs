//! The call by which a broker writes to an ordinary topic.

use replication::cores::PartitionKey;

use super::Failure;

/// Appends a batch to a partition as a producer would, and waits for its commit.
pub(crate) struct AppendBatch {
    pub(crate) key: PartitionKey,
    pub(crate) batch: Vec<u8>,
}

/// The batch's first offset.
pub(crate) type BatchAppended = Result<i64, Failure>;
