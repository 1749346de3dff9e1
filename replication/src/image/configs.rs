//! Dynamic configs of topics, brokers, groups and telemetry subscriptions.

use std::sync::Arc;

use config::{Config, ConfigError, TopicConfig};
use engine::ids::BrokerId;
use lean::SortedMap;

use super::shards::{ShardKey, Shards};

/// The type of a config resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    /// A topic, by name.
    Topic,
    /// A broker by its id, or all of them by the empty name.
    Broker,
    /// A telemetry subscription (KIP-714).
    ClientMetrics,
    /// A group, by id.
    Group,
    /// Unknown to this version; kept as it is.
    Other(i8),
}

impl ResourceKind {
    /// Converts Kafka's resource type code.
    #[must_use]
    pub fn from_code(code: i8) -> Self {
        match code {
            2 => Self::Topic,
            4 => Self::Broker,
            16 => Self::ClientMetrics,
            32 => Self::Group,
            other => Self::Other(other),
        }
    }

    /// Kafka's resource type code.
    #[must_use]
    pub fn code(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::ClientMetrics => 16,
            Self::Group => 32,
            Self::Other(code) => code,
        }
    }
}

/// A resource that has configs, such as a topic or a broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    pub kind: ResourceKind,
    pub name: Arc<str>,
}

impl ConfigResource {
    /// A resource of any kind.
    #[must_use]
    pub fn new(kind: ResourceKind, name: &str) -> Self {
        Self { kind, name: name.into() }
    }

    /// A topic.
    #[must_use]
    pub fn topic(name: &str) -> Self {
        Self::new(ResourceKind::Topic, name)
    }

    /// The cluster-wide default for all brokers.
    #[must_use]
    pub fn cluster_default() -> Self {
        Self::new(ResourceKind::Broker, "")
    }

    /// One broker.
    #[must_use]
    pub fn broker(id: BrokerId) -> Self {
        Self::new(ResourceKind::Broker, &id.to_string())
    }

    /// Broker -4, whose configs are the [mirrors](crate::mirror).
    #[must_use]
    pub fn mirrors() -> Self {
        Self::new(ResourceKind::Broker, MIRRORS)
    }

    /// Whether the resource's configs are the controller's notes about deleted topics, which configure nothing.
    #[must_use]
    pub fn is_of_deletions(&self) -> bool {
        self.kind == ResourceKind::Broker && matches!(&*self.name, "-3" | "-5")
    }

    /// Whether this is [`Self::mirrors`].
    #[must_use]
    pub fn is_of_mirrors(&self) -> bool {
        self.kind == ResourceKind::Broker && &*self.name == MIRRORS
    }

    /// One of the brokers whose configs say what topics lack of the safe defaults. They are several, because each
    /// change copies one's configs.
    pub(crate) fn of_shortfall(hash: u8) -> Self {
        Self::broker(BrokerId(SHORTFALLS.start + i32::from(hash) % SHORTFALLS.len() as i32))
    }

    pub(crate) fn of_shortfalls() -> impl Iterator<Item = Self> {
        SHORTFALLS.map(|id| Self::broker(BrokerId(id)))
    }

    /// Whether this is one of the brokers that record what topics lack.
    #[must_use]
    pub fn is_of_shortfalls(&self) -> bool {
        self.kind == ResourceKind::Broker
            && self.name.parse().is_ok_and(|id| SHORTFALLS.contains(&id))
    }
}

const MIRRORS: &str = "-4";
const SHORTFALLS: std::ops::Range<i32> = -164..-100;
/// The beginning of the keys of mirrors and their topics.
pub(crate) const MIRROR_PREFIX: &str = "odradek.mirror:";

/// The configs of one resource by key, in the form that the `config` crate uses.
pub type ConfigMap = SortedMap<String, String>;

/// All dynamic configs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Configs {
    pub(super) by_resource: Shards<ConfigResource, ConfigMap>,
    /// Whether broker -4 has a key with [`MIRROR_PREFIX`], so that a cluster without mirrors needs no lookup.
    has_mirrors: bool,
}

impl Configs {
    /// The overrides of one resource; `None` if there are none.
    #[must_use]
    pub fn get(&self, resource: &ConfigResource) -> Option<&Arc<ConfigMap>> {
        self.by_resource.get(resource)
    }

    /// The value that is set for the resource itself, without defaults.
    #[must_use]
    pub fn value(&self, resource: &ConfigResource, key: &str) -> Option<&str> {
        self.get(resource)?.get(key).map(String::as_str)
    }

    /// The effective configuration of one node: `fixed`, overridden by the values set for all brokers and for
    /// this node. Also returns the errors of invalid values, which are ignored.
    #[must_use]
    pub fn of_node(&self, fixed: &Config, node: BrokerId) -> (Config, Vec<ConfigError>) {
        let none = ConfigMap::new();
        let set = |resource| self.get(&resource).map_or(&none, |map| &**map);
        let cluster = set(ConfigResource::cluster_default());
        fixed.with_dynamic(cluster, set(ConfigResource::broker(node)))
    }

    /// The effective configuration of one topic on a node with this configuration.
    #[must_use]
    pub fn of_topic(&self, node: &Config, topic: &str) -> TopicConfig {
        let none = ConfigMap::new();
        let overrides = self.get(&ConfigResource::topic(topic));
        TopicConfig::effective(node, overrides.map_or(&none, |map| &**map))
    }

    /// All dynamic configs, by resource.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<ConfigMap>)> {
        self.by_resource.iter()
    }

    /// Names of the resources of one kind that have configs, in order.
    #[must_use]
    pub fn names(&self, kind: ResourceKind) -> Vec<Arc<str>> {
        let of_kind = self.iter().filter(|(resource, _)| resource.kind == kind);
        let mut names: Vec<_> = of_kind.map(|(resource, _)| Arc::clone(&resource.name)).collect();
        names.sort_unstable();
        names
    }

    /// Sets a value, or deletes it with `None`.
    pub(super) fn set(&mut self, resource: ConfigResource, key: &str, value: Option<&str>) {
        let is_of_mirrors = resource.is_of_mirrors();
        self.set_value(resource, key, value);
        if is_of_mirrors {
            let values = self.get(&ConfigResource::mirrors());
            let first = values.and_then(|it| it.range(MIRROR_PREFIX.to_owned()..).next());
            self.has_mirrors = first.is_some_and(|(key, _)| key.starts_with(MIRROR_PREFIX));
        }
    }

    #[inline]
    pub(crate) fn has_mirrors(&self) -> bool {
        self.has_mirrors
    }

    fn set_value(&mut self, resource: ConfigResource, key: &str, value: Option<&str>) {
        match (self.by_resource.get_mut(&resource), value) {
            (Some(values), Some(value)) => {
                values.insert(key.into(), value.into());
            }
            (Some(values), None) => {
                values.remove(key);
                if values.is_empty() {
                    self.by_resource.remove(&resource);
                }
            }
            (None, Some(value)) => {
                let values = SortedMap::from([(key.into(), value.into())]);
                self.by_resource.insert(resource, Arc::new(values));
            }
            (None, None) => {}
        }
    }

    pub(super) fn remove(&mut self, resource: &ConfigResource) {
        if self.by_resource.get(resource).is_some() {
            self.by_resource.remove(resource);
        }
    }
}

impl ShardKey for ConfigResource {
    /// FNV-1a over kind and name, folded to one byte. It must be the same on every machine.
    fn shard(&self) -> u8 {
        let bytes = self.name.bytes().chain([self.kind.code().cast_unsigned()]);
        let hash = bytes
            .fold(0x811c_9dc5u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        let [a, b, c, d] = hash.to_le_bytes();
        a ^ b ^ c ^ d
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_deletion_removes_the_resource() {
        let mut configs = Configs::default();
        let topic = ConfigResource::topic("t");
        configs.set(topic.clone(), "a", Some("1"));
        configs.set(topic.clone(), "b", Some("2"));
        configs.set(topic.clone(), "a", None);
        assert_eq!(configs.value(&topic, "b"), Some("2"));
        configs.set(topic.clone(), "b", None);
        configs.set(topic.clone(), "c", None);
        assert_eq!(configs, Configs::default());
        assert_eq!(configs.get(&topic), None);
    }

    #[test]
    fn kinds_round_trip() {
        for code in i8::MIN..=i8::MAX {
            assert_eq!(ResourceKind::from_code(code).code(), code);
        }
    }
}
