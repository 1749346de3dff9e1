//! One Fetch request for the metadata log, and what its response says about the leader.

use std::rc::Rc;

use config::Config;
use engine::batch::header::BatchHeader;
use engine::ids::{BrokerId, LeaderEpoch, Offset};
use net_core::core::deadlines::millis;
use net_core::peer::{Channel, Endpoint, PeerResponse};
use replication::quorum::{Event, LeaderAndEpoch};
use wire::error_code::ErrorCode;
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, ReplicaState};
use wire::primitives::Uuid;

use super::{FollowError, Follower, Round};
use crate::dirs::METADATA_TOPIC;
use crate::quorum::leader_address::LeaderAddress;

impl Follower {
    /// Sends one Fetch request, and handles its response.
    pub(super) async fn round(&mut self) -> Result<Round, FollowError> {
        let target = self.target().ok_or(FollowError::Nobody)?;
        let replica = Rc::clone(&self.replica);
        // A hung node accepts connections but never responds, so stop if the leader changes.
        let known = replica.quorum.borrow().known();
        let Some(channel) = replica.unless_moved(known, self.channel_to(&target)).await else {
            return Ok(Round::News);
        };
        let channel = channel?;
        let compared = self.compared.filter(|(epoch, _)| *epoch == known.epoch);
        let own = replica.batch_to_compare(compared.map_or(Offset::ZERO, |(_, end)| end)).await?;
        let (epoch, wanted) = {
            // Take the `turn` lock, because a leader that has just resigned holds it while it updates its log
            // end.
            let _turn = replica.turn.lock().await;
            let quorum = replica.quorum.borrow();
            if quorum.epoch() != known.epoch {
                return Ok(Round::News);
            }
            let (end, last_epoch) =
                own.map_or(quorum.log_end(), |it| (it.base_offset, it.leader_epoch));
            let max_bytes = replica.core.node.config.controller_quorum_fetch_max_bytes as i32;
            let part = FetchPartition {
                partition: 0,
                current_leader_epoch: quorum.epoch().0,
                fetch_offset: end.0,
                last_fetched_epoch: last_epoch.0,
                log_start_offset: -1,
                partition_max_bytes: if own.is_some() { 1 } else { max_bytes },
                replica_directory_id: quorum.directory(),
                high_watermark: quorum.high_watermark().map_or(-1, |offset| offset.0),
                ..FetchPartition::default()
            };
            (quorum.epoch(), part)
        };
        let parts = [wanted];
        let topic =
            FetchTopic { topic: METADATA_TOPIC, topic_id: Uuid::ONE, partitions: (&parts).into() };
        let node = &replica.core.node;
        // The leader must not take the offset of a comparison for this node's progress.
        let is_uncounted = own.is_some() || self.cannot_connect_again(&target);
        let replica_id = if is_uncounted { -1 } else { replica.fetches_as() };
        let request = FetchRequest {
            cluster_id: Some(&node.cluster_id),
            replica_state: ReplicaState { replica_id, replica_epoch: -1 },
            max_wait_ms: wait_ms(&node.config),
            max_bytes: parts[0].partition_max_bytes,
            session_epoch: -1,
            topics: vec![topic].into(),
            ..FetchRequest::default()
        };
        let timeout = millis(node.config.controller_quorum_request_timeout_ms + i64::from(WAIT_MS));
        // Do not wait for a response from a former leader.
        let known = replica.quorum.borrow().known();
        let Some(frame) = replica.unless_moved(known, channel.call(&request, timeout)).await else {
            self.channel = None;
            return Ok(Round::News);
        };
        let round = self.take(epoch, own, &channel, frame?).await?;
        if is_uncounted && round == Round::Followed {
            replica.note_uncounted_fetch();
        }
        Ok(round)
    }

    /// Handles a Fetch response. `epoch` is the epoch in which the request was sent, and `own` the batch
    /// that it asked for, if it was a comparison.
    async fn take(
        &mut self,
        epoch: LeaderEpoch,
        own: Option<BatchHeader>,
        channel: &Channel,
        frame: PeerResponse,
    ) -> Result<Round, FollowError> {
        let endpoint = channel.endpoint();
        let rejected = |code| FollowError::Rejected { endpoint: endpoint.clone(), code };
        let replica = &self.replica;
        let response = frame.read::<FetchResponse<'_>>()?;
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => {}
            ErrorCode::INCONSISTENT_CLUSTER_ID => return Err(self.other_cluster(endpoint)),
            code => return Err(rejected(code)),
        }
        let part = response.responses.first().and_then(|topic| topic.partitions.first());
        let part = part.ok_or_else(|| rejected(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))?;
        let known = &part.current_leader;
        if let Some(node) = response.node_endpoints.iter().find(|it| it.node_id == known.leader_id)
        {
            let port = u16::try_from(node.port).unwrap_or_default();
            let endpoint = Endpoint { host: node.host.to_owned(), port };
            let epoch = LeaderEpoch(known.leader_epoch);
            let address = LeaderAddress { epoch, endpoint, is_first_hand: false };
            replica.note_leader_address(BrokerId(node.node_id), address);
        }
        let leader = (known.leader_id >= 0).then_some(BrokerId(known.leader_id));
        if known.leader_epoch >= 0 {
            let epoch = LeaderEpoch(known.leader_epoch);
            self.report(Event::Learned(LeaderAndEpoch { epoch, leader })).await?;
        }
        let code = ErrorCode(part.error_code);
        let (now, follows) = (replica.quorum.borrow().epoch(), replica.quorum.borrow().leader());
        match code {
            ErrorCode::NONE if now == epoch && follows.is_some() => {}
            // The response names a new leader or epoch, so fetch from there next.
            ErrorCode::NONE
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::UNKNOWN_LEADER_EPOCH
            | ErrorCode::NOT_LEADER_OR_FOLLOWER
                if leader.is_some() && !self.is_to_leader(channel) || now != epoch =>
            {
                self.doubts = false;
                return Ok(Round::News);
            }
            ErrorCode::NONE | ErrorCode::NOT_LEADER_OR_FOLLOWER => {
                return Err(FollowError::NoLeader { endpoint: endpoint.clone() });
            }
            code => return Err(rejected(code)),
        }
        self.doubts = false;
        if replica.quorum.borrow().rejects_other_leaders() {
            return Err(replica.other_history(endpoint));
        }
        if let Some(own) = own {
            let is_kept = replica.compare(endpoint, epoch, &own, &part).await?;
            self.compared = is_kept.then_some((epoch, own.next_offset()));
            return Ok(Round::News);
        }
        // After a truncation the log ends with another batch.
        self.compared = (part.diverging_epoch.epoch < 0).then_some((epoch, Offset(i64::MAX)));
        self.follow(follows.expect("checked"), epoch, channel, &frame, &part).await?;
        Ok(Round::Followed)
    }
}

/// How long the leader may hold a Fetch while there is nothing new. At most half the fetch timeout,
/// so that one lost response does not cause an election.
fn wait_ms(config: &Config) -> i32 {
    let half = config.controller_quorum_fetch_timeout_ms / 2;
    i32::try_from(half).unwrap_or(WAIT_MS).clamp(1, WAIT_MS)
}

/// The maximum wait of a Fetch for new records, as in Kafka.
const WAIT_MS: i32 = 500;
