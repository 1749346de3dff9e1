//! What other nodes ask of this one's replica of the metadata log; for core 0.

use std::sync::Arc;
use std::time::Duration;

use engine::buf::Slice;
use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::partition::EpochEnd;
use replication::quorum::{
    Answer, Known, ReplicaKey, Request, SnapshotId, VoterChange, VoterEndpoint,
};
use smallvec::SmallVec;
use wire::error_code::ErrorCode;

use super::Failure;

/// Which node's controller is in office, as far as this node knows.
pub(crate) struct GetQuorumLeader;

/// Reads the metadata log for a replica, and notes how far it is.
#[derive(Clone)]
pub(crate) struct ReadMetadataLog {
    /// None for who only reads.
    pub(crate) replica: Option<ReplicaKey>,
    /// The quorum's epoch as the replica knows it.
    pub(crate) epoch: LeaderEpoch,
    pub(crate) from: Offset,
    /// Epoch of the record before; 0 for none.
    pub(crate) last_epoch: LeaderEpoch,
    /// The first batch may be larger.
    pub(crate) max_bytes: usize,
    /// The listener by which the replica came.
    pub(crate) listener: Arc<str>,
}

/// The state of the metadata log, and what was read of it.
pub(crate) struct MetadataLogRead {
    /// Later than this the log has moved on.
    pub(crate) turn: u64,
    pub(crate) leader: KnownLeader,
    /// Unknown until the epoch's first record is committed.
    pub(crate) high_watermark: Option<Offset>,
    pub(crate) log_start: Offset,
    pub(crate) found: Result<MetadataFound, ErrorCode>,
}

/// What there is for a replica.
pub(crate) enum MetadataFound {
    /// Batches from where it asked; none if it has all.
    Records(SmallVec<[Slice; 4]>),
    /// Its log has records that this one has not: go back to where they part.
    Diverging(EpochEnd),
    /// What it wants is only in a snapshot.
    Snapshot(SnapshotId),
}

/// The leader of the metadata log, and where its listener is by which the question came.
#[derive(Clone, Debug)]
pub(crate) struct KnownLeader {
    pub(crate) known: Known,
    pub(crate) endpoint: Option<(Arc<str>, u16)>,
}

/// Waits until the metadata log has moved on since this turn.
pub(crate) struct AwaitMetadataLog(pub(crate) u64);

/// Reads a part of a snapshot of the metadata.
pub(crate) struct ReadSnapshot {
    /// None for who only reads.
    pub(crate) replica: Option<ReplicaKey>,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) id: SnapshotId,
    pub(crate) position: u64,
    pub(crate) max_bytes: usize,
    /// The listener by which the replica came.
    pub(crate) listener: Arc<str>,
}

/// Part of a snapshot.
pub(crate) struct SnapshotRead {
    pub(crate) leader: KnownLeader,
    /// Bytes of the whole snapshot, and those from the position on.
    pub(crate) found: Result<(u64, Vec<u8>), ErrorCode>,
}

/// Who leads, if known.
pub(crate) type Leader = Option<BrokerId>;

/// Asks who leads in which epoch, and where that node's listener of this name is.
pub(crate) struct DescribeLeader {
    pub(crate) listener: Arc<str>,
}

/// Changes who votes; for the node that leads.
pub(crate) struct ChangeVoters {
    pub(crate) change: VoterChange,
    /// How long to wait for the commit; none for who wants to know only that the log has it.
    pub(crate) timeout: Option<Duration>,
}

/// Why the voters stay as they are, by Kafka's code and in words.
pub(crate) type VotersChanged = Result<(), Failure>;

/// What another voter of the quorum asks of this one.
pub(crate) struct VoterRequest {
    pub(crate) request: Request,
    /// Where the sender of a BeginQuorumEpoch listens; empty before version 1.
    pub(crate) leader_endpoints: Vec<VoterEndpoint>,
    /// The listener by which it came.
    pub(crate) listener: Arc<str>,
}

/// What this voter answers, why it did not take the request, and who leads. None while the node starts or
/// stops, or when its vote cannot be written.
pub(crate) type VoterResponse = Option<(Answer, ErrorCode, KnownLeader)>;
