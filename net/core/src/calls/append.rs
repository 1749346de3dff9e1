//! The calls by which a broker writes to an ordinary topic.

use engine::ids::LeaderEpoch;
use replication::cores::PartitionKey;

use super::Failure;

/// Appends a batch to a partition as a producer would, and waits for its commit.
pub struct AppendBatch {
    pub key: PartitionKey,
    pub batch: Vec<u8>,
}

/// The batch's first offset.
pub type BatchAppended = Result<i64, Failure>;

/// Like [`AppendBatch`], but only if the log ends at `end`. The response is false if it does not.
pub struct AppendAt {
    pub key: PartitionKey,
    /// If given, the append fails in any other leader epoch.
    pub leader_epoch: Option<LeaderEpoch>,
    pub end: i64,
    pub batch: Vec<u8>,
}
