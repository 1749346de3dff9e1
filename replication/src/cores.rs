//! Which core of this node owns which partition.
//!
//! A partition has one owner core. The map is stored in a file (one per node), so that a partition
//! returns to the core that holds its checkpoint, and measured load survives a restart.
//!
//! - A new partition goes to the core with the fewest partitions of its topic, then the least load.
//!   On a node with many cores, [core 0 gets none](first_owner).
//! - When the number of cores changes, as little as possible moves: the partitions of removed
//!   cores, and just enough from overfull cores to fill the new ones.
//! - [`CoreMap::rebalance`] evens out measured load at a start, when moves cost nothing. While the node
//!   serves, [`hot`] decides the moves.
//! - [`near`] gives partitions cores on the NUMA nodes of their drives.
//! - [`gather`] serves a lightly loaded topic on fewer cores than the map gives it.
//!
//! The map is deterministic: the same calls give the same map on every machine.

pub mod gather;
pub mod hot;
pub mod near;

use engine::ids::{CoreId, PartitionId, TopicId};
use lean::{SortedMap, SortedSet};
use wire::primitives::Uuid;

/// Identifies a partition by topic id, independently of the topic's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionKey {
    /// The topic's id; a topic created again under the same name is another topic.
    pub topic: TopicId,
    pub partition: PartitionId,
}

/// A partition that moves to another owner core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub partition: PartitionKey,
    /// The previous owner, which may be a core that no longer exists.
    pub from: CoreId,
    /// The new owner.
    pub to: CoreId,
}

/// Owner core and measured load of every partition of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoreMap {
    placements: SortedMap<PartitionKey, Placement>,
    cores: Vec<Total>,
    /// The NUMA node of each core, and its place in the order of equal cores. Both are empty if the nodes are
    /// unknown, and neither is stored.
    numa_nodes: Vec<usize>,
    turns: Vec<usize>,
}

/// Why a stored map cannot be used. The node logs this and starts with an empty map: the map affects only
/// speed, never correctness, because a start reads the checkpoints of all cores.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CoreMapError {
    /// The file is not a core map.
    #[error("not a core map: it starts with {0:02x?}")]
    Magic([u8; 4]),
    /// Written by a newer Odradek.
    #[error("the core map has version {found}; this program reads up to {VERSION}")]
    Newer {
        /// The file's version.
        found: u16,
    },
    /// The file's length differs from what its header declares.
    #[error("the core map has {found} bytes, but its header declares {expected}")]
    Length {
        /// The actual length.
        found: usize,
        /// The declared length.
        expected: usize,
    },
    /// The checksum over the whole file does not match.
    #[error("core map is damaged: checksum {found:08x}, computed {computed:08x}")]
    Checksum {
        /// The checksum in the file.
        found: u32,
        /// The checksum of the file's contents.
        computed: u32,
    },
    /// A core index is not below the file's number of cores.
    #[error("core map places a partition on core {core} of {cores}")]
    Core {
        core: u16,
        /// The number of cores in the map.
        cores: u16,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Placement {
    core: CoreId,
    load: u64,
}

impl Placement {
    fn weight(self) -> u64 {
        self.load.saturating_add(PARTITION_PRICE)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Total {
    partitions: u64,
    load: u64,
}

impl Total {
    /// The weight used to compare cores: measured bytes per second plus a fixed cost per partition,
    /// because even an idle one costs timers, memory and recovery.
    fn weight(self) -> u64 {
        self.load.saturating_add(self.partitions.saturating_mul(PARTITION_PRICE))
    }
}

impl CoreMap {
    /// An empty map over `cores` cores.
    ///
    /// # Panics
    /// If `cores` is 0: a node has at least one.
    #[must_use]
    pub fn new(cores: u16) -> Self {
        assert!(cores > 0, "a node has at least one core");
        let cores = vec![Total::default(); usize::from(cores)];
        Self { placements: SortedMap::new(), cores, numa_nodes: Vec::new(), turns: Vec::new() }
    }

    /// Assigns an owner core to each of `partitions` that has none, in order. Returns the owners of
    /// all of them.
    pub fn place(&mut self, partitions: impl IntoIterator<Item = PartitionKey>) -> Vec<CoreId> {
        let mut siblings: Option<(TopicId, Vec<u64>)> = None;
        let mut owners = Vec::new();
        for key in partitions {
            if let Some(placement) = self.placements.get(&key) {
                owners.push(placement.core);
                continue;
            }
            let of_topic = match &mut siblings {
                Some((topic, counts)) if *topic == key.topic => counts,
                other => &mut other.insert((key.topic, self.count_topic(key.topic))).1,
            };
            let core = self.emptiest(of_topic);
            of_topic[core.index()] += 1;
            self.put(key, Placement { core, load: 0 });
            owners.push(core);
        }
        owners
    }

    /// Removes a deleted partition. Unknown ones are ignored.
    pub fn remove(&mut self, partition: PartitionKey) {
        self.take(partition);
    }

    /// Drops every partition for which `keep` is false (deleted while this node was down).
    pub fn retain(&mut self, mut keep: impl FnMut(PartitionKey) -> bool) {
        let gone: Vec<_> = self.placements.keys().copied().filter(|&key| !keep(key)).collect();
        for key in gone {
            self.take(key);
        }
    }

    /// Notes the measured load of a partition, in bytes written and read per second; unknown ones
    /// are ignored.
    pub fn note_load(&mut self, partition: PartitionKey, load: u64) {
        if let Some(placement) = self.take(partition) {
            self.put(partition, Placement { load, ..placement });
        }
    }

    /// Records that a partition has moved to another core. Unknown ones are ignored.
    pub fn note_move(&mut self, partition: PartitionKey, core: CoreId) {
        if let Some(placement) = self.take(partition) {
            self.put(partition, Placement { core, ..placement });
        }
    }

    /// Changes the number of cores and returns the moves needed: first the partitions of removed
    /// cores, then from the fullest to the emptiest core while that improves the balance.
    ///
    /// # Panics
    /// If `cores` is 0.
    pub fn resize(&mut self, cores: u16) -> Vec<Move> {
        assert!(cores > 0, "a node has at least one core");
        let before = self.cores.len();
        let mut moves = Vec::new();
        let orphans: Vec<_> = self
            .placements
            .iter()
            .filter(|(_, placement)| placement.core.0 >= cores)
            .map(|(&key, &placement)| (key, placement))
            .collect();
        for &(key, _) in &orphans {
            self.take(key);
        }
        self.cores.resize(usize::from(cores), Total::default());
        for (key, placement) in orphans {
            let core = self.emptiest(&self.count_topic(key.topic));
            self.put(key, Placement { core, ..placement });
            moves.push(Move { partition: key, from: placement.core, to: core });
        }
        if usize::from(cores) > before {
            moves.extend(self.rebalance(usize::MAX));
        }
        moves
    }

    /// Moves at most `moves_max` partitions from the most to the least loaded core. Each move
    /// improves the balance of the two; if none would, nothing moves.
    pub fn rebalance(&mut self, moves_max: usize) -> Vec<Move> {
        let mut by_weight = vec![SortedSet::new(); self.cores.len()];
        for (&key, placement) in &self.placements {
            by_weight[placement.core.index()].insert((placement.weight(), key));
        }
        let mut moves = Vec::new();
        while moves.len() < moves_max {
            let (from, to) = (self.extreme(true), self.extreme(false));
            let gap = self.weight(from) - self.weight(to);
            let Some((weight, partition)) = best_to_move(&by_weight[from.index()], gap) else {
                break;
            };
            by_weight[from.index()].remove(&(weight, partition));
            by_weight[to.index()].insert((weight, partition));
            let placement = self.take(partition).expect("listed from the placements");
            self.put(partition, Placement { core: to, ..placement });
            moves.push(Move { partition, from, to });
        }
        moves
    }

    /// Owner of a partition.
    #[must_use]
    pub fn core_of(&self, partition: PartitionKey) -> Option<CoreId> {
        self.placements.get(&partition).map(|placement| placement.core)
    }

    /// Number of cores that the map spreads over.
    #[must_use]
    pub fn cores(&self) -> usize {
        self.cores.len()
    }

    /// Every partition with its owner, in order of key.
    pub fn iter(&self) -> impl Iterator<Item = (PartitionKey, CoreId)> + '_ {
        self.placements.iter().map(|(&key, placement)| (key, placement.core))
    }

    /// The map as a file: `"ODCM"`, version, cores, number of entries, the entries in order, then
    /// the CRC-32 of all before it; integers are little-endian.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER + self.placements.len() * ENTRY + CHECKSUM);
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&VERSION.to_le_bytes());
        let cores = u16::try_from(self.cores.len()).expect("made from a u16");
        out.extend_from_slice(&cores.to_le_bytes());
        let entries = u32::try_from(self.placements.len()).expect("a node holds < 2^32 partitions");
        out.extend_from_slice(&entries.to_le_bytes());
        for (key, placement) in &self.placements {
            out.extend_from_slice(&key.topic.0.0);
            out.extend_from_slice(&key.partition.0.to_le_bytes());
            out.extend_from_slice(&placement.core.0.to_le_bytes());
            out.extend_from_slice(&placement.load.to_le_bytes());
        }
        let checksum = crc32fast::hash(&out);
        out.extend_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Decodes a map that [`CoreMap::encode`] wrote.
    ///
    /// # Errors
    /// If the bytes are damaged or have an unknown version.
    pub fn decode(bytes: &[u8]) -> Result<Self, CoreMapError> {
        let magic = array::<4>(bytes, 0)?;
        if magic != MAGIC {
            return Err(CoreMapError::Magic(magic));
        }
        let found = u16::from_le_bytes(array(bytes, 4)?);
        if found > VERSION {
            return Err(CoreMapError::Newer { found });
        }
        let cores = u16::from_le_bytes(array(bytes, 6)?);
        let entries = u32::from_le_bytes(array(bytes, 8)?) as usize;
        let expected = entries.saturating_mul(ENTRY).saturating_add(HEADER + CHECKSUM);
        if bytes.len() != expected {
            return Err(CoreMapError::Length { found: bytes.len(), expected });
        }
        let (body, tail) = bytes.split_at(expected - CHECKSUM);
        let (found, computed) = (u32::from_le_bytes(array(tail, 0)?), crc32fast::hash(body));
        if found != computed {
            return Err(CoreMapError::Checksum { found, computed });
        }
        if cores == 0 {
            return Err(CoreMapError::Core { core: 0, cores });
        }
        let mut map = Self::new(cores);
        for entry in body[HEADER..].as_chunks::<ENTRY>().0 {
            let key = PartitionKey {
                topic: TopicId(Uuid(array(entry, 0)?)),
                partition: PartitionId(i32::from_le_bytes(array(entry, 16)?)),
            };
            let core = u16::from_le_bytes(array(entry, 20)?);
            if core >= cores {
                return Err(CoreMapError::Core { core, cores });
            }
            let load = u64::from_le_bytes(array(entry, 22)?);
            map.put(key, Placement { core: CoreId(core), load });
        }
        Ok(map)
    }

    fn count_topic(&self, topic: TopicId) -> Vec<u64> {
        let first = PartitionKey { topic, partition: PartitionId(i32::MIN) };
        let last = PartitionKey { topic, partition: PartitionId(i32::MAX) };
        let mut counts = vec![0; self.cores.len()];
        for placement in self.placements.range(first..=last).map(|(_, placement)| placement) {
            counts[placement.core.index()] += 1;
        }
        counts
    }

    fn emptiest(&self, of_topic: &[u64]) -> CoreId {
        self.ids()
            .skip(first_owner(self.cores.len()))
            .min_by_key(|&core| {
                (of_topic[core.index()], self.weight(core), self.turns.get(core.index()), core)
            })
            .expect("a map has at least one core")
    }

    fn extreme(&self, fullest: bool) -> CoreId {
        let weight = |&core: &CoreId| self.weight(core);
        let found = match fullest {
            true => self.ids().max_by_key(weight),
            false => self.ids().skip(first_owner(self.cores.len())).min_by_key(weight),
        };
        found.expect("a map has at least one core")
    }

    fn ids(&self) -> impl Iterator<Item = CoreId> + use<> {
        (0..u16::try_from(self.cores.len()).expect("made from a u16")).map(CoreId)
    }

    fn weight(&self, core: CoreId) -> u64 {
        self.cores[core.index()].weight()
    }

    fn put(&mut self, key: PartitionKey, placement: Placement) {
        self.take(key);
        let total = &mut self.cores[placement.core.index()];
        total.partitions += 1;
        total.load = total.load.saturating_add(placement.load);
        self.placements.insert(key, placement);
    }

    fn take(&mut self, key: PartitionKey) -> Option<Placement> {
        let placement = self.placements.remove(&key)?;
        let total = &mut self.cores[placement.core.index()];
        total.partitions -= 1;
        total.load = total.load.saturating_sub(placement.load);
        Some(placement)
    }
}

/// The index of the first core that gets new partitions. Core 0 accepts all connections and handles the
/// metadata. That work grows with the node, while the share of one core in its capacity shrinks.
#[must_use]
pub fn first_owner(cores: usize) -> usize {
    usize::from(cores >= MANY_CORES)
}

/// The partition whose weight is closest to half the gap between two cores. Any partition lighter
/// than the gap helps, but a gain below `PARTITION_PRICE` is not worth a move.
fn best_to_move(
    by_weight: &SortedSet<(u64, PartitionKey)>,
    gap: u64,
) -> Option<(u64, PartitionKey)> {
    let half = gap / 2;
    let first = PartitionKey { topic: TopicId(Uuid::ZERO), partition: PartitionId(i32::MIN) };
    let heavier = by_weight.range((half + 1, first)..).next();
    let lighter = by_weight.range(..(half + 1, first)).next_back();
    let helps = |(weight, _): &&(u64, PartitionKey)| weight.saturating_add(PARTITION_PRICE) <= gap;
    [lighter, heavier]
        .into_iter()
        .flatten()
        .filter(helps)
        .min_by_key(|it| it.0.abs_diff(half))
        .copied()
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Result<[u8; N], CoreMapError> {
    let expected = at + N;
    let found = bytes.len();
    bytes
        .get(at..expected)
        .and_then(|slice| slice.try_into().ok())
        .ok_or(CoreMapError::Length { found, expected })
}

const MAGIC: [u8; 4] = *b"ODCM";
const VERSION: u16 = 1;
const HEADER: usize = 12;
const ENTRY: usize = 30;
const CHECKSUM: usize = 4;

/// From this many cores on, core 0 gets no new partitions.
const MANY_CORES: usize = 16;

/// The load that an idle partition counts for, in bytes per second. 10 000 idle partitions weigh as
/// much as 40 MB/s, so cores get equal counts until real traffic differs.
const PARTITION_PRICE: u64 = 4096;

#[cfg(test)]
mod tests;
