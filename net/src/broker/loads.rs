//! Measures the traffic of each partition, which guides the assignment of partitions to cores.
//!
//! New partitions go to cores with less load. Existing ones are rebalanced only at startup, when a move
//! costs nothing because no partition is open yet.

use std::collections::BTreeMap;
use std::rc::Rc;

use engine::rt::Instant;
use futures_util::future::join_all;
use replication::cores::PartitionKey;

use super::BrokerCore;
use crate::calls::broker::{Loads, MeasureLoads};
use crate::core::Floor;
use crate::core::{Core, Serve};

impl Serve<BrokerCore> for MeasureLoads {
    async fn serve(core: Rc<BrokerCore>, _: Self) -> Loads {
        let moved = core.partitions.all_open().into_iter().map(|(key, partition)| {
            let traffic = partition.traffic();
            (key, traffic.bytes_in.get() + traffic.bytes_out.get())
        });
        moved.collect()
    }
}

/// The loads measured so far, on core 0.
#[derive(Default)]
pub(crate) struct Meter {
    since: Instant,
    partitions: BTreeMap<PartitionKey, Reading>,
}

#[derive(Clone, Copy, Default)]
struct Reading {
    bytes: u64,
    bytes_per_s: u64,
}

impl Meter {
    /// Measures from now on.
    pub(crate) fn new(core: &Core) -> Self {
        Self { since: core.rt.now(), ..Self::default() }
    }

    /// Measures each partition's traffic since the last call, and records it in the map of partitions to
    /// cores.
    pub(crate) async fn read(&mut self, core: &Rc<BrokerCore>) {
        let Some(broker) = core.broker.get() else { return };
        let calls = core.mesh.cores().map(|id| core.call(id, MeasureLoads));
        // A core that does not respond has stopped.
        let moved = join_all(calls).await.into_iter().flatten().flatten();
        let now = core.rt.now();
        let millis = u64::try_from(now.since(self.since).as_millis()).unwrap_or(u64::MAX).max(1);
        self.since = now;
        let before = std::mem::take(&mut self.partitions);
        let readings = moved.map(|(key, bytes)| {
            let before = before.get(&key).copied().unwrap_or_default();
            (key, before.next(bytes, millis))
        });
        self.partitions = readings.collect();
        let changed = |(key, reading): &(&PartitionKey, &Reading)| {
            before.get(key).map_or(0, |before| before.bytes_per_s) != reading.bytes_per_s
        };
        let loads = self.partitions.iter().filter(changed);
        let loads: Vec<_> = loads.map(|(key, reading)| (*key, reading.bytes_per_s)).collect();
        if !loads.is_empty() {
            broker.note_loads(&loads).await;
        }
    }
}

impl Reading {
    /// Averages the previous rate with the new measurement, because one minute is not
    /// representative.
    fn next(self, bytes: u64, millis: u64) -> Self {
        // The counter of a reopened partition restarts at 0.
        let moved = bytes.checked_sub(self.bytes).unwrap_or(bytes);
        let measured = moved.saturating_mul(1000) / millis;
        Self { bytes, bytes_per_s: self.bytes_per_s / 2 + measured / 2 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_follows_what_is_measured() {
        let minute = 60_000;
        let first = Reading::default().next(60_000_000, minute);
        assert_eq!(first.bytes_per_s, 500_000);
        assert_eq!(first.next(120_000_000, minute).bytes_per_s, 750_000);
        assert_eq!(first.next(60_000_000, minute).bytes_per_s, 250_000);
        // The partition was reopened in between.
        assert_eq!(first.next(6_000_000, minute).bytes_per_s, 300_000);
    }
}
