//! The calls that serve a Fetch request: reading partitions, and waiting for records.

use std::sync::Arc;

use engine::buf::Slice;
use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::{AbortedTxn, CompactionReport, EpochEnd, Offsets, ReadBound};
use replication::cores::PartitionKey;
use smallvec::SmallVec;
use wire::error_code::ErrorCode;

use super::Parts;

/// Checks or reads the partitions of a Fetch request that one core owns.
pub struct FetchCall {
    pub parts: Parts<FetchPart>,
    pub bound: ReadBound,
    pub replica: Option<FetchingReplica>,
    /// The consumer's rack, if it may be sent to the nearest replica instead of the leader.
    pub rack: Option<Arc<str>>,
    /// Whether a follower may serve the fetch.
    pub from_followers: bool,
    /// Whether another node sends this Fetch to repair its replica.
    pub is_repair: bool,
    pub step: FetchStep,
}

/// The identity that a follower sends in its Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchingReplica {
    pub id: BrokerId,
    /// The follower's broker epoch; −1 if it sent none.
    pub epoch: i64,
    /// Whether the leader still has to record the follower's offsets; false when the same request is checked
    /// again after a wait.
    pub is_news: bool,
}

/// What to do with the partitions.
#[derive(Clone)]
pub enum FetchStep {
    /// Check how many bytes are available, without reading any.
    Look,
    /// Used when one core owns all partitions of the request: check them, and read if there are enough bytes.
    LookAndRead(FetchLimits),
    /// Read up to the granted bytes from each partition.
    Read(Parts<FetchAllowance>),
}

/// A Fetch request's byte limits over all partitions.
#[derive(Clone, Copy)]
pub struct FetchLimits {
    pub min_bytes: usize,
    pub max_bytes: usize,
}

/// One partition to fetch from.
#[derive(Clone, Copy, Debug)]
pub struct FetchPart {
    pub key: PartitionKey,
    pub want: PartitionFetch,
}

/// The fields of a Fetch request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetch {
    /// The leader epoch that the client knows; −1 for none.
    pub epoch: LeaderEpoch,
    pub from: Offset,
    /// The leader epoch of the client's last record; −1 for none.
    pub last_epoch: LeaderEpoch,
    /// A follower's log start offset; −1 for a consumer.
    pub log_start: Offset,
    /// The offset up to which a follower has synced; −1 if it sent none.
    pub synced: Offset,
    pub max_bytes: usize,
}

impl PartitionFetch {
    /// What a follower's fetch tells the leader: the offset below which it has everything on disk, and its
    /// log start offset.
    pub fn progress(&self) -> (Offset, Offset) {
        let synced = if self.synced.0 < 0 { self.from } else { self.synced.min(self.from) };
        (synced, self.log_start)
    }
}

/// How many bytes may be read from one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchAllowance {
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it exceeds the limit.
    pub at_least_one: bool,
}

impl FetchAllowance {
    pub fn is_some(self) -> bool {
        self.max_bytes > 0 || self.at_least_one
    }
}

/// The result for each part, in order.
pub type FetchedParts = Parts<Result<PartitionRead, ErrorCode>>;

/// The state of a partition, and the records read from it.
#[derive(Debug, Default)]
pub struct PartitionRead {
    pub slices: SmallVec<Slice, 4>,
    /// The total size of the record slices.
    pub bytes: usize,
    /// Bytes available to read, as found by the check.
    pub available: usize,
    pub offsets: Option<Offsets>,
    pub aborted: Vec<AbortedTxn>,
    /// Where the fetcher's log diverges from this replica's log; it must truncate to there.
    pub diverging: Option<EpochEnd>,
    /// The preferred read replica: nearer to the consumer, and has the fetch offset.
    pub preferred_read_replica: Option<BrokerId>,
    pub source: Source,
    /// Set only if a lagging follower or a repair fetches from a compacted log. It is boxed because that is rare.
    pub compacted: Option<Box<CompactionReport>>,
}

/// Where the records at the fetch offset are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source {
    #[default]
    Local,
    /// The records are on their way from the object store.
    Downloading,
    /// The records have arrived from the object store.
    Downloaded,
    /// The records are only in the object store, from which a follower does not get them.
    Moved,
    /// The records are only in the object store, and cannot be read from there.
    Failed(ErrorCode),
}

impl PartitionRead {
    /// Whether to return records, rather than a diverging epoch, a preferred read replica or an error.
    pub fn is_readable(&self) -> bool {
        self.diverging.is_none()
            && self.preferred_read_replica.is_none()
            && !matches!(self.source, Source::Moved | Source::Failed(_))
    }

    /// The offset up to which a reader with this bound may read.
    pub fn end(&self, bound: ReadBound) -> Offset {
        end_of(self.offsets.as_ref().expect("the partition was checked"), bound)
    }
}

/// The one of `offsets` up to which a reader with this bound may read.
pub fn end_of(offsets: &Offsets, bound: ReadBound) -> Offset {
    match bound {
        ReadBound::LogEnd => offsets.log_end,
        ReadBound::HighWatermark => offsets.high_watermark,
        ReadBound::LastStable => offsets.last_stable,
    }
}

/// Waits for `need` more bytes over these partitions, or for a change of their state.
#[derive(Debug, PartialEq, Eq)]
pub struct FetchWait {
    pub parts: Parts<WaitPart>,
    pub bound: ReadBound,
    /// Whether this broker may be a follower of these partitions.
    pub from_followers: bool,
    pub need: usize,
}

/// One partition to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitPart {
    pub key: PartitionKey,
    /// The leader epoch that the client knows.
    pub epoch: LeaderEpoch,
    /// End of the available records.
    pub end: Offset,
    /// Whether the records at `end` are being downloaded.
    pub is_downloading: bool,
    /// How many bytes from this partition may count towards `need`.
    pub room: usize,
}
