//! The call that collects a core's health and metrics for the admin port.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::ids::Offset;
use engine::meter::Snapshot;
use replication::cores::PartitionKey;

/// Requests a core's health report.
pub(crate) struct GatherCounts {
    /// Whether to include the counters.
    pub(crate) counts: bool,
    /// Maximum number of (group, topic) pairs whose offsets are reported.
    pub(crate) lags_max: usize,
}

/// A core's response to [`GatherCounts`].
#[derive(Clone, Debug)]
pub(crate) struct CoreReport {
    /// Log directories that are offline, and why.
    pub(crate) failed_dirs: Vec<(String, Arc<str>)>,
    pub(crate) counts: Option<Box<Counts>>,
}

/// A snapshot of a core's metrics.
#[derive(Clone, Debug)]
pub(crate) struct Counts {
    pub(crate) net: Snapshot,
    pub(crate) replication: Snapshot,
    pub(crate) log: Snapshot,
    pub(crate) cache: Snapshot,
    pub(crate) journal: Snapshot,
    pub(crate) core: Snapshot,
    pub(crate) group: Snapshot,
    pub(crate) transactions: Snapshot,
    /// By API.
    pub(crate) apis: Vec<(&'static str, Snapshot)>,
    /// By API and error.
    pub(crate) errors: Vec<((&'static str, &'static str), Snapshot)>,
    /// Partitions that are open.
    pub(crate) partitions: Vec<PartitionCounts>,
    /// Partitions that could not be opened.
    pub(crate) unopened: usize,
    /// Groups by kind and state.
    pub(crate) groups: BTreeMap<(&'static str, &'static str), i64>,
    /// Partitions of `__consumer_offsets` whose groups are being loaded.
    pub(crate) groups_loading: usize,
    /// Partitions of `__consumer_offsets` whose groups could not be loaded.
    pub(crate) groups_unreadable: usize,
    pub(crate) committed: Vec<CommittedCounts>,
    /// The number of offsets in `committed`.
    pub(crate) offsets: usize,
    /// The number of (group, topic) pairs left out of `committed` because of the limits.
    pub(crate) committed_omitted: usize,
}

/// The metrics of one open partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionCounts {
    pub(crate) key: PartitionKey,
    pub(crate) log_bytes: u64,
    pub(crate) log_start: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) log_end: Offset,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) records_in: u64,
    /// Bytes that are due for compaction and were never compacted.
    pub(crate) uncompacted_bytes: u64,
    /// This broker leads the partition.
    pub(crate) leads: bool,
    /// Set on the leader if the ISR is smaller than both `min.insync.replicas` and the number of
    /// replicas.
    pub(crate) under_min_isr: bool,
    pub(crate) under_replicated: bool,
    /// The log has stopped after a failure.
    pub(crate) failed: bool,
    /// The log is damaged, and is no longer compacted.
    pub(crate) uncleanable: bool,
}

/// A group's committed offsets in one topic.
#[derive(Clone, Debug)]
pub(crate) struct CommittedCounts {
    pub(crate) group: String,
    pub(crate) topic: String,
    /// Partition and offset.
    pub(crate) offsets: Vec<(i32, i64)>,
}
