//! Evens out leaders, by changing which replica of a partition comes first.

use super::even::{Begin, Bins, Item, Load, Rules, add, spread};
use super::layout::Layout;
use super::{Partition, Reason};

/// Reorders the replicas of the partitions for which `may_move` is true. Returns the steps taken.
pub(super) fn even(
    layout: &mut Layout<'_>,
    begin: Begin,
    may_move: impl Fn(&Layout<'_>, usize) -> bool,
) -> u64 {
    let partitions = &layout.cluster.partitions;
    let mut loads = vec![Load::default(); layout.ids.len()];
    for (partition, replicas) in partitions.iter().zip(&layout.now) {
        if let Some(first) = replicas.first() {
            add(&mut loads[*first], load(partition));
        }
    }
    let mut bins = Bins::new(loads, layout.usable());
    let item = |partition: usize| {
        let bin = *layout.now[partition].first().filter(|it| layout.is_usable(**it))?;
        Some(Item { partition, bin, load: bins.scaled(load(&partitions[partition])), bytes: 0 })
    };
    let movable = spread(partitions.len()).filter(|it| may_move(layout, *it));
    let mut items: Vec<_> = movable.filter_map(item).collect();
    bins.even(&mut items, begin, Reason::Leaders, &mut Leaders(layout));
    bins.steps
}

fn load(partition: &Partition) -> Load {
    [1.0, 0.0, partition.bytes_in as f64 + partition.bytes_out as f64]
}

struct Leaders<'a, 'b>(&'a mut Layout<'b>);

impl Rules for Leaders<'_, '_> {
    fn choices(&self, item: &Item) -> Option<&[usize]> {
        Some(&self.0.now[item.partition])
    }

    fn allows(&self, item: &Item, to: usize) -> bool {
        self.0.is_usable(to) && self.0.will_sync(item.partition, to)
    }

    fn record(&mut self, item: &Item, to: usize, reason: Reason) {
        let replicas = &mut self.0.now[item.partition];
        if let Some(at) = replicas.iter().position(|it| *it == to) {
            replicas.swap(0, at);
        }
        self.0.explain(item.partition, reason);
    }
}
