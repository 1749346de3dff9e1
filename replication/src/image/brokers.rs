//! Registrations of brokers and controllers.

use std::sync::Arc;

use engine::ids::BrokerId;
use lean::SortedMap;
use wire::primitives::Uuid;

use crate::features::SERVES_TIERS;

/// The registered brokers by id. There are few, so a plain map of `Arc`s is enough.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Brokers {
    pub(super) by_id: SortedMap<BrokerId, Arc<Broker>>,
}

/// One broker's registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// `node.id`.
    pub id: BrokerId,
    /// The broker epoch: the offset of the record that registered this incarnation.
    pub epoch: i64,
    /// The incarnation id: random, and new at every start of the process.
    pub incarnation: Uuid,
    /// Advertised listeners.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that the broker supports.
    pub features: SortedMap<Arc<str>, LevelRange>,
    /// `broker.rack`.
    pub rack: Option<Arc<str>>,
    /// The broker does not serve: it has not caught up yet, or its session has expired.
    pub fenced: bool,
    /// The broker is shutting down, and keeps its leaderships until others have taken them over.
    pub in_controlled_shutdown: bool,
    /// Part of a ZooKeeper migration, which only Kafka before 4.0 did.
    pub migrating_zk: bool,
    /// Online log directories, in ascending order.
    pub directories: Vec<Uuid>,
    /// The directories that accept no new partitions (KIP-1066); `None` in records from before
    /// Kafka 4.3.
    pub cordoned: Option<Vec<Uuid>>,
}

/// An advertised listener of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Listener name.
    pub name: Arc<str>,
    /// Host name or address.
    pub host: Arc<str>,
    /// TCP port.
    pub port: u16,
    /// 0 plaintext, 1 TLS, 2 SASL over plaintext, 3 SASL over TLS.
    pub security_protocol: i16,
}

/// An inclusive range of feature levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelRange {
    pub min: i16,
    pub max: i16,
}

impl LevelRange {
    #[must_use]
    pub fn contains(self, level: i16) -> bool {
        (self.min..=self.max).contains(&level)
    }
}

impl Brokers {
    /// Whether a registered broker has its schema registry on, so that `_schemas` is the nodes' own topic.
    #[must_use]
    pub fn have_registry(&self) -> bool {
        self.iter().any(|it| it.features.contains_key(crate::features::SERVES_REGISTRY))
    }

    /// The registration of `id`.
    #[must_use]
    pub fn get(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.by_id.get(&id)
    }

    /// All registrations in order of id, fenced ones included.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.by_id.values()
    }

    /// The unfenced brokers, which are those listed in metadata responses.
    pub fn unfenced(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.iter().filter(|broker| !broker.fenced)
    }

    /// Whether the broker may lead and be in an ISR.
    #[must_use]
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.get(id).is_some_and(|broker| broker.is_active())
    }
}

impl Broker {
    /// Whether this is an Odradek broker that has an object store.
    #[must_use]
    pub fn serves_tiers(&self) -> bool {
        self.features.get(SERVES_TIERS).is_some_and(|levels| levels.contains(1))
    }

    /// Whether the broker is neither fenced nor shutting down.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether a replica in `directory` can be served. Reserved ids other than `LOST` count as
    /// online, since the broker has not reported otherwise.
    #[must_use]
    pub fn has_online(&self, directory: Uuid) -> bool {
        use super::topics::directory::{LOST, is_reserved};
        if is_reserved(directory) {
            directory != LOST
        } else {
            self.directories.contains(&directory)
        }
    }

    /// Whether the broker has a directory that is not cordoned.
    #[must_use]
    pub fn has_open_directory(&self) -> bool {
        let cordoned = self.cordoned.as_deref().unwrap_or_default();
        self.directories.is_empty() || self.directories.iter().any(|dir| !cordoned.contains(dir))
    }
}

/// Registered controllers by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Controllers {
    pub(super) by_id: SortedMap<BrokerId, Arc<ControllerNode>>,
}

/// One controller's registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerNode {
    /// `node.id`.
    pub id: BrokerId,
    /// The incarnation id: random, and new at every start of the process.
    pub incarnation: Uuid,
    /// Only of interest to the ZooKeeper migration of Kafka before 4.0.
    pub zk_migration_ready: bool,
    /// Controller listeners.
    pub endpoints: Vec<Endpoint>,
    /// The feature levels that the controller supports.
    pub features: SortedMap<Arc<str>, LevelRange>,
}

impl Controllers {
    /// The registration of `id`.
    #[must_use]
    pub fn get(&self, id: BrokerId) -> Option<&Arc<ControllerNode>> {
        self.by_id.get(&id)
    }

    /// All registrations in order of id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<ControllerNode>> {
        self.by_id.values()
    }
}
