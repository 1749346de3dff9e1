//! The calls that collect a core's health and metrics for the admin port.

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
