//! The directories and addresses of the nodes of `odradek dev`.

use std::fs;
use std::net::TcpListener;
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use config::listener::{host_port, is_loopback, is_wildcard, parse_host_port};

use crate::args::DevArgs;

/// Where the nodes are. Their numbers begin at 1, and are their ids.
pub(super) struct Layout {
    root: PathBuf,
    host: String,
    port: u16,
    /// The first node's schema registry.
    registry: Option<(String, u16)>,
    /// The first node's port for metrics. Further nodes have every second port after it.
    metrics: u16,
    /// The usual value of `metrics`, if one of those ports is in use.
    pub(super) busy_metrics: Option<u16>,
    pub(super) nodes: u16,
    /// Whether no node has run here yet.
    pub(super) is_new: bool,
}

impl Layout {
    /// Checks the options, and only then creates the directory.
    pub(super) fn prepare(args: &DevArgs) -> Result<Self> {
        let (root, shown) = (args.data.clone(), args.data.display());
        ensure!(
            !root.join("meta.properties").exists(),
            "{shown} is the data directory of a single node; give --data another one"
        );
        let last = (1..=NODES_MAX).rfind(|node| root.join(format!("node{node}")).exists());
        let stored = last.and_then(|_| config::input::read_text(root.join(ADDRESS_FILE)).ok());
        let (host, port) = first_address(args.listen.as_deref(), stored.as_deref().map(str::trim))?;
        let nodes = args.nodes.max(last.unwrap_or(0));
        let port = match port {
            0 => free_ports(&host, 4 * nodes, &[])?,
            port => check_ports(&host, port, 2 * nodes, "--listen").map(|()| port)?,
        };
        let registry = match &args.registry {
            Some(address) => Some(first_registry(address, nodes)?),
            None => None,
        };
        let of_registry = registry.as_ref().map_or(0..0, |it| span(it.1, nodes));
        let (metrics, busy_metrics) = first_metrics(&host, port, nodes, of_registry)?;
        fs::create_dir_all(&root)
            .and_then(|()| fs::write(root.join(ADDRESS_FILE), host_port(&host, port) + "\n"))
            .with_context(|| format!("cannot write to {shown}"))?;
        Ok(Self {
            root,
            host,
            port,
            registry,
            metrics,
            busy_metrics,
            nodes,
            is_new: last.is_none(),
        })
    }

    pub(super) fn data(&self, node: u16) -> PathBuf {
        self.root.join(format!("node{node}"))
    }

    pub(super) fn log(&self, node: u16) -> PathBuf {
        self.root.join(format!("node{node}.log"))
    }

    /// The node's `--listen`.
    pub(super) fn listen(&self, node: u16) -> String {
        host_port(&self.host, self.port_of(node))
    }

    /// The node's `odradek.registry.listener`.
    pub(super) fn registry(&self, node: u16) -> Option<String> {
        let (host, first) = self.registry.as_ref()?;
        Some(host_port(host, if *first == 0 { 0 } else { *first + (node - 1) }))
    }

    /// The node's `odradek.admin.listener`, which stays the same when the node restarts.
    pub(super) fn metrics(&self, node: u16) -> String {
        host_port(metrics_host(&self.host), self.metrics + 2 * (node - 1))
    }

    /// The address at which a client on this machine reaches the node.
    pub(super) fn address(&self, node: u16) -> String {
        host_port(
            if is_wildcard(&self.host) { "127.0.0.1" } else { &self.host },
            self.port_of(node),
        )
    }

    /// The addresses of all nodes but `except`, with commas between them.
    pub(super) fn addresses(&self, except: Option<u16>) -> String {
        let nodes = (1..=self.nodes).filter(|node| Some(*node) != except);
        nodes.map(|node| self.address(node)).collect::<Vec<_>>().join(",")
    }

    fn port_of(&self, node: u16) -> u16 {
        self.port + 2 * (node - 1)
    }
}

/// The first node's address. A cluster keeps its addresses, because its nodes remember them.
fn first_address(given: Option<&str>, stored: Option<&str>) -> Result<(String, u16)> {
    let parse = |text: &str| {
        parse_host_port(text).map_err(|why| anyhow!("{text}: {why}; write HOST:PORT, as {DEFAULT}"))
    };
    let Some(stored) = stored else { return parse(given.unwrap_or(DEFAULT)) };
    let (wanted, kept) = (parse(given.unwrap_or(stored))?, parse(stored)?);
    ensure!(
        wanted == kept || wanted == (kept.0.clone(), 0),
        "the cluster in this directory listens on {stored}, and its nodes remember that; leave \
         --listen out, or give --data another directory"
    );
    Ok(kept)
}

fn first_registry(address: &str, nodes: u16) -> Result<(String, u16)> {
    let (host, port) = parse_host_port(address)
        .map_err(|why| anyhow!("--registry {address}: {why}; write HOST:PORT"))?;
    if port != 0 {
        check_ports(&host, port, nodes, "--registry")?;
    }
    Ok((host, port))
}

/// The first port for metrics, and the usual one if that cannot be used. A cluster on the default port has the
/// ports of the shipped `prometheus.yml`. Any other cluster keeps to the ports after its own, so that several
/// can run.
fn first_metrics(
    host: &str,
    port: u16,
    nodes: u16,
    of_registry: Range<u32>,
) -> Result<(u16, Option<u16>)> {
    let (host, taken) = (metrics_host(host), [span(port, 2 * nodes), of_registry]);
    let usual = if port == DEFAULT_PORT { METRICS_PORT } else { port.saturating_add(2 * nodes) };
    let is_free = |port: u32| {
        !taken.iter().any(|it| it.contains(&port))
            && u16::try_from(port).is_ok_and(|port| TcpListener::bind((host, port)).is_ok())
    };
    match span(usual, 2 * nodes).step_by(2).all(is_free) {
        true => Ok((usual, None)),
        false => Ok((free_ports(host, 2 * nodes, &taken)?, Some(usual))),
    }
}

/// The metrics need no login, so they stay on this machine.
fn metrics_host(host: &str) -> &str {
    if is_loopback(host) { host } else { "127.0.0.1" }
}

fn span(first: u16, count: u16) -> Range<u32> {
    u32::from(first)..u32::from(first) + u32::from(count)
}

fn check_ports(host: &str, first: u16, count: u16, option: &str) -> Result<()> {
    let last = first.checked_add(count - 1).with_context(|| {
        format!("the nodes need {count} ports from {first} on, but ports end at 65535")
    })?;
    for port in first..=last {
        TcpListener::bind((bind_host(host), port)).with_context(|| {
            format!(
                "the nodes need the ports {first} to {last}; stop what listens on {}, or choose \
                 others with {option}",
                host_port(host, port)
            )
        })?;
    }
    Ok(())
}

/// The first of `count` free ports in a row. They are below those that Linux gives to outgoing
/// connections, so that a killed node finds its ports free again.
fn free_ports(host: &str, count: u16, taken: &[Range<u32>]) -> Result<u16> {
    let offset = u16::try_from(std::process::id() % 1000).unwrap_or_default();
    let firsts = (0..1000).map(|step| 10_000 + (offset + step) % 1000 * 20);
    let mut firsts = firsts
        .filter(|first| span(*first, count).all(|port| !taken.iter().any(|it| it.contains(&port))));
    let found = firsts.find(|first| check_ports(host, *first, count, "--listen").is_ok());
    found.with_context(|| {
        format!("{host} has no {count} free ports in a row, or is another machine")
    })
}

fn bind_host(host: &str) -> &str {
    if host.is_empty() { "0.0.0.0" } else { host }
}

const DEFAULT: &str = "127.0.0.1:9092";
const DEFAULT_PORT: u16 = 9092;
/// The port of the default `odradek.admin.listener`. The console has the next.
const METRICS_PORT: u16 = 9644;
/// Holds the first node's address.
const ADDRESS_FILE: &str = "address";
/// The limit of `--nodes`.
const NODES_MAX: u16 = 9;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_have_fixed_ports_which_the_shipped_prometheus_scrapes() {
        // An address of its own, on which no other test listens.
        let host = "127.0.57.1";
        let port = free_ports(host, 12, &[]).expect("free ports");
        assert_eq!(first_metrics(host, port, 3, 0..0).expect("free"), (port + 6, None));
        let _busy = TcpListener::bind((host, port + 8)).expect("free");
        let (other, usual) = first_metrics(host, port, 3, 0..0).expect("others are free");
        assert!(usual == Some(port + 6) && !(port..port + 12).contains(&other));
        let shipped = include_str!("../../../../../config/prometheus.yml");
        assert!(
            (0..3)
                .all(|nth| shipped.contains(&format!("\"127.0.0.1:{}\"", METRICS_PORT + 2 * nth)))
        );
    }

    #[test]
    fn a_cluster_keeps_its_address() {
        let port = |given, stored| first_address(given, stored).map(|(_, port)| port).ok();
        assert_eq!(port(None, None), Some(9092));
        assert_eq!(port(Some("h:7"), None), Some(7));
        for given in [None, Some("h:7"), Some("h:0")] {
            assert_eq!(port(given, Some("h:7")), Some(7));
        }
        for given in ["h:8", "other:7", "h"] {
            assert_eq!(port(Some(given), Some("h:7")), None);
        }
    }
}
