//! Reads of one Fetch request, and waiting for something to read.

use std::sync::Arc;

use engine::buf::Slice;
use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::{AbortedTxn, EpochEnd, Offsets, ReadBound};
use replication::cores::PartitionKey;
use smallvec::SmallVec;
use wire::error_code::ErrorCode;

use super::Parts;

/// Looks at the partitions that one core owns, or reads them.
pub(crate) struct FetchCall {
    pub(crate) parts: Parts<FetchPart>,
    pub(crate) bound: ReadBound,
    pub(crate) replica: Option<FetchingReplica>,
    /// Where a consumer stands that reads from the nearest replica, which need not be the leader.
    pub(crate) rack: Option<Arc<str>>,
    /// Whether a follower may answer.
    pub(crate) from_followers: bool,
    pub(crate) step: FetchStep,
}

/// A replica that fetches, as it says of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchingReplica {
    pub(crate) id: BrokerId,
    /// Epoch of its registration; −1 if it does not say.
    pub(crate) epoch: i64,
    /// Whether its offsets are news: not when its request was looked at before.
    pub(crate) is_news: bool,
}

/// What to do with the partitions.
#[derive(Clone)]
pub(crate) enum FetchStep {
    /// Look for records without reading them.
    Look,
    /// These are all partitions of the request: see, and read if there is enough.
    LookAndRead(FetchLimits),
    /// Read this much of each.
    Read(Parts<Grant>),
}

/// Bytes that a request wants over all partitions.
#[derive(Clone, Copy)]
pub(crate) struct FetchLimits {
    pub(crate) min_bytes: usize,
    pub(crate) max_bytes: usize,
}

/// One partition to fetch from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchPart {
    pub(crate) key: PartitionKey,
    pub(crate) want: Want,
}

/// What a client wants of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Want {
    /// The leader epoch that the client knows; −1 for none.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) from: Offset,
    /// Epoch of the last record it has; −1 for none.
    pub(crate) last_epoch: LeaderEpoch,
    /// First offset of a replica's log; −1 for a consumer.
    pub(crate) log_start: Offset,
    /// What a replica has on disk; −1 if it does not say.
    pub(crate) synced: Offset,
    pub(crate) max_bytes: usize,
}

/// What may be read of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Grant {
    pub(crate) max_bytes: usize,
    /// Whether the first batch may be larger.
    pub(crate) at_least_one: bool,
}

impl Grant {
    pub(crate) fn is_some(self) -> bool {
        self.max_bytes > 0 || self.at_least_one
    }
}

/// The result for each part, in order.
pub(crate) type Fetched = Parts<Result<Found, ErrorCode>>;

/// The state of a partition, and the records read from it.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) slices: SmallVec<[Slice; 4]>,
    /// Bytes of the slices.
    pub(crate) bytes: usize,
    /// Bytes that could be read, by a look.
    pub(crate) available: usize,
    pub(crate) offsets: Option<Offsets>,
    pub(crate) aborted: Vec<AbortedTxn>,
    /// Where the reader's log leaves this one: it has to go back there.
    pub(crate) diverging: Option<EpochEnd>,
    /// A replica that is nearer to the consumer, and has what it wants.
    pub(crate) preferred_read_replica: Option<BrokerId>,
}

impl Found {
    /// Whether the reader is to have records from here.
    pub(crate) fn is_readable(&self) -> bool {
        self.diverging.is_none() && self.preferred_read_replica.is_none()
    }

    /// The end of what a reader may see.
    pub(crate) fn end(&self, bound: ReadBound) -> Offset {
        let offsets = self.offsets.as_ref().expect("the partition was looked at");
        match bound {
            ReadBound::LogEnd => offsets.log_end,
            ReadBound::HighWatermark => offsets.high_watermark,
            ReadBound::LastStable => offsets.last_stable,
        }
    }
}

/// Waits for `need` more bytes over these partitions, or for a change of their state.
pub(crate) struct FetchWait {
    pub(crate) parts: Vec<WaitPart>,
    pub(crate) bound: ReadBound,
    /// Whether this broker may follow in them.
    pub(crate) from_followers: bool,
    pub(crate) need: usize,
}

/// One partition to wait for.
#[derive(Clone, Copy)]
pub(crate) struct WaitPart {
    pub(crate) key: PartitionKey,
    /// The leader epoch that the client knows.
    pub(crate) epoch: LeaderEpoch,
    /// End of the available records.
    pub(crate) end: Offset,
    /// Bytes of it that count towards the need.
    pub(crate) room: usize,
}
