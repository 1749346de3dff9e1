//! Fast fencing: a broker whose process has exited is fenced at once, without waiting for its
//! session to time out.
//!
//! ```text
//! unfenced ─▶ reached once at its address          connection closed ─▶ port refuses, twice ─▶ fenced
//! ```
//!
//! Only a refused connection counts, and only at an address that this controller has reached during
//! the broker's current registration. An address that never worked from here, one at which another node
//! has responded, or an unreachable machine, proves nothing. If several ports start refusing together, the
//! fault may be on this side, so the session timeout decides.

use std::cell::RefCell;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use config::listener::ListenerSecurity;
use engine::ids::BrokerId;
use engine::rt::Rt;
use futures_util::future::{Either, select};
use lean::{SortedMap, SortedSet};
use net_core::calls::connections::BrokerIdAndEpoch;
use net_core::peer::{self, Attempt, Endpoint, OpenStage, PeerError};
use replication::backoff::Backoff;
use replication::image::Image;

use super::{ActiveController, ControllerCore};
use crate::quorum::{MetadataReplica, monotonic};

/// What this node knows about brokers that may have exited. A standby controller tracks this too,
/// because a broker may exit together with the previous active controller.
#[derive(Default)]
pub(crate) struct FastFencing {
    /// The address at which each broker was reached.
    reached: RefCell<SortedMap<BrokerIdAndEpoch, Reached>>,
    /// Brokers at whose address another node has responded. A port that only accepts proves nothing for them.
    misdirected: RefCell<SortedSet<BrokerIdAndEpoch>>,
    /// Brokers whose port is being probed, and when each last disconnected.
    sought: RefCell<SortedMap<BrokerIdAndEpoch, Duration>>,
    /// Brokers whose port recently began to refuse connections, and when.
    lately: RefCell<Vec<(Duration, BrokerIdAndEpoch)>>,
}

/// Where a broker was reached.
#[derive(Clone, Debug)]
struct Reached {
    address: SocketAddr,
    /// The registered endpoint, if the node there has given no id. The address then counts only until that name
    /// resolves elsewhere.
    unconfirmed: Option<Endpoint>,
}

impl FastFencing {
    /// Records that a broker's port refuses connections. A disconnect alone does not count: the
    /// broker may just have closed an unused connection. A broker that dies twice counts once.
    fn note(&self, now: Duration, broker: BrokerIdAndEpoch) {
        self.lately.borrow_mut().retain(|&(_, known)| known.id != broker.id);
        self.lately.borrow_mut().push((now, broker));
    }

    /// How many brokers began to refuse connections within `TOGETHER`, not counting those that have since
    /// been unfenced in a new broker epoch.
    fn together(&self, now: Duration, unfenced: &[BrokerIdAndEpoch]) -> usize {
        let mut lately = self.lately.borrow_mut();
        let is_back =
            |of: &BrokerIdAndEpoch| unfenced.iter().any(|it| it.id == of.id && it.epoch > of.epoch);
        lately.retain(|(at, broker)| *at + TOGETHER > now && !is_back(broker));
        lately.len()
    }
}

impl ControllerCore {
    /// A broker has closed the connection on which it sent heartbeats: checks whether it is gone.
    pub fn broker_hung_up(&self, broker: BrokerIdAndEpoch) {
        let Some(active) = self.active.get().filter(|active| !active.is_over()) else { return };
        logging::debug!(
            broker = broker.id.0,
            epoch = broker.epoch,
            "a broker closed its heartbeat connection"
        );
        if unfenced(&active.replica).contains(&broker) {
            active.probe(broker);
        }
    }
}

impl ActiveController {
    /// Probes every unfenced broker: some may have died with the previous controller.
    pub(super) fn probe_all(self: &Rc<Self>) {
        unfenced(&self.replica).into_iter().for_each(|broker| self.probe(broker));
    }

    fn probe(self: &Rc<Self>, broker: BrokerIdAndEpoch) {
        let reached = self.lost.reached.borrow().get(&broker).cloned();
        logging::debug!(
            broker = broker.id.0,
            address = ?reached.as_ref().map(|it| it.address),
            "checking whether a broker's process has exited"
        );
        let hung_up = monotonic(&self.core);
        if let Some(reached) = reached
            && self.lost.sought.borrow_mut().insert(broker, hung_up).is_none()
        {
            let active = Rc::clone(self);
            self.core.rt.spawn("broker-lost", probe(active, broker, reached)).detach();
        }
    }
}

/// The unfenced brokers other than this node.
fn unfenced(replica: &MetadataReplica) -> Vec<BrokerIdAndEpoch> {
    let own = replica.core.node.id;
    replica.committed(|loader| {
        let brokers = loader.image().brokers().iter();
        let brokers = brokers.filter(|broker| !broker.fenced && broker.id != own);
        brokers.map(|broker| BrokerIdAndEpoch { id: broker.id, epoch: broker.epoch }).collect()
    })
}

/// Probes a broker that disconnected, and fences it if its process has exited.
async fn probe(active: Rc<ActiveController>, broker: BrokerIdAndEpoch, reached: Reached) {
    let Reached { address, unconfirmed } = reached;
    let attempt = async || match connect(&active.core.rt, address).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            active.lost.note(monotonic(&active.core), broker);
            Attempt::Refused
        }
        // A process that was just killed may hold its port for some milliseconds more.
        outcome => {
            logging::debug!(%address, ?outcome, "a broker's port does not refuse connections");
            Attempt::Unclear
        }
    };
    // A new disconnect extends the probe: the broker may close one connection, and die later.
    let is_sought = || {
        let hung_up = active.lost.sought.borrow().get(&broker).copied().unwrap_or_default();
        monotonic(&active.core) < hung_up + TIMEOUT
    };
    let is_gone = peer::has_ended(&active.core.rt, is_sought, attempt).await;
    active.lost.sought.borrow_mut().remove(&broker);
    if !is_gone {
        return;
    }
    if let Some(endpoint) = &unconfirmed
        && peer::has_only_other_addresses(&active.core.rt, endpoint, &[address]).await
    {
        return;
    }
    let unfenced = unfenced(&active.replica);
    let together = active.lost.together(monotonic(&active.core), &unfenced);
    if together > (unfenced.len() / 3).max(1) {
        logging::warn!(
            broker = broker.id.0,
            together,
            "a broker's port refuses connections, but several brokers failed at once, so it is \
             fenced only when its session times out"
        );
        active.amend(|controller| controller.doubt_broker(broker.id, broker.epoch));
        return;
    }
    let BrokerIdAndEpoch { id, epoch } = broker;
    let fenced = active
        .propose_wide(move |controller, turn| controller.fence_ended_broker(turn.now, id, epoch));
    if fenced.await == Ok(true) {
        logging::warn!(broker = id.0, "broker fenced: its process has ended");
    }
}

async fn connect(rt: &Rt, address: SocketAddr) -> io::Result<()> {
    match select(pin!(rt.connect(address)), pin!(rt.sleep(TIMEOUT))).await {
        Either::Left((Ok(stream), _)) => {
            stream.shutdown().await;
            Ok(())
        }
        Either::Left((Err(error), _)) => Err(error),
        Either::Right(_) => Err(io::ErrorKind::TimedOut.into()),
    }
}

/// Keeps trying each registered broker's address until it has been reached once. This happens in
/// advance, because a broker may die as soon as it starts serving.
pub(crate) async fn reach(replica: Rc<MetadataReplica>, lost: Rc<FastFencing>) {
    let core = &replica.core;
    let others = |image: &Image| {
        let others = image.brokers().iter().filter(|broker| broker.id != core.node.id);
        others
            .map(|broker| BrokerIdAndEpoch { id: broker.id, epoch: broker.epoch })
            .collect::<Vec<_>>()
    };
    // Reset the backoff when a broker is unfenced, because it opens its port then. The backoff may have grown
    // during its log recovery.
    let watched = |image: &Image| {
        (others(image), image.brokers().iter().map(|broker| broker.fenced).collect::<Vec<_>>())
    };
    let mut backoff = Backoff::new(REACH_MIN, REACH_MAX);
    while !core.is_draining() {
        let seen = replica.committed(|loader| watched(loader.image()));
        let registered = &seen.0;
        lost.reached.borrow_mut().retain(|broker, _| registered.contains(broker));
        lost.misdirected.borrow_mut().retain(|broker| registered.contains(broker));
        let mut is_done = true;
        for &broker in registered {
            if !lost.reached.borrow().contains_key(&broker) {
                is_done &= try_to_reach(&replica, &lost, broker).await;
            }
        }
        let changed = replica.differs(&seen, watched);
        if is_done {
            changed.await;
            backoff.reset();
            continue;
        }
        match select(pin!(changed), pin!(core.rt.sleep(backoff.pause()))).await {
            Either::Left(_) => backoff.reset(),
            Either::Right(_) => backoff.grow(),
        }
    }
}

/// Tries a broker's addresses once, and returns whether it has been reached.
async fn try_to_reach(
    replica: &MetadataReplica,
    lost: &FastFencing,
    broker: BrokerIdAndEpoch,
) -> bool {
    let Some((endpoint, address, opening)) = first_to_accept(replica, broker.id).await else {
        return false;
    };
    let note = |address, unconfirmed| {
        lost.reached.borrow_mut().insert(broker, Reached { address, unconfirmed });
    };
    // The port counts until another node responds there, because a broker that has just started may be too busy
    // to respond, and die meanwhile.
    if !lost.misdirected.borrow().contains(&broker) {
        note(address, Some(endpoint.clone()));
    }
    if let Some(opening) = opening {
        let peers = &replica.core.peers;
        let peer = peers.node_at(broker.id, endpoint);
        match peers.brokers.open_as(&peer, opening, TIMEOUT).await {
            Ok(it) => note(it.address(), it.node_id().is_none().then_some(peer.endpoint)),
            Err(PeerError::Misdirected(_)) => {
                lost.misdirected.borrow_mut().insert(broker);
                lost.reached.borrow_mut().remove(&broker);
            }
            Err(_) => {}
        }
    }
    let is_reached = lost.reached.borrow().contains_key(&broker);
    if is_reached {
        logging::debug!(broker = broker.id.0, epoch = broker.epoch, "reached a broker's address");
    }
    is_reached
}

/// The first endpoint in a broker's registration that accepts a connection, beginning with the inter-broker
/// listener. With it come its address, and how to ask which node is there, unless this node lacks the TLS settings.
async fn first_to_accept(
    replica: &MetadataReplica,
    id: BrokerId,
) -> Option<(Endpoint, SocketAddr, Option<OpenStage>)> {
    let (rt, config) = (&replica.core.rt, &replica.core.node.config);
    let endpoints =
        replica.committed(|loader| Some(loader.image().brokers().get(id)?.endpoints.to_vec()))?;
    let (first, others): (Vec<_>, Vec<_>) =
        endpoints.into_iter().partition(|it| *it.name == *config.inter_broker_listener());
    for registered in first.iter().chain(&others) {
        let endpoint = Endpoint { host: registered.host.to_string(), port: registered.port };
        let Ok(address) = peer::reach(rt, &endpoint, TIMEOUT).await else { continue };
        let plain = [ListenerSecurity::Plaintext, ListenerSecurity::SaslPlaintext];
        let has_settings =
            config.roles().broker && *registered.name == *config.inter_broker_listener();
        let opening = match plain.iter().any(|it| it.id() == registered.security_protocol) {
            true => Some(OpenStage::PlainGreeting),
            false => has_settings.then_some(OpenStage::Greeting),
        };
        return Some((endpoint, address, opening));
    }
    None
}

/// The initial delay between attempts to reach brokers that were not reached yet.
const REACH_MIN: Duration = Duration::from_millis(25);
const REACH_MAX: Duration = Duration::from_millis(500);
/// How long a broker is probed after it disconnects, and the timeout of one connection attempt.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Ports that begin to refuse connections within this time count as failing together.
const TOGETHER: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restarted_broker_does_not_count_as_failing_with_others() {
        let broker = |id, epoch| BrokerIdAndEpoch { id: BrokerId(id), epoch };
        let (lost, now) = (FastFencing::default(), Duration::from_secs(5));
        lost.note(now, broker(2, 7));
        lost.note(now, broker(3, 8));
        lost.note(now, broker(3, 8));
        assert_eq!(lost.together(now, &[broker(1, 5), broker(2, 7), broker(3, 8)]), 2);
        assert_eq!(lost.together(now, &[broker(1, 5), broker(2, 9), broker(3, 8)]), 1);
        lost.note(now, broker(3, 10));
        assert_eq!(lost.together(now, &[]), 1, "it died twice");
        assert_eq!(lost.together(now + TOGETHER, &[]), 0);
    }
}
