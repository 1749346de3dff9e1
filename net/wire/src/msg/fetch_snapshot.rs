//! FetchSnapshot (59), v0–1: reads a snapshot of the metadata log in chunks (KIP-630).
//!
//! v1 directory id and endpoints (KIP-853)

use crate::list::List;
use crate::primitives::{Records, Uuid};
use crate::schema::wire;

wire! {
    /// The snapshot to read, and the position to start at.
    request FetchSnapshotRequest<'a> 59, 0..=1, flexible 0 {
        /// Must match the receiver's cluster id; null skips the check.
        cluster_id: Option<&'a str> [tag 0] = None,
        replica_id: i32 = -1,
        max_bytes: i32 = i32::MAX,
        topics: List<'a, TopicSnapshot<'a>>,
    }

    /// One topic's part of the request.
    struct TopicSnapshot<'a> {
        name: &'a str,
        partitions: List<'a, PartitionSnapshot>,
    }

    /// One partition's part of the request.
    struct PartitionSnapshot {
        partition: i32,
        current_leader_epoch: i32,
        snapshot_id: SnapshotId,
        /// The byte position in the snapshot at which the chunk starts.
        position: i64,
        /// The id of the sender's metadata directory.
        replica_directory_id: Uuid [1.., tag 0, ignorable],
    }

    /// Identifies a snapshot by its end offset and epoch.
    struct SnapshotId {
        /// First offset that the snapshot does not cover.
        end_offset: i64,
        epoch: i32,
    }

    /// One chunk of the snapshot.
    response FetchSnapshotResponse<'a> 59, 0..=1, flexible 0 {
        throttle_time_ms: i32 [ignorable],
        error_code: i16,
        topics: List<'a, TopicSnapshotResult<'a>>,
        node_endpoints: List<'a, NodeEndpoint<'a>> [1.., tag 0],
    }

    /// One topic's part of the response.
    struct TopicSnapshotResult<'a> {
        name: &'a str,
        partitions: List<'a, PartitionSnapshotResult<'a>>,
    }

    /// One partition's part of the response.
    struct PartitionSnapshotResult<'a> {
        index: i32,
        error_code: i16,
        snapshot_id: SnapshotId,
        current_leader: LeaderIdAndEpoch [tag 0],
        /// The size of the whole snapshot, in bytes.
        size: i64,
        /// The byte position in the snapshot at which the chunk starts.
        position: i64,
        /// The chunk's bytes, which need not be aligned to batches.
        unaligned_records: Records<'a>,
    }

    /// The leader that the responding node knows.
    struct LeaderIdAndEpoch {
        /// −1 for unknown.
        leader_id: i32,
        leader_epoch: i32,
    }

    /// Where the leader named in the response listens.
    struct NodeEndpoint<'a> {
        node_id: i32 [1..],
        host: &'a str [1..],
        port: u16 [1..],
    }
}
