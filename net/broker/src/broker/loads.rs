//! Measures the load of each partition, which guides the assignment of partitions to cores.
//!
//! New partitions go to cores with less load, and a start evens out the loads that it finds in the map of
//! partitions to cores. While the node serves, only [hot partitions move](super::core_moves).

use std::rc::Rc;

use cold::{BTreeMap, join_all};
use engine::rt::Instant;
use replication::cores::PartitionKey;

use super::BrokerCore;
use crate::calls::broker::{Loads, MeasureLoads, Usage};
use crate::core::Floor;
use crate::core::{Core, Serve};

impl Serve<BrokerCore> for MeasureLoads {
    fn serve(core: Rc<BrokerCore>, _: Self) -> impl Future<Output = Loads> + 'static {
        cold::boxed(async move {
            let used = core.partitions.all_open().into_iter().map(|(key, partition)| {
                let traffic = partition.traffic();
                let (bytes_in, bytes_out) = (traffic.bytes_in.get(), traffic.bytes_out.get());
                let (appends, log_bytes) = (partition.appends(), partition.size_bytes());
                (key, Usage { bytes_in, bytes_out, appends, log_bytes })
            });
            used.collect()
        })
    }
}

/// The loads measured so far, on core 0.
#[derive(Default)]
pub(crate) struct Meter {
    since: Instant,
    partitions: BTreeMap<PartitionKey, Reading>,
}

/// One partition's load, in bytes per second.
#[derive(Clone, Copy, Default)]
struct Reading {
    usage: Usage,
    /// The load since the previous reading.
    last: u64,
    /// That load averaged with the earlier ones, because one reading is not representative.
    average: u64,
}

impl Meter {
    /// Measures from now on.
    pub(crate) fn new(core: &Core) -> Self {
        Self { since: core.rt.now(), ..Self::default() }
    }

    /// Measures each partition's load since the last call. Returns the average loads that have changed.
    pub(crate) async fn read(&mut self, core: &Rc<BrokerCore>) -> Vec<(PartitionKey, u64)> {
        let calls = core.mesh.cores().map(|id| core.call(id, MeasureLoads));
        // A core that does not respond has stopped.
        let used = join_all(calls).await.into_iter().flatten().flatten();
        let now = core.rt.now();
        let millis = u64::try_from(now.since(self.since).as_millis()).unwrap_or(u64::MAX).max(1);
        self.since = now;
        let before = std::mem::take(&mut self.partitions);
        let readings = used.map(|(key, usage)| {
            let before = before.get(&key).copied().unwrap_or_else(|| Reading::before_first(usage));
            (key, before.next(usage, millis))
        });
        self.partitions = readings.collect();
        let changed = |(key, reading): &(&PartitionKey, &Reading)| {
            before.get(key).map_or(0, |before| before.average) != reading.average
        };
        self.partitions.iter().filter(changed).map(|(key, it)| (*key, it.average)).collect()
    }

    /// The partitions that had any load between the last two readings, with that load.
    pub(crate) fn last(&self) -> impl Iterator<Item = (PartitionKey, u64)> {
        self.partitions.iter().map(|(key, it)| (*key, it.last)).filter(|(_, load)| *load > 0)
    }
}

impl Reading {
    /// The size that a log has when it is first seen is no load, and neither is taking its role.
    fn before_first(Usage { appends, log_bytes, .. }: Usage) -> Self {
        Self { usage: Usage { appends, log_bytes, ..Usage::default() }, ..Self::default() }
    }

    fn next(self, usage: Usage, millis: u64) -> Self {
        // The counters of a reopened partition restart at 0.
        let rise =
            |of: fn(&Usage) -> u64| of(&usage).checked_sub(of(&self.usage)).unwrap_or(of(&usage));
        let grown = usage.log_bytes.saturating_sub(self.usage.log_bytes);
        let bytes = rise(|it| it.bytes_in).max(grown)
            + rise(|it| it.bytes_out)
            + rise(|it| it.appends) * APPEND_COST;
        let last = bytes.saturating_mul(1000) / millis;
        Self { usage, last, average: self.average / 2 + last / 2 }
    }
}

/// The fixed cost of an append, expressed in bytes.
const APPEND_COST: u64 = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;

    #[test]
    fn a_load_follows_what_is_measured() {
        let read = |bytes_out| Usage { bytes_out, ..Usage::default() };
        let first = Reading::default().next(read(60_000_000), MINUTE);
        assert_eq!(first.average, 500_000);
        assert_eq!(first.next(read(120_000_000), MINUTE).average, 750_000);
        assert_eq!(first.next(read(60_000_000), MINUTE).average, 250_000);
        // The partition was reopened in between.
        assert_eq!(first.next(read(6_000_000), MINUTE).average, 300_000);
    }

    #[test]
    fn appends_count_the_same_for_leaders_and_followers() {
        let opened = Usage { appends: 1, log_bytes: 1 << 30, ..Usage::default() };
        let first = Reading::before_first(opened).next(opened, MINUTE);
        assert_eq!(first.last, 0);
        let follower = Usage { appends: 601, log_bytes: (1 << 30) + 600_000, ..opened };
        let leader = Usage { bytes_in: 600_000, ..follower };
        for usage in [follower, leader] {
            assert_eq!(first.next(usage, MINUTE).last, 10 * (1_000 + APPEND_COST));
        }
    }
}
