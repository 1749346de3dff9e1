//! JoinGroup: new members, and members that rejoin.

use std::rc::Rc;
use std::time::Duration;

use super::member::{Join, MEMBER_BYTES, Member, Protocols};
use super::{AfterStore, Caller, Classic, State};
use crate::group::cause::RebalanceCause;
use crate::group::commit::check_name;
use crate::group::out::Response;
use crate::group::{CurrentTime, GroupCx, GroupError, MigrationPolicy, Shard, Ticket};
use crate::memory::Charge;

/// A JoinGroup request: a client wants to be a member of the next generation.
#[derive(Clone, Debug, Default)]
pub struct JoinRequest {
    pub group: String,
    /// The member id; empty for a new member.
    pub member: String,
    /// A newly generated member id, used if the member is new.
    pub fresh: String,
    /// The group instance id, for a static member.
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout_ms: i32,
    /// If negative, the session timeout is used instead.
    pub rebalance_timeout_ms: i32,
    /// For example `consumer`.
    pub protocol_type: String,
    /// The supported protocols in order of preference, each with the member's metadata.
    pub protocols: Vec<(String, Vec<u8>)>,
    /// The client understands `MEMBER_ID_REQUIRED` and rejoins with the given id (from version 4).
    pub knows_member_id_required: bool,
    /// The client understands that a leader may be instructed to skip the assignment (from version 9).
    pub knows_skip_assignment: bool,
}

/// A successful JoinGroup response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinedGroup {
    pub generation: i32,
    /// For example `consumer`.
    pub protocol_type: String,
    /// The protocol selected for this generation.
    pub protocol: String,
    /// The member id of the group leader.
    pub leader: String,
    /// The leader must not compute an assignment.
    pub skip_assignment: bool,
    /// The id of the member that joined.
    pub member: String,
    /// All members of the group. Sent only to the leader.
    pub members: Vec<JoinedMember>,
}

/// A member as listed in the leader's JoinGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    pub member: String,
    /// The group instance id, for a static member.
    pub instance: Option<String>,
    /// The member's metadata for the selected protocol.
    pub metadata: Vec<u8>,
}

impl Shard {
    /// Handles JoinGroup. The response is sent when the join phase of the rebalance is complete.
    pub fn join(&mut self, now: CurrentTime, ticket: Ticket, request: JoinRequest) {
        let member = request.member.clone();
        if let Err(error) = self.try_join(now, ticket, request) {
            // If the group is full, clear the member id so that the client does not retry with it.
            let is_full = matches!(error, GroupError::Full { .. });
            let member = if is_full { String::new() } else { member };
            self.out.respond(ticket, Response::Joined(Err((error, member))));
        }
    }

    fn try_join(
        &mut self,
        now: CurrentTime,
        ticket: Ticket,
        request: JoinRequest,
    ) -> Result<(), GroupError> {
        self.check_join(&request)?;
        let found = self.groups.get(&*request.group);
        if found.is_some_and(|group| group.rejects_classic()) {
            return Err(GroupError::InconsistentProtocol);
        }
        let known = found.is_some_and(|group| group.classic.is_some());
        if !known {
            // A consumer group admits the client as a classic member, unless protocol migration is
            // disabled.
            if found.is_some_and(|group| group.has_members()) {
                if self.settings.consumer.migration == MigrationPolicy::Disabled {
                    return Err(GroupError::InconsistentProtocol);
                }
                self.join_consumer(now, ticket, &request);
                return Ok(());
            }
            if !request.member.is_empty() {
                return Err(GroupError::UnknownMember);
            }
            if request.protocol_type.is_empty() || request.protocols.is_empty() {
                return Err(GroupError::InconsistentProtocol);
            }
        }
        self.check_room(&request)?;
        if found.is_some_and(|group| group.kind.is_some()) {
            return self.end_kind(ticket, request);
        }
        let group = request.group.clone();
        self.obtain(&group).classic.get_or_insert_with(|| Classic::new(now.wall_ms));
        let joined = self.with_group(now, &group, |group, cx| {
            group.end_consumer(cx);
            let classic = group.classic.as_mut().expect("there is one now");
            classic.join(cx, ticket, request, !known)
        });
        joined.expect("there is the group now")
    }

    fn join_consumer(&mut self, now: CurrentTime, ticket: Ticket, request: &JoinRequest) {
        let joined = self.with_group(now, &request.group, |group, cx| {
            let consumer =
                group.consumer.as_mut().expect("it has members, and they are not classic");
            let response = consumer.join_as_classic_member(cx, request);
            let response =
                response.unwrap_or_else(|error| Response::Joined(Err((error, String::new()))));
            group.finish(cx, Some((ticket, response)));
        });
        joined.expect("there is the group");
    }

    fn check_join(&self, request: &JoinRequest) -> Result<(), GroupError> {
        if request.group.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        let names = [&request.group, &request.client_id, &request.protocol_type];
        let names = names.into_iter().chain(&request.instance);
        names
            .chain(request.protocols.iter().map(|(name, _)| name))
            .try_for_each(|name| check_name(name))?;
        let (min_ms, max_ms) =
            (self.settings.session_timeout_ms_min, self.settings.session_timeout_ms_max);
        let requested_ms = request.session_timeout_ms;
        if !(min_ms..=max_ms).contains(&requested_ms) {
            return Err(GroupError::InvalidSessionTimeout { requested_ms, min_ms, max_ms });
        }
        Ok(())
    }

    /// Checks that the coordinator's memory limit has room for the member, with the metadata in this request.
    fn check_room(&self, request: &JoinRequest) -> Result<(), GroupError> {
        let metadata_bytes: usize =
            request.protocols.iter().map(|(_, metadata)| metadata.len()).sum();
        let classic = self.groups.get(&*request.group).and_then(|group| group.classic.as_ref());
        let room = match classic.and_then(|classic| classic.previous_metadata_bytes(request)) {
            Some(before) => self.memory.admit_growth(metadata_bytes.saturating_sub(before)),
            None => self.memory.admit(MEMBER_BYTES + request.group.len() + metadata_bytes),
        };
        Ok(room?)
    }
}

impl Classic {
    fn join(
        &mut self,
        cx: &mut GroupCx<'_>,
        ticket: Ticket,
        request: JoinRequest,
        first: bool,
    ) -> Result<(), GroupError> {
        if !self.has_room(cx, &request.member) {
            let member = self.members.get_key_value(&*request.member);
            if let Some((id, _)) = member {
                let id = Rc::clone(id);
                self.drop_members(cx, &[id], RebalanceCause::TooLarge);
            }
            self.reserved.remove(&*request.member);
            return Err(GroupError::Full { key: "group.max.size", max: cx.settings.members_max });
        }
        let sent = request.protocols.iter();
        let protocols = sent.map(|(name, metadata)| (Rc::from(&**name), metadata.clone()));
        let protocols = Protocols::new(protocols);
        if !self.goes_with(&request.protocol_type, &protocols) {
            return Err(GroupError::InconsistentProtocol);
        }
        if !request.member.is_empty() {
            return self.join_again(cx, ticket, request, protocols);
        }
        let held = request.instance.as_deref().and_then(|name| self.instances.get(name)).cloned();
        if let Some(old) = held {
            self.replace(cx, ticket, &old, request, protocols);
        } else if request.instance.is_none() && request.knows_member_id_required {
            self.reserve(cx, ticket, request, first);
        } else {
            if first {
                self.store_first(cx, None);
            }
            let id = Rc::from(&*request.fresh);
            self.add(cx, ticket, id, request, protocols);
        }
        Ok(())
    }

    /// The size of the caller's previous protocol metadata, if it is already a member or replaces a
    /// static member.
    fn previous_metadata_bytes(&self, request: &JoinRequest) -> Option<usize> {
        let former = request.instance.as_deref().and_then(|name| self.instances.get(name));
        let member = self.members.get(former.map_or(&*request.member, |id| &**id))?;
        Some(member.protocols.iter().map(|(_, metadata)| metadata.len()).sum())
    }

    /// Whether `group.max.size` allows this member to join or rejoin. During a rebalance only
    /// members that have rejoined count, so a group that is too large drops those that join last.
    fn has_room(&self, cx: &GroupCx<'_>, member: &str) -> bool {
        let max = cx.settings.members_max;
        match self.state {
            State::Empty => true,
            State::Preparing { .. } => {
                let waits = self.members.get(member).is_some_and(|member| member.join.is_some());
                waits || self.joining < max
            }
            _ => self.members.contains_key(member) || self.members.len() < max,
        }
    }

    /// Reserves a member id and responds with `MemberIdRequired`, so that the client rejoins with
    /// it.
    fn reserve(&mut self, cx: &mut GroupCx<'_>, ticket: Ticket, request: JoinRequest, first: bool) {
        let until = cx.arm(millis(request.session_timeout_ms));
        let id: Rc<str> = Rc::from(&*request.fresh);
        let charge = Charge::new(cx.memory, RESERVED_BYTES + id.len());
        self.reserved.insert(id, (until, charge));
        let required = Response::Joined(Err((GroupError::MemberIdRequired, request.fresh)));
        match first {
            true => self.store_first(cx, Some((ticket, required))),
            false => cx.out.respond(ticket, required),
        }
    }

    /// Handles a JoinGroup request that carries a member id.
    fn join_again(
        &mut self,
        cx: &mut GroupCx<'_>,
        ticket: Ticket,
        request: JoinRequest,
        protocols: Protocols,
    ) -> Result<(), GroupError> {
        if let Some((id, _)) = self.reserved.get_key_value(&*request.member) {
            if request.instance.is_some() {
                // Static members never get `MEMBER_ID_REQUIRED`, so this cannot be an id that was reserved
                // for one.
                return Err(GroupError::UnknownMember);
            }
            let id = Rc::clone(id);
            self.reserved.remove(&id);
            self.add(cx, ticket, id, request, protocols);
            return Ok(());
        }
        let caller = Caller { member: &request.member, instance: request.instance.as_deref() };
        let id = self.check_caller(caller)?;
        let same = self.members[&id].protocols == protocols;
        let stands = match self.state {
            State::Empty => return Err(GroupError::UnknownMember),
            State::Preparing { .. } => false,
            State::Completing { .. } => same,
            // The leader rejoins when it sees a change, so its join always starts a rebalance.
            State::Stable { .. } => same && !self.is_leader(&id),
        };
        if stands {
            // The previous response may have been lost, so send it again.
            let mut joined = self.joined(&id);
            if self.is_stable() {
                joined.members.clear();
            }
            cx.out.respond(ticket, Response::Joined(Ok(joined)));
            self.renew(cx, &id);
            return Ok(());
        }
        self.update(&id, &request, protocols);
        self.park(cx, &id, ticket);
        self.rebalance_or_complete(cx, RebalanceCause::Rejoined);
        Ok(())
    }

    fn add(
        &mut self,
        cx: &mut GroupCx<'_>,
        ticket: Ticket,
        id: Rc<str>,
        request: JoinRequest,
        protocols: Protocols,
    ) {
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type.clone());
        }
        self.add_support(&protocols);
        let instance: Option<Rc<str>> = request.instance.as_deref().map(Rc::from);
        if let Some(name) = &instance {
            self.instances.insert(Rc::clone(name), Rc::clone(&id));
        }
        let timeouts = timeouts(&request);
        let client = (request.client_id, request.client_host);
        let mut member = Member::new(cx.memory, instance, client, timeouts, protocols);
        member.is_new = true;
        self.members.insert(Rc::clone(&id), member);
        self.leader.get_or_insert_with(|| Rc::clone(&id));
        if let State::Preparing { newcomers: Some(newcomers), .. } = &mut self.state {
            newcomers.came = true;
        }
        self.park(cx, &id, ticket);
        // The client may never learn its id and so never heartbeat: the member needs its own
        // deadline.
        let member = self.members.get_mut(&id).expect("added just now");
        member.silent_at = Some(cx.arm(NEW_MEMBER_JOIN_TIMEOUT));
        self.rebalance_or_complete(cx, RebalanceCause::Joined);
    }

    /// A static member has restarted: its new member id replaces the old one.
    fn replace(
        &mut self,
        cx: &mut GroupCx<'_>,
        ticket: Ticket,
        old: &Rc<str>,
        request: JoinRequest,
        protocols: Protocols,
    ) {
        let id: Rc<str> = Rc::from(&*request.fresh);
        let former_leader = self.leader.clone();
        let mut member = self.members.remove(old).expect("an instance names a member");
        let fenced = GroupError::FencedInstance;
        if let Some(join) = member.join.take() {
            self.joining -= 1;
            cx.out.respond(join.ticket, Response::Joined(Err((fenced, old.to_string()))));
        }
        if let Some(ticket) = member.sync.take() {
            cx.out.respond(ticket, Response::Synced(Err(fenced)));
        }
        if let Some(name) = &member.instance {
            self.instances.insert(Rc::clone(name), Rc::clone(&id));
        }
        if self.is_leader(old) {
            self.leader = Some(Rc::clone(&id));
        }
        // The member is not new: its instance id already identifies it as a member.
        member.is_new = false;
        member.client_id.clone_from(&request.client_id);
        member.client_host.clone_from(&request.client_host);
        self.members.insert(Rc::clone(&id), member);
        self.update(&id, &request, protocols);
        if self.is_stable() && self.elected() == self.protocol {
            // The selected protocol is unchanged, so no rebalance is needed.
            let mut joined = self.joined(&id);
            if request.knows_skip_assignment {
                joined.skip_assignment = self.is_leader(&id);
            } else {
                joined.members.clear();
                joined.leader = former_leader.map_or_else(String::new, |id| id.to_string());
            }
            self.renew(cx, &id);
            self.store(cx, AfterStore::Replaced { ticket, joined });
            return;
        }
        self.park(cx, &id, ticket);
        self.renew(cx, &id);
        self.rebalance_or_complete(cx, RebalanceCause::Rejoined);
    }

    /// Updates a member's protocols and timeouts from its JoinGroup request.
    fn update(&mut self, id: &str, request: &JoinRequest, protocols: Protocols) {
        let member = self.members.get_mut(id).expect("only members are updated");
        let former = std::mem::replace(&mut member.protocols, protocols);
        (member.session_timeout, member.rebalance_timeout) = timeouts(request);
        member.weigh();
        let protocols = member.protocols.clone();
        self.remove_support(&former);
        self.add_support(&protocols);
    }

    /// Parks a member's JoinGroup request until the join phase ends. An earlier parked request of
    /// the same member gets an error, because the client has abandoned it.
    pub(super) fn park(&mut self, cx: &mut GroupCx<'_>, id: &Rc<str>, ticket: Ticket) {
        let member = self.members.get_mut(id).expect("only members wait");
        match member.join.replace(Join { ticket }) {
            None => self.joining += 1,
            Some(former) => {
                let given_up = Err((GroupError::Rebalancing, id.to_string()));
                cx.out.respond(former.ticket, Response::Joined(given_up));
            }
        }
        if !member.is_new {
            member.silent_at = None;
        }
    }

    /// Builds the JoinGroup response for a member in the current generation.
    pub(super) fn joined(&self, id: &str) -> JoinedGroup {
        let leads = self.is_leader(id);
        JoinedGroup {
            generation: self.generation,
            protocol_type: self.protocol_type().to_owned(),
            protocol: self.protocol.as_deref().unwrap_or("").to_owned(),
            leader: self.leader.as_deref().unwrap_or("").to_owned(),
            skip_assignment: false,
            member: id.to_owned(),
            members: if leads { self.roll() } else { Vec::new() },
        }
    }

    /// Lists all members with their metadata for the selected protocol.
    fn roll(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol.as_deref().unwrap_or("");
        let members = self.members.iter().map(|(id, member)| JoinedMember {
            member: id.to_string(),
            instance: member.instance.as_deref().map(str::to_owned),
            metadata: member.protocols.metadata(protocol).to_vec(),
        });
        members.collect()
    }
}

/// Session and rebalance timeout.
pub(in crate::group) fn timeouts(request: &JoinRequest) -> (Duration, Duration) {
    let session = millis(request.session_timeout_ms);
    match request.rebalance_timeout_ms {
        ms @ 0.. => (session, millis(ms)),
        _ => (session, session),
    }
}

fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// How long a new member's first JoinGroup may wait. Longer than a client waits for the response.
const NEW_MEMBER_JOIN_TIMEOUT: Duration = Duration::from_mins(5);
/// Memory overhead of a reserved member id, in addition to its length.
const RESERVED_BYTES: usize = 160;
