//! The group coordinator: group membership and committed offsets.
//!
//! A [`Shard`] holds the groups whose records are in one partition of `__consumer_offsets`. Its
//! host drives it through [`Coordinator`].
//!
//! Membership changes at once, without waiting for the disk. State that must be durable (offsets,
//! assignments, static members) takes effect when its record is acknowledged, and no client learns
//! of it before. A failed append is reported to the requests that wait for it, and the group keeps
//! its previous state. If the whole log fails, the shard is unloaded: [`Coordinator::unload`].
//!
//! A shard's size is bounded by `group.max.size`, and by the [`Memory`] that all shards of a core share. A
//! member has at most two parked requests (JoinGroup and SyncGroup), and each holds only its ticket.
//!
//! A group has one type and one timer, which fires by the group's next deadline. `invariants` checks that
//! and the rules of the group's type after every call.

mod activity;
mod assign;
mod cause;
mod classic;
mod commit;
mod consumer;
mod copies;
mod delete;
mod describe;
mod error;
mod expire;
mod invariants;
mod kept;
mod kind;
mod load;
mod migration;
mod offsets;
mod out;
mod pattern;
mod share;
mod store;
pub mod streams;
#[cfg(test)]
mod tests;
mod txn;
mod users;

use std::rc::Rc;
use std::time::Duration;

use lean::{SortedMap, SortedSet};
use wire::plant::PlantedBug;

pub use self::activity::MemberActivity;
pub use self::assign::{Assignor, MemberToAssign, Partitions};
pub use self::cause::{Rebalance, RebalanceCause};
pub use self::classic::{
    JoinRequest, JoinedGroup, JoinedMember, LeavingMember, SyncRequest, SyncedAssignment,
};
pub use self::commit::{CommitRequest, NewOffset};
pub use self::consumer::{
    ConsumerHeartbeat, ConsumerSettings, GroupTimings, HeartbeatOutcome, OwnedPartitions,
    TopicSource,
};
pub use self::copies::{CopiedKind, EndOfPartition};
pub use self::describe::{
    ConsumerDescription, ConsumerMemberDescription, DescribeGroupError, Description, Listing,
    MemberDescription,
};
pub use self::error::{GroupError, ShareStateFailure};
pub use self::kept::TopicFate;
pub use self::migration::MigrationPolicy;
pub use self::offsets::CommittedOffset;
pub use self::out::{HostRequest, ResolvePatterns, Response};
pub use self::pattern::{Pattern, PatternError};
pub use self::share::{
    ChangeShareState, ShareDescription, ShareHeartbeat, ShareMemberDescription, ShareSettings,
    StateChange,
};
pub use self::txn::TxnCommit;

use self::classic::Classic;
use self::consumer::Consumer;
use self::kind::Kind;
use self::migration::PendingTombstones;
use self::offsets::Offsets;
use self::out::Out;
use self::txn::Txns;
use crate::host::{AppendFailure, AppendId, Coordinator, CurrentTime, Effect, Ticket};
use crate::memory::{Charge, Memory};

/// Configuration of groups; milliseconds and bytes as in Kafka's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// `group.min.session.timeout.ms`.
    pub session_timeout_ms_min: i32,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_ms_max: i32,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_delay: Duration,
    /// `group.max.size`.
    pub members_max: usize,
    /// `offset.metadata.max.bytes`.
    pub metadata_len_max: usize,
    /// `offsets.retention.minutes`.
    pub retention_ms: i64,
    /// The maximum size of the records in one append. They must fit into one batch.
    pub append_bytes_max: usize,
    /// Settings for groups that use the consumer protocol (KIP-848).
    pub consumer: ConsumerSettings,
    /// A bug that a simulation has planted in the group coordinator; `None` on a real node.
    pub plant: Option<PlantedBug>,
}

impl GroupSettings {
    fn planted(&self, plant: PlantedBug) -> bool {
        self.plant == Some(plant)
    }
}

/// The groups of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Shard {
    settings: Rc<GroupSettings>,
    memory: Rc<Memory>,
    topics: Rc<dyn TopicSource>,
    groups: SortedMap<Rc<str>, Group>,
    /// When to check each group's deadlines next. At most one entry per group.
    wakes: SortedSet<(Duration, Rc<str>)>,
    out: Out,
    /// The pending offsets of open transactions, by producer id.
    txns: Txns,
}

/// A group: members, offsets, or both.
#[derive(Debug)]
struct Group {
    /// The state of a classic group. `None` for a group of another type, and for a *simple* group, which
    /// only has offsets.
    classic: Option<Classic>,
    /// The state of a consumer group (KIP-848).
    consumer: Option<Box<Consumer>>,
    /// The state of a group of another type. At most one of `classic`, `consumer` and `kind` is set.
    kind: Option<Box<dyn Kind>>,
    /// The tombstones of `kind` are in flight.
    is_deleting: bool,
    offsets: Offsets,
    pending_tombstones: PendingTombstones,
    /// The time of this group's entry in [`Shard::wakes`].
    wake: Option<Duration>,
    /// The memory charged for this struct and the group id.
    charge: Charge,
}

/// The context of a call to one group.
struct GroupCx<'a> {
    now: CurrentTime,
    name: &'a Rc<str>,
    settings: &'a GroupSettings,
    memory: &'a Rc<Memory>,
    topics: &'a dyn TopicSource,
    out: &'a mut Out,
    /// The earliest deadline set in this call.
    soonest: Option<Duration>,
}

impl GroupCx<'_> {
    /// Schedules a check of the group's deadlines `after` from now, and returns that time.
    fn arm(&mut self, after: Duration) -> Duration {
        let at = self.now.at + after;
        self.arm_at(at);
        at
    }

    /// Counts a rebalance of the group, and keeps its cause for the host.
    fn begin_rebalance(&mut self, cause: RebalanceCause) {
        self.out.begin_rebalance(Rebalance { group: Rc::clone(self.name), cause });
    }

    /// The group's timeouts and intervals.
    fn timings(&self) -> GroupTimings {
        self.topics.timings(self.name).unwrap_or(self.settings.consumer.timings)
    }

    fn arm_at(&mut self, at: Duration) {
        self.soonest = Some(self.soonest.map_or(at, |soonest| soonest.min(at)));
    }
}

impl Shard {
    /// Creates an empty shard.
    #[must_use]
    pub fn new(
        settings: Rc<GroupSettings>,
        memory: &Rc<Memory>,
        topics: Rc<dyn TopicSource>,
    ) -> Self {
        Self {
            settings,
            memory: Rc::clone(memory),
            topics,
            groups: SortedMap::new(),
            wakes: SortedSet::new(),
            out: Out::default(),
            txns: Txns::default(),
        }
    }

    /// The number of rebalances started so far: a classic group entering `PreparingRebalance`, or a
    /// group of another type bumping its epoch.
    #[must_use]
    pub fn rebalances(&self) -> u64 {
        self.out.rebalances
    }

    /// Removes and returns the oldest rebalance that the host has not taken yet. The rebalances of share groups
    /// are only counted.
    pub fn take_rebalance(&mut self) -> Option<Rebalance> {
        self.out.begun.pop_front()
    }

    /// The number of groups.
    #[must_use]
    pub fn len(&self) -> usize {
        self.groups.len()
    }

    /// Whether there is no group.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Runs `work` on an existing group, schedules the deadlines that it set, and removes the group
    /// if nothing is left of it.
    fn with_group<T>(
        &mut self,
        now: CurrentTime,
        name: &str,
        work: impl FnOnce(&mut Group, &mut GroupCx<'_>) -> T,
    ) -> Option<T> {
        let (name, _) = self.groups.get_key_value(name)?;
        let name = Rc::clone(name);
        let group = self.groups.get_mut(&name)?;
        let mut cx = GroupCx {
            now,
            name: &name,
            settings: &self.settings,
            memory: &self.memory,
            topics: &*self.topics,
            out: &mut self.out,
            soonest: None,
        };
        let before = group.checked_epochs();
        let result = work(group, &mut cx);
        if let Some(at) = cx.soonest
            && group.wake.is_none_or(|wake| at < wake)
        {
            if let Some(former) = group.wake.replace(at) {
                self.wakes.remove(&(former, Rc::clone(&name)));
            }
            self.wakes.insert((at, Rc::clone(&name)));
        }
        if group.is_vacant() {
            self.forget(&name);
        }
        if cfg!(debug_assertions) {
            self.check_invariants(&name, before);
        }
        Some(result)
    }

    /// Returns the group, creating it if it does not exist.
    fn obtain(&mut self, name: &str) -> &mut Group {
        if !self.groups.contains_key(name) {
            let group = Group {
                classic: None,
                consumer: None,
                kind: None,
                is_deleting: false,
                offsets: Offsets::new(&self.memory),
                pending_tombstones: PendingTombstones::default(),
                wake: None,
                charge: Charge::new(&self.memory, GROUP_BYTES + name.len()),
            };
            self.groups.insert(name.into(), group);
        }
        self.groups.get_mut(name).expect("made just now, if it was not there")
    }

    fn forget(&mut self, name: &Rc<str>) {
        if let Some(Group { wake: Some(wake), .. }) = self.groups.remove(name) {
            self.wakes.remove(&(wake, Rc::clone(name)));
        }
    }
}

impl Coordinator for Shard {
    type Response = Response;
    type HostRequest = HostRequest;

    fn poll_effect(&mut self) -> Option<Effect<Response, HostRequest>> {
        self.out.poll()
    }

    fn next_deadline(&self) -> Option<Duration> {
        self.wakes.first().map(|(at, _)| *at)
    }

    /// Removes members whose session has expired, and ends rebalances that have timed out.
    fn expire_due(&mut self, now: CurrentTime) {
        while let Some((at, name)) = self.wakes.first().cloned()
            && at <= now.at
        {
            self.wakes.pop_first();
            if let Some(group) = self.groups.get_mut(&name) {
                group.wake = None;
            }
            self.with_group(now, &name, |group, cx| {
                if let Some(classic) = &mut group.classic {
                    classic.expire(cx);
                }
                if let Some(consumer) = &mut group.consumer
                    && consumer.expire(cx)
                {
                    group.finish(cx, None);
                }
                if let Some(kind) = group.kind.as_mut().filter(|_| !group.is_deleting) {
                    kind.expire(cx);
                    kind.next_deadline().into_iter().for_each(|next| cx.arm_at(next));
                }
                group.write_tombstones_again(cx);
                let classic = group.classic.as_ref().and_then(Classic::next_deadline);
                let consumer = group.consumer.as_ref().and_then(|it| it.next_deadline());
                let pending_tombstones =
                    group.pending_tombstones.again.filter(|_| group.consumer.is_none());
                if let Some(next) =
                    classic.into_iter().chain(consumer).chain(pending_tombstones).min()
                {
                    cx.arm_at(next);
                }
            });
        }
    }

    fn unsettled(&self) -> Option<AppendId> {
        self.out.last_append()
    }

    fn appended(&mut self, now: CurrentTime, id: AppendId, outcome: Result<(), AppendFailure>) {
        let max = self.settings.append_bytes_max;
        let outcome = outcome.map_err(|failure| match failure {
            AppendFailure::TooLarge => GroupError::TooLarge { bytes: max, max },
            AppendFailure::Unwritten => GroupError::Unwritten,
            AppendFailure::ProducerFenced => GroupError::ProducerFenced,
            AppendFailure::NotInTxn => GroupError::NotInTxn,
            AppendFailure::CoordinatorFenced => GroupError::CoordinatorFenced,
        });
        let Some(then) = self.out.take_then(id) else { return };
        match then {
            out::AfterAppend::Responses(responses) => {
                for (ticket, response) in responses {
                    self.out.respond(ticket, response.after(outcome));
                }
            }
            out::AfterAppend::Offsets { group, changes, response } => {
                self.settle_offsets(&group, changes, outcome.is_ok());
                if let Some((ticket, response)) = response {
                    self.out.respond(ticket, response.after(outcome));
                }
            }
            out::AfterAppend::TxnOffsets {
                group,
                changes,
                producer_id,
                response: (ticket, response),
            } => {
                self.settle_txn_offsets(&group, changes, producer_id, outcome.is_ok());
                self.out.respond(ticket, response.after(outcome));
            }
            out::AfterAppend::TxnEnd { end, ticket } => {
                if outcome.is_ok() {
                    self.txn_ended(end.producer.id, end.commit);
                }
                self.out.respond(ticket, Response::Parts(outcome.map(|()| Vec::new())));
            }
            out::AfterAppend::Consumer { group, keys, responses } => {
                for (ticket, response) in responses {
                    self.out.respond(ticket, response.after(outcome));
                }
                self.with_group(now, &group, |group, cx| group.written(cx, keys, outcome));
            }
            out::AfterAppend::Kind { group, responses } => {
                for (ticket, response) in responses {
                    self.out.respond(ticket, response.after(outcome));
                }
                self.with_group(now, &group, |group, cx| {
                    group.kind.iter_mut().for_each(|kind| kind.written(cx, id, outcome));
                });
            }
            out::AfterAppend::KindEnded { ticket, join } => {
                self.kind_ended(now, ticket, *join, outcome)
            }
            out::AfterAppend::GroupDeleted { group, changes, response } => {
                self.group_deleted(now, &group, changes, outcome);
                if let Some((ticket, response)) = response {
                    self.out.respond(ticket, response.after(outcome));
                }
            }
            out::AfterAppend::Classic { group, then } => {
                self.with_group(now, &group, |group, cx| match &mut group.classic {
                    Some(classic) => classic.written(cx, then, outcome),
                    None => then.abandon(cx.out, GroupError::UnknownMember),
                });
            }
        }
    }

    /// Restarts the sessions of all members.
    fn loaded(&mut self, now: CurrentTime) {
        self.resume_all(now);
    }

    fn unload(&mut self) {
        let gone = GroupError::NotHere;
        for group in self.groups.values_mut() {
            if let Some(classic) = &mut group.classic {
                classic.dismiss_all(&mut self.out, gone);
            }
        }
        self.out.abandon_all(gone);
        self.groups.clear();
        self.wakes.clear();
        self.txns.clear();
    }
}

impl Group {
    /// Whether the group has no members, offsets, generation or pending tombstones left, and can be
    /// removed.
    fn is_vacant(&self) -> bool {
        let known = self.classic.is_some() || self.consumer.is_some() || self.kind.is_some();
        !known && self.offsets.is_empty() && self.pending_tombstones.is_empty()
    }
}

/// Memory overhead of a group, in addition to its id, members and offsets.
const GROUP_BYTES: usize = 512;
/// The maximum length of any name. String lengths in records have 15 bits, and a generated member
/// id is 37 bytes longer than the name that it is made from.
const NAME_LEN_MAX: usize = 32_000;
