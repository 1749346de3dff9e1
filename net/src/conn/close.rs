//! Why connections end, and how loudly that is told.

use std::io;

use super::framing::BadPrefix;
use super::reply::RequestError;
use super::socket::NoTls;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    /// The peer closed it.
    #[error("closed by the peer")]
    Peer,
    /// The network did.
    #[error("broken: {0}")]
    Broken(io::Error),
    /// Nothing was asked for `connections.max.idle.ms`.
    #[error("idle for connections.max.idle.ms")]
    Idle,
    /// A frame began and did not go on.
    #[error("stopped sending in the middle of a request")]
    StalledFrame,
    /// No buffer became free for its request.
    #[error("found no room for its request: too many connections send at once")]
    NoMemory,
    /// An answer was not taken.
    #[error("did not take its answer for odradek.response.progress.timeout.ms")]
    SlowReader,
    /// The peer does not speak Kafka's protocol.
    #[error("sent {0}")]
    BadPrefix(BadPrefix),
    /// The peer and this node do not agree on TLS.
    #[error("{0}")]
    NoTls(#[from] NoTls),
    /// The peer did not end the handshake of TLS.
    #[error("did not end the TLS handshake in time")]
    SlowHandshake,
    /// The peer kept a connection without logging in.
    #[error("did not log in within {0} seconds; is its security.protocol that of this listener?")]
    SlowLogin(u64),
    /// The peer's certificate stands for no user.
    #[error("has a certificate of {0}, which no rule of ssl.principal.mapping.rules matches")]
    Nobody(String),
    /// A request that is answered by closing.
    #[error("{0}")]
    Refused(#[from] RequestError),
    /// A handler panicked.
    #[error("a handler panicked: {0}")]
    Panicked(String),
    /// This core cannot use the socket.
    #[error("the socket could not be taken over: {0}")]
    Adoption(io::Error),
    /// The node stops.
    #[error("the node stops")]
    Stopping,
}

/// How loud a close is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    /// Part of normal life.
    Quiet,
    /// Somebody may want to know, within a rate limit.
    Notable,
    /// A defect of this program.
    Defect,
}

impl CloseReason {
    pub(super) fn severity(&self) -> Severity {
        match self {
            Self::Peer | Self::Broken(_) | Self::Idle | Self::Stopping => Severity::Quiet,
            Self::StalledFrame
            | Self::NoMemory
            | Self::SlowReader
            | Self::BadPrefix(_)
            | Self::NoTls(_)
            | Self::SlowHandshake
            | Self::SlowLogin(_)
            | Self::Nobody(_)
            | Self::Adoption(_)
            | Self::Refused(_) => Severity::Notable,
            Self::Panicked(_) => Severity::Defect,
        }
    }
}
