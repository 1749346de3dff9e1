//! Replaces a leader that accepts no new connections.
//!
//! Such a leader would keep its majority through the voters' existing connections, while it fences every broker that
//! needs a new connection. A voter has no reason of its own to connect again. So it checks the leader only while
//! another node fetches the metadata from the voter, which shows that this node gets no response from the leader. The
//! Fetch alone never replaces a leader: the voter's own attempt to connect must fail too.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use engine::rt::Instant;
use futures_util::future::join;
use lean::join_all;
use net_core::core::deadlines::millis;
use wire::msg::fetch::{FetchPartition, FetchRequest, FetchTopic};
use wire::primitives::Uuid;

use super::MetadataReplica;
use crate::dirs::METADATA_TOPIC;

/// A voter's checks of its leader.
#[derive(Default)]
pub(super) struct LeaderCheck {
    /// When a node last requested the metadata from this voter. It is set while the checks run.
    last_request: Cell<Option<Instant>>,
    /// The leader that has failed the last check, and when.
    pub(super) closed: Cell<Option<(BrokerId, Instant)>>,
    /// How many Fetch requests that leader has served since its first failed check.
    served: Cell<u32>,
}

impl MetadataReplica {
    /// After a short delay, sends a Fetch to the other voters, which makes them check the leader. Run it concurrently
    /// with a heartbeat, which usually completes before the delay is over.
    pub(crate) async fn prompt_voters(&self) {
        let core = &self.core;
        core.rt.sleep(PROMPT_AFTER).await;
        let parts = [FetchPartition { partition_max_bytes: 1, ..FetchPartition::default() }];
        let topic =
            FetchTopic { topic: METADATA_TOPIC, topic_id: Uuid::ONE, partitions: (&parts).into() };
        let (cluster_id, topics) = (Some(&*core.node.cluster_id), vec![topic].into());
        let request = FetchRequest { cluster_id, max_bytes: 1, topics, ..Default::default() };
        // Without a leader, the voters hold an election anyway.
        if let Some(leader) = self.leader() {
            let voters = self.known_controllers().into_iter();
            let voters = voters.filter(|(id, _)| ![leader, core.node.id].contains(id));
            join_all(voters.map(async |(id, at)| {
                let voter = core.peers.node_at(id, at);
                drop(core.peers.controllers.call(&voter, &request, PROMPT_TIMEOUT).await);
            }))
            .await;
        }
    }

    /// Notes that a node has sent a Fetch to this one although it is not the leader, and starts to check the leader.
    pub(super) fn note_request(self: &Rc<Self>) {
        let Some(leader) = self.leader().filter(|it| *it != self.core.node.id) else { return };
        let last_request = &self.follower_state.leader_check.last_request;
        if self.is_voter()
            && self.has_controller()
            && last_request.replace(Some(self.core.rt.now())).is_none()
        {
            self.core.rt.spawn("leader-check", Rc::clone(self).check_leader(leader)).detach();
        }
    }

    /// Checks the leader until it accepts a connection, another one is elected, or no node asks any more.
    async fn check_leader(self: Rc<Self>, leader: BrokerId) {
        let (rt, LeaderCheck { last_request, closed, served }) =
            (&self.core.rt, &self.follower_state.leader_check);
        while last_request.get().is_some_and(|at| rt.now().since(at) < REQUEST_KEPT)
            && self.leader().is_none_or(|it| it == leader)
            && !self.core.is_draining()
        {
            let next = rt.now() + CHECK_INTERVAL;
            let is_closed = self.is_closed(leader).await;
            closed.set(is_closed.then(|| (leader, rt.now())));
            rt.sleep_until(next).await;
            if !is_closed {
                break;
            }
        }
        last_request.set(None);
        closed.set(None);
        served.set(0);
    }

    /// Notes that the leader has served a Fetch in which this node did not count towards its majority. A controller
    /// that stops or has crashed fails the check too, so only one that goes on serving points to a fault of the network.
    pub(super) fn note_uncounted_fetch(&self) {
        let LeaderCheck { closed, served, .. } = &self.follower_state.leader_check;
        let Some((leader, _)) = closed.get().filter(|(id, _)| Some(*id) == self.leader()) else {
            return;
        };
        served.set(served.get().saturating_add(1));
        if served.get() == SERVED_BEFORE_WARNING {
            logging::warn!(
                "this voter can open connections to enough other voters, but not to the active controller, \
                 node {leader}, so it no longer counts towards that controller's majority; check the \
                 controller's address, the name service and the firewall"
            );
        }
    }

    /// Whether this voter cannot connect to the leader, but can connect to enough voters to elect another one. A fault
    /// that hits all connections, such as a DNS outage, must not remove a leader that no voter could replace.
    async fn is_closed(&self, leader: BrokerId) -> bool {
        let timeout = millis(self.core.node.config.controller_quorum_request_timeout_ms);
        let accepts = async |id: BrokerId| match self.peer(id) {
            Some(peer) => self.core.peers.controllers.open(&peer, timeout).await.is_ok(),
            None => false,
        };
        let voters: Vec<_> = self.quorum.borrow().voters().ids().collect();
        let others = voters.iter().filter(|id| ![leader, self.core.node.id].contains(id));
        let (is_open, others) =
            join(accepts(leader), join_all(others.map(|id| accepts(*id)))).await;
        let reached = 1 + others.into_iter().filter(|it| *it).count();
        !is_open && reached > voters.len() / 2
    }
}

/// This delay, the voters' check and the leader's own timeout together are shorter than a broker's session timeout.
const PROMPT_AFTER: Duration = Duration::from_millis(500);
const PROMPT_TIMEOUT: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a voter keeps checking after a request. A starting broker tries the same voter again within this time.
const REQUEST_KEPT: Duration = Duration::from_secs(15);
/// A node that stops closes its listeners before all of its cores know of it, so it may serve one more request.
const SERVED_BEFORE_WARNING: u32 = 2;
