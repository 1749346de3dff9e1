//! The console inside `odradek serve`.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};

use anyhow::{Context, Error, Result, anyhow, bail};
use client::conn::Access;
use cold::Sort as _;
use config::Config;
use config::client::ClientTls;
use config::listener::{self, host_port, parse_host_port};
use config::logins::MechanismKind;
use config::tls::CONSOLE_LISTENER;
use security::client::{ClientOptions, Security, load_identity};

use crate::claim::Claim;
use crate::proxy::Proxy;
use crate::server::Listener;
use crate::settings::{CLIENT_ID, DEFAULT_ADDRESS, Https, Settings, with_passwords};

/// A node's console, from the binding of its port until the node serves.
pub struct NodeConsole {
    /// Why it stays off is logged only then, so that a failed start prints nothing but its own cause.
    state: Result<Waiting, String>,
    is_configured: bool,
}

/// What keeps a configured console from starting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unusable {
    Address,
    Settings,
}

struct Waiting {
    /// The name of the listener that it connects to, and the host that is advertised for it.
    target: (String, Option<String>),
    /// `None` for the default address, which is bound only when the node serves. Until then the console
    /// could not give it up to another node, which this one may be waiting for.
    port: Option<Listener>,
    /// Takes the port and the bootstrap server to the console's thread.
    begin: mpsc::Sender<(Listener, String)>,
    url: String,
}

impl NodeConsole {
    /// Takes the default port from another node's console, if this node is configured to use it.
    pub fn claim_default_port(config: &Config) -> Option<Claim> {
        let port = DEFAULT_ADDRESS.port();
        let own = config.origin(KEY).and_then(|_| port_of(&config.odradek_console_listener));
        let is_own = config.roles().broker && own == Some(port);
        (is_own || uses_default_port(config)).then(|| Claim::to(port))?
    }

    /// Binds `odradek.console.listener`. Returns `None` if the node is to have no console. A console that was
    /// not configured must never keep a node from starting, so its errors are only logged.
    pub fn bind(config: &Config) -> Result<Option<Self>, (Unusable, String)> {
        let address = &config.odradek_console_listener;
        let is_configured = config.origin(KEY).is_some();
        if address.is_empty() || !config.roles().broker {
            return Ok(None);
        }
        let stays_off = |why: String| Ok(Some(Self { state: Err(why), is_configured }));
        let (target, mechanisms) = match choose_listener(config) {
            Ok(chosen) => chosen,
            Err(why) => return stays_off(why.to_string()),
        };
        if !is_configured && uses_default_port(config) {
            return stays_off(format!("the node uses the port of {address}; set {KEY} to another"));
        }
        let outcome = is_configured
            .then(|| listen(address))
            .transpose()
            .map_err(|error| {
                (Unusable::Address, format!("cannot listen: {KEY} = {address}: {error}"))
            })
            .and_then(|listener| {
                let started = Self::start(config, listener, target, mechanisms);
                started
                    .map_err(|error| (Unusable::Settings, format!("{KEY} = {address}: {error:#}")))
            });
        match outcome {
            Err((_, why)) if !is_configured => {
                stays_off(format!("{why}; set the key to another address, or to nothing"))
            }
            outcome => outcome.map(|it| Some(Self { state: Ok(it), is_configured })),
        }
    }

    fn start(
        config: &Config,
        port: Option<Listener>,
        target: &listener::Listener,
        mechanisms: Vec<MechanismKind>,
    ) -> Result<Waiting> {
        let mut hosts = config.odradek_console_hosts.clone();
        hosts.extend(parse_host_port(&config.odradek_console_listener).map(|(host, _)| host));
        hosts.extend(config.advertised().iter().map(|it| it.host.clone()));
        let security = Security { tls: trust(config, &target.name)?, login: None };
        let plain_users = config.logins(&target.name).into_iter().flat_map(|it| it.users.keys());
        let mut settings = Settings {
            access: Access { servers: String::new(), client_id: CLIENT_ID.to_owned(), security },
            mechanisms,
            plain_users: plain_users.cloned().collect(),
            allows_changes: config.odradek_console_allow_changes,
            is_read_only: config.odradek_console_read_only,
            proxy: Proxy::new(
                &config.odradek_console_path_prefix,
                &config.odradek_console_trusted_proxies,
            )?,
            hosts,
            https: config.tls(CONSOLE_LISTENER).cloned().map(Https::new).transpose()?,
            is_in_node: true,
        };
        let address = port.as_ref().map_or(DEFAULT_ADDRESS, |it| it.address);
        let lacks = settings.lacks_at(address);
        if let Some(lacks) = lacks.filter(|_| !config.odradek_console_allow_insecure) {
            bail!(
                "on an address other than loopback the console needs {lacks}; set \
                 odradek.console.tls=true and give the clients a SASL listener, or waive them with \
                 odradek.console.allow.insecure=true"
            );
        }
        // The node's certificate is valid for the name that it advertises.
        let advertised = config.advertised().iter().find(|it| it.name == target.name);
        let host = advertised.filter(|_| target.security.is_tls()).map(|it| it.host.clone());
        let (url, (begin, ready)) = (settings.url(address), mpsc::channel::<(Listener, String)>());
        // Threads that a pinned core starts would share its CPU, so this one starts the console's.
        thread::Builder::new().name("console".to_owned()).spawn(move || {
            let Ok((listener, servers)) = ready.recv() else { return };
            settings.access.servers = servers;
            match listener.serve(settings) {
                Ok(url) => tracing::info!(target: "console", url, "the console serves"),
                Err(error) => tracing::error!(target: "console", "the console stays off: {error}"),
            }
        })?;
        Ok(Waiting { target: (target.name.clone(), host), port, begin, url })
    }

    /// Begins to serve, now that the node's `listeners` do. Returns the console's URL.
    pub fn serve(self, listeners: &[(String, SocketAddr)]) -> Option<String> {
        let bound =
            self.state.and_then(|mut it| Ok((it.port.take().map_or_else(bind_default, Ok)?, it)));
        let bound = bound.inspect_err(|why| match self.is_configured {
            true => tracing::warn!(target: "console", "the console stays off: {why}"),
            false => tracing::info!(target: "console", "the console stays off: {why}"),
        });
        let (port, Waiting { target, begin, url, .. }) = bound.ok()?;
        let (_, bound) = listeners.iter().find(|(name, _)| *name == target.0)?;
        let ip = if bound.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { bound.ip() };
        let host = target.1.unwrap_or_else(|| ip.to_string());
        begin.send((port, host_port(&host, bound.port()))).ok().map(|()| url)
    }
}

fn bind_default() -> Result<Listener, String> {
    Listener::bind(&DEFAULT_ADDRESS.to_string()).map(Listener::unless_claimed).map_err(|error| {
        format!(
            "cannot listen: {KEY} = {DEFAULT_ADDRESS}: {error}; set the key to another address, or \
             to nothing"
        )
    })
}

fn port_of(address: &str) -> Option<u16> {
    parse_host_port(address).ok().map(|(_, port)| port)
}

/// Whether the node is about to bind the console's default port for something else.
fn uses_default_port(config: &Config) -> bool {
    let listeners = config.listeners().iter().chain(config.controller_listeners());
    let mut ports =
        listeners.map(|it| Some(it.port)).chain([port_of(&config.odradek_admin_listener)]);
    ports.any(|it| it == Some(DEFAULT_ADDRESS.port()))
}

/// The process that held a configured port before may still be exiting.
fn listen(address: &str) -> io::Result<Listener> {
    for _ in 0..BIND_TRIES {
        match Listener::bind(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => thread::sleep(BIND_RETRY),
            outcome => return outcome,
        }
    }
    Listener::bind(address)
}

/// The listener that the console connects to, and its mechanisms. If any listener identifies its
/// clients, an open one beside it is meant for the brokers, and would bypass the logins.
fn choose_listener(config: &Config) -> Result<(&listener::Listener, Vec<MechanismKind>)> {
    let client_auth = |name: &str| config.tls(name).map_or("none", |tls| &tls.client_auth);
    let mut all: Vec<_> = config.listeners().iter().collect();
    all.cold_sort_by_key(|it| it.name == config.inter_broker_listener());
    let Some(guarded) =
        all.iter().find(|it| it.security.is_sasl() || client_auth(&it.name) != "none")
    else {
        // Docker's users advertise an address for outside, which may not be reachable from inside.
        let between = all.last().context("the node has no listener for clients")?;
        return Ok((between, Vec::new()));
    };
    let mut usable = all.iter().filter(|it| client_auth(&it.name) != "required").map(|it| {
        let offered = config.logins(&it.name).map_or(&[][..], |logins| &logins.mechanisms);
        (*it, with_passwords(|kind| offered.iter().any(|it| it.kind == kind)))
    });
    usable.find(|(_, mechanisms)| !mechanisms.is_empty()).ok_or_else(|| {
        anyhow!(
            "clients of the listener {} need certificates or tokens, which it cannot pass on; add \
             a listener with SCRAM or PLAIN",
            guarded.name
        )
    })
}

/// Trusts what the node trusts, and its own certificates, but takes no key.
fn trust(config: &Config, name: &str) -> Result<Option<Arc<security::tls::rustls::ClientConfig>>> {
    let Some(tls) = config.tls(name) else { return Ok(None) };
    let between = config.to_brokers().tls.as_ref();
    let checks_names = between.is_none_or(|it| it.checks_names);
    let password = tls.key_password.as_ref().map(|it| it.reveal());
    let mut trusted = load_identity(&tls.identity, password).map_err(Error::msg)?.chain;
    // Without a trust store, the system's CAs count. They need not exist.
    for store in [tls.trusted.clone(), between.and_then(|it| it.trusted.clone())] {
        let settings =
            ClientTls { trusted: store, identity: None, key_password: None, checks_names };
        trusted.extend(ClientOptions::load(&settings).into_iter().flat_map(|it| it.trusted));
    }
    Ok(Some(Arc::new(ClientOptions { trusted, identity: None, checks_names }.build()?)))
}

const KEY: &str = "odradek.console.listener";
const BIND_TRIES: u32 = 200;
const BIND_RETRY: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(protocols: &str, more: &[&str]) -> Result<(String, Vec<MechanismKind>)> {
        let map = format!("listener.security.protocol.map={protocols}");
        let base = ["listeners=IN://h:1,OUT://h:2", "inter.broker.listener.name=IN", &map];
        let builder = base.iter().chain(more).fold(Config::builder(), |all, it| all.set(it));
        let config = builder.build().map_err(|errors| errors.to_string()).expect("valid");
        choose_listener(&config).map(|(listener, mechanisms)| (listener.name.clone(), mechanisms))
    }

    #[test]
    fn the_default_port_counts_as_used_by_the_admin_port_and_by_a_listener() {
        let config = |set: &str| Config::builder().set(set).build().expect("valid");
        let plain = config("odradek.admin.listener=127.0.0.1:9644");
        assert_eq!(plain.odradek_console_listener, DEFAULT_ADDRESS.to_string());
        assert!(!uses_default_port(&plain));
        assert!(uses_default_port(&config("odradek.admin.listener=0.0.0.0:9645")));
        assert!(uses_default_port(&config("listeners=PLAINTEXT://h:9645")));
    }

    #[test]
    fn an_open_listener_never_bypasses_the_logins_of_another() {
        assert_eq!(chosen("IN:PLAINTEXT,OUT:PLAINTEXT", &[]).ok(), Some(("IN".into(), vec![])));
        let scram = ["sasl.enabled.mechanisms=SCRAM-SHA-256"];
        let found = chosen("IN:PLAINTEXT,OUT:SASL_PLAINTEXT", &scram).ok();
        assert_eq!(found, Some(("OUT".into(), vec![MechanismKind::ScramSha256])));
        let stores = ["ssl.keystore.location=k.pem", "ssl.truststore.location=t.pem"];
        let certificates = [stores[0], stores[1], "ssl.client.auth=required"];
        let why = chosen("IN:PLAINTEXT,OUT:SSL", &certificates).expect_err("it stays off");
        assert!(why.to_string().contains("OUT need certificates"), "{why}");
    }
}
