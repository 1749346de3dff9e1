//! Opens a socket to one of a host's addresses.
//!
//! Attempts begin at a random address and overlap (RFC 8305), so an unresponsive address does not
//! block the others. Packets to an address that a node has left are often dropped silently, so an attempt also
//! gives way when the name resolves elsewhere.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::rt::{Rt, Stream};
use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use security::tls::rustls::ClientConfig;

use super::{Endpoint, PeerError};
use crate::conn::socket::{Socket, TlsSocket};
use crate::core::deadlines::within;

/// Runs an attempt with the host's addresses, and begins another whenever the name has left all of them. The
/// caller sets the overall timeout.
pub(super) async fn while_resolved<T, F: Future<Output = Result<T, PeerError>>>(
    rt: &Rt,
    endpoint: &Endpoint,
    attempt: impl Fn(Vec<SocketAddr>) -> F,
) -> Result<T, PeerError> {
    loop {
        let addresses = rt.resolve(&endpoint.host, endpoint.port).await;
        let addresses = addresses.map_err(|reason| unreachable(endpoint, reason, false))?;
        let moved = pin!(moved(rt, endpoint, &addresses));
        if let Either::Left((outcome, _)) = select(pin!(attempt(addresses.clone())), moved).await {
            return outcome;
        }
    }
}

/// Resolves when the host has none of these addresses any more, or does not exist.
async fn moved(rt: &Rt, endpoint: &Endpoint, from: &[SocketAddr]) {
    if endpoint.host.parse::<IpAddr>().is_ok() {
        return std::future::pending().await;
    }
    loop {
        rt.sleep(LOOKUP_PAUSE).await;
        let now = rt.resolve(&endpoint.host, endpoint.port).await.unwrap_or_default();
        if !now.iter().any(|it| from.contains(it)) {
            return;
        }
    }
}

/// Whether the host has addresses, but none of these. A name that has vanished does not count, because a node
/// loses its name while it hands over its work.
pub async fn has_only_other_addresses(rt: &Rt, endpoint: &Endpoint, from: &[SocketAddr]) -> bool {
    let is_known = |address: &SocketAddr| from.iter().any(|it| it.ip() == address.ip());
    // Requests wait for this, and the lookup of a name without cached addresses may hang.
    let found = within(rt, LOOKUP_PAUSE, rt.resolve(&endpoint.host, endpoint.port)).await;
    found.and_then(Result::ok).is_some_and(|now| !now.iter().any(is_known))
}

/// Connects to one of the addresses, with TLS if given.
pub(super) async fn connect(
    rt: &Rt,
    endpoint: &Endpoint,
    mut addresses: Vec<SocketAddr>,
    tls: Option<Arc<ClientConfig>>,
) -> Result<(Socket, SocketAddr), PeerError> {
    if addresses.len() > 1 {
        let first = rt.random_u64() % addresses.len() as u64;
        addresses.rotate_left(usize::try_from(first).expect("an index"));
    }
    let stream = first_to_accept(rt, &addresses).await.map_err(|it| classify(endpoint, &it))?;
    let address = stream.peer_addr();
    let Some(config) = tls else { return Ok((Socket::Plain(stream), address)) };
    let secured = TlsSocket::connect(stream, config, &endpoint.host).await;
    let secured = secured.map_err(|reason| PeerError::Unreachable {
        endpoint: endpoint.clone(),
        reason,
        refused: false,
        in_handshake: true,
    })?;
    Ok((Socket::Tls(Rc::new(secured)), address))
}

fn classify(endpoint: &Endpoint, error: &io::Error) -> PeerError {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, NotConnected};
    match error.kind() {
        // A dying process has accepted the connection, and reset it before or while it was set up.
        ConnectionReset | ConnectionAborted | NotConnected => {
            PeerError::Closed { endpoint: endpoint.clone(), reason: error.to_string() }
        }
        kind => unreachable(endpoint, error.to_string(), kind == ConnectionRefused),
    }
}

fn unreachable(endpoint: &Endpoint, reason: String, refused: bool) -> PeerError {
    PeerError::Unreachable { endpoint: endpoint.clone(), reason, refused, in_handshake: false }
}

/// Checks that a port accepts connections, and returns its address. It sends nothing, so it does not show which
/// node is there.
pub async fn reach(
    rt: &Rt,
    endpoint: &Endpoint,
    timeout: Duration,
) -> Result<SocketAddr, PeerError> {
    let attempt = |addresses| connect(rt, endpoint, addresses, None);
    let connected = within(rt, timeout, while_resolved(rt, endpoint, attempt)).await;
    let (_, address) =
        connected.ok_or_else(|| PeerError::Silent { endpoint: endpoint.clone() })??;
    Ok(address)
}

/// Returns the first connection that succeeds. The next address is tried as soon as an attempt fails, or
/// after `ADDRESS_TIME`.
async fn first_to_accept(rt: &Rt, addresses: &[SocketAddr]) -> io::Result<Stream> {
    let mut untried = addresses.iter().take(ADDRESSES_MAX).peekable();
    let mut attempts = FuturesUnordered::new();
    let mut errors = Vec::new();
    loop {
        attempts.extend(untried.next().map(|address| rt.connect(*address)));
        let ended = match untried.peek() {
            None => attempts.next().await,
            Some(_) => match select(attempts.next(), pin!(rt.sleep(ADDRESS_TIME))).await {
                Either::Left((ended, _)) => ended,
                Either::Right(_) => continue,
            },
        };
        match ended {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) => errors.push(error),
            None => break,
        }
    }
    let error = errors.into_iter().max_by_key(significance);
    Err(error.unwrap_or_else(|| io::Error::other("it has no address")))
}

/// Ranks errors, to choose the one to report. Callers take a refused connection to mean that the
/// process has exited. So an unresponsive address ranks higher, because the process may be alive
/// there; an address that this machine cannot use, as without IPv6, ranks lower.
fn significance(error: &io::Error) -> u8 {
    match error.kind() {
        io::ErrorKind::TimedOut | io::ErrorKind::HostUnreachable => 2,
        io::ErrorKind::ConnectionRefused => 1,
        _ => 0,
    }
}

/// How long to wait for one address before also trying the next. The first attempt continues, because the
/// host may just be far away.
const ADDRESS_TIME: Duration = Duration::from_millis(100);
/// How often a name is looked up while an attempt waits. Most of these are served from the cache.
const LOOKUP_PAUSE: Duration = Duration::from_millis(100);
/// Maximum number of addresses, and so of sockets, that one call tries.
const ADDRESSES_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::Attempt;

    #[test]
    fn a_connection_that_a_dying_process_resets_leads_to_another_attempt() {
        let endpoint = Endpoint { host: "a".to_owned(), port: 9092 };
        for (kind, expected) in [
            (io::ErrorKind::NotConnected, Attempt::Unclear),
            (io::ErrorKind::ConnectionReset, Attempt::Unclear),
            (io::ErrorKind::ConnectionRefused, Attempt::Refused),
            (io::ErrorKind::HostUnreachable, Attempt::Final),
        ] {
            assert_eq!(Attempt::from(&classify(&endpoint, &kind.into())), expected, "{kind}");
        }
    }
}
