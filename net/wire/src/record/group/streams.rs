//! State of streams groups (KIP-1071).

use super::consumer::{ConsumerGroupKey, ConsumerMemberKey, TargetAssignmentMetadataValue};
use super::{GroupRecordError, decode_key, decode_value, encode};
use crate::cursor::Cursor;
use crate::error::EncodeError;
use crate::schema::wire;

/// A record of a streams group. The keys, and the epoch of the target assignment, have the same
/// layout as a consumer group's.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamsRecord {
    /// 17: the group epoch, and what it was last bumped for.
    Group(ConsumerGroupKey, Option<StreamsGroupMetadataValue>),
    /// 19: the metadata of a member.
    Member(ConsumerMemberKey, Option<StreamsGroupMemberMetadataValue>),
    /// 20: the epoch of the target assignment.
    Target(ConsumerGroupKey, Option<TargetAssignmentMetadataValue>),
    /// 21: the target assignment of a member.
    TargetOf(ConsumerMemberKey, Option<StreamsGroupTargetAssignmentMemberValue>),
    /// 22: the current assignment of a member.
    Current(ConsumerMemberKey, Option<StreamsGroupCurrentMemberAssignmentValue>),
    /// 23: the topology.
    Topology(ConsumerGroupKey, Option<StreamsGroupTopologyValue>),
}

impl StreamsRecord {
    /// Reads the rest of a key of this type, and the value. Type 18 exists only in early access
    /// releases of Kafka, and later ones skip it.
    pub(super) fn decode(
        record_type: i16,
        key: &mut Cursor<'_>,
        value: Option<&[u8]>,
    ) -> Result<Self, GroupRecordError> {
        match record_type {
            17 => Ok(Self::Group(decode_key(key)?, decode_value(value)?)),
            19 => Ok(Self::Member(decode_key(key)?, decode_value(value)?)),
            20 => Ok(Self::Target(decode_key(key)?, decode_value(value)?)),
            21 => Ok(Self::TargetOf(decode_key(key)?, decode_value(value)?)),
            22 => Ok(Self::Current(decode_key(key)?, decode_value(value)?)),
            23 => Ok(Self::Topology(decode_key(key)?, decode_value(value)?)),
            unknown => Err(GroupRecordError::UnknownType(unknown)),
        }
    }

    /// The group id.
    #[must_use]
    pub fn group(&self) -> &str {
        match self {
            Self::Member(key, _) | Self::TargetOf(key, _) | Self::Current(key, _) => &key.group,
            Self::Group(key, _) | Self::Target(key, _) | Self::Topology(key, _) => &key.group,
        }
    }

    /// Whether the record has no value.
    #[must_use]
    pub fn is_tombstone(&self) -> bool {
        matches!(
            self,
            Self::Group(_, None)
                | Self::Member(_, None)
                | Self::Target(_, None)
                | Self::TargetOf(_, None)
                | Self::Current(_, None)
                | Self::Topology(_, None)
        )
    }

    pub(super) fn key(&self) -> Result<Vec<u8>, EncodeError> {
        match self {
            Self::Group(key, _) => encode(key, 17, 0),
            Self::Member(key, _) => encode(key, 19, 0),
            Self::Target(key, _) => encode(key, 20, 0),
            Self::TargetOf(key, _) => encode(key, 21, 0),
            Self::Current(key, _) => encode(key, 22, 0),
            Self::Topology(key, _) => encode(key, 23, 0),
        }
    }

    pub(super) fn value_in(&self, version: i16) -> Result<Vec<u8>, EncodeError> {
        match self {
            Self::Group(_, Some(value)) => encode(value, version, version),
            Self::Member(_, Some(value)) => encode(value, version, version),
            Self::Target(_, Some(value)) => encode(value, version, version),
            Self::TargetOf(_, Some(value)) => encode(value, version, version),
            Self::Current(_, Some(value)) => encode(value, version, version),
            Self::Topology(_, Some(value)) => encode(value, version, version),
            _ => Ok(Vec::new()),
        }
    }
}

wire! {
    /// A streams group.
    record StreamsGroupMetadataValue 17, 0..=0, flexible 0 {
        /// The group epoch, which is bumped whenever a new assignment is needed.
        epoch: i32,
        /// A hash of the source, repartition and changelog topics and their partitions.
        metadata_hash: i64,
        /// The topology's epoch if all its topics exist with the right partition counts, otherwise −1.
        validated_topology_epoch: i32 [tag 0] = -1,
        /// The group's configuration for the assignor.
        last_assignment_configs: Option<Vec<KeyValue>> [tag 1] = None,
        /// The topology epoch whose description one of Kafka's plug-ins has stored; −1 for none.
        stored_description_topology_epoch: i32 [tag 2] = -1,
        /// The topology epoch whose description such a plug-in has rejected; −1 for none.
        failed_description_topology_epoch: i32 [tag 3] = -1,
    }

    /// A configuration or a client tag.
    struct KeyValue {
        key: String,
        value: String,
    }

    /// A member of a streams group, as it describes itself.
    record StreamsGroupMemberMetadataValue 19, 0..=0, flexible 0 {
        instance_id: Option<String>,
        rack_id: Option<String>,
        client_id: String,
        /// The peer's address, `/192.0.2.1`.
        client_host: String,
        /// How long the member may take to revoke tasks, in milliseconds.
        rebalance_timeout_ms: i32 = -1,
        topology_epoch: i32,
        /// Members with the same process id are threads of one instance of the application.
        process_id: String,
        user_endpoint: Option<Endpoint> = None,
        client_tags: Vec<KeyValue>,
    }

    /// Where an instance of the application serves interactive queries.
    struct Endpoint {
        host: String,
        port: u16,
    }

    /// A member's target assignment.
    record StreamsGroupTargetAssignmentMemberValue 21, 0..=0, flexible 0 {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }

    /// Tasks of one subtopology.
    struct TaskIds {
        subtopology_id: String,
        partitions: Vec<i32>,
    }

    /// A member's current assignment. It owns a task that is pending revocation until it reports
    /// the task gone.
    record StreamsGroupCurrentMemberAssignmentValue 22, 0..=0, flexible 0 {
        member_epoch: i32,
        previous_member_epoch: i32,
        /// 1 stable, 2 is revoking tasks, 3 waits for other members to revoke theirs.
        state: i8,
        active_tasks: Vec<HeldTasks>,
        standby_tasks: Vec<HeldTasks>,
        warmup_tasks: Vec<HeldTasks>,
        active_tasks_pending_revocation: Vec<HeldTasks>,
        standby_tasks_pending_revocation: Vec<HeldTasks>,
        warmup_tasks_pending_revocation: Vec<HeldTasks>,
    }

    /// The tasks of one subtopology that a member owns.
    struct HeldTasks {
        subtopology_id: String,
        partitions: Vec<i32>,
        /// For each active task, the member epoch in which it was assigned; null for unknown, and
        /// for other tasks.
        assignment_epochs: Option<Vec<i32>> [tag 0] = None,
    }

    /// The topics that an application reads and writes.
    record StreamsGroupTopologyValue 23, 0..=0, flexible 0 {
        epoch: i32,
        subtopologies: Vec<Subtopology>,
    }

    /// A part of a topology that is connected to the others only through repartition topics.
    struct Subtopology {
        subtopology_id: String,
        source_topics: Vec<String>,
        source_topic_regex: Vec<String>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_sink_topics: Vec<String>,
        repartition_source_topics: Vec<TopicInfo>,
        copartition_groups: Vec<CopartitionGroup>,
    }

    /// An internal topic of an application.
    struct TopicInfo {
        name: String,
        /// 0 if the count follows from the topology.
        partitions: i32,
        /// 0 for the broker's default.
        replication_factor: i16,
        topic_configs: Vec<KeyValue>,
    }

    /// Topics that need the same partition count, as indexes into their subtopology's lists.
    struct CopartitionGroup {
        source_topics: Vec<i16>,
        source_topic_regex: Vec<i16>,
        repartition_source_topics: Vec<i16>,
    }
}
