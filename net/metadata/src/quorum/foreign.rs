//! Two clusters at one address. That happens if a node starts with an empty disk while the other
//! nodes are down, or without `--join`. A call for a host that this node does not advertise is no such case:
//! its sender only has an outdated address.

use std::cell::RefCell;

use engine::ids::BrokerId;
use lean::SortedSet;
use net_core::calls::quorum::ForeignRequest;
use net_core::core::log_limit::Incidents;
use net_core::peer::Endpoint;

use super::MetadataReplica;
use crate::boot_error::BootError;

/// What this node has seen of other clusters.
#[derive(Default)]
pub(super) struct Foreign {
    /// The calls of other clusters. They all count as one incident.
    calls: Incidents,
    /// The controller addresses that have rejected this node's cluster id in a Fetch.
    controllers: RefCell<SortedSet<Endpoint>>,
}

impl MetadataReplica {
    /// Warns, once per incident, that a node of Kafka responds for another cluster at a node's address.
    pub(crate) fn warn_of_stray(&self, id: BrokerId, at: &Endpoint) {
        if self.core.node.outgoing.to_controllers.misdirections.begins(at, self.core.rt.now()) {
            logging::warn!(
                "node {id} is missing, because the node at its address {at} belongs to another \
                 cluster; if it has lost its disk, stop it, empty its log directories, and start \
                 it with --join. Until then its clients use that other cluster"
            );
        }
    }

    /// Handles a Vote or BeginQuorumEpoch of another cluster. A lone node that has taken the place
    /// of that cluster's voter stops, so that clients write no more into a cluster that must go.
    pub(crate) fn note_foreign_request(&self, request: &ForeignRequest) {
        let (node, other) = (&self.core.node, request.cluster_id.escape_debug());
        if !request.is_for_own_host {
            if self.is_new_call() {
                logging::warn!(
                    "a node of cluster {other} has called this node, and is ignored; it probably \
                     has an outdated address for one of its own controllers"
                );
            }
            return;
        }
        let is_lone = self.is_alone()
            && self.committed(|loader| {
                let image = loader.image();
                image.brokers().iter().all(|broker| broker.id == node.id)
                    && image.controllers().iter().all(|controller| controller.id == node.id)
            });
        let what = format!(
            "cluster {other} expects one of its controllers at this node's address, but this node \
             belongs to cluster {}; if it was a node of {other} and has lost its disk, empty its \
             log directories, which deletes what clients wrote to it since, and start it with \
             --join. Otherwise give it another address, or correct the other cluster's settings",
            node.cluster_id
        );
        // A wrong address in another node's settings comes without a directory, and stops nothing.
        if is_lone && request.names_directory && node.config.is_joinable() {
            self.stop_node(BootError::Mismatch(what));
        } else if self.is_new_call() {
            logging::warn!("{what}");
        }
    }

    fn is_new_call(&self) -> bool {
        let any = Endpoint { host: String::new(), port: 0 };
        self.follower_state.foreign.calls.begins(&any, self.core.rt.now())
    }

    /// Notes that the controller at this address has rejected this node's cluster id.
    pub(super) fn note_foreign_controller(&self, at: &Endpoint) {
        let known = self.controllers();
        let mut foreign = self.follower_state.foreign.controllers.borrow_mut();
        foreign.insert(at.clone());
        foreign.retain(|it| known.contains(it));
    }

    /// Whether this node's start goes on although a controller belongs to another cluster. One node with a new
    /// disk or a wrong `cluster.id` must not keep the other nodes from starting.
    pub(super) fn outlasts_foreign_controller(&self) -> bool {
        let (known, foreign) = (self.controllers(), &self.follower_state.foreign.controllers);
        let may_be_needed = self.end().0 > 0 || self.is_voter();
        self.core.node.config.is_joinable() && known.len() > 1
            || may_be_needed && known.iter().any(|it| !foreign.borrow().contains(it))
    }
}
