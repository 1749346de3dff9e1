//! Activates this node's controller whenever the node leads the quorum, and makes it resign when
//! that ends.

use std::rc::Rc;
use std::time::Duration;

use net_core::core::node::{endpoints, supported_features};
use replication::controller::activate::RegisterController;
use replication::controller::{agreement, node_users};
use replication::features::{KEEPS_DELETED, SERVES_MIRRORS};
use replication::image::LevelRange;
use replication::quorum::format::bootstrap_levels;
use replication::record::MetadataRecord;
use wire::primitives::Uuid;

use super::fast_fencing::{self, FastFencing};
use super::{
    ActiveController, BootError, ControllerCore, auto_join, initial_users, registration, strays,
};
use crate::dirs::Dirs;
use crate::quorum::{MetadataReplica, format};

/// The state that the controller needs each time it becomes active.
pub struct ActivationContext {
    pub(super) core: Rc<ControllerCore>,
    pub(super) replica: Rc<MetadataReplica>,
    /// The first records of a new cluster.
    pub(super) bootstrap: Vec<MetadataRecord>,
    pub(super) incarnation: Uuid,
    pub(super) lost: Rc<FastFencing>,
}

impl ActivationContext {
    /// Reads the bootstrap records, and starts probing the brokers' addresses. The controller is
    /// not active yet.
    pub async fn new(
        core: &Rc<ControllerCore>,
        replica: &Rc<MetadataReplica>,
        dirs: &Dirs,
        incarnation: Uuid,
    ) -> Result<Self, BootError> {
        let of_empty_log = replica.committed(|loader| loader.bootstrap_records());
        let root = &dirs.metadata_dir().path;
        let bootstrap = match format::bootstrap(&replica.core.rt, root, of_empty_log).await {
            Err(error) if replica.has_history() => {
                logging::warn!("{error}; only a new cluster needs this file, so it may be removed");
                bootstrap_levels()
            }
            read => read?,
        };
        let users = replica.core.node.config.initial_users().iter();
        let users = users.map(|login| initial_users::record(&replica.core.rt, login));
        let bootstrap = bootstrap.into_iter().chain(users).collect();
        let lost = Rc::<FastFencing>::default();
        let reach = fast_fencing::reach(Rc::clone(replica), Rc::clone(&lost));
        replica.core.rt.spawn("broker-addresses", reach).detach();
        Ok(Self {
            core: Rc::clone(core),
            replica: Rc::clone(replica),
            bootstrap,
            incarnation,
            lost,
        })
    }

    /// This controller's registration request.
    pub(super) fn registration(&self) -> RegisterController {
        let node = &self.replica.core.node;
        let mirrors = (SERVES_MIRRORS.to_owned(), LevelRange { min: 0, max: 1 });
        let keeps = (KEEPS_DELETED.to_owned(), mirrors.1);
        let own = [mirrors, keeps, agreement::listed_defaults(&node.config)];
        let own = own.into_iter().chain(node_users::listed_user(&node.config));
        RegisterController {
            id: node.id,
            incarnation: self.incarnation,
            endpoints: endpoints(match &node.controller_listeners[..] {
                [] => &node.listeners,
                own => own,
            }),
            features: supported_features().into_iter().chain(own).collect(),
        }
    }

    /// Runs the controller whenever this node leads the quorum, starting with `first` if it is
    /// already active.
    pub async fn serve(self, first: Option<Rc<ActiveController>>) {
        let registering = registration::run(Rc::clone(&self.replica), self.registration());
        let rt = &self.replica.core.rt;
        rt.spawn("controller-registration", registering).detach();
        let placing = auto_join::run(Rc::clone(&self.core), Rc::clone(&self.replica));
        rt.spawn("voter-place", placing).detach();
        rt.spawn("strays", strays::run(Rc::clone(&self.core), Rc::clone(&self.replica))).detach();
        let mut active = first;
        loop {
            if let Some(active) = active.take() {
                self.replica.deposed(active.epoch).await;
                active.resign();
                // Start following the leader: a former lone voter has no fetch task yet.
                self.replica.follow_others();
                logging::info!(
                    "this node is no longer the active controller, because it no longer leads \
                     the quorum"
                );
            }
            self.replica.elected().await;
            if self.replica.core.is_draining() {
                return;
            }
            match ActiveController::become_active(&self).await {
                Ok(taken) => {
                    let last_followed = self.replica.last_heard().map(|(node, _)| node.0);
                    let epoch = taken.epoch.0;
                    logging::info!(epoch, last_followed, "this node is now the active controller");
                    taken.take_over();
                    active = Some(taken);
                }
                // Another node may lead by now; if not, activation is retried.
                Err(error) => {
                    logging::warn!(
                        "failed to become the active controller, will retry if this node still leads the quorum: {error}"
                    );
                    self.replica.core.rt.sleep(PAUSE).await;
                }
            }
        }
    }
}

const PAUSE: Duration = Duration::from_millis(100);
