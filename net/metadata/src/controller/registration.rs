//! Registers a standby controller with the active one. Brokers and tools find controllers in the
//! metadata, and a feature level can be raised only if all controllers support it.

use std::rc::Rc;
use std::time::Duration;

use net_core::peer::PeerError;
use replication::backoff::Backoff;
use replication::controller::activate::RegisterController;
use replication::controller::enforcement;
use wire::error_code::ErrorCode;
use wire::msg::controller_registration::{
    ControllerRegistrationRequest, ControllerRegistrationResponse, Feature, Listener,
};

use crate::boot_error::BootError;
use crate::quorum::MetadataReplica;

/// Registers this controller whenever the metadata lacks its incarnation id, until the node stops. Stops a node that
/// would not enforce the cluster's ACLs, because it could become the active controller.
pub(super) async fn run(replica: Rc<MetadataReplica>, own: RegisterController) {
    let core = &replica.core;
    // Begin with short pauses: tools show no address for this controller until it has registered.
    let mut backoff = Backoff::new(FIRST_INTERVAL, INTERVAL);
    while !core.is_draining() {
        core.rt.sleep(backoff.pause()).await;
        backoff.grow();
        let check =
            || replica.committed(|it| enforcement::check_node(&core.node.config, it.image()));
        if check().is_err() {
            // Older metadata proves nothing: the ACLs may have been deleted since.
            if let (Ok(()), Err(why)) = (replica.catch_up().await, check()) {
                return replica.stop_node(BootError::Logins(why));
            }
            continue;
        }
        let known = replica.committed(|loader| {
            let image = loader.image();
            let controller = image.controllers().get(own.id);
            let level = image.features().metadata_version();
            // Without a `metadata.version` the cluster does not exist yet.
            level.is_none_or(|level| !level.has_controller_registration())
                || controller.is_some_and(|known| known.incarnation == own.incarnation)
        });
        if known {
            continue;
        }
        match register(&replica, &own).await {
            Ok(ErrorCode::NONE) => {}
            // The leader has been elected, and its controller is not active yet.
            Ok(ErrorCode::NOT_CONTROLLER) => {}
            Ok(code) => logging::warn!(
                "the active controller rejected this controller's registration, will retry: {}",
                code.name()
            ),
            Err(error) => {
                logging::debug!("failed to register this controller, will retry: {error}")
            }
        }
    }
}

async fn register(
    replica: &MetadataReplica,
    own: &RegisterController,
) -> Result<ErrorCode, PeerError> {
    // If this node is the active controller, it registers itself without a request.
    let Some(endpoint) = replica.active_controller() else { return Ok(ErrorCode::NONE) };
    let listeners = own.endpoints.iter().map(|endpoint| Listener {
        name: &endpoint.name,
        host: &endpoint.host,
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
    });
    let features = own.features.iter().map(|(name, levels)| Feature {
        name,
        min_supported_version: levels.min,
        max_supported_version: levels.max,
    });
    let request = ControllerRegistrationRequest {
        controller_id: own.id.0,
        incarnation_id: own.incarnation,
        zk_migration_ready: false,
        listeners: listeners.collect(),
        features: features.collect(),
    };
    let response = replica.core.peers.controllers.call(&endpoint, &request, TIMEOUT).await?;
    let response = response.read::<ControllerRegistrationResponse<'_>>()?;
    Ok(ErrorCode(response.error_code))
}

const FIRST_INTERVAL: Duration = Duration::from_millis(50);
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
