//! Steps of replication that no client can see. A node reports them with [`engine::rt::Rt::report`], so that the
//! simulator finds a broken rule when it is broken, and not only when a later crash loses data.

use engine::ids::{BrokerId, LeaderEpoch, Offset};

use crate::cores::PartitionKey;
use crate::image::Image;
use crate::quorum::{Known, SnapshotId};

/// Something that the reporting node has just done.
#[derive(Clone, Debug)]
pub enum Fact {
    /// The node sent its vote in an election of the metadata quorum. A candidate votes for itself.
    Voted {
        /// Epoch of the election.
        epoch: LeaderEpoch,
        /// The controller that got the vote.
        candidate: BrokerId,
    },
    /// The node appended to the metadata log as the leader of this epoch.
    LedQuorum(LeaderEpoch),
    /// The node has the metadata log on disk up to this offset.
    SyncedMetadata(Offset),
    /// The node leads the metadata quorum, and has committed the log up to `end`.
    Committed {
        /// The new high watermark.
        end: Offset,
        /// The last set of voters in the node's log.
        voters: Vec<BrokerId>,
    },
    /// The node's controller reported a change as done.
    Acknowledged {
        /// The epoch in which it was decided.
        epoch: LeaderEpoch,
        /// End of the records that it rests on.
        end: Offset,
    },
    /// The node responded to a Fetch of the metadata log.
    ServedMetadata(MetadataFetch),
    /// The node applied committed metadata, and has this image now.
    Applied(Image),
    /// All cores of the broker answer clients from this image now.
    Published(Image),
    /// The broker deletes its replica of a partition, or sets it aside.
    Removed {
        /// Name of the topic. A directory that belongs to no topic is known by no id.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// The node follows a partition and is about to fetch.
    Synced {
        /// The partition.
        partition: PartitionKey,
        /// End of the records on the node's disk.
        end: Offset,
    },
}

/// A Fetch of the metadata log with its response, as far as Kafka's nodes check it.
#[derive(Clone, Debug)]
pub struct MetadataFetch {
    /// The node that fetched, if it said so.
    pub replica: Option<BrokerId>,
    /// The epoch of its last record, and the end of its log.
    pub position: (LeaderEpoch, Offset),
    /// Whether the response has no error code.
    pub is_success: bool,
    /// The epoch and the leader that the response names.
    pub known: Known,
    /// Whether it has that leader's address.
    pub has_address: bool,
    /// None for -1.
    pub high_watermark: Option<Offset>,
    /// The snapshot that the replica is told to fetch.
    pub snapshot: Option<SnapshotId>,
}
