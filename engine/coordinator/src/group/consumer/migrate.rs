//! The consumer group's side of an upgrade from, or a downgrade to, a classic group.

use std::rc::Rc;
use std::time::Duration;

use lean::SortedSet;
use wire::subscription::Subscription;

use super::classic_member::{by_id, by_name};
use super::member::{ClassicMember, CurrentAssignment, Member, PartitionEpochs, Profile};
use super::{Consumer, GroupCx, Key};
use crate::group::GroupError;
use crate::group::assign::Partitions;
use crate::group::classic::Classic;
use crate::group::migration::{Batch, MALFORMED, MigratingMember};
use crate::group::out::entries;

impl Consumer {
    pub(in crate::group) fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether there are members, and all of them speak the classic protocol.
    pub(in crate::group) fn has_only_classic_members(&self) -> bool {
        !self.members.is_empty()
            && self.members.values().all(|it| it.profile.classic_member.is_some())
    }

    /// Whether the target assignment is current and all members have reconciled to it.
    pub(in crate::group) fn is_settled(&self) -> bool {
        self.epoch == self.target_epoch
            && self.members.values().all(|member| member.is_settled(self.epoch))
    }

    /// Imports the members of a classic group with their assignments in `generation`.
    ///
    /// # Errors
    /// A member's subscription cannot be parsed, or the group's records do not fit into one batch.
    pub(in crate::group) fn take_in(
        &mut self,
        cx: &mut GroupCx<'_>,
        generation: i32,
        migrating_members: Vec<MigratingMember>,
    ) -> Result<(), GroupError> {
        self.epoch = generation;
        self.target_epoch = generation;
        let mut taken: Vec<(Rc<str>, Partitions, Partitions)> =
            Vec::with_capacity(migrating_members.len());
        for migrating in migrating_members {
            let assigned = by_id(cx.topics, &migrating.assigned);
            let id = Rc::clone(&migrating.id);
            let session = migrating.session_timeout;
            let metadata = migrating.protocols.first().map_or(&[][..], |(_, metadata)| metadata);
            let mut subscription = Subscription::read(metadata).ok_or(MALFORMED)?;
            let owned = by_id(cx.topics, &std::mem::take(&mut subscription.owned));
            let profile = profile(migrating, subscription);
            self.subscribe(&profile);
            if let Some(instance) = &profile.instance {
                self.instances.insert(Rc::clone(instance), Rc::clone(&id));
            }
            let mut member = Member::new(cx.memory, profile);
            member.silent_at = Some(cx.arm(session));
            self.members.insert(Rc::clone(&id), member);
            self.touch(Key::Member(Rc::clone(&id)));
            taken.push((id, assigned, owned));
        }
        self.touch(Key::Group);
        for (id, assigned, _) in &taken {
            self.targets.insert(Rc::clone(id), assigned.clone());
            self.touch(Key::TargetOf(Rc::clone(id)));
        }
        self.touch(Key::Target);
        for (id, assigned, _) in &taken {
            let assigned = self.free_of(assigned, generation);
            let (epoch, previous_epoch) = (generation, generation);
            self.set_current(
                id,
                CurrentAssignment {
                    epoch,
                    previous_epoch,
                    assigned,
                    ..CurrentAssignment::default()
                },
            );
        }
        for (id, _, owned) in &taken {
            // A member may still own partitions of an earlier generation. It keeps those that no
            // other member holds.
            let more = self.free_of(owned, generation);
            let mut current = self.members[id].current.clone();
            for (topic, ids) in more {
                current.assigned.entry(topic).or_default().extend(ids);
            }
            self.set_current(id, current);
            self.weigh(id);
        }
        let records: Vec<_> = self.changed_records(cx.name).collect();
        entries(&records, cx.settings.append_bytes_max).map(drop)
    }

    /// The subset of `partitions` that no member holds. A classic leader may have assigned a
    /// partition twice, but only one member may own it.
    fn free_of(&self, partitions: &Partitions, epoch: i32) -> PartitionEpochs {
        let mut held = PartitionEpochs::new();
        for (topic, ids) in partitions {
            let free = ids.iter().filter(|id| !self.holders.contains_key(&(*topic, **id)));
            let free: lean::SortedMap<_, _> = free.map(|id| (*id, epoch)).collect();
            if !free.is_empty() {
                held.insert(*topic, free);
            }
        }
        held
    }

    /// The partitions that a member owns, plus those of its target assignment that are free. In a
    /// stable group this equals its target.
    fn claim_of(&self, id: &Rc<str>, member: &Member) -> Partitions {
        let held = member.current.assigned.iter().chain(&member.current.revoking);
        let mut claim = Partitions::new();
        for (topic, partitions) in held {
            claim.entry(*topic).or_default().extend(partitions.keys());
        }
        for (topic, partitions) in self.targets.get(id).into_iter().flatten() {
            let free = |id: &&i32| !self.holders.contains_key(&(*topic, **id));
            let free: SortedSet<i32> = partitions.iter().filter(free).copied().collect();
            if !free.is_empty() {
                claim.entry(*topic).or_default().extend(free);
            }
        }
        claim
    }

    /// Builds the classic group that this group is downgraded to, and the records to write; `None`
    /// if that is impossible. A member that still has to revoke partitions is written as their
    /// owner: a new member may upgrade the group again at any time, and the consumer group must
    /// then see which partitions are free. (Kafka writes the target assignment.)
    pub(in crate::group) fn downgraded(&self, cx: &GroupCx<'_>) -> Option<(Classic, Batch)> {
        let migrating_members = self.members.iter().map(|(id, member)| {
            let classic_member = member.profile.classic_member.as_ref()?;
            let metadata =
                classic_member.protocols.first().map_or(&[][..], |(_, metadata)| metadata);
            let claim = self.claim_of(id, member).into_iter();
            let claim = claim.map(|(topic, ids)| (topic, ids.into_iter().collect()));
            let assigned = by_name(cx.topics, claim);
            let assignment = wire::subscription::write_assignment(metadata, &assigned);
            Some((migrating(id, member, classic_member), assignment))
        });
        let classic = Classic::of_migrating_members(
            cx,
            self.epoch,
            migrating_members.collect::<Option<_>>()?,
        )?;
        let keys = self.all_keys();
        let tombstones: Vec<_> = keys.iter().map(|key| key.tombstone(cx.name)).collect();
        let mut records = entries(&tombstones, cx.settings.append_bytes_max).ok()?;
        records.extend(classic.record(cx).ok()?);
        let bytes: usize = records.iter().map(crate::host::Entry::bytes).sum();
        (bytes <= cx.settings.append_bytes_max).then_some((classic, (keys, records)))
    }

    /// The keys of all records that the group may have in the log, in the order of deletion: the
    /// group's own record comes last.
    pub(in crate::group) fn all_keys(&self) -> Vec<Key> {
        let mut ids: SortedSet<&Rc<str>> = self.members.keys().chain(self.targets.keys()).collect();
        let mut patterns: SortedSet<&Rc<str>> = self.resolved.keys().collect();
        for key in self.changed.iter() {
            match key {
                Key::Member(id) | Key::TargetOf(id) | Key::Current(id) => ids.insert(id),
                Key::Pattern(pattern) => patterns.insert(pattern),
                Key::Classic | Key::Group | Key::Target | Key::Partitions => false,
            };
        }
        let of = |key: fn(Rc<str>) -> Key| ids.iter().map(move |id| key(Rc::clone(id)));
        let mut keys: Vec<_> = of(Key::Current).chain(of(Key::TargetOf)).collect();
        keys.push(Key::Target);
        keys.extend(of(Key::Member));
        keys.extend(patterns.into_iter().map(|pattern| Key::Pattern(Rc::clone(pattern))));
        keys.extend([Key::Partitions, Key::Group]);
        keys
    }
}

fn profile(migrating: MigratingMember, subscription: Subscription) -> Profile {
    let mut topics: Vec<Rc<str>> = subscription.topics.into_iter().map(Rc::from).collect();
    topics.sort();
    topics.dedup();
    let session_timeout_ms = millis(migrating.session_timeout);
    Profile {
        instance: migrating.instance,
        rack: subscription.rack,
        client_id: migrating.client_id,
        client_host: migrating.client_host,
        topics,
        pattern: Rc::from(""),
        rebalance_timeout_ms: millis(migrating.rebalance_timeout),
        assignor: None,
        classic_member: Some(Rc::new(ClassicMember {
            session_timeout_ms,
            protocols: migrating.protocols,
        })),
    }
}

fn migrating(id: &Rc<str>, member: &Member, classic_member: &ClassicMember) -> MigratingMember {
    let profile = &member.profile;
    MigratingMember {
        id: Rc::clone(id),
        instance: profile.instance.clone(),
        client_id: profile.client_id.clone(),
        client_host: profile.client_host.clone(),
        session_timeout: classic_member.session_timeout(),
        rebalance_timeout: profile.rebalance_timeout(),
        protocols: classic_member.protocols.clone(),
        assigned: Vec::new(),
    }
}

fn millis(timeout: Duration) -> i32 {
    i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX)
}
