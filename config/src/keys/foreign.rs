//! Kafka's keys that Odradek does not have, and what becomes of a configuration that sets one.
//!
//! A rule's name ends in a dot where it stands for all that begin so. When a key's feature is built,
//! the key gets its row and leaves its rule.

use crate::table::Kind;
use crate::value;

/// What becomes of keys at start. While the broker runs all of them are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Another name of this key.
    StandsFor(&'static str),
    /// Taken and listed in the log: it tunes what this broker does not have.
    None,
    /// Refused, as it asks for something that would be missing, unless the value is Kafka's default.
    Refused,
}

/// Keys that share a reason.
#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) effect: Effect,
    pub(crate) why: &'static str,
    pub(crate) names: &'static [&'static str],
}

/// Why `name` cannot be set, if it is a key of Kafka's.
#[must_use]
pub fn why(name: &str) -> Option<&'static str> {
    rule(name).map(|rule| rule.why)
}

/// The rule for a key: one that names it, else one for its beginning.
pub(crate) fn rule(name: &str) -> Option<&'static Rule> {
    let find = |covers: fn(&str, &str) -> bool| {
        RULES.iter().find(|rule| rule.names.iter().any(|it| covers(it, name)))
    };
    find(|rule, name| rule == name)
        .or_else(|| find(|rule, name| rule.ends_with('.') && name.starts_with(rule)))
}

/// Whether Kafka has a broker key of exactly this name, or lets one be made of a listener's or provider's name.
pub(crate) fn is_kafkas(name: &str) -> bool {
    kafkas(name).is_some()
        || name.starts_with("listener.name.")
        || name.starts_with("config.providers.")
}

/// Whether this is what holds in Kafka where nobody sets the key.
pub(crate) fn is_default(name: &str, text: &str) -> bool {
    let Some((kind, default)) = kafkas(name) else { return false };
    let default = if default == "null" { "" } else { default.trim_matches(['[', ']']) };
    match kind {
        Some(kind) => value::parse(kind, text) == value::parse(kind, default),
        None => text.trim() == default,
    }
}

/// Whether the value is of the key's type; any value is of an unknown one.
pub(crate) fn type_of(name: &str) -> Option<Kind> {
    kafkas(name).and_then(|(kind, _)| kind)
}

/// Type and default of a broker key of Kafka's.
fn kafkas(name: &str) -> Option<(Option<Kind>, &'static str)> {
    let mut rows = BROKER.lines().map(|line| line.splitn(3, '\t'));
    let mut row = rows.find_map(|mut row| (row.next() == Some(name)).then_some(row))?;
    let kind = row.next().unwrap_or_default();
    Some((Kind::ALL.into_iter().find(|it| it.name() == kind), row.next().unwrap_or_default()))
}

/// Names, types and defaults of Kafka 4.3.1, from its own `ConfigDef`s.
pub(crate) const BROKER: &str = include_str!("kafka-4.3/broker.tsv");

const fn other_name(of: &'static str, why: &'static str, names: &'static [&'static str]) -> Rule {
    Rule { effect: Effect::StandsFor(of), why, names }
}

const fn idle(why: &'static str, names: &'static [&'static str]) -> Rule {
    Rule { effect: Effect::None, why, names }
}

const fn refused(why: &'static str, names: &'static [&'static str]) -> Rule {
    Rule { effect: Effect::Refused, why, names }
}

pub(crate) const RULES: &[Rule] = &[
    other_name("node.id", "use node.id", &["broker.id"]),
    other_name("log.dirs", "use log.dirs", &["log.dir"]),
    idle(
        "removed in Kafka 4.0",
        &[
            "auto.include.jmx.reporter",
            "inter.broker.protocol.version",
            "log.message.downconversion.enable",
            "log.message.format.version",
            "message.downconversion.enable",
        ],
    ),
    idle("both group protocols are always served", &["group.coordinator.rebalance.protocols"]),
    idle(
        "groups live on the cores; they have no threads or buffers of their own",
        &["group.coordinator."],
    ),
    idle("share groups are not built yet", &["share.", "group.share."]),
    idle("streams groups are not built yet", &["streams.", "group.streams."]),
    idle(
        "transactions are aborted as soon as their time is over",
        &["transaction.abort.timed.out.transaction.cleanup.interval.ms"],
    ),
    idle("a request waits until the transaction before it has ended", &["add.partitions.to.txn."]),
    refused(
        "transactions in two phases are not built yet",
        &["transaction.two.phase.commit.enable"],
    ),
    idle("tiered storage is not built yet", &["remote."]),
    idle(
        "nodes of a cluster talk to each other by fixed values here",
        &[
            "controlled.shutdown.enable",
            "controller.performance.",
            "controller.quorum.append.linger.ms",
            "controller.socket.timeout.ms",
            "early.start.listeners",
            "leader.imbalance.per.broker.percentage",
            "num.replica.",
            "replica.high.watermark.checkpoint.interval.ms",
            "replica.socket.",
            "request.timeout.ms",
            "sasl.login.",
            "socket.connection.",
            "unclean.leader.election.interval.ms",
        ],
    ),
    idle(
        "metrics are served for Prometheus, see odradek.admin.listener; client metrics are not collected",
        &["kafka.metrics.", "metric.", "metrics.", "telemetry.", "confluent."],
    ),
    idle(
        "there is no such queue or checkpoint to tune",
        &[
            "delete.records.purgatory.purge.interval.requests",
            "fetch.purgatory.purge.interval.requests",
            "producer.purgatory.purge.interval.requests",
            "log.flush.offset.checkpoint.interval.ms",
            "log.flush.start.offset.checkpoint.interval.ms",
        ],
    ),
    idle(
        "a key for Kafka's own tests",
        &["internal.", "log.initial.task.delay.ms", "server.max.startup.time.ms", "unstable."],
    ),
    refused(
        "Kafka has no ZooKeeper since 4.0; a node keeps the metadata itself: migrate a ZooKeeper cluster to KRaft with Kafka 3.9 first, and leave the key out",
        &["zookeeper."],
    ),
    refused("dead letter queues are not built yet", &["errors."]),
    refused("there are no security providers to load", &["security.providers"]),
    refused("Java classes cannot be loaded", &["ssl.engine.factory.class"]),
    idle(
        "TLS is spoken by this program itself, without Java's providers; ssl.enabled.protocols and \
         ssl.cipher.suites say how",
        &[
            "ssl.keymanager.algorithm",
            "ssl.protocol",
            "ssl.provider",
            "ssl.secure.random.implementation",
            "ssl.trustmanager.algorithm",
        ],
    ),
    idle(
        "a changed certificate is taken whatever it says",
        &["ssl.allow.dn.changes", "ssl.allow.san.changes"],
    ),
    refused(
        "name the listener and the mechanism, as in \
         listener.name.sasl_plaintext.plain.sasl.jaas.config",
        &["sasl.jaas.config"],
    ),
    refused("Kerberos (GSSAPI) is not built yet; use SCRAM-SHA-512", &["sasl.kerberos."]),
    idle(
        "keys of tokens that could not be fetched are asked for again every ten seconds",
        &["sasl.oauthbearer.jwks.endpoint.retry."],
    ),
    refused(
        "nodes log in at each other by PLAIN or SCRAM, not by OAUTHBEARER",
        &[
            "sasl.oauthbearer.assertion.",
            "sasl.oauthbearer.client.credentials.",
            "sasl.oauthbearer.jwt.",
            "sasl.oauthbearer.scope",
            "sasl.oauthbearer.token.endpoint.url",
        ],
    ),
    idle(
        "providers resolve only the node's own settings at start, so they need no limits",
        &["config.providers."],
    ),
    refused(
        "of the keys for one listener only the paths of its stores change while the broker runs",
        &["listener.name."],
    ),
    refused(
        "the window of throttles on replicas is fixed",
        &["replication.quota.", "alter.log.dirs.replication.quota."],
    ),
    refused(
        "tiered storage is not built yet",
        &[
            "remote.log.storage.system.enable",
            "rsm.",
            "rlmm.",
            "follower.fetch.last.tiered.offset.enable",
        ],
    ),
    refused("this part of clusters is not built yet", &["cordoned.log.dirs"]),
    refused(
        "Java classes cannot be loaded",
        &[
            "alter.config.policy.class.name",
            "client.quota.callback.class",
            "create.topic.policy.class.name",
            "principal.builder.class",
            "sasl.client.callback.handler.class",
            "sasl.login.callback.handler.class",
            "sasl.login.class",
            "sasl.server.callback.handler.class",
        ],
    ),
    refused("the first of log.dirs holds the metadata log", &["metadata.log.dir"]),
];
