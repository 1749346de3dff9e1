//! Sends this node's quorum requests (Vote, BeginQuorumEpoch, EndQuorumEpoch) to other voters, and
//! decodes their responses.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch};
use lean::join_all;
use net_core::core::node::Node;
use net_core::peer::{Endpoint, Peer, PeerError, Peers};
use replication::fact::Fact;
use replication::quorum::{Event, Fault, LeaderAndEpoch, ReplicaKey, Request, Response, Vote};
use wire::error_code::ErrorCode;
use wire::msg::begin_quorum_epoch::{self as begin, BeginQuorumEpochRequest};
use wire::msg::end_quorum_epoch::{self as end, EndQuorumEpochRequest};
use wire::msg::vote::{self, VoteRequest};

use super::MetadataReplica;

impl MetadataReplica {
    /// Sends a request to another voter; its response arrives as an event. The quorum's state
    /// machine decides when to retry.
    pub(super) fn send(self: &Rc<Self>, to: BrokerId, request: Request) {
        let Some(endpoint) = self.peer(to) else {
            logging::warn!(
                controller = to.0,
                "cannot send a request to a voter, because its address is unknown"
            );
            return;
        };
        self.report_vote(&request);
        let replica = Rc::clone(self);
        self.sending.count.update(|count| count + 1);
        let sending = async move {
            let (peers, node) = (&replica.core.peers.heartbeats, &replica.core.node);
            let voter = Voter { peers, endpoint: &endpoint, node, id: to };
            let mut response = voter.call(&request).await;
            // Retry at once: the pooled connection may predate that node's restart, and an election
            // is waiting.
            if let Err(PeerError::Closed { .. }) = response {
                response = voter.call(&request).await;
            }
            match response {
                Ok(Ok(response)) => {
                    replica.note(Event::Responded { from: to, response }).await;
                    if response.fault == Some(Fault::OtherReplica) {
                        replica.search(voter, &request).await;
                    }
                }
                Ok(Err(ErrorCode::INCONSISTENT_CLUSTER_ID)) => {
                    replica.warn_of_stray(to, &endpoint.endpoint)
                }
                // The voter is starting or stopping.
                Ok(Err(ErrorCode::BROKER_NOT_AVAILABLE)) => {}
                Ok(Err(code)) => {
                    logging::warn!(%endpoint, "a voter rejected a quorum request: {}", code.name())
                }
                Err(error) => {
                    replica.note_absent(to, &endpoint.endpoint);
                    logging::debug!(controller = to.0, "a voter did not respond: {error}");
                    // A voter that has just stopped is no reason to search: its successor is elected at once.
                    if matches!(error, PeerError::Misdirected(_)) || !replica.has_heard_lately() {
                        replica.search(voter, &request).await;
                    }
                    voter.notify_occupant(&error, &request).await;
                }
            }
            replica.sending.count.update(|count| count - 1);
            replica.sending.ended.wake_all();
        };
        self.core.rt.spawn("voter", sending).detach();
    }

    /// Searches for a voter that does not respond at its address, by repeating a pre-vote at the other
    /// addresses. That changes nothing on a node that it is not meant for.
    async fn search(self: &Rc<Self>, voter: Voter<'_>, request: &Request) {
        if !matches!(request, Request::Vote(vote) if vote.pre_vote) || self.leader().is_some() {
            return;
        }
        let others = self.possible_addresses();
        let probes =
            others.iter().filter(|it| **it != voter.endpoint.endpoint).map(async |endpoint| {
                let any = self.core.peers.any_node_at(endpoint.clone());
                let response = Voter { endpoint: &any, ..voter }.call(request).await.ok()?.ok()?;
                if response.fault.is_none() {
                    self.note_moved(voter.id, endpoint.clone());
                    self.note(Event::Responded { from: voter.id, response }).await;
                }
                Some(())
            });
        join_all(probes).await;
    }

    /// Announces this leader to a controller at its registered addresses. If it has lost its disk, it learns
    /// of its cluster in this way. The response does not matter.
    pub(crate) fn invite(self: &Rc<Self>, id: BrokerId) {
        self.registered_addresses(id).into_iter().for_each(|endpoint| self.invite_at(id, endpoint));
    }

    fn invite_at(self: &Rc<Self>, id: BrokerId, endpoint: Endpoint) {
        let Some(epoch) = self.leader_epoch() else { return };
        // The quorum calls a silent voter anyway, but only at its address in the voter set.
        let directory = self.quorum.borrow().voters().voters.get(&id).map(|it| it.directory);
        let receiver = directory.map(|directory| ReplicaKey { id, directory });
        if receiver.is_some() && self.address_of(id).as_ref() == Some(&endpoint) {
            return;
        }
        let replica = Rc::clone(self);
        let inviting = async move {
            let (peers, node) = (&replica.core.peers.controllers, &replica.core.node);
            let endpoint = &replica.core.peers.node_at(id, endpoint);
            let absent = Voter { peers, endpoint, node, id };
            let request = Request::BeginEpoch { leader: node.id, epoch, receiver };
            if let Err(error) = absent.call(&request).await {
                absent.notify_occupant(&error, &request).await;
            }
        };
        self.core.rt.spawn("invitation", inviting).detach();
    }

    /// Reports to the simulator that this node casts the vote in `request`.
    pub(super) fn report_vote(&self, request: &Request) {
        if let Request::Vote(vote) = request
            && !vote.pre_vote
        {
            self.core.rt.report(|| Fact::Voted { epoch: vote.epoch, candidate: vote.candidate.id });
        }
    }
}

/// A voter's response, or the error code with which it rejected the request as a whole.
type Outcome = Result<Response, ErrorCode>;

/// Another voter, and the connections for sending requests to it.
#[derive(Clone, Copy)]
struct Voter<'a> {
    peers: &'a Peers,
    endpoint: &'a Peer,
    node: &'a Node,
    id: BrokerId,
}

impl Voter<'_> {
    /// Repeats a request for the node that advertises this voter's address in its place. It may be the voter's
    /// machine with a new disk, which learns only in this way that it has begun a second cluster or history. The
    /// request names its cluster and its voter, so it changes nothing else, and the response is ignored.
    async fn notify_occupant(self, error: &PeerError, request: &Request) {
        if matches!(error, PeerError::Misdirected(it) if !it.is_alias)
            && !matches!(request, Request::EndEpoch { .. })
        {
            let occupant = Peer::anyone(self.endpoint.endpoint.clone());
            drop(Voter { endpoint: &occupant, ..self }.call(request).await);
        }
    }

    async fn call(self, request: &Request) -> Result<Outcome, PeerError> {
        match request {
            Request::Vote(vote_request) => self.vote(vote_request).await,
            Request::BeginEpoch { leader, epoch, receiver } => {
                self.begin_epoch(*leader, *epoch, receiver.as_ref()).await
            }
            Request::EndEpoch { leader, epoch, successors } => {
                self.end_epoch(*leader, *epoch, successors).await
            }
            _ => Ok(Err(ErrorCode::INVALID_REQUEST)),
        }
    }

    async fn vote(
        self,
        vote_request: &replication::quorum::VoteRequest,
    ) -> Result<Outcome, PeerError> {
        let partition = vote::PartitionData {
            partition_index: 0,
            replica_epoch: vote_request.epoch.0,
            replica_id: vote_request.candidate.id.0,
            replica_directory_id: vote_request.candidate.directory,
            voter_directory_id: vote_request.receiver.map(|it| it.directory).unwrap_or_default(),
            last_offset_epoch: vote_request.last_epoch.0,
            last_offset: vote_request.log_end.0,
            pre_vote: vote_request.pre_vote,
        };
        let topic = vote::TopicData { topic_name: TOPIC, partitions: vec![partition].into() };
        let request = VoteRequest {
            cluster_id: Some(&self.node.cluster_id),
            voter_id: self.id.0,
            topics: vec![topic].into(),
        };
        let response = self.peers.call(self.endpoint, &request, TIMEOUT).await?;
        let response = response.read::<vote::VoteResponse<'_>>()?;
        let part = response.topics.first().and_then(|topic| topic.partitions.first());
        let part = part.ok_or(ErrorCode(response.error_code));
        Ok(part.map(|part| Response {
            vote: Some(Vote { pre_vote: vote_request.pre_vote, granted: part.vote_granted }),
            ..to_response(part.error_code, part.leader_id, part.leader_epoch)
        }))
    }

    async fn begin_epoch(
        self,
        leader: BrokerId,
        epoch: LeaderEpoch,
        receiver: Option<&ReplicaKey>,
    ) -> Result<Outcome, PeerError> {
        let partition = begin::PartitionData {
            partition_index: 0,
            voter_directory_id: receiver.map(|it| it.directory).unwrap_or_default(),
            leader_id: leader.0,
            leader_epoch: epoch.0,
        };
        let topic = begin::TopicData { topic_name: TOPIC, partitions: vec![partition].into() };
        let endpoints = self.node.controller_listeners.iter().map(|own| begin::LeaderEndpoint {
            name: &own.name,
            host: &own.advertised_host,
            port: own.advertised_port,
        });
        let request = BeginQuorumEpochRequest {
            cluster_id: Some(&self.node.cluster_id),
            voter_id: self.id.0,
            topics: vec![topic].into(),
            leader_endpoints: endpoints.collect(),
        };
        let response = self.peers.call(self.endpoint, &request, TIMEOUT).await?;
        let response = response.read::<begin::BeginQuorumEpochResponse<'_>>()?;
        let part = response.topics.first().and_then(|topic| topic.partitions.first());
        let part = part.ok_or(ErrorCode(response.error_code));
        Ok(part.map(|part| to_response(part.error_code, part.leader_id, part.leader_epoch)))
    }

    async fn end_epoch(
        self,
        leader: BrokerId,
        epoch: LeaderEpoch,
        successors: &[ReplicaKey],
    ) -> Result<Outcome, PeerError> {
        let candidate = |key: &ReplicaKey| end::ReplicaInfo {
            candidate_id: key.id.0,
            candidate_directory_id: key.directory,
        };
        let partition = end::PartitionData {
            partition_index: 0,
            leader_id: leader.0,
            leader_epoch: epoch.0,
            preferred_successors: successors.iter().map(|key| key.id.0).collect(),
            preferred_candidates: successors.iter().map(candidate).collect(),
        };
        let topic = end::TopicData { topic_name: TOPIC, partitions: vec![partition].into() };
        // Include this leader's endpoints: an Apache Kafka voter shuts down if it learns of a leader whose
        // address is neither in this request nor in its voter set.
        let endpoints = self.node.controller_listeners.iter().map(|own| end::LeaderEndpoint {
            name: &own.name,
            host: &own.advertised_host,
            port: own.advertised_port,
        });
        let request = EndQuorumEpochRequest {
            cluster_id: Some(&self.node.cluster_id),
            topics: vec![topic].into(),
            leader_endpoints: endpoints.collect(),
        };
        let response = self.peers.call(self.endpoint, &request, TIMEOUT).await?;
        let response = response.read::<end::EndQuorumEpochResponse<'_>>()?;
        let part = response.topics.first().and_then(|topic| topic.partitions.first());
        let part = part.ok_or(ErrorCode(response.error_code));
        Ok(part.map(|part| to_response(part.error_code, part.leader_id, part.leader_epoch)))
    }
}

fn to_response(code: i16, leader: i32, epoch: i32) -> Response {
    let leader = (leader >= 0).then_some(BrokerId(leader));
    let fault = match ErrorCode(code) {
        ErrorCode::NONE => None,
        ErrorCode::FENCED_LEADER_EPOCH => Some(Fault::OldEpoch),
        ErrorCode::UNKNOWN_LEADER_EPOCH => Some(Fault::UnknownEpoch),
        ErrorCode::NOT_LEADER_OR_FOLLOWER => Some(Fault::NotLeader),
        ErrorCode::INVALID_VOTER_KEY => Some(Fault::OtherReplica),
        _ => Some(Fault::Contradiction),
    };
    Response { known: LeaderAndEpoch { epoch: LeaderEpoch(epoch), leader }, fault, vote: None }
}

const TOPIC: &str = "__cluster_metadata";
/// The request timeout: the default of `controller.quorum.request.timeout.ms`.
const TIMEOUT: Duration = Duration::from_secs(2);
