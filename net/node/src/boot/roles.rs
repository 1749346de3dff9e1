//! Starts a node's roles on core 0: its replica of the metadata log, its controller and its broker.

use std::pin::pin;
use std::rc::Rc;

use api_data::ApiCore;
use futures_util::future::{Either, select};
use net_broker::broker::{Broker, checked_time};
use net_core::peer::Endpoint;
use net_metadata::controller::ActiveController;
use net_metadata::controller::duplicate::StartingNode;
use net_metadata::controller::term::ActivationContext;
use net_metadata::dirs::{Dirs, random_id};
use net_metadata::quorum::MetadataReplica;
use net_metadata::quorum::replay::{CheckedMetadata, ReplayedMetadata};

use super::BootError;

/// The components that exist once per node, and run on core 0.
pub(crate) struct Roles {
    pub(crate) replica: Rc<MetadataReplica>,
    pub(crate) broker: Rc<Broker>,
}

impl Roles {
    /// Opens the metadata log, leads or follows it, and joins the cluster as a broker. When this
    /// returns, every core serves its partitions.
    pub(super) async fn begin(
        core: &Rc<ApiCore>,
        dirs: &Dirs,
        checked: CheckedMetadata,
    ) -> Result<Self, BootError> {
        let incarnation = random_id(&core.rt);
        let judge = checked_time::begin(
            core,
            checked.replayed.as_ref().and_then(ReplayedMetadata::newest_record_ms),
        );
        let (replica, removed, wanted) =
            MetadataReplica::start(&core.quorum, dirs, checked).await?;
        core.quorum.replica.begin(&replica);
        core.rt
            .spawn("clock", checked_time::watch(core.broker.clone(), replica.clone(), judge))
            .detach();
        let roles = core.node.config.roles();
        let mut terms = match roles.controller {
            true => {
                Some(ActivationContext::new(&core.controller, &replica, dirs, incarnation).await?)
            }
            false if replica.is_alone() => return Err(BootError::Mismatch(NO_ROLE.to_owned())),
            false => None,
        };
        let mut first = None;
        if replica.is_alone()
            && let Some(terms) = &terms
        {
            first = Some(ActiveController::become_active(terms).await?);
        } else {
            replica.follow_others();
            // Run the controller now: this node may be elected, and its broker needs a leader.
            if let Some(terms) = terms.take() {
                core.rt.spawn("controller", terms.serve(None)).detach();
            }
        }
        if !roles.broker {
            let broker =
                Broker::start_controller_only(&core.broker, &replica, dirs, wanted, incarnation)
                    .await;
            if let Some(terms) = terms {
                first.iter().for_each(ActiveController::start_timers);
                core.rt.spawn("controller", terms.serve(first)).detach();
            }
            return Ok(Self { replica, broker });
        }
        if first.is_none() {
            match select(pin!(replica.catch_up()), pin!(replica.failed())).await {
                Either::Left((outcome, _)) => outcome?,
                Either::Right((why, _)) => return Err(why),
            }
        }
        core.authorizer.set_caught_up();
        if !roles.controller {
            reject_duplicate(core, dirs, &replica).await?;
        }
        let starting = Broker::start(&core.broker, &replica, dirs, &removed, wanted, incarnation);
        let broker = match select(pin!(starting), pin!(replica.failed())).await {
            Either::Left((broker, _)) => broker?,
            Either::Right((why, _)) => return Err(why),
        };
        if let Some(terms) = terms {
            first.iter().for_each(ActiveController::start_timers);
            core.rt.spawn("controller", terms.serve(first)).detach();
        }
        Ok(Self { replica, broker })
    }
}

/// Fails if this broker already runs at its registered address. A node that is a controller too has made
/// that check before it could vote.
async fn reject_duplicate(
    core: &ApiCore,
    dirs: &Dirs,
    replica: &MetadataReplica,
) -> Result<(), BootError> {
    let (config, image) = (&core.node.config, replica.image());
    let mut endpoints = image.brokers().get(core.node.id).into_iter().flat_map(|it| &it.endpoints);
    let Some(known) = endpoints.find(|it| *it.name == *config.inter_broker_listener()) else {
        return Ok(());
    };
    let starting = StartingNode {
        config,
        cluster_id: &core.node.cluster_id,
        directory: dirs.metadata_dir().meta.directory_id.unwrap_or_default(),
        peers: &core.peers.brokers,
    };
    starting.check_address(&Endpoint { host: known.host.to_string(), port: known.port }).await
}

const NO_ROLE: &str = "this node is the only voter by its own metadata, but process.roles lacks \
    controller. If its disk is a copy or a backup, empty its log directories. If it has left the quorum, \
    move __cluster_metadata-0 away. Otherwise add that role";
