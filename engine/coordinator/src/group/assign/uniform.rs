//! The `uniform` assignor: every member gets as many partitions as the others, give or take one,
//! and keeps its previous partitions where possible. If subscriptions differ, the load is balanced
//! as far as they allow.

use std::rc::Rc;

use lean::{SortedMap, SortedSet};
use wire::primitives::Uuid;

use super::{MemberToAssign, Partitions};

pub(super) fn assign(
    members: &[MemberToAssign<'_>],
    topics: &SortedMap<Uuid, i32>,
) -> Vec<Partitions> {
    let Some(first) = members.first() else { return Vec::new() };
    let alike = members
        .iter()
        .all(|member| Rc::ptr_eq(&member.topics, &first.topics) || member.topics == first.topics);
    let mut partial = PartialAssignment::keep(members, topics);
    match alike {
        true => partial.level_all(members, topics),
        false => partial.level_by_topic(members, topics),
    }
    partial.assigned
}

/// Partitions assigned so far.
struct PartialAssignment {
    assigned: Vec<Partitions>,
    loads: Vec<usize>,
    taken: SortedSet<(Uuid, i32)>,
}

impl PartialAssignment {
    /// Every member keeps the partitions that still exist and that it still subscribes to. If two
    /// members claim a partition (records of two group states were mixed), the first claim wins.
    fn keep(members: &[MemberToAssign<'_>], topics: &SortedMap<Uuid, i32>) -> Self {
        let count = members.len();
        let mut partial = Self {
            assigned: vec![Partitions::new(); count],
            loads: vec![0; count],
            taken: SortedSet::new(),
        };
        for (at, member) in members.iter().enumerate() {
            for (topic, partitions) in member.had.into_iter().flatten() {
                let Some(count) = topics.get(topic) else { continue };
                if !member.topics.contains(topic) {
                    continue;
                }
                for partition in partitions.range(0..*count) {
                    partial.give(at, *topic, *partition);
                }
            }
        }
        partial
    }

    /// Assigns a partition to member `to`, unless it is already assigned.
    fn give(&mut self, to: usize, topic: Uuid, partition: i32) {
        if self.taken.insert((topic, partition)) {
            self.assigned[to].entry(topic).or_default().insert(partition);
            self.loads[to] += 1;
        }
    }

    fn take(&mut self, from: usize, topic: Uuid, partition: i32) {
        if let Some(partitions) = self.assigned[from].get_mut(&topic)
            && partitions.remove(&partition)
        {
            if partitions.is_empty() {
                self.assigned[from].remove(&topic);
            }
            self.taken.remove(&(topic, partition));
            self.loads[from] -= 1;
        }
    }

    /// For members that all read the same topics: partitions above a member's quota go to members
    /// below it.
    fn level_all(&mut self, members: &[MemberToAssign<'_>], topics: &SortedMap<Uuid, i32>) {
        let read = &members[0].topics;
        let counts = topics.iter().filter(|(topic, _)| read.contains(topic));
        let counts: Vec<(Uuid, i32)> = counts.map(|(topic, count)| (*topic, *count)).collect();
        let total: usize =
            counts.iter().map(|(_, count)| usize::try_from(*count).unwrap_or(0)).sum();
        let (quota, mut over) = (total / members.len(), total % members.len());
        let mut quotas = vec![quota; members.len()];
        // If the partitions do not divide evenly, give the extra ones first to members that are already above
        // the quota.
        for (at, load) in self.loads.iter().enumerate() {
            if *load > quota && over > 0 {
                quotas[at] += 1;
                over -= 1;
            }
        }
        for mine in quotas.iter_mut().filter(|mine| **mine == quota) {
            if over == 0 {
                break;
            }
            *mine += 1;
            over -= 1;
        }
        for (at, quota) in quotas.iter().enumerate() {
            let surplus = self.loads[at].saturating_sub(*quota);
            let last: Vec<_> = all_of(&self.assigned[at]).rev().take(surplus).collect();
            for (topic, partition) in last {
                self.take(at, topic, partition);
            }
        }
        let mut at = 0;
        for (topic, count) in counts {
            for partition in 0..count {
                if self.taken.contains(&(topic, partition)) {
                    continue;
                }
                while self.loads[at] >= quotas[at] {
                    at += 1;
                }
                self.give(at, topic, partition);
            }
        }
    }

    /// For members that read different topics: free partitions go to the least loaded reader,
    /// topics with the most partitions per reader first. Then partitions move from the most to the
    /// least loaded reader of a topic as long as that helps.
    fn level_by_topic(&mut self, members: &[MemberToAssign<'_>], topics: &SortedMap<Uuid, i32>) {
        let mut readers: SortedMap<Uuid, Vec<usize>> = SortedMap::new();
        for (at, member) in members.iter().enumerate() {
            for topic in member.topics.iter().filter(|topic| topics.contains_key(topic)) {
                readers.entry(*topic).or_default().push(at);
            }
        }
        let mut order: Vec<(Uuid, i32)> =
            readers.keys().map(|topic| (*topic, topics[topic])).collect();
        let share = |(topic, count): &(Uuid, i32)| {
            let among = readers[topic].len();
            // Partitions per subscriber, in thousandths.
            i64::from(*count) * 1_000 / i64::try_from(among).unwrap_or(i64::MAX)
        };
        order.sort_by_key(|it| (std::cmp::Reverse(share(it)), it.0));
        for (topic, count) in &order {
            for partition in 0..*count {
                if !self.taken.contains(&(*topic, partition)) {
                    let least = self.least_loaded(&readers[topic]);
                    self.give(least, *topic, partition);
                }
            }
        }
        for _ in 0..ROUNDS_MAX {
            let moved = order.iter().fold(false, |moved, (topic, _)| {
                self.level_topic(*topic, &readers[topic]) || moved
            });
            if !moved {
                return;
            }
        }
    }

    fn least_loaded(&self, readers: &[usize]) -> usize {
        let least = readers.iter().copied().min_by_key(|at| (self.loads[*at], *at));
        least.expect("a topic that is assigned has readers")
    }

    fn level_topic(&mut self, topic: Uuid, readers: &[usize]) -> bool {
        let mut moved = false;
        loop {
            let to = self.least_loaded(readers);
            let having =
                readers.iter().copied().filter(|at| self.assigned[*at].contains_key(&topic));
            let Some(from) = having.max_by_key(|at| self.loads[*at]) else { return moved };
            if self.loads[from] <= self.loads[to] + 1 {
                return moved;
            }
            let last = self.assigned[from].get(&topic).and_then(|partitions| partitions.last());
            let partition = *last.expect("it has some of the topic");
            self.take(from, topic, partition);
            self.give(to, topic, partition);
            moved = true;
        }
    }
}

fn all_of(partitions: &Partitions) -> impl DoubleEndedIterator<Item = (Uuid, i32)> {
    partitions.iter().flat_map(|(topic, ids)| ids.iter().map(move |id| (*topic, *id)))
}

/// Maximum number of balancing rounds over all topics. Each round lowers the sum of the squared
/// loads, and the first few do nearly all of the work.
const ROUNDS_MAX: usize = 16;
