//! Calls to core 0 that carry other nodes' requests to this node's replica of the metadata log.

use std::sync::Arc;
use std::time::Duration;

use config::listener::HostPort;
use engine::buf::Slice;
use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::EpochEnd;
use replication::controller::admit::Applicant;
use replication::quorum::{
    LeaderAndEpoch, ReplicaKey, Request, Response, SnapshotId, VoterChange, VoterEndpoint,
};
use smallvec::SmallVec;
use wire::error_code::ErrorCode;

use super::Failure;

/// Requests the id of the active controller, as far as this node knows it.
pub struct GetQuorumLeader;

/// Reads the metadata log for a fetching replica, and records that replica's progress.
#[derive(Clone)]
pub struct ReadMetadataLog {
    /// The fetching replica; `None` for a client that only reads.
    pub replica: Option<ReplicaKey>,
    /// The quorum's epoch as the replica knows it.
    pub epoch: LeaderEpoch,
    pub from: Offset,
    /// The epoch of the record before `from`; 0 for none.
    pub last_epoch: LeaderEpoch,
    /// The byte limit, which the first batch may exceed.
    pub max_bytes: usize,
    /// The listener that received the request.
    pub listener: Arc<str>,
}

/// The state of the metadata log, and what was read of it.
pub struct MetadataLogRead {
    /// The log's change counter at the time of this read; see [`AwaitMetadataLog`].
    pub turn: u64,
    pub leader: KnownLeader,
    /// The high watermark; `None` until the leader's first record of this epoch is committed.
    pub high_watermark: Option<Offset>,
    pub log_start: Offset,
    pub found: Result<MetadataFound, ErrorCode>,
}

/// What a fetch of the metadata log returns.
pub enum MetadataFound {
    /// Batches from the fetch offset on; empty if the replica has caught up.
    Records(SmallVec<Slice, 4>),
    /// The replica's log diverges from the local log, and must be truncated to this point.
    Diverging(EpochEnd),
    /// The requested offset is only available in this snapshot.
    Snapshot(SnapshotId),
}

/// The leader of the metadata log, and its endpoint on the listener that received the request.
#[derive(Clone, Debug)]
pub struct KnownLeader {
    pub known: LeaderAndEpoch,
    pub endpoint: Option<(Arc<str>, u16)>,
}

/// Waits until the metadata log's change counter has passed this value.
pub struct AwaitMetadataLog(pub u64);

/// Reads a part of a snapshot of the metadata.
pub struct ReadSnapshot {
    /// The fetching replica; `None` for a client that only reads.
    pub replica: Option<ReplicaKey>,
    pub epoch: LeaderEpoch,
    pub id: SnapshotId,
    pub position: u64,
    pub max_bytes: usize,
    /// The listener that received the request.
    pub listener: Arc<str>,
}

/// Part of a snapshot.
pub struct SnapshotRead {
    pub leader: KnownLeader,
    /// The snapshot's total size, and its bytes from the requested position on.
    pub found: Result<(u64, Vec<u8>), ErrorCode>,
}

/// The quorum's leader, if known.
pub type Leader = Option<BrokerId>;

/// Requests the quorum's leader, its epoch, and its endpoint on this listener.
pub struct DescribeLeader {
    pub listener: Arc<str>,
}

/// Changes the set of voters; served by the quorum's leader.
pub struct ChangeVoters {
    pub change: VoterChange,
    /// How long to wait for the commit; `None` to return once the change is appended.
    pub timeout: Option<Duration>,
}

/// The result of a voter change, with Kafka's error code and a message on failure.
pub type VotersChanged = Result<(), Failure>;

/// Requests the controllers' addresses, for a node that wants to join.
pub struct ListControllers;

/// The addresses, with the active controller's first. Fails if the cluster takes no other nodes.
pub type ListedControllers = Result<Vec<HostPort>, Failure>;

/// Admits a node, and returns its id; served by the active controller.
pub struct AdmitNode(pub Applicant);

/// The id of a node that was admitted.
pub type NodeAdmitted = Result<BrokerId, Failure>;

/// Reports a Vote or BeginQuorumEpoch that came from another cluster.
pub struct ForeignRequest {
    pub cluster_id: String,
    /// Whether the request is from a leader and names the receiver's directory. Then that cluster runs, and had
    /// a voter at this address.
    pub names_directory: bool,
    /// Whether the sender has called a host that this node advertises. Otherwise it may only have an outdated
    /// address for one of its own nodes.
    pub is_for_own_host: bool,
}

/// A quorum request from another voter to this one.
pub struct VoterRequest {
    pub request: Request,
    /// Where the sender of a BeginQuorumEpoch listens; empty before version 1.
    pub leader_endpoints: Vec<VoterEndpoint>,
    /// The listener that received the request.
    pub listener: Arc<str>,
}

/// This voter's response, its error code, and the known leader. `None` while the node starts or
/// stops, or if its vote cannot be written.
pub type VoterResponse = Option<(Response, ErrorCode, KnownLeader)>;
