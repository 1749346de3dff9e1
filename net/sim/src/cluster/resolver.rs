//! Clusters whose nodes reach each other by host name, and a DNS resolver that hangs.

use std::time::Duration;

use engine::rt::sim::ResolverOptions;

use super::Run;
use super::settings::{CONTROLLERS, Layout};
use crate::node::Node;

/// Replaces the addresses by which nodes reach each other with names.
pub(super) fn use_names(nodes: &mut [Node], layout: &Layout) {
    let host = |place: usize| format!("node-{}.invalid", place + 1);
    let voter = |place: usize| format!("{}@{}:{CONTROLLERS}", place + 1, host(place));
    let voters: Vec<String> = layout.controllers.clone().map(voter).collect();
    for (place, node) in nodes.iter_mut().enumerate() {
        node.world.set_host(&host(place), &[node.addr.ip()]);
        node.set([format!("controller.quorum.voters={}", voters.join(","))]);
        if layout.brokers.contains(&place) {
            let port = node.addr.port();
            node.set([format!("advertised.listeners=PLAINTEXT://{}:{port}", host(place))]);
        }
    }
}

impl Run {
    /// DNS lookups take seconds and may then fail, on one node or on all. Connections are reset, so
    /// that the nodes need lookups.
    pub(super) fn slow_resolver(&mut self, place: usize) {
        // A node that starts meanwhile cannot resolve the others, so its metadata stays stale.
        self.scene.history.borrow_mut().outdated = true;
        let places = if self.rng.one_in(2) { place..place + 1 } else { 0..self.nodes.len() };
        let delay = Duration::from_millis(self.rng.between(100, 10_000));
        let slow = ResolverOptions { delay, fails: !self.rng.one_in(3) };
        self.scene.say(|| format!("lookups take {delay:?} on {} nodes", places.len()));
        places.clone().for_each(|place| self.world.set_resolver(self.machine(place), slow));
        for other in (0..self.nodes.len()).filter(|other| *other != place) {
            self.world.reset_connections(self.machine(place), self.machine(other));
        }
        self.last(15_000);
        let usual = ResolverOptions::default();
        places.for_each(|place| self.world.set_resolver(self.machine(place), usual));
    }
}
