//! Logs facts about the machine at startup, with advice on settings and limits.

use std::fs;
use std::net::IpAddr;

use config::Config;
use config::listener::{Listener, ListenerSecurity};
use engine::ids::BrokerId;
use engine::rt::real::Executors;
use net_core::core::node::Node;
use replication::image::Image;

/// Logs the cores, memory and resource limits, with advice for each limit that is too low.
pub(crate) fn starting(config: &Config, cores: usize, cpus: &[usize], available: usize) {
    let memory = config.core_memory(cores);
    logging::info!(
        version = env!("CARGO_PKG_VERSION"),
        cores,
        cpus = available,
        pinned_to = config::cpus::list(cpus),
        cache_bytes_per_core = memory.cache,
        request_bytes = config.node_memory().requests,
        request_bytes_per_core = config.node_memory().requests / cores as u64,
        kernel = kernel(),
        "starting"
    );
    if cores > available {
        logging::warn!(
            cores,
            cpus = available,
            "more cores than CPUs, so cores must share CPUs; lower cores.count"
        );
    }
    open_files(engine::rt::real::raise_open_files());
    for listener in open_listeners(config) {
        logging::warn!(
            %listener,
            "anyone who reaches this listener may do everything; run `odradek secure init` \
             to set up authentication"
        );
    }
    for warning in config.warnings() {
        logging::warn!("{warning}");
    }
    for (why, keys) in config.inert() {
        logging::warn!(keys = keys.join(" "), "these settings change nothing here: {why}");
    }
}

/// The listeners at which anyone on the network may do everything.
pub(crate) fn open_listeners(config: &Config) -> Vec<&Listener> {
    let is_public = |listener: &&Listener| {
        let is_own = |ip: IpAddr| ip.is_loopback();
        let is_local = listener.host == "localhost" || listener.host.parse().is_ok_and(is_own);
        let authenticates = |listener: &Listener| match listener.security {
            ListenerSecurity::Plaintext => false,
            ListenerSecurity::Ssl => {
                config.tls(&listener.name).is_some_and(|tls| tls.client_auth == "required")
            }
            _ => true,
        };
        !authenticates(listener) && !is_local
    };
    let anybody_may_all = config.authorizer_class_name.is_empty()
        || config.super_users.split(';').any(|user| user.trim() == "User:ANONYMOUS");
    let all = config.listeners().iter().chain(config.controller_listeners());
    all.filter(is_public).filter(|_| anybody_may_all).collect()
}

/// Logs the cores' kernel interface, and why it is not io_uring.
pub(crate) fn io_backend(executors: &Executors) {
    let backend = executors.backend();
    match executors.fallback() {
        // No warning, because this is the normal case in a container.
        Some(why) => logging::info!(
            "using {backend}, which is as durable as io_uring but takes more CPU time, because {why}"
        ),
        None => logging::info!("using {backend} for disks and sockets"),
    }
}

/// Logs which node this is. A node that joins a cluster knows that only after the first lines.
pub(crate) fn identity(node: &Node) {
    let version = env!("CARGO_PKG_VERSION");
    logging::info!(cluster_id = node.cluster_id, "this is node {} of Odradek {version}", node.id);
}

/// Logs the last line of a clean shutdown.
pub(crate) fn stopped() {
    logging::info!("the node has shut down cleanly");
}

/// Warns if the other voters would not find this controller. That is no error, because the port may be
/// forwarded.
pub(crate) fn own_voter_entry(config: &Config) {
    let own = config.voters().iter().find(|voter| voter.id == config.node_id);
    let (Some(own), Some(listener)) = (own, config.controller_listeners().first()) else { return };
    let bound = config.controller_listeners().iter().map(|it| it.port);
    let mut ports = bound.chain(config.controller_advertised().iter().map(|it| it.port));
    if !config.is_only_controller() && !ports.any(|port| port == own.address.port) {
        logging::warn!(
            "controller.quorum.voters lists this node as {}@{}, which is not its controller \
             listener {listener}; unless that port is forwarded, the other voters cannot reach \
             it. List the ports of the controller listeners, not those for clients",
            own.id,
            own.address
        );
    }
}

/// Warns if another live broker advertises one of this broker's addresses.
pub(crate) fn shared_addresses(id: BrokerId, image: &Image) {
    for own in image.brokers().get(id).iter().flat_map(|broker| &broker.endpoints) {
        let mut others = image.brokers().iter().filter(|it| it.id != id && !it.fenced);
        if let Some(other) = others.find(|it| it.endpoints.contains(own)) {
            logging::warn!(
                "broker {} advertises {}://{} too, so clients and followers reach the wrong broker \
                 and get NOT_LEADER_OR_FOLLOWER; give each broker its own address in \
                 advertised.listeners",
                other.id,
                own.name,
                config::listener::host_port(&own.host, own.port)
            );
        }
    }
}

/// Warns if the limit on open files is low.
fn open_files(files: u64) {
    if files < FILES_WANTED {
        logging::warn!(
            limit = files,
            wanted = FILES_WANTED,
            "the open file limit is low: connections may use only a part of it, and \
             partitions only a quarter, so many partitions will be slow; \
             raise the hard limit with `ulimit -Hn`, LimitNOFILE= in the systemd unit, or \
             --ulimit nofile="
        );
    }
}

fn kernel() -> String {
    fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned()
}

/// Enough file descriptors for several thousand connections and 4 096 partitions. A node that runs out
/// logs that when it happens.
const FILES_WANTED: u64 = 16_384;

#[cfg(test)]
mod tests {
    use super::open_files;
    use crate::testing::Lines;

    #[test]
    fn a_limit_that_serves_thousands_of_clients_is_not_low() {
        let lines = Lines::of("the open file limit is low");
        for (limit, warnings) in [(1_024, 1), (4_096, 1), (20_000, 0)] {
            tracing::subscriber::with_default(lines.clone(), || open_files(limit));
            assert_eq!(lines.take().len(), warnings, "{limit}");
        }
    }
}
