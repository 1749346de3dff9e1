//! Vote (52), v0–2: asks a voter of the metadata quorum for its vote (KIP-595).
//!
//! v1 directory ids (KIP-853) · v2 pre-votes (KIP-996)

use crate::list::List;
use crate::primitives::Uuid;
use crate::schema::wire;

wire! {
    /// The candidate that asks for a vote.
    request VoteRequest<'a> 52, 0..=2, flexible 0 {
        /// Must match the receiver's cluster id; null skips the check.
        cluster_id: Option<&'a str> = None,
        /// The receiving voter's id; −1 skips the check.
        voter_id: i32 [1.., ignorable] = -1,
        topics: List<'a, TopicData<'a>>,
    }

    /// One topic's part of the request.
    struct TopicData<'a> {
        topic_name: &'a str,
        partitions: List<'a, PartitionData>,
    }

    /// One partition's part of the request.
    struct PartitionData {
        partition_index: i32,
        /// The candidate's epoch.
        replica_epoch: i32,
        replica_id: i32,
        /// The id of the candidate's metadata directory.
        replica_directory_id: Uuid [1.., ignorable],
        /// The id of the receiving voter's metadata directory.
        voter_directory_id: Uuid [1.., ignorable],
        /// Epoch of the candidate's last record.
        last_offset_epoch: i32,
        /// The candidate's log end offset.
        last_offset: i64,
        /// Whether this is a pre-vote, which only tests whether the candidate could win (KIP-996).
        pre_vote: bool [2..],
    }

    /// Whether the vote is granted.
    response VoteResponse<'a> 52, 0..=2, flexible 0 {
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
        vote_granted: bool,
    }

    /// Where the leader named in the response listens.
    struct NodeEndpoint<'a> {
        node_id: i32 [1..],
        host: &'a str [1..],
        port: u16 [1..],
    }
}
