//! The simulated name service: a table of hosts for the world or for one node, and a delay for each node.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use super::{Core, NodeId, World};
use crate::rt::names::Lookup;

/// How the name service responds to one node.
#[derive(Clone, Copy, Debug)]
pub struct ResolverOptions {
    /// How long a lookup takes.
    pub delay: Duration,
    /// Whether a lookup fails after the delay.
    pub fails: bool,
}

impl Default for ResolverOptions {
    fn default() -> Self {
        Self { delay: Duration::from_micros(300), fails: false }
    }
}

/// A world's name service.
#[derive(Default)]
pub(super) struct NameService {
    hosts: BTreeMap<String, Vec<IpAddr>>,
    /// The tables of the nodes that do not use the world's.
    own_hosts: BTreeMap<NodeId, BTreeMap<String, Vec<IpAddr>>>,
    /// Options and the number of lookups so far.
    nodes: BTreeMap<NodeId, (ResolverOptions, u64)>,
}

impl World {
    /// Gives a host name these addresses. Only `localhost` has one from the start.
    pub fn set_host(&self, host: &str, addresses: &[IpAddr]) {
        self.shared.name_service.borrow_mut().hosts.insert(host.to_owned(), addresses.to_vec());
    }

    /// Gives a node a table of its own, as a cache with old records does. No other name exists for it.
    pub fn set_hosts_of(&self, node: NodeId, hosts: &[(&str, IpAddr)]) {
        let hosts = hosts.iter().map(|(host, ip)| ((*host).to_owned(), vec![*ip])).collect();
        self.shared.name_service.borrow_mut().own_hosts.insert(node, hosts);
    }

    /// Sets the resolver's behaviour for the lookups that the node begins from now on.
    pub fn set_resolver(&self, node: NodeId, options: ResolverOptions) {
        self.shared.name_service.borrow_mut().nodes.entry(node).or_default().0 = options;
    }

    /// Lookups that the node has begun so far.
    #[must_use]
    pub fn lookups(&self, node: NodeId) -> u64 {
        self.shared.name_service.borrow().nodes.get(&node).map_or(0, |(_, lookups)| *lookups)
    }
}

impl Core {
    /// Carries out a lookup in the background.
    pub(in crate::rt) fn look_up(self: &Rc<Self>, lookup: Lookup) {
        let mut service = self.shared.name_service.borrow_mut();
        let (options, lookups) = service.nodes.entry(self.node()).or_default();
        *lookups += 1;
        let ResolverOptions { delay, fails } = *options;
        let own = service.own_hosts.get(&self.node());
        let result = match own.unwrap_or(&service.hosts).get(lookup.host()) {
            _ if fails => Err("temporary failure in name resolution".to_owned()),
            Some(ips) => Ok(ips.iter().map(|ip| SocketAddr::new(*ip, 0)).collect()),
            None if lookup.host() == "localhost" => Ok(vec![(Ipv4Addr::LOCALHOST, 0).into()]),
            None if own.is_some() => Ok(Vec::new()),
            None => Err("name or service not known".to_owned()),
        };
        self.call_after(delay, move |_| lookup.finish(result));
    }
}
