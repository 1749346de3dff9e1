//! The admin port: HTTP/1.1 with optional TLS, one request per connection.
//!
//! The server is meant for a few clients and must survive many. It keeps at most
//! [`CONNECTIONS_MAX`] connections, and closes the oldest when another arrives. Request headers
//! must be short and arrive within [`HEAD_LIMIT`], bodies are not read, and every connection ends
//! within [`LIFE_LIMIT`]. All this runs outside the cores, on a thread that no Kafka client waits
//! for.
//!
//! Each log line names its target, because users know this logger as `net.admin`.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use config::Config;
use config::listener::parse_host_port;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::NodeChannel;
use super::guard::{self, Certificate};
use super::reporter::Reporter;
use super::routes::Routes;

/// The bound admin port.
#[derive(Debug)]
pub struct Port {
    listener: TcpListener,
    config: Config,
    tls: Option<Arc<dyn Certificate>>,
}

/// Binds `odradek.admin.listener`. Returns `None` if it is empty, or if it is left at its default
/// and cannot be bound.
///
/// # Errors
/// If an explicitly configured address cannot be bound.
pub fn bind(config: &Config, tls: Option<Arc<dyn Certificate>>) -> Result<Option<Port>, String> {
    let address = &config.odradek_admin_listener;
    if address.is_empty() {
        return Ok(None);
    }
    let is_configured = config.origin("odradek.admin.listener").is_some();
    match listen(address, if is_configured { BIND_TRIES } else { 1 }) {
        Ok(listener) => {
            if let Ok(addr) = listener.local_addr() {
                tracing::info!(target: "net::admin::http", %addr, "metrics and health");
                if !addr.ip().is_loopback() && config.admin_token().is_none() {
                    tracing::warn!(
                        target: "net::admin::http",
                        %addr,
                        "the admin port shows the names of topics and groups without a token; set \
                         odradek.admin.token and odradek.admin.tls"
                    );
                }
            }
            Ok(Some(Port { listener, config: config.clone(), tls }))
        }
        Err(error) if is_configured => Err(format!("odradek.admin.listener = {address}: {error}")),
        Err(error) => {
            tracing::warn!(
                target: "net::admin::http",
                address,
                "no metrics and health checks, because the admin port cannot be opened: {error}; \
                 set odradek.admin.listener to another address, or to nothing"
            );
            Ok(None)
        }
    }
}

fn listen(address: &str, tries: u32) -> io::Result<TcpListener> {
    let (host, port) = parse_host_port(address).map_err(io::Error::other)?;
    let host = if host.is_empty() { "0.0.0.0".to_owned() } else { host };
    let addresses: Vec<_> = (host.as_str(), port).to_socket_addrs()?.collect();
    let mut left = tries;
    loop {
        left = left.saturating_sub(1);
        match TcpListener::bind(&*addresses) {
            // The process that held the port before may still be exiting, so retry.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && left > 0 => {
                thread::sleep(BIND_RETRY);
            }
            Ok(listener) => {
                listener.set_nonblocking(true)?;
                return Ok(listener);
            }
            Err(error) => return Err(error),
        }
    }
}

impl Port {
    /// The bound address.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.listener.local_addr().ok()
    }

    /// Serves forever on this runtime, outside the cores. Spawning here, and not in the caller, keeps
    /// the HTTP server's generic code out of the caller's build.
    pub fn spawn(self, runtime: &Runtime, node: NodeChannel) {
        runtime.spawn(self.serve(node));
    }

    async fn serve(self, node: NodeChannel) {
        let hosts = self.address().and_then(|bound| guard::own_hosts(&self.config, bound));
        let listener = match tokio::net::TcpListener::from_std(self.listener) {
            Ok(listener) => listener,
            Err(error) => {
                return tracing::error!(
                    target: "net::admin::http",
                    "no metrics and health checks, because the admin port cannot be opened: {error}"
                );
            }
        };
        let reporter = Reporter::new(node, &self.config, self.tls.clone());
        let token = self.config.admin_token().cloned();
        let routes = Arc::new(Routes { reporter, token, hosts });
        if let (Some(tls), Some(settings)) =
            (&self.tls, self.config.tls(config::tls::ADMIN_LISTENER))
        {
            tokio::spawn(guard::renew(Arc::clone(tls), settings.clone()));
        }
        let mut connections: VecDeque<JoinHandle<_>> = VecDeque::new();
        loop {
            // Accept fails when file descriptors run out; closing connections frees them.
            let Ok((stream, _)) = listener.accept().await else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            connections.retain(|connection| !connection.is_finished());
            if connections.len() >= CONNECTIONS_MAX
                && let Some(oldest) = connections.pop_front()
            {
                oldest.abort();
                // Its descriptor must be free before the next accept.
                drop(oldest.await);
            }
            let life = timeout(LIFE_LIMIT, connect(stream, self.tls.clone(), Arc::clone(&routes)));
            connections.push_back(tokio::spawn(life));
        }
    }
}

async fn connect(stream: TcpStream, tls: Option<Arc<dyn Certificate>>, routes: Arc<Routes>) {
    let Some(tls) = tls else { return serve_connection(Box::new(stream), routes).await };
    match timeout(HEAD_LIMIT, TlsAcceptor::from(tls.current()).accept(stream)).await {
        Ok(Ok(stream)) => serve_connection(Box::new(stream), routes).await,
        Ok(Err(error)) => tracing::debug!(
            target: "net::admin::http",
            "the TLS handshake on the admin port failed: {error}"
        ),
        Err(_) => tracing::debug!(
            target: "net::admin::http",
            "a TLS handshake on the admin port took over {HEAD_LIMIT:?}"
        ),
    }
}

/// A connection with or without TLS. Used as a trait object, so that the HTTP server is compiled
/// once.
trait Io: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Io for T {}

async fn serve_connection(stream: Box<dyn Io>, routes: Arc<Routes>) {
    let service = service_fn(move |request: Request<Incoming>| {
        let (routes, (head, _)) = (Arc::clone(&routes), request.into_parts());
        async move { Ok::<_, Infallible>(routes.respond(&head).await) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_LIMIT)
        .max_buf_size(HEAD_BYTES_MAX)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service)
        .await;
    if let Err(error) = served {
        tracing::debug!(target: "net::admin::http", "a connection to the admin port failed: {error}");
    }
}

/// Limit on open connections: enough for a scraper, a few health probes and manual requests.
const CONNECTIONS_MAX: usize = 32;
/// Time allowed from connecting to the end of the request headers.
const HEAD_LIMIT: Duration = Duration::from_secs(5);
/// Maximum size of the request headers; the smallest that hyper allows.
const HEAD_BYTES_MAX: usize = 8192;
/// Time allowed from connecting to the last byte of the response.
const LIFE_LIMIT: Duration = Duration::from_secs(30);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Attempts to bind a port that is in use. They take two seconds in all, as for the Kafka listeners.
const BIND_TRIES: u32 = 200;
const BIND_RETRY: Duration = Duration::from_millis(10);
