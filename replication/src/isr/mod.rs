//! The in-sync replicas of one partition, as its leader keeps them.
//!
//! A state machine without I/O: `(moment, event) -> effects`. The shell tells it of fetches, answers and
//! new metadata, and does what it says **at once**, before anything else happens to the partition:
//!
//! ```text
//!  fetch of a replica ──┐                 ┌─▶ acks: how far the leader may acknowledge
//!  metadata ────────────┼─▶ Isr::handle ──┤       (Partition::set_ack_limit)
//!  controller's answer ─┤                 └─▶ propose: another in-sync set, for AlterPartition
//!  a tick now and then ─┘
//! ```
//!
//! Two questions are kept apart:
//! - **How far is everybody?** For the high watermark a member counts from the moment the leader asks to
//!   add it, since the controller may have agreed long before the leader hears of it; and one that is to be
//!   removed counts until that is committed. So whoever is elected next has all that was acknowledged.
//! - **Are there enough?** For `min.insync.replicas` only the committed set counts. While that is too small
//!   the high watermark stands still, so that those who left it last stay eligible to lead (KIP-966).
//!
//! Whether a follower joins, lags or leaves goes by what it has on disk, not by what it reads. One machine
//! lives as long as a leadership: a new epoch begins a new one, and what it had proposed is void.

mod check;
mod follower;
pub mod outbox;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use engine::partition::{AckLimit, Offsets, Shortage};
use engine::rt::sim::Plant;

use self::check::Before;
pub use self::follower::{Follower, FollowerFetch};
use crate::controller::isr::AlterIsr;
use crate::image::{LeaderRecovery, Partition};

/// What holds for a leadership as long as it lasts.
#[derive(Clone, Copy, Debug)]
pub struct IsrSettings {
    /// `node.id` of the leader.
    pub me: BrokerId,
    /// The partition.
    pub topic: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// `replica.lag.time.max.ms`
    pub lag_max: Duration,
    /// A bug that a simulation has planted.
    pub plant: Option<Plant>,
}

/// The surroundings of an event.
#[derive(Clone, Copy)]
pub struct Moment<'a> {
    /// Monotonic time.
    pub now: Duration,
    /// The leader's own positions.
    pub log: Offsets,
    /// Where the leadership's first record goes ([`engine::partition::Leadership::start`]).
    pub epoch_start: Offset,
    /// The epoch of a broker's registration; none for one that is unknown, fenced or shutting down.
    pub active: &'a dyn Fn(BrokerId) -> Option<i64>,
}

/// What happened.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// A follower fetched.
    Fetched(FollowerFetch),
    /// The metadata has this state of the partition, maybe an old one, or `min.insync.replicas` is
    /// another.
    Published {
        /// The partition as it is registered.
        partition: &'a Partition,
        /// `min.insync.replicas` as configured.
        min_insync: u32,
    },
    /// The controller answered a proposal, or will not.
    Answered {
        /// [`AlterIsr::partition_epoch`] of the proposal.
        partition_epoch: i32,
        /// What it said.
        answer: Answer<'a>,
    },
    /// Time has passed: to be told every half [`IsrSettings::lag_max`].
    Tick,
}

/// What became of a proposal.
#[derive(Clone, Copy, Debug)]
pub enum Answer<'a> {
    /// It is committed.
    Committed {
        /// Epoch of the leadership that it is about.
        leader_epoch: LeaderEpoch,
        /// Goes up with every change.
        partition_epoch: i32,
        /// The in-sync set.
        isr: &'a [BrokerId],
    },
    /// It was refused, with Kafka's error code for the partition or the whole request.
    Refused(i16),
    /// Nobody knows: the connection broke, or the time ran out.
    Lost,
}

/// What the shell must do at once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// What the leader may acknowledge from now on, if that changed.
    pub acks: Option<AckLimit>,
    /// A change to send to the controller.
    pub propose: Option<Proposal>,
    /// An invariant that no longer holds, which is a bug. The partition must stop serving.
    pub violation: Option<&'static str>,
}

/// An in-sync set that the leader wants. Until it was answered there is no other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// What to ask for, together with other partitions' at best.
    pub change: AlterIsr,
    /// Not to be sent before this monotonic time.
    pub not_before: Duration,
}

/// The state machine.
#[derive(Clone, Debug)]
pub struct Isr {
    settings: IsrSettings,
    leader_epoch: LeaderEpoch,
    /// As committed.
    partition_epoch: i32,
    replicas: Vec<BrokerId>,
    isr: Vec<BrokerId>,
    min_insync: u32,
    followers: BTreeMap<BrokerId, Follower>,
    pending: Option<Pending>,
    /// Those whom a proposal without an answer may still add, though it was refused when it was sent
    /// again; until then.
    doubtful: Option<(Vec<BrokerId>, Duration)>,
    acks: AckLimit,
}

/// A proposal that is under way.
#[derive(Clone, Debug)]
struct Pending {
    isr: Vec<BrokerId>,
    /// It was sent once without an answer.
    is_doubtful: bool,
}

impl Isr {
    /// Begins with the leadership that `partition` registers. No follower has been heard of, so nothing more
    /// is acknowledged until all members of the in-sync set have fetched: see [`Isr::acks`].
    #[must_use]
    pub fn new(
        settings: IsrSettings,
        now: Duration,
        partition: &Partition,
        min_insync: u32,
    ) -> Self {
        let mut isr = Self {
            settings,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            replicas: Vec::new(),
            isr: partition.isr.clone(),
            min_insync,
            followers: BTreeMap::new(),
            pending: None,
            doubtful: None,
            acks: AckLimit::ALONE,
        };
        isr.assign(now, &partition.replicas);
        isr.acks = first_acks(settings.me, partition, min_insync);
        isr
    }

    /// How far the leader may acknowledge: what [`Effects::acks`] said last.
    #[must_use]
    pub fn acks(&self) -> AckLimit {
        self.acks
    }

    /// Epoch of the leadership.
    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// The committed in-sync set.
    #[must_use]
    pub fn committed(&self) -> &[BrokerId] {
        &self.isr
    }

    /// Whether a broker is assigned to follow.
    #[must_use]
    pub fn has_follower(&self, id: BrokerId) -> bool {
        self.followers.contains_key(&id)
    }

    /// Of the members that `is_wanted` takes and that have the record at `from`, or are to get it next, the
    /// one that has most.
    #[must_use]
    pub fn member_with(
        &self,
        from: Offset,
        is_wanted: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let has = |follower: &Follower| {
            follower.log_start <= from && follower.synced.is_some_and(|synced| synced >= from)
        };
        let members = self.followers.iter().filter(|(id, it)| self.isr.contains(id) && has(it));
        let members = members.filter(|(id, _)| is_wanted(**id));
        members.max_by_key(|(_, follower)| follower.synced).map(|(id, _)| *id)
    }

    /// Whether a member of the committed set has not fetched since `since`. Nothing more is acknowledged until it
    /// does, or the controller removes it.
    #[must_use]
    pub fn has_silent_member(&self, since: Duration) -> bool {
        self.followers.iter().any(|(id, follower)| follower.heard < since && self.isr.contains(id))
    }

    /// What is known of the followers.
    pub fn followers(&self) -> impl Iterator<Item = (BrokerId, &Follower)> {
        self.followers.iter().map(|(id, follower)| (*id, follower))
    }

    /// Takes in what happened, and checks the invariants.
    ///
    /// # Panics
    /// In a debug build, instead of reporting an [`Effects::violation`].
    pub fn handle(&mut self, at: &Moment<'_>, event: Event<'_>) -> Effects {
        let before = Before::of(self);
        let effects = self.apply(at, event);
        match self.check(at, before, effects.propose.as_ref()) {
            // A planted bug is for the simulator's invariants to find.
            Err(violation) if self.settings.plant.is_none() => self.violated(violation),
            _ => effects,
        }
    }

    fn apply(&mut self, at: &Moment<'_>, event: Event<'_>) -> Effects {
        self.doubtful.take_if(|(_, until)| at.now >= *until);
        let propose = match event {
            Event::Fetched(fetch) => self.fetched(at, &fetch),
            Event::Published { partition, min_insync } => {
                self.published(at.now, partition, min_insync);
                None
            }
            Event::Answered { partition_epoch, answer } => {
                self.answered(at, partition_epoch, answer)
            }
            Event::Tick => self.remove_laggards(at),
        };
        let high_watermark = self.limit(|(id, follower)| self.is_joining(at, id, follower));
        let acks = AckLimit { high_watermark, shortage: self.shortage() };
        let changed = std::mem::replace(&mut self.acks, acks) != acks;
        Effects { acks: changed.then_some(acks), propose, violation: None }
    }

    fn fetched(&mut self, at: &Moment<'_>, fetch: &FollowerFetch) -> Option<Proposal> {
        let follower = self.followers.get_mut(&fetch.replica)?;
        let registered = (at.active)(fetch.replica);
        // This leader may hear of a new registration from the follower first.
        let newest = registered.unwrap_or(-1).max(follower.broker_epoch);
        if fetch.broker_epoch >= 0 && fetch.broker_epoch < newest {
            // From before a restart: it may have lost what it had then.
            return None;
        }
        follower.fetched(at.now, fetch, at.log.log_end);
        let follower = *follower;
        let has_all = follower.synced.is_some_and(|synced| {
            synced >= at.log.high_watermark && synced >= at.epoch_start
                || self.settings.plant == Some(Plant::EarlyIsr)
        });
        // Records that were deleted while it was away would be back once it leads.
        let deletes_late = follower.log_start < at.log.log_start;
        if self.pending.is_some()
            || self.isr.contains(&fetch.replica)
            || !has_all
            || deletes_late
            || !may_join(at, fetch.replica, &follower)
        {
            return None;
        }
        let mut isr = self.isr.clone();
        isr.push(fetch.replica);
        Some(self.propose(at, isr))
    }

    /// Proposes an in-sync set without those that have been behind for too long.
    fn remove_laggards(&mut self, at: &Moment<'_>) -> Option<Proposal> {
        if self.pending.is_some() {
            return None;
        }
        let lag_max = self.settings.lag_max;
        let stays = |id: &BrokerId| {
            let follower = self.followers.get(id);
            *id == self.settings.me
                || follower.is_some_and(|f| f.is_caught_up(at.now, lag_max, at.log.log_end))
        };
        let isr: Vec<_> = self.isr.iter().copied().filter(stays).collect();
        (isr.len() < self.isr.len()).then(|| self.propose(at, isr))
    }

    fn propose(&mut self, at: &Moment<'_>, isr: Vec<BrokerId>) -> Proposal {
        let change = self.change(at, &isr);
        self.pending = Some(Pending { isr, is_doubtful: false });
        Proposal { change, not_before: at.now }
    }

    fn change(&self, at: &Moment<'_>, isr: &[BrokerId]) -> AlterIsr {
        let epoch = |id: &BrokerId| match self.followers.get(id) {
            Some(follower) => follower.broker_epoch,
            None => (at.active)(*id).unwrap_or(-1),
        };
        AlterIsr {
            topic: self.settings.topic,
            partition: self.settings.partition,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: isr.iter().map(|id| (*id, epoch(id))).collect(),
            // A leader that answers has recovered.
            recovery: LeaderRecovery::Recovered,
        }
    }

    fn answered(&mut self, at: &Moment<'_>, asked: i32, answer: Answer<'_>) -> Option<Proposal> {
        if asked != self.partition_epoch {
            // The metadata was faster.
            return None;
        }
        let mut pending = self.pending.take()?;
        match answer {
            Answer::Committed { leader_epoch, partition_epoch, isr } => {
                match leader_epoch == self.leader_epoch {
                    true if partition_epoch > self.partition_epoch => {
                        self.commit(at.now, partition_epoch, isr);
                    }
                    // There was nothing to change.
                    true => {}
                    // Another leader was elected, as the metadata will say.
                    false => self.pending = Some(pending),
                }
                None
            }
            Answer::Refused(code) if NOT_TAKEN.contains(&code) => {
                if pending.is_doubtful {
                    self.doubtful = Some((pending.isr, at.now + IN_FLIGHT_MAX));
                }
                None
            }
            Answer::Refused(code) if OUTDATED.contains(&code) => {
                // Until the metadata has come, everybody counts who may have been added.
                self.pending = Some(pending);
                None
            }
            Answer::Refused(_) | Answer::Lost => {
                pending.is_doubtful |= matches!(answer, Answer::Lost);
                let change = self.change(at, &pending.isr);
                self.pending = Some(pending);
                Some(Proposal { change, not_before: at.now + RETRY_AFTER })
            }
        }
    }

    fn published(&mut self, now: Duration, partition: &Partition, min_insync: u32) {
        self.min_insync = min_insync;
        if partition.leader_epoch != self.leader_epoch
            || partition.partition_epoch < self.partition_epoch
        {
            return;
        }
        if partition.partition_epoch > self.partition_epoch {
            self.commit(now, partition.partition_epoch, &partition.isr);
        }
        self.assign(now, &partition.replicas);
    }

    /// Takes in a state that was committed. What was proposed on an earlier one cannot be any more.
    fn commit(&mut self, now: Duration, partition_epoch: i32, isr: &[BrokerId]) {
        self.partition_epoch = partition_epoch;
        for id in self.isr.iter().filter(|id| !isr.contains(id)) {
            // It died or fell behind: how near it was says nothing about how near it will be.
            self.followers.insert(*id, Follower::unheard(now, false));
        }
        self.isr = isr.to_vec();
        (self.pending, self.doubtful) = (None, None);
    }

    fn assign(&mut self, now: Duration, replicas: &[BrokerId]) {
        self.replicas = replicas.to_vec();
        self.followers.retain(|id, _| replicas.contains(id));
        for id in replicas.iter().filter(|id| **id != self.settings.me) {
            let in_sync = self.isr.contains(id);
            self.followers.entry(*id).or_insert_with(|| Follower::unheard(now, in_sync));
        }
    }

    /// Whether a follower outside of the in-sync set is about to join it: the high watermark waits for it
    /// then, which would else always be ahead of it under load. One that still has to catch up is not
    /// waited for: clients would be, too.
    fn is_joining(&self, at: &Moment<'_>, id: BrokerId, follower: &Follower) -> bool {
        follower.is_near
            && follower.is_caught_up(at.now, self.settings.lag_max, at.log.log_end)
            && may_join(at, id, follower)
            && self.settings.plant != Some(Plant::EarlyIsr)
    }

    /// The offset below which all who count have everything on disk.
    fn limit(&self, joins: impl Fn((BrokerId, &Follower)) -> bool) -> Offset {
        let me = self.settings.me;
        let (proposed, doubtful) = match self.settings.plant {
            Some(Plant::EarlyIsr) => (&[][..], &[][..]),
            _ => self.possible_members(),
        };
        let members = || self.isr.iter().chain(proposed).chain(doubtful);
        let of_members = members().filter(|id| **id != me).map(|id| self.synced(*id));
        let joining = self
            .followers
            .iter()
            .filter(|(id, follower)| !members().any(|it| it == *id) && joins((**id, *follower)))
            .filter_map(|(_, follower)| follower.synced);
        of_members.chain(joining).min().unwrap_or(AckLimit::ALONE.high_watermark)
    }

    /// The sets that the controller may have committed without this leader's knowledge: the pending proposal,
    /// and the doubtful one.
    fn possible_members(&self) -> (&[BrokerId], &[BrokerId]) {
        let proposed = self.pending.as_ref().map_or(&[][..], |pending| &pending.isr);
        (proposed, self.doubtful.as_ref().map_or(&[][..], |(ids, _)| ids))
    }

    /// What a follower has on disk; nothing until it has fetched.
    fn synced(&self, id: BrokerId) -> Offset {
        self.followers.get(&id).and_then(|follower| follower.synced).unwrap_or_default()
    }

    fn shortage(&self) -> Option<Shortage> {
        shortage(&self.replicas, &self.isr, self.min_insync)
    }
}

/// What the leader `me` of `partition` may acknowledge before it has heard of any follower.
#[must_use]
pub fn first_acks(me: BrokerId, partition: &Partition, min_insync: u32) -> AckLimit {
    let is_alone = partition.isr.iter().all(|id| *id == me);
    AckLimit {
        high_watermark: if is_alone { AckLimit::ALONE.high_watermark } else { Offset::ZERO },
        shortage: shortage(&partition.replicas, &partition.isr, min_insync),
    }
}

/// Whether `acks=all` has fewer replicas in sync than it asks for, which are never more than there are.
fn shortage(replicas: &[BrokerId], isr: &[BrokerId], min_insync: u32) -> Option<Shortage> {
    let count = |brokers: &[BrokerId]| u32::try_from(brokers.len()).unwrap_or(u32::MAX);
    let (isr, min) = (count(isr), min_insync.min(count(replicas)));
    (isr < min).then_some(Shortage { isr, min })
}

/// Whether the controller would take the follower: it is registered, serves, and is the same process as
/// when it fetched.
fn may_join(at: &Moment<'_>, id: BrokerId, follower: &Follower) -> bool {
    (at.active)(id)
        .is_some_and(|epoch| follower.broker_epoch == epoch || follower.broker_epoch == -1)
}

/// Refusals after which the in-sync set is as it was: OPERATION_NOT_ATTEMPTED, INELIGIBLE_REPLICA.
const NOT_TAKEN: [i16; 2] = [55, 107];
/// Refusals that say that the controller knows more than this leader: UNKNOWN_TOPIC_OR_PARTITION,
/// INVALID_REQUEST, FENCED_LEADER_EPOCH, INVALID_UPDATE_VERSION, UNKNOWN_TOPIC_ID, NEW_LEADER_ELECTED.
const OUTDATED: [i16; 6] = [3, 42, 74, 95, 100, 108];
/// Time before the same is asked again.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// Time in which a controller may still take a request whose connection broke.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(30);
