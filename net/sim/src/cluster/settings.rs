//! How the nodes of a cluster are configured.

use std::ops::Range;

use crate::node::{Node, node_settings};
use crate::options::Options;
use crate::rng::Rng;

/// The index ranges of the nodes that are brokers and controllers.
pub(crate) struct Layout {
    pub(crate) brokers: Range<usize>,
    pub(crate) controllers: Range<usize>,
}

impl Layout {
    pub(super) fn draw(rng: &mut Rng, options: Options) -> Self {
        let brokers = 0..usize::from(options.nodes);
        let drawn = *rng.pick(&[0, 0, 1, 3, 3]);
        let controllers = match usize::from(options.controllers.unwrap_or(drawn)) {
            0 => brokers.clone(),
            count => brokers.end..brokers.end + count,
        };
        Self { brokers, controllers }
    }

    pub(super) fn nodes(&self) -> Range<usize> {
        0..self.controllers.end
    }
}

/// The settings that all nodes share. Some clusters get short failure detection timeouts, others
/// the defaults.
pub(super) fn common(rng: &mut Rng, options: Options) -> Vec<String> {
    let mut settings = node_settings(rng);
    let own = [
        "cluster.id=AAAAAAAAAAAAAAAAAAAAAg",
        "controller.listener.names=CONTROLLER",
        "default.replication.factor=3",
        "min.insync.replicas=2",
        "transaction.state.log.min.isr=2",
        // Lets the audit fetch from followers, to compare replicas.
        "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
    ];
    settings.extend(own.map(str::to_owned));
    for topic in ["offsets.topic", "transaction.state.log"] {
        settings.push(format!("{topic}.replication.factor={}", options.nodes.min(3)));
    }
    if rng.one_in(2) {
        settings.push(format!("broker.session.timeout.ms={}", rng.between(1_000, 4_000)));
        settings.push("broker.heartbeat.interval.ms=300".to_owned());
        settings.push(format!("replica.lag.time.max.ms={}", rng.between(1_000, 10_000)));
    }
    if rng.one_in(2) {
        let election = rng.between(100, 500);
        settings.push(format!("controller.quorum.election.timeout.ms={election}"));
        settings.push(format!("controller.quorum.election.backoff.max.ms={election}"));
        settings.push(format!("controller.quorum.fetch.timeout.ms={}", election * 2));
    }
    // Frequent snapshots: nodes restart from them, and a node that was down has to fetch one.
    if rng.one_in(2) {
        let bytes = rng.between(1_000, 6_000);
        settings.push(format!("metadata.log.max.record.bytes.between.snapshots={bytes}"));
        settings.push(format!("metadata.max.retention.bytes={}", rng.pick(&[1, 1, 1 << 20])));
    }
    // Small fetches: even a few batches are a backlog that a follower copies in several rounds.
    if rng.one_in(3) {
        settings.push(format!("replica.fetch.max.bytes={}", rng.between(1, 2_000)));
    }
    settings
}

/// Sets each node's id, roles and listeners, and the quorum's voters.
pub(crate) fn introduce(nodes: &mut [Node], layout: &Layout) {
    let voter = |place: usize| format!("{}@{}:{CONTROLLERS}", place + 1, nodes[place].addr.ip());
    let voters: Vec<String> = layout.controllers.clone().map(voter).collect();
    for (place, node) in nodes.iter_mut().enumerate() {
        let (mut roles, mut listeners) = (Vec::new(), Vec::new());
        if layout.brokers.contains(&place) {
            roles.push("broker");
            listeners.push(format!("PLAINTEXT://{}", node.addr));
        }
        if layout.controllers.contains(&place) {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{}:{CONTROLLERS}", node.addr.ip()));
        }
        node.set([
            format!("node.id={}", place + 1),
            format!("process.roles={}", roles.join(",")),
            format!("listeners={}", listeners.join(",")),
            format!("controller.quorum.voters={}", voters.join(",")),
        ]);
    }
}

/// Gives a controller another port from its next start on. The other nodes' settings keep the old one.
pub(super) fn move_controller(node: &mut Node) {
    let old = format!(":{CONTROLLERS}");
    let moved = node.setting("listeners").replace(&old, &format!(":{MOVED_CONTROLLER}"));
    node.set([format!("listeners={moved}")]);
}

/// Port of a controller that has moved.
pub(super) const MOVED_CONTROLLER: u16 = 9094;
/// Port of the listener for controllers.
pub(super) const CONTROLLERS: u16 = 9093;
