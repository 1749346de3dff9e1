//! The call that appends dead letters.

use replication::cores::PartitionKey;

use super::Failure;

/// Appends a batch to a partition of a dead-letter topic, and waits for its commit.
pub(crate) struct AppendDeadLetters {
    pub(crate) key: PartitionKey,
    pub(crate) batch: Vec<u8>,
}

pub(crate) type DeadLettersAppended = Result<(), Failure>;
