//! Writes a share group's records, and restores the group from them.

use std::rc::Rc;

use wire::record::group::{
    AssignedPartitions, ConsumerGroupKey, ConsumerMemberKey, GroupRecord,
    ShareCurrentAssignmentValue, ShareGroupMetadataValue, ShareMemberMetadataValue, ShareRecord,
    TargetAssignmentMemberValue, TargetAssignmentMetadataValue,
};

use super::heartbeat::{owned, subscription};
use super::{Member, Profile, Share};
use crate::group::assign::Partitions;
use crate::group::out::Response;
use crate::group::{GroupCx, Shard, Ticket};
use crate::memory::Memory;

/// Identifies one record of a share group. The order is that in which Kafka writes them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Member(Rc<str>),
    Group,
    TargetOf(Rc<str>),
    Target,
    Current(Rc<str>),
    Partitions,
}

impl Shard {
    /// Applies a share group's record from the log.
    pub(in crate::group) fn replay_share(&mut self, record: ShareRecord) {
        let (group, memory) = (record.group().to_owned(), Rc::clone(&self.memory));
        if let ShareRecord::Group(_, None) = record {
            return self.forget_kind::<Share>(&group);
        }
        let creates = !record.is_tombstone();
        if let Some(share) = self.replay_kind(&group, creates, || Share::new(&memory, false)) {
            share.replay(record, &memory);
        }
    }
}

impl Share {
    /// Appends the changed records. The response waits until they and all earlier ones are durable.
    pub(super) fn flush(&mut self, cx: &mut GroupCx<'_>, response: Option<(Ticket, Response)>) {
        let records = self.store.take_changed().map(|key| {
            let record = self.record(cx.name, &key);
            (key, record)
        });
        let records = records.collect();
        self.store.append(cx, records, response);
    }

    /// The tombstones of an empty group, including those of members whose write has failed.
    pub(super) fn all_tombstones(&self, group: &str) -> Vec<GroupRecord> {
        let changed: Vec<_> = self.store.changed().map(|key| self.record(group, key)).collect();
        let members = changed.into_iter().rev().filter(|record| record.version().is_none());
        let key = || ConsumerGroupKey { group: group.to_owned() };
        let own = [
            ShareRecord::Target(key(), None),
            ShareRecord::Partitions(key(), None),
            ShareRecord::Group(key(), None),
        ];
        members.chain(own.map(GroupRecord::Share)).collect()
    }

    fn record(&self, group: &str, key: &Key) -> GroupRecord {
        let own = || ConsumerGroupKey { group: group.to_owned() };
        GroupRecord::Share(match key {
            Key::Member(id) => match self.members.get(id) {
                Some(member) => return member_record(group, id, &member.profile),
                None => ShareRecord::Member(member_key(group, id), None),
            },
            Key::Group => {
                let (epoch, metadata_hash) = (self.epoch, self.metadata_hash);
                ShareRecord::Group(own(), Some(ShareGroupMetadataValue { epoch, metadata_hash }))
            }
            Key::TargetOf(id) => {
                let target = self.members.get(id).and_then(|member| member.target.as_ref());
                let value =
                    target.map(|it| TargetAssignmentMemberValue { topic_partitions: listed(it) });
                ShareRecord::TargetOf(member_key(group, id), value)
            }
            Key::Target => {
                let value = TargetAssignmentMetadataValue {
                    assignment_epoch: self.target_epoch,
                    assignment_timestamp: self.target_ms,
                };
                ShareRecord::Target(own(), Some(value))
            }
            Key::Current(id) => {
                let value = self.members.get(id).map(|member| ShareCurrentAssignmentValue {
                    member_epoch: member.epoch,
                    previous_member_epoch: member.previous_epoch,
                    state: 0,
                    assigned_partitions: listed(&member.assigned),
                });
                ShareRecord::Current(member_key(group, id), value)
            }
            Key::Partitions => ShareRecord::Partitions(own(), Some(self.partitions.value())),
        })
    }

    fn replay(&mut self, record: ShareRecord, memory: &Rc<Memory>) {
        match record {
            ShareRecord::Member(key, Some(value)) => {
                let profile = Profile {
                    rack: value.rack_id,
                    client_id: value.client_id,
                    client_host: value.client_host,
                    topics: subscription(&value.subscribed_topic_names),
                };
                self.set_profile(memory, &key.member.into(), profile);
            }
            ShareRecord::Member(key, None) => {
                if let Some(member) = self.members.remove(&*key.member) {
                    self.unsubscribe(&member.profile);
                }
            }
            ShareRecord::Group(_, Some(value)) => {
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash);
            }
            ShareRecord::Target(_, Some(value)) => {
                self.target_epoch = value.assignment_epoch;
                self.target_ms = value.assignment_timestamp;
            }
            ShareRecord::Group(_, None) | ShareRecord::Target(_, None) => {}
            ShareRecord::TargetOf(key, value) => {
                self.replay_member(memory, key, value.is_some(), |member| {
                    member.target = value.map(|value| partitions(value.topic_partitions));
                });
            }
            ShareRecord::Current(key, value) => {
                self.replay_member(memory, key, value.is_some(), |member| {
                    let value = value.unwrap_or_default();
                    member.epoch = value.member_epoch;
                    member.previous_epoch = value.previous_member_epoch;
                    member.assigned = partitions(value.assigned_partitions);
                });
            }
            ShareRecord::Partitions(_, value) => self.partitions.restore(value.unwrap_or_default()),
        }
    }

    /// Applies an assignment. After compaction it may come before the member's metadata, so it
    /// `creates` the member unless it is a tombstone.
    fn replay_member(
        &mut self,
        memory: &Rc<Memory>,
        key: ConsumerMemberKey,
        creates: bool,
        apply: impl FnOnce(&mut Member),
    ) {
        if creates || self.members.contains_key(&*key.member) {
            let member =
                self.members.entry(key.member.into()).or_insert_with(|| Member::new(memory));
            apply(member);
            member.weigh();
        }
    }
}

pub(super) fn member_record(group: &str, id: &str, profile: &Profile) -> GroupRecord {
    let value = ShareMemberMetadataValue {
        rack_id: profile.rack.clone(),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        subscribed_topic_names: profile.topics.iter().map(|topic| topic.to_string()).collect(),
    };
    GroupRecord::Share(ShareRecord::Member(member_key(group, id), Some(value)))
}

fn member_key(group: &str, member: &str) -> ConsumerMemberKey {
    ConsumerMemberKey { group: group.to_owned(), member: member.to_owned() }
}

fn listed(partitions: &Partitions) -> Vec<AssignedPartitions> {
    let topics = owned(partitions).into_iter();
    topics.map(|(topic_id, partitions)| AssignedPartitions { topic_id, partitions }).collect()
}

fn partitions(listed: Vec<AssignedPartitions>) -> Partitions {
    listed.into_iter().map(|it| (it.topic_id, it.partitions.into_iter().collect())).collect()
}
