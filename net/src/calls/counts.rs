//! What a core counts, as the admin port asks for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::ids::Offset;
use engine::meter::Snapshot;
use replication::cores::PartitionKey;

/// Asks a core how it is.
pub(crate) struct GatherCounts {
    /// And what it has counted.
    pub(crate) counts: bool,
    /// Pairs of group and topic at most.
    pub(crate) lags_max: usize,
}

/// What a core says.
#[derive(Clone, Debug)]
pub(crate) struct CoreReport {
    /// Log directories that are offline, and why.
    pub(crate) failed_dirs: Vec<(String, Arc<str>)>,
    pub(crate) counts: Option<Box<Counts>>,
}

/// What a core has counted.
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
    /// Those whose groups could not be loaded.
    pub(crate) groups_unreadable: usize,
    pub(crate) committed: Vec<CommittedCounts>,
    /// Offsets in it.
    pub(crate) offsets: usize,
    /// Pairs of group and topic that there was no room for in `committed`.
    pub(crate) committed_omitted: usize,
}

/// A partition that is open.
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
    /// Never compacted, and due to be.
    pub(crate) uncompacted_bytes: u64,
    /// This broker leads it.
    pub(crate) leads: bool,
    /// As its leader: fewer replicas are in sync than `min.insync.replicas`, and than there are.
    pub(crate) under_min_isr: bool,
    pub(crate) under_replicated: bool,
    /// It has stopped after a failure.
    pub(crate) failed: bool,
    /// It is damaged, and compacted no more.
    pub(crate) uncleanable: bool,
}

/// What a group has committed of a topic.
#[derive(Clone, Debug)]
pub(crate) struct CommittedCounts {
    pub(crate) group: String,
    pub(crate) topic: String,
    /// Partition and offset.
    pub(crate) offsets: Vec<(i32, i64)>,
}
