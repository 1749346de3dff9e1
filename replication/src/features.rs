//! Feature levels that this program understands.
//!
//! Once a feature level is finalized in the log, every node must support it. A node that does not
//! must not serve: [`check`] names the feature.

use std::sync::Arc;

use lean::SortedMap;

/// The level of `metadata.version`, which decides the records, fields and behaviours in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(pub i16);

/// The finalized levels. A feature that is not listed is at level 0. `kraft.version` is not here:
/// it is stored in the quorum's control records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features {
    pub(crate) levels: SortedMap<Arc<str>, i16>,
}

impl Features {
    /// The level of a feature, 0 if it is off.
    #[must_use]
    pub fn level(&self, name: &str) -> i16 {
        self.levels.get(name).copied().unwrap_or(0)
    }

    /// `metadata.version`, which decides the versions of records; `None` before the bootstrap.
    #[must_use]
    pub fn metadata_version(&self) -> Option<MetadataVersion> {
        self.levels.get(METADATA_VERSION).map(|&level| MetadataVersion(level))
    }

    /// All levels in order of name.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i16)> {
        self.levels.iter().map(|(name, &level)| (name, level))
    }
}

/// A feature and the levels that this program supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// The feature's name in the protocol.
    pub name: &'static str,
    /// The lowest supported level.
    pub min: i16,
    /// The highest supported level.
    pub max: i16,
    /// Level of a new cluster.
    pub default: i16,
}

/// Why this program cannot serve a cluster's feature levels.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FeatureError {
    /// The cluster has finalized a feature that this program does not know.
    #[error(
        "the cluster uses feature {name} at level {level}, which this program does not know; \
         start a version that does"
    )]
    Unknown {
        name: String,
        /// The finalized level.
        level: i16,
    },
    /// The finalized level is outside the range that this program supports.
    #[error(
        "the cluster uses {name} at level {level}; this program supports {min} to {max}, start a \
         version that supports it"
    )]
    Level {
        name: &'static str,
        /// The finalized level.
        level: i16,
        /// The lowest supported level.
        min: i16,
        /// The highest supported level.
        max: i16,
    },
}

/// Name of the feature that decides the versions of records.
pub const METADATA_VERSION: &str = "metadata.version";
/// Name of the feature that lets voters change (KIP-853); finalized by a control record.
pub const KRAFT_VERSION: &str = "kraft.version";
/// Name of the feature for eligible leader replicas (KIP-966).
pub const ELR_VERSION: &str = "eligible.leader.replicas.version";
/// Name of the feature for consumer groups with server-side assignment (KIP-848).
pub const GROUP_VERSION: &str = "group.version";

/// Name of the feature that decides which protocol transactions follow (KIP-890).
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Name of the feature for share groups (KIP-932).
pub const SHARE_VERSION: &str = "share.version";

/// Name of the feature for streams groups (KIP-1071).
pub const STREAMS_VERSION: &str = "streams.version";

/// A name that all of Odradek's brokers add to the features in their registration, which tells them from Kafka's.
/// It is never finalized, so Kafka's controllers only store it. Nodes of 0.3 read it and the names below, so all stay.
pub const SERVES_ALL_GROUPS: &str = "odradek.groups";

/// A name like [`SERVES_ALL_GROUPS`], of the brokers that serve tiered topics. Its highest level is 0 if the
/// broker has no object store, and otherwise [`GUARDED_TIERS`].
pub const SERVES_TIERS: &str = "odradek.tier";

/// The level of [`SERVES_TIERS`] of a broker with an object store. Nodes of 0.3 allow no undelete beside a lower one.
pub const GUARDED_TIERS: i16 = 2;

/// A name like [`SERVES_ALL_GROUPS`], of the brokers that validate the schema ids of produced records.
pub const VALIDATES_SCHEMAS: &str = "odradek.validation";

/// A name like [`SERVES_ALL_GROUPS`], of the brokers that keep mirrored topics read-only. Controllers register it too.
pub const SERVES_MIRRORS: &str = "odradek.mirror";

/// A name like [`SERVES_ALL_GROUPS`], of the brokers that keep deleted topics and enforce their protection. Controllers
/// register it too.
pub const KEEPS_DELETED: &str = "odradek.undelete";

/// A name like [`SERVES_ALL_GROUPS`], of a broker whose schema registry is on.
pub const SERVES_REGISTRY: &str = "odradek.registry";

/// The beginning of a name like [`SERVES_ALL_GROUPS`], which goes on with the broker's static defaults as
/// `key=value;…`.
pub const DEFAULTS_PREFIX: &str = "odradek.defaults:";

/// The prefix of a feature name that a node lists, like [`SERVES_ALL_GROUPS`], if it logs in at controllers with SASL.
/// The node's user follows the prefix if the mechanism is PLAIN.
pub const PLAIN_USER_PREFIX: &str = "odradek.plain.user:";

/// The prefix of a feature name that a broker lists for each user as which it logs in at other nodes by SCRAM.
pub const SCRAM_USER_PREFIX: &str = "odradek.scram.user:";

/// All features that a Kafka 4.4 node advertises: `metadata.version` first, then by name.
pub const SUPPORTED: [Feature; 7] = [
    Feature { name: METADATA_VERSION, min: 7, max: 33, default: 30 },
    Feature { name: ELR_VERSION, min: 0, max: 1, default: 1 },
    Feature { name: GROUP_VERSION, min: 0, max: 1, default: 1 },
    Feature { name: KRAFT_VERSION, min: 0, max: 1, default: 1 },
    Feature { name: SHARE_VERSION, min: 0, max: 2, default: 1 },
    Feature { name: STREAMS_VERSION, min: 0, max: 1, default: 1 },
    Feature { name: TRANSACTION_VERSION, min: 0, max: 2, default: 2 },
];

/// A feature level that requires another feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dependency {
    pub name: &'static str,
    pub level: i16,
    /// The required feature.
    pub other: &'static str,
    /// The minimum level of the required feature.
    pub other_level: i16,
}

/// All dependencies between features.
pub const DEPENDENCIES: &[Dependency] =
    &[Dependency { name: ELR_VERSION, level: 1, other: METADATA_VERSION, other_level: 23 }];

/// Checks that this program supports every finalized level.
///
/// # Errors
/// Names the first unsupported feature.
pub fn check(finalized: &Features) -> Result<(), FeatureError> {
    for (name, level) in finalized.iter() {
        let Some(known) = SUPPORTED.iter().find(|feature| feature.name == &**name) else {
            return Err(FeatureError::Unknown { name: name.to_string(), level });
        };
        if !(known.min..=known.max).contains(&level) {
            let Feature { name, min, max, .. } = *known;
            return Err(FeatureError::Level { name, level, min, max });
        }
    }
    Ok(())
}

// The record version that each level writes is defined in `wire`: `MetadataRecord::version_at`.
impl MetadataVersion {
    /// The level of a new cluster, which nodes of Kafka 4.3 can join.
    pub const LATEST: Self = Self(30);
    /// The level of Kafka 3.3, the first release with production-ready KRaft.
    pub const MINIMUM: Self = Self(7);

    /// Whether replicas are assigned to log directories.
    #[must_use]
    pub fn has_directories(self) -> bool {
        self.0 >= 17
    }

    /// Whether directories can be cordoned.
    #[must_use]
    pub fn has_cordoned_directories(self) -> bool {
        self.0 >= 30
    }

    /// Whether hosts of ACLs may be networks (KIP-1276).
    #[must_use]
    pub fn has_acl_networks(self) -> bool {
        self.0 >= 32
    }

    /// Whether controllers can be unregistered (KIP-1312).
    #[must_use]
    pub fn has_controller_removal(self) -> bool {
        self.0 >= 33
    }

    /// Whether partition records can carry eligible leader replicas.
    #[must_use]
    pub fn has_elr(self) -> bool {
        self.0 >= 23
    }

    /// Whether controllers register.
    #[must_use]
    pub fn has_controller_registration(self) -> bool {
        self.0 >= 15
    }

    /// Whether SCRAM credentials may be written.
    #[must_use]
    pub fn has_scram(self) -> bool {
        self.0 >= 11
    }

    /// Whether delegation tokens may be written.
    #[must_use]
    pub fn has_delegation_tokens(self) -> bool {
        self.0 >= 14
    }

    /// Whether metadata transactions may be written.
    #[must_use]
    pub fn has_transactions(self) -> bool {
        self.0 >= 13
    }

    /// Whether brokers need a new leader epoch when an ISR shrinks (a bug before Kafka 3.6).
    #[must_use]
    pub fn bumps_epoch_on_shrink(self) -> bool {
        self.0 < 12
    }

    /// Whether a downgrade to `lower` would lose records or fields that a level in between
    /// introduced.
    #[must_use]
    pub fn loses_records_at(self, lower: Self) -> bool {
        const BROUGHT_RECORDS: [i16; 11] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];
        BROUGHT_RECORDS.iter().any(|level| lower.0 < *level && *level <= self.0)
    }

    /// Kafka's name of the level, e.g. `4.3-IV0`.
    #[must_use]
    pub fn name(self) -> String {
        let index = usize::try_from(self.0 - Self::MINIMUM.0).ok();
        let known = index.and_then(|index| NAMES.get(index));
        known.map_or_else(|| format!("unknown [{}]", self.0), |name| (*name).to_owned())
    }
}

/// Names of the levels from [`MetadataVersion::MINIMUM`] on.
const NAMES: [&str; 27] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
    "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0",
    "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
    "4.4-IV0", "4.4-IV1", "4.4-IV2",
];
