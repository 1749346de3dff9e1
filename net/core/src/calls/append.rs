//! The call by which a broker writes to an ordinary topic.

use replication::cores::PartitionKey;

use super::Failure;

/// Appends a batch to a partition as a producer would, and waits for its commit.
pub struct AppendBatch {
    pub key: PartitionKey,
    pub batch: Vec<u8>,
}

/// The batch's first offset.
pub type BatchAppended = Result<i64, Failure>;
