//! Writes a streams group's records, and restores the group from them.

use std::rc::Rc;

use lean::SortedSet;
use wire::record::group::streams::{
    HeldTasks as StoredTasks, StreamsGroupCurrentMemberAssignmentValue, StreamsRecord, TaskIds,
};
use wire::record::group::{
    ConsumerGroupKey, ConsumerMemberKey, GroupMetadataKey, GroupRecord,
    TargetAssignmentMetadataValue,
};

use super::Streams;
use super::member::{CurrentAssignment, Held, HeldTasks, Member, Phase, StreamsProfile, roles};
use super::tasks::{Role, listed, listed_target, of_subtopology, unlisted};
use super::topology::{StreamsTopology, Topology};
use crate::group::cause::RebalanceCause;
use crate::group::out::Response;
use crate::group::store::Store;
use crate::group::{GroupCx, Memory, Shard, Ticket};

/// Identifies one record of a streams group. [`Store`] writes them in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Member(Rc<str>),
    Topology,
    Group,
    TargetOf(Rc<str>),
    Target,
    Current(Rc<str>),
    /// The record of the classic group that this group was. Only used for its tombstone.
    Classic,
}

impl Shard {
    /// Applies a record of a streams group from the log.
    pub(in crate::group) fn replay_streams(&mut self, record: StreamsRecord) {
        let (name, memory) = (record.group().to_owned(), Rc::clone(&self.memory));
        if matches!(record, StreamsRecord::Group(_, None)) {
            self.forget_kind::<Streams>(&name);
        } else if let Some(streams) = self.replay_kind(&name, !record.is_tombstone(), Streams::new)
        {
            streams.replay(record, &memory);
            // Loaded state is in the log already.
            streams.store = Store::default();
        }
    }
}

impl Streams {
    pub(super) fn touch_member(&mut self, id: &Rc<str>) {
        for key in [Key::Member, Key::TargetOf, Key::Current] {
            self.store.touch(key(Rc::clone(id)));
        }
    }

    /// Appends the changed records. The response waits until they are durable.
    pub(super) fn flush(&mut self, cx: &mut GroupCx<'_>, response: Option<(Ticket, Response)>) {
        let keys = self.store.take_changed();
        let records = keys.map(|key| (key.clone(), self.record(cx.name, &key))).collect();
        self.store.append(cx, records, response);
    }

    fn record(&self, group: &str, key: &Key) -> GroupRecord {
        GroupRecord::Streams(match key {
            Key::Classic => {
                return GroupRecord::GroupMetadata(
                    GroupMetadataKey { group: group.to_owned() },
                    None,
                );
            }
            Key::Member(id) => {
                return of_profile(group, id, self.members.get(id).map(|it| &it.profile));
            }
            Key::Topology => return of_topology(group, self.topology.as_ref().map(|it| &it.value)),
            Key::Group => StreamsRecord::Group(group_key(group), Some(self.metadata.clone())),
            Key::TargetOf(id) => {
                let target = self.members.get(id).and_then(|member| member.target.as_ref());
                StreamsRecord::TargetOf(member_key(group, id), target.map(listed_target))
            }
            Key::Target => {
                let value = TargetAssignmentMetadataValue {
                    assignment_epoch: self.target_epoch,
                    assignment_timestamp: self.target_ms,
                };
                StreamsRecord::Target(group_key(group), Some(value))
            }
            Key::Current(id) => {
                let value = self.members.get(id).map(|member| stored(&member.current));
                StreamsRecord::Current(member_key(group, id), value)
            }
        })
    }

    /// The tombstones of the empty group, and of former members whose own are not durable yet.
    pub(super) fn all_tombstones(&self, group: &str) -> Vec<GroupRecord> {
        let mut keys: SortedSet<_> = self.store.unwritten().cloned().collect();
        keys.retain(|key| !matches!(key, Key::Topology | Key::Group | Key::Target));
        let members = keys.iter().rev().map(|key| self.record(group, key));
        let own = [
            StreamsRecord::Target(group_key(group), None),
            StreamsRecord::Group(group_key(group), None),
            StreamsRecord::Topology(group_key(group), None),
        ];
        members.chain(own.map(GroupRecord::Streams)).collect()
    }

    fn replay(&mut self, record: StreamsRecord, memory: &Rc<Memory>) {
        match record {
            StreamsRecord::Group(_, value) => {
                self.metadata = value.unwrap_or_default();
                let configs = self.metadata.last_assignment_configs.iter_mut();
                configs.for_each(|configs| configs.sort_by(|a, b| a.key.cmp(&b.key)));
            }
            StreamsRecord::Topology(_, value) => {
                self.topology = value.map(|value| Topology::new(value, memory));
            }
            StreamsRecord::Target(_, value) => {
                let value = value.unwrap_or_default();
                self.target_epoch = value.assignment_epoch.max(1);
                self.target_ms = value.assignment_timestamp;
            }
            StreamsRecord::Member(key, None) => drop(self.remove(&key.member.into())),
            StreamsRecord::Member(key, Some(mut profile)) => {
                profile.client_tags.sort_by(|a, b| a.key.cmp(&b.key));
                if profile.user_endpoint.is_some() {
                    self.endpoint_epoch = 1;
                }
                if let Some(id) = self.loaded_member(&key, true, memory) {
                    self.set_profile(&id, profile);
                }
            }
            StreamsRecord::TargetOf(key, value) => {
                if let Some(id) = self.loaded_member(&key, value.is_some(), memory) {
                    let member = self.member_mut(&id);
                    member.target = value.map(|lists| unlisted(&lists).collect());
                    member.weigh(&id);
                }
            }
            StreamsRecord::Current(key, value) => {
                if let Some(id) = self.loaded_member(&key, value.is_some(), memory) {
                    self.set_current(&id, value.map(restored).unwrap_or_default());
                }
            }
        }
    }

    /// The id of the member that a record belongs to. Any of its values `creates` the member,
    /// because compaction may leave the newest profile behind the assignments.
    fn loaded_member(
        &mut self,
        key: &ConsumerMemberKey,
        creates: bool,
        memory: &Rc<Memory>,
    ) -> Option<Rc<str>> {
        if creates && !self.members.contains_key(&*key.member) {
            self.members.insert(key.member.as_str().into(), Member::new(memory));
        }
        self.members.get_key_value(&*key.member).map(|(id, _)| Rc::clone(id))
    }

    /// Fences the members whose records are incomplete or contradict those of others. That happens
    /// if an append failed, a later one succeeded, and the coordinator stopped before the retry.
    pub(super) fn repair(&mut self, cx: &mut GroupCx<'_>) {
        let is_broken = |(id, member): &(&Rc<str>, &Member)| {
            let instance = member.profile.instance_id.as_ref();
            let is_replaced = instance.is_some_and(|it| self.instances.get(it) != Some(id));
            !member.has_profile || self.topology.is_none() || is_replaced
        };
        let mut gone: SortedSet<_> = self.members.iter().filter(is_broken).map(|it| it.0).collect();
        for (task, holders) in &self.holders {
            let active = holders.iter().filter(|(_, role)| *role == Role::Active).map(|it| &it.0);
            let newest =
                active.clone().max_by_key(|id| self.members[*id].current.active_since(task));
            // A member that is only listed as revoking the task had reported it gone.
            let keeps = |id: &&Rc<str>| self.members[*id].current.is_assigned(task, Role::Active);
            gone.extend(active.filter(|id| Some(*id) != newest).filter(keeps));
        }
        let gone: Vec<_> = gone.into_iter().cloned().collect();
        let epochs = self.members.values().map(|member| member.current.epoch);
        let newest = epochs.fold(self.target_epoch, i32::max);
        if newest > self.target_epoch.min(self.metadata.epoch) {
            // Epochs never go back, and the next heartbeat computes a complete target.
            (self.target_epoch, self.metadata.epoch) = (newest, newest.max(self.metadata.epoch));
            self.store.touch(Key::Target);
            self.bump(cx, RebalanceCause::Loaded);
        }
        self.fence(cx, &gone, RebalanceCause::Loaded);
    }
}

fn group_key(group: &str) -> ConsumerGroupKey {
    ConsumerGroupKey { group: group.to_owned() }
}

fn member_key(group: &str, member: &str) -> ConsumerMemberKey {
    ConsumerMemberKey { group: group.to_owned(), member: member.to_owned() }
}

pub(super) fn of_profile(group: &str, id: &str, profile: Option<&StreamsProfile>) -> GroupRecord {
    GroupRecord::Streams(StreamsRecord::Member(member_key(group, id), profile.cloned()))
}

pub(super) fn of_topology(group: &str, topology: Option<&StreamsTopology>) -> GroupRecord {
    GroupRecord::Streams(StreamsRecord::Topology(group_key(group), topology.cloned()))
}

fn stored(current: &CurrentAssignment) -> StreamsGroupCurrentMemberAssignmentValue {
    let [active_tasks, standby_tasks, warmup_tasks] = stored_tasks(&current.assigned);
    let [active, standby, warmup] = stored_tasks(&current.revoking);
    StreamsGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.phase.code(),
        active_tasks,
        standby_tasks,
        warmup_tasks,
        active_tasks_pending_revocation: active,
        standby_tasks_pending_revocation: standby,
        warmup_tasks_pending_revocation: warmup,
    }
}

/// The active, standby and warm-up tasks. Only active tasks have epochs.
fn stored_tasks(held: &HeldTasks) -> [Vec<StoredTasks>; 3] {
    let lists = listed(roles(held));
    let stored = |TaskIds { subtopology_id, partitions }| StoredTasks {
        subtopology_id,
        partitions,
        assignment_epochs: None,
    };
    let mut all = [lists.active_tasks, lists.standby_tasks, lists.warmup_tasks]
        .map(|list| list.into_iter().map(stored).collect::<Vec<_>>());
    let mut epochs = held.values().filter(|it| it.role == Role::Active).map(|it| it.since);
    for tasks in &mut all[0] {
        tasks.assignment_epochs = Some(epochs.by_ref().take(tasks.partitions.len()).collect());
    }
    all
}

fn restored(value: StreamsGroupCurrentMemberAssignmentValue) -> CurrentAssignment {
    // Kafka 4.1 stored no epochs for tasks.
    let unknown = value.member_epoch.max(0);
    let held = |lists: [Vec<StoredTasks>; 3]| {
        let mut held = HeldTasks::new();
        for (list, role) in lists.into_iter().zip([Role::Active, Role::Standby, Role::Warmup]) {
            for it in list {
                let epochs = it.assignment_epochs.into_iter().flatten();
                let epochs = epochs.chain(std::iter::repeat(unknown));
                let tasks = of_subtopology(&it.subtopology_id, &it.partitions);
                held.extend(tasks.zip(epochs.map(|epoch| Held::new(role, epoch))));
            }
        }
        held
    };
    CurrentAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        phase: Phase::from_code(value.state),
        assigned: held([value.active_tasks, value.standby_tasks, value.warmup_tasks]),
        revoking: held([
            value.active_tasks_pending_revocation,
            value.standby_tasks_pending_revocation,
            value.warmup_tasks_pending_revocation,
        ]),
    }
}
