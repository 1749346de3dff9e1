//! Kafka keys that Odradek does not have, and how a configuration that sets one is handled.
//!
//! A name that ends in a dot matches every key with that prefix. When a key's feature is implemented, the key
//! gets a row in the table and is removed from its rule.

use crate::table::Kind;
use crate::value;

/// How such a key is handled at startup. As a dynamic config it is always rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// An alias of the given key.
    StandsFor(&'static str),
    /// Accepted and logged, because it tunes something that this broker does not have.
    None,
    /// Rejected unless the value is Kafka's default, because it requests a missing feature.
    Refused,
}

/// A set of unsupported keys that are handled alike and for the same reason.
#[derive(Debug)]
pub(crate) struct Rule {
    pub(crate) effect: Effect,
    pub(crate) why: &'static str,
    pub(crate) names: &'static [&'static str],
}

/// Why `name` cannot be set, if it is a Kafka key that Odradek does not have.
#[must_use]
pub fn why(name: &str) -> Option<&'static str> {
    rule(name).map(|rule| rule.why)
}

/// The rule for a key. An exact match takes precedence over a prefix match.
pub(crate) fn rule(name: &str) -> Option<&'static Rule> {
    let find = |covers: fn(&str, &str) -> bool| {
        RULES.iter().find(|rule| rule.names.iter().any(|it| covers(it, name)))
    };
    find(|rule, name| rule == name)
        .or_else(|| find(|rule, name| rule.ends_with('.') && name.starts_with(rule)))
}

/// Whether this is the exact name of a Kafka broker key, or a key for one listener or config
/// provider.
pub(crate) fn is_kafkas(name: &str) -> bool {
    kafkas(name).is_some()
        || name.starts_with("listener.name.")
        || name.starts_with("config.providers.")
}

/// Whether `text` is Kafka's default value for the key.
pub(crate) fn is_default(name: &str, text: &str) -> bool {
    let Some((kind, default)) = kafkas(name) else { return false };
    let default = if default == "null" { "" } else { default.trim_matches(['[', ']']) };
    match kind {
        Some(kind) => value::parse(kind, text) == value::parse(kind, default),
        None => text.trim() == default,
    }
}

/// Kafka's type for the key, if it is known.
pub(crate) fn type_of(name: &str) -> Option<Kind> {
    kafkas(name).and_then(|(kind, _)| kind)
}

/// The type and default value of a Kafka broker key.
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
        "group coordinators run on the cores and have no threads or buffers of their own",
        &["group.coordinator."],
    ),
    idle("share groups are not built yet", &["share.", "group.share."]),
    idle("streams groups are not built yet", &["streams.", "group.streams."]),
    idle(
        "transactions are aborted as soon as they time out",
        &["transaction.abort.timed.out.transaction.cleanup.interval.ms"],
    ),
    idle("a request waits until the previous transaction has ended", &["add.partitions.to.txn."]),
    refused("two-phase commit is not built yet", &["transaction.two.phase.commit.enable"]),
    idle("tiered storage is not built yet", &["remote."]),
    idle(
        "communication between nodes uses fixed settings",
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
        "TLS is built in and does not use Java's providers; configure it with \
         ssl.enabled.protocols and ssl.cipher.suites",
        &[
            "ssl.keymanager.algorithm",
            "ssl.protocol",
            "ssl.provider",
            "ssl.secure.random.implementation",
            "ssl.trustmanager.algorithm",
        ],
    ),
    idle(
        "a new certificate is accepted even if its DN or SANs have changed",
        &["ssl.allow.dn.changes", "ssl.allow.san.changes"],
    ),
    refused(
        "name the listener and the mechanism, as in \
         listener.name.sasl_plaintext.plain.sasl.jaas.config",
        &["sasl.jaas.config"],
    ),
    refused("Kerberos (GSSAPI) is not built yet; use SCRAM-SHA-512", &["sasl.kerberos."]),
    idle(
        "a failed JWKS fetch is retried every ten seconds",
        &["sasl.oauthbearer.jwks.endpoint.retry."],
    ),
    refused(
        "nodes authenticate to each other with PLAIN or SCRAM, not with OAUTHBEARER",
        &[
            "sasl.oauthbearer.assertion.",
            "sasl.oauthbearer.client.credentials.",
            "sasl.oauthbearer.jwt.",
            "sasl.oauthbearer.scope",
            "sasl.oauthbearer.token.endpoint.url",
        ],
    ),
    idle(
        "providers resolve only the node's own settings at startup, so they need no limits",
        &["config.providers."],
    ),
    refused(
        "the only per-listener keys that can be updated dynamically are the paths of key stores \
         and trust stores",
        &["listener.name."],
    ),
    refused(
        "the window of throttles for replication is not configurable",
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
];
