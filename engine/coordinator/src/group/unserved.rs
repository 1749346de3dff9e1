//! Groups of types that are not served: share groups and streams groups, which Apache Kafka wrote.
//!
//! Their group ids stay reserved. Kafka could not load a consumer group's records after those of
//! another group type, and would fail to load all groups of the partition. A streams group's
//! offsets are preserved.

use wire::record::group::{GroupRecord, UnservedGroup};

use super::{GroupError, Shard};

/// The type of a group that is not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unserved {
    Share,
    Streams,
}

impl Shard {
    /// Applies a log record of a group that is not served.
    pub fn replay_unserved(&mut self, group: UnservedGroup) {
        let (group, kind) = match group {
            UnservedGroup::Share(group) => (group, Unserved::Share),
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

    /// Checks that offsets may be committed for this group id. A streams group accepts commits from
    /// clients that are not members.
    ///
    /// # Errors
    /// The id belongs to a share group.
    pub(super) fn check_commits_to(&self, group: &str) -> Result<(), GroupError> {
        match self.unserved.get(group) {
            Some(Unserved::Share) => Err(GroupError::NotConsumer),
            Some(Unserved::Streams) | None => Ok(()),
        }
    }
}
