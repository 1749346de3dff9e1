//! Writes a consumer group's records, and restores the group from them.

use std::rc::Rc;

use lean::{SortedMap, SortedSet};
use wire::primitives::Uuid;
use wire::record::group::{
    AssignedPartitions, ClassicMemberMetadata, ClassicProtocol, ConsumerGroupKey,
    ConsumerGroupMetadataValue, ConsumerMemberKey, ConsumerMemberMetadataValue,
    CurrentMemberAssignmentValue, GroupMetadataKey, GroupRecord, HeldPartitions,
    RegularExpressionKey, RegularExpressionValue, TargetAssignmentMemberValue,
    TargetAssignmentMetadataValue,
};

use super::member::{ClassicMember, CurrentAssignment, Member, PartitionEpochs, Phase, Profile};
use super::subscription::Resolved;
use super::{Consumer, GroupCx};
use crate::group::assign::Partitions;
use crate::group::classic::Protocols;
use crate::group::migration::WRITE_AGAIN_AFTER;
use crate::group::out::{AfterAppend, Response, entries};
use crate::group::{GroupError, Memory, Ticket};
use crate::host::Entry;

/// Identifies one record of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::group) enum Key {
    /// The record of the classic group that this group was. Only used for its tombstone.
    Classic,
    Group,
    Member(Rc<str>),
    Target,
    TargetOf(Rc<str>),
    Current(Rc<str>),
    Pattern(Rc<str>),
    /// The topic metadata record that Kafka wrote until 4.0. Only used for its tombstone.
    Partitions,
}

impl Key {
    /// The tombstone record for this key.
    pub(in crate::group) fn tombstone(&self, group: &str) -> GroupRecord {
        let own = || ConsumerGroupKey { group: group.to_owned() };
        match self {
            Self::Classic => {
                GroupRecord::GroupMetadata(GroupMetadataKey { group: group.to_owned() }, None)
            }
            Self::Group => GroupRecord::ConsumerGroup(own(), None),
            Self::Partitions => GroupRecord::ConsumerGroupPartitions(own(), None),
            Self::Target => GroupRecord::TargetAssignment(own(), None),
            Self::Member(id) => GroupRecord::ConsumerMember(member_key(group, id), None),
            Self::TargetOf(id) => GroupRecord::TargetAssignmentMember(member_key(group, id), None),
            Self::Current(id) => GroupRecord::CurrentAssignment(member_key(group, id), None),
            Self::Pattern(pattern) => {
                let pattern = pattern.to_string();
                let key = RegularExpressionKey { group: group.to_owned(), pattern };
                GroupRecord::RegularExpression(key, None)
            }
        }
    }
}

/// Changes that were not appended yet, in order.
#[derive(Debug, Default)]
pub(super) struct ChangedKeys {
    order: Vec<Key>,
    all: SortedSet<Key>,
}

impl ChangedKeys {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Key> {
        self.order.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

impl Consumer {
    pub(in crate::group) fn touch(&mut self, key: Key) {
        if self.changed.all.insert(key.clone()) {
            self.changed.order.push(key);
        }
    }

    /// Appends the changed records. The response waits until they and all earlier appends are
    /// durable.
    pub(in crate::group) fn flush(
        &mut self,
        cx: &mut GroupCx<'_>,
        response: Option<(Ticket, Response)>,
    ) {
        let keys = std::mem::take(&mut self.changed).order;
        self.write_again = None;
        if keys.is_empty() {
            let Some((ticket, response)) = response else { return };
            let waits = self.last_append.and_then(|id| cx.out.then(id));
            match waits {
                Some(AfterAppend::Consumer { responses, .. }) => responses.push((ticket, response)),
                _ => cx.out.respond(ticket, response),
            }
            return;
        }
        let max = cx.settings.append_bytes_max;
        let (mut batch, mut of_batch, mut bytes) = (Vec::new(), Vec::new(), 0);
        for key in keys {
            let record = [self.record(cx.name, &key)];
            let entry = entries(&record, usize::MAX).expect("names were checked").remove(0);
            let more = entry.bytes();
            // Start a new batch. The target epoch's record comes last, so a partly written target assignment
            // never appears complete.
            if bytes + more > max && !batch.is_empty() {
                self.append(cx, std::mem::take(&mut batch), std::mem::take(&mut of_batch), None);
                bytes = 0;
            }
            bytes += more;
            batch.push(entry);
            of_batch.push(key);
        }
        self.append(cx, batch, of_batch, response);
    }

    fn append(
        &mut self,
        cx: &mut GroupCx<'_>,
        records: Vec<Entry>,
        keys: Vec<Key>,
        response: Option<(Ticket, Response)>,
    ) {
        let group = Rc::clone(cx.name);
        let responses = response.into_iter().collect();
        let id = cx.out.append(records, AfterAppend::Consumer { group, keys, responses });
        self.last_append = Some(id);
    }

    /// Called when an append has completed. After a failure its keys are soon written again, from
    /// the state at that time.
    pub(in crate::group) fn written(
        &mut self,
        cx: &mut GroupCx<'_>,
        keys: Vec<Key>,
        outcome: Result<(), GroupError>,
    ) {
        if outcome.is_err() {
            keys.into_iter().for_each(|key| self.touch(key));
            self.write_again = Some(cx.arm(WRITE_AGAIN_AFTER));
        }
    }

    /// The records of all changes that have not been appended yet.
    pub(super) fn changed_records(&self, group: &str) -> impl Iterator<Item = GroupRecord> {
        self.changed.iter().map(move |key| self.record(group, key))
    }

    fn record(&self, group: &str, key: &Key) -> GroupRecord {
        let own = || ConsumerGroupKey { group: group.to_owned() };
        let of = |member: &Rc<str>| member_key(group, member);
        match key {
            Key::Classic | Key::Partitions => key.tombstone(group),
            Key::Group => {
                let (epoch, metadata_hash) = (self.epoch, self.metadata_hash);
                let value = ConsumerGroupMetadataValue { epoch, metadata_hash };
                GroupRecord::ConsumerGroup(own(), Some(value))
            }
            Key::Target => {
                let value = TargetAssignmentMetadataValue {
                    assignment_epoch: self.target_epoch,
                    assignment_timestamp: self.target_ms,
                };
                GroupRecord::TargetAssignment(own(), Some(value))
            }
            Key::Member(id) => match self.members.get(id) {
                Some(member) => self.member_record(group, id, &member.profile),
                None => GroupRecord::ConsumerMember(of(id), None),
            },
            Key::TargetOf(id) => {
                let value = self.targets.get(id).map(|target| TargetAssignmentMemberValue {
                    topic_partitions: target.iter().map(assigned).collect(),
                });
                GroupRecord::TargetAssignmentMember(of(id), value)
            }
            Key::Current(id) => {
                let value = self.members.get(id).map(|member| current_value(&member.current));
                GroupRecord::CurrentAssignment(of(id), value)
            }
            Key::Pattern(pattern) => {
                let key =
                    RegularExpressionKey { group: group.to_owned(), pattern: pattern.to_string() };
                let value = self.resolved.get(pattern).map(|resolved| RegularExpressionValue {
                    topics: resolved.topics.iter().cloned().collect(),
                    version: resolved.version,
                    timestamp: resolved.at_ms,
                });
                GroupRecord::RegularExpression(key, value)
            }
        }
    }

    pub(super) fn member_record(&self, group: &str, id: &str, profile: &Profile) -> GroupRecord {
        let value = ConsumerMemberMetadataValue {
            instance_id: profile.instance.as_deref().map(str::to_owned),
            rack_id: profile.rack.clone(),
            client_id: profile.client_id.clone(),
            client_host: profile.client_host.clone(),
            subscribed_topic_names: profile.topics.iter().map(|it| it.to_string()).collect(),
            subscribed_topic_regex: Some(profile.pattern.to_string()),
            rebalance_timeout_ms: profile.rebalance_timeout_ms,
            server_assignor: profile.assignor.clone(),
            classic_member_metadata: profile.classic_member.as_deref().map(|classic_member| {
                ClassicMemberMetadata {
                    session_timeout_ms: classic_member.session_timeout_ms,
                    supported_protocols: classic_member.protocols.iter().map(protocol).collect(),
                }
            }),
        };
        GroupRecord::ConsumerMember(member_key(group, id), Some(value))
    }

    /// Whether no change is waiting to be appended, or appended again.
    pub(in crate::group) fn is_written(&self) -> bool {
        self.changed.is_empty()
    }

    /// Applies one record from the log to the group.
    pub(in crate::group) fn replay(&mut self, record: GroupRecord, memory: &Rc<Memory>) {
        match record {
            GroupRecord::ConsumerGroup(_, Some(value)) => {
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ConsumerMember(key, value) => {
                let id: Rc<str> = key.member.into();
                match value {
                    Some(value) => self.restore_profile(&id, value, memory),
                    None => self.remove(&id),
                }
            }
            GroupRecord::TargetAssignment(_, value) => {
                let value = value.unwrap_or_default();
                self.target_epoch = value.assignment_epoch;
                self.target_ms = value.assignment_timestamp;
            }
            GroupRecord::TargetAssignmentMember(key, value) => {
                let id: Rc<str> = key.member.into();
                match value {
                    Some(value) => {
                        self.targets.insert(Rc::clone(&id), target(value));
                    }
                    None => {
                        self.targets.remove(&id);
                    }
                }
                self.weigh(&id);
            }
            GroupRecord::CurrentAssignment(key, value) => {
                let id: Rc<str> = key.member.into();
                match (self.members.get_mut(&id), value) {
                    (Some(member), value) => {
                        member.current = value.map(current_assignment).unwrap_or_default()
                    }
                    // After compaction the member's metadata record may come after its assignment
                    // record.
                    (None, Some(value)) => {
                        let mut member = Member::new(memory, Profile::default());
                        member.current = current_assignment(value);
                        self.members.insert(Rc::clone(&id), member);
                    }
                    (None, None) => {}
                }
                self.weigh(&id);
            }
            GroupRecord::RegularExpression(key, value) => {
                let pattern: Rc<str> = key.pattern.into();
                match value {
                    Some(value) => self.resolved.insert(pattern, resolved(memory, value)),
                    None => self.resolved.remove(&pattern),
                };
            }
            _ => {}
        }
        // Loaded state is in the log already and is not appended.
        self.changed = ChangedKeys::default();
    }

    fn restore_profile(
        &mut self,
        id: &Rc<str>,
        value: ConsumerMemberMetadataValue,
        memory: &Rc<Memory>,
    ) {
        let mut topics: Vec<Rc<str>> =
            value.subscribed_topic_names.into_iter().map(Rc::from).collect();
        topics.sort();
        topics.dedup();
        let profile = Profile {
            instance: value.instance_id.map(Rc::from),
            rack: value.rack_id,
            client_id: value.client_id,
            client_host: value.client_host,
            topics,
            pattern: value.subscribed_topic_regex.unwrap_or_default().into(),
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            assignor: value.server_assignor,
            classic_member: value
                .classic_member_metadata
                .map(|stored| Rc::new(classic_member(stored))),
        };
        let instance = profile.instance.clone();
        self.subscribe(&profile);
        match self.members.get_mut(id) {
            Some(member) => {
                let former = std::mem::replace(&mut member.profile, profile);
                self.unsubscribe(&former);
                self.release_instance(id, &former);
            }
            None => {
                self.members.insert(Rc::clone(id), Member::new(memory, profile));
            }
        }
        if let Some(instance) = instance {
            self.instances.insert(instance, Rc::clone(id));
        }
        self.weigh(id);
    }

    /// Rebuilds the table of partition owners from the members. If two members own a partition, as
    /// after a partly written change, the later assignment wins.
    pub(super) fn restore_holders(&mut self) {
        self.holders.clear();
        let mut since: SortedMap<(Uuid, i32), i32> = SortedMap::new();
        for (id, member) in &self.members {
            let all = member.current.assigned.iter().chain(&member.current.revoking);
            for (topic, partitions) in all {
                for (partition, epoch) in partitions {
                    let place = (*topic, *partition);
                    if since.get(&place).is_none_or(|former| former <= epoch) {
                        since.insert(place, *epoch);
                        self.holders.insert(place, Rc::clone(id));
                    }
                }
            }
        }
    }
}

fn protocol((name, metadata): (&Rc<str>, &[u8])) -> ClassicProtocol {
    ClassicProtocol { name: name.to_string(), metadata: metadata.to_vec() }
}

fn classic_member(stored: ClassicMemberMetadata) -> ClassicMember {
    let protocols = stored.supported_protocols.into_iter();
    let protocols = Protocols::new(protocols.map(|it| (Rc::from(it.name), it.metadata)));
    ClassicMember { session_timeout_ms: stored.session_timeout_ms, protocols }
}

fn member_key(group: &str, member: &str) -> ConsumerMemberKey {
    ConsumerMemberKey { group: group.to_owned(), member: member.to_owned() }
}

fn assigned((topic_id, partitions): (&Uuid, &SortedSet<i32>)) -> AssignedPartitions {
    AssignedPartitions { topic_id: *topic_id, partitions: partitions.iter().copied().collect() }
}

fn target(value: TargetAssignmentMemberValue) -> Partitions {
    let topics = value.topic_partitions.into_iter();
    topics.map(|topic| (topic.topic_id, topic.partitions.into_iter().collect())).collect()
}

fn current_value(current: &CurrentAssignment) -> CurrentMemberAssignmentValue {
    let held = |held: &PartitionEpochs| held.iter().map(one).collect();
    CurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.phase.code(),
        assigned_partitions: held(&current.assigned),
        partitions_pending_revocation: held(&current.revoking),
    }
}

fn one((topic_id, partitions): (&Uuid, &SortedMap<i32, i32>)) -> HeldPartitions {
    HeldPartitions {
        topic_id: *topic_id,
        partitions: partitions.keys().copied().collect(),
        assignment_epochs: Some(partitions.values().copied().collect()),
    }
}

fn current_assignment(value: CurrentMemberAssignmentValue) -> CurrentAssignment {
    let unknown = value.member_epoch;
    let held = |all: Vec<HeldPartitions>| -> PartitionEpochs {
        let topics = all.into_iter().map(|topic| {
            let since = topic.assignment_epochs.unwrap_or_default();
            let since = since.into_iter().chain(std::iter::repeat(unknown));
            (topic.topic_id, topic.partitions.into_iter().zip(since).collect())
        });
        topics.collect()
    };
    CurrentAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        phase: Phase::from_code(value.state),
        assigned: held(value.assigned_partitions),
        revoking: held(value.partitions_pending_revocation),
    }
}

fn resolved(memory: &Rc<Memory>, value: RegularExpressionValue) -> Resolved {
    Resolved::new(memory, value.topics.into_iter().collect(), value.version, value.timestamp)
}
