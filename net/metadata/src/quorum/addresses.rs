//! Finds the addresses of the other controllers.
//!
//! Addresses come from the newest voter set, or else from `controller.quorum.voters`. A controller
//! with a new address may be elected before this node has read that address, so the leader's
//! address in a request or response takes precedence. That holds only for its epoch: a controller
//! must restart to change its address, and never leads in the same epoch again.
//!
//! Without a leader no stored address can change. So if another node or none responds at a voter's address, a
//! candidate searches for that voter at the other known addresses.
//!
//! A voter that has moved updates the voter set, its controller's registration and its broker's in separate steps. If
//! it stops in between, any of them may have the newest address.

use engine::ids::BrokerId;
use lean::{SortedMap, SortedSet};
use net_core::core::Core;
use net_core::peer::{Endpoint, Peer};
use replication::controller::notes::Note;
use replication::image::{self, Image};
use replication::quorum::{LeaderAndEpoch, VoterEndpoint};
use wire::plant::PlantedBug;

use super::MetadataReplica;
use super::leader_address::LeaderAddress;
use crate::dirs::controllers::ADDRESSES_MAX;

impl MetadataReplica {
    /// The quorum's leader at its address, if it is known and another node.
    pub(crate) fn active_controller(&self) -> Option<Peer> {
        let leader = self.quorum.borrow().leader()?;
        (leader != self.core.node.id).then(|| self.peer(leader))?
    }

    /// A controller at its address.
    pub(super) fn peer(&self, controller: BrokerId) -> Option<Peer> {
        Some(self.core.peers.node_at(controller, self.address_of(controller)?))
    }

    /// Resolves when a leader is known, other than the one and the epoch at the time of this call.
    pub(crate) fn next_leader(&self) -> impl Future<Output = ()> {
        let before = (self.epoch(), self.leader());
        self.progress
            .until(move || self.leader().is_some() && (self.epoch(), self.leader()) != before)
    }

    /// The address of a controller.
    pub(crate) fn address_of(&self, controller: BrokerId) -> Option<Endpoint> {
        self.address_as_leader(controller).or_else(|| self.address_as_voter(controller))
    }

    /// The addresses at which other controllers may be: the voters, and the bootstrap servers.
    pub fn controllers(&self) -> Vec<Endpoint> {
        let node = &self.core.node;
        let voters: Vec<BrokerId> = self.quorum.borrow().voters().ids().collect();
        let others = || voters.iter().copied().filter(|id| *id != node.id);
        let is_own = |server: &Endpoint| {
            let voters = node.config.voters().iter();
            let mut named = voters.filter(|voter| voter.address == *server);
            let own = &node.controller_listeners;
            let mut own = own.iter().map(|it| (&it.advertised_host, it.advertised_port));
            named.any(|voter| voter.id == node.id.0)
                || own.any(|(host, port)| *host == server.host && port == server.port)
        };
        let servers = node.config.bootstrap_servers().iter().filter(|server| !is_own(server));
        // The reported address of the leader may be wrong, so its address as a voter is tried too.
        let is_tried = |_: &BrokerId| !self.core.rt.planted(PlantedBug::StaleAddresses);
        let candidates = others()
            .filter_map(|id| self.address_of(id))
            .chain(others().filter(is_tried).filter_map(|id| self.address_as_voter(id)))
            .chain(self.active_controller().map(|it| it.endpoint))
            .chain(servers.cloned());
        let mut found = Vec::new();
        for candidate in candidates {
            if !found.contains(&candidate) {
                found.push(candidate);
            }
        }
        found
    }

    /// The voters, and then the other controllers that were started with `--cluster` or `--join`.
    /// This node may be among them.
    pub(crate) fn known_controllers(&self) -> Vec<(BrokerId, Endpoint)> {
        let mut ids: Vec<BrokerId> = self.quorum.borrow().voters().ids().collect();
        self.committed(|loader| {
            let registered = loader.image().controllers().iter().map(|controller| controller.id);
            let is_other =
                |id: &BrokerId| !ids.contains(id) && Note::Member(*id).is_set(loader.image());
            let others: Vec<_> = registered.filter(is_other).collect();
            ids.extend(others);
        });
        let registered = |id| self.registered_addresses(id).into_iter().next();
        let address = |id| Some((id, self.address_of(id).or_else(|| registered(id))?));
        ids.into_iter().filter_map(address).take(ADDRESSES_MAX).collect()
    }

    /// A controller's addresses, as [`registered_in`] the committed metadata.
    pub(super) fn registered_addresses(&self, controller: BrokerId) -> Vec<Endpoint> {
        self.committed(|loader| registered_in(loader.image(), &self.core, controller))
    }

    /// Records the leader's address as given in a request or response.
    pub(super) fn note_leader_address(&self, leader: BrokerId, address: LeaderAddress) {
        let mut known = self.follower_state.addresses.0.borrow_mut();
        if self.core.rt.planted(PlantedBug::StaleAddresses) {
            return known.extend((!address.is_first_hand).then_some((leader, address)));
        }
        let rank = |it: &LeaderAddress| (it.epoch, it.is_first_hand);
        let is_current = address.epoch >= self.epoch();
        if is_current && known.values().all(|known| rank(known) <= rank(&address)) {
            *known = SortedMap::from([(leader, address)]);
        }
    }

    /// Picks, from a controller's endpoints, the one that this node connects to.
    pub(crate) fn listener_among(&self, endpoints: &[VoterEndpoint]) -> Option<Endpoint> {
        let name = self.core.node.config.controller_listener_name();
        let named = endpoints.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        let endpoint = named.or(endpoints.first())?;
        Some(Endpoint { host: endpoint.host.to_string(), port: endpoint.port })
    }

    pub(super) fn address_as_leader(&self, controller: BrokerId) -> Option<Endpoint> {
        let known = self.follower_state.addresses.0.borrow();
        let address = known.get(&controller)?;
        let leads = self.quorum.borrow().known()
            == LeaderAndEpoch { epoch: address.epoch, leader: Some(controller) };
        (leads || self.core.rt.planted(PlantedBug::StaleAddresses))
            .then(|| address.endpoint.clone())
    }

    /// The addresses at which a voter may be that is not at its own: the stored and the registered ones of all
    /// voters, and the controller ports of the join addresses.
    pub(super) fn possible_addresses(&self) -> SortedSet<Endpoint> {
        let voters: Vec<BrokerId> = self.quorum.borrow().voters().ids().collect();
        // After a restart, nothing that follows the last snapshot counts as committed until there is a leader.
        let replayed = &self.follower_state.replayed_addresses;
        let mut known: SortedSet<_> = self.join_controllers().collect();
        for id in voters {
            known.extend(self.stored_address(id));
            known.extend(self.registered_addresses(id));
            known.extend(replayed.get(&id).cloned().unwrap_or_default());
        }
        known
    }

    /// The addresses at which a follower asks for the leader. The join addresses are among them only once it has
    /// had no leader for longer than a failover takes, because they may be years old.
    pub(super) fn fallback_addresses(&self) -> Vec<Endpoint> {
        let mut found = self.controllers();
        if !self.has_heard_lately() {
            let joined: Vec<_> = self.join_controllers().filter(|it| !found.contains(it)).collect();
            found.extend(joined);
        }
        found
    }

    /// The controller ports of the join addresses, without this node's own.
    fn join_controllers(&self) -> impl Iterator<Item = Endpoint> {
        let own = &self.core.node.controller_listeners;
        let joined = self.core.node.config.join_addresses().into_iter();
        joined.map(|it| Endpoint { port: it.port.saturating_add(1), ..it }).filter(|it| {
            !own.iter().any(|own| own.advertised_host == it.host && own.advertised_port == it.port)
        })
    }

    /// Uses this address for a voter until its stored address changes.
    pub(super) fn note_moved(&self, voter: BrokerId, found: Endpoint) {
        let Some(stored) = self.stored_address(voter) else { return };
        let (addresses, mut moved) = ((stored, found), self.follower_state.moved.borrow_mut());
        if addresses.0 != addresses.1 && moved.get(&voter) != Some(&addresses) {
            let (stored, found) = &addresses;
            logging::warn!(
                "voter {voter} responds at {found}, and not at its address {stored}; the \
                 election continues with the new address. If controller.quorum.voters is set, \
                 correct it on every node"
            );
        }
        moved.insert(voter, addresses);
    }

    /// Notes that a voter has not responded at this address. If it had moved there, it may be back at its stored one.
    pub(super) fn note_absent(&self, voter: BrokerId, at: &Endpoint) {
        self.follower_state.moved.borrow_mut().retain(|id, (_, found)| *id != voter || found != at);
    }

    fn address_as_voter(&self, controller: BrokerId) -> Option<Endpoint> {
        let stored = self.stored_address(controller)?;
        let moved = self.follower_state.moved.borrow();
        let found = moved.get(&controller).filter(|(before, _)| *before == stored);
        Some(found.map_or(stored, |(_, found)| found.clone()))
    }

    fn stored_address(&self, controller: BrokerId) -> Option<Endpoint> {
        let quorum = self.quorum.borrow();
        let voter = quorum.voters().voters.get(&controller);
        voter.and_then(|voter| self.listener_among(&voter.endpoints)).or_else(|| {
            let voters = self.core.node.config.voters();
            Some(voters.iter().find(|voter| voter.id == controller.0)?.address.clone())
        })
    }
}

/// The addresses at which the node of `core` may reach a controller, by the registrations in `image`. The
/// controller's own comes first. If the node's broker has registered from another host, the same port there follows.
///
/// That address is a guess, and this node logs in there. So it is used only for a node of `--cluster` or `--join`,
/// and not if both registrations have the same incarnation id. One process may well advertise two hosts.
pub(super) fn registered_in(image: &Image, core: &Core, id: BrokerId) -> Vec<Endpoint> {
    let config = &core.node.config;
    let Some(controller) = image.controllers().get(id) else { return Vec::new() };
    let Some(own) = named(&controller.endpoints, config.controller_listener_name()) else {
        return Vec::new();
    };
    let broker = image.brokers().get(id).filter(|it| it.incarnation != controller.incarnation);
    let broker = broker.filter(|_| Note::Member(id).is_set(image));
    let moved = broker.and_then(|it| named(&it.endpoints, config.inter_broker_listener()));
    let hosts = std::iter::once(own).chain(moved.filter(|it| it.host != own.host));
    hosts.map(|it| Endpoint { host: it.host.to_string(), port: own.port }).collect()
}

fn named<'a>(all: &'a [image::Endpoint], listener: &str) -> Option<&'a image::Endpoint> {
    all.iter().find(|it| it.name.eq_ignore_ascii_case(listener)).or(all.first())
}
