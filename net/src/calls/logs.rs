//! Questions about the logs of one core, and the deletion of records.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::{LeaderEpoch, Offset};
use engine::partition::{ActiveProducer, EpochEnd, FoundOffset, OffsetQuery, ReadBound};
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;

/// Places in the logs of one ListOffsets request.
pub(crate) struct ListOffsets(pub(crate) Vec<ListOffset>);

/// One place to find.
pub(crate) struct ListOffset {
    pub(crate) key: PartitionKey,
    /// The leader epoch that the client knows; −1 for none.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) query: OffsetQuery,
    pub(crate) up_to: ReadBound,
    /// Whether a follower may answer.
    pub(crate) from_followers: bool,
}

/// The result for each part, in order; none if no record matches.
pub(crate) type FoundOffsets = Vec<Result<Option<FoundOffset>, ErrorCode>>;

/// Ends of leader epochs.
pub(crate) struct FindEpochEnds(pub(crate) Vec<FindEpochEnd>);

/// One epoch whose end is asked for.
pub(crate) struct FindEpochEnd {
    pub(crate) key: PartitionKey,
    /// The leader epoch that the client knows; −1 for none.
    pub(crate) known: LeaderEpoch,
    /// The epoch whose end is asked for.
    pub(crate) asked: LeaderEpoch,
}

/// Where the epochs end, in the parts' order; none where that is not known.
pub(crate) type EpochEnds = Vec<Result<Option<EpochEnd>, ErrorCode>>;

/// Producers of partitions.
pub(crate) struct ListProducers(pub(crate) Vec<PartitionKey>);

/// The partitions' producers, in their order.
pub(crate) type Producers = Vec<Result<Vec<ActiveProducer>, ErrorCode>>;

/// Partitions, and the offset that each shall start at.
pub(crate) struct DeleteRecords {
    pub(crate) parts: Vec<(PartitionKey, Offset)>,
    /// How long to wait until the other replicas start there, too.
    pub(crate) timeout: Duration,
}

/// Where the partitions start now, in their order.
pub(crate) type NewStarts = Vec<Result<Offset, ErrorCode>>;

/// What log directories hold: of all partitions, or of these.
#[derive(Clone)]
pub(crate) struct DescribeLogDirs {
    pub(crate) only: Option<Arc<BTreeSet<PartitionKey>>>,
    pub(crate) with_damage: bool,
}

/// Partitions to scrub; those with `true` give up their damaged records instead.
pub(crate) struct ScrubPartitions(pub(crate) Vec<(PartitionKey, bool)>);

/// The outcome for each partition, in order.
pub(crate) type ScrubsQueued = Vec<ErrorCode>;

/// Scrubs and damage of one replica.
#[derive(Debug, Default)]
pub(crate) struct DamageReport {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) is_busy: bool,
    pub(crate) repairs: u32,
    pub(crate) damaged: Vec<Range<Offset>>,
    pub(crate) error: Option<String>,
}

/// One core's part of the log directories.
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
    /// On its way here.
    pub(crate) is_future: bool,
}
