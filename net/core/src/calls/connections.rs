//! Calls and state for moving a connection to another core.

use std::collections::VecDeque;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use engine::ids::BrokerId;
use engine::rt::{Instant, StreamHandoff};
use security::oauth::Groups;
use security::tls::rustls::Error;
use security::tls::rustls::client::UnbufferedClientConnection;
use security::tls::rustls::pki_types::CertificateDer;
use security::tls::rustls::server::UnbufferedServerConnection;

use super::login::Login;
use super::share_partitions::ShareSession;

/// A connection that moves to another core: its socket, received bytes beyond the last request, and
/// the state that later requests depend on.
pub struct ConnectionCoreMove {
    pub stream: StreamHandoff,
    /// None without TLS, and before the handshake.
    pub tls: Option<Box<TlsSession>>,
    pub unread: Vec<u8>,
    pub identity: Identity,
    pub share_sessions: Vec<ShareSession>,
}

/// The keys and buffers of a connection with TLS.
pub struct TlsSession {
    pub tls: TlsSide,
    /// The received part of an incomplete record, after the records of an incomplete handshake message.
    /// rustls keeps positions in these bytes, so its next input must begin with them.
    pub partial: Vec<u8>,
    pub pending: TlsPending,
}

/// This node's end of a TLS connection.
pub enum TlsSide {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection),
}

/// What the records received so far have left for later calls.
#[derive(Default)]
pub struct TlsPending {
    /// Decrypted bytes that the last receive had no room for.
    pub plaintext: VecDeque<u8>,
    /// Whether `close_notify` follows the decrypted bytes.
    pub is_closed: bool,
    /// The error that follows the decrypted bytes. Nothing is decrypted or encrypted after it.
    pub failure: Option<Error>,
    /// TLS's own records, which must be sent before any others.
    pub output: Vec<u8>,
}

/// Who the client is and how it connected.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The peer's address.
    pub peer: SocketAddr,
    /// Index of the listener in the node's list.
    pub listener: usize,
    /// The principal that the authorizer checks.
    pub principal: Principal,
    /// The groups from the client's latest OAuth token.
    pub groups: Groups,
    pub origin: Origin,
    /// The SASL state, on listeners that require authentication.
    pub login: Option<Box<Login>>,
    /// Library and version, from ApiVersions 3 and later.
    pub software: Option<(String, String)>,
    /// Whether the client is a node, and has said that it called a host which this node advertises.
    pub has_called_own_host: bool,
    /// The connection's slot in the connection limits.
    pub slot: ConnectionSlot,
    /// How often the connection has moved to another core. Each move raises the threshold for the next.
    pub moves: u32,
    /// The broker that sends its heartbeats over this connection, if any.
    pub broker: Option<BrokerIdAndEpoch>,
    /// The connection's usage when it last moved to another core.
    pub moved_with: Option<Box<Usage>>,
    /// The peer's certificates, on a listener at which nodes log in by them.
    pub chain: Option<Box<PeerChain>>,
}

/// The certificates that a peer has sent. The handshake has shown only that it has the first one's key.
#[derive(Clone, Debug)]
pub struct PeerChain {
    pub certificates: Arc<[CertificateDer<'static>]>,
    /// If the peer has logged in by them: the generation of the listener's stores that last accepted them.
    pub accepted_in: Option<u64>,
}

/// What a connection has done since it was accepted.
#[derive(Clone, Debug)]
pub struct Usage {
    pub opened: Instant,
    pub requests: u64,
    pub throttled: Duration,
    /// The client id of the connection's latest request.
    pub client_id: String,
}

impl Identity {
    /// Whether the client authenticated with a delegation token.
    pub fn is_by_token(&self) -> bool {
        let session = self.login.as_ref().and_then(|login| login.session);
        session.is_some_and(|session| session.by_token)
            || self.origin == Origin::Envelope { by_token: true }
    }
}

/// How a principal's requests reach this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Over the client's own connection.
    Direct,
    /// Forwarded by a broker in an Envelope, which says whether the client used a delegation token.
    Envelope { by_token: bool },
}

/// A broker id with its broker epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BrokerIdAndEpoch {
    pub id: BrokerId,
    pub epoch: i64,
}

/// To core 0: a broker's heartbeat connection was closed.
pub struct BrokerHungUp(pub BrokerIdAndEpoch);

/// A Kafka principal, `type:name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The principal type; always `User` for clients.
    pub kind: &'static str,
    /// The name within the type.
    pub name: String,
}

impl Principal {
    /// A client that has not authenticated.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// The user of this name.
    pub fn user(name: &str) -> Self {
        Self { kind: "User", name: name.to_owned() }
    }
}

/// A connection's slot in the connection limits; returned to core 0 when the connection closes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionSlot {
    pub listener: usize,
    pub ip: IpAddr,
}

/// To core 0: a connection of the sending core has closed, so its slot is free.
pub struct ConnectionClosed(pub ConnectionSlot);

/// To core 0: a connection of the sending core has moved to the given core.
pub struct ConnectionMoved(pub engine::ids::CoreId);

impl fmt::Debug for ConnectionCoreMove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionCoreMove")
            .field("identity", &self.identity)
            .finish_non_exhaustive()
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
