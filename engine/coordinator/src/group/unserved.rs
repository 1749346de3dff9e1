//! Groups of types that are not served: streams groups, which Apache Kafka wrote.
//!
//! Their group ids stay reserved. Kafka could not load a consumer group's records after those of
//! another group type, and would fail to load all groups of the partition. A streams group's
//! offsets are preserved.

use wire::record::group::{GroupRecord, UnservedGroup};

use super::Shard;

/// The type of a group that is not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unserved {
    Streams,
}

impl Shard {
    /// Applies a log record of a group that is not served.
    pub fn replay_unserved(&mut self, group: UnservedGroup) {
        let (group, kind) = match group {
            UnservedGroup::Streams(group) => (group, Unserved::Streams),
            UnservedGroup::Deleted(group) => {
                self.unserved.remove(&*group);
                return;
            }
        };
        self.unserved.insert(group.into(), kind);
    }

    /// How many groups are not served.
    #[must_use]
    pub fn unserved(&self) -> usize {
        self.unserved.len()
    }

    /// A classic group's record releases the id from a group of any other type, as in Kafka.
    pub(super) fn free_id(&mut self, record: &GroupRecord) {
        if let GroupRecord::GroupMetadata(key, _) = record {
            self.unserved.remove(&*key.group);
        }
    }

    /// Whether a group of another type has the id.
    pub(super) fn is_unserved(&self, group: &str) -> bool {
        self.unserved.contains_key(group)
    }
}
