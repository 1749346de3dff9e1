//! Gathers the partitions of a lightly loaded topic on few cores, and spreads them again when the load rises.
//!
//! A request costs two messages and two wake-ups for each core that it involves, which under a light load is most
//! of its cost. A partition that has left the core which the [map](super::CoreMap) gives it is a *guest*, and the
//! core that serves it is its *host*. The map does not change. So a new topic and a starting node use all cores,
//! and spreading restores the balance and the pairs of cores and directories.
//!
//! A state machine without I/O. These rules keep a topic from flapping:
//!
//! - It is gathered only if that at least halves its cores, and has been possible for [`ROUNDS_MIN`] rounds.
//! - A host is filled to well below the load at which its guests leave.
//! - Each gathering doubles the rounds before the topic's next one.

use std::cmp::Reverse;
use std::ops::{Add, Sub};

use engine::ids::{CoreId, TopicId};
use lean::{SortedMap, SortedSet};

use super::hot::{APPEND_COST, GAIN_MIN, Load, ROUNDS_MIN};
use super::{Move, PartitionKey, first_owner};

/// What one core did per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CoreLoad {
    /// The core's CPU time.
    pub busy_us: u64,
    /// The messages that the core sent to other cores.
    pub messages: u64,
    /// The bytes that the core's partitions wrote and read.
    pub record_bytes: u64,
}

/// The state machine.
#[derive(Debug)]
pub struct PartitionGatherer {
    /// How far a host is filled.
    capacity: Cost,
    round: u64,
    guests: SortedMap<PartitionKey, Guest>,
    /// The number of rounds in a row in which each topic could have been gathered.
    streaks: SortedMap<TopicId, u32>,
    backoffs: SortedMap<TopicId, Backoff>,
}

#[derive(Clone, Copy, Debug)]
struct Guest {
    /// The guest's core in the map.
    own: CoreId,
    host: CoreId,
    /// Whether the guest's topic is being spread.
    is_leaving: bool,
}

#[derive(Clone, Copy, Debug)]
struct Backoff {
    doublings: u32,
    /// The round in which the backoff expires.
    until: u64,
}

/// What partitions with a load take of a core.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    busy_us_per_s: u64,
    record_bytes_per_s: u64,
    partitions: u64,
}

/// A partition that may be gathered.
#[derive(Clone, Copy)]
struct Candidate {
    load: Load,
    cost: Cost,
}

impl PartitionGatherer {
    /// The state for cores that each have so much cache, and keep so many active segments open.
    #[must_use]
    pub fn new(cache_bytes: u64, open_files: usize) -> Self {
        let capacity = Cost {
            busy_us_per_s: GATHER_BUSY_US,
            record_bytes_per_s: cache_bytes / CACHED_S,
            partitions: (cache_bytes / PARTITION_CACHE_BYTES).min(open_files as u64),
        };
        let (guests, streaks, backoffs) = Default::default();
        Self { capacity, round: 0, guests, streaks, backoffs }
    }

    /// Handles one round's loads, and returns the moves to make. The caller reports the moves that succeed.
    pub fn next_round(&mut self, loads: &[Load], cores: &[CoreLoad]) -> Vec<Move> {
        self.round += 1;
        self.backoffs.retain(|_, backoff| self.round < backoff.until);
        let before = std::mem::take(&mut self.streaks);
        // A move that was postponed is attempted again.
        let mut moves = self.returns(|_, guest| guest.is_leaving);
        // The caller gives up after some timeouts, so each round begins with another one.
        let first = (self.round as usize).checked_rem(moves.len()).unwrap_or(0);
        moves.rotate_left(first);
        let leaving: SortedSet<TopicId> = moves.iter().map(|it| it.partition.topic).collect();
        let (mut totals, topics) = costs(loads, cores);
        for (topic, candidates) in topics {
            if leaving.contains(&topic) {
                continue;
            }
            let Some(plan) = self.plan(candidates, &totals, cores) else { continue };
            let streak = before.get(&topic).map_or(1, |streak| streak.saturating_add(1));
            let doublings = self.backoffs.get(&topic).map_or(0, |backoff| backoff.doublings);
            let guests = self.guests.len() + moves.len() + plan.len();
            if streak < (ROUNDS_MIN << doublings) || guests > GUESTS_MAX {
                self.streaks.insert(topic, streak);
                continue;
            }
            let doublings = (doublings + 1).min(DOUBLINGS_MAX);
            self.backoffs.insert(topic, Backoff { doublings, until: self.round + BACKOFF_ROUNDS });
            for (Candidate { load, cost }, to) in plan {
                totals[to.index()] = totals[to.index()] + cost;
                moves.push(Move { partition: load.partition, from: load.core, to });
            }
        }
        moves
    }

    /// Handles a host's latest load. If it is too high, returns the moves that spread the topics of its guests.
    pub fn check_host(&mut self, host: CoreId, load: CoreLoad) -> Vec<Move> {
        let bytes_max = 2 * self.capacity.record_bytes_per_s;
        if load.busy_us < SPREAD_BUSY_US && load.record_bytes <= bytes_max {
            return Vec::new();
        }
        let here = self.guests.iter().filter(|(_, it)| it.host == host && !it.is_leaving);
        let topics: SortedSet<TopicId> = here.map(|(key, _)| key.topic).collect();
        self.returns(|key, _| topics.contains(&key.topic))
    }

    /// Returns the moves that spread all topics.
    pub fn spread_all(&mut self) -> Vec<Move> {
        self.returns(|_, _| true)
    }

    /// Records that one of the returned moves was made.
    pub fn moved(&mut self, Move { partition, from, to }: Move) {
        let own = self.guests.remove(&partition).map_or(from, |guest| guest.own);
        if own != to {
            self.guests.insert(partition, Guest { own, host: to, is_leaving: false });
        }
    }

    /// Forgets the guests that were deleted, or have moved for another reason.
    pub fn refresh(&mut self, owner: impl Fn(PartitionKey) -> Option<CoreId>) {
        self.guests.retain(|key, guest| owner(*key) == Some(guest.host));
    }

    /// Whether this move takes a guest back to its core in the map.
    #[must_use]
    pub fn is_return(&self, planned: Move) -> bool {
        self.guests.get(&planned.partition).is_some_and(|guest| guest.own == planned.to)
    }

    /// The cores that have guests.
    #[must_use]
    pub fn hosts(&self) -> SortedSet<CoreId> {
        self.guests.values().map(|guest| guest.host).collect()
    }

    /// Turns the loads into those that [`hot`](super::hot) balances: guests count for their cores in the map,
    /// and their topics do not move.
    pub fn hide_guests(&self, loads: &mut [Load]) {
        let topics: SortedSet<TopicId> = self.guests.keys().map(|key| key.topic).collect();
        for load in loads.iter_mut().filter(|load| topics.contains(&load.partition.topic)) {
            load.core = self.guests.get(&load.partition).map_or(load.core, |guest| guest.own);
            load.is_movable = false;
        }
    }

    /// The moves of the selected guests to their own cores. The map gives neighbouring partitions different
    /// cores, so in this order all cores get work early.
    fn returns(&mut self, select: impl Fn(&PartitionKey, &Guest) -> bool) -> Vec<Move> {
        let mut moves = Vec::new();
        for (key, guest) in self.guests.iter_mut() {
            if select(key, guest) {
                guest.is_leaving = true;
                moves.push(Move { partition: *key, from: guest.host, to: guest.own });
            }
        }
        moves
    }

    /// The partitions of one topic that move, each with its host; `None` if gathering is not worth it.
    fn plan(
        &self,
        mut pending: Vec<Candidate>,
        totals: &[Cost],
        cores: &[CoreLoad],
    ) -> Option<Vec<(Candidate, CoreId)>> {
        // What each of the topic's cores has without the topic.
        let mut others: SortedMap<CoreId, Cost> = SortedMap::new();
        for Candidate { load, cost } in &pending {
            let rest = others.entry(load.core).or_insert(totals[load.core.index()]);
            *rest = *rest - *cost;
        }
        let width = others.len();
        let load: u64 = pending.iter().map(|it| it.load.bytes_per_s).sum();
        let messages: u64 = others.keys().map(|core| cores[core.index()].messages).sum();
        // Requests to all cores cost each a message or more for every append to one partition. With far fewer,
        // most connections are on their partitions' cores, and gathering would add messages.
        let records: u64 = pending.iter().map(|it| it.load.record_bytes_per_s).sum();
        let appends = load.saturating_sub(records) / APPEND_COST / pending.len() as u64;
        if load < GAIN_MIN || messages < MESSAGES_MIN.max(appends / 2) * width as u64 {
            return None;
        }
        let guests = pending.iter().filter(|it| self.guests.contains_key(&it.load.partition));
        let present: SortedSet<CoreId> = guests.map(|it| it.load.core).collect();
        let mut hosts: Vec<(CoreId, Cost)> = others.into_iter().collect();
        hosts.retain(|(core, _)| core.index() >= first_owner(cores.len()));
        // Of equal cores, core 0 comes last, because it also handles the metadata.
        hosts.sort_by_key(|&(core, used)| (!present.contains(&core), used, Reverse(core)));
        let mut plan = Vec::new();
        for (host, mut used) in hosts.into_iter().take(width / 2) {
            for stays in [true, false] {
                pending.retain(|it| {
                    let is_taken = (it.load.core == host) == stays && self.fits(used + it.cost);
                    if is_taken {
                        used = used + it.cost;
                        plan.extend((!stays).then_some((*it, host)));
                    }
                    !is_taken
                });
            }
        }
        pending.is_empty().then_some(plan)
    }

    fn fits(&self, cost: Cost) -> bool {
        cost.busy_us_per_s <= self.capacity.busy_us_per_s
            && cost.record_bytes_per_s <= self.capacity.record_bytes_per_s
            && cost.partitions <= self.capacity.partitions
    }
}

impl Add for Cost {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            busy_us_per_s: self.busy_us_per_s + other.busy_us_per_s,
            record_bytes_per_s: self.record_bytes_per_s + other.record_bytes_per_s,
            partitions: self.partitions + other.partitions,
        }
    }
}

impl Sub for Cost {
    type Output = Self;

    fn sub(self, part: Self) -> Self {
        Self {
            busy_us_per_s: self.busy_us_per_s - part.busy_us_per_s,
            record_bytes_per_s: self.record_bytes_per_s - part.record_bytes_per_s,
            partitions: self.partitions - part.partitions,
        }
    }
}

/// The total of each core, and the movable partitions of each topic. A core's CPU time is divided among its
/// partitions by their loads. That overstates them: it includes the wake-ups that gathering saves.
fn costs(loads: &[Load], cores: &[CoreLoad]) -> (Vec<Cost>, SortedMap<TopicId, Vec<Candidate>>) {
    let mut sums = vec![0_u64; cores.len()];
    for load in loads {
        sums[load.core.index()] += load.bytes_per_s;
    }
    let busy = |core: &CoreLoad| Cost { busy_us_per_s: core.busy_us, ..Cost::default() };
    let mut totals: Vec<Cost> = cores.iter().map(busy).collect();
    let mut topics: SortedMap<TopicId, Vec<Candidate>> = SortedMap::new();
    for &load in loads {
        let (at, record_bytes_per_s) = (load.core.index(), load.record_bytes_per_s);
        let busy_us_per_s = cores[at].busy_us.saturating_mul(load.bytes_per_s) / sums[at].max(1);
        let cost = Cost { busy_us_per_s, record_bytes_per_s, partitions: 1 };
        totals[at] = totals[at] + Cost { busy_us_per_s: 0, ..cost };
        if load.is_movable {
            topics.entry(load.partition.topic).or_default().push(Candidate { load, cost });
        }
    }
    (totals, topics)
}

/// The CPU time per second up to which a host is filled, and that at which its guests leave.
const GATHER_BUSY_US: u64 = 350_000;
const SPREAD_BUSY_US: u64 = 500_000;
/// A host's cache holds so many seconds of its traffic. At twice that traffic, its guests leave.
const CACHED_S: u64 = 4;
/// The least cache that a host has for each partition with a load.
const PARTITION_CACHE_BYTES: u64 = 256 << 10;
/// Below so many messages per second and core, there is little to save.
const MESSAGES_MIN: u64 = 10;
/// The most guests of a node. They return one after the other, which must take only seconds.
const GUESTS_MAX: usize = 256;
/// With rounds of 10 seconds, a topic waits for at most half an hour, and its past counts for four hours.
const DOUBLINGS_MAX: u32 = 6;
const BACKOFF_ROUNDS: u64 = 1_440;

#[cfg(test)]
mod tests;
