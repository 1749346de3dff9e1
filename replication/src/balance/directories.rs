//! Evens out the log directories of each broker.

use lean::SortedMap;

use super::even::{Begin, Bins, Item, Load, Rules, add, spread};
use super::layout::{Layout, replica_load};
use super::{DirectoryMove, FILL_TO_EVEN, FILL_TO_RELIEVE, Plan, Reason};

/// Adds the moves between directories to a plan.
pub(super) fn even(layout: &Layout<'_>, plan: &mut Plan) {
    let brokers = &layout.cluster.brokers;
    let has_choice = |it: usize| layout.is_usable(it) && brokers[it].directories.len() > 1;
    let mut held = vec![Vec::new(); brokers.len()];
    for index in spread(layout.now.len()) {
        let partition = &layout.cluster.partitions[index];
        for &broker in layout.now[index].iter().filter(|it| has_choice(**it)) {
            let at = partition.replicas.iter().position(|it| *it == layout.ids[broker]);
            let directory = at.and_then(|at| *partition.directories.get(at)?);
            let known = directory.filter(|it| *it < brokers[broker].directories.len());
            held[broker].extend(known.map(|directory| (index, directory)));
        }
    }
    for (broker, held) in held.iter().enumerate().filter(|(_, held)| !held.is_empty()) {
        even_broker(layout, broker, held, plan);
    }
    plan.directory_moves.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
}

/// `held` has each partition of the broker with its directory.
fn even_broker(layout: &Layout<'_>, index: usize, held: &[(usize, usize)], plan: &mut Plan) {
    let (broker, partitions) = (&layout.cluster.brokers[index], &layout.cluster.partitions);
    let directories = &broker.directories;
    let mut loads = vec![Load::default(); directories.len()];
    for &(partition, directory) in held {
        add(&mut loads[directory], replica_load(&partitions[partition]));
    }
    let open: Vec<_> = (0..directories.len()).filter(|it| !directories[*it].cordoned).collect();
    let incoming = layout.rooms[index].incoming / open.len().max(1) as i64;
    let mut bins = Bins::new(loads, open);
    let stays = |partition: usize| {
        let is_kept = |broker: &usize| !layout.is_new(partition, *broker);
        partitions[partition].is_healthy() && layout.now[partition].iter().all(is_kept)
    };
    let movable = held.iter().filter(|(partition, _)| stays(*partition));
    let mut items: Vec<_> = movable.map(|&(it, bin)| layout.item(&bins, it, bin)).collect();
    let rooms = directories.iter().map(|it| it.room(FILL_TO_EVEN).saturating_sub(incoming));
    let mut disks = Disks { rooms: rooms.collect(), moved: SortedMap::new() };
    let excess = directories
        .iter()
        .map(|it| if it.room(FILL_TO_RELIEVE) < 0 { -it.room(FILL_TO_EVEN) } else { 0 });
    bins.relieve(&mut items, &mut excess.collect::<Vec<_>>(), &mut disks);
    bins.even(&mut items, Begin::IfUneven, Reason::Replicas, &mut disks);
    plan.steps += bins.steps;
    plan.directory_moves.extend(items.iter().filter_map(|item| {
        let &(from, reason) = disks.moved.get(&item.partition).filter(|it| it.0 != item.bin)?;
        let partition = &partitions[item.partition];
        Some(DirectoryMove {
            topic: partition.topic.clone(),
            partition: partition.id,
            broker: broker.id,
            from: directories[from].path.clone(),
            to: directories[item.bin].path.clone(),
            bytes: partition.bytes,
            reason,
        })
    }));
}

struct Disks {
    rooms: Vec<i64>,
    /// Where each partition was before its first move, and why it left.
    moved: SortedMap<usize, (usize, Reason)>,
}

impl Rules for Disks {
    fn allows(&self, item: &Item, to: usize) -> bool {
        to != item.bin && item.bytes <= self.rooms[to]
    }

    fn record(&mut self, item: &Item, to: usize, reason: Reason) {
        let (first, _) = *self.moved.entry(item.partition).or_insert((item.bin, reason));
        if item.bin != first {
            self.rooms[item.bin] += item.bytes;
        }
        if to != first {
            self.rooms[to] -= item.bytes;
        }
    }
}
