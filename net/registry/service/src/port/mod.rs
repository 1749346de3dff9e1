//! The schema registry's HTTP port.
//!
//! ```text
//! http_server ─▶ service ─▶ browsers ─▶ logins ─▶ the registry's thread, which checks the ACLs
//! ```
//!
//! The port stands for one of the clients' listeners, and admits nobody whom that keeps out (`guards`). One
//! thread does its I/O, and another hashes passwords. Neither is a core, and neither waits for one.

mod browsers;
mod guards;
mod logins;
mod service;

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use config::Config;
use config::tls::REGISTRY_LISTENER;
use http_server::{Eviction, Limits};
use net_core::core::certificates::{self, Certificates};
use net_core::core::descriptors;
use net_core::core::node::Node;
use tokio::net::TcpListener;
use tokio::runtime;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use self::service::{Serving, Starting};
use crate::Registry;

/// What keeps the port closed, and so the node from starting.
pub enum RegistryPortError {
    Address(String),
    Settings(String),
}

pub struct BoundPort {
    socket: std::net::TcpListener,
    /// The name of the listener that this port stands for.
    listener: String,
    certificates: Option<Arc<Certificates>>,
    node: flume::Receiver<Arc<Node>>,
}

/// Until this is used, the port responds with status 503.
pub struct PortOpener {
    url: String,
    listener: String,
    ready: flume::Sender<Arc<Node>>,
}

/// Binds `odradek.registry.listener`. Returns `None` if the node serves no registry.
pub fn bind(config: &Config) -> Result<Option<(BoundPort, PortOpener)>, RegistryPortError> {
    if !config.has_registry() {
        return Ok(None);
    }
    let setting = format!("odradek.registry.listener = {}", config.odradek_registry_listener);
    let unbound = |error: io::Error| RegistryPortError::Address(format!("{setting}: {error}"));
    let rejected = |why: String| RegistryPortError::Settings(format!("{setting}: {why}"));
    let listener = guards::choose_listener(config).map_err(rejected)?;
    let socket =
        http_server::listen_with_retries(&config.odradek_registry_listener).map_err(unbound)?;
    let address = socket.local_addr().map_err(unbound)?;
    guards::check(config, listener, address.ip()).map_err(rejected)?;
    let tls = guards::tls(config, &listener.name);
    let certificates = tls.map(|tls| Certificates::load(REGISTRY_LISTENER, &tls).map(Arc::new));
    let certificates = certificates.transpose().map_err(rejected)?;
    let url = http_server::url(address, certificates.is_some());
    let (ready, node) = flume::bounded(1);
    let bound = BoundPort { socket, listener: listener.name.clone(), certificates, node };
    Ok(Some((bound, PortOpener { url, listener: listener.name.clone(), ready })))
}

impl BoundPort {
    /// No core may call this: threads that a pinned core starts would share its CPU.
    pub fn start(self, registry: Registry) -> io::Result<()> {
        let Self { socket, listener, certificates, node } = self;
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            // However many logins arrive, they take at most one CPU.
            .max_blocking_threads(1)
            .thread_name("registry-logins")
            .build()?;
        let socket = {
            let _inside = runtime.enter();
            TcpListener::from_std(socket)?
        };
        let serving = run(socket, listener, certificates, registry, node);
        let thread = thread::Builder::new().name("registry-port".to_owned());
        thread.spawn(move || runtime.block_on(serving)).map(drop)
    }
}

impl PortOpener {
    /// Admits clients, now that the node knows its users and ACLs. Returns the URL.
    pub fn open(self, node: Arc<Node>) -> String {
        drop(self.ready.try_send(node));
        let (url, listener) = (self.url.as_str(), self.listener.as_str());
        logging::info!(url, listener, "the schema registry serves");
        self.url
    }
}

async fn run(
    socket: TcpListener,
    listener: String,
    certificates: Option<Arc<Certificates>>,
    registry: Registry,
    node: flume::Receiver<Arc<Node>>,
) {
    let limits = Limits {
        connections_max: descriptors::of_registry(engine::rt::real::open_files_max()),
        eviction: Eviction::OfBusiestAddress,
        // A token with many groups may have 64 KiB, as on the listener.
        head_bytes_max: 72 << 10,
        keeps_alive: true,
        life: IDLE_TIMEOUT,
    };
    // No early connection is kept, because the metadata may name another trust store.
    let early = Limits { keeps_alive: false, ..limits };
    let starting = http_server::serve(&socket, early, Arc::new(Starting(certificates.clone())));
    let node = tokio::select! {
        biased;
        node = node.recv_async() => node.ok(),
        () = starting => None,
    };
    let Some(node) = node else { return };
    let has_tls = certificates.is_some();
    let serving = Arc::new(Serving::new(node, &listener, certificates, registry));
    serving.renew_certificates();
    tokio::spawn(maintain(Arc::clone(&serving), has_tls));
    http_server::serve(&socket, limits, serving).await;
}

async fn maintain(serving: Arc<Serving>, has_tls: bool) {
    loop {
        sleep(certificates::REFRESH).await;
        serving.expire_logins();
        if has_tls {
            let serving = Arc::clone(&serving);
            drop(off_thread(Box::new(move || serving.renew_certificates())).await);
        }
    }
}

/// Runs slow work beside the thread that serves the connections, even if nobody waits for it.
fn off_thread(work: Box<dyn FnOnce() + Send>) -> tokio::task::JoinHandle<()> {
    spawn_blocking(work)
}

/// Longer than clients and load balancers usually keep a connection, so that none sends into a close.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
