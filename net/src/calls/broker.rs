//! Calls between core 0 and the other cores for the broker role: opening, changing and deleting
//! partitions, and managing their log directories.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Config;
use engine::ids::{CoreId, PartitionId};
use engine::log::dir::{CheckpointOffsets, TopicPartition};
use replication::cores::PartitionKey;
use replication::image::{Delta, Image, Topic};
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;

/// The metadata that a core works with; always replaced as a whole.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(crate) image: Arc<Image>,
    /// The node's configuration with the image's dynamic settings applied.
    pub(crate) config: Config,
}

/// A partition's owner core and log directory on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Home {
    /// The core that owns it.
    pub(crate) core: CoreId,
    /// Where its files are.
    pub(crate) holder: Holder,
}

/// The log directory that holds a partition's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    /// A log directory: its index in `log.dirs`.
    Dir(usize),
    /// A log directory with this id, which is currently not in `log.dirs`.
    Missing(Uuid),
}

/// The change from one metadata image to the next.
pub(crate) struct Change {
    pub(crate) published: Published,
    pub(crate) delta: Delta,
    /// Partitions that are new on this node, with their owner core and log directory.
    pub(crate) placed: Vec<(PartitionKey, Home)>,
    /// Partitions that still exist but no longer have a replica on this node.
    pub(crate) left: Vec<(Arc<Topic>, PartitionId)>,
}

/// Opens the partitions that a change adds, before clients can see them.
pub(crate) struct OpenPartitions(pub(crate) Arc<Change>);

/// The result of [`OpenPartitions`] on one core.
#[derive(Debug, Default)]
pub(crate) struct Opened {
    /// Partitions that could not be opened.
    pub(crate) offline: Vec<PartitionKey>,
    /// Whether a replicated partition's log may be incomplete although the controller considers it
    /// complete.
    pub(crate) has_incomplete_log: bool,
}

/// Why a replica cannot serve fully.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Impairment {
    /// Its log has failed, could not be opened, or must be truncated before it leads again.
    Offline,
    /// The replica is damaged or cannot append, but as a leader it is still better than none.
    Degraded,
    /// Committed records are missing from the end of the log.
    Short,
}

/// To core 0: all impaired replicas of one core.
pub(crate) struct ReportImpaired {
    pub(crate) core: CoreId,
    pub(crate) impaired: Vec<(PartitionKey, Impairment)>,
}

/// Requests the log end offsets of these leaderless partitions, for the controller's leader election.
pub(crate) struct GatherLogEnds(pub(crate) Vec<PartitionKey>);

/// To core 0: partitions whose log directory is gone. The response has the index of a new one for each.
pub(crate) struct ChooseNewDirectories(pub(crate) Vec<PartitionKey>);

/// The index of the new log directory for each partition of a [`ChooseNewDirectories`].
pub(crate) type Placed = Vec<(PartitionKey, usize)>;

/// Applies a metadata change on one core.
pub(crate) struct ApplyChange(pub(crate) Arc<Change>);

/// Deletes from disk the partitions that a change removes from this node. Sent once every core has
/// applied the change.
pub(crate) struct DeletePartitions(pub(crate) Arc<Change>);

/// Takes a failed log directory offline.
#[derive(Clone, Debug)]
pub(crate) struct FailDirectory {
    /// The directory's index in `log.dirs`.
    pub(crate) dir: usize,
    pub(crate) reason: Arc<str>,
}

/// Moves partitions to other log directories, each given by its index in `log.dirs`.
pub(crate) struct MovePartitions(pub(crate) Vec<(PartitionKey, usize)>);

/// Whether each move was started, in request order.
pub(crate) type MovesBegun = Vec<Result<(), ErrorCode>>;

/// To core 0: a partition has moved to another log directory. Returns true once the controller has
/// recorded it.
pub(crate) struct PartitionMoved {
    pub(crate) key: PartitionKey,
    /// Index of the directory.
    pub(crate) dir: usize,
}

/// To core 0: preferred directories for partitions that this node may get later, as (topic,
/// partition, directory index).
pub(crate) struct PreferDirectories(pub(crate) Vec<(String, i32, usize)>);

/// Requests the offsets of a core's logs, for the offset checkpoint files that all cores share.
pub(crate) struct GatherPositions {
    /// Set at shutdown, when all logs are closed: the core also writes its last checkpoint.
    pub(crate) last: bool,
}

/// For each log directory, the offsets of the core's logs, or why its last checkpoint could not be
/// written.
pub(crate) type PositionsByDir = Vec<Result<DirPositions, String>>;

/// The offsets and state of the logs in one directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DirPositions {
    pub(crate) positions: BTreeMap<TopicPartition, CheckpointOffsets>,
    /// A log in the directory could not be opened, so it is not known to be intact.
    pub(crate) unopened: bool,
    /// The directory has failed, so nothing is written to it.
    pub(crate) failed: bool,
}

/// Requests the traffic counters of a core's partitions.
pub(crate) struct MeasureLoads;

/// The counters of each partition.
pub(crate) type Loads = Vec<(PartitionKey, Usage)>;

/// The work for one partition since it was opened. The counters move with it between cores.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// Bytes that it appended as a leader.
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) appends: u64,
    /// The size of the log, whose growth shows what a follower appends.
    pub(crate) log_bytes: u64,
}
