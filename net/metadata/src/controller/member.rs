//! The side of a node that was started with `--cluster` or `--join`: it sends JoinCluster, keeps its
//! address in the metadata up to date, and remembers the other controllers on its disks.

use std::rc::Rc;
use std::time::Duration;

use config::Config;
use config::listener::{AdvertisedListener, host_port};
use engine::ids::BrokerId;
use net_core::calls::Failure;
use net_core::calls::quorum::AdmitNode;
use net_core::core::Serve;
use net_core::peer::{Endpoint, Peer, PeerError, Peers};
use replication::controller::admit::Applicant;
use replication::controller::notes::Note;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::join_cluster::{JoinClusterRequest, JoinClusterResponse};

use super::ControllerCore;
use super::remote::active_controller;
use crate::boot_error::BootError;
use crate::dirs::controllers;
use crate::quorum::MetadataReplica;

/// A response to JoinCluster.
pub struct JoinClusterOutcome {
    /// Empty if this node lacks the permission.
    pub cluster_id: String,
    /// The active controller comes first.
    pub controllers: Vec<Endpoint>,
    /// This node's id, if it has applied for one.
    pub outcome: Result<BrokerId, Failure>,
    /// Whether the other node was called by a name that it does not advertise.
    pub is_alias: bool,
}

/// Sends JoinCluster. An applicant without addresses only looks up the controllers. Returns `None`
/// if the other node does not know the request.
pub async fn send(
    peers: &Peers,
    to: &Peer,
    cluster_id: Option<&str>,
    applicant: &Applicant,
) -> Result<Option<JoinClusterOutcome>, PeerError> {
    let request = JoinClusterRequest {
        cluster_id,
        node_id: applicant.id.map_or(-1, |id| id.0),
        is_new: applicant.is_new,
        broker_address: applicant.broker_address.as_deref(),
        controller_address: applicant.controller_address.as_deref(),
        ..JoinClusterRequest::default()
    };
    send_request(peers, to, &request).await
}

/// Like [`send`], for a request that is built already.
pub async fn send_request(
    peers: &Peers,
    to: &Peer,
    request: &JoinClusterRequest<'_>,
) -> Result<Option<JoinClusterOutcome>, PeerError> {
    let channel = peers.open(to, CONNECT_TIMEOUT).await?;
    if !channel.versions().serves(ApiKey::JoinCluster) {
        return Ok(None);
    }
    let frame = channel.call(request, TIMEOUT).await?;
    let response = frame.read::<JoinClusterResponse<'_>>()?;
    let outcome = match (ErrorCode(response.error_code), response.error_message) {
        (ErrorCode::NONE, _) => Ok(BrokerId(response.node_id)),
        (code, Some(message)) => Err(Failure::new(code, message.to_owned())),
        (code, None) => Err(Failure::bare(code)),
    };
    let listed = response.controllers.iter().take(controllers::ADDRESSES_MAX);
    let controllers = listed.map(|it| Endpoint { host: it.host.to_owned(), port: it.port });
    let cluster_id = response.cluster_id.to_owned();
    let (controllers, is_alias) = (controllers.collect(), channel.is_alias());
    Ok(Some(JoinClusterOutcome { cluster_id, controllers, outcome, is_alias }))
}

/// This node's advertised addresses, without an id.
pub fn applicant(config: &Config) -> Applicant {
    let named = |all: &[AdvertisedListener], name: &str| {
        let own = all.iter().find(|it| it.name.eq_ignore_ascii_case(name)).or(all.first())?;
        Some(host_port(&own.host, own.port))
    };
    Applicant {
        broker_address: named(config.advertised(), config.inter_broker_listener()),
        controller_address: named(
            config.controller_advertised(),
            config.controller_listener_name(),
        ),
        ..Applicant::default()
    }
}

/// Keeps the metadata and the log directories up to date, until the node stops.
pub async fn run(core: Rc<ControllerCore>, replica: Rc<MetadataReplica>) {
    let (id, dirs) = (core.node.id, core.node.config.log_dirs());
    let own = Applicant { id: Some(id), ..applicant(&core.node.config) };
    let mut stored = controllers::read(&core.rt, dirs).await.unwrap_or_default();
    let mut was_noted = false;
    while !core.is_draining() {
        let others = replica.known_controllers().into_iter().filter(|(other, _)| *other != id);
        let others: Vec<_> = others.map(|(_, address)| address).collect();
        if others != stored {
            // Not retried: a directory that cannot be written has larger problems.
            let written = controllers::write(&core.rt, &core.node.dirs, &others).await;
            written.unwrap_or_else(|why| logging::warn!("{why}"));
            stored = others;
        }
        let (noted, is_removed) = replica.committed(|loader| {
            let image = loader.image();
            (Note::Member(id).value(image).map(str::to_owned), Note::Removed(id).is_set(image))
        });
        let is_noted = noted.as_deref() == own.address();
        // A broker learns of its successor from its heartbeats. Two controllers with one id would
        // take the vote from each other for ever, so the one that has it stays.
        let is_caught_up = replica.is_caught_up();
        let is_displaced = own.broker_address.is_none()
            && !is_noted
            && !replica.is_voter()
            && (was_noted || is_caught_up && replica.has_lost_its_vote());
        if let Some(other) = noted.filter(|_| is_displaced) {
            return replica.stop_node(BootError::Mismatch(format!(
                "the controller at {} has taken the place of node {id}; to use this machine \
                 again, start it with empty log directories and --join, and without node.id",
                other.escape_debug()
            )));
        }
        was_noted |= is_noted && is_caught_up;
        if is_caught_up
            && !is_noted
            && !is_removed
            && let Err(why) = report(&core, &replica, &own).await
        {
            logging::debug!("failed to report this node's address, will retry: {why}");
        }
        core.rt.sleep(INTERVAL).await;
    }
}

/// Has the active controller note this node as a member.
async fn report(
    core: &Rc<ControllerCore>,
    replica: &MetadataReplica,
    own: &Applicant,
) -> Result<BrokerId, String> {
    if active_controller(core).is_some() {
        let admitted = AdmitNode::serve(Rc::clone(core), AdmitNode(own.clone())).await;
        return admitted.map_err(|failure| failure.to_string());
    }
    let leader = replica.active_controller().ok_or("no active controller is known")?;
    let sent = send(&core.peers.controllers, &leader, Some(&core.node.cluster_id), own).await;
    let welcome = sent.map_err(|error| error.to_string())?;
    let welcome = welcome.ok_or("the active controller is Kafka's")?;
    welcome.outcome.map_err(|failure| failure.to_string())
}

const INTERVAL: Duration = Duration::from_millis(500);
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Long enough for the controller to connect back, and to commit.
const TIMEOUT: Duration = Duration::from_secs(5);
