//! BeginQuorumEpoch (53), v0–1: a new leader of the metadata quorum announces itself to the voters
//! (KIP-595).
//!
//! v1 flexible, directory ids and endpoints (KIP-853)

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The new leader and its epoch.
    request BeginQuorumEpochRequest<'a> 53, 0..=1, flexible 1 {
        /// Must match the receiver's cluster id; null skips the check.
        cluster_id: Option<&'a str> = None,
        /// The receiving voter's id; −1 skips the check.
        voter_id: i32 [1.., ignorable] = -1,
        topics: List<'a, TopicData<'a>>,
        leader_endpoints: List<'a, LeaderEndpoint<'a>> [1.., ignorable],
    }

    /// One topic's part of the request.
    struct TopicData<'a> {
        topic_name: &'a str,
        partitions: List<'a, PartitionData>,
    }

    /// One partition's part of the request.
    struct PartitionData {
        partition_index: i32,
        /// The id of the receiving voter's metadata directory.
        voter_directory_id: Uuid [1.., ignorable],
        /// −1 for unknown.
        leader_id: i32,
        leader_epoch: i32,
    }

    /// Where the leader listens, by listener name.
    struct LeaderEndpoint<'a> {
        name: &'a str [1..],
        host: &'a str [1..],
        port: u16 [1..],
    }

    /// The leader and epoch that the voter knows.
    response BeginQuorumEpochResponse<'a> 53, 0..=1, flexible 1 {
        error_code: i16,
        topics: List<'a, TopicResult<'a>>,
        node_endpoints: List<'a, NodeEndpoint<'a>> [1.., tag 0],
    }

    /// One topic's part of the response.
    struct TopicResult<'a> {
        topic_name: &'a str,
        partitions: List<'a, PartitionResult>,
    }

    /// One partition's part of the response.
    struct PartitionResult {
        partition_index: i32,
        error_code: i16,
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
