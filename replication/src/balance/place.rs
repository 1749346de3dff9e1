//! Plans for replicas that must come or go: a drain, and a change of the replication factor.

use std::cmp::Reverse;

use engine::ids::BrokerId;

use super::even::{Begin, Bins, Item};
use super::layout::{Layout, name};
use super::{Cluster, FILL_TO_PLACE, Obstacle, Partition, Plan, Reason, leaders};

/// Whether a drain may leave a partition on fewer racks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Racks {
    Keep,
    /// For an operator who gives up a whole rack.
    MayShrink,
}

/// Moves every replica off a broker, which may be dead, cordoned or no longer registered. Partitions
/// that a reassignment is already taking off it get no move.
///
/// # Errors
/// Why some replica cannot move.
pub fn drain(cluster: &Cluster, broker: BrokerId, racks: Racks) -> Result<Plan, Obstacle> {
    let mut layout = Layout::new(cluster, FILL_TO_PLACE);
    let leaving = layout.index(broker).ok_or(Obstacle::UnknownBroker(broker))?;
    let mut bins = layout.bins();
    bins.open.retain(|it| *it != leaving);
    let mut items = layout.items(&bins, |_, holder| holder == leaving);
    // The largest first, while there is most room.
    items.sort_by_key(|item| Reverse(item.bytes));
    for item in &mut items {
        check_movable(&cluster.partitions[item.partition])?;
        let to = target(&layout, &mut bins, item, Some(leaving), racks)?;
        bins.shift(item, to, Reason::Drain, &mut layout);
    }
    Ok(settle(layout, bins))
}

/// Gives every partition of a topic `factor` replicas. A lower factor drops replicas that are out of
/// sync first, then those that are damaged or do not respond, and keeps as many racks as it can.
///
/// # Errors
/// Why some partition cannot have that many.
pub fn replication_factor(cluster: &Cluster, topic: &str, factor: usize) -> Result<Plan, Obstacle> {
    if factor == 0 {
        return Err(Obstacle::NoReplicas);
    }
    let chosen = largest_first(cluster, |partition| *partition.topic == *topic);
    if chosen.is_empty() {
        return Err(Obstacle::UnknownTopic(topic.into()));
    }
    let mut layout = Layout::new(cluster, FILL_TO_PLACE);
    let mut bins = layout.bins();
    for partition in chosen {
        resize(&mut layout, &mut bins, partition, factor)?;
    }
    Ok(settle(layout, bins))
}

/// Adds replicas to the partitions that have fewer than `wanted` returns for them, as far as that is
/// possible. The plan's obstacles name the first reason why it is not.
pub fn add_replicas(cluster: &Cluster, wanted: impl Fn(&Partition) -> usize) -> Plan {
    let mut layout = Layout::new(cluster, FILL_TO_PLACE);
    let mut bins = layout.bins();
    let mut obstacle = None;
    for partition in largest_first(cluster, |it| it.target().count() < wanted(it)) {
        let factor = wanted(&cluster.partitions[partition]);
        obstacle = obstacle.or(resize(&mut layout, &mut bins, partition, factor).err());
    }
    Plan { obstacles: obstacle.into_iter().collect(), ..settle(layout, bins) }
}

fn largest_first(cluster: &Cluster, is_chosen: impl Fn(&Partition) -> bool) -> Vec<usize> {
    let partitions = &cluster.partitions;
    let mut chosen: Vec<_> =
        (0..partitions.len()).filter(|it| is_chosen(&partitions[*it])).collect();
    chosen.sort_by_key(|it| Reverse(partitions[*it].bytes));
    chosen
}

fn resize(
    layout: &mut Layout<'_>,
    bins: &mut Bins,
    partition: usize,
    factor: usize,
) -> Result<(), Obstacle> {
    if layout.now[partition].len() == factor {
        return Ok(());
    }
    let known = &layout.cluster.partitions[partition];
    check_movable(known)?;
    let item = layout.item(bins, partition, 0);
    while layout.now[partition].len() < factor {
        let to = target(layout, bins, &item, None, Racks::MayShrink).map_err(|why| match why {
            Obstacle::Brokers { partition, usable, .. } => {
                Obstacle::Brokers { partition, needed: factor, usable }
            }
            other => other,
        })?;
        layout.replace(&item, None, Some(to), Reason::ReplicationFactor);
        bins.charge(&item, to, 1.0);
    }
    while layout.now[partition].len() > factor {
        let rank = |broker: usize| {
            let is_behind = !layout.will_sync(partition, broker);
            let crowd = layout.crowd(partition, Some(broker), broker);
            let id = layout.ids[broker];
            let is_doubtful = known.doubtful.contains(&id);
            (is_behind, is_doubtful, !layout.is_usable(broker), crowd, known.leader != Some(id))
        };
        let worst = layout.now[partition].iter().copied().max_by(|&a, &b| {
            rank(a).cmp(&rank(b)).then(bins.weight(&item, a).total_cmp(&bins.weight(&item, b)))
        });
        let worst = worst.expect("there are more replicas than the factor");
        layout.replace(&item, Some(worst), None, Reason::ReplicationFactor);
        bins.charge(&item, worst, -1.0);
    }
    Ok(())
}

fn check_movable(partition: &Partition) -> Result<(), Obstacle> {
    if partition.is_reassigning() {
        Err(Obstacle::Moving { partition: name(partition) })
    } else if partition.leader.is_none() {
        Err(Obstacle::Offline { partition: name(partition) })
    } else {
        Ok(())
    }
}

/// The broker for a new replica, which may replace the one on `from`: the least loaded with room, in
/// a rack that has the fewest of the partition's replicas.
fn target(
    layout: &Layout<'_>,
    bins: &mut Bins,
    item: &Item,
    from: Option<usize>,
    racks: Racks,
) -> Result<usize, Obstacle> {
    let (known, replicas) =
        (&layout.cluster.partitions[item.partition], &layout.now[item.partition]);
    let crowd = |broker| layout.crowd(item.partition, from, broker);
    let alone = from.filter(|it| racks == Racks::Keep && crowd(*it) == 0);
    let crowd_max = if alone.is_some() { 0 } else { replicas.len() };
    for most in 0..=crowd_max {
        if let Some(to) = bins.lightest(item, |to| crowd(to) <= most && layout.fits(item, to)) {
            return Ok(to);
        }
    }
    let partition = name(known);
    let others = bins.open.iter().copied().filter(|it| !replicas.contains(it));
    if others.clone().next().is_none() {
        let (needed, usable) = (replicas.len(), bins.open.len());
        return Err(Obstacle::Brokers { partition, needed, usable });
    }
    let in_racks = others.filter(|it| crowd(*it) <= crowd_max);
    let Some(roomiest) = in_racks.max_by_key(|it| layout.rooms[*it].left()) else {
        let broker = layout.ids[alone.expect("without this limit every rack will do")];
        return Err(Obstacle::Racks { partition, racks: layout.rack_count(replicas), broker });
    };
    Err(match layout.obstacle(roomiest) {
        Some(unknown @ Obstacle::UnknownRoom(_)) => unknown,
        _ => {
            let room = layout.rooms[roomiest].left().max(0).cast_unsigned();
            Obstacle::Room { partition, bytes: known.bytes, room, percent: layout.percent }
        }
    })
}

/// Evens out the new replicas and the leaders of the changed partitions, which copies no more bytes.
fn settle(mut layout: Layout<'_>, mut bins: Bins) -> Plan {
    let mut items = layout.items(&bins, |partition, broker| layout.is_new(partition, broker));
    bins.even(&mut items, Begin::Always, Reason::Replicas, &mut layout);
    let has_changed = |layout: &Layout<'_>, partition: usize| layout.reasons[partition].is_some();
    let steps = leaders::even(&mut layout, Begin::Always, has_changed);
    layout.plan(bins.steps + steps)
}
