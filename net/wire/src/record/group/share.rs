//! State of share groups (KIP-932).

use super::consumer::{
    AssignedPartitions, ConsumerGroupKey, ConsumerMemberKey, TargetAssignmentMemberValue,
    TargetAssignmentMetadataValue,
};
use super::{GroupRecordError, decode_key, decode_value, encode};
use crate::cursor::Cursor;
use crate::error::EncodeError;
use crate::primitives::Uuid;
use crate::schema::wire;

/// A record of a share group. The keys, and the values of the target assignment, have the same
/// layout as a consumer group's.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareRecord {
    /// 10: the metadata and subscription of a member.
    Member(ConsumerMemberKey, Option<ShareMemberMetadataValue>),
    /// 11: the group epoch.
    Group(ConsumerGroupKey, Option<ShareGroupMetadataValue>),
    /// 12: the epoch of the target assignment.
    Target(ConsumerGroupKey, Option<TargetAssignmentMetadataValue>),
    /// 13: the target assignment of a member.
    TargetOf(ConsumerMemberKey, Option<TargetAssignmentMemberValue>),
    /// 14: the current assignment of a member.
    Current(ConsumerMemberKey, Option<ShareCurrentAssignmentValue>),
    /// 15: the partitions for which the share coordinators have state.
    Partitions(ConsumerGroupKey, Option<ShareStatePartitionsValue>),
}

impl ShareRecord {
    /// Reads the rest of a key of this type, and the value.
    pub(super) fn decode(
        record_type: i16,
        key: &mut Cursor<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, GroupRecordError> {
        match record_type {
            10 => Ok(Self::Member(decode_key(key)?, decode_value(value)?)),
            11 => Ok(Self::Group(decode_key(key)?, decode_value(value)?)),
            12 => Ok(Self::Target(decode_key(key)?, decode_value(value)?)),
            13 => Ok(Self::TargetOf(decode_key(key)?, decode_value(value)?)),
            14 => Ok(Self::Current(decode_key(key)?, decode_value(value)?)),
            15 => Ok(Self::Partitions(decode_key(key)?, decode_value(value)?)),
            unknown => Err(GroupRecordError::UnknownType(unknown)),
        }
    }

    /// The group id.
    #[must_use]
    pub fn group(&self) -> &str {
        match self {
            Self::Member(key, _) | Self::TargetOf(key, _) | Self::Current(key, _) => &key.group,
            Self::Group(key, _) | Self::Target(key, _) | Self::Partitions(key, _) => &key.group,
        }
    }

    /// Whether the record has no value.
    #[must_use]
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Member(_, None)
                | Self::Group(_, None)
                | Self::Target(_, None)
                | Self::TargetOf(_, None)
                | Self::Current(_, None)
                | Self::Partitions(_, None)
        )
    }

    pub(super) fn key(&self) -> Result<Vec<u8>, EncodeError> {
        match self {
            Self::Member(key, _) => encode(key, 10, 0),
            Self::Group(key, _) => encode(key, 11, 0),
            Self::Target(key, _) => encode(key, 12, 0),
            Self::TargetOf(key, _) => encode(key, 13, 0),
            Self::Current(key, _) => encode(key, 14, 0),
            Self::Partitions(key, _) => encode(key, 15, 0),
        }
    }

    pub(super) fn value_in(&self, version: i16) -> Result<Vec<u8>, EncodeError> {
        match self {
            Self::Member(_, Some(value)) => encode(value, version, version),
            Self::Group(_, Some(value)) => encode(value, version, version),
            Self::Target(_, Some(value)) => encode(value, version, version),
            Self::TargetOf(_, Some(value)) => encode(value, version, version),
            Self::Current(_, Some(value)) => encode(value, version, version),
            Self::Partitions(_, Some(value)) => encode(value, version, version),
            _ => Ok(Vec::new()),
        }
    }
}

wire! {
    /// A member of a share group, as it describes itself.
    record ShareMemberMetadataValue 10, 0..=0, flexible 0 {
        rack_id: Option<String> = None,
        client_id: String,
        /// The peer's address, `/192.0.2.1`.
        client_host: String,
        subscribed_topic_names: Vec<String>,
    }

    /// A share group.
    record ShareGroupMetadataValue 11, 0..=0, flexible 0 {
        /// The group epoch, which is bumped whenever a new assignment is needed.
        epoch: i32,
        /// A hash of the subscribed topics and their partitions.
        metadata_hash: i64,
    }

    /// A member's current assignment.
    record ShareCurrentAssignmentValue 14, 0..=0, flexible 0 {
        member_epoch: i32,
        previous_member_epoch: i32,
        /// Always 0, stable, because members revoke nothing.
        state: i8,
        assigned_partitions: Vec<AssignedPartitions>,
    }

    /// The partitions of a share group that have state in `__share_group_state`, or may have.
    record ShareStatePartitionsValue 15, 0..=0, flexible 0 {
        initializing_topics: Vec<ShareTopicPartitions>,
        /// Only these partitions are assigned.
        initialized_topics: Vec<ShareTopicPartitions>,
        deleting_topics: Vec<ShareTopic>,
    }

    /// Partitions of a topic.
    struct ShareTopicPartitions {
        topic_id: Uuid,
        topic_name: String,
        partitions: Vec<i32>,
    }

    /// A topic whose state is being deleted.
    struct ShareTopic {
        topic_id: Uuid,
        topic_name: String,
    }
}
