//! A network of its own for each node, so that any of them can be cut off from all others.
//!
//! Each node runs in a network namespace that is linked to a bridge, and the test connects through
//! the bridge itself. This needs permission to change the machine's network.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

/// A bridge, and the nodes on it.
pub(crate) struct Network {
    /// Makes device and namespace names unique across tests and test runs.
    run: u32,
    nodes: u8,
}

impl Network {
    /// Creates a connected network of `nodes` nodes; `None` without the needed permission.
    pub(crate) fn new(nodes: u8) -> Option<Self> {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let run = std::process::id() * 4 + MADE.fetch_add(1, Ordering::Relaxed);
        let network = Self { run, nodes };
        let bridge = network.bridge();
        let at_bridge = format!("{}/24", network.address(254));
        let is_made = ip(&["link", "add", &bridge, "type", "bridge"])
            && ip(&["addr", "add", &at_bridge, "dev", &bridge])
            && ip(&["link", "set", &bridge, "up"])
            && (1..=nodes).all(|node| network.add(node));
        is_made.then_some(network)
    }

    fn add(&self, node: u8) -> bool {
        let (name, cable, bridge) = (self.namespace(node), self.cable(node), self.bridge());
        let address = format!("{}/24", self.address(node));
        ip(&["netns", "add", &name])
            && ip(&["link", "add", &cable, "type", "veth", "peer", "name", "eth0", "netns", &name])
            && ip(&["link", "set", &cable, "master", &bridge, "up"])
            && ip(&["-n", &name, "addr", "add", &address, "dev", "eth0"])
            && ip(&["-n", &name, "link", "set", "eth0", "up"])
            && ip(&["-n", &name, "link", "set", "lo", "up"])
    }

    /// Takes a node's link down, or brings it up again.
    pub(crate) fn connect(&self, node: u8, on: bool) {
        let state = if on { "up" } else { "down" };
        assert!(ip(&["link", "set", &self.cable(node), state]), "node {node} {state}");
    }

    /// Starts or stops dropping all packets between a node and the other nodes. The test still
    /// reaches all of them.
    pub(crate) fn isolate(&self, node: u8, on: bool) {
        let others = (1..=self.nodes).filter(|other| *other != node);
        for (from, to) in others.flat_map(|other| [(node, other), (other, node)]) {
            let (namespace, address) = (self.namespace(from), self.address(to));
            // Packets for an unused MAC address vanish without an error.
            let change: &[&str] = match on {
                true => &["replace", &address, "lladdr", "02:00:00:00:00:01", "nud", "permanent"],
                false => &["del", &address],
            };
            assert!(ip(&[&["-n", &namespace, "neigh"], change, &["dev", "eth0"]].concat()));
        }
    }

    /// The IP address of a node. Nodes are numbered from 1.
    pub(crate) fn address(&self, node: u8) -> String {
        format!("10.{}.{}.{node}", 200 + self.run % 50, self.run / 50 % 250)
    }

    pub(crate) fn namespace(&self, node: u8) -> String {
        format!("odradek-{}-{node}", self.run)
    }

    // Names of devices have 15 characters at most.
    fn bridge(&self) -> String {
        format!("odr{}b", self.run)
    }

    fn cable(&self, node: u8) -> String {
        format!("odr{}c{node}", self.run)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for node in 1..=self.nodes {
            ip(&["link", "del", &self.cable(node)]);
            ip(&["netns", "del", &self.namespace(node)]);
        }
        ip(&["link", "del", &self.bridge()]);
    }
}

/// Wraps a command so that it runs in a network namespace.
pub(crate) fn inside(namespace: &str, command: &Command) -> Command {
    let mut inside = Command::new("ip");
    inside.args(["netns", "exec", namespace]).arg(command.get_program()).args(command.get_args());
    inside.stdin(Stdio::null());
    inside
}

/// Runs `ip` and returns whether it succeeded.
fn ip(arguments: &[&str]) -> bool {
    let mut command = Command::new("ip");
    command.args(arguments).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}
