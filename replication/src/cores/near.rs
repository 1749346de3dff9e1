//! Gives partitions cores on the NUMA node of their log directory's drive.
//!
//! Partitions only exchange their cores, and only with partitions of about the same load. So every core keeps its
//! share of the work, also on a NUMA node that has no drive.

use engine::ids::{CoreId, TopicId};
use lean::{SortedMap, SortedSet};

use super::{CoreMap, PartitionKey, Placement, first_owner};

/// A partition, and the NUMA node of its drive if that is known.
pub type PartitionOnDrive = (PartitionKey, Option<usize>);

impl CoreMap {
    /// Sets the NUMA node of each core. Call it once the map has its number of cores. A list of another length
    /// means that the nodes are unknown.
    pub fn set_numa_nodes(&mut self, nodes: &[usize]) {
        if nodes.len() != self.cores.len() {
            return;
        }
        self.numa_nodes = nodes.to_vec();
        // Equal cores take new partitions from one NUMA node after the other, so that all drives fill evenly
        // from near cores.
        let mut order: Vec<CoreId> = self.ids().collect();
        order.sort_by_key(|core| {
            let (rank, count) = self.rank_on_numa_node(*core);
            ((2 * rank + 1) * nodes.len() / count.max(1), *core)
        });
        self.turns = vec![0; nodes.len()];
        for (turn, core) in order.into_iter().enumerate() {
            self.turns[core.index()] = turn;
        }
    }

    /// The NUMA node of a core, if it is known.
    #[must_use]
    pub fn numa_node(&self, core: CoreId) -> Option<usize> {
        self.numa_nodes.get(core.index()).copied()
    }

    /// Of the cores that get new partitions on `core`'s NUMA node: how many precede it, and how many there are.
    #[must_use]
    pub fn rank_on_numa_node(&self, core: CoreId) -> (usize, usize) {
        let owners = self.ids().skip(first_owner(self.cores.len()));
        let near = owners.filter(|other| self.numa_node(*other) == self.numa_node(core));
        near.fold((0, 0), |(rank, count), other| (rank + usize::from(other < core), count + 1))
    }

    /// Exchanges the cores of these partitions, none of which may be serving, so that more of them are near
    /// their drives. A partition that is near stays.
    pub fn bring_near(&mut self, partitions: &[PartitionOnDrive]) {
        // Exchanges within a topic come first, because they keep it spread over the cores.
        for within_topic in [true, false] {
            let mut groups: SortedMap<(Option<TopicId>, u64), Vec<PartitionOnDrive>> =
                SortedMap::new();
            for &(key, drive) in partitions {
                let Some(placement) = self.placements.get(&key) else { continue };
                if self.numa_node(placement.core).is_some_and(|node| Some(node) != drive) {
                    let group = (within_topic.then_some(key.topic), class(placement.weight()));
                    groups.entry(group).or_default().push((key, drive));
                }
            }
            groups.into_values().for_each(|group| self.exchange(&group));
        }
    }

    /// Deals the cores of partitions that are not near their drives out among them again.
    fn exchange(&mut self, far: &[PartitionOnDrive]) {
        // The partitions whose cores no other has claimed, by the NUMA node of those cores.
        let mut offers: SortedMap<Option<usize>, Vec<PartitionKey>> = SortedMap::new();
        for (key, _) in far.iter().rev() {
            offers.entry(self.numa_node(self.placements[key].core)).or_default().push(*key);
        }
        let (mut cores, mut unserved) = (Vec::new(), SortedSet::new());
        for &(key, drive) in far {
            match offers.get_mut(&drive).and_then(Vec::pop) {
                Some(giver) => cores.push((key, self.placements[&giver].core)),
                None => unserved.extend([key]),
            }
        }
        // Of the other partitions, only those that have lost their cores move, so a second call changes nothing.
        let left = offers.into_values().flatten().filter(|key| !unserved.remove(key));
        let left: Vec<CoreId> = left.map(|key| self.placements[&key].core).collect();
        cores.extend(unserved.into_iter().zip(left));
        for (key, core) in cores {
            self.put(key, Placement { core, ..self.placements[&key] });
        }
    }
}

/// The same number for weights that differ by less than a quarter: the three highest bits.
fn class(weight: u64) -> u64 {
    let dropped = weight.ilog2().saturating_sub(2);
    weight >> dropped << dropped
}

#[cfg(test)]
mod tests {
    use engine::ids::PartitionId;
    use proptest::prelude::*;
    use wire::primitives::Uuid;

    use super::*;

    fn key(topic: u8, partition: usize) -> PartitionKey {
        PartitionKey { topic: TopicId(Uuid([topic; 16])), partition: PartitionId(partition as i32) }
    }

    /// A map with a partition for each topic and drive.
    fn placed(nodes: &[usize], of: &[(u8, Option<usize>)]) -> (CoreMap, Vec<PartitionOnDrive>) {
        let mut map = CoreMap::new(nodes.len() as u16);
        let all = of.iter().enumerate().map(|(nth, (topic, drive))| (key(*topic, nth), *drive));
        let all: Vec<_> = all.collect();
        map.place(all.iter().map(|(key, _)| *key));
        map.set_numa_nodes(nodes);
        (map, all)
    }

    fn near(map: &CoreMap, all: &[PartitionOnDrive]) -> usize {
        let node = |key| map.numa_node(map.core_of(key).expect("placed"));
        all.iter().filter(|(key, drive)| node(*key) == *drive).count()
    }

    #[test]
    fn new_partitions_go_to_the_numa_nodes_in_turn() {
        let mut map = CoreMap::new(6);
        map.set_numa_nodes(&[0, 0, 0, 0, 1, 1]);
        assert_eq!(map.place((0..6).map(|nth| key(1, nth))), [0, 4, 1, 2, 5, 3].map(CoreId));
    }

    #[test]
    fn a_topic_comes_near_its_drives_and_stays_spread() {
        let of: Vec<_> = (0..16).map(|nth| (nth / 8, Some(usize::from(nth % 2)))).collect();
        let (mut map, all) = placed(&[0, 0, 0, 0, 1, 1, 1, 1], &of);
        assert_eq!(near(&map, &all), 8);
        map.bring_near(&all);
        assert_eq!(near(&map, &all), 16);
        assert_eq!(map.count_topic(key(0, 0).topic), [1; 8]);
    }

    #[test]
    fn cores_without_a_drive_keep_their_partitions() {
        let (mut map, all) = placed(&[0, 0, 1, 1], &[(1, Some(0)); 12]);
        let before = map.clone();
        map.bring_near(&all);
        assert_eq!(map, before);
    }

    #[test]
    fn a_busy_partition_does_not_change_places_with_an_idle_one() {
        let (mut map, all) = placed(&[0, 1], &[(1, Some(1)), (1, Some(0))]);
        map.note_load(all[0].0, 100 << 20);
        map.bring_near(&all);
        assert_eq!(near(&map, &all), 0);
        map.note_load(all[1].0, 105 << 20);
        map.bring_near(&all);
        assert_eq!(near(&map, &all), 2);
    }

    proptest! {
        #[test]
        fn as_many_as_possible_come_near_and_every_core_keeps_its_share(
            nodes in prop::collection::vec(0..3_usize, 1..20),
            of in prop::collection::vec((0..5_u8, prop::option::of(0..4_usize)), 0..60),
        ) {
            let (mut map, all) = placed(&nodes, &of);
            let totals = map.cores.clone();
            map.bring_near(&all);
            prop_assert_eq!(&map.cores, &totals);
            let possible = (0..3).map(|node| {
                let places = map.iter().filter(|(_, core)| nodes[core.index()] == node).count();
                places.min(of.iter().filter(|(_, drive)| *drive == Some(node)).count())
            });
            prop_assert_eq!(near(&map, &all), possible.sum::<usize>());
            let settled = map.clone();
            map.bring_near(&all);
            prop_assert_eq!(map, settled);
        }
    }
}
