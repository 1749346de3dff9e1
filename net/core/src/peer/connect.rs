//! Opens a socket to one of a host's addresses.
//!
//! Attempts begin at a random address and overlap (RFC 8305), so an unresponsive address does not
//! block the others.

use std::io;
use std::net::SocketAddr;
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
use crate::conn::socket::{Secured, Socket};

/// Connects, with TLS if given. The caller sets the overall timeout.
pub(super) async fn connect(
    rt: &Rt,
    endpoint: &Endpoint,
    tls: Option<Arc<ClientConfig>>,
) -> Result<Socket, PeerError> {
    let unreachable = |reason: String, refused| PeerError::Unreachable {
        endpoint: endpoint.clone(),
        reason,
        refused,
    };
    let addresses = rt.resolve(&endpoint.host, endpoint.port).await;
    let mut addresses = addresses.map_err(|reason| unreachable(reason, false))?;
    if addresses.len() > 1 {
        let first = rt.random_u64() % addresses.len() as u64;
        addresses.rotate_left(usize::try_from(first).expect("an index"));
    }
    let stream = first_to_accept(rt, &addresses).await.map_err(|error| {
        unreachable(error.to_string(), error.kind() == io::ErrorKind::ConnectionRefused)
    })?;
    let Some(config) = tls else { return Ok(Socket::Plain(stream)) };
    let secured = Secured::connect(stream, config, &endpoint.host).await;
    Ok(Socket::Tls(Rc::new(secured.map_err(|why| unreachable(why, false))?)))
}

/// Checks that a port accepts connections, and sends nothing.
pub async fn reach(rt: &Rt, endpoint: &Endpoint, timeout: Duration) -> Result<(), PeerError> {
    match select(pin!(connect(rt, endpoint, None)), pin!(rt.sleep(timeout))).await {
        Either::Left((connected, _)) => connected.map(drop),
        Either::Right(_) => Err(PeerError::Silent { endpoint: endpoint.clone() }),
    }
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
/// Maximum number of addresses, and so of sockets, that one call tries.
const ADDRESSES_MAX: usize = 16;
