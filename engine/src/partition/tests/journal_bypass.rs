//! Tests of a log whose small appends bypass the journal while many of them wait for a sync.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;
use futures_util::future::join_all;

use super::journal::{FILE, crash, journaled, lead_journaled};
use super::kit::*;
use super::restart::{on, world};
use crate::ids::{CoreId, LeaderEpoch, Offset};
use crate::log::journal::JournalLimits;
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{Crash, DiskOp, NodeId, World};

/// Appends `rounds` batches of 4 KiB from each of `producers`.
async fn load(partition: &Rc<Partition>, producers: u64, rounds: u64) {
    let producers = (0..producers).map(|tag| async move {
        for _ in 0..rounds {
            produce(partition, batch(tag, 1, 4_096)).await;
        }
    });
    join_all(producers).await;
}

#[test]
fn a_busy_log_is_written_once_and_returns_to_the_journal() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let (kit, partition) = lead_journaled(&rt, 0).await;
        let metrics = &kit.cx.metrics;
        for (bypass_bytes, expected) in [(0, 180..=300), (128 << 10, 100..=120)] {
            kit.dir.set_journal(JournalLimits { bypass_bytes, ..JOURNAL });
            load(&partition, 32, 20).await;
            let before = (metrics.device_bytes.get(), metrics.appended_bytes.get());
            load(&partition, 32, 20).await;
            let written = metrics.device_bytes.get() - before.0;
            let percent = written * 100 / (metrics.appended_bytes.get() - before.1);
            assert!(expected.contains(&percent), "{percent} % with {bypass_bytes}");
        }
        load(&partition, 1, 6).await;
        let before = metrics.journal_commits.get();
        load(&partition, 1, 5).await;
        assert_eq!(metrics.journal_commits.get() - before, 5);
    });
}

#[test]
fn small_appends_between_large_ones_stay_in_the_journal() {
    let (world, node) = world(2);
    on(&world, node, async |rt| {
        let (kit, partition) = lead_journaled(&rt, 0).await;
        kit.dir.set_journal(JournalLimits { bypass_bytes: 16 << 10, ..JOURNAL });
        let before = kit.cx.metrics.journal_commits.get();
        for size in [70_000, 70_000, 100].repeat(4) {
            produce(&partition, batch(1, 1, size)).await;
        }
        assert_eq!(kit.cx.metrics.journal_commits.get() - before, 4);
    });
}

/// The tags of the acknowledged batches.
type Acked = Rc<RefCell<Vec<u64>>>;

/// Changes between journal and file with appends in flight, and truncates bytes of both. Ends at an error.
async fn alternate(rt: &Rt, acked: &Acked, config: TopicConfig) -> Option<()> {
    let (kit, partition) = lead_journaled(rt, 0).await;
    partition.set_config(&Rc::new(config));
    kit.dir.set_journal(JournalLimits { bypass_bytes: 2_000, ..JOURNAL });
    acked.borrow_mut().push(0);
    let mut tag = 0;
    for epoch in [1, 3] {
        let mut in_flight = None;
        for size in [[3_000; 8], [10; 8], [10; 8], [3_000; 8]].concat() {
            tag += 1;
            let append = partition.append_as_leader(batch(tag, 1, size), AppendOptions::default());
            if let Some((end, tag)) = in_flight.replace((append.await.ok()?.end(), tag)) {
                partition.acked(end).await.ok()?;
                acked.borrow_mut().push(tag);
            }
        }
        let keep = acked.borrow().len() - 12;
        acked.borrow_mut().truncate(keep);
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(epoch) });
        partition.truncate_to(partition.leader_epoch(), Offset(keep as i64)).await.ok()?;
        partition.become_leader(alone(epoch + 1)).ok()?;
    }
    Some(())
}

/// Makes [`alternate`] roll while it bypasses the journal, and then truncate into the closed segment.
fn rolling() -> TopicConfig {
    TopicConfig { segment_bytes: 45_000, retention_ms: None, ..TopicConfig::default() }
}

/// Runs [`alternate`] for `steps` writes and syncs, then `fault`, and checks the log after a power loss.
fn check_after(steps: u64, config: TopicConfig, fault: impl FnOnce(&World, NodeId)) {
    let (world, node) = world(steps);
    let acked = Acked::default();
    let reported = Rc::clone(&acked);
    world.start_core(node, CoreId(0), async move |rt: Rt| {
        let _ = alternate(&rt, &reported, config).await;
    });
    assert!(world.run_until(Duration::from_secs(60), || !acked.borrow().is_empty()));
    let count = || world.disk_ops(node, DiskOp::Write) + world.disk_ops(node, DiskOp::Sync);
    let end = count() + steps;
    world.run_until(Duration::from_millis(200), || count() >= end);
    fault(&world, node);
    world.clear_faults(node);
    crash(&world, node, Crash::PowerLoss);
    let found: Vec<u64> = on(&world, node, async |rt| {
        let partition = journaled(&rt).await.lead(TopicConfig::default(), 9).await;
        read_all(&partition, 0).await.iter().map(|it| it.2).collect()
    });
    assert!(found.starts_with(&acked.borrow()), "step {steps}: {found:?} of {acked:?}");
    assert!(found.is_sorted(), "step {steps}: truncated batches are back in {found:?}");
    assert_eq!(world.panics(), []);
}

#[test]
fn no_append_hangs_or_fails_between_journal_and_file() {
    for config in [TopicConfig::default(), rolling()] {
        let (world, node) = world(3);
        on(&world, node, async move |rt| {
            assert_eq!(alternate(&rt, &Acked::default(), config).await, Some(()));
        });
    }
}

#[test]
fn a_power_loss_at_any_step_between_journal_and_file_loses_nothing() {
    (0..120).for_each(|steps| check_after(steps, TopicConfig::default(), |_, _| {}));
    (20..100).for_each(|steps| check_after(steps, rolling(), |_, _| {}));
}

#[test]
fn a_full_disk_between_journal_and_file_loses_nothing() {
    for steps in 0..40 {
        let path = if steps % 2 == 0 { Path::new(ROOT).join(FILE) } else { partition_dir() };
        check_after(steps, TopicConfig::default(), |world, node| {
            (0..100).for_each(|_| world.fail_next(node, &path, DiskOp::Write, libc::ENOSPC));
            world.run_for(Duration::from_millis(20));
        });
    }
}

#[test]
fn a_failed_write_or_sync_between_journal_and_file_loses_nothing() {
    for steps in 0..60 {
        let path = if steps % 3 == 0 { Path::new(ROOT).join(FILE) } else { partition_dir() };
        let op = if steps % 2 == 0 { DiskOp::Write } else { DiskOp::Sync };
        check_after(steps, TopicConfig::default(), |world, node| {
            world.fail_next(node, &path, op, libc::EIO);
            world.run_for(Duration::from_millis(20));
        });
    }
}
