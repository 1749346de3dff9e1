//! One core's connections to other nodes.

use std::ops::Deref;
use std::rc::Rc;

use engine::ids::BrokerId;

use super::{Endpoint, Peers};
use crate::core::Core;

/// A core with its connections to other nodes.
///
/// A request holds its connection until it has its response. So the requests are divided among pools by what
/// they wait for on the other node, and none of them waits for a request of its own pool.
pub struct PeerCore {
    base: Rc<Core>,
    /// To controllers, for heartbeats and elections, which must not wait behind other requests.
    pub heartbeats: Peers,
    /// To controllers, for this node's other requests, such as changes of an ISR.
    pub controllers: Peers,
    /// To controllers, for what clients request. Their number has no limit.
    pub forwarded: Peers,
    /// To brokers, for requests that wait for no other node.
    pub brokers: Peers,
    /// To brokers, for writes that wait for followers: records, schemas and the state of share partitions.
    pub writes: Peers,
    /// To brokers, for the markers of transactions, which wait for followers.
    pub markers: Peers,
    /// To transaction coordinators, for producers' first records in a partition. They wait for the markers of
    /// the transaction before.
    pub txn_checks: Peers,
}

impl PeerCore {
    pub fn new(base: &Rc<Core>) -> Rc<Self> {
        let (rt, node) = (&base.rt, &base.node);
        let controllers = Peers::new(rt, node.id.0.to_string(), &node.to_controllers);
        let brokers = Peers::new(rt, node.id.0.to_string(), &node.to_brokers);
        Rc::new(Self {
            base: Rc::clone(base),
            heartbeats: controllers.beside(),
            forwarded: controllers.beside(),
            controllers,
            writes: brokers.beside(),
            markers: brokers.beside(),
            txn_checks: brokers.beside(),
            brokers,
        })
    }

    /// Closes the idle connections to a broker that may have restarted.
    pub fn close_idle_to_broker(&self, endpoint: &Endpoint) {
        for peers in [&self.brokers, &self.writes, &self.markers, &self.txn_checks] {
            peers.close_idle(endpoint);
        }
    }

    /// A broker's endpoint on the inter-broker listener.
    pub fn broker_endpoint(&self, id: BrokerId) -> Option<Endpoint> {
        let listener = self.node.config.inter_broker_listener();
        let image = self.image();
        let mut endpoints = image.brokers().get(id)?.endpoints.iter();
        let found = endpoints.find(|known| *known.name == *listener)?;
        Some(Endpoint { host: found.host.to_string(), port: found.port })
    }
}

impl Deref for PeerCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}
