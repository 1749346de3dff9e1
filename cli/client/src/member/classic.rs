//! A member of a classic group: it joins, receives the leader's assignment, and sends heartbeats.
//!
//! Before it rejoins, the member revokes all its partitions. If it offers only
//! `cooperative-sticky`, it keeps reading and revokes only those that it was not assigned again.
//! Kafka's consumers do the same.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use lean::{SortedMap, SortedSet};
use wire::error_code::ErrorCode;
use wire::msg::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use wire::msg::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use wire::msg::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use wire::msg::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse};

use super::assign::{Candidate, Strategy};
use super::{Event, Line, MemberOptions, MemberSubscription, Order, Over, RETRY_PAUSE};
use crate::cluster::Topic;
use crate::conn::{check, code_of};
use crate::groups::{Groups, is_coordinator_error, may_pass};
use crate::partitions::TopicPartition;
use crate::subscription::{
    Subscription, decode_assignment, decode_subscription, encode_assignment, encode_subscription,
};

/// Runs the membership until the reader asks to leave.
pub(super) fn run(options: &MemberOptions, line: &Line) -> Result<()> {
    let groups = Groups::of(options.connect()?);
    let mut member = Member {
        options,
        line,
        groups,
        has: Vec::new(),
        generation: -1,
        strategy: Strategy::Range,
        leads: None,
    };
    loop {
        match member.generation() {
            Ok(Ok(())) => {}
            Ok(Err(Over)) => return member.leave(),
            Err(failure) => match code_of(&failure) {
                // The coordinator stayed unavailable through all retries.
                _ if may_pass(&failure) => std::thread::sleep(RETRY_PAUSE),
                ErrorCode::REBALANCE_IN_PROGRESS => {}
                ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION => {
                    if line.tell(Event::Lost).is_err() {
                        return Ok(());
                    }
                    member.has.clear();
                    line.set_identity("", -1);
                }
                _ => return Err(failure),
            },
        }
    }
}

struct Member<'a> {
    options: &'a MemberOptions,
    line: &'a Line,
    groups: Groups,
    /// The partitions that the reader owns, and the generation in which they were assigned.
    has: Vec<TopicPartition>,
    generation: i32,
    /// The assignment strategy that the group has chosen.
    strategy: Strategy,
    /// If this member is the leader: the partitions that existed when it computed the assignment.
    leads: Option<SortedSet<TopicPartition>>,
}

impl Member<'_> {
    /// Runs one generation, from JoinGroup until the next rebalance.
    fn generation(&mut self) -> Result<Result<(), Over>> {
        if let Err(over) = self.line.drain() {
            return Ok(Err(over));
        }
        let topics = self.topics()?;
        self.leads = None;
        let plan = match self.join(topics)? {
            Some(members) => self.assign(&members)?,
            None => SortedMap::new(),
        };
        let given = self.sync(&plan)?;
        self.generation = self.line.identity().epoch;
        // Revoke the partitions that were not assigned again. Other members get them once this member has
        // rejoined.
        let mut gone = std::mem::replace(&mut self.has, given.clone());
        gone.retain(|at| !given.contains(at));
        let gives_up = !gone.is_empty();
        if gives_up && self.line.tell(Event::Revoke(gone)).is_err() {
            return Ok(Err(Over));
        }
        match self.line.tell(Event::Assigned(given)) {
            Ok(()) => self.stay(gives_up),
            over => Ok(over),
        }
    }

    /// Whether the member keeps its partitions while it rejoins.
    fn keeps(&self) -> bool {
        self.options.strategies == [Strategy::CooperativeSticky]
    }

    /// The topics that the subscription currently matches.
    fn topics(&mut self) -> Result<Vec<String>> {
        match &self.options.wanted {
            MemberSubscription::Topics(names) => Ok(names.clone()),
            MemberSubscription::Pattern(pattern) => {
                let pattern = crate::names::whole(pattern)?;
                let topics = self.groups.cluster().topics()?.into_iter();
                let named = topics.filter(|topic| pattern.is_match(&topic.name));
                Ok(named.map(|topic| topic.name).collect())
            }
        }
    }

    /// Sends JoinGroup. Returns the subscriptions of all members if this member is the leader.
    fn join(&mut self, topics: Vec<String>) -> Result<Option<Vec<Candidate>>> {
        // With eager rebalancing, report no owned partitions. The subscription then stays the same, so
        // rejoining does not trigger another rebalance.
        let (owned, generation) = match self.keeps() {
            true => (self.has.clone(), self.generation),
            false => (Vec::new(), -1),
        };
        let metadata = encode_subscription(&Subscription { topics, owned, generation })?;
        let offered = |strategy: &Strategy| JoinGroupRequestProtocol {
            name: strategy.name(),
            metadata: &metadata,
        };
        let protocols: Vec<_> = self.options.strategies.iter().map(offered).collect();
        loop {
            let (identity, options) = (self.line.identity(), self.options);
            let request = JoinGroupRequest {
                group_id: &options.group,
                session_timeout_ms: millis(options.session_timeout),
                rebalance_timeout_ms: millis(options.rebalance_timeout),
                member_id: &identity.member_id,
                group_instance_id: options.instance_id.as_deref(),
                protocol_type: "consumer",
                protocols: (&protocols).into(),
                reason: None,
            };
            let joined = self.groups.call(&options.group, |conn, _| {
                let response: JoinGroupResponse<'_> = conn.call_within(JOIN_LIMIT, &request)?;
                if ErrorCode(response.error_code) == ErrorCode::MEMBER_ID_REQUIRED {
                    self.line.set_identity(response.member_id, -1);
                    return Ok(None);
                }
                check(response.error_code, &format!("group {}", options.group))?;
                self.line.set_identity(response.member_id, response.generation_id);
                let chosen = response.protocol_name.unwrap_or_default();
                let strategy = options.strategies.iter().find(|it| it.name() == chosen);
                self.strategy =
                    *strategy.with_context(|| format!("{chosen:?} is not one of our assignors"))?;
                let leads = response.leader == response.member_id && !response.skip_assignment;
                let members = response.members.iter().map(|member| {
                    Ok(Candidate {
                        id: member.member_id.to_owned(),
                        instance: member.group_instance_id.map(str::to_owned),
                        subscription: decode_subscription(member.metadata)?,
                    })
                });
                let members = leads.then(|| members.collect::<Result<Vec<_>>>());
                Ok(Some(members.transpose()?))
            })?;
            if let Some(members) = joined {
                return Ok(members);
            }
        }
    }

    /// Computes the assignment of all members, as the group leader.
    fn assign(&mut self, members: &[Candidate]) -> Result<SortedMap<String, Vec<TopicPartition>>> {
        let names = members.iter().flat_map(|member| &member.subscription.topics);
        let names: SortedSet<&str> = names.map(String::as_str).collect();
        let topics = self.groups.cluster().topics_of(names)?;
        self.leads = Some(topics.values().flat_map(Topic::every).collect());
        let count = |topic: Topic| (topic.name, topic.partitions.len() as i32);
        Ok(self.strategy.assign(members, &topics.into_values().map(count).collect()))
    }

    /// Sends SyncGroup, with the whole plan if this member leads, and returns its own assignment.
    fn sync(
        &mut self,
        plan: &SortedMap<String, Vec<TopicPartition>>,
    ) -> Result<Vec<TopicPartition>> {
        let identity = self.line.identity();
        let plan: Vec<_> =
            plan.iter().map(|(member, has)| (member, encode_assignment(has))).collect();
        let assignments: Vec<_> = plan
            .iter()
            .map(|(member_id, assignment)| SyncGroupRequestAssignment { member_id, assignment })
            .collect();
        let request = SyncGroupRequest {
            group_id: &self.options.group,
            generation_id: identity.epoch,
            member_id: &identity.member_id,
            group_instance_id: self.options.instance_id.as_deref(),
            protocol_type: Some("consumer"),
            protocol_name: Some(self.strategy.name()),
            assignments: (&assignments).into(),
        };
        self.groups.call(&self.options.group, |conn, _| {
            let response: SyncGroupResponse<'_> = conn.call_within(JOIN_LIMIT, &request)?;
            check(response.error_code, &format!("group {}", self.options.group))?;
            decode_assignment(response.assignment)
        })
    }

    /// Sends heartbeats until the member must rejoin: a rebalance has begun, and the reader has
    /// released any revoked partitions. `gives_up` means that a revocation is pending.
    fn stay(&mut self, mut gives_up: bool) -> Result<Result<(), Over>> {
        let mut looked = Instant::now();
        loop {
            let next = Instant::now() + self.options.heartbeat_interval;
            match self.line.order(next) {
                Ok(Some(Order::GaveUp)) if gives_up => return Ok(Ok(())),
                Ok(Some(_)) => continue,
                Ok(None) => {}
                Err(over) => return Ok(Err(over)),
            }
            let mut rebalances = match self.heartbeat()? {
                ErrorCode::NONE => false,
                ErrorCode::REBALANCE_IN_PROGRESS => true,
                code => {
                    check(code.0, &format!("group {}", self.options.group))?;
                    false
                }
            };
            if !rebalances && !gives_up && looked.elapsed() > LOOK_EVERY {
                looked = Instant::now();
                rebalances = self.partitions_changed()?;
            }
            if !rebalances || gives_up {
                continue;
            }
            if self.keeps() {
                return Ok(Ok(()));
            }
            gives_up = true;
            if let Err(over) = self.line.tell(Event::Revoke(std::mem::take(&mut self.has))) {
                return Ok(Err(over));
            }
        }
    }

    fn heartbeat(&mut self) -> Result<ErrorCode> {
        let identity = self.line.identity();
        let request = HeartbeatRequest {
            group_id: &self.options.group,
            generation_id: identity.epoch,
            member_id: &identity.member_id,
            group_instance_id: self.options.instance_id.as_deref(),
        };
        self.groups.call(&self.options.group, |conn, _| {
            let response: HeartbeatResponse = conn.call(&request)?;
            let code = ErrorCode(response.error_code);
            if is_coordinator_error(code) {
                check(response.error_code, "the coordinator")?;
            }
            Ok(code)
        })
    }

    /// Whether the leader must reassign because topics were created, deleted or expanded.
    fn partitions_changed(&mut self) -> Result<bool> {
        let Some(then) = self.leads.clone() else { return Ok(false) };
        let mut names: SortedSet<String> = then.into_iter().map(|at| at.topic).collect();
        names.extend(self.topics()?);
        let topics = self.groups.cluster().topics_of(names.iter().map(String::as_str))?;
        let now: SortedSet<_> = topics.values().flat_map(Topic::every).collect();
        Ok(self.leads.as_ref() != Some(&now))
    }

    /// Leaves the group. A static member stays until its session expires, so that it can come back.
    fn leave(&mut self) -> Result<()> {
        let identity = self.line.identity();
        if self.options.instance_id.is_some() || identity.member_id.is_empty() {
            return Ok(());
        }
        let members = [MemberIdentity {
            member_id: &identity.member_id,
            group_instance_id: None,
            reason: Some("the consumer is being closed"),
        }];
        self.groups.call(&self.options.group, |conn, _| {
            let mut request =
                LeaveGroupRequest { group_id: &self.options.group, ..Default::default() };
            // From version 3 on, the request has a list of members.
            match conn.version::<LeaveGroupRequest<'_>>()? {
                3.. => request.members = (&members).into(),
                _ => request.member_id = &identity.member_id,
            }
            let response: LeaveGroupResponse<'_> = conn.call(&request)?;
            check(response.error_code, "leaving").context(self.options.group.clone())
        })
    }
}

fn millis(span: Duration) -> i32 {
    i32::try_from(span.as_millis()).unwrap_or(i32::MAX)
}

/// A rebalance can last as long as the largest rebalance timeout of any member. Five minutes is the
/// default of Kafka's clients.
const JOIN_LIMIT: Duration = Duration::from_mins(5);

/// How often the group leader checks for new partitions.
const LOOK_EVERY: Duration = Duration::from_secs(10);
