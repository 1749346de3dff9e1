//! The replicas of each partition while a plan is made, and the rules for changing them.

use engine::ids::BrokerId;
use lean::SortedMap;
use smallvec::SmallVec;

use super::even::{Bins, Item, Load, Rules, add, spread};
use super::model::signed;
use super::{Broker, Cluster, Move, Obstacle, Partition, Plan, Reason};

/// Brokers are indices here: those of the model, and after them any that hold replicas without
/// being registered.
pub(super) struct Layout<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) ids: Vec<BrokerId>,
    /// A number for each rack; `None` for a broker that is not registered.
    racks: Vec<Option<usize>>,
    pub(super) rooms: Vec<Room>,
    /// How full a disk may get, in percent.
    pub(super) percent: u64,
    /// The replicas of each partition. They are inline, because cache misses bound the speed of a large plan.
    pub(super) now: Vec<SmallVec<usize, 3>>,
    /// The weightiest reason for which each partition has changed.
    pub(super) reasons: Vec<Option<Reason>>,
}

/// What a broker can still take. Space that the plan frees does not count, because the moves may
/// run in any order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    /// The room of the broker's fullest directory. The broker chooses the directory, and may choose that.
    least: i64,
    /// The room of all directories, if each gets an equal part.
    all: i64,
    /// The bytes that are on their way to the broker.
    pub(super) incoming: i64,
}

impl Room {
    fn of(broker: &Broker, percent: u64) -> Self {
        let open = broker.directories.iter().filter(|it| !it.cordoned);
        let least = open.clone().map(|it| it.room(percent)).min().unwrap_or(-1);
        Self { least, all: least.saturating_mul(open.count().max(1) as i64), incoming: 0 }
    }

    /// The size of the largest replica that fits; negative if not even an empty one does.
    pub(super) fn left(self) -> i64 {
        self.least.min(self.all.saturating_sub(self.incoming))
    }
}

impl<'a> Layout<'a> {
    /// The layout once the reassignments under way have ended.
    pub(super) fn new(cluster: &'a Cluster, percent: u64) -> Self {
        let mut names = SortedMap::new();
        let racks = cluster.brokers.iter().map(|broker| {
            let next = names.len();
            Some(*names.entry(&broker.rack).or_insert(next))
        });
        let mut layout = Self {
            cluster,
            ids: cluster.brokers.iter().map(|it| it.id).collect(),
            racks: racks.collect(),
            rooms: cluster.brokers.iter().map(|it| Room::of(it, percent)).collect(),
            percent,
            now: Vec::with_capacity(cluster.partitions.len()),
            reasons: vec![None; cluster.partitions.len()],
        };
        let mut indices: SortedMap<_, _> = layout.ids.iter().copied().zip(0..).collect();
        for partition in &cluster.partitions {
            let mut replicas = SmallVec::new();
            for id in partition.target() {
                let broker = *indices.entry(id).or_insert_with(|| layout.add_unregistered(id));
                if partition.adding.contains(&id) {
                    layout.expect(broker, signed(partition.bytes));
                }
                replicas.push(broker);
            }
            layout.now.push(replicas);
        }
        layout
    }

    fn add_unregistered(&mut self, id: BrokerId) -> usize {
        self.ids.push(id);
        self.racks.push(None);
        self.rooms.push(Room::of(&Broker::default(), self.percent));
        self.ids.len() - 1
    }

    fn expect(&mut self, broker: usize, bytes: i64) {
        let room = &mut self.rooms[broker];
        room.incoming = room.incoming.saturating_add(bytes);
    }

    pub(super) fn index(&self, id: BrokerId) -> Option<usize> {
        self.ids.iter().position(|it| *it == id)
    }

    pub(super) fn is_usable(&self, broker: usize) -> bool {
        self.cluster.brokers.get(broker).is_some_and(Broker::is_usable)
    }

    pub(super) fn usable(&self) -> Vec<usize> {
        (0..self.ids.len()).filter(|it| self.is_usable(*it)).collect()
    }

    /// Whether the broker has no replica of the partition before the plan.
    pub(super) fn is_new(&self, partition: usize, broker: usize) -> bool {
        !self.cluster.partitions[partition].replicas.contains(&self.ids[broker])
    }

    /// Whether the broker's replica is in sync once the plan has run.
    pub(super) fn will_sync(&self, partition: usize, broker: usize) -> bool {
        let isr = &self.cluster.partitions[partition].isr;
        isr.contains(&self.ids[broker]) || self.is_new(partition, broker)
    }

    /// How many of the partition's replicas, other than that on `except`, are in `broker`'s rack.
    pub(super) fn crowd(&self, partition: usize, except: Option<usize>, broker: usize) -> usize {
        let Some(rack) = self.racks[broker] else { return usize::MAX };
        let others = self.now[partition].iter().filter(|it| Some(**it) != except);
        others.filter(|it| self.racks[**it] == Some(rack)).count()
    }

    /// How many racks these brokers are in.
    pub(super) fn rack_count(&self, brokers: &[usize]) -> usize {
        let is_first = |(at, broker): &(usize, &usize)| {
            let rack = self.racks[**broker];
            rack.is_some() && brokers[..*at].iter().all(|other| self.racks[*other] != rack)
        };
        brokers.iter().enumerate().filter(is_first).count()
    }

    /// Whether the broker lacks the partition, and has room for it.
    pub(super) fn fits(&self, item: &Item, to: usize) -> bool {
        let left = self.rooms[to].left();
        // A replica that returns needs no room. That is checked last, because it misses the CPU's cache.
        !self.now[item.partition].contains(&to)
            && (item.bytes <= left || left >= 0 && !self.is_new(item.partition, to))
    }

    /// Replaces the replica on `from` by one on `to`. Without `from` it adds one, and without `to`
    /// it removes one.
    pub(super) fn replace(
        &mut self,
        item: &Item,
        from: Option<usize>,
        to: Option<usize>,
        reason: Reason,
    ) {
        for (broker, bytes) in [(from, -item.bytes), (to, item.bytes)] {
            if let Some(broker) = broker.filter(|it| self.is_new(item.partition, *it)) {
                self.expect(broker, bytes);
            }
        }
        let replicas = &mut self.now[item.partition];
        match (replicas.iter().position(|it| Some(*it) == from), to) {
            (Some(at), Some(to)) => replicas[at] = to,
            (Some(at), None) => drop(replicas.remove(at)),
            (None, _) => replicas.extend(to),
        }
        self.explain(item.partition, reason);
    }

    pub(super) fn explain(&mut self, partition: usize, reason: Reason) {
        let known = &mut self.reasons[partition];
        *known = Some(known.map_or(reason, |known| known.min(reason)));
    }

    /// The replicas' loads on the brokers.
    pub(super) fn bins(&self) -> Bins {
        let mut loads = vec![Load::default(); self.ids.len()];
        for (partition, replicas) in self.cluster.partitions.iter().zip(&self.now) {
            replicas.iter().for_each(|it| add(&mut loads[*it], replica_load(partition)));
        }
        Bins::new(loads, self.usable())
    }

    pub(super) fn item(&self, bins: &Bins, partition: usize, bin: usize) -> Item {
        let known = &self.cluster.partitions[partition];
        Item { partition, bin, load: bins.scaled(replica_load(known)), bytes: signed(known.bytes) }
    }

    /// The replicas for which `may_move(partition, broker)` is true.
    pub(super) fn items(&self, bins: &Bins, may_move: impl Fn(usize, usize) -> bool) -> Vec<Item> {
        let mut items = Vec::new();
        for (turn, partition) in spread(self.now.len()).enumerate() {
            // The first that is tried moves most often, and that must not always be the leader.
            let replicas = &self.now[partition];
            let (before, after) = replicas.split_at(turn % replicas.len().max(1));
            let movable = after.iter().chain(before).filter(|it| may_move(partition, **it));
            items.extend(movable.map(|broker| self.item(bins, partition, *broker)));
        }
        items
    }

    /// Why a usable broker can get no replica at all.
    pub(super) fn obstacle(&self, broker: usize) -> Option<Obstacle> {
        let known = &self.cluster.brokers[broker];
        if known.directories.is_empty() {
            return Some(Obstacle::UnknownRoom(known.id));
        }
        let full = Obstacle::Full { broker: known.id, percent: self.percent };
        (self.rooms[broker].least < 0).then_some(full)
    }

    /// The difference between the model and this layout.
    pub(super) fn plan(&self, steps: u64) -> Plan {
        let moves = (0..self.now.len()).filter_map(|partition| self.move_of(partition));
        Plan { moves: moves.collect(), steps, ..Plan::default() }
    }

    fn move_of(&self, index: usize) -> Option<Move> {
        let (reason, partition) = (self.reasons[index]?, &self.cluster.partitions[index]);
        let to: Vec<_> = self.now[index].iter().map(|it| self.ids[*it]).collect();
        let first = *self.now[index].first()?;
        let elect = partition.leader != Some(to[0])
            && self.is_usable(first)
            && self.will_sync(index, first);
        let added = to.iter().filter(|it| !partition.replicas.contains(it)).count();
        // Moves of one plan can cancel each other out, and leave only a new order.
        let only_orders = added == 0 && to.len() == partition.replicas.len();
        if only_orders && !elect && to[0] == partition.replicas[0] {
            return None;
        }
        let is_of_replicas = only_orders && reason < Reason::Traffic;
        Some(Move {
            topic: partition.topic.clone(),
            partition: partition.id,
            from: partition.replicas.clone(),
            to,
            elect,
            bytes: partition.bytes.saturating_mul(added as u64),
            reason: if is_of_replicas { Reason::Leaders } else { reason },
        })
    }
}

impl Rules for Layout<'_> {
    fn allows(&self, item: &Item, to: usize) -> bool {
        let crowd = |broker| self.crowd(item.partition, Some(item.bin), broker);
        crowd(to) <= crowd(item.bin) && self.fits(item, to)
    }

    fn record(&mut self, item: &Item, to: usize, reason: Reason) {
        self.replace(item, Some(item.bin), Some(to), reason);
    }
}

/// Every replica stores the partition, and writes what producers send.
pub(super) fn replica_load(partition: &Partition) -> Load {
    [1.0, partition.bytes as f64, partition.bytes_in as f64]
}

/// Kafka's name of a partition.
pub(super) fn name(partition: &Partition) -> String {
    format!("{}-{}", partition.topic, partition.id)
}
