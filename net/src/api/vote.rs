//! Vote (52), v0–2: a candidate asks this controller for its vote or pre-vote.
//!
//! A vote is written to disk before the response is sent.

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use replication::quorum::{ReplicaKey, Request, VoteRequest as Asked};
use wire::error_code::ErrorCode;
use wire::msg::vote::{NodeEndpoint, PartitionResult, TopicResult, VoteRequest, VoteResponse};

use super::Cx;
use super::fetch::METADATA_TOPIC;
use super::quorum::{ask, check};
use crate::conn::reply::Reply;

pub(super) async fn handle(cx: &Cx, request: VoteRequest<'_>) -> Reply {
    let topic = request.topics.first().filter(|topic| topic.topic_name == METADATA_TOPIC);
    let partition = topic.and_then(|topic| topic.partitions.first());
    let reject = |code: ErrorCode| {
        cx.reply(&VoteResponse { error_code: code.into(), ..VoteResponse::default() })
    };
    let asked = match check(cx, request.cluster_id, partition) {
        Ok(asked) => asked,
        Err(code) => return reject(code),
    };
    let candidate =
        ReplicaKey { id: BrokerId(asked.replica_id), directory: asked.replica_directory_id };
    let receiver = (request.voter_id >= 0).then_some(ReplicaKey {
        id: BrokerId(request.voter_id),
        directory: asked.voter_directory_id,
    });
    let vote = Request::Vote(Asked {
        candidate,
        epoch: LeaderEpoch(asked.replica_epoch),
        last_epoch: LeaderEpoch(asked.last_offset_epoch),
        log_end: Offset(asked.last_offset),
        pre_vote: asked.pre_vote,
        receiver,
    });
    let said = match ask(cx, vote).await {
        Ok(said) => said,
        Err(code) => return reject(code),
    };
    let result = PartitionResult {
        partition_index: 0,
        error_code: said.code.into(),
        leader_id: said.leader_id(),
        leader_epoch: said.epoch(),
        vote_granted: said.answer.vote.is_some_and(|vote| vote.granted),
    };
    let topic = TopicResult { topic_name: METADATA_TOPIC, partitions: vec![result].into() };
    cx.reply(&VoteResponse {
        error_code: ErrorCode::NONE.into(),
        topics: vec![topic].into(),
        node_endpoints: said
            .endpoint(cx.version >= ENDPOINTS)
            .map(|(node_id, host, port)| NodeEndpoint { node_id, host, port })
            .into_iter()
            .collect(),
    })
}

/// The first version whose response contains the leader's endpoint.
const ENDPOINTS: i16 = 1;
