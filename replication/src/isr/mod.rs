//! The ISR of one partition, as its leader maintains it.
//!
//! A state machine without I/O: `(moment, event) -> effects`. The caller feeds it fetches,
//! controller responses and new metadata, and must apply the effects **at once**, before anything
//! else happens to the partition:
//!
//! ```text
//!  fetch of a replica ──┐                 ┌─▶ acks: how far the leader may acknowledge
//!  metadata ────────────┼─▶ Isr::handle ──┤       (Partition::set_ack_limit)
//!  controller responds ─┤                 └─▶ propose: another in-sync set, for AlterPartition
//!  a tick now and then ─┘
//! ```
//!
//! The high watermark and `min.insync.replicas` count different sets of replicas:
//! - **How far have all members replicated?** For the high watermark a replica counts from the
//!   moment the leader proposes to add it, since the controller may commit that long before the
//!   leader learns of it. A replica to be removed counts until the removal is committed. So the
//!   next elected leader has all acknowledged records.
//! - **Are there enough members?** For `min.insync.replicas` only the committed ISR counts. While
//!   it is too small the high watermark does not advance, so that the replicas that left it last
//!   stay eligible to lead (KIP-966).
//!
//! Whether a follower joins, lags or leaves depends on what it has on disk, not on what it has
//! fetched. Each leader epoch has its own state machine: a new epoch starts a new one, and earlier
//! proposals are void.

pub mod catch_up;
mod check;
mod divergences;
mod follower;
pub mod outbox;
#[cfg(test)]
mod tests;

use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use engine::partition::{AckLimit, IsrShortage, Offsets};
use lean::SortedMap;
use wire::plant::PlantedBug;

use self::catch_up::CatchUps;
use self::check::Before;
pub use self::divergences::Divergences;
pub use self::follower::{Follower, FollowerFetch};
use crate::controller::isr::AlterIsr;
use crate::image::{LeaderRecovery, Partition};

/// The settings that are fixed for one leader epoch.
#[derive(Clone, Copy, Debug)]
pub struct IsrSettings {
    /// `node.id` of the leader.
    pub me: BrokerId,
    pub topic: TopicId,
    pub partition: PartitionId,
    /// `replica.lag.time.max.ms`
    pub lag_max: Duration,
    /// A bug that a simulation has planted.
    pub plant: Option<PlantedBug>,
}

/// The time and the leader's state at an event.
#[derive(Clone, Copy)]
pub struct EventContext<'a> {
    /// Monotonic time.
    pub now: Duration,
    /// The leader's own offsets.
    pub log: Offsets,
    /// The start offset of the leader epoch ([`engine::partition::Leadership::start`]).
    pub epoch_start: Offset,
    /// Returns a broker's epoch; `None` if the broker is unknown, fenced or shutting down.
    pub active: &'a dyn Fn(BrokerId) -> Option<i64>,
}

/// An input of the ISR state machine.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// A follower fetched.
    Fetched(FollowerFetch),
    /// New metadata was published with this state of the partition, which may be older than the known one.
    /// Also sent when `min.insync.replicas` changes.
    Published {
        /// The partition's state in the metadata.
        partition: &'a Partition,
        /// The configured `min.insync.replicas`.
        min_insync: u32,
    },
    /// The controller responded to a proposal, or the request failed.
    Responded {
        /// [`AlterIsr::partition_epoch`] of the proposal.
        partition_epoch: i32,
        /// The result of the proposal.
        response: Response<'a>,
    },
    /// A timer tick, to be sent every half [`IsrSettings::lag_max`].
    Tick,
}

/// The result of an ISR proposal.
#[derive(Clone, Copy, Debug)]
pub enum Response<'a> {
    /// The controller committed the proposal.
    Committed {
        /// The leader epoch in the response.
        leader_epoch: LeaderEpoch,
        /// The new partition epoch.
        partition_epoch: i32,
        /// The committed ISR.
        isr: &'a [BrokerId],
    },
    /// The proposal was rejected, with Kafka's error code for the partition or the whole request.
    Rejected(i16),
    /// The outcome is unknown: the connection broke, or the request timed out.
    Lost,
}

/// The actions that the caller must perform at once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Effects {
    /// The new offset up to which the leader may acknowledge records, if it changed.
    pub acks: Option<AckLimit>,
    /// A change to send to the controller.
    pub propose: Option<Proposal>,
    /// An invariant that no longer holds, which is a bug. The partition must stop serving.
    pub violation: Option<&'static str>,
}

/// An ISR change that the leader proposes. The partition proposes no other change until this one has a
/// response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The change for the AlterPartition request, best sent together with those of other
    /// partitions.
    pub change: AlterIsr,
    /// The earliest monotonic time at which to send the change.
    pub not_before: Duration,
}

/// The ISR state machine of one partition.
#[derive(Clone, Debug)]
pub struct Isr {
    settings: IsrSettings,
    leader_epoch: LeaderEpoch,
    /// The committed partition epoch.
    partition_epoch: i32,
    replicas: Vec<BrokerId>,
    isr: Vec<BrokerId>,
    min_insync: u32,
    followers: SortedMap<BrokerId, Follower>,
    pending: Option<Pending>,
    /// A proposed ISR that the controller may still commit, and until when. This is set if a request got no
    /// response and its retry was rejected: the first request may still be on its way.
    doubtful: Option<(Vec<BrokerId>, Duration)>,
    acks: AckLimit,
    /// Empty unless the log is compacted.
    pub catch_ups: CatchUps,
    /// Empty unless the partition is mirrored.
    pub divergences: Divergences,
}

/// A proposal in flight.
#[derive(Clone, Debug)]
struct Pending {
    isr: Vec<BrokerId>,
    /// An earlier attempt got no response, so the controller may still commit it.
    is_doubtful: bool,
}

impl Isr {
    /// Creates the state machine for the leader epoch in `partition`. No follower has fetched yet,
    /// so nothing more is acknowledged until all ISR members have: see [`Isr::acks`].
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
            followers: SortedMap::new(),
            pending: None,
            doubtful: None,
            acks: AckLimit::ALONE,
            catch_ups: CatchUps::default(),
            divergences: Divergences::default(),
        };
        isr.assign(now, &partition.replicas);
        isr.acks = first_acks(settings.me, partition, min_insync);
        isr
    }

    /// How far the leader may acknowledge: the latest value of [`Effects::acks`].
    #[must_use]
    pub fn acks(&self) -> AckLimit {
        self.acks
    }

    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// The committed partition epoch, which changes whenever the committed ISR does.
    #[must_use]
    pub fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    /// The committed ISR.
    #[must_use]
    pub fn committed(&self) -> &[BrokerId] {
        &self.isr
    }

    /// Whether the broker is a follower of this partition.
    #[must_use]
    pub fn has_follower(&self, id: BrokerId) -> bool {
        self.followers.contains_key(&id)
    }

    /// Whether all followers in the ISR have reported a log start offset of at least `start`.
    #[must_use]
    pub fn members_start_at(&self, start: Offset) -> bool {
        self.followers.iter().all(|(id, it)| it.log_start >= start || !self.isr.contains(id))
    }

    /// Whether all followers in the ISR have fetched in this leader epoch.
    #[must_use]
    pub fn have_members_fetched(&self) -> bool {
        self.followers.iter().all(|(id, it)| it.synced.is_some() || !self.isr.contains(id))
    }

    /// The ISR follower with the longest log among those that `is_wanted` accepts. It must have the record at
    /// `from`, or be about to fetch it.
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

    /// Whether a member of the committed ISR has not fetched since `since`. Nothing more is
    /// acknowledged until it does, or the controller removes it.
    #[must_use]
    pub fn has_silent_member(&self, since: Duration) -> bool {
        self.followers.iter().any(|(id, follower)| follower.heard < since && self.isr.contains(id))
    }

    /// The state of each follower.
    pub fn followers(&self) -> impl Iterator<Item = (BrokerId, &Follower)> {
        self.followers.iter().map(|(id, follower)| (*id, follower))
    }

    /// Handles an event, and checks the invariants.
    ///
    /// # Panics
    /// In a debug build, instead of reporting an [`Effects::violation`].
    pub fn handle(&mut self, at: &EventContext<'_>, event: Event<'_>) -> Effects {
        let before = Before::of(self);
        let effects = self.apply(at, event);
        match self.check(at, before, effects.propose.as_ref()) {
            // Ignore violations under a planted bug, which the simulator's invariants must find.
            Err(violation) if self.settings.plant.is_none() => self.violated(violation),
            _ => effects,
        }
    }

    fn apply(&mut self, at: &EventContext<'_>, event: Event<'_>) -> Effects {
        self.doubtful.take_if(|(_, until)| at.now >= *until);
        let propose = match event {
            Event::Fetched(fetch) => self.fetched(at, &fetch),
            Event::Published { partition, min_insync } => {
                self.published(at.now, partition, min_insync);
                None
            }
            Event::Responded { partition_epoch, response } => {
                self.on_response(at, partition_epoch, response)
            }
            Event::Tick => self.remove_laggards(at),
        };
        let high_watermark = self.limit(|(id, follower)| self.is_joining(at, id, follower));
        let acks = AckLimit { high_watermark, shortage: self.shortage() };
        let changed = std::mem::replace(&mut self.acks, acks) != acks;
        Effects { acks: changed.then_some(acks), propose, violation: None }
    }

    fn fetched(&mut self, at: &EventContext<'_>, fetch: &FollowerFetch) -> Option<Proposal> {
        let follower = self.followers.get_mut(&fetch.replica)?;
        let registered = (at.active)(fetch.replica);
        // Use the newer of two broker epochs: an earlier fetch may have brought one that our metadata does
        // not have yet.
        let newest = registered.unwrap_or(-1).max(follower.broker_epoch);
        if fetch.broker_epoch >= 0 && fetch.broker_epoch < newest {
            // Ignore a fetch that the follower sent before it restarted: it may have lost those records
            // since.
            return None;
        }
        follower.fetched(at.now, fetch, at.log.log_end);
        let follower = *follower;
        let has_all = follower.synced.is_some_and(|synced| {
            synced >= at.log.high_watermark && synced >= at.epoch_start
                || self.settings.plant == Some(PlantedBug::EarlyIsr)
        });
        // A follower may not join while its log start offset is below the leader's. If it were elected,
        // records that were already deleted would reappear.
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

    /// Proposes an ISR without the followers that have lagged for too long.
    fn remove_laggards(&mut self, at: &EventContext<'_>) -> Option<Proposal> {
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

    fn propose(&mut self, at: &EventContext<'_>, isr: Vec<BrokerId>) -> Proposal {
        let change = self.change(at, &isr);
        self.pending = Some(Pending { isr, is_doubtful: false });
        Proposal { change, not_before: at.now }
    }

    fn change(&self, at: &EventContext<'_>, isr: &[BrokerId]) -> AlterIsr {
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
            // Always report RECOVERED: a leader that serves requests has finished any recovery from an
            // unclean election.
            recovery: LeaderRecovery::Recovered,
        }
    }

    fn on_response(
        &mut self,
        at: &EventContext<'_>,
        requested: i32,
        response: Response<'_>,
    ) -> Option<Proposal> {
        if requested != self.partition_epoch {
            // Ignore the response: new metadata has already replaced the partition epoch that this proposal
            // was based on.
            return None;
        }
        let mut pending = self.pending.take()?;
        match response {
            Response::Committed { leader_epoch, partition_epoch, isr } => {
                match leader_epoch == self.leader_epoch {
                    true if partition_epoch > self.partition_epoch => {
                        self.commit(at.now, partition_epoch, isr);
                    }
                    // The partition epoch is the same, so the controller did not change the ISR.
                    true => {}
                    // The leader epoch has changed. Keep the proposal pending until the metadata reports the
                    // new leader.
                    false => self.pending = Some(pending),
                }
                None
            }
            Response::Rejected(code) if NOT_TAKEN.contains(&code) => {
                if pending.is_doubtful {
                    self.doubtful = Some((pending.isr, at.now + IN_FLIGHT_MAX));
                }
                None
            }
            Response::Rejected(code) if OUTDATED.contains(&code) => {
                // Our metadata is stale, so the proposal may have been committed. Keep it pending until new
                // metadata arrives, so that every proposed member counts for the high watermark.
                self.pending = Some(pending);
                None
            }
            Response::Rejected(_) | Response::Lost => {
                pending.is_doubtful |= matches!(response, Response::Lost);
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

    /// Applies a committed ISR. Proposals based on an earlier partition epoch can no longer
    /// succeed.
    fn commit(&mut self, now: Duration, partition_epoch: i32, isr: &[BrokerId]) {
        self.partition_epoch = partition_epoch;
        for id in self.isr.iter().filter(|id| !isr.contains(id)) {
            // Reset the state of a follower that left the ISR, so that it must catch up again before it
            // rejoins.
            self.followers.insert(*id, Follower::unheard(now, false));
        }
        self.isr = isr.to_vec();
        self.catch_ups.retain(|id| !isr.contains(&id));
        (self.pending, self.doubtful) = (None, None);
    }

    fn assign(&mut self, now: Duration, replicas: &[BrokerId]) {
        self.replicas = replicas.to_vec();
        self.followers.retain(|id, _| replicas.contains(id));
        self.catch_ups.retain(|id| replicas.contains(&id));
        self.divergences.retain(|id| replicas.contains(&id));
        for id in replicas.iter().filter(|id| **id != self.settings.me) {
            let in_sync = self.isr.contains(id);
            self.followers.entry(*id).or_insert_with(|| Follower::unheard(now, in_sync));
        }
    }

    /// Whether a follower outside the ISR is about to join it. The high watermark then waits for this
    /// follower, which under load could otherwise never reach it. A follower that is still catching up is not
    /// waited for, because that would delay clients. A follower that reports no log start offset cannot join.
    fn is_joining(&self, at: &EventContext<'_>, id: BrokerId, follower: &Follower) -> bool {
        follower.is_near
            && follower.log_start >= Offset::ZERO
            && follower.is_caught_up(at.now, self.settings.lag_max, at.log.log_end)
            && may_join(at, id, follower)
            && self.settings.plant != Some(PlantedBug::EarlyIsr)
    }

    /// The offset below which all replicas that count for the high watermark have everything on
    /// disk.
    fn limit(&self, joins: impl Fn((BrokerId, &Follower)) -> bool) -> Offset {
        let me = self.settings.me;
        let (proposed, doubtful) = match self.settings.plant {
            Some(PlantedBug::EarlyIsr) => (&[][..], &[][..]),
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

    /// The ISRs that the controller may have committed without this leader's knowledge: that of the pending
    /// proposal, and that of an earlier proposal whose response was lost.
    fn possible_members(&self) -> (&[BrokerId], &[BrokerId]) {
        let proposed = self.pending.as_ref().map_or(&[][..], |pending| &pending.isr);
        (proposed, self.doubtful.as_ref().map_or(&[][..], |(ids, _)| ids))
    }

    /// The offset up to which a follower's log is on disk; 0 until it has fetched.
    fn synced(&self, id: BrokerId) -> Offset {
        self.followers.get(&id).and_then(|follower| follower.synced).unwrap_or_default()
    }

    fn shortage(&self) -> Option<IsrShortage> {
        shortage(&self.replicas, &self.isr, self.min_insync)
    }
}

/// The offset up to which the leader `me` may acknowledge records of `partition` before any follower has
/// fetched.
#[must_use]
pub fn first_acks(me: BrokerId, partition: &Partition, min_insync: u32) -> AckLimit {
    let is_alone = partition.isr.iter().all(|id| *id == me);
    AckLimit {
        high_watermark: if is_alone { AckLimit::ALONE.high_watermark } else { Offset::ZERO },
        shortage: shortage(&partition.replicas, &partition.isr, min_insync),
    }
}

/// Whether the ISR is too small for `acks=all`. The minimum is capped at the number of replicas.
fn shortage(replicas: &[BrokerId], isr: &[BrokerId], min_insync: u32) -> Option<IsrShortage> {
    let count = |brokers: &[BrokerId]| u32::try_from(brokers.len()).unwrap_or(u32::MAX);
    let (isr, min) = (count(isr), min_insync.min(count(replicas)));
    (isr < min).then_some(IsrShortage { isr, min })
}

/// Whether the controller would accept the follower into the ISR: it is active, and still has the
/// broker epoch that it fetched with.
fn may_join(at: &EventContext<'_>, id: BrokerId, follower: &Follower) -> bool {
    (at.active)(id)
        .is_some_and(|epoch| follower.broker_epoch == epoch || follower.broker_epoch == -1)
}

/// Error codes after which the ISR is unchanged: OPERATION_NOT_ATTEMPTED, INELIGIBLE_REPLICA.
const NOT_TAKEN: [i16; 2] = [55, 107];
/// Error codes that mean that this leader's metadata is out of date: UNKNOWN_TOPIC_OR_PARTITION,
/// INVALID_REQUEST, FENCED_LEADER_EPOCH, INVALID_UPDATE_VERSION, UNKNOWN_TOPIC_ID,
/// NEW_LEADER_ELECTED.
const OUTDATED: [i16; 6] = [3, 42, 74, 95, 100, 108];
/// The backoff before a proposal is sent again.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// How long a controller may still process a request whose connection broke.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(30);
