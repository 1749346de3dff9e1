//! Decides which partitions move from a busy core to a quieter one while they serve.
//!
//! A state machine without I/O. It gets the partitions' loads once per round, a fixed interval. A move delays
//! requests and empties the partition's cache, so several rules keep moves rare:
//!
//! - The quieter core has at most three quarters of the busy core's load.
//! - The partition's load is at most two thirds of the difference. So a hot partition that is alone stays, and
//!   moving it back would never be an improvement at the same loads.
//! - The move relieves the busy core of a twentieth of its load, and of [`GAIN_MIN`] at least.
//! - The core has had such a move to make for [`ROUNDS_MIN`] rounds in a row.
//! - A partition that has moved stays for [`REST_ROUNDS`] rounds.
//!
//! A move to the NUMA node of the partition's drive comes before any other. The others remain possible, so the cores
//! of a node without a drive get work too.

use std::cmp::Reverse;

use engine::ids::CoreId;
use lean::{SortedMap, SortedSet};

use super::{Move, PartitionKey, first_owner};

/// The load of one partition in the last round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    pub partition: PartitionKey,
    /// The partition's owner core.
    pub core: CoreId,
    /// Bytes written and read per second, with a fixed cost for each append.
    pub bytes_per_s: u64,
    /// The same without that cost.
    pub record_bytes_per_s: u64,
    /// Whether the partition may move at all. Its load counts in any case.
    pub is_movable: bool,
    /// The NUMA node of the partition's log directory's drive, if that is known.
    pub numa_node: Option<usize>,
}

/// The state machine.
#[derive(Clone, Debug)]
pub struct HotPartitions {
    round: u64,
    /// For each core, the number of rounds in a row in which it had a partition to give away.
    streaks: Vec<u32>,
    /// The partitions that were chosen recently.
    rests: SortedMap<PartitionKey, Rest>,
    /// The NUMA node of each core; empty if they are unknown.
    numa_nodes: Vec<usize>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Rest {
    /// The first round in which the partition may be chosen again.
    until: u64,
    /// How many of the partition's moves in a row were postponed.
    postponed: u32,
}

impl HotPartitions {
    /// The state for a node with so many cores, before the first round.
    #[must_use]
    pub fn new(cores: usize) -> Self {
        Self { round: 0, streaks: vec![0; cores], rests: SortedMap::new(), numa_nodes: Vec::new() }
    }

    /// Sets the NUMA node of each core.
    #[must_use]
    pub fn on_numa_nodes(self, nodes: &[usize]) -> Self {
        Self { numa_nodes: nodes.to_vec(), ..self }
    }

    /// Handles one round's loads, and returns the moves to make. No two of them share a core. The caller
    /// reports the outcome of each.
    pub fn next_round(&mut self, loads: &[Load]) -> Vec<Move> {
        self.round += 1;
        self.rests.retain(|_, rest| self.round < rest.until + REST_ROUNDS);
        let cores = self.streaks.len();
        let (mut totals, mut candidates) = (vec![0_u64; cores], vec![Vec::new(); cores]);
        // A core that gets no new partitions is the target only if all others have work.
        totals[..first_owner(cores)].fill(GAIN_MIN);
        for load in loads {
            let core = load.core.index();
            totals[core] = totals[core].saturating_add(load.bytes_per_s);
            let rests = self.rests.get(&load.partition).is_some_and(|it| self.round < it.until);
            if load.is_movable && !rests {
                candidates[core].push(load);
            }
        }
        let mut quietest: Vec<_> = (0..).map(CoreId).take(cores).collect();
        quietest.sort_by_key(|core| totals[core.index()]);
        let mut targets = quietest.clone();
        let before = std::mem::replace(&mut self.streaks, vec![0; cores]);
        let mut moves = Vec::new();
        for &from in quietest.iter().rev() {
            let Some((partition, to)) =
                self.choose(from, &candidates[from.index()], &targets, &totals)
            else {
                continue;
            };
            targets.retain(|core| *core != to);
            let streak = before[from.index()].saturating_add(1);
            self.streaks[from.index()] = streak;
            if streak >= ROUNDS_MIN && moves.len() < MOVES_MAX {
                moves.push(Move { partition, from, to });
            }
        }
        moves
    }

    /// The partition that `from` gives away, and the core that gets it. `targets` are the cores that get no other
    /// partition in this round, the quietest first.
    fn choose(
        &self,
        from: CoreId,
        candidates: &[&Load],
        targets: &[CoreId],
        totals: &[u64],
    ) -> Option<(PartitionKey, CoreId)> {
        let quietest = *targets.first().filter(|_| targets.contains(&from))?;
        let best_for = |to: CoreId, candidates: &[&Load]| {
            Some((best(candidates, totals[from.index()], totals[to.index()])?, to))
        };
        let mut tried = SortedSet::new();
        let near = targets.iter().find_map(|&to| {
            let node = *self.numa_nodes.get(to.index()).filter(|node| tried.insert(**node))?;
            let near = candidates.iter().copied().filter(|load| load.numa_node == Some(node));
            best_for(to, &near.collect::<Vec<_>>())
        });
        near.or_else(|| best_for(quietest, candidates))
    }

    /// Records that a partition has moved.
    pub fn moved(&mut self, partition: PartitionKey) {
        self.rests.insert(partition, Rest { until: self.round + REST_ROUNDS, postponed: 0 });
    }

    /// Records that a partition could not move now. It is skipped for longer after each such attempt, and
    /// another partition of its core gets its turn.
    pub fn postponed(&mut self, partition: PartitionKey) {
        let rest = self.rests.entry(partition).or_default();
        rest.until = self.round + 2_u64.saturating_pow(rest.postponed).min(REST_ROUNDS);
        rest.postponed = rest.postponed.saturating_add(1);
    }
}

/// The partition whose move best evens out two cores with the loads `busy` and `quiet`, if any is worth it.
fn best(candidates: &[&Load], busy: u64, quiet: u64) -> Option<PartitionKey> {
    let gap = busy.checked_sub(quiet).filter(|gap| *gap >= busy / 4)?;
    let gain = |load: &Load| load.bytes_per_s.min(gap - load.bytes_per_s);
    let fitting = candidates.iter().filter(|load| load.bytes_per_s <= gap / 3 * 2);
    // Of two partitions with the same gain, the lighter one has fewer clients to delay.
    let best = fitting.max_by_key(|load| (gain(load), Reverse(load.bytes_per_s)))?;
    (gain(best) >= GAIN_MIN.max(busy / 20)).then_some(best.partition)
}

/// The fixed cost of an append, expressed in bytes.
pub const APPEND_COST: u64 = 4096;
/// The least load that a move must take off a core, in bytes per second.
pub const GAIN_MIN: u64 = 256 << 10;
/// The rounds for which a core must be busier than another, so that a burst moves nothing.
pub const ROUNDS_MIN: u32 = 3;
/// The rounds for which a partition stays on its new core.
pub const REST_ROUNDS: u64 = 30;
/// The most moves in one round. They are made one after the other.
const MOVES_MAX: usize = 8;

#[cfg(test)]
mod tests;
