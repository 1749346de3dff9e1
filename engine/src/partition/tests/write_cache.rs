//! Tests of when appends under `odradek.durability=write-cache` use the journal.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::{Durability, TopicConfig};
use futures_util::future::join_all;

use super::journal::{crash, journaled};
use super::kit::*;
use super::restart::{on, world};
use crate::partition::Partition;
use crate::rt::Rt;
use crate::rt::sim::{Crash, DiskOptions};

/// Leads so many partitions that need no sync, each with one batch. The journal exists afterwards.
async fn lead_cached(rt: &Rt, count: i32) -> (Kit, Vec<Rc<Partition>>) {
    let kit = journaled(rt).await;
    let cached = TopicConfig { odradek_durability: Durability::WriteCache, ..Default::default() };
    let mut partitions = Vec::new();
    for number in 0..count {
        let partition = kit.lead_number(number, 0).await;
        produce(&partition, batch(0, 1, 10)).await;
        partition.set_config(&Rc::new(cached.clone()));
        partitions.push(partition);
    }
    rt.sleep(Duration::from_secs(30)).await;
    (kit, partitions)
}

/// Appends to all partitions at once, so many times. Returns the device writes and the journal's commits.
async fn rounds(kit: &Kit, partitions: &[Rc<Partition>], count: u64) -> (u64, u64) {
    let metrics = &kit.cx.metrics;
    let before = (metrics.device_writes.get(), metrics.journal_commits.get());
    for tag in 1..=count {
        join_all(partitions.iter().map(|partition| produce(partition, batch(tag, 1, 500)))).await;
    }
    (metrics.device_writes.get() - before.0, metrics.journal_commits.get() - before.1)
}

#[test]
fn many_logs_share_the_writes_of_the_journal_and_survive_a_kill() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let (kit, partitions) = lead_cached(&rt, 20).await;
        let (writes, commits) = rounds(&kit, &partitions, 20).await;
        assert!(writes <= 100 && commits >= 390, "{writes} writes, {commits} commits for 400");
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async |rt| {
        let kit = journaled(&rt).await;
        for number in 0..20 {
            let partition = kit.lead_number(number, 1).await;
            assert_eq!(read_all(&partition, 0).await.len(), 21, "partition {number}");
        }
    });
}

#[test]
fn few_logs_are_written_once() {
    let (world, node) = world(2);
    on(&world, node, async |rt| {
        let (kit, partitions) = lead_cached(&rt, 3).await;
        assert_eq!(rounds(&kit, &partitions, 20).await, (60, 0));
    });
}

#[test]
fn a_slow_journal_is_avoided_for_a_while_and_nothing_is_lost_in_between() {
    let (world, node) = world(3);
    let latency = Duration::from_millis(3);
    let disk = DiskOptions { latency_min: latency, latency_max: latency, ..DiskOptions::default() };
    world.add_disk(node, Path::new(ROOT), disk);
    on(&world, node, async |rt| {
        let (kit, partitions) = lead_cached(&rt, 8).await;
        for _ in 0..2 {
            let (_, commits) = rounds(&kit, &partitions, 20).await;
            assert!((8..=17 * 8).contains(&commits), "it is tried: {commits} commits");
            assert_eq!(rounds(&kit, &partitions, 20).await.1, 0, "and then avoided");
            rt.sleep(Duration::from_secs(31)).await;
        }
        rounds(&kit, &partitions, 18).await;
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async |rt| {
        let kit = journaled(&rt).await;
        for number in 0..8 {
            let partition = kit.lead_number(number, 1).await;
            assert_eq!(read_all(&partition, 0).await.len(), 99, "partition {number}");
        }
    });
}
