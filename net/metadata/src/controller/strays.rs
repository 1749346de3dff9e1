//! The active controller looks for nodes of other clusters at the addresses of fenced members. An
//! empty node that starts without `--join` is one, and has no controller listener that would show it.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use net_core::calls::quorum::ForeignRequest;
use net_core::core::Serve;
use replication::controller::notes::Note;

use super::ControllerCore;
use super::member::CONNECT_TIMEOUT;
use super::remote::active_controller;
use crate::quorum::MetadataReplica;

/// Checks the fenced members while this controller is active, until the node stops.
pub(super) async fn run(core: Rc<ControllerCore>, replica: Rc<MetadataReplica>) {
    while !core.is_draining() {
        core.rt.sleep(INTERVAL).await;
        if active_controller(&core).is_none() {
            continue;
        }
        let fenced: Vec<BrokerId> = replica.committed(|loader| {
            let fenced = loader.image().brokers().iter().filter(|it| it.fenced).map(|it| it.id);
            fenced.filter(|id| Note::Member(*id).is_set(loader.image())).collect()
        });
        for id in fenced {
            let Some(at) = core.peers.broker_endpoint(id) else { continue };
            // The connection names the expected node, and itself reports any other.
            drop(core.peers.brokers.open(&at, CONNECT_TIMEOUT).await);
        }
    }
}

impl Serve<ControllerCore> for ForeignRequest {
    fn serve(core: Rc<ControllerCore>, request: Self) -> impl Future<Output = ()> + 'static {
        lean::boxed(async move {
            if let Some(replica) = core.quorum.replica.get() {
                replica.note_foreign_request(&request);
            }
        })
    }
}

const INTERVAL: Duration = Duration::from_secs(5);
