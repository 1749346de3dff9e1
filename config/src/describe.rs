//! The content of a DescribeConfigs response: every key with its value, its source and its
//! synonyms.

use std::borrow::Cow;

use lean::SortedMap;

use crate::group;
use crate::keys::{self, foreign};
use crate::kind::Kind;
use crate::layer::{Found, Inert, Source};
use crate::node::Config;
use crate::secret::without_login;
use crate::table::{Key, Scope};
use crate::topic;
use crate::value::Value;

/// One key as a client sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedConfig {
    /// Kafka's name.
    pub name: Cow<'static, str>,
    /// The effective value. `None` is null, which also replaces a secret.
    pub value: Option<String>,
    /// The layer that the value is from.
    pub source: Source,
    /// Whether it cannot be changed while the broker runs.
    pub read_only: bool,
    /// Whether the value is a secret.
    pub sensitive: bool,
    /// Kafka's type.
    pub kind: Kind,
    /// All values set for the key or its synonyms, starting with the effective one.
    pub synonyms: Vec<DescribedSynonym>,
    /// What the key does.
    pub doc: &'static str,
}

/// One entry in a key's list of synonyms.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribedSynonym {
    /// The key that is set.
    pub name: &'static str,
    /// The value in this synonym's unit. `None` is null, which also replaces a secret.
    pub value: Option<String>,
    /// The layer that it is set in.
    pub source: Source,
}

impl Config {
    /// Every key of this broker, except the throttles that are not set.
    #[must_use]
    pub fn describe_broker(&self) -> Vec<DescribedConfig> {
        let all = keys::broker_keys().map(|key| {
            let mut described = self.describe(key);
            if key.name == "advertised.listeners" && described.value.is_none() {
                // As in Kafka, report the effective value, which is `listeners`.
                described.value = Some(self.listeners.join(","));
            }
            described
        });
        let all = all.filter(|it| it.source != Source::Default || !THROTTLES.contains(&&*it.name));
        let of_listeners =
            self.stores().dynamic.iter().map(|(name, (key, text))| DescribedConfig {
                name: name.clone().into(),
                value: (!key.sensitive()).then(|| text.reveal().to_owned()),
                source: Source::DynamicBroker,
                read_only: false,
                ..self.describe(key)
            });
        all.chain(of_listeners).chain(describe_inert(self.layers().inert.iter().rev())).collect()
    }

    /// The cluster-wide defaults, which DescribeConfigs returns for the broker with the empty name.
    #[must_use]
    pub fn describe_cluster(&self) -> Vec<DescribedConfig> {
        let set = |key: &&'static Key| self.layers().cluster.contains_key(key.name);
        let cluster = |key| {
            let mut described = self.describe(key);
            described.synonyms.retain(|synonym| synonym.source == Source::DynamicDefaultBroker);
            described.source = Source::DynamicDefaultBroker;
            described.value = described.synonyms.first().and_then(|set| set.value.clone());
            described
        };
        let inert =
            self.layers().inert.iter().filter(|it| it.source == Source::DynamicDefaultBroker);
        keys::broker_keys().filter(set).map(cluster).chain(describe_inert(inert)).collect()
    }

    /// Every key of a topic with these overrides.
    #[must_use]
    pub fn describe_topic(&self, overrides: &SortedMap<String, String>) -> Vec<DescribedConfig> {
        let topic = |key: &'static Key| {
            let mut described = self.describe(key);
            if let Some(value) = topic::set(key, overrides) {
                described.set(key, &value, Source::DynamicTopic);
            }
            let mut limits = topic::tier::segment_limits(self, overrides);
            if let Some((_, limiting, limit)) = limits.find(|(name, ..)| *name == key.name)
                && limit < self.layers().effective(key).number()
                && let Some(limiting) = keys::broker_key(limiting)
            {
                described.set(limiting, &Value::Int(limit), self.describe(limiting).source);
            }
            described
        };
        let unlisted = keys::topic::UNLISTED.iter().filter(|key| overrides.contains_key(key.name));
        keys::topic::TOPIC.iter().chain(unlisted).map(topic).collect()
    }

    /// Every key of a group with these overrides.
    #[must_use]
    pub fn describe_group(&self, overrides: &SortedMap<String, String>) -> Vec<DescribedConfig> {
        let is_listed = |key: &&Key| {
            let is_internal = keys::streams::UNLISTED.contains(&key.name)
                || keys::group::INERT.iter().any(|it| it.name == key.name);
            !is_internal || overrides.contains_key(key.name)
        };
        self.describe_with(keys::group_keys().filter(is_listed), overrides, Source::DynamicGroup)
    }

    /// Every key of a telemetry subscription with these overrides.
    #[must_use]
    pub fn describe_subscription(
        &self,
        overrides: &SortedMap<String, String>,
    ) -> Vec<DescribedConfig> {
        self.describe_with(keys::subscription_keys(), overrides, Source::DynamicSubscription)
    }

    fn describe_with(
        &self,
        keys: impl Iterator<Item = &'static Key>,
        overrides: &SortedMap<String, String>,
        source: Source,
    ) -> Vec<DescribedConfig> {
        let described = keys.map(|key| {
            let mut described = self.describe(key);
            // Report Kafka's broker key as an unset synonym, although Odradek does not have that
            // key.
            described.synonyms.extend(key.stands_for.map(|name| DescribedSynonym {
                name,
                value: shown(key, &key.default_value()),
                source: Source::Default,
            }));
            if let Some(value) = group::set(key, overrides) {
                described.set(key, &value, source);
            }
            described
        });
        described.collect()
    }

    fn describe(&self, key: &'static Key) -> DescribedConfig {
        let found = self.layers().values(key);
        // As in Kafka, `log.retention.ms` is null if only `log.retention.hours` is set.
        let of_broker = matches!(key.scope, Scope::Fixed | Scope::PerBroker | Scope::ClusterWide);
        let own = |found: &Found| !of_broker || found.key.name == key.name;
        let first = found.iter().position(own);
        let synonyms: Vec<_> = found[first.unwrap_or(found.len())..]
            .iter()
            .map(|found| DescribedSynonym {
                name: found.key.name,
                value: shown(found.key, &found.value),
                source: found.source,
            })
            .collect();
        let value = match first {
            Some(first) => found[first].value.clone().scaled(found[first].scale),
            None => key.default_value(),
        };
        DescribedConfig {
            name: key.name.into(),
            value: shown(key, &value),
            source: synonyms.first().map_or(Source::Default, |synonym| synonym.source),
            read_only: key.read_only(),
            sensitive: key.sensitive(),
            kind: key.kind,
            synonyms,
            doc: key.doc,
        }
    }
}

impl DescribedConfig {
    /// Applies an override that is set on the topic, group or subscription itself.
    fn set(&mut self, key: &Key, value: &Value, source: Source) {
        let value = shown(key, value);
        self.value.clone_from(&value);
        self.source = source;
        self.synonyms.insert(0, DescribedSynonym { name: key.name, value, source });
    }
}

/// The value as DescribeConfigs returns it, with the credentials in a URL hidden. The keys with URLs are read-only, so
/// a tool cannot overwrite the real credentials with the placeholder.
fn shown(key: &Key, value: &Value) -> Option<String> {
    if key.sensitive() { None } else { value.text().map(|text| without_login(key.name, text)) }
}

/// Describes each key once. `set` is in the order of precedence.
fn describe_inert<'a>(set: impl Iterator<Item = &'a Inert>) -> Vec<DescribedConfig> {
    let mut all = SortedMap::new();
    for it in set {
        let described = all.entry(&it.name).or_insert_with(|| DescribedConfig {
            name: it.name.clone().into(),
            value: it.shown(),
            source: it.source,
            read_only: false,
            sensitive: it.kind.is_none(),
            kind: it.kind.unwrap_or(Kind::String),
            synonyms: Vec::new(),
            doc: match it.name.ends_with(crate::kerberos::RULES) {
                true => "Rules that map a Kerberos principal to a user name on this listener.",
                false => "This key of Kafka's has no effect here.",
            },
        });
        let synonym = |name| DescribedSynonym { name, value: it.shown(), source: it.source };
        described.synonyms.extend(foreign::defined_name(&it.name).map(synonym));
    }
    all.into_values().collect()
}

/// Kafka lists these only while they are set, and programs wait for them to disappear.
const THROTTLES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

#[cfg(test)]
mod tests;
