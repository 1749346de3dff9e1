//! Calls that query the logs of one core, or delete records from them.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset};
use engine::partition::{ActiveProducer, EpochEnd, FoundOffset, OffsetQuery, ReadBound};
use lean::SortedSet;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;

/// The offset lookups of one ListOffsets request.
pub struct ListOffsets(pub Vec<ListOffset>);

/// One offset lookup.
pub struct ListOffset {
    pub key: PartitionKey,
    /// The leader epoch that the client knows; −1 for none.
    pub epoch: LeaderEpoch,
    pub query: OffsetQuery,
    pub up_to: ReadBound,
    /// Whether a follower may serve the lookup.
    pub from_followers: bool,
    /// How long to wait for the object store.
    pub timeout: std::time::Duration,
}

/// The result for each part, in order; none if no record matches.
pub type FoundOffsets = Vec<Result<Option<FoundOffset>, ErrorCode>>;

/// OffsetForLeaderEpoch: finds the end offsets of leader epochs.
pub struct FindEpochEnds(pub Vec<FindEpochEnd>);

/// One lookup of a leader epoch's end offset.
pub struct FindEpochEnd {
    pub key: PartitionKey,
    /// The leader epoch that the client knows; −1 for none.
    pub known: LeaderEpoch,
    /// The epoch whose end offset is requested.
    pub requested: LeaderEpoch,
    /// Whether the caller would truncate its replica at that offset.
    pub is_follower: bool,
}

/// The end offset of each epoch, in request order; `None` if it is unknown.
pub type EpochEnds = Vec<Result<Option<EpochEnd>, ErrorCode>>;

/// DescribeProducers: lists the active producers of these partitions.
pub struct ListProducers(pub Vec<PartitionKey>);

/// The producers of each partition, in request order.
pub type Producers = Vec<Result<Vec<ActiveProducer>, ErrorCode>>;

/// DeleteRecords: partitions and their requested log start offsets.
pub struct DeleteRecords {
    pub parts: Vec<(PartitionKey, Offset)>,
    /// How long to wait for the followers to reach the new log start offset.
    pub timeout: Duration,
}

/// The new log start offsets, in request order.
pub type NewLogStartOffsets = Vec<Result<Offset, ErrorCode>>;

/// Lists the replicas in the log directories: all, or only those in `only`.
#[derive(Clone)]
pub struct DescribeLogDirs {
    pub only: Option<Arc<SortedSet<PartitionKey>>>,
    pub with_damage: bool,
}

/// Partitions to scrub. For those marked `true`, the damaged records are discarded instead.
pub struct ScrubPartitions(pub Vec<(PartitionKey, bool)>);

/// The outcome for each partition, in order.
pub type ScrubsQueued = Vec<ErrorCode>;

/// The scrub status and damaged offsets of one replica.
#[derive(Debug, Default)]
pub struct DamageReport {
    pub topic: String,
    pub partition: i32,
    pub is_busy: bool,
    pub repairs: u32,
    pub damaged: Vec<Range<Offset>>,
    pub error: Option<String>,
}

/// The replicas that one core has in the log directories.
#[derive(Debug, Default)]
pub struct Replicas {
    pub replicas: Vec<Replica>,
    /// Indices of directories that are offline.
    pub offline: Vec<usize>,
    pub damage: Vec<DamageReport>,
}

/// One replica on disk.
#[derive(Debug)]
pub struct Replica {
    pub topic: String,
    pub partition: i32,
    pub dir: usize,
    pub size_bytes: u64,
    pub lag: i64,
    /// Whether this is a future replica, which is being moved to this directory.
    pub is_future: bool,
}
