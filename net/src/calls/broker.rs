//! What core 0 has every core do for the broker, and what they tell it: partitions that open, change
//! and go, and the log directories that hold them.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::Config;
use engine::ids::{CoreId, PartitionId};
use engine::log::dir::{CheckpointOffsets, TopicPartition};
use replication::cores::PartitionKey;
use replication::image::{Delta, Image, Topic};
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;

/// The metadata that a core works with; swapped whole.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(crate) image: Arc<Image>,
    /// The node's configuration with the dynamic keys of the image.
    pub(crate) config: Config,
}

/// Where a partition lives on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Home {
    /// The core that owns it.
    pub(crate) core: CoreId,
    /// Where its files are.
    pub(crate) holder: Holder,
}

/// What holds a partition's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    /// A log directory: its index in `log.dirs`.
    Dir(usize),
    /// The log directory of this id, which `log.dirs` does not have now.
    Missing(Uuid),
}

/// From one state of the metadata to the next.
pub(crate) struct Change {
    pub(crate) published: Published,
    pub(crate) delta: Delta,
    /// Partitions that are new on this node, and where they go.
    pub(crate) placed: Vec<(PartitionKey, Home)>,
    /// Partitions that go on without a replica on this node.
    pub(crate) left: Vec<(Arc<Topic>, PartitionId)>,
}

/// Opens the partitions that a change adds, before anyone sees them.
pub(crate) struct OpenPartitions(pub(crate) Arc<Change>);

/// What opening them led to on one core.
#[derive(Debug, Default)]
pub(crate) struct Opened {
    /// Partitions that could not be opened.
    pub(crate) offline: Vec<PartitionKey>,
    /// Whether the controller takes a log for complete that may not be, while other replicas exist.
    pub(crate) has_incomplete_log: bool,
}

/// Why a replica cannot do its whole job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Impairment {
    /// Its log has failed, or could not be opened.
    Offline,
    /// It is damaged or cannot append, and is better than no leader at all.
    Degraded,
    /// It has lost committed records from its end.
    Short,
}

/// To core 0: all impaired replicas of one core.
pub(crate) struct ReportImpaired {
    pub(crate) core: CoreId,
    pub(crate) impaired: Vec<(PartitionKey, Impairment)>,
}

/// Requests the ends of these logs, of partitions without a leader.
pub(crate) struct GatherLogEnds(pub(crate) Vec<PartitionKey>);

/// To core 0: partitions whose log directory is gone. The response has the index of a new one for each.
pub(crate) struct ChooseNewDirectories(pub(crate) Vec<PartitionKey>);

/// See [`ChooseNewDirectories`].
pub(crate) type Placed = Vec<(PartitionKey, usize)>;

/// Puts a change into effect.
pub(crate) struct ApplyChange(pub(crate) Arc<Change>);

/// Has partitions go from the disk that a change deletes or takes from this node, once every core has it.
pub(crate) struct DeletePartitions(pub(crate) Arc<Change>);

/// Gives up a log directory that has failed.
#[derive(Clone, Debug)]
pub(crate) struct FailDirectory {
    /// Its index in `log.dirs`.
    pub(crate) dir: usize,
    pub(crate) reason: Arc<str>,
}

/// Moves partitions to other log directories: the index of the directory that each is to go to.
pub(crate) struct MovePartitions(pub(crate) Vec<(PartitionKey, usize)>);

/// What became of each partition to be moved, in their order.
pub(crate) type MovesBegun = Vec<Result<(), ErrorCode>>;

/// To core 0: a partition is in another log directory now. Answers true once the controller knows.
pub(crate) struct PartitionMoved {
    pub(crate) key: PartitionKey,
    /// Index of the directory.
    pub(crate) dir: usize,
}

/// To core 0: topic, partition and index of the directory that it is to go to, should it come to
/// this node.
pub(crate) struct PreferDirectories(pub(crate) Vec<(String, i32, usize)>);

/// Asks a core for the positions of its logs, for the files that all cores share.
pub(crate) struct GatherPositions {
    /// Every log is closed: the core also writes its last checkpoint.
    pub(crate) last: bool,
}

/// For each log directory what the core's logs say, or why its last checkpoint could not be written.
pub(crate) type PositionsByDir = Vec<Result<DirPositions, String>>;

/// Facts about the logs of one directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DirPositions {
    pub(crate) positions: BTreeMap<TopicPartition, CheckpointOffsets>,
    /// Some log there could not be opened: what it holds is not known to be whole.
    pub(crate) unopened: bool,
    /// The directory has failed: it stays as it is.
    pub(crate) failed: bool,
}

/// Asks a core how many bytes its partitions have moved.
pub(crate) struct MeasureLoads;

/// Bytes written and read by partition, since it was opened.
pub(crate) type Loads = Vec<(PartitionKey, u64)>;
