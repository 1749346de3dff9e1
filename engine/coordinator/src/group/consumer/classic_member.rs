//! Classic members: members of a consumer group that speak the classic protocol.
//!
//! A classic member's JoinGroup gets an immediate response: the generation is its member epoch,
//! there is no leader, and SyncGroup returns the broker's assignment. Its heartbeat returns
//! `Rebalancing` when it has a reconciliation step to take towards its target assignment. It takes
//! that step by rejoining with the partitions that it then owns. A member that does not rejoin or
//! sync within its rebalance timeout is fenced.

use std::rc::Rc;

use wire::subscription::{CONSUMER, PartitionsByTopic, Subscription, write_assignment};

use super::heartbeat::MemberIdentity;
use super::member::{ClassicMember, Phase, Profile};
use super::{Consumer, GroupCx, MemberUpdate};
use crate::group::assign::Partitions;
use crate::group::cause::RebalanceCause;
use crate::group::classic::{Caller, Protocols, timeouts};
use crate::group::out::Response;
use crate::group::{
    GroupError, JoinRequest, JoinedGroup, LeavingMember, SyncRequest, SyncedAssignment, TopicSource,
};

impl Consumer {
    /// Handles JoinGroup in a consumer group: admits a classic member, or advances its
    /// reconciliation.
    pub(in crate::group) fn join_as_classic_member(
        &mut self,
        cx: &mut GroupCx<'_>,
        request: &JoinRequest,
    ) -> Result<Response, GroupError> {
        let is_new = request.member.is_empty();
        let id: Rc<str> = Rc::from(if is_new { &*request.fresh } else { &*request.member });
        self.check_size(cx, &id, request.instance.as_deref())?;
        let sent = request.protocols.iter();
        let protocols = sent.map(|(name, metadata)| (Rc::from(&**name), metadata.clone()));
        let protocols = Protocols::new(protocols);
        if request.protocol_type != CONSUMER || !self.goes_with_classic_members(&protocols) {
            return Err(GroupError::InconsistentProtocol);
        }
        if is_new && request.instance.is_none() && request.knows_member_id_required {
            let required = (GroupError::MemberIdRequired, request.fresh.clone());
            return Ok(Response::Joined(Err(required)));
        }
        let identity = self.identify_classic_member(request, &id)?;
        let former = self.former(&identity);
        let metadata = protocols.first().map_or(&[][..], |(_, metadata)| metadata);
        let subscription = Subscription::read(metadata).ok_or(GroupError::MalformedSubscription)?;
        let owned = by_id(cx.topics, &subscription.owned);
        // A new member that already owns partitions was a member before, and does not know that
        // they have been reassigned. Kafka accepts such a member; we reject it.
        if matches!(identity, MemberIdentity::New) && !owned.is_empty() {
            return Err(GroupError::UnknownMember);
        }
        let joined = protocols.clone();
        let profile = profile(request, protocols, subscription, &former);
        let rebalance_timeout = profile.rebalance_timeout();
        let update = MemberUpdate {
            identity,
            id: Rc::clone(&id),
            has_invalid_pattern: false,
            former,
            profile,
            owned: Some(owned),
        };
        let advanced = self.advance(cx, update)?;
        let member = self.members.get_mut(&id).expect("it has just been admitted");
        member.join_by = None;
        member.sync_by = Some(cx.arm(rebalance_timeout));
        let response = match advanced.aimed {
            Ok(()) => Ok(JoinedGroup::classic_member(&id, member.current.epoch, &joined)),
            Err(error) => Err((error, id.to_string())),
        };
        Ok(Response::Joined(response))
    }

    /// Whether one of these protocols is supported by all classic members of the group.
    fn goes_with_classic_members(&self, protocols: &Protocols) -> bool {
        let shared = |name: &str| {
            let mut classic_members =
                self.members.values().filter_map(|it| it.profile.classic_member.as_ref());
            classic_members.all(|classic_member| {
                classic_member.protocols.iter().any(|(its, _)| **its == *name)
            })
        };
        protocols.iter().any(|(name, _)| shared(name))
    }

    fn identify_classic_member(
        &self,
        request: &JoinRequest,
        id: &Rc<str>,
    ) -> Result<MemberIdentity, GroupError> {
        let known = |id: &str| self.members.get_key_value(id).map(|(id, _)| Rc::clone(id));
        let Some(instance) = &request.instance else {
            return Ok(known(id).map_or(MemberIdentity::New, MemberIdentity::Known));
        };
        match self.instances.get(&**instance) {
            None if request.member.is_empty() => Ok(MemberIdentity::New),
            None => Err(GroupError::UnknownMember),
            Some(holder) if holder == id => Ok(MemberIdentity::Known(Rc::clone(holder))),
            Some(holder) if request.member.is_empty() => {
                Ok(MemberIdentity::InPlaceOf(Rc::clone(holder)))
            }
            Some(_) => Err(GroupError::FencedInstance),
        }
    }

    /// Handles SyncGroup in a consumer group: returns the classic member's current assignment.
    pub(in crate::group) fn sync_of_classic_member(
        &mut self,
        cx: &mut GroupCx<'_>,
        request: &SyncRequest,
    ) -> Result<Response, GroupError> {
        let caller = Caller { member: &request.member, instance: request.instance.as_deref() };
        let (id, classic_member) = self.check_classic_member(caller, request.generation)?;
        let chosen = classic_member.protocols.first();
        let (name, metadata) = chosen.map_or(("", &[][..]), |(name, metadata)| (&**name, metadata));
        let differs = |sent_value: &Option<String>, is: &str| {
            sent_value.as_deref().is_some_and(|it| it != is)
        };
        if differs(&request.protocol_type, CONSUMER) || differs(&request.protocol, name) {
            return Err(GroupError::InconsistentProtocol);
        }
        let current = &self.members[&id].current;
        // A member that is revoking partitions has already rejoined, and must receive the assignment that it
        // keeps. Any other member with an old epoch must rejoin first.
        if self.target_epoch > current.epoch && current.phase != Phase::Unrevoked {
            self.await_join(cx, &id);
            return Err(GroupError::Rebalancing);
        }
        let assigned = current.assigned.iter();
        let assigned = assigned.map(|(id, ids)| (*id, ids.keys().copied().collect()));
        let assignment = write_assignment(metadata, &by_name(cx.topics, assigned));
        let (protocol_type, protocol) = (CONSUMER.to_owned(), name.to_owned());
        self.members.get_mut(&id).expect("it was checked").sync_by = None;
        self.renew_session(cx, &id);
        Ok(Response::Synced(Ok(SyncedAssignment { protocol_type, protocol, assignment })))
    }

    /// Handles Heartbeat from a classic member of a consumer group.
    pub(in crate::group) fn beat_of_classic_member(
        &mut self,
        cx: &mut GroupCx<'_>,
        caller: Caller<'_>,
        generation: i32,
    ) -> Result<(), GroupError> {
        let (id, _) = self.check_classic_member(caller, generation)?;
        self.renew_session(cx, &id);
        let current = &self.members[&id].current;
        let has_step = match current.phase {
            _ if current.epoch < self.target_epoch => true,
            // Make the member rejoin so that the overdue target assignment is computed. Kafka waits for
            // another member's request to do that.
            _ if self.is_target_assignment_due(cx) => true,
            Phase::Unrevoked => true,
            Phase::Unreleased => !self.waits_for_others(&id),
            Phase::Stable | Phase::Unknown => false,
        };
        if has_step {
            self.await_join(cx, &id);
            return Err(GroupError::Rebalancing);
        }
        Ok(())
    }

    /// Handles LeaveGroup from classic members or administrators. It can remove members of either
    /// protocol.
    pub(in crate::group) fn leave_of(
        &mut self,
        leavers: &[LeavingMember],
    ) -> Vec<Result<(), GroupError>> {
        let leave = |leaver: &LeavingMember| {
            let id = match (&*leaver.member, leaver.instance.as_deref()) {
                ("", Some(name)) => {
                    self.instances.get(name).cloned().ok_or(GroupError::UnknownMember)?
                }
                (member, instance) => self.check_caller(Caller { member, instance })?,
            };
            self.fence(&[id], RebalanceCause::Left);
            Ok(())
        };
        leavers.iter().map(leave).collect()
    }

    fn check_classic_member(
        &self,
        caller: Caller<'_>,
        generation: i32,
    ) -> Result<(Rc<str>, Rc<ClassicMember>), GroupError> {
        let id = self.check_caller(caller)?;
        let member = &self.members[&id];
        let classic_member =
            member.profile.classic_member.as_ref().ok_or(GroupError::UnknownMember)?;
        match generation == member.current.epoch {
            true => Ok((id, Rc::clone(classic_member))),
            false => Err(GroupError::IllegalGeneration { requested: generation }),
        }
    }

    fn check_caller(&self, caller: Caller<'_>) -> Result<Rc<str>, GroupError> {
        caller.among(&self.members, &self.instances)
    }

    /// Starts the rebalance timeout of a member that has been instructed to rejoin.
    fn await_join(&mut self, cx: &mut GroupCx<'_>, id: &str) {
        let Some(member) = self.members.get_mut(id) else { return };
        if member.join_by.is_none() {
            member.join_by = Some(cx.arm(member.profile.rebalance_timeout()));
        }
    }

    /// Whether other members still own partitions of this member's target assignment.
    fn waits_for_others(&self, id: &str) -> bool {
        let current = &self.members[id].current;
        let has = |topic, partition: &i32| {
            current.assigned.get(topic).is_some_and(|had| had.contains_key(partition))
        };
        self.targets.get(id).into_iter().flatten().any(|(topic, partitions)| {
            let mut missing = partitions.iter().filter(|id| !has(topic, id));
            missing.any(|id| self.holders.contains_key(&(*topic, *id)))
        })
    }
}

fn profile(
    request: &JoinRequest,
    protocols: Protocols,
    subscription: Subscription,
    former: &Profile,
) -> Profile {
    let mut topics: Vec<Rc<str>> = subscription.topics.into_iter().map(Rc::from).collect();
    topics.sort();
    topics.dedup();
    let (_, rebalance_timeout) = timeouts(request);
    Profile {
        instance: request.instance.as_deref().map(Rc::from).or_else(|| former.instance.clone()),
        rack: subscription.rack.or_else(|| former.rack.clone()),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        topics,
        pattern: Rc::from(""),
        rebalance_timeout_ms: i32::try_from(rebalance_timeout.as_millis()).unwrap_or(i32::MAX),
        assignor: former.assignor.clone(),
        classic_member: Some(Rc::new(ClassicMember {
            session_timeout_ms: request.session_timeout_ms,
            protocols,
        })),
    }
}

/// Converts topic names to ids. Unknown topics and partitions are dropped.
pub(super) fn by_id(topics: &dyn TopicSource, partitions: &PartitionsByTopic) -> Partitions {
    let mut all = Partitions::new();
    for (name, ids) in partitions {
        if let Some((topic, count)) = topics.find(name).filter(|_| !ids.is_empty()) {
            let ids = ids.iter().copied().filter(|id| (0..count).contains(id));
            all.entry(topic).or_default().extend(ids);
        }
    }
    all
}

/// Converts topic ids to names. Deleted topics are dropped.
pub(super) fn by_name(
    topics: &dyn TopicSource,
    partitions: impl Iterator<Item = (wire::primitives::Uuid, Vec<i32>)>,
) -> PartitionsByTopic {
    partitions.filter_map(|(id, ids)| Some((topics.name(id)?.to_string(), ids))).collect()
}
