//! `odradek secure init --adopt`: the settings with which a running cluster switches to TLS and
//! logins, in three rolling restarts.
//!
//! | round | listeners | nodes use | clients without a login |
//! |---|---|---|---|
//! | 1 | old and new | the old | may do everything |
//! | 2 | old and new | the new | may do everything |
//! | 3 | new | the new | are locked out |

use std::fmt::Write;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use client::cluster::Cluster;
use client::configs::{self, Resource};
use client::conn::Access;
use client::facts;
use config::listener::{host_port, is_loopback, parse_server};
use lean::{SortedMap, SortedSet};

use super::directory::escaped;
use super::settings::{self, Files};

/// A node of the running cluster.
#[derive(Debug, Clone)]
pub(super) struct Node {
    pub(super) id: i32,
    /// The host that the node advertises.
    pub(super) host: String,
    /// The port that the node advertises now.
    old_port: u16,
    /// The port of the node's new listener. Its new controller listener has the next one.
    pub(super) port: u16,
    /// The settings that the node was started with.
    set: SortedMap<String, String>,
}

/// The number of rolling restarts.
pub(super) const ROUNDS: u8 = 3;
/// The name of the new controller listener, which must differ from the old one's.
const CONTROLLER: &str = "CONTROLLER_SSL";

/// The way into the cluster while it has no logins.
pub(super) fn access(server: &str) -> Access {
    Access { servers: server.to_owned(), client_id: "odradek-cli".to_owned(), ..Access::default() }
}

/// Reads the nodes' settings, and chooses their new ports from `port` on.
pub(super) fn inspect(server: &str, port: u16) -> Result<Vec<Node>> {
    let access = access(server);
    let survey = facts::survey(&access, 0, Duration::from_secs(10))?;
    let mut cluster = Cluster::connect(access)?;
    let mut nodes = Vec::new();
    for node in &survey.cluster.nodes {
        let id = node.id;
        if !node.is_broker {
            // A removed controller keeps its registration.
            let votes = survey.quorum.voters.iter().any(|voter| voter.id == id);
            ensure!(
                !votes && survey.facts(id).is_none(),
                "node {id} is only a controller; {BY_HAND}"
            );
            continue;
        }
        ensure!(!node.is_fenced, "broker {id} does not run; start it, or remove it, first");
        let mut set = SortedMap::new();
        for entry in configs::describe(&mut cluster, &Resource::Broker(id))? {
            let mut layers = entry.synonyms.iter().filter(|it| it.name == entry.name);
            let Some(fixed) = layers.find(|it| it.source.name() == "STATIC_BROKER_CONFIG") else {
                continue;
            };
            let Some(value) = fixed.value.clone().filter(|_| !entry.sensitive) else {
                println!("Broker {id} does not reveal {}: add it to its files.", entry.name);
                continue;
            };
            set.insert(entry.name, value);
        }
        let (host, old_port) = parse_server(&node.address).map_err(|why| anyhow!(why))?;
        let node = Node { id, host, old_port, port, set };
        node.check().with_context(|| format!("broker {id} cannot be adopted"))?;
        nodes.push(node);
    }
    choose_ports(&mut nodes)?;
    Ok(nodes)
}

/// Moves each node's new ports up until no node of its host uses them.
fn choose_ports(nodes: &mut [Node]) -> Result<()> {
    let mut used = SortedSet::new();
    for node in &*nodes {
        let ports =
            node.listeners().into_iter().filter_map(|it| it.rsplit_once(':')?.1.parse().ok());
        used.extend(ports.chain([node.old_port]).map(|port: u16| (node.host.clone(), port)));
    }
    for node in nodes {
        let pair = |port: u16| [port, port + 1].map(|port| (node.host.clone(), port));
        let is_free = |port: &u16| pair(*port).iter().all(|it| !used.contains(it));
        let port = (node.port..u16::MAX).find(is_free).context("--port is too high")?;
        used.extend(pair(port));
        node.port = port;
    }
    Ok(())
}

impl Node {
    fn list(&self, key: &str) -> Vec<&str> {
        let parts = self.set.get(key).into_iter().flat_map(|value| value.split(','));
        parts.map(str::trim).filter(|part| !part.is_empty()).collect()
    }

    fn listeners(&self) -> Vec<&str> {
        let set = self.list("listeners");
        if set.is_empty() { vec!["PLAINTEXT://127.0.0.1:9092"] } else { set }
    }

    /// The name by which the node knows the old controller listener.
    fn old_controller(&self) -> &str {
        self.list("controller.listener.names").first().copied().unwrap_or("CONTROLLER")
    }

    fn has_controller_listener(&self) -> bool {
        let prefix = format!("{}://", self.old_controller());
        self.listeners().iter().any(|it| it.starts_with(&prefix))
    }

    /// Rejects a node that has more than one plain listener of each kind.
    fn check(&self) -> Result<()> {
        let (listeners, controller) = (self.listeners(), self.old_controller());
        let mut names = listeners.iter().filter_map(|it| it.split_once("://")).map(|it| it.0);
        if let Some(name) = names.find(|name| !["PLAINTEXT", controller].contains(name)) {
            bail!("it has the listener {name}; {BY_HAND}");
        }
        let mapped = self.list("listener.security.protocol.map");
        let is_secured = |it: &&str| it.starts_with(&format!("{controller}:S"));
        ensure!(!mapped.iter().any(is_secured), "{controller} is secured already; {BY_HAND}");
        let has_acls = !self.list("authorizer.class.name").is_empty();
        ensure!(!has_acls, "it has an authorizer already; {BY_HAND}");
        Ok(())
    }

    /// The contents of the node's properties file for one round.
    pub(super) fn settings(&self, round: u8, all: &[Self], files: &Files<'_>) -> String {
        let mut set = self.set.clone();
        set.retain(|key, _| !key.starts_with("ssl.") && !key.starts_with("sasl."));
        for replaced in ["super.users", "security.inter.broker.protocol", "authorizer.class.name"] {
            set.remove(replaced);
        }
        set.insert("node.id".to_owned(), self.id.to_string());
        self.set_listeners(round, all, &mut set);
        self.set_others(round, all, &mut set);
        let mut text = format!(
            "# Start node {} with these settings in round {round} of {ROUNDS} of the switch to TLS and logins.\n",
            self.id
        );
        for (key, value) in set {
            let _ = writeln!(text, "{key}={}", escaped(&value));
        }
        let anonymous = if round < ROUNDS { ";User:ANONYMOUS" } else { "" };
        text + &settings::security(files, anonymous)
            + &settings::controller_login(files, CONTROLLER)
    }

    fn set_listeners(&self, round: u8, all: &[Self], set: &mut SortedMap<String, String>) {
        let (old, port) = (self.old_controller(), self.port);
        let (mut listeners, mut advertised) = (Vec::new(), Vec::new());
        if round < ROUNDS {
            listeners.extend(self.listeners().into_iter().map(str::to_owned));
            advertised.push(format!("PLAINTEXT://{}", host_port(&self.host, self.old_port)));
            let named = self.list("advertised.listeners").into_iter();
            advertised.extend(named.filter(|it| !it.starts_with("PLAINTEXT:")).map(str::to_owned));
        }
        let bound = if is_loopback(&self.host) { &*self.host } else { "" };
        let added = [("SASL_SSL", port), (CONTROLLER, port + 1)];
        for (name, port) in &added[..=usize::from(self.has_controller_listener())] {
            listeners.push(format!("{name}://{}", host_port(bound, *port)));
            advertised.push(format!("{name}://{}", host_port(&self.host, *port)));
        }
        let names = match round {
            _ if !all.iter().any(Self::has_controller_listener) => CONTROLLER.to_owned(),
            1 => format!("{old},{CONTROLLER}"),
            2 => format!("{CONTROLLER},{old}"),
            _ => CONTROLLER.to_owned(),
        };
        let map =
            format!("PLAINTEXT:PLAINTEXT,{old}:PLAINTEXT,SASL_SSL:SASL_SSL,{CONTROLLER}:SASL_SSL");
        let between = if round == 1 { "PLAINTEXT" } else { "SASL_SSL" };
        let values = [
            ("listeners", listeners.join(",")),
            ("advertised.listeners", advertised.join(",")),
            ("controller.listener.names", names),
            ("listener.security.protocol.map", map),
            ("inter.broker.listener.name", between.to_owned()),
        ];
        set.extend(values.map(|(key, value)| (key.to_owned(), value)));
    }

    /// Points the settings that name other nodes at the listeners that nodes use in this round.
    fn set_others(&self, round: u8, all: &[Self], set: &mut SortedMap<String, String>) {
        let has = |key: &str| !self.list(key).is_empty();
        let is_joinable = has("odradek.join") || self.list("odradek.cluster") == ["true"];
        if is_joinable && all.len() > 1 && !has(VOTERS) {
            let port = |it: &Self| if round == 1 { it.old_port } else { it.port };
            let others = all.iter().filter(|it| it.id != self.id);
            let others: Vec<_> = others.map(|it| host_port(&it.host, port(it))).collect();
            // The cluster exists, so no node may begin one with an empty disk.
            set.remove("odradek.cluster");
            set.insert("odradek.join".to_owned(), others.join(","));
        }
        let controllers = || all.iter().filter(|it| it.has_controller_listener());
        if round == 1 || controllers().next().is_none() {
            return;
        }
        let address = |it: &Self| host_port(&it.host, it.port + 1);
        if has(VOTERS) {
            let voters = self.list(VOTERS);
            let votes = |it: &&Self| voters.iter().any(|v| v.starts_with(&format!("{}@", it.id)));
            let voters = controllers().filter(votes).map(|it| format!("{}@{}", it.id, address(it)));
            set.insert(VOTERS.to_owned(), voters.collect::<Vec<_>>().join(","));
        } else if has(SERVERS) {
            set.insert(
                SERVERS.to_owned(),
                controllers().map(address).collect::<Vec<_>>().join(","),
            );
        }
    }
}

const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const BY_HAND: &str = "switch this cluster by hand, as cli/manual/security.md describes";

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn node(id: i32, host: &str, set: &[(&str, &str)]) -> Node {
        let set = set.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Node { id, host: host.to_owned(), old_port: 9092, port: 9093, set }
    }

    fn config(node: &Node, round: u8, all: &[Node]) -> config::Config {
        let files = Files { dir: Path::new("/etc"), node: &node.host, subject: "OU=n" };
        let home = tempfile::tempdir().expect("a directory");
        let file = home.path().join("node.properties");
        std::fs::write(&file, node.settings(round, all, &files)).expect("written");
        config::Config::builder().file(&file).build().expect("valid")
    }

    #[test]
    fn static_voters_move_to_the_new_listener_in_the_second_round() {
        let voters = (VOTERS, "1@a:9093");
        let both = ("listeners", "PLAINTEXT://:9092,CONTROLLER://a:9093");
        let names = ("controller.listener.names", "CONTROLLER");
        let only_broker = [voters, ("process.roles", "broker"), ("num.partitions", "7")];
        let mut all = [node(1, "a", &[voters, both, names]), node(2, "b", &only_broker)];
        choose_ports(&mut all).expect("there are ports");
        assert_eq!([all[0].port, all[1].port], [9094, 9093]);
        for (round, port, between, listeners) in
            [(1, 9093, "PLAINTEXT", 2), (2, 9095, "SASL_SSL", 2), (3, 9095, "SASL_SSL", 1)]
        {
            for node in &all {
                let config = config(node, round, &all);
                assert_eq!(config.voters()[0].address.port, port);
                assert_eq!(config.inter_broker_listener(), between);
                assert_eq!(config.listeners().len(), listeners);
                assert_eq!(config.to_controllers().login.is_some(), round > 1);
                assert_eq!(config.super_users.contains("ANONYMOUS"), round < 3);
            }
        }
        assert_eq!(config(&all[1], 3, &all).num_partitions, 7);
    }

    #[test]
    fn a_lone_node_gets_no_controller_listener() {
        let all = [node(1, "127.0.0.1", &[])];
        assert!(
            (1..=3).all(|round| config(&all[0], round, &all).controller_listeners().is_empty())
        );
    }

    #[test]
    fn a_node_with_security_of_its_own_is_rejected() {
        for set in [("listeners", "PLAINTEXT://:1,SSL://:2"), ("authorizer.class.name", "a")] {
            assert!(node(1, "a", &[set]).check().is_err(), "{set:?}");
        }
    }
}
