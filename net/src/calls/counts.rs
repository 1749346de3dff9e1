//! The calls that collect a core's health and metrics for the admin port and the history.

use std::time::Duration;

use admin::counts::CommittedCounts;
use engine::ids::Offset;
use replication::cores::PartitionKey;

/// Requests a core's health report.
pub(crate) struct GatherCounts {
    /// Whether to include the counters.
    pub(crate) counts: bool,
    /// Maximum number of (group, topic) pairs whose offsets are reported.
    pub(crate) lags_max: usize,
}

/// Requests the header of the batch that a consumer at this offset reads next.
pub(crate) struct ReadHeader(pub(crate) PartitionKey, pub(crate) Offset);

/// Requests a core's part of a sample of the node's history.
pub(crate) struct GatherSample;

/// A core's totals since its start.
pub(crate) struct CoreSample {
    /// Bytes from producers and to consumers, of the partitions that have any.
    pub(crate) traffic: Vec<(PartitionKey, [u64; 2])>,
    /// The upper end and the count of each histogram bucket.
    pub(crate) produce_times: Vec<(Duration, u64)>,
    pub(crate) committed: Vec<CommittedCounts>,
}

/// Requests the high watermarks of the partitions that a core leads.
pub(crate) struct GatherHighWatermarks;
