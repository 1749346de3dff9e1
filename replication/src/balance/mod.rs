//! The balancer: pure functions from a model of the cluster to moves, each with its reason.
//!
//! | entry point | moves |
//! |---|---|
//! | [`balance`] | whatever evens out replicas, bytes, traffic, leaders and directories |
//! | [`share`] | replicas to new brokers only, and leaders |
//! | [`drain`] | all replicas of one broker |
//! | [`replication_factor`], [`add_replicas`] | replicas that a topic gains or loses |
//!
//! Unless the caller asks for it, no plan lowers a partition's number of in-sync replicas or of
//! racks. No plan fills a disk, or touches a partition that is being reassigned.

mod directories;
mod even;
mod layout;
mod leaders;
mod model;
mod place;
mod plan;

use engine::ids::BrokerId;

use self::even::{Begin, Bins, Item};
use self::layout::Layout;
pub use self::model::{Broker, Cluster, Directory, Partition};
pub use self::place::{Racks, add_replicas, drain, replication_factor};
pub use self::plan::{DirectoryMove, Move, Obstacle, Plan, Reason};

/// How full a disk may get, in percent, by moves that only even out load.
pub const FILL_TO_EVEN: u64 = 85;
/// A disk that is fuller than this loses replicas, until it is down to [`FILL_TO_EVEN`].
pub const FILL_TO_RELIEVE: u64 = 90;
/// How full a disk may get by replicas that must go somewhere.
pub const FILL_TO_PLACE: u64 = 95;

/// Evens out the cluster. The plan is empty while no move would close a gap of more than a tenth of
/// the average.
#[must_use]
pub fn balance(cluster: &Cluster) -> Plan {
    let mut layout = Layout::new(cluster, FILL_TO_EVEN);
    let healthy = healthy(cluster);
    let mut bins = layout.bins();
    let mut items = movable(&layout, &bins, &healthy);
    bins.relieve(&mut items, &mut excess(&layout), &mut layout);
    span_racks(&mut layout, &mut bins, &mut items);
    // Once anything moves, finish the job: the cluster is then far from needing the next plan.
    let begin = |layout: &Layout<'_>| match layout.reasons.iter().any(Option::is_some) {
        true => Begin::Always,
        false => Begin::IfUneven,
    };
    bins.even(&mut items, begin(&layout), Reason::Replicas, &mut layout);
    let begin = begin(&layout);
    let steps = leaders::even(&mut layout, begin, |_, it| healthy[it]);
    for (index, partition) in cluster.partitions.iter().enumerate() {
        if healthy[index] && partition.leader != partition.replicas.first().copied() {
            layout.explain(index, Reason::PreferredLeader);
        }
    }
    let mut plan = layout.plan(bins.steps + steps);
    plan.skipped = healthy.iter().filter(|it| !**it).count();
    plan.obstacles = bins.open.iter().filter_map(|it| layout.obstacle(*it)).collect();
    plan.obstacles.extend(pause(cluster));
    directories::even(&layout, &mut plan);
    plan
}

/// Gives new brokers their share of replicas and leaders. No other broker gets a replica.
///
/// # Errors
/// If one of them cannot take any replica.
pub fn share(cluster: &Cluster, brokers: &[BrokerId]) -> Result<Plan, Obstacle> {
    let mut layout = Layout::new(cluster, FILL_TO_EVEN);
    let healthy = healthy(cluster);
    let mut bins = layout.bins();
    bins.open.clear();
    for &id in brokers {
        let broker = layout.index(id).ok_or(Obstacle::UnknownBroker(id))?;
        if !layout.is_usable(broker) {
            return Err(Obstacle::Unusable(id));
        }
        layout.obstacle(broker).map_or(Ok(()), Err)?;
        bins.open.push(broker);
    }
    let mut items = movable(&layout, &bins, &healthy);
    bins.even(&mut items, Begin::Always, Reason::Replicas, &mut layout);
    let steps = leaders::even(&mut layout, Begin::Always, |_, it| healthy[it]);
    let skipped = healthy.iter().filter(|it| !**it).count();
    let obstacles = pause(cluster).into_iter().collect();
    Ok(Plan { skipped, obstacles, ..layout.plan(bins.steps + steps) })
}

/// The first topic that stays because a copy would stop its writes.
fn pause(cluster: &Cluster) -> Option<Obstacle> {
    let it = cluster.partitions.iter().find(|it| it.pauses_for_copy())?;
    Some(Obstacle::MinIsr { topic: it.topic.clone(), min_isr: it.min_isr })
}

fn healthy(cluster: &Cluster) -> Vec<bool> {
    cluster.partitions.iter().map(Partition::is_healthy).collect()
}

/// The replicas that may move to another broker only to even out load.
fn movable(layout: &Layout<'_>, bins: &Bins, healthy: &[bool]) -> Vec<Item> {
    let partitions = &layout.cluster.partitions;
    layout.items(bins, |it, broker| {
        healthy[it] && !partitions[it].pauses_for_copy() && layout.is_usable(broker)
    })
}

/// The bytes that each broker must lose because its disks together are nearly full.
fn excess(layout: &Layout<'_>) -> Vec<i64> {
    let of = |broker: &Broker| {
        let rooms = |percent| broker.directories.iter().map(move |it| it.room(percent));
        let room = |percent| rooms(percent).fold(0, i64::saturating_add);
        if room(FILL_TO_RELIEVE) < 0 { room(FILL_TO_EVEN).saturating_neg() } else { 0 }
    };
    layout.cluster.brokers.iter().map(of).collect()
}

/// Moves replicas that share a rack to racks that have none of their partition.
fn span_racks(layout: &mut Layout<'_>, bins: &mut Bins, items: &mut [Item]) {
    // A broker without a rack may be in any, as while racks are being introduced.
    if bins.open.iter().any(|it| layout.cluster.brokers[*it].rack.is_none()) {
        return;
    }
    let racks = layout.rack_count(&bins.open);
    for item in items {
        let crowd = |broker| layout.crowd(item.partition, Some(item.bin), broker);
        if crowd(item.bin) > 0
            && layout.rack_count(&layout.now[item.partition]) < racks
            && let Some(to) = bins.lightest(item, |to| crowd(to) == 0 && layout.fits(item, to))
        {
            bins.shift(item, to, Reason::Racks, layout);
        }
    }
}

#[cfg(test)]
mod tests;
