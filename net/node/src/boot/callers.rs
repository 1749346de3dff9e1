//! Listens on the controller port of a node that has no cluster yet, for nodes that expect one of
//! theirs at this address.
//!
//! A leader sends BeginQuorumEpoch to every silent member, voters without a leader send Vote, and
//! observers send Fetch. Each of them names its cluster, and none gets a response. Only
//! JoinCluster gets one, which says that this node is [empty](super::founding).
//!
//! A call for a host that this node does not advertise is rejected and counts for nothing, because its sender only
//! has an outdated address. Kafka's nodes do not say which host they have called. Their calls keep
//! this node from beginning a cluster, but it does not follow them.

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use config::listener::ListenerSecurity;
use engine::rt::{Listener, Rt, Stream};
use futures_util::future::select;
use futures_util::{StreamExt, stream};
use net_core::conn::socket::{Socket, TlsBuffer, TlsSocket};
use net_core::core::certificates::Certificates;
use net_core::peer::{EMPTY, Endpoint};
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::header::RequestHeader;
use wire::msg::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
use wire::msg::begin_quorum_epoch::BeginQuorumEpochRequest;
use wire::msg::fetch::FetchRequest;
use wire::msg::join_cluster::{ControllerAddress, JoinClusterRequest, JoinClusterResponse};
use wire::msg::vote::VoteRequest;
use wire::schema::{self, Message};
use wire::writer::Writer;

use super::founding::Founder;

/// What a caller has shown of its cluster. On a port with logins that is only its own address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Caller {
    pub(super) from: std::net::IpAddr,
    pub(super) cluster_id: Option<String>,
    /// The active controller, if that was the caller, and has called this node by its advertised host.
    pub(super) leader: Option<Endpoint>,
}

/// A controller port that nothing else serves yet.
pub(super) struct Port<'a> {
    pub(super) rt: &'a Rt,
    pub(super) listener: &'a Listener,
    pub(super) name: &'a str,
    pub(super) config: &'a Config,
    pub(super) security: ListenerSecurity,
    pub(super) certificates: Option<Arc<Certificates>>,
    /// Whether this port demands a login, or this node logs in at controllers. No caller has logged in
    /// here, so none is believed then: this node would send its password to the address that it names.
    pub(super) has_logins: bool,
    pub(super) founder: &'a Founder,
}

impl Port<'_> {
    /// Accepts connections until it is dropped, and keeps the most helpful caller in `best`.
    pub(super) async fn listen(&self, best: &RefCell<Option<Caller>>) -> ! {
        let serve = |accepted: Option<Stream>| async move {
            let Some(stream) = accepted else { return };
            let hear = async {
                let Some(caller) = self.hear(stream).await else { return };
                self.founder.state.borrow_mut().note_cluster();
                let mut best = best.borrow_mut();
                if caller.leader.is_some() || best.is_none() {
                    *best = Some(caller);
                }
            };
            select(pin!(hear), self.rt.sleep(TIMEOUT)).await;
        };
        let accepted = stream::repeat(()).then(|()| self.accept());
        accepted.for_each_concurrent(CONNECTIONS_MAX, serve).await;
        std::future::pending().await
    }

    async fn accept(&self) -> Option<Stream> {
        let accepted = self.listener.accept().await;
        let stream = accepted.and_then(|(handoff, _)| Stream::adopt(self.rt, handoff));
        if stream.is_err() {
            self.rt.sleep(PAUSE).await;
        }
        stream.ok()
    }

    /// Reads requests up to the first that names a cluster.
    async fn hear(&self, stream: Stream) -> Option<Caller> {
        let from = stream.peer_addr().ip();
        let socket = match &self.certificates {
            None => Socket::Plain(stream),
            Some(own) => {
                let (protocol, buffer) = (self.security.name(), TlsBuffer::default());
                let secured = TlsSocket::accept(stream, own.current(), protocol, buffer).await;
                Socket::Tls(Rc::new(secured.ok()?))
            }
        };
        let mut is_own_host = None;
        loop {
            let mut length = [0; 4];
            receive(&socket, &mut length).await?;
            let length = usize::try_from(u32::from_be_bytes(length)).ok();
            let mut frame = vec![0; length.filter(|length| *length <= FRAME_BYTES_MAX)?];
            receive(&socket, &mut frame).await?;
            let mut cur = Cursor::new(&frame);
            let header = RequestHeader::decode(&mut cur).ok()?;
            if header.api == ApiKey::ApiVersions && header.api.supports(header.api_version) {
                let request = ApiVersionsRequest::decode(&mut cur, header.api_version).ok()?;
                is_own_host = request.called_host.map(|host| self.advertises(host));
                if is_own_host == Some(false) && request.expected_cluster_id.is_some() {
                    let (error_code, has_other_host) = (EMPTY.into(), true);
                    let rejection =
                        ApiVersionsResponse { error_code, has_other_host, ..Default::default() };
                    socket.send(&framed(&header, &rejection)?).await.ok()?;
                    return None;
                }
            }
            // A node would name its cluster only after a login, which this port cannot check yet.
            if self.has_logins && header.client_id.is_some_and(is_of_a_node) {
                let caller = Caller { from, cluster_id: None, leader: None };
                return (is_own_host != Some(false)).then_some(caller);
            }
            let response = match header.api {
                api if !api.supports(header.api_version) => return None,
                ApiKey::ApiVersions => framed(&header, &versions(is_own_host == Some(false))),
                ApiKey::JoinCluster => self.respond_as_empty(&header, &mut cur),
                _ if self.has_logins || is_own_host == Some(false) => return None,
                _ => {
                    let (cluster_id, leader) = self.cluster_of(&header, &mut cur)?;
                    let leader = leader.filter(|_| is_own_host == Some(true));
                    return Some(Caller { from, cluster_id: Some(cluster_id), leader });
                }
            };
            socket.send(&response?).await.ok()?;
        }
    }

    fn advertises(&self, host: &str) -> bool {
        let mut own = self.config.controller_advertised().iter().chain(self.config.advertised());
        own.any(|it| it.host.eq_ignore_ascii_case(host))
    }

    /// The response to JoinCluster. This node's claim stands in place of the controllers.
    fn respond_as_empty(
        &self,
        header: &RequestHeader<'_>,
        cur: &mut Cursor<'_>,
    ) -> Option<Vec<u8>> {
        let request = JoinClusterRequest::decode(cur, header.api_version).ok()?;
        let (claim, denial) = self.founder.receive(&request);
        let claim = claim.iter().map(|it| ControllerAddress { host: &it.host, port: it.port });
        let response = JoinClusterResponse {
            error_code: EMPTY.into(),
            error_message: denial.as_deref(),
            controllers: claim.collect(),
            ..JoinClusterResponse::default()
        };
        framed(header, &response)
    }

    /// The cluster id in a request, and the leader's address if the request has it.
    fn cluster_of(
        &self,
        header: &RequestHeader<'_>,
        cur: &mut Cursor<'_>,
    ) -> Option<(String, Option<Endpoint>)> {
        let version = header.api_version;
        let (cluster_id, leader) = match header.api {
            ApiKey::Vote => (VoteRequest::decode(cur, version).ok()?.cluster_id, None),
            ApiKey::Fetch => (FetchRequest::decode(cur, version).ok()?.cluster_id, None),
            ApiKey::BeginQuorumEpoch => {
                let request = BeginQuorumEpochRequest::decode(cur, version).ok()?;
                let mut all = request.leader_endpoints.iter();
                let named = all.find(|it| it.name.eq_ignore_ascii_case(self.name));
                let leader = named.map(|it| Endpoint { host: it.host.to_owned(), port: it.port });
                (request.cluster_id, leader)
            }
            _ => return None,
        };
        Some((cluster_id?.to_owned(), leader))
    }
}

/// Whether a client id is one with which Odradek's and Kafka's nodes call a controller. Tools and
/// health checks must not keep this node from beginning a cluster.
fn is_of_a_node(client_id: &str) -> bool {
    client_id.strip_prefix("raft-client-").unwrap_or(client_id).parse::<i32>().is_ok()
}

/// The response to ApiVersions, which offers JoinCluster and the requests that name a cluster.
fn versions(has_other_host: bool) -> ApiVersionsResponse<'static> {
    let offered = [ApiKey::Fetch, ApiKey::ApiVersions, ApiKey::Vote, ApiKey::BeginQuorumEpoch];
    let api_keys = offered.into_iter().map(|key| ApiVersion {
        api_key: key.key(),
        min_version: *key.advertised().start(),
        max_version: *key.advertised().end(),
    });
    let capabilities = ApiKey::JoinCluster.capability().into_iter().collect();
    ApiVersionsResponse {
        api_keys: api_keys.collect(),
        capabilities,
        has_other_host,
        ..Default::default()
    }
}

fn framed<'a>(header: &RequestHeader<'_>, response: &impl Message<'a>) -> Option<Vec<u8>> {
    let mut writer = Writer::new();
    let frame = writer.begin_frame();
    header.response().encode(&mut writer, header.api, header.api_version);
    schema::encode(response, &mut writer, header.api_version).ok()?;
    writer.end_frame(frame).ok()?;
    Some(writer.into_bytes())
}

/// Fills the buffer; `None` if the connection ends first.
async fn receive(socket: &Socket, mut buf: &mut [u8]) -> Option<()> {
    while !buf.is_empty() {
        let received = socket.recv(buf).await.ok().filter(|received| *received > 0)?;
        buf = &mut buf[received..];
    }
    Some(())
}

const CONNECTIONS_MAX: usize = 64;
const FRAME_BYTES_MAX: usize = 16 << 10;
/// How long one connection may take.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a failure to accept, such as for lack of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);
