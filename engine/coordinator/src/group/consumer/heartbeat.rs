//! ConsumerGroupHeartbeat: a member joins, reports changes and its present partitions, and is told
//! its assignment.

use std::rc::Rc;

use wire::primitives::Uuid;

use super::member::{MEMBER_BYTES, Member, PartitionEpochs, Phase, Profile, same_partitions};
use super::reconcile::Step;
use super::{Consumer, GroupCx, Key};
use crate::group::assign::{Assignor, Partitions};
use crate::group::commit::check_name;
use crate::group::migration::PendingTombstones;
use crate::group::out::{Answer, entries};
use crate::group::{GroupError, GroupSettings, Now, PlantedBug, Shard, Ticket};

/// Partitions by topic id.
pub type OwnedPartitions = Vec<(Uuid, Vec<i32>)>;

/// A member's sign of life with its changes. `None` means "as before".
#[derive(Clone, Debug, Default)]
pub struct ConsumerHeartbeat {
    /// The group.
    pub group: String,
    /// The member id; a joining member brings one too.
    pub member: String,
    /// 0 to join, −1 to leave, −2 for a static member to leave for a while.
    pub epoch: i32,
    /// A static member's name.
    pub instance: Option<String>,
    /// Where it is.
    pub rack: Option<String>,
    /// −1 for as before.
    pub rebalance_timeout_ms: i32,
    /// The topics that it reads.
    pub topics: Option<Vec<String>>,
    /// An expression for more of them; empty for none.
    pub pattern: Option<String>,
    /// The assignor that it would like.
    pub assignor: Option<String>,
    /// What it has.
    pub owned: Option<OwnedPartitions>,
    /// As the client calls itself.
    pub client_id: String,
    /// Where it is.
    pub client_host: String,
    /// The name of its principal.
    pub user: String,
}

/// What a member is told.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeartbeatOutcome {
    /// Its id.
    pub member: String,
    /// Its epoch now.
    pub epoch: i32,
    /// When it is to come again, milliseconds.
    pub interval_ms: i32,
    /// What it is to have; none for as before.
    pub assignment: Option<OwnedPartitions>,
}

/// Who calls.
pub(super) enum MemberIdentity {
    /// Nobody yet.
    New,
    Known(Rc<str>),
    /// A static member under another id than before.
    InPlaceOf(Rc<str>),
}

/// What a member says, in either protocol.
pub(super) struct MemberUpdate {
    pub(super) identity: MemberIdentity,
    pub(super) id: Rc<str>,
    /// What it said before; of nobody's, nothing.
    pub(super) former: Profile,
    pub(super) profile: Profile,
    pub(super) owned: Option<Partitions>,
}

/// The result of moving a member towards its target.
pub(super) struct Advanced {
    /// What the member had before.
    had: PartitionEpochs,
    /// Whether the target is what it should be.
    pub(super) aimed: Result<(), GroupError>,
}

impl Shard {
    /// Takes a heartbeat of a member of a consumer group.
    pub fn consumer_heartbeat(&mut self, now: Now, ticket: Ticket, heartbeat: ConsumerHeartbeat) {
        if let Err(error) = self.try_heartbeat(now, ticket, heartbeat) {
            self.out.answer(ticket, Answer::Heartbeat(Err(error)));
        }
    }

    fn try_heartbeat(
        &mut self,
        now: Now,
        ticket: Ticket,
        heartbeat: ConsumerHeartbeat,
    ) -> Result<(), GroupError> {
        check(&heartbeat, &self.settings)?;
        if self.is_unserved(&heartbeat.group) {
            return Err(GroupError::NotConsumer);
        }
        let name = heartbeat.group.clone();
        let joins = heartbeat.epoch == 0;
        let found = self.groups.get(&*name);
        let known = found.is_some_and(|group| group.consumer.is_some());
        if !known {
            match found {
                None if !joins => return Err(GroupError::NotFound),
                Some(_) if !joins => return Err(GroupError::NotConsumer),
                _ => self.memory.admit(MEMBER_BYTES + name.len())?,
            }
            self.obtain(&name);
        }
        let told = self.with_group(now, &name, |group, cx| {
            let consumer = match &mut group.consumer {
                Some(consumer) => consumer,
                // An empty group changes its kind, and one with members if it may.
                None => {
                    let consumer = group.upgraded(cx)?;
                    group.consumer.insert(Box::new(consumer))
                }
            };
            let told = match heartbeat.epoch {
                ..0 => consumer.leave(&heartbeat),
                _ => consumer.heartbeat(cx, heartbeat),
            };
            match told {
                Ok(answer) => {
                    if let Some(mut classic) = group.classic.take() {
                        // Its members stay, as members of the classic protocol.
                        classic.dismiss_all(cx.out, GroupError::Rebalancing);
                    }
                    group.pending_tombstones = PendingTombstones::default();
                    group.finish(cx, Some((ticket, answer)));
                    Ok(())
                }
                Err(error) => {
                    if !known {
                        group.consumer = None;
                    }
                    Err(error)
                }
            }
        });
        told.expect("there is the group now")
    }
}

/// What can be said of a request without knowing the group.
fn check(heartbeat: &ConsumerHeartbeat, settings: &GroupSettings) -> Result<(), GroupError> {
    let invalid = |what| Err(GroupError::InvalidRequest(what));
    let blank = |text: &str| text.trim().is_empty();
    if blank(&heartbeat.member) {
        return invalid("MemberId can't be empty.");
    }
    if blank(&heartbeat.group) {
        return invalid("GroupId can't be empty.");
    }
    if heartbeat.instance.as_deref().is_some_and(blank) {
        return invalid("InstanceId can't be empty.");
    }
    if heartbeat.rack.as_deref().is_some_and(blank) {
        return invalid("RackId can't be empty.");
    }
    match heartbeat.epoch {
        0 if heartbeat.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        0 if heartbeat.owned.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        0 if heartbeat.topics.is_none() && heartbeat.pattern.is_none() => {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
        -2 if heartbeat.instance.is_none() => return invalid("InstanceId can't be null."),
        ..-2 => return invalid("MemberEpoch is invalid."),
        _ => {}
    }
    if let Some(name) = &heartbeat.assignor {
        let known =
            Assignor::named(name).is_some_and(|it| settings.consumer.assignors.contains(&it));
        if !known {
            return Err(GroupError::UnsupportedAssignor);
        }
    }
    let names = [&heartbeat.group, &heartbeat.member, &heartbeat.client_id].into_iter();
    let optional = [&heartbeat.instance, &heartbeat.rack, &heartbeat.pattern].into_iter().flatten();
    names
        .chain(optional)
        .chain(heartbeat.topics.iter().flatten())
        .try_for_each(|name| check_name(name))
}

impl Consumer {
    fn heartbeat(
        &mut self,
        cx: &mut GroupCx<'_>,
        heartbeat: ConsumerHeartbeat,
    ) -> Result<Answer, GroupError> {
        if self.has_nothing_new(cx, &heartbeat) {
            self.resolve_if_due(cx, &heartbeat);
            self.heard_of(cx, &heartbeat.member);
            return Ok(Answer::Heartbeat(Ok(HeartbeatOutcome {
                member: heartbeat.member,
                epoch: heartbeat.epoch,
                interval_ms: cx.timings().heartbeat_interval_ms,
                assignment: None,
            })));
        }
        let id: Rc<str> = Rc::from(&*heartbeat.member);
        self.check_size(cx, &id, heartbeat.instance.as_deref())?;
        let owned = heartbeat.owned.as_ref().map(partitions);
        let identity = self.identify(&heartbeat, owned.as_ref())?;
        let former = self.former(&identity);
        let profile = profile(&heartbeat, &former);
        let update = MemberUpdate { identity, id: Rc::clone(&id), former, profile, owned };
        let advanced = self.advance(cx, update)?;
        self.resolve_if_due(cx, &heartbeat);
        if let Err(error) = advanced.aimed {
            return Ok(Answer::Heartbeat(Err(error)));
        }
        let current = &self.members[&id].current;
        let told_all = heartbeat.epoch == 0
            || (heartbeat.rebalance_timeout_ms != -1
                && (heartbeat.topics.is_some() || heartbeat.pattern.is_some())
                && heartbeat.owned.is_some());
        let tell = told_all || !same_partitions(&advanced.had, &current.assigned);
        Ok(Answer::Heartbeat(Ok(HeartbeatOutcome {
            member: heartbeat.member,
            epoch: current.epoch,
            interval_ms: cx.timings().heartbeat_interval_ms,
            assignment: tell.then(|| self::owned(&current.assigned)),
        })))
    }

    /// Whether the caller may be in the group: it is a member, takes the place of one that had its
    /// instance id, or there is room for one more.
    pub(super) fn check_size(
        &self,
        cx: &GroupCx<'_>,
        id: &str,
        instance: Option<&str>,
    ) -> Result<(), GroupError> {
        let max = cx.settings.consumer.members_max;
        let known = self.members.contains_key(id)
            || instance.is_some_and(|instance| self.instances.contains_key(instance));
        match known || self.members.len() < max {
            true => Ok(()),
            false => Err(GroupError::Full { key: "group.consumer.max.size", max }),
        }
    }

    /// Whether neither the caller nor the group has anything to say, as with most heartbeats: nothing
    /// would come of looking at more than this.
    fn has_nothing_new(&self, cx: &GroupCx<'_>, heartbeat: &ConsumerHeartbeat) -> bool {
        let Some(Member { profile, current, .. }) = self.members.get(&*heartbeat.member) else {
            return false;
        };
        let is_silent = heartbeat.rebalance_timeout_ms == -1
            && heartbeat.rack.is_none()
            && heartbeat.topics.is_none()
            && heartbeat.pattern.is_none()
            && heartbeat.assignor.is_none()
            && heartbeat.owned.is_none();
        let is_as_before = heartbeat.instance.as_deref() == profile.instance.as_deref()
            && heartbeat.client_id == profile.client_id
            && heartbeat.client_host == profile.client_host
            && profile.classic_member.is_none();
        let is_at_rest = self.epoch == self.target_epoch
            && self.seen_version == Some(cx.topics.version())
            && current.phase == Phase::Stable
            && current.epoch == self.target_epoch;
        is_silent && is_as_before && is_at_rest && heartbeat.epoch == current.epoch
    }

    /// What the caller has said about itself before.
    pub(super) fn former(&self, identity: &MemberIdentity) -> Profile {
        match identity {
            MemberIdentity::New => Profile::default(),
            MemberIdentity::Known(id) | MemberIdentity::InPlaceOf(id) => {
                self.members[id].profile.clone()
            }
        }
    }

    /// Takes what a member says, and takes a step of it towards what it is to have.
    pub(super) fn advance(
        &mut self,
        cx: &mut GroupCx<'_>,
        update: MemberUpdate,
    ) -> Result<Advanced, GroupError> {
        let MemberUpdate { identity, id, former, profile, owned } = update;
        let anew = self.judge(&former, &profile)?;
        let changed = matches!(identity, MemberIdentity::New) || former != profile;
        if changed {
            match &identity {
                MemberIdentity::New => cx.memory.admit(profile.bytes())?,
                MemberIdentity::Known(_) | MemberIdentity::InPlaceOf(_) => {
                    cx.memory.admit_growth(profile.bytes().saturating_sub(former.bytes()))?;
                }
            }
            entries(&[self.member_record(cx.name, &id, &profile)], cx.settings.append_bytes_max)?;
        }
        // From here on nothing is refused.
        self.admit(cx, &identity, &id, &former, profile, changed);
        if self.epoch == 0 {
            self.epoch = 1;
            self.touch(Key::Group);
        }
        let version = cx.topics.version();
        let stale = self.seen_version != Some(version);
        if anew || (stale && self.hash_of(cx.topics) != self.metadata_hash) {
            self.bump(cx);
        }
        self.seen_version = Some(version);
        let aimed = self.aim(cx);
        let had = self.members[&id].current.assigned.clone();
        self.step(cx, &id, owned.as_ref(), anew);
        self.heard_of(cx, &id);
        Ok(Advanced { had, aimed })
    }

    fn identify(
        &self,
        heartbeat: &ConsumerHeartbeat,
        owned: Option<&Partitions>,
    ) -> Result<MemberIdentity, GroupError> {
        let joins = heartbeat.epoch == 0;
        let known = match &heartbeat.instance {
            None => match self.members.get_key_value(&*heartbeat.member) {
                None if joins => return Ok(MemberIdentity::New),
                None => return Err(GroupError::UnknownMember),
                Some((id, _)) => id,
            },
            Some(instance) => match self.instances.get(&**instance) {
                None if joins => return Ok(MemberIdentity::New),
                None => return Err(GroupError::UnknownMember),
                Some(id) if **id == *heartbeat.member => id,
                Some(_) if !joins => return Err(GroupError::FencedInstance),
                // A classic member is not asked to leave first: it could not.
                Some(id)
                    if self.members[id].current.epoch != LEFT_FOR_A_WHILE
                        && self.members[id].profile.classic_member.is_none() =>
                {
                    return Err(GroupError::UnreleasedInstance);
                }
                Some(id) => return Ok(MemberIdentity::InPlaceOf(Rc::clone(id))),
            },
        };
        if !joins {
            self.check_epoch(known, heartbeat.epoch, owned)?;
        }
        Ok(MemberIdentity::Known(Rc::clone(known)))
    }

    /// A member may be one epoch behind: the answer that told it may have been lost.
    fn check_epoch(
        &self,
        id: &str,
        said: i32,
        owned: Option<&Partitions>,
    ) -> Result<(), GroupError> {
        let current = &self.members[id].current;
        let covered = |owned: &Partitions| {
            owned.iter().all(|(topic, ids)| {
                let had = current.assigned.get(topic);
                ids.iter().all(|id| had.is_some_and(|had| had.contains_key(id)))
            })
        };
        if said == current.epoch || said == current.previous_epoch && owned.is_some_and(covered) {
            return Ok(());
        }
        Err(GroupError::FencedMemberEpoch { said, known: current.epoch })
    }

    /// Puts the caller's profile in its place.
    fn admit(
        &mut self,
        cx: &GroupCx<'_>,
        identity: &MemberIdentity,
        id: &Rc<str>,
        former: &Profile,
        profile: Profile,
        changed: bool,
    ) {
        self.subscribe(&profile);
        match identity {
            MemberIdentity::New => {
                self.members.insert(Rc::clone(id), Member::new(cx.memory, profile));
            }
            MemberIdentity::Known(id) => {
                self.unsubscribe(former);
                let member = self.members.get_mut(id).expect("it is known");
                if profile.classic_member.is_none() {
                    (member.join_by, member.sync_by) = (None, None);
                }
                member.profile = profile;
            }
            MemberIdentity::InPlaceOf(old) => {
                let current = self.members[old].current.clone();
                let target = self.targets.get(old).cloned();
                self.remove(old);
                self.touch(Key::Member(Rc::clone(id)));
                self.members.insert(Rc::clone(id), Member::new(cx.memory, profile));
                if let Some(target) = target {
                    self.targets.insert(Rc::clone(id), target);
                    self.touch(Key::TargetOf(Rc::clone(id)));
                }
                self.set_current(id, current);
            }
        }
        self.forget_if_unused(&former.pattern);
        if let Some(instance) = &self.members[id].profile.instance {
            self.instances.insert(Rc::clone(instance), Rc::clone(id));
        }
        if changed {
            self.touch(Key::Member(Rc::clone(id)));
        }
        self.weigh(id);
    }

    /// A step towards the target.
    fn step(
        &mut self,
        cx: &mut GroupCx<'_>,
        id: &Rc<str>,
        owned: Option<&Partitions>,
        subscribed_anew: bool,
    ) {
        let member = &self.members[id];
        let hands_over_early = cx.settings.planted(PlantedBug::EarlyHandover);
        let next = Step {
            owned,
            target: self.targets.get(id),
            target_epoch: self.target_epoch,
            subscribed_anew,
            reads: &|topic| self.covers(&member.profile, cx.topics, topic),
            is_held: &|topic, partition| {
                !hands_over_early && self.holders.contains_key(&(topic, partition))
            },
        }
        .of(&member.current);
        let Some(next) = next else { return };
        let revokes = next.phase == Phase::Unrevoked;
        let until = revokes.then(|| cx.arm(member.profile.rebalance_timeout()));
        self.set_current(id, next);
        self.members.get_mut(id).expect("it is a member").revoke_by = until;
        self.weigh(id);
    }

    pub(super) fn heard_of(&mut self, cx: &mut GroupCx<'_>, id: &str) {
        let timings = cx.timings();
        if let Some(member) = self.members.get_mut(id) {
            member.silent_at = Some(cx.arm(member.profile.session_timeout(timings)));
        }
    }
}

/// What the caller says about itself now.
fn profile(heartbeat: &ConsumerHeartbeat, former: &Profile) -> Profile {
    let topics = heartbeat.topics.as_ref().map(|topics| {
        let mut topics: Vec<Rc<str>> = topics.iter().map(|topic| Rc::from(&**topic)).collect();
        topics.sort();
        topics.dedup();
        topics
    });
    Profile {
        instance: heartbeat.instance.as_deref().map(Rc::from).or_else(|| former.instance.clone()),
        rack: heartbeat.rack.clone().or_else(|| former.rack.clone()),
        client_id: heartbeat.client_id.clone(),
        client_host: heartbeat.client_host.clone(),
        topics: topics.unwrap_or_else(|| former.topics.clone()),
        pattern: heartbeat.pattern.as_deref().map_or_else(|| Rc::clone(&former.pattern), Rc::from),
        rebalance_timeout_ms: match heartbeat.rebalance_timeout_ms {
            -1 => former.rebalance_timeout_ms,
            ms => ms,
        },
        assignor: heartbeat.assignor.clone().or_else(|| former.assignor.clone()),
        classic_member: None,
    }
}

fn partitions(owned: &OwnedPartitions) -> Partitions {
    let mut all = Partitions::new();
    for (topic, ids) in owned {
        all.entry(*topic).or_default().extend(ids);
    }
    all
}

/// As it is told.
pub(super) fn owned(held: &PartitionEpochs) -> OwnedPartitions {
    held.iter().map(|(topic, partitions)| (*topic, partitions.keys().copied().collect())).collect()
}

/// Epoch of a static member that has left for a while.
pub(super) const LEFT_FOR_A_WHILE: i32 = -2;
