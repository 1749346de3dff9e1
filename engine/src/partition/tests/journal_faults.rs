//! Tests of the journal when one of its logs is unwritable, missing or deleted.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;
use futures_util::future::join;

use super::journal::{FILE, crash, journaled, lead_journaled};
use super::journal_replay::lose_power_after_ten_batches;
use super::kit::*;
use super::restart::{on, world};
use crate::cx::EngineLimits;
use crate::error::OpenError;
use crate::ids::{CoreId, LeaderEpoch, Offset};
use crate::log::FileKind;
use crate::log::dir::{DirContents, Reserve};
use crate::partition::*;
use crate::rt::sim::{CallFate, CallKind, Crash, DiskOp};
use crate::rt::{DirWatch, Rt};

/// The number of logs whose records the replay has kept for later.
pub(super) async fn unreplayed(rt: &Rt) -> usize {
    let files = rt.list_dir(Path::new(ROOT)).await.expect("listed");
    files.iter().filter(|it| it.name.to_string_lossy().starts_with("odradek-unreplayed-")).count()
}

fn segment() -> PathBuf {
    FileKind::Log.path(&partition_dir(), 0)
}

async fn count_batches(kit: &Kit, epoch: i32) -> usize {
    read_all(&kit.lead(TopicConfig::default(), epoch).await, 0).await.len()
}

#[test]
fn a_log_that_cannot_be_replayed_stops_no_other_and_keeps_its_records() {
    for op in [DiskOp::Write, DiskOp::Sync, DiskOp::Read, DiskOp::Meta] {
        let (world, node) = world(1);
        let world = Rc::new(world);
        on(&world, node, async |rt| {
            let (kit, bad) = lead_journaled(&rt, 0).await;
            let intact = kit.lead_number(1, 0).await;
            // More than one frame holds.
            for tag in 1..10 {
                produce(&bad, batch(tag, 1, 40_000)).await;
                produce(&intact, batch(tag, 1, 700)).await;
            }
        });
        crash(&world, node, Crash::PowerLoss);
        world.fail_always(node, &partition_dir(), op);
        on(&world, node, async |rt| {
            let kit = journaled(&rt).await;
            assert!(kit.open(TopicConfig::default()).await.is_err());
            let intact = kit.lead_number(1, 1).await;
            assert_eq!(read_all(&intact, 0).await.len(), 9);
            // What is kept must not bring these records back.
            intact.become_follower(FollowerSpec { epoch: LeaderEpoch(2) });
            intact.truncate_to(intact.leader_epoch(), Offset(4)).await.expect("truncated");
        });
        crash(&world, node, Crash::PowerLoss);
        let disk = Rc::clone(&world);
        on(&world, node, async move |rt| {
            let kit = journaled(&rt).await;
            assert_eq!(read_all(&kit.lead_number(1, 3).await, 0).await.len(), 4);
            assert!(kit.open(TopicConfig::default()).await.is_err());
            assert_eq!(unreplayed(&rt).await, 1);
            disk.clear_faults(node);
            assert_eq!(count_batches(&kit, 1).await, 10, "{op:?}");
            assert_eq!(unreplayed(&rt).await, 0);
        });
    }
}

#[test]
fn a_failure_of_any_call_of_the_replay_loses_nothing() {
    let (world, node) = lose_power_after_ten_batches();
    let backup = world.back_up(node);
    let faults = [
        (DiskOp::Read, libc::EIO),
        (DiskOp::Meta, libc::EIO),
        (DiskOp::Sync, libc::EIO),
        (DiskOp::Write, libc::EIO),
        (DiskOp::Write, libc::ENOSPC),
    ];
    for (op, errno) in faults {
        for call in 0.. {
            world.crash(node, Crash::Kill);
            world.restore(node, &backup);
            world.restart(node);
            let contents =
                on(&world, node, async |rt| DirContents::read(&rt, Path::new(ROOT)).await);
            let (is_done, at) = (Rc::new(Cell::new(false)), world.disk_ops(node, op) + call);
            let done = Rc::clone(&is_done);
            world.start_core(node, CoreId(0), async move |rt: Rt| {
                let replayed = contents.expect("readable").replay_journals(&rt, true).await;
                assert!(
                    replayed.is_ok() || matches!(op, DiskOp::Read | DiskOp::Meta),
                    "{replayed:?}"
                );
                done.set(true);
            });
            world.run_until(LIMIT, || is_done.get() || world.disk_ops(node, op) >= at);
            if is_done.get() {
                assert!(call > 2, "{op:?}");
                break;
            }
            world.fail_next(node, Path::new(ROOT), op, errno);
            assert!(
                world.run_until(LIMIT, || is_done.get()),
                "{op:?} {call}: {:?}",
                world.panics()
            );
            world.clear_faults(node);
            crash(&world, node, Crash::PowerLoss);
            let found = on(&world, node, async |rt| count_batches(&journaled(&rt).await, 1).await);
            assert_eq!(found, 10, "{op:?} {call}");
        }
    }
}

#[test]
fn a_missing_topic_id_is_no_proof_of_a_deletion() {
    let (world, node) = lose_power_after_ten_batches();
    on(&world, node, async |rt| {
        rt.remove_file(&partition_dir().join("partition.metadata")).await.expect("removed");
        assert_eq!(count_batches(&journaled(&rt).await, 1).await, 10);
    });
}

#[test]
fn a_missing_directory_gets_its_records_when_it_is_put_back() {
    let (world, node) = lose_power_after_ten_batches();
    on(&world, node, async |rt| {
        let away = Path::new(ROOT).join(".away");
        rt.rename(&partition_dir(), &away).await.expect("renamed");
        let opened = journaled(&rt).await.open(TopicConfig::default()).await;
        assert!(matches!(opened, Err(OpenError::Missing { .. })));
        rt.rename(&away, &partition_dir()).await.expect("renamed");
        assert_eq!(count_batches(&journaled(&rt).await, 1).await, 10);
    });
}

#[test]
fn a_log_that_is_fetched_again_does_not_get_the_records_of_the_missing_one() {
    let (world, node) = lose_power_after_ten_batches();
    on(&world, node, async |rt| {
        rt.remove_dir_all(&partition_dir()).await.expect("removed");
        let kit = journaled(&rt).await;
        assert_eq!(unreplayed(&rt).await, 1);
        kit.dir.contents().forget(TOPIC, kit.spec(TopicConfig::default()).partition);
        assert_eq!((count_batches(&kit, 1).await, unreplayed(&rt).await), (0, 0));
    });
}

#[test]
fn a_replay_without_space_uses_the_reserve() {
    let (world, node) = lose_power_after_ten_batches();
    on(&world, node, async |rt| Reserve::of(&rt, Path::new(ROOT)).refill().await);
    (0..4).for_each(|_| world.fail_next(node, &segment(), DiskOp::Write, libc::ENOSPC));
    on(&world, node, async |rt| {
        let kit = journaled(&rt).await;
        assert_eq!(unreplayed(&rt).await, 0);
        assert_eq!(count_batches(&kit, 1).await, 10);
    });
}

#[test]
fn a_replay_needs_no_space_for_bytes_that_the_segment_has() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let (_kit, partition) = lead_journaled(&rt, 0).await;
        produce(&partition, batch(1, 1, 700)).await;
        rt.sleep(IDLE).await;
    });
    crash(&world, node, Crash::Kill);
    (0..100).for_each(|_| world.fail_next(node, Path::new(ROOT), DiskOp::Write, libc::ENOSPC));
    on(&world, node, async |rt| {
        let contents = DirContents::read(&rt, Path::new(ROOT)).await.expect("readable");
        contents.replay_journals(&rt, true).await.expect("replayed");
    });
    world.clear_faults(node);
    crash(&world, node, Crash::PowerLoss);
    assert_eq!(on(&world, node, async |rt| count_batches(&journaled(&rt).await, 1).await), 2);
}

#[test]
fn a_deleted_log_whose_files_are_gone_does_not_block_the_journal() {
    for (pause, others) in [(Duration::ZERO, 1), (IDLE, 1), (IDLE, 10)] {
        let (world, node) = world(1);
        on(&world, node, async move |rt| {
            let kit = journaled(&rt).await;
            let config = TopicConfig { file_delete_delay_ms: 0, ..TopicConfig::default() };
            let mut partitions = vec![kit.lead(config, 0).await];
            for number in 1..=others {
                partitions.push(kit.lead_number(number, 0).await);
            }
            produce(&partitions[0], batch(0, 1, 10)).await;
            rt.sleep(Duration::from_secs(1)).await;
            for partition in &partitions {
                produce(partition, batch(1, 1, 700)).await;
            }
            rt.sleep(pause).await;
            partitions.remove(0).delete().await.expect("deleted");
            kit.dir.remove_due().await;
            rt.sleep(LIMIT).await;
            let metrics = &kit.cx.metrics;
            let commits = metrics.journal_commits.get();
            produce(&partitions[0], batch(2, 1, 700)).await;
            assert_eq!(
                (metrics.logs_failed.get(), metrics.journal_commits.get()),
                (0, commits + 1)
            );
            kit.dir.close_journal().await.expect("empty");
        });
    }
}

#[test]
fn a_deletion_needs_no_space_for_the_new_name_of_its_directory() {
    let (world, node) = world(1);
    world.intercept(node, |call| {
        match call.kind == CallKind::Rename && call.path == partition_dir() {
            true => CallFate::Fails(libc::ENOSPC),
            false => CallFate::Runs,
        }
    });
    on(&world, node, async |rt| {
        let (_kit, partition) = lead_journaled(&rt, 0).await;
        produce(&partition, batch(1, 1, 700)).await;
        partition.delete().await.expect("deleted");
    });
    crash(&world, node, Crash::PowerLoss);
    assert!(!on(&world, node, async |rt| rt.exists(&partition_dir()).await.expect("known")));
}

#[test]
fn a_deletion_does_not_wait_for_a_journal_that_waits_for_space() {
    for is_truncating in [false, true] {
        let (world, node) = world(1);
        let world = Rc::new(world);
        let disk = Rc::clone(&world);
        on(&world, node, async move |rt| {
            rt.watch_dirs(DirWatch::new(vec![ROOT.into()], LIMIT));
            let (kit, partition) = lead_journaled(&rt, 0).await;
            produce(&partition, batch(1, 1, 700)).await;
            let journal = Path::new(ROOT).join(FILE);
            (0..100).for_each(|_| disk.fail_next(node, &journal, DiskOp::Write, libc::ENOSPC));
            partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
            let end = Offset(2 - i64::from(is_truncating));
            let delete = async {
                rt.sleep(IDLE).await;
                assert_eq!(partition.log.is_locked_by_stall(), is_truncating);
                partition.delete().await.expect("deleted");
            };
            drop(join(partition.truncate_to(LeaderEpoch(1), end), delete).await);
            assert!(rt.is_stalled(Path::new(ROOT)), "the journal still waits");
            assert!(!rt.exists(&partition_dir()).await.expect("known"));
            // A crash would replay the old entries into a new log.
            let opened = kit.open(TopicConfig::default()).await;
            assert!(opened.is_err_and(|error| error.lacks_room()));
            disk.clear_faults(node);
            rt.sleep(IDLE).await;
            assert_eq!(count_batches(&kit, 2).await, 0);
        });
        crash(&world, node, Crash::PowerLoss);
        assert_eq!(on(&world, node, async |rt| count_batches(&journaled(&rt).await, 3).await), 0);
    }
}

#[test]
fn a_deletion_ends_an_append_that_waits_behind_a_write_without_space() {
    let (world, node) = world(1);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let limits = EngineLimits { dirty_bytes: 64 << 10, ..EngineLimits::default() };
        let partition = Kit::start_with(&rt, limits).await.lead(TopicConfig::default(), 0).await;
        (0..100).for_each(|_| disk.fail_next(node, &segment(), DiskOp::Write, libc::ENOSPC));
        let append =
            |tag| partition.append_as_leader(batch(tag, 1, 100_000), AppendOptions::default());
        append(0).await.expect("there is memory for one");
        let delete = async {
            rt.sleep(IDLE).await;
            assert!(partition.log.append_lock.try_lock().is_none(), "the append waits");
            partition.delete().await.expect("deleted");
        };
        assert!(join(append(1), delete).await.0.is_err(), "it has waited for the space");
    });
}

/// An idle log has written and closed its file by then, but the journal has not had it synced.
const IDLE: Duration = Duration::from_secs(5);
const LIMIT: Duration = Duration::from_secs(60);
