//! Calls to core 0 that carry other nodes' requests to this node's replica of the metadata log.

use std::sync::Arc;
use std::time::Duration;

use config::listener::HostPort;
use engine::buf::Slice;
use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::EpochEnd;
use replication::controller::admit::Applicant;
use replication::quorum::{
    Answer, Known, ReplicaKey, Request, SnapshotId, VoterChange, VoterEndpoint,
};
use smallvec::SmallVec;
use wire::error_code::ErrorCode;

use super::Failure;

/// Requests the id of the active controller, as far as this node knows it.
pub(crate) struct GetQuorumLeader;

/// Reads the metadata log for a fetching replica, and records that replica's progress.
#[derive(Clone)]
pub(crate) struct ReadMetadataLog {
    /// The fetching replica; `None` for a client that only reads.
    pub(crate) replica: Option<ReplicaKey>,
    /// The quorum's epoch as the replica knows it.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) from: Offset,
    /// The epoch of the record before `from`; 0 for none.
    pub(crate) last_epoch: LeaderEpoch,
    /// The byte limit, which the first batch may exceed.
    pub(crate) max_bytes: usize,
    /// The listener that received the request.
    pub(crate) listener: Arc<str>,
}

/// The state of the metadata log, and what was read of it.
pub(crate) struct MetadataLogRead {
    /// The log's change counter at the time of this read; see [`AwaitMetadataLog`].
    pub(crate) turn: u64,
    pub(crate) leader: KnownLeader,
    /// The high watermark; `None` until the leader's first record of this epoch is committed.
    pub(crate) high_watermark: Option<Offset>,
    pub(crate) log_start: Offset,
    pub(crate) found: Result<MetadataFound, ErrorCode>,
}

/// What a fetch of the metadata log returns.
pub(crate) enum MetadataFound {
    /// Batches from the fetch offset on; empty if the replica has caught up.
    Records(SmallVec<[Slice; 4]>),
    /// The replica's log diverges from this one, and must be truncated to this point.
    Diverging(EpochEnd),
    /// The requested offset is only available in this snapshot.
    Snapshot(SnapshotId),
}

/// The leader of the metadata log, and its endpoint on the listener that received the request.
#[derive(Clone, Debug)]
pub(crate) struct KnownLeader {
    pub(crate) known: Known,
    pub(crate) endpoint: Option<(Arc<str>, u16)>,
}

/// Waits until the metadata log's change counter has passed this value.
pub(crate) struct AwaitMetadataLog(pub(crate) u64);

/// Reads a part of a snapshot of the metadata.
pub(crate) struct ReadSnapshot {
    /// The fetching replica; `None` for a client that only reads.
    pub(crate) replica: Option<ReplicaKey>,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) id: SnapshotId,
    pub(crate) position: u64,
    pub(crate) max_bytes: usize,
    /// The listener that received the request.
    pub(crate) listener: Arc<str>,
}

/// Part of a snapshot.
pub(crate) struct SnapshotRead {
    pub(crate) leader: KnownLeader,
    /// The snapshot's total size, and its bytes from the requested position on.
    pub(crate) found: Result<(u64, Vec<u8>), ErrorCode>,
}

/// The quorum's leader, if known.
pub(crate) type Leader = Option<BrokerId>;

/// Requests the quorum's leader, its epoch, and its endpoint on this listener.
pub(crate) struct DescribeLeader {
    pub(crate) listener: Arc<str>,
}

/// Changes the set of voters; served by the quorum's leader.
pub(crate) struct ChangeVoters {
    pub(crate) change: VoterChange,
    /// How long to wait for the commit; `None` to return once the change is appended.
    pub(crate) timeout: Option<Duration>,
}

/// The result of a voter change, with Kafka's error code and a message on failure.
pub(crate) type VotersChanged = Result<(), Failure>;

/// Requests the controllers' addresses, for a node that wants to join.
pub(crate) struct ListControllers;

/// The addresses, with the active controller's first. Fails if the cluster takes no other nodes.
pub(crate) type ListedControllers = Result<Vec<HostPort>, Failure>;

/// Admits a node, and returns its id; served by the active controller.
pub(crate) struct AdmitNode(pub(crate) Applicant);

/// The id of a node that was admitted.
pub(crate) type NodeAdmitted = Result<BrokerId, Failure>;

/// Reports a Vote or BeginQuorumEpoch that came from another cluster.
pub(crate) struct ForeignRequest {
    pub(crate) cluster_id: String,
    /// Whether it is from a leader and names the receiver's directory. Then that cluster runs, and had a
    /// voter at this address.
    pub(crate) names_directory: bool,
}

/// A quorum request from another voter to this one.
pub(crate) struct VoterRequest {
    pub(crate) request: Request,
    /// Where the sender of a BeginQuorumEpoch listens; empty before version 1.
    pub(crate) leader_endpoints: Vec<VoterEndpoint>,
    /// The listener that received the request.
    pub(crate) listener: Arc<str>,
}

/// This voter's response, its error code, and the known leader. `None` while the node starts or
/// stops, or if its vote cannot be written.
pub(crate) type VoterResponse = Option<(Answer, ErrorCode, KnownLeader)>;
