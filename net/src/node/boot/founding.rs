//! Whether an empty node with `--cluster` may begin a cluster although it has join addresses.
//!
//! A node at such an address that does not respond may be down, with this node's former cluster on
//! its disk. So each must respond that it is empty too, on the port after the join address, where
//! it [waits](super::callers). Of several with `--cluster`, the one with the lowest claim begins.

use cold::join_all;
use config::Config;
use config::client::ClientSecurity;
use config::listener::parse_server;
use engine::rt::Rt;
use replication::controller::admit::Applicant;
use wire::error_code::ErrorCode;
use wire::msg::join_cluster::{ControllerAddress, JoinClusterResponse};

use super::BootError;
use super::listeners::outgoing;
use crate::controller::member::{self, Welcome};
use crate::peer::{Endpoint, Peers};

/// The error code with which an empty node responds to JoinCluster. No other node uses it there.
pub(super) const EMPTY: ErrorCode = ErrorCode::BROKER_ID_NOT_REGISTERED;

/// The nodes that must be empty before this one begins a cluster.
pub(super) struct Founders {
    peers: Peers,
    join_addresses: Vec<Endpoint>,
    claim: Option<Endpoint>,
}

impl Founders {
    pub(super) async fn new(rt: &Rt, config: &Config, client_id: &str) -> Result<Self, BootError> {
        // An empty node checks certificates, but no logins.
        let security = ClientSecurity { login: None, ..config.to_controllers().clone() };
        let peers = Peers::new(rt, client_id, &outgoing(rt, &security, "controllers").await?);
        Ok(Self { peers, join_addresses: config.join_addresses(), claim: claim(config) })
    }

    /// Fails with the reason why this node may not begin a cluster now.
    pub(super) async fn agree(&self) -> Result<(), String> {
        join_all(self.join_addresses.iter().map(|via| self.check(via))).await.into_iter().collect()
    }

    async fn check(&self, via: &Endpoint) -> Result<(), String> {
        let port = Endpoint { host: via.host.clone(), port: via.port.saturating_add(1) };
        let why = match member::send(&self.peers, &port, None, &Applicant::default()).await {
            Ok(Some(Welcome { outcome: Err(failure), controllers, .. }))
                if failure.code == EMPTY =>
            {
                let goes_first = |theirs: &Endpoint| Some(theirs) < self.claim.as_ref();
                return match controllers.iter().any(goes_first) {
                    true => Err(format!("{via} has --cluster too, and begins the cluster")),
                    false => Ok(()),
                };
            }
            Ok(_) => "it runs, and is not empty".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(format!(
            "the node at {via} may have this node's former cluster ({why}); start it. A new \
             cluster begins only once the nodes at all join addresses run with empty log \
             directories, or without --join"
        ))
    }
}

/// This node's rank among those that would begin a cluster; `None` if it would not. It is its
/// controller address, or lower than any address if it waits for no other node.
pub(super) fn claim(config: &Config) -> Option<Endpoint> {
    let own = member::applicant(config).controller_address.filter(|_| config.odradek_cluster)?;
    let (host, port) = parse_server(&own).ok()?;
    let host = if config.odradek_join.is_empty() { String::new() } else { host };
    Some(Endpoint { host, port })
}

/// An empty node's response to JoinCluster. Its claim stands in place of the controllers.
pub(super) fn response(claim: Option<&Endpoint>) -> JoinClusterResponse<'_> {
    let claim = claim.map(|it| ControllerAddress { host: &it.host, port: it.port });
    JoinClusterResponse {
        error_code: EMPTY.into(),
        controllers: claim.into_iter().collect(),
        ..JoinClusterResponse::default()
    }
}
