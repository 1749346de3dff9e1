//! The records of `__consumer_offsets`: the state that a group coordinator persists.
//!
//! A record's key starts with its type (i16), and its value with its version (i16). A null value is
//! a tombstone, which deletes the key. A type that is not listed here belongs to a newer release,
//! and is skipped as in Kafka. An unknown value version fails the load, since skipping it would
//! lose acknowledged state.

mod consumer;
mod share;
pub mod streams;

pub use self::consumer::{
    AssignedPartitions, ClassicMemberMetadata, ClassicProtocol, ConsumerGroupKey,
    ConsumerGroupMetadataValue, ConsumerGroupPartitionMetadataValue, ConsumerMemberKey,
    ConsumerMemberMetadataValue, CurrentMemberAssignmentValue, HeldPartitions, PartitionRacks,
    RegularExpressionKey, RegularExpressionValue, TargetAssignmentMemberValue,
    TargetAssignmentMetadataValue, TopicMetadata,
};

pub use self::share::{
    ShareCurrentAssignmentValue, ShareGroupMetadataValue, ShareMemberMetadataValue, ShareRecord,
    ShareStatePartitionsValue, ShareTopic, ShareTopicPartitions,
};
use self::streams::StreamsRecord;
use crate::cursor::Cursor;
use crate::error::{DecodeError, EncodeError};
use crate::primitives::Uuid;
use crate::schema::{self, Message, wire};
use crate::writer::Writer;

/// A record of `__consumer_offsets`. One without a value is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupRecord {
    /// 0 and 1: a group's offset in a partition.
    OffsetCommit(OffsetCommitKey, Option<OffsetCommitValue>),
    /// 2: a classic group's generation and members.
    GroupMetadata(GroupMetadataKey, Option<GroupMetadataValue>),
    /// 3: a consumer group's epoch.
    ConsumerGroup(ConsumerGroupKey, Option<ConsumerGroupMetadataValue>),
    /// 4: a consumer group's topic metadata, as releases before 4.2 kept it. Now it is only
    /// deleted.
    ConsumerGroupPartitions(ConsumerGroupKey, Option<ConsumerGroupPartitionMetadataValue>),
    /// 5: the metadata and subscription of a consumer group member.
    ConsumerMember(ConsumerMemberKey, Option<ConsumerMemberMetadataValue>),
    /// 6: the epoch of a consumer group's target assignment.
    TargetAssignment(ConsumerGroupKey, Option<TargetAssignmentMetadataValue>),
    /// 7: the target assignment of a consumer group member.
    TargetAssignmentMember(ConsumerMemberKey, Option<TargetAssignmentMemberValue>),
    /// 8: the current assignment of a consumer group member.
    CurrentAssignment(ConsumerMemberKey, Option<CurrentMemberAssignmentValue>),
    /// 10 to 15: a share group.
    Share(ShareRecord),
    /// 16: the topics that a consumer group's regular expression matches.
    RegularExpression(RegularExpressionKey, Option<RegularExpressionValue>),
    /// 17 to 23: a streams group.
    Streams(StreamsRecord),
}

/// Why a record of `__consumer_offsets` cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupRecordError {
    /// A type written by a newer release. Kafka skips these.
    #[error("unknown group record type {0}")]
    UnknownType(i16),
    /// The bytes do not match their record type.
    #[error("{name}: {error}")]
    Invalid {
        /// Kafka's name of the key or value, or `key`.
        name: &'static str,
        /// What is wrong with the bytes.
        error: DecodeError,
    },
}

impl GroupRecord {
    /// Reads a record's key and value.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, GroupRecordError> {
        let mut cur = Cursor::new(key);
        let invalid = |error| GroupRecordError::Invalid { name: "key", error };
        match cur.i16().map_err(invalid)? {
            0 | 1 => Ok(Self::OffsetCommit(decode_key(&mut cur)?, decode_value(value)?)),
            2 => Ok(Self::GroupMetadata(decode_key(&mut cur)?, decode_value(value)?)),
            3 => Ok(Self::ConsumerGroup(decode_key(&mut cur)?, decode_value(value)?)),
            4 => Ok(Self::ConsumerGroupPartitions(decode_key(&mut cur)?, decode_value(value)?)),
            5 => Ok(Self::ConsumerMember(decode_key(&mut cur)?, decode_value(value)?)),
            6 => Ok(Self::TargetAssignment(decode_key(&mut cur)?, decode_value(value)?)),
            7 => Ok(Self::TargetAssignmentMember(decode_key(&mut cur)?, decode_value(value)?)),
            8 => Ok(Self::CurrentAssignment(decode_key(&mut cur)?, decode_value(value)?)),
            share @ 10..=15 => ShareRecord::decode(share, &mut cur, value).map(Self::Share),
            16 => Ok(Self::RegularExpression(decode_key(&mut cur)?, decode_value(value)?)),
            streams @ 17..=23 => StreamsRecord::decode(streams, &mut cur, value).map(Self::Streams),
            unknown => Err(GroupRecordError::UnknownType(unknown)),
        }
    }

    /// The record's key.
    pub fn key(&self) -> Result<Vec<u8>, EncodeError> {
        match self {
            Self::OffsetCommit(key, _) => encode(key, OffsetCommitKey::KEY, 0),
            Self::GroupMetadata(key, _) => encode(key, GroupMetadataKey::KEY, 0),
            Self::ConsumerGroup(key, _) => encode(key, 3, 0),
            Self::ConsumerGroupPartitions(key, _) => encode(key, 4, 0),
            Self::ConsumerMember(key, _) => encode(key, 5, 0),
            Self::TargetAssignment(key, _) => encode(key, 6, 0),
            Self::TargetAssignmentMember(key, _) => encode(key, 7, 0),
            Self::CurrentAssignment(key, _) => encode(key, 8, 0),
            Self::Share(record) => record.key(),
            Self::Streams(record) => record.key(),
            Self::RegularExpression(key, _) => encode(key, 16, 0),
        }
    }

    /// The record's value, in the version that Kafka 4.3 writes. That is 4 for an offset, or 1 if
    /// it has its own expiry time, which later versions lack; 3 for a classic group; and 0 for all
    /// others.
    pub fn value(&self) -> Result<Option<Vec<u8>>, EncodeError> {
        self.version().map(|version| self.value_in(version)).transpose()
    }

    /// The version in which [`GroupRecord::value`] writes.
    #[must_use]
    pub fn version(&self) -> Option<i16> {
        match self {
            Self::OffsetCommit(_, value) => value.as_ref().map(OffsetCommitValue::version),
            Self::GroupMetadata(_, value) => value.as_ref().map(|_| 3),
            Self::ConsumerGroup(_, value) => value.as_ref().map(|_| 0),
            Self::ConsumerGroupPartitions(_, value) => value.as_ref().map(|_| 0),
            Self::ConsumerMember(_, value) => value.as_ref().map(|_| 0),
            Self::TargetAssignment(_, value) => value.as_ref().map(|_| 0),
            Self::TargetAssignmentMember(_, value) => value.as_ref().map(|_| 0),
            Self::CurrentAssignment(_, value) => value.as_ref().map(|_| 0),
            Self::Share(record) => (!record.is_tombstone()).then_some(0),
            Self::Streams(record) => (!record.is_tombstone()).then_some(0),
            Self::RegularExpression(_, value) => value.as_ref().map(|_| 0),
        }
    }

    /// The record's value in the given version. Empty for a tombstone.
    pub fn value_in(&self, version: i16) -> Result<Vec<u8>, EncodeError> {
        match self {
            Self::OffsetCommit(_, Some(value)) => encode(value, version, version),
            Self::GroupMetadata(_, Some(value)) => encode(value, version, version),
            Self::ConsumerGroup(_, Some(value)) => encode(value, version, version),
            Self::ConsumerGroupPartitions(_, Some(value)) => encode(value, version, version),
            Self::ConsumerMember(_, Some(value)) => encode(value, version, version),
            Self::TargetAssignment(_, Some(value)) => encode(value, version, version),
            Self::TargetAssignmentMember(_, Some(value)) => encode(value, version, version),
            Self::CurrentAssignment(_, Some(value)) => encode(value, version, version),
            Self::Share(record) => record.value_in(version),
            Self::Streams(record) => record.value_in(version),
            Self::RegularExpression(_, Some(value)) => encode(value, version, version),
            _ => Ok(Vec::new()),
        }
    }
}

/// Decodes the part of a key after its type. Keys always have version 0.
fn decode_key<M: for<'a> Message<'a>>(cur: &mut Cursor<'_>) -> Result<M, GroupRecordError> {
    let invalid = |error| GroupRecordError::Invalid { name: M::NAME, error };
    schema::decode(cur, 0).map_err(invalid)
}

fn decode_value<M: for<'a> Message<'a>>(
    value: Option<&[u8]>,
) -> Result<Option<M>, GroupRecordError> {
    let Some(bytes) = value else { return Ok(None) };
    let invalid = |error| GroupRecordError::Invalid { name: M::NAME, error };
    let mut cur = Cursor::new(bytes);
    let version = cur.i16().map_err(invalid)?;
    schema::decode(&mut cur, version).map(Some).map_err(invalid)
}

fn encode<M: for<'a> Message<'a>>(
    message: &M,
    prefix: i16,
    version: i16,
) -> Result<Vec<u8>, EncodeError> {
    let mut w = Writer::new();
    w.reserve(USUAL_BYTES);
    write(message, &mut w, prefix, version)?;
    Ok(w.into_bytes())
}

fn write<M: for<'a> Message<'a>>(
    message: &M,
    w: &mut Writer,
    prefix: i16,
    version: i16,
) -> Result<(), EncodeError> {
    w.i16(prefix);
    schema::encode(message, w, version)
}

/// The initial buffer size. Few keys or values are longer.
const USUAL_BYTES: usize = 64;

impl OffsetCommitKey {
    /// Writes what [`GroupRecord::key`] returns into an existing writer, for writing many offsets.
    pub fn write(&self, w: &mut Writer) -> Result<(), EncodeError> {
        write(self, w, Self::KEY, 0)
    }
}

impl OffsetCommitValue {
    /// Writes what [`GroupRecord::value`] returns into an existing writer, for writing many
    /// offsets.
    pub fn write(&self, w: &mut Writer) -> Result<(), EncodeError> {
        write(self, w, self.version(), self.version())
    }

    fn version(&self) -> i16 {
        if self.expire_timestamp == -1 { 4 } else { 1 }
    }
}

// The number after each record name is its record type.
wire! {
    hot:

    /// The group and partition of a committed offset.
    record OffsetCommitKey 1, 0..=0, flexible never {
        group: String,
        topic: String,
        partition: i32,
    }

    /// A group's committed offset in a partition.
    record OffsetCommitValue 1, 0..=4, flexible 4 {
        /// The offset of the next record to read.
        offset: i64,
        /// The leader epoch of the last record read; −1 for unknown.
        leader_epoch: i32 [3.., ignorable] = -1,
        /// Arbitrary text that the client stores with the offset.
        metadata: String,
        /// When the offset was committed, Unix ms.
        commit_timestamp: i64,
        /// When the offset expires, Unix ms; −1 to use the broker's retention setting.
        expire_timestamp: i64 [1..=1, ignorable] = -1,
        /// The topic's id at the time of the commit; zero for unknown.
        topic_id: Uuid [4.., tag 0, ignorable],
        /// Odradek's own: a mirror has written the offset, so it does not expire for the group being empty here.
        is_copy: bool [4.., tag 1000, ignorable],
    }

    /// The key of a classic group's metadata.
    record GroupMetadataKey 2, 0..=0, flexible never {
        group: String,
    }

    /// The state of a classic group between two rebalances.
    record GroupMetadataValue 2, 0..=4, flexible 4 {
        /// Empty until the first member has joined.
        protocol_type: String,
        generation: i32,
        /// The chosen protocol; null without members.
        protocol: Option<String>,
        /// Member id of the leader; null without members.
        leader: Option<String>,
        /// When the group entered its current state, Unix ms.
        current_state_timestamp: i64 [2.., ignorable] = -1,
        members: Vec<MemberMetadata>,
    }

    /// A member of a classic group.
    struct MemberMetadata {
        member_id: String,
        group_instance_id: Option<String> [3.., ignorable] = None,
        client_id: String,
        /// The peer's address, `/192.0.2.1`.
        client_host: String,
        /// The rebalance timeout, in milliseconds.
        rebalance_timeout: i32 [1.., ignorable] = -1,
        /// The session timeout, in milliseconds.
        session_timeout: i32,
        /// Metadata of the chosen protocol.
        subscription: Vec<u8>,
        assignment: Vec<u8>,
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn offset(expire_timestamp: i64) -> GroupRecord {
        let key = OffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 3 };
        let value = OffsetCommitValue {
            offset: 5,
            leader_epoch: 2,
            metadata: "m".into(),
            commit_timestamp: 7,
            expire_timestamp,
            topic_id: Uuid([1; 16]),
            is_copy: false,
        };
        GroupRecord::OffsetCommit(key, Some(value))
    }

    fn rewritten(record: &GroupRecord) -> GroupRecord {
        let (key, value) = (record.key().expect("fits"), record.value().expect("fits"));
        GroupRecord::decode(&key, value.as_deref()).expect("our own")
    }

    #[test]
    fn an_offset_that_expires_by_itself_is_written_as_version_1() {
        assert_eq!(offset(-1).version(), Some(4));
        assert_eq!(rewritten(&offset(-1)), offset(-1));
        assert_eq!(offset(9).version(), Some(1));
        let GroupRecord::OffsetCommit(_, Some(old)) = rewritten(&offset(9)) else { panic!() };
        assert_eq!((old.expire_timestamp, old.leader_epoch), (9, -1));
    }

    /// The expected bytes are from Kafka 4.3.1. They contain an explicit null for the classic
    /// metadata, because a missing field would mean a classic member.
    #[test]
    fn a_member_is_written_as_kafka_does() {
        let key = ConsumerMemberKey { group: "g".into(), member: "m".into() };
        let value = ConsumerMemberMetadataValue {
            client_id: "c".into(),
            client_host: "/h".into(),
            subscribed_topic_names: vec!["t".into()],
            subscribed_topic_regex: Some(String::new()),
            rebalance_timeout_ms: 300_000,
            classic_member_metadata: None,
            ..ConsumerMemberMetadataValue::default()
        };
        let member = GroupRecord::ConsumerMember(key, Some(value));
        let bytes = member.value().expect("fits").expect("no tombstone");
        assert_eq!(bytes, b"\0\0\0\0\x02c\x03/h\x02\x02t\x01\0\x04\x93\xe0\0\x01\0\x01\0");
        assert_eq!(rewritten(&member), member);
        let silent = bytes.strip_suffix(b"\x01\0\x01\0").expect("as above");
        let silent = [silent, b"\0"].concat();
        let silent = GroupRecord::decode(&member.key().expect("fits"), Some(&silent));
        let Ok(GroupRecord::ConsumerMember(_, Some(silent))) = silent else { panic!("{silent:?}") };
        assert_eq!(silent.classic_member_metadata, Some(ClassicMemberMetadata::default()));
    }

    #[test]
    fn a_tombstone_comes_back() {
        let key = GroupMetadataKey { group: "g".into() };
        let tombstone = GroupRecord::GroupMetadata(key, None);
        assert_eq!(tombstone.value(), Ok(None));
        assert_eq!(rewritten(&tombstone), tombstone);
    }

    #[test]
    fn unknown_types_are_distinguished_from_damage() {
        let unknown = GroupRecord::decode(&[0, 9], None);
        assert_eq!(unknown, Err(GroupRecordError::UnknownType(9)));
        let GroupRecord::OffsetCommit(key, _) = offset(-1) else { unreachable!() };
        let key = GroupRecord::OffsetCommit(key, None).key().expect("fits");
        let cut = key.get(..1).expect("it has two");
        for (key, value) in [(cut, None), (&*key, Some(&[0_u8, 5][..])), (&*key, Some(&[][..]))] {
            let damaged = GroupRecord::decode(key, value);
            assert_matches!(damaged, Err(GroupRecordError::Invalid { .. }));
        }
    }
}
