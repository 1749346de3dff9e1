//! Fetch (1), v4–18: read record batches; for consumers, followers and the metadata quorum.
//!
//! v4 isolation level, aborted transactions · v5 log start offset · v7 sessions (KIP-227) · v9
//! current leader epoch (KIP-320) · v10 zstd (KIP-110) · v11 rack id, preferred read replica
//! (KIP-392) · v12 flexible, last fetched epoch and diverging epoch, snapshot id (KIP-595, KIP-630)
//! · v13 topic ids instead of names (KIP-516) · v14 OFFSET_MOVED_TO_TIERED_STORAGE (KIP-405) · v15
//! replica state with epoch instead of replica id (KIP-903) · v16 endpoints of leaders (KIP-951) ·
//! v17 directory id (KIP-853) · v18 high watermark (KIP-1166)
//!
//! The tagged fields from 1000 on are Odradek extensions. Apache Kafka ignores them.
//!
//! v6, v8 change only what errors or throttling a client must expect. Partitions are served in
//! request order, and a batch that holds the fetch offset is returned whole.

use crate::list::List;
use crate::primitives::{Records, Uuid};
use crate::schema::wire;

/// The replica id that tools and replica repairs fetch with. Followers serve such fetches too, not only the
/// leader.
pub const DEBUGGING_REPLICA: i32 = -2;

wire! {
    hot:

    /// The partitions to read or, in a fetch session, the changes to that list.
    request FetchRequest<'a> 1, 4..=18, flexible 12 {
        /// Sent by members of the metadata quorum; must match the receiver's cluster id.
        cluster_id: Option<&'a str> [12.., tag 0, ignorable] = None,
        /// −1 for a consumer. From v15 on in `replica_state`.
        replica_id: i32 [..=14] = -1,
        replica_state: ReplicaState [15.., tag 1],
        /// How long to wait for `min_bytes`, milliseconds.
        max_wait_ms: i32,
        min_bytes: i32,
        /// The limit over all partitions; the first batch may exceed it.
        max_bytes: i32 = i32::MAX,
        /// 0 read_uncommitted, 1 read_committed.
        isolation_level: i8,
        /// 0 to open a session.
        session_id: i32 [7.., ignorable],
        /// 0 opens a session, −1 closes it or uses none; other values count the session's requests.
        session_epoch: i32 [7.., ignorable] = -1,
        topics: List<'a, FetchTopic<'a>>,
        forgotten_topics_data: List<'a, ForgottenTopic<'a>> [7..],
        /// The consumer's rack.
        rack_id: &'a str [11.., ignorable],
        /// An Odradek extension for repairs: lets [`DEBUGGING_REPLICA`] read beyond the high
        /// watermark.
        to_log_end: bool [12.., tag 1000, ignorable],
        /// An Odradek extension: a damaged replica is repaired by this fetch. A compacted log then keeps its
        /// tombstones and markers for a while, and the response says what it has removed.
        is_repair: bool [12.., tag 1001, ignorable],
    }

    /// The replica that sends the fetch.
    struct ReplicaState {
        /// −1 for a consumer.
        replica_id: i32 [15..] = -1,
        /// Broker epoch; −1 for unknown.
        replica_epoch: i64 [15..] = -1,
    }

    /// One topic's part of the request.
    struct FetchTopic<'a> {
        topic: &'a str [..=12, ignorable],
        topic_id: Uuid [13.., ignorable],
        partitions: List<'a, FetchPartition>,
    }

    /// Partitions to drop from the session.
    struct ForgottenTopic<'a> {
        topic: &'a str [7..=12, ignorable],
        topic_id: Uuid [13.., ignorable],
        partitions: List<'a, i32> [7..],
    }

    /// Where to read a partition from.
    struct FetchPartition {
        partition: i32,
        /// −1 for unknown.
        current_leader_epoch: i32 [9.., ignorable] = -1,
        fetch_offset: i64,
        /// The leader epoch of the last record that the fetcher has; −1 for none.
        last_fetched_epoch: i32 [12..] = -1,
        /// The follower's log start offset; −1 for a consumer.
        log_start_offset: i64 [5.., ignorable] = -1,
        /// The limit for this partition; its first batch may exceed it.
        partition_max_bytes: i32,
        /// The directory id of a member of the metadata quorum.
        replica_directory_id: Uuid [17.., tag 0, ignorable],
        /// The high watermark that the follower knows. The leader responds at once if its own
        /// differs.
        high_watermark: i64 [18.., tag 1, ignorable] = i64::MAX,
        /// An Odradek extension: the follower has synced everything below this offset; −1 means the
        /// fetch offset.
        synced_offset: i64 [15.., tag 1000, ignorable] = -1,
    }

    /// Batches, by partition.
    response FetchResponse<'a> 1, 4..=18, flexible 12 {
        throttle_time_ms: i32,
        error_code: i16 [7.., ignorable],
        /// 0 when there is no session.
        session_id: i32 [7..],
        responses: List<'a, FetchableTopicResponse<'a>>,
        /// The endpoints of the leaders named in `current_leader`.
        node_endpoints: List<'a, NodeEndpoint<'a>> [16.., tag 0],
        /// An Odradek extension: whether the leader supports `synced_offset`.
        takes_synced: bool [15.., tag 1000, ignorable],
    }

    /// One topic's part of the response.
    struct FetchableTopicResponse<'a> {
        topic: &'a str [..=12, ignorable],
        topic_id: Uuid [13.., ignorable],
        partitions: List<'a, PartitionData<'a>>,
    }

    /// Where a leader named in the response listens.
    struct NodeEndpoint<'a> {
        node_id: i32 [16..],
        host: &'a str [16..],
        port: i32 [16..],
        rack: Option<&'a str> [16..] = None,
    }

    /// One partition's part of the response.
    struct PartitionData<'a> {
        partition_index: i32,
        error_code: i16,
        high_watermark: i64,
        /// A read_committed consumer sees only records below this offset; −1 for none.
        last_stable_offset: i64 = -1,
        log_start_offset: i64 [5.., ignorable] = -1,
        diverging_epoch: EpochEndOffset [12.., tag 0],
        current_leader: LeaderIdAndEpoch [12.., tag 1],
        snapshot_id: SnapshotId [12.., tag 2],
        /// The aborted transactions among the records, for read_committed; null otherwise.
        aborted_transactions: Option<List<'a, AbortedTransaction>>,
        /// The replica that the consumer should read from instead, in which case there are no
        /// records; −1 for none.
        preferred_read_replica: i32 [11..] = -1,
        /// Complete batches, although older brokers may truncate the last one.
        records: Option<Records<'a>>,
        /// An Odradek extension for followers that lag behind in a compacted log: below this offset, the leader
        /// may have removed tombstones and markers; −1 if it does not say. With a diverging epoch, it means that
        /// the follower has missed some, and must copy the log again.
        removed_below: i64 [12.., tag 1000, ignorable] = -1,
        /// Sent with `removed_below`: only records below this offset have made compaction remove others.
        compacted_below: i64 [12.., tag 1001, ignorable] = -1,
        /// Sent with `removed_below`: a number that changes whenever tombstones or markers are removed.
        last_removal: i64 [12.., tag 1002, ignorable],
        /// Sent with `removed_below`: the last leader epoch in which an unfinished copy began to lead; −1 for none.
        lacks_keys_since: i32 [12.., tag 1003, ignorable] = -1,
    }

    /// Where the fetcher's log diverges from the leader's: the leader's largest epoch that is not above the
    /// fetcher's last one, and its end offset. Both are −1 if the logs do not diverge.
    struct EpochEndOffset {
        epoch: i32 [12..] = -1,
        end_offset: i64 [12..] = -1,
    }

    /// The leader as this broker knows it; −1 for unknown.
    struct LeaderIdAndEpoch {
        leader_id: i32 [12..] = -1,
        leader_epoch: i32 [12..] = -1,
    }

    /// A snapshot to fetch instead; −1 for none.
    struct SnapshotId {
        end_offset: i64 = -1,
        epoch: i32 = -1,
    }

    /// A transaction whose records a read_committed consumer skips.
    struct AbortedTransaction {
        /// The producer id of the aborted transaction.
        producer_id: i64,
        /// The first offset of the aborted transaction.
        first_offset: i64,
    }
}
