//! ConsumerGroupHeartbeat: a member joins, reports changes and the partitions that it owns, and
//! receives its assignment.

use std::rc::Rc;
use std::sync::Arc;

use wire::plant::PlantedBug;
use wire::primitives::Uuid;

use super::member::{MEMBER_BYTES, Member, PartitionEpochs, Phase, Profile, same_partitions};
use super::reconcile::Step;
use super::{Consumer, GroupCx, Key};
use crate::group::assign::{Assignor, Partitions};
use crate::group::cause::RebalanceCause;
use crate::group::commit::check_name;
use crate::group::migration::PendingTombstones;
use crate::group::out::{Response, entries};
use crate::group::{CurrentTime, GroupError, GroupSettings, Shard, Ticket};

/// Partitions by topic id.
pub type OwnedPartitions = Vec<(Uuid, Vec<i32>)>;

/// A ConsumerGroupHeartbeat request. `None` means "unchanged since the last heartbeat".
#[derive(Clone, Debug, Default)]
pub struct ConsumerHeartbeat {
    pub group: String,
    /// The member id. A joining member also sends one.
    pub member: String,
    /// The member epoch: 0 to join, −1 to leave, −2 for a static member to leave temporarily.
    pub epoch: i32,
    /// The group instance id, for a static member.
    pub instance: Option<String>,
    pub rack: Option<String>,
    /// −1 means unchanged.
    pub rebalance_timeout_ms: i32,
    /// The subscribed topic names.
    pub topics: Option<Vec<String>>,
    /// A regular expression for further subscribed topics; empty for none.
    pub pattern: Option<String>,
    /// Whether `pattern` does not compile. The host finds that out, because it can take long.
    pub has_invalid_pattern: bool,
    /// The member's preferred server-side assignor.
    pub assignor: Option<String>,
    /// The partitions that the member owns now.
    pub owned: Option<OwnedPartitions>,
    pub client_id: String,
    pub client_host: String,
    /// The name of the client's principal.
    pub user: String,
    /// The groups that the user's token names, sorted.
    pub user_groups: Option<Arc<[String]>>,
    /// A hash of `user_groups`; 0 if there are none.
    pub user_groups_fingerprint: u64,
}

/// A successful ConsumerGroupHeartbeat response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeartbeatOutcome {
    pub member: String,
    /// The member's current epoch.
    pub epoch: i32,
    /// The time until the next heartbeat, in milliseconds.
    pub interval_ms: i32,
    /// The member's assignment; `None` if unchanged.
    pub assignment: Option<OwnedPartitions>,
}

/// How the sender of a request relates to the group's members.
pub(super) enum MemberIdentity {
    /// The sender is not a member yet.
    New,
    Known(Rc<str>),
    /// A static member with a new member id. Holds the old id, which it replaces.
    InPlaceOf(Rc<str>),
}

/// The content of a heartbeat or a JoinGroup request, independent of the protocol.
pub(super) struct MemberUpdate {
    pub(super) identity: MemberIdentity,
    pub(super) id: Rc<str>,
    pub(super) has_invalid_pattern: bool,
    /// The member's previous metadata and subscription; the defaults for a new member.
    pub(super) former: Profile,
    pub(super) profile: Profile,
    pub(super) owned: Option<Partitions>,
}

/// The result of moving a member towards its target.
pub(super) struct Advanced {
    /// The member's assignment before the update.
    had: PartitionEpochs,
    /// An error if a new target assignment was due but could not be stored.
    pub(super) aimed: Result<(), GroupError>,
}

impl Shard {
    /// Handles a ConsumerGroupHeartbeat request.
    pub fn consumer_heartbeat(
        &mut self,
        now: CurrentTime,
        ticket: Ticket,
        heartbeat: ConsumerHeartbeat,
    ) {
        if let Err(error) = self.try_heartbeat(now, ticket, heartbeat) {
            self.out.respond(ticket, Response::Heartbeat(Err(error)));
        }
    }

    fn try_heartbeat(
        &mut self,
        now: CurrentTime,
        ticket: Ticket,
        heartbeat: ConsumerHeartbeat,
    ) -> Result<(), GroupError> {
        check(&heartbeat, &self.settings)?;
        let name = heartbeat.group.clone();
        let joins = heartbeat.epoch == 0;
        let found = self.groups.get(&*name);
        if found.is_some_and(|group| group.kind.is_some()) {
            return Err(GroupError::NotConsumer);
        }
        let known = found.is_some_and(|group| group.consumer.is_some());
        if !known {
            match found {
                None if !joins => return Err(GroupError::NotFound),
                Some(_) if !joins => return Err(GroupError::NotConsumer),
                _ => self.memory.admit(MEMBER_BYTES + name.len())?,
            }
            self.obtain(&name);
        }
        let handled = self.with_group(now, &name, |group, cx| {
            let consumer = match &mut group.consumer {
                Some(consumer) => consumer,
                // Convert the group to a consumer group: always if it is empty, otherwise if an
                // upgrade is allowed.
                None => {
                    let consumer = group.upgraded(cx)?;
                    group.consumer.insert(Box::new(consumer))
                }
            };
            let handled = match heartbeat.epoch {
                ..0 => consumer.leave(&heartbeat),
                _ => consumer.heartbeat(cx, heartbeat),
            };
            match handled {
                Ok(response) => {
                    if let Some(mut classic) = group.classic.take() {
                        // The classic group's members stay in the upgraded group, and keep using the classic
                        // protocol.
                        classic.dismiss_all(cx.out, GroupError::Rebalancing);
                    }
                    group.pending_tombstones = PendingTombstones::default();
                    group.finish(cx, Some((ticket, response)));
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
        handled.expect("there is the group now")
    }
}

/// Validates the request on its own, without the group's state.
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
    ) -> Result<Response, GroupError> {
        if self.has_nothing_new(cx, &heartbeat) {
            self.resolve_if_due(cx, &heartbeat);
            self.renew_session(cx, &heartbeat.member);
            return Ok(Response::Heartbeat(Ok(HeartbeatOutcome {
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
        let has_invalid_pattern = heartbeat.has_invalid_pattern;
        let update = MemberUpdate {
            identity,
            id: Rc::clone(&id),
            has_invalid_pattern,
            former,
            profile,
            owned,
        };
        let advanced = self.advance(cx, update)?;
        self.resolve_if_due(cx, &heartbeat);
        if let Err(error) = advanced.aimed {
            return Ok(Response::Heartbeat(Err(error)));
        }
        let current = &self.members[&id].current;
        let is_full_request = heartbeat.epoch == 0
            || (heartbeat.rebalance_timeout_ms != -1
                && (heartbeat.topics.is_some() || heartbeat.pattern.is_some())
                && heartbeat.owned.is_some());
        let sends_assignment =
            is_full_request || !same_partitions(&advanced.had, &current.assigned);
        Ok(Response::Heartbeat(Ok(HeartbeatOutcome {
            member: heartbeat.member,
            epoch: current.epoch,
            interval_ms: cx.timings().heartbeat_interval_ms,
            assignment: sends_assignment.then(|| self::owned(&current.assigned)),
        })))
    }

    /// Checks `group.consumer.max.size`. Existing members, and static members that replace one,
    /// always pass.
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

    /// Whether neither the member nor the group has changed. That is true of most heartbeats, which
    /// can skip all further work.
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

    /// The member's metadata and subscription before this request.
    pub(super) fn former(&self, identity: &MemberIdentity) -> Profile {
        match identity {
            MemberIdentity::New => Profile::default(),
            MemberIdentity::Known(id) | MemberIdentity::InPlaceOf(id) => {
                self.members[id].profile.clone()
            }
        }
    }

    /// Applies a member's update, then moves the member one step towards its target assignment.
    pub(super) fn advance(
        &mut self,
        cx: &mut GroupCx<'_>,
        update: MemberUpdate,
    ) -> Result<Advanced, GroupError> {
        let MemberUpdate { identity, id, has_invalid_pattern, former, profile, owned } = update;
        let anew = self.judge(&former, &profile, has_invalid_pattern)?;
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
        // Counting the votes visits every member, so it is done only if it decides.
        let assignor_before =
            (!anew && former.assignor != profile.assignor).then(|| self.assignor_in_use(cx));
        // All checks have passed: the request is not rejected after this point.
        self.admit(cx, &identity, &id, &former, profile, changed);
        let reassigns = anew || assignor_before.is_some_and(|it| it != self.assignor_in_use(cx));
        if self.epoch == 0 {
            self.epoch = 1;
            self.touch(Key::Group);
        }
        let version = cx.topics.version();
        let stale = self.seen_version != Some(version);
        if reassigns || (stale && self.hash_of(cx.topics) != self.metadata_hash) {
            let cause = match (reassigns, &identity) {
                (false, _) => RebalanceCause::TopicsChanged,
                (true, MemberIdentity::New) => RebalanceCause::Joined,
                (true, _) => RebalanceCause::MemberChanged,
            };
            self.bump(cx, cause);
        }
        self.seen_version = Some(version);
        let aimed = self.aim(cx);
        let had = self.members[&id].current.assigned.clone();
        self.step(cx, &id, owned.as_ref(), anew);
        self.renew_session(cx, &id);
        Ok(Advanced { had, aimed })
    }

    fn identify(
        &self,
        heartbeat: &ConsumerHeartbeat,
        owned: Option<&Partitions>,
    ) -> Result<MemberIdentity, GroupError> {
        let joins = heartbeat.epoch == 0;
        let member = self.members.get_key_value(&*heartbeat.member).map(|(id, _)| id);
        let known = match &heartbeat.instance {
            None => match member {
                None if joins => return Ok(MemberIdentity::New),
                None => return Err(GroupError::UnknownMember),
                Some(id) => id,
            },
            Some(instance) => match self.instances.get(&**instance) {
                // A member that joins again may bring a new instance id.
                None if joins => match member {
                    None => return Ok(MemberIdentity::New),
                    Some(id) => id,
                },
                None => return Err(GroupError::UnknownMember),
                Some(id) if **id == *heartbeat.member => id,
                Some(_) if !joins => return Err(GroupError::FencedInstance),
                // A member cannot take another's place, because it would lose track of its own partitions.
                Some(_) if member.is_some() => return Err(GroupError::UnreleasedInstance),
                // A classic member cannot leave temporarily, so it may be replaced without having
                // left.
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

    /// Accepts the member's previous epoch too, because the response with the new epoch may have
    /// been lost.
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

    /// Adds the member, updates its profile, or replaces its old member id, depending on
    /// `identity`.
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
                self.release_instance(id, former);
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

    /// Runs one reconciliation step for the member towards its target assignment.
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
        if cfg!(debug_assertions) && !hands_over_early {
            self.check_step(id, &member.current, &next);
        }
        let revokes = next.phase == Phase::Unrevoked;
        let until = revokes.then(|| cx.arm(member.profile.rebalance_timeout()));
        self.set_current(id, next);
        self.members.get_mut(id).expect("it is a member").revoke_by = until;
        self.weigh(id);
    }

    pub(super) fn renew_session(&mut self, cx: &mut GroupCx<'_>, id: &str) {
        let timings = cx.timings();
        if let Some(member) = self.members.get_mut(id) {
            member.silent_at = Some(cx.arm(member.profile.session_timeout(timings)));
        }
    }
}

/// The member's new profile: the heartbeat's fields, with the unchanged ones taken from `former`.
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

/// Converts an assignment to the form used in responses.
pub(super) fn owned(held: &PartitionEpochs) -> OwnedPartitions {
    held.iter().map(|(topic, partitions)| (*topic, partitions.keys().copied().collect())).collect()
}

/// The member epoch of a static member that has left temporarily.
pub(super) const LEFT_FOR_A_WHILE: i32 = -2;
