//! Calls and state for moving a connection to another core.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use engine::ids::BrokerId;
use engine::rt::{Instant, StreamHandoff};
use security::tls::rustls::Connection;

use super::login::Login;
use super::share_partitions::ShareSession;

/// A connection that moves to another core: its socket, received bytes beyond the last request, and
/// the state that later requests depend on.
pub(crate) struct Handover {
    pub(crate) stream: StreamHandoff,
    /// None without TLS, and before the handshake.
    pub(crate) tls: Option<Box<TlsSession>>,
    pub(crate) unread: Vec<u8>,
    pub(crate) identity: Identity,
    pub(crate) share_sessions: Vec<ShareSession>,
}

/// The keys and buffers of a connection with TLS.
pub(crate) struct TlsSession {
    pub(crate) tls: Connection,
    /// The receive buffer, and the part of it that is not decrypted yet.
    pub(crate) received: Vec<u8>,
    pub(crate) unread: std::ops::Range<usize>,
}

/// Who the client is and how it connected.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    /// The peer's address.
    pub(crate) peer: SocketAddr,
    /// Index of the listener in the node's list.
    pub(crate) listener: usize,
    /// The principal that the authorizer checks.
    pub(crate) principal: Principal,
    pub(crate) origin: Origin,
    /// The SASL state, on listeners that require authentication.
    pub(crate) login: Option<Box<Login>>,
    /// Library and version, from ApiVersions 3 and later.
    pub(crate) software: Option<(String, String)>,
    /// The connection's slot in the connection limits.
    pub(crate) slot: ConnectionSlot,
    /// How often the connection has moved to another core. Each move raises the threshold for the next.
    pub(crate) moves: u32,
    /// The broker that sends its heartbeats over this connection, if any.
    pub(crate) broker: Option<BrokerOf>,
    /// The connection's usage when it last moved to another core.
    pub(crate) moved_with: Option<Box<Usage>>,
}

/// What a connection has done since it was accepted.
#[derive(Clone, Debug)]
pub(crate) struct Usage {
    pub(crate) opened: Instant,
    pub(crate) requests: u64,
    pub(crate) throttled: Duration,
    /// That of its latest request.
    pub(crate) client_id: String,
}

impl Identity {
    /// Whether the client authenticated with a delegation token.
    pub(crate) fn is_by_token(&self) -> bool {
        let session = self.login.as_ref().and_then(|login| login.session);
        session.is_some_and(|session| session.by_token)
            || self.origin == Origin::Envelope { by_token: true }
    }
}

/// How a principal's requests reach this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// Over the client's own connection.
    Direct,
    /// Forwarded by a broker in an Envelope, which says whether the client used a delegation token.
    Envelope { by_token: bool },
}

/// A broker id with its broker epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BrokerOf {
    pub(crate) id: BrokerId,
    pub(crate) epoch: i64,
}

/// To core 0: a broker's heartbeat connection was closed.
pub(crate) struct BrokerHungUp(pub(crate) BrokerOf);

/// A Kafka principal, `type:name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Principal {
    /// The principal type; always `User` for clients.
    pub(crate) kind: &'static str,
    /// The name within the type.
    pub(crate) name: String,
}

impl Principal {
    /// A client that has not authenticated.
    pub(crate) fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// The user of this name.
    pub(crate) fn user(name: &str) -> Self {
        Self { kind: "User", name: name.to_owned() }
    }
}

/// A connection's slot in the connection limits; returned to core 0 when the connection closes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionSlot {
    pub(crate) listener: usize,
    pub(crate) ip: IpAddr,
}

/// To core 0: a connection of the sending core has closed, so its slot is free.
pub(crate) struct ConnectionClosed(pub(crate) ConnectionSlot);

/// To core 0: a connection of the sending core has moved to the given core.
pub(crate) struct ConnectionMoved(pub(crate) engine::ids::CoreId);

impl fmt::Debug for Handover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handover").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
