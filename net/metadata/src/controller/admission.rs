//! Serves nodes that start with `--cluster` or `--join`: lists the controllers, and gives ids.

use std::rc::Rc;
use std::time::Duration;

use config::listener::parse_server;
use engine::ids::BrokerId;
use engine::rt::Rt;
use net_core::calls::Failure;
use net_core::calls::quorum::{AdmitNode, ListControllers, ListedControllers};
use net_core::core::Serve;
use net_core::peer::{self, Endpoint};
use replication::controller::admit::{AdmittedNode, SILENCE};
use replication::controller::notes::Note;
use wire::error_code::ErrorCode;

use super::ControllerCore;
use super::remote::active_controller;

impl Serve<ControllerCore> for ListControllers {
    fn serve(
        core: Rc<ControllerCore>,
        _: Self,
    ) -> impl Future<Output = ListedControllers> + 'static {
        lean::boxed(async move {
            let starting = || Failure::new(ErrorCode::BROKER_NOT_AVAILABLE, "the node is starting");
            let replica = core.quorum.replica.get().ok_or_else(starting)?;
            // A node that has just begun a cluster may not have written the note yet.
            let is_noted = replica.committed(|loader| Note::Joinable.is_set(loader.image()));
            if !is_noted && !core.node.config.is_joinable() {
                let why = "that node takes no others; stop it, and run `odradek init` there";
                return Err(Failure::new(ErrorCode::INVALID_REQUEST, why));
            }
            // Otherwise the active controller would send the new node away for good.
            if !is_noted && active_controller(&core).is_none() {
                let why = "no active controller has noted yet that the cluster takes other nodes; \
                           if that lasts, start a majority of the voters, or upgrade them";
                return Err(Failure::new(ErrorCode::BROKER_NOT_AVAILABLE, why));
            }
            let mut known = replica.known_controllers();
            known.sort_by_key(|(id, _)| Some(*id) != replica.leader());
            Ok(known.into_iter().map(|(_, address)| address).collect())
        })
    }
}

impl Serve<ControllerCore> for AdmitNode {
    fn serve(
        core: Rc<ControllerCore>,
        Self(applicant): Self,
    ) -> impl Future<Output = Result<BrokerId, Failure>> + 'static {
        lean::boxed(async move {
            let not_active = || Failure::bare(ErrorCode::NOT_CONTROLLER);
            let active = active_controller(&core).ok_or_else(not_active)?;
            let is_new = applicant.is_new;
            if let Some(address) = applicant.controller_address.as_deref().filter(|_| is_new) {
                check_reachable(&core.rt, address).await?;
            }
            let quorum = active.replica.describe().map_err(|_| not_active())?;
            let replicas: Vec<_> =
                quorum.voters.iter().chain(&quorum.observers).map(|it| it.id).collect();
            let fetching = active.replica.fetched_within(SILENCE);
            let address = applicant.address().unwrap_or_default().to_owned();
            let decided = active.propose_only(move |controller, turn| {
                controller.admit(turn, &applicant, &replicas, &fetching)
            });
            let AdmittedNode { id, was_registered } =
                decided.await.map_err(|error| Failure::from_error(&error))??;
            if is_new && was_registered {
                logging::info!(
                    address,
                    "a node with empty log directories takes the place of node {id}"
                );
            } else if is_new {
                logging::info!(address, "node {id} joins the cluster");
            }
            Ok(id)
        })
    }
}

/// Checks that this controller can connect to a new node, which listens while it waits.
async fn check_reachable(rt: &Rt, address: &str) -> Result<(), Failure> {
    let (host, port) =
        parse_server(address).map_err(|why| Failure::new(ErrorCode::INVALID_REQUEST, why))?;
    let Err(why) = peer::reach(rt, &Endpoint { host, port }, TIMEOUT).await else { return Ok(()) };
    let text = format!(
        "the active controller cannot connect to this node ({why}); give --listen or \
         advertised.listeners an address that the other nodes reach, and open both its ports"
    );
    Err(Failure::new(ErrorCode::NETWORK_EXCEPTION, text))
}

const TIMEOUT: Duration = Duration::from_secs(2);
