//! A follower's connection: which controller it leads to, and what its loss says about the leader.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch};
use net_core::core::deadlines::millis;
use net_core::peer::{Attempt, Channel, Endpoint, Peer, PeerError, UnexpectedNode, has_ended};
use replication::quorum::Event;

use super::{FollowError, Follower};

impl Follower {
    /// Whether this node's heartbeats or [checks](crate::quorum::closed_leader) have failed to connect to the leader since
    /// this connection was opened.
    /// With the voters' old connections, such a leader would keep its majority and fence their brokers. This node
    /// keeps fetching, though, because other voters may reach the leader, and then it must learn that it is fenced.
    pub(super) fn cannot_connect_again(&self, leader: &Peer) -> bool {
        let failed = self.replica.core.peers.heartbeats.failed_to_open(leader);
        let closed = self.replica.follower_state.leader_check.closed.get();
        let closed = closed.filter(|(id, _)| Some(*id) == leader.id()).map(|(_, at)| at);
        failed.max(closed).is_some_and(|at| at > self.opened)
    }

    /// Handles a controller that does not respond. If it is the leader and its port refuses
    /// connections, its process has exited, and an election may start at once.
    pub(super) async fn connection_lost(&self, error: &PeerError) {
        let replica = Rc::clone(&self.replica);
        let known = replica.quorum.borrow().known();
        let (Some(leader), Some(endpoint)) = (known.leader, replica.active_controller()) else {
            return;
        };
        let is_misdirected = matches!(error, PeerError::Misdirected(_));
        if self.doubts || is_misdirected || *error.endpoint() != endpoint.endpoint {
            return;
        }
        let rt = &replica.core.rt;
        let attempt =
            async || match replica.unless_moved(known, self.peers.open(&endpoint, TIMEOUT)).await {
                Some(Err(error)) => Attempt::from(&error),
                _ => Attempt::Final,
            };
        let deadline = rt.now() + TIMEOUT;
        if has_ended(rt, || rt.now() < deadline, attempt).await {
            self.leader_gone(leader, known.epoch).await;
        }
    }

    /// Handles a controller that reports no leader in this epoch. If that controller was the leader, its
    /// process has restarted too quickly for this node to see a refused connection.
    pub(super) async fn not_led(&self) {
        let known = self.replica.quorum.borrow().known();
        if let Some(leader) = known.leader
            && self.channel.as_ref().is_some_and(|it| self.is_to_leader(it))
        {
            self.leader_gone(leader, known.epoch).await;
        }
    }

    pub(super) fn is_to_leader(&self, channel: &Channel) -> bool {
        self.replica.active_controller().is_some_and(|leader| channel.leads_to(&leader))
    }

    /// Reports that the leader's process has exited, so that an election may start at once.
    async fn leader_gone(&self, leader: BrokerId, epoch: LeaderEpoch) {
        if self.replica.follower_state.gone.replace(Some(epoch)) != Some(epoch) {
            logging::info!(controller = leader.0, "the active controller has stopped or resigned");
        }
        if let Err(failure) = self.report(Event::LeaderGone { leader, epoch }).await {
            logging::error!("{failure}");
        }
    }

    pub(super) fn target(&mut self) -> Option<Peer> {
        if !self.doubts
            && let Some(leader) = self.replica.active_controller()
        {
            return Some(leader);
        }
        let servers = self.replica.fallback_addresses();
        let server = servers.get(self.fallbacks % servers.len().max(1)).cloned();
        self.fallbacks += 1;
        server.map(|it| self.replica.core.peers.any_node_at(it))
    }

    pub(super) async fn channel_to(&mut self, target: &Peer) -> Result<Rc<Channel>, FollowError> {
        let known = self.channel.take();
        let known = known.filter(|known| known.leads_to(target) && !known.is_broken());
        let channel = match known {
            Some(known) => known,
            None => {
                self.compared = None;
                let timeout = self.replica.core.node.config.controller_quorum_request_timeout_ms;
                let opened = self.peers.open(target, millis(timeout)).await;
                self.opened = self.replica.core.rt.now();
                Rc::new(opened.map_err(|error| self.explain(error))?)
            }
        };
        self.channel = Some(Rc::clone(&channel));
        Ok(channel)
    }

    /// Decides whether a node of another cluster at a controller's address points to a mistake. It does not if
    /// this node has metadata, and a name that may be outdated has led there.
    fn explain(&self, error: PeerError) -> FollowError {
        match error {
            PeerError::Misdirected(it)
                if it.found == UnexpectedNode::OtherCluster
                    && !(it.is_alias && self.replica.end().0 > 0) =>
            {
                self.other_cluster(&it.endpoint)
            }
            error => error.into(),
        }
    }

    pub(super) fn other_cluster(&self, endpoint: &Endpoint) -> FollowError {
        self.replica.note_foreign_controller(endpoint);
        let cluster_id = self.replica.core.node.cluster_id.clone();
        FollowError::OtherCluster { endpoint: endpoint.clone(), cluster_id }
    }
}

/// How long the leader's port is probed, and the timeout of one attempt.
const TIMEOUT: Duration = Duration::from_secs(1);
