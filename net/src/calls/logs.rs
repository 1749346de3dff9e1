//! Calls that query the logs of one core, or delete records from them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset};
use engine::partition::{ActiveProducer, EpochEnd, FoundOffset, OffsetQuery, ReadBound};
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;

/// The offset lookups of one ListOffsets request.
pub(crate) struct ListOffsets(pub(crate) Vec<ListOffset>);

/// One offset lookup.
pub(crate) struct ListOffset {
    pub(crate) key: PartitionKey,
    /// The leader epoch that the client knows; −1 for none.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) query: OffsetQuery,
    pub(crate) up_to: ReadBound,
    /// Whether a follower may serve the lookup.
    pub(crate) from_followers: bool,
    /// How long to wait for the object store.
    pub(crate) timeout: std::time::Duration,
}

/// The result for each part, in order; none if no record matches.
pub(crate) type FoundOffsets = Vec<Result<Option<FoundOffset>, ErrorCode>>;

/// OffsetForLeaderEpoch: finds the end offsets of leader epochs.
pub(crate) struct FindEpochEnds(pub(crate) Vec<FindEpochEnd>);

/// One lookup of a leader epoch's end offset.
pub(crate) struct FindEpochEnd {
    pub(crate) key: PartitionKey,
    /// The leader epoch that the client knows; −1 for none.
    pub(crate) known: LeaderEpoch,
    /// The epoch whose end offset is requested.
    pub(crate) asked: LeaderEpoch,
}

/// The end offset of each epoch, in request order; `None` if it is unknown.
pub(crate) type EpochEnds = Vec<Result<Option<EpochEnd>, ErrorCode>>;

/// DescribeProducers: lists the active producers of these partitions.
pub(crate) struct ListProducers(pub(crate) Vec<PartitionKey>);

/// The producers of each partition, in request order.
pub(crate) type Producers = Vec<Result<Vec<ActiveProducer>, ErrorCode>>;

/// DeleteRecords: partitions and their requested log start offsets.
pub(crate) struct DeleteRecords {
    pub(crate) parts: Vec<(PartitionKey, Offset)>,
    /// How long to wait for the followers to reach the new log start offset.
    pub(crate) timeout: Duration,
}

/// The new log start offsets, in request order.
pub(crate) type NewStarts = Vec<Result<Offset, ErrorCode>>;

/// Lists the replicas in the log directories: all, or only those in `only`.
#[derive(Clone)]
pub(crate) struct DescribeLogDirs {
    pub(crate) only: Option<Arc<BTreeSet<PartitionKey>>>,
    pub(crate) with_damage: bool,
}

/// Partitions to scrub. For those marked `true`, the damaged records are discarded instead.
pub(crate) struct ScrubPartitions(pub(crate) Vec<(PartitionKey, bool)>);

/// The outcome for each partition, in order.
pub(crate) type ScrubsQueued = Vec<ErrorCode>;

/// The scrub status and damaged offsets of one replica.
#[derive(Debug, Default)]
pub(crate) struct DamageReport {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) is_busy: bool,
    pub(crate) repairs: u32,
    pub(crate) damaged: Vec<Range<Offset>>,
    pub(crate) error: Option<String>,
}

/// The replicas that one core has in the log directories.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    pub(crate) replicas: Vec<Replica>,
    /// Indices of directories that are offline.
    pub(crate) offline: Vec<usize>,
    pub(crate) damage: Vec<DamageReport>,
}

/// One replica on disk.
#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) dir: usize,
    pub(crate) size_bytes: u64,
    pub(crate) lag: i64,
    /// Whether this is a future replica, which is being moved to this directory.
    pub(crate) is_future: bool,
}
