//! Why connections are closed, and at which level that is logged.

use std::io;

use super::framing::BadPrefix;
use super::reply::RequestError;
use super::socket::TlsHandshakeError;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub enum CloseReason {
    /// The peer closed the connection.
    #[error("closed by the peer")]
    Peer,
    /// A network error broke the connection.
    #[error("broken: {0}")]
    Broken(io::Error),
    /// No request arrived for `connections.max.idle.ms`.
    #[error("idle for connections.max.idle.ms")]
    Idle,
    /// The peer stopped sending in the middle of a request.
    #[error("stopped sending in the middle of a request")]
    StalledFrame,
    /// The peer did not read its response.
    #[error(
        "did not read its response within odradek.response.progress.timeout.ms, of which it gets a \
         tenth for each 256 KiB while others wait for the response's memory; check its network, or \
         raise odradek.fetch.pinned.bytes"
    )]
    SlowReader,
    /// The peer does not speak Kafka's protocol.
    #[error("sent {0}")]
    BadPrefix(BadPrefix),
    /// The peer and this node do not agree on TLS.
    #[error("{0}")]
    NoTls(#[from] TlsHandshakeError),
    /// The peer did not complete the TLS handshake.
    #[error("did not complete the TLS handshake in time")]
    SlowHandshake,
    /// The peer kept a connection without logging in.
    #[error("did not log in within {0} seconds; is its security.protocol that of this listener?")]
    SlowLogin(u64),
    /// The peer's certificate maps to no principal.
    #[error("has a certificate of {0}, which no rule of ssl.principal.mapping.rules matches")]
    Nobody(String),
    /// The certificate by which a node has logged in is no longer trusted.
    #[error("logged in by a certificate that the changed trust store rejects: {0}")]
    Untrusted(String),
    /// A request was rejected by closing the connection.
    #[error("{0}")]
    Rejected(#[from] RequestError),
    /// A handler panicked.
    #[error("a handler panicked: {0}")]
    Panicked(String),
    /// The socket could not be registered with the core that was to serve it.
    #[error("the socket could not be taken over: {0}")]
    Adoption(io::Error),
    /// The node is shutting down.
    #[error("the node is shutting down")]
    Stopping,
}

/// How severely a close is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    /// An ordinary close, logged at debug level.
    Quiet,
    /// Worth a warning, subject to a rate limit.
    Notable,
    /// A bug in the broker, logged as an error.
    Defect,
}

impl CloseReason {
    pub(super) fn severity(&self) -> Severity {
        match self {
            Self::Peer | Self::Broken(_) | Self::Idle | Self::Stopping => Severity::Quiet,
            // Load balancers and other nodes check a port by connecting to it.
            Self::NoTls(TlsHandshakeError::Closed | TlsHandshakeError::Broken(_)) => {
                Severity::Quiet
            }
            Self::StalledFrame
            | Self::SlowReader
            | Self::BadPrefix(_)
            | Self::NoTls(_)
            | Self::SlowHandshake
            | Self::SlowLogin(_)
            | Self::Nobody(_)
            | Self::Untrusted(_)
            | Self::Adoption(_)
            | Self::Rejected(_) => Severity::Notable,
            Self::Panicked(_) => Severity::Defect,
        }
    }
}
