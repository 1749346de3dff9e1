//! One core's connections to other nodes.

use std::ops::Deref;
use std::rc::Rc;

use engine::ids::BrokerId;

use super::{Endpoint, Peers};
use crate::core::Core;

/// A core with its connections to other nodes.
pub struct PeerCore {
    base: Rc<Core>,
    /// Connections to controllers.
    pub controllers: Peers,
    /// Connections to other brokers.
    pub brokers: Peers,
    /// Connections for this broker's heartbeats, which must not wait behind other requests.
    pub heartbeats: Peers,
}

impl PeerCore {
    pub fn new(base: &Rc<Core>) -> Rc<Self> {
        let (rt, node) = (&base.rt, &base.node);
        Rc::new(Self {
            base: Rc::clone(base),
            controllers: Peers::new(rt, node.id.0.to_string(), &node.to_controllers),
            heartbeats: Peers::new(rt, node.id.0.to_string(), &node.to_controllers),
            brokers: Peers::new(rt, node.id.0.to_string(), &node.to_brokers),
        })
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
