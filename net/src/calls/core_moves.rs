//! The calls that move a partition to another core. `broker::core_moves` has the protocol.

use engine::ids::CoreId;
use engine::partition::PartitionHandover;
use replication::cores::PartitionKey;
use replication::isr::Isr;

/// Numbers the attempts to move a partition, from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MoveId(pub(crate) u64);

/// From core 0 to the owner core: give the partition up.
pub(crate) struct ReleasePartition(pub(crate) MoveId, pub(crate) PartitionKey);

/// The response to [`ReleasePartition`].
pub(crate) type Release = Result<Box<Released>, Postponed>;

/// A partition that no core has at the moment.
pub(crate) struct Released {
    pub(crate) key: PartitionKey,
    /// The index of its log directory.
    pub(crate) dir: usize,
    pub(crate) partition: PartitionHandover,
    /// Its ISR, if this broker leads it and it has other replicas.
    pub(crate) isr: Option<Isr>,
    /// Whether the old core has a scrub of the directory to finish, which will miss this partition.
    pub(crate) needs_scrub: bool,
    pub(crate) share_partitions: Vec<super::share_partitions::MovedSharePartition>,
}

/// Why a partition stays on its core for now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Postponed {
    #[error("it is being opened or deleted, or the node is shutting down")]
    Changing,
    #[error("it is damaged, has failed, or is not back in sync after a restart")]
    Impaired,
    #[error(
        "it is being compacted, truncated, scrubbed, repaired or moved to another log directory"
    )]
    Occupied,
    #[error("a transaction waits for its coordinator")]
    Transaction,
    #[error("its requests or its sync did not finish in time")]
    TimedOut,
}

/// From the owner core to every core: new requests for the partition must wait.
#[derive(Clone, Copy)]
pub(crate) struct PausePartition {
    pub(crate) id: MoveId,
    pub(crate) key: PartitionKey,
    pub(crate) owner: CoreId,
    /// Whether Fetch requests wait too.
    pub(crate) includes_fetches: bool,
}

/// From core 0 to the new owner core: serve the partition.
pub(crate) struct AdoptPartition(pub(crate) Box<Released>);

/// From core 0 to every core: the move has ended, and this core owns the partition.
pub(crate) struct ResumePartition(pub(crate) MoveId, pub(crate) CoreId);

/// From core 0 to the new owner core: write the checkpoint of the directory with this index. The response says
/// whether it was written.
pub(crate) struct WriteCheckpoint(pub(crate) usize);

/// From core 0 to the old owner core: drop the partition from the checkpoint of the directory with this index.
pub(crate) struct DropCheckpointEntry(pub(crate) PartitionKey, pub(crate) usize);
