//! Which node a connection is meant for, and which one responds.
//!
//! Addresses are reused and names resolve late. So the first request of a connection, ApiVersions, names the
//! cluster and the node that the caller expects. It does so in tagged fields of version 3, because Kafka's nodes
//! skip those, and version 5 would cost a round trip with every node that lacks it.
//!
//! | the other node | what keeps the connection right |
//! |---|---|
//! | this release | It compares before the login, and responds with its id, which the caller compares too. |
//! | any other | The connection ends when the host name resolves elsewhere. |
//! | another broker that has ApiVersions 5 | It also compares after the login (KIP-1242). |

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use engine::rt::Instant;
use wire::api_key::ApiKey;
use wire::error_code::ErrorCode;
use wire::msg::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use wire::plant::PlantedBug;

use super::connect::has_only_other_addresses;
use super::{Channel, Endpoint, PeerError};

/// An address, and the node that must respond there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    pub endpoint: Endpoint,
    id: Option<BrokerId>,
    cluster_id: Option<Rc<str>>,
}

impl Peer {
    /// One node of a cluster.
    pub fn node(cluster_id: impl Into<Rc<str>>, id: BrokerId, endpoint: Endpoint) -> Self {
        Self { endpoint, id: Some(id), cluster_id: Some(cluster_id.into()) }
    }

    /// Any node of a cluster, as at a bootstrap address.
    pub fn any_of(cluster_id: impl Into<Rc<str>>, endpoint: Endpoint) -> Self {
        Self { endpoint, id: None, cluster_id: Some(cluster_id.into()) }
    }

    /// A node of any cluster, or of none. The caller must find out from the response which it is.
    pub fn anyone(endpoint: Endpoint) -> Self {
        Self { endpoint, id: None, cluster_id: None }
    }

    /// The id of the node, if a certain one is expected.
    pub fn id(&self) -> Option<BrokerId> {
        self.id
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.endpoint.fmt(f)
    }
}

/// A connection has reached another node than it was meant for. That proves nothing about the expected node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misdirection {
    pub endpoint: Endpoint,
    /// `None` if any node of the cluster would have done.
    pub expected: Option<BrokerId>,
    pub found: UnexpectedNode,
    /// Whether the host is a name that the other node does not advertise. That is how a late name service
    /// looks. Otherwise that node has probably taken over the address itself.
    pub is_alias: bool,
}

/// The node at an address, if it is not the expected one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnexpectedNode {
    /// Another node of the same cluster.
    Member(BrokerId),
    OtherCluster,
    /// A node without a cluster, which advertises another host.
    Empty,
    /// A broker that says only that it is not the expected one.
    Unknown,
}

impl fmt::Display for Misdirection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.expected {
            Some(id) => write!(f, "{} does not lead to node {id}, because ", self.endpoint)?,
            None => write!(f, "{} does not lead to this cluster, because ", self.endpoint)?,
        }
        match self.found {
            UnexpectedNode::Member(id) => write!(f, "node {id} responds there"),
            UnexpectedNode::OtherCluster => {
                f.write_str("the node there belongs to another cluster")
            }
            UnexpectedNode::Empty => {
                f.write_str("the node there is empty and advertises another host")
            }
            UnexpectedNode::Unknown => f.write_str("another broker responds there"),
        }
    }
}

impl Misdirection {
    fn remedy(&self) -> &'static str {
        match self.found {
            UnexpectedNode::OtherCluster if !self.is_alias => {
                "if it was a node of this cluster and has lost its disk, stop it, empty its log \
                 directories, and start it with --join. Until then its clients use that other \
                 cluster. Otherwise correct the address"
            }
            _ => {
                "this node keeps looking for the right one. That is normal for a moment after nodes \
                 have changed addresses. If it lasts, correct the name service or \
                 advertised.listeners"
            }
        }
    }
}

/// What a connection has learnt about its other end.
#[derive(Clone, Copy)]
pub(super) struct Responder {
    address: SocketAddr,
    id: Option<BrokerId>,
    is_alias: bool,
    /// When the host name is looked up again. `None` if the node has given its id, or the host is no name.
    pub(super) lookup_due: Option<Instant>,
}

impl Responder {
    pub(super) fn at(address: SocketAddr) -> Self {
        Self { address, id: None, is_alias: false, lookup_due: None }
    }
}

impl Channel {
    /// The id of the other node. Kafka's nodes do not give it, and no node gives it to a caller
    /// that has named no cluster.
    pub fn node_id(&self) -> Option<BrokerId> {
        self.responder.get().id
    }

    /// Whether the host is a name that the other node says it does not advertise.
    pub fn is_alias(&self) -> bool {
        self.responder.get().is_alias
    }

    /// The address to which the host has resolved.
    pub fn address(&self) -> SocketAddr {
        self.responder.get().address
    }

    /// Whether this connection leads to `peer`, as far as the other node has shown. Both must be of one cluster.
    pub fn leads_to(&self, peer: &Peer) -> bool {
        let is_other = self.node_id().zip(peer.id).is_some_and(|(found, meant)| found != meant);
        *self.endpoint() == peer.endpoint && !is_other
    }

    /// Sends the first request, which names the expected node and asks for the API versions.
    pub(super) async fn greet(&self) -> Result<(), PeerError> {
        let peer = self.peer();
        let request = ApiVersionsRequest {
            expected_cluster_id: peer.cluster_id.as_deref(),
            expected_node_id: peer.id.map_or(-1, |id| id.0),
            called_host: Some(&peer.endpoint.host),
            ..greeting()
        };
        let request =
            if self.rt.planted(PlantedBug::UncheckedPeers) { greeting() } else { request };
        self.send_in(GREETING_VERSION, &request).await?;
        let frame = self.receive().await?;
        let response = frame.read::<ApiVersionsResponse<'_>>()?;
        if self.rt.planted(PlantedBug::UncheckedPeers) {
            return self.learn(&response);
        }
        let is_name = peer.endpoint.host.parse::<IpAddr>().is_err();
        let id = (response.node_id >= 0).then_some(BrokerId(response.node_id));
        self.responder.set(Responder {
            id,
            is_alias: is_name && response.has_other_host,
            lookup_due: (is_name && id.is_none()).then(|| self.rt.now() + LOOKUP_INTERVAL),
            ..self.responder.get()
        });
        match (ErrorCode(response.error_code), id) {
            (_, Some(id)) if peer.id.is_some_and(|meant| meant != id) => {
                Err(self.misdirected(UnexpectedNode::Member(id)))
            }
            (ErrorCode::REBOOTSTRAP_REQUIRED, _) => {
                Err(self.misdirected(UnexpectedNode::OtherCluster))
            }
            (EMPTY, _) => Err(self.misdirected(UnexpectedNode::Empty)),
            _ => self.learn(&response),
        }
    }

    /// Has a broker that gave no id compare itself with the expected node, if it can. That must follow the login,
    /// because Kafka allows only one ApiVersions before it. Controller listeners do not compare.
    pub(super) async fn confirm(&self) -> Result<(), PeerError> {
        let peer = self.peer();
        let can_compare = self.versions().serves(ApiKey::Produce)
            && !self.rt.planted(PlantedBug::UncheckedPeers)
            && self.versions().of::<ApiVersionsRequest<'_>>().is_ok_and(|it| it >= KIP_1242);
        let Some(id) = peer.id.filter(|_| self.node_id().is_none() && can_compare) else {
            return Ok(());
        };
        let cluster_id = peer.cluster_id.as_deref();
        self.send(&ApiVersionsRequest { cluster_id, node_id: id.0, ..greeting() }).await?;
        let frame = self.receive().await?;
        match ErrorCode(frame.read::<ApiVersionsResponse<'_>>()?.error_code) {
            ErrorCode::REBOOTSTRAP_REQUIRED => Err(self.misdirected(UnexpectedNode::Unknown)),
            _ => Ok(()),
        }
    }

    /// Whether the other node has given no id, and its host name now resolves elsewhere. The name is looked up at
    /// most once in `LOOKUP_INTERVAL`.
    pub(super) async fn has_moved(&self) -> bool {
        let (responder, now) = (self.responder.get(), self.rt.now());
        if responder.lookup_due.is_none_or(|due| now < due) {
            return false;
        }
        self.responder.set(Responder { lookup_due: Some(now + LOOKUP_INTERVAL), ..responder });
        has_only_other_addresses(&self.rt, self.endpoint(), &[responder.address]).await
    }

    /// Builds the error, and logs it once for each incident.
    fn misdirected(&self, found: UnexpectedNode) -> PeerError {
        let (endpoint, expected) = (self.endpoint().clone(), self.peer().id);
        let error = Misdirection { endpoint, expected, found, is_alias: self.is_alias() };
        let way = &self.options.way;
        if !way.is_for_another_cluster && way.misdirections.begins(&error.endpoint, self.rt.now()) {
            logging::warn!(address = %self.address(), "{error}; {}", error.remedy());
        }
        PeerError::Misdirected(error)
    }
}

/// An ApiVersions request that expects no certain node.
pub fn greeting() -> ApiVersionsRequest<'static> {
    ApiVersionsRequest {
        client_software_name: "odradek",
        client_software_version: env!("CARGO_PKG_VERSION"),
        ..Default::default()
    }
}

/// The error code with which a node says that it has no cluster yet. No other node responds with it to
/// ApiVersions or JoinCluster.
pub const EMPTY: ErrorCode = ErrorCode::BROKER_ID_NOT_REGISTERED;
/// The newest version that all brokers of recent years support.
const GREETING_VERSION: i16 = 3;
/// The first version in which Kafka's protocol names the expected node.
const KIP_1242: i16 = 5;
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
