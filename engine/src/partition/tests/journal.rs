//! Tests of the commit journal: acknowledged records survive any crash, and replay adds nothing
//! else.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;

use super::kit::*;
use super::restart::{on, world};
use crate::cx::EngineLimits;
use crate::ids::{CoreId, LeaderEpoch, Offset};
use crate::log::dir::DirContents;
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{Crash, DiskOp, DiskOptions, NodeId, SimOptions, World};

pub(super) const FILE: &str = "odradek-core-0.journal";

/// A node whose appends go to the journal.
pub(super) async fn journaled(rt: &Rt) -> Kit {
    let kit = Kit::start(rt).await;
    kit.dir.set_journal(JOURNAL);
    kit
}

pub(super) async fn lead_journaled(rt: &Rt, epoch: i32) -> (Kit, Rc<Partition>) {
    let kit = journaled(rt).await;
    let partition = kit.lead(TopicConfig::default(), epoch).await;
    // The first append creates the journal.
    produce(&partition, batch(0, 1, 10)).await;
    rt.sleep(Duration::from_secs(1)).await;
    (kit, partition)
}

pub(super) fn crash(world: &World, node: NodeId, kind: Crash) {
    world.crash(node, kind);
    world.restart(node);
}

#[test]
fn one_sync_of_the_journal_acknowledges_many_logs() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let (kit, first) = lead_journaled(&rt, 0).await;
        let mut partitions = vec![first];
        for number in 1..20 {
            let partition = kit.lead_number(number, 0).await;
            produce(&partition, batch(0, 1, 10)).await;
            partitions.push(partition);
        }
        rt.sleep(Duration::from_secs(30)).await;
        let metrics = &kit.cx.metrics;
        let before = (metrics.syncs.get(), metrics.journal_commits.get());
        for tag in 1..6 {
            let batches = partitions.iter().map(|partition| produce(partition, batch(tag, 1, 500)));
            futures_util::future::join_all(batches).await;
        }
        assert_eq!(metrics.journal_commits.get() - before.1, 100);
        assert!(metrics.syncs.get() - before.0 <= 20, "of the journal alone");
        rt.sleep(Duration::from_secs(30)).await;
        let files = metrics.syncs.get() - before.0;
        assert!(files <= 45, "each log's file is synced once when it grew old: {files}");
    });
    for kind in [Crash::PowerLoss, Crash::Kill] {
        crash(&world, node, kind);
        on(&world, node, async |rt| {
            let kit = journaled(&rt).await;
            for number in 0..20 {
                let partition = kit.lead_number(number, 1).await;
                assert_eq!(read_all(&partition, 0).await.len(), 6, "partition {number}");
            }
        });
    }
}

#[test]
fn a_file_is_not_synced_for_what_the_journal_has() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let (kit, partition) = lead_journaled(&rt, 0).await;
        let metrics = &kit.cx.metrics;
        let count = || [&metrics.device_writes, &metrics.syncs, &metrics.journal_commits];
        let before = count().map(|metric| metric.get());
        for tag in 1..=100 {
            produce(&partition, batch(tag, 1, 7_900)).await;
            rt.sleep(Duration::from_millis(10)).await;
        }
        let after = count().map(|metric| metric.get());
        let [writes, syncs, frames] = std::array::from_fn(|at| after[at] - before[at]);
        assert_eq!(frames, 100);
        assert!((102..110).contains(&writes), "the file has it, in large writes: {writes}");
        assert_eq!(syncs, frames, "of the journal alone");
    });
}

#[test]
fn appends_do_not_wait_behind_the_files_of_all_logs() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let (kit, first) = lead_journaled(&rt, 0).await;
        let mut partitions = vec![first];
        for number in 1..160 {
            partitions.push(kit.lead_number(number, 0).await);
        }
        rt.sleep(Duration::from_secs(30)).await;
        let written = &kit.cx.metrics.device_writes;
        for partition in &partitions {
            produce(partition, batch(1, 1, 500)).await;
        }
        let before = written.get();
        kit.dir.journal().clean_soon();
        // Later the segment files are written anyway, because the log is idle.
        rt.sleep(Duration::from_millis(500)).await;
        let early = written.get() - before;
        assert!(
            (25..=60).contains(&early),
            "a quarter of them after a quarter of the time: {early}"
        );
        rt.sleep(Duration::from_secs(2)).await;
        assert_eq!(written.get() - before, 160);
        assert!(kit.dir.journal_used_bytes() <= 4096, "all are synced");
    });
}

#[test]
fn appends_that_wait_for_memory_have_the_journal_cleaned() {
    // The disk is so slow that memory fills up again before the logs of the full journal half are synced.
    let slow = Duration::from_millis(50);
    let disk = DiskOptions { latency_min: slow, latency_max: slow, ..DiskOptions::default() };
    // A hiccup of this disk takes 2.5 s, and two in a row would look like the stall.
    let disk = DiskOptions { hiccup_one_in: 0, ..disk };
    let world = World::new(1, SimOptions { disk, ..SimOptions::default() });
    let node = world.add_node(1);
    on(&world, node, async |rt| {
        let limits = EngineLimits { dirty_bytes: 256 << 10, ..EngineLimits::default() };
        let kit = Kit::start_with(&rt, limits).await;
        kit.dir.set_journal(JOURNAL);
        let mut partitions = Vec::new();
        for number in 0..16 {
            partitions.push(kit.lead_number(number, 0).await);
        }
        produce(&partitions[0], batch(0, 1, 10)).await;
        rt.sleep(Duration::from_secs(30)).await;
        for tag in 1..100 {
            let began = rt.now();
            let batches = partitions.iter().map(|to| produce(to, batch(tag, 1, 8_000)));
            futures_util::future::join_all(batches).await;
            let took = rt.now() - began;
            assert!(took < Duration::from_secs(3), "appends {tag} took {took:?}");
        }
    });
}

/// Appends for `time`. Returns how many appends were acknowledged.
fn append_for(world: &Rc<World>, node: NodeId, epoch: i32, time: Duration) -> i64 {
    let acked = Rc::new(std::cell::Cell::new(0));
    let reported = Rc::clone(&acked);
    world.start_core(node, CoreId(0), async move |rt: Rt| {
        let kit = journaled(&rt).await;
        let partition = kit.lead(TopicConfig::default(), epoch).await;
        reported.set(partition.offsets().log_end.0);
        for tag in 0..u64::MAX {
            let size = [40, 3_000, 50_000, 9_000][tag as usize % 4];
            let last = produce(&partition, batch(tag, 1, size)).await.last;
            reported.set(last.0 + 1);
        }
    });
    world.run_for(time);
    acked.get()
}

#[test]
fn a_crash_at_any_step_loses_nothing() {
    for seed in 0..16 {
        // The journal's halves are small, so they are cleaned and reused many times.
        let world = Rc::new(World::new(seed, SimOptions::default()));
        let node = world.add_node(1);
        let mut end = 0;
        for (epoch, kind) in (0..).zip([Crash::PowerLoss, Crash::Kill, Crash::PowerLoss]) {
            let acked =
                append_for(&world, node, epoch, Duration::from_micros(100_000 + seed * 7_919));
            assert!(acked >= end, "seed {seed}: {acked} of {end}");
            end = acked;
            crash(&world, node, kind);
        }
        let found = on(&world, node, async |rt| {
            let partition = journaled(&rt).await.lead(TopicConfig::default(), 9).await;
            read_all(&partition, 0).await;
            partition.offsets().log_end.0
        });
        assert!(found >= end && end > 0, "seed {seed}: {found} of {end}");
    }
}

#[test]
fn a_log_that_never_rests_turns_to_the_journal() {
    for (seed, kind) in (0..16).zip([Crash::PowerLoss, Crash::Kill].into_iter().cycle()) {
        let world = Rc::new(World::new(seed, SimOptions::default()));
        let node = world.add_node(1);
        let reported = Rc::new(std::cell::Cell::new((0, 0)));
        let reporter = Rc::clone(&reported);
        world.start_core(node, CoreId(0), async move |rt: Rt| {
            let kit = journaled(&rt).await;
            let partition = &kit.lead(TopicConfig::default(), 0).await;
            // Concurrent producers keep appends in flight while the journal is created.
            let producers = (0..6_usize).map(|number| {
                let (kit, reporter) = (&kit, &reporter);
                async move {
                    for tag in 0..u64::MAX {
                        let size = [40, 3_000, 9_000][(number + tag as usize) % 3];
                        let last = produce(partition, batch(tag, 1, size)).await.last;
                        let commits = kit.cx.metrics.journal_commits.get();
                        reporter.set((reporter.get().0.max(last.0 + 1), commits));
                    }
                }
            });
            futures_util::future::join_all(producers).await;
        });
        world.run_for(Duration::from_micros(60_000 + seed * 3_001));
        let (acked, commits) = reported.get();
        assert!(commits > 0, "seed {seed}: all of {acked} went straight");
        crash(&world, node, kind);
        let found = on(&world, node, async |rt| {
            let partition = journaled(&rt).await.lead(TopicConfig::default(), 1).await;
            read_all(&partition, 0).await;
            partition.offsets().log_end.0
        });
        assert!(found >= acked, "seed {seed}: {found} of {acked}");
    }
}

#[test]
fn a_journal_whose_maker_was_killed_survives_a_power_cut() {
    for seed in 0..40 {
        let world = Rc::new(World::new(seed, SimOptions::default()));
        let node = world.add_node(1);
        on(&world, node, async |rt| drop(Kit::start(&rt).await));
        // Kill the node while the journal file is created, or soon after.
        append_for(&world, node, 0, Duration::from_micros(1_000 + seed * 150));
        crash(&world, node, Crash::Kill);
        let acked = append_for(&world, node, 1, Duration::from_millis(40));
        crash(&world, node, Crash::PowerLoss);
        let found = on(&world, node, async |rt| {
            let partition = journaled(&rt).await.lead(TopicConfig::default(), 2).await;
            partition.offsets().log_end.0
        });
        assert!(found >= acked && acked > 0, "seed {seed}: {found} of {acked}");
    }
}

#[test]
fn a_journal_whose_maker_was_killed_is_filled_by_the_next_process_and_once() {
    let world = Rc::new(World::new(17, SimOptions::default()));
    let node = world.add_node(1);
    assert!(append_for(&world, node, 0, Duration::from_millis(10)) > 0);
    let writes = [1, 2].map(|epoch| {
        crash(&world, node, Crash::Kill);
        let before = world.disk_ops(node, DiskOp::Write);
        on(&world, node, async move |rt| {
            let (_kit, partition) = lead_journaled(&rt, epoch).await;
            rt.sleep(Duration::from_secs(60)).await;
            // This append starts a journal half, whose header records whether the file was completely
            // prefilled.
            produce(&partition, batch(1, 1, 700)).await;
        });
        world.disk_ops(node, DiskOp::Write) - before
    });
    let [filling, filled] = writes;
    assert!(filling >= filled + 8, "{filling} writes, then {filled}: two halves take 8");
}

#[test]
fn another_number_of_cores_replays_all_journals() {
    let world = World::new(3, SimOptions::default());
    let node = world.add_node(2);
    let rt = world.rt(node, CoreId(1));
    let done = Rc::new(std::cell::Cell::new(false));
    let reported = Rc::clone(&done);
    rt.spawn("life", {
        let rt = rt.clone();
        async move {
            let (kit, partition) = lead_journaled(&rt, 0).await;
            for tag in 1..10 {
                produce(&partition, batch(tag, 1, 700)).await;
            }
            assert!(kit.cx.metrics.journal_commits.get() >= 9);
            reported.set(true);
        }
    })
    .detach();
    drop(rt);
    assert!(world.run_until(Duration::from_secs(60), || done.get()));
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let partition = journaled(&rt).await.lead(TopicConfig::default(), 1).await;
        assert_eq!(read_all(&partition, 0).await.len(), 10);
    });
}

#[test]
fn what_was_cut_off_does_not_come_back() {
    let (world, node) = world(4);
    on(&world, node, async |rt| {
        let (_kit, partition) = lead_journaled(&rt, 0).await;
        for tag in 1..10 {
            produce(&partition, batch(tag, 1, 700)).await;
        }
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
        partition.truncate_to(partition.leader_epoch(), Offset(4)).await.expect("cut");
        partition.become_leader(alone(2)).expect("a new epoch");
        // This batch is too large for the journal, which still holds other bytes for its position.
        produce(&partition, batch(77, 1, 90_000)).await;
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let partition = journaled(&rt).await.lead(TopicConfig::default(), 3).await;
        let found: Vec<u64> =
            read_all(&partition, 0).await.iter().map(|(_, _, tag)| *tag).collect();
        assert_eq!(found, [0, 1, 2, 3, 77]);
    });
}

#[test]
fn a_clean_shutdown_leaves_the_journal_empty() {
    let (world, node) = world(5);
    on(&world, node, async |rt| {
        let (kit, partition) = lead_journaled(&rt, 0).await;
        produce(&partition, batch(1, 1, 700)).await;
        partition.close().await.expect("closes");
        kit.stop(1).await;
        let contents = DirContents::read(&rt, Path::new(ROOT)).await.expect("readable");
        contents.check_journals(&rt).await.expect("nothing in it");
    });
}

#[test]
fn a_log_may_be_cut_off_while_the_journal_closes() {
    for pause in 0..20 {
        let (world, node) = world(100 + pause);
        on(&world, node, async move |rt| {
            let (kit, partition) = lead_journaled(&rt, 0).await;
            for tag in 1..5 {
                produce(&partition, batch(tag, 1, 700)).await;
            }
            partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
            let cut = async {
                rt.sleep(Duration::from_micros(pause * 40)).await;
                partition.truncate_to(partition.leader_epoch(), Offset(2)).await.expect("cut");
            };
            let (closed, ()) = futures_util::future::join(kit.dir.close_journal(), cut).await;
            closed.expect("empty");
        });
    }
}

#[test]
fn what_wrote_a_segment_goes_once_the_journal_does_not_need_it() {
    let (world, node) = world(16);
    on(&world, node, async |rt| {
        let (_kit, partition) = lead_journaled(&rt, 0).await;
        produce(&partition, batch(1, 1, 700)).await;
        let rolled = Rc::downgrade(&partition.log.appender());
        partition.log.roll().await.expect("rolls");
        produce(&partition, batch(2, 1, 700)).await;
        assert!(rolled.upgrade().is_some(), "the journal has something of its segment");
        rt.sleep(Duration::from_secs(60)).await;
        assert!(rolled.upgrade().is_none(), "it has kept its file open");
    });
}

#[test]
fn what_wrote_a_deleted_log_goes_once_the_journal_does_not_need_it() {
    let (world, node) = world(17);
    on(&world, node, async |rt| {
        let (_kit, partition) = lead_journaled(&rt, 0).await;
        produce(&partition, batch(1, 1, 700)).await;
        let deleted = Rc::downgrade(&partition.log.appender());
        partition.delete().await.expect("deleted");
        drop(partition);
        rt.sleep(Duration::from_secs(60)).await;
        assert!(deleted.upgrade().is_none(), "the disk does not get its room back");
    });
}

#[test]
fn what_could_not_be_synced_in_its_log_stays_in_the_journal() {
    // Few logs, which are synced one by one, and many, which are synced together.
    for last in [6, 60] {
        let world = Rc::new(World::new(11, SimOptions::default()));
        let node = world.add_node(1);
        let disk = Rc::clone(&world);
        let broken = Path::new(ROOT).join(format!("t-{last}"));
        let slow = Duration::from_millis(50);
        let slow = DiskOptions { latency_min: slow, latency_max: slow, ..DiskOptions::default() };
        on(&world, node, async move |rt| {
            let (kit, first) = lead_journaled(&rt, 0).await;
            disk.add_disk(node, &broken, slow);
            for number in 1..=last {
                let partition = kit.lead_number(number, 0).await;
                produce(&partition, batch(1, 1, 100)).await;
            }
            disk.fail_next(node, &broken, DiskOp::Sync, libc::EIO);
            // Fill one half of the journal after the other, faster than the slow log can be synced.
            for _ in 0..20 {
                let batches = (0..8).map(|tag| {
                    let options = AppendOptions::default();
                    first.append_as_leader(batch(tag, 1, 60_000), options)
                });
                for appended in futures_util::future::join_all(batches).await {
                    let Ok(appended) = appended else { continue };
                    let _ = first.acked(appended.end()).await;
                }
            }
        });
        crash(&world, node, Crash::PowerLoss);
        on(&world, node, async move |rt| {
            let kit = journaled(&rt).await;
            let partition = kit.lead_number(last, 1).await;
            assert_eq!(read_all(&partition, 0).await.len(), 1, "{last} logs");
        });
    }
}

#[test]
fn a_journal_that_fails_is_done_without() {
    let world = Rc::new(World::new(10, SimOptions::default()));
    let node = world.add_node(1);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let (kit, partition) = lead_journaled(&rt, 0).await;
        produce(&partition, batch(1, 1, 700)).await;
        let commits = kit.cx.metrics.journal_commits.get();
        for (tag, op) in [(2, DiskOp::Sync), (3, DiskOp::Write)] {
            disk.fail_next(node, &Path::new(ROOT).join(FILE), op, libc::EIO);
            produce(&partition, batch(tag, 1, 700)).await;
        }
        assert_eq!(kit.cx.metrics.journal_commits.get(), commits);
        disk.clear_faults(node);
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let partition = journaled(&rt).await.lead(TopicConfig::default(), 1).await;
        assert_eq!(read_all(&partition, 0).await.len(), 4);
    });
}

#[test]
fn appends_wait_for_the_journal_to_be_made() {
    for fails in [true, false] {
        let world = Rc::new(World::new(15, SimOptions::default()));
        let node = world.add_node(1);
        let disk = Rc::clone(&world);
        on(&world, node, async move |rt| {
            let kit = journaled(&rt).await;
            let partition = kit.lead(TopicConfig::default(), 0).await;
            // The first append creates the journal.
            produce(&partition, batch(0, 1, 10)).await;
            if fails {
                disk.fail_next(node, &Path::new(ROOT).join(FILE), DiskOp::Sync, libc::EIO);
            }
            let appends = (1..6).map(|tag| produce(&partition, batch(tag, 1, 700)));
            futures_util::future::join_all(appends).await;
            disk.clear_faults(node);
            // Appends that waited together share a frame.
            let commits = kit.cx.metrics.journal_commits.get();
            assert_eq!(commits, if fails { 0 } else { 1 });
        });
        crash(&world, node, Crash::PowerLoss);
        on(&world, node, async |rt| {
            let partition = journaled(&rt).await.lead(TopicConfig::default(), 1).await;
            assert_eq!(read_all(&partition, 0).await.len(), 6);
        });
    }
}

#[test]
fn nothing_is_written_behind_a_frame_that_failed() {
    let world = Rc::new(World::new(12, SimOptions::default()));
    let node = world.add_node(1);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let (_kit, partition) = lead_journaled(&rt, 0).await;
        produce(&partition, batch(1, 1, 700)).await;
        disk.fail_next(node, &Path::new(ROOT).join(FILE), DiskOp::Write, libc::EIO);
        produce(&partition, batch(2, 1, 30_000)).await;
        disk.clear_faults(node);
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
        let cut = partition.truncate_to(partition.leader_epoch(), Offset(2)).await;
        cut.expect_err("what is in the journal cannot be taken back");
        // Let all writes in flight reach the disk.
        rt.sleep(Duration::from_millis(50)).await;
    });
    crash(&world, node, Crash::PowerLoss);
    // A later frame would make replay treat the failed frame as durable and now damaged.
    on(&world, node, async |rt| {
        let partition = journaled(&rt).await.lead(TopicConfig::default(), 2).await;
        assert_eq!(read_all(&partition, 0).await.len(), 3);
    });
}

#[test]
fn frames_that_are_written_at_a_time_are_acknowledged_in_order() {
    let mut kept = [0; 2];
    for seed in 0..60 {
        let world = Rc::new(World::new(seed, SimOptions::default()));
        let node = world.add_node(1);
        let acked = Rc::new(Cell::new(0));
        let reported = Rc::clone(&acked);
        let rt = world.rt(node, CoreId(0));
        rt.clone()
            .spawn("appends", async move {
                let (_kit, partition) = lead_journaled(&rt, 0).await;
                for tag in 1..200 {
                    let options = AppendOptions::default();
                    let appended = partition.append_as_leader(batch(tag, 1, 700), options).await;
                    let (partition, reported) = (Rc::clone(&partition), Rc::clone(&reported));
                    let appended = appended.expect("appended");
                    let last = appended.last;
                    rt.spawn("waits", async move {
                        partition.acked(appended.end()).await.expect("acknowledged");
                        assert!(reported.get() < last.0, "acknowledged in order");
                        reported.set(last.0);
                    })
                    .detach();
                    rt.sleep(Duration::from_micros(40)).await;
                }
            })
            .detach();
        assert!(world.run_until(Duration::from_secs(60), || acked.get() >= 100));
        crash(&world, node, Crash::PowerLoss);
        let promised = acked.get() + 1;
        let found = Rc::new(Cell::new(0));
        let reporter = Rc::clone(&found);
        on(&world, node, async move |rt| {
            let partition = journaled(&rt).await.lead(TopicConfig::default(), 1).await;
            reporter.set(read_all(&partition, 0).await.len() as i64);
        });
        assert!(found.get() >= promised, "seed {seed}: {} of {promised}", found.get());
        kept[usize::from(found.get() > promised)] += 1;
    }
    assert!(kept.iter().all(|count| *count > 0), "frames under way were lost, and kept: {kept:?}");
}

#[test]
fn appends_get_a_response_when_a_journal_half_cannot_be_cleaned() {
    let world = Rc::new(World::new(13, SimOptions::default()));
    let node = world.add_node(1);
    let disk = Rc::clone(&world);
    let broken = Path::new(ROOT).join("t-1");
    let slow = Duration::from_millis(500);
    let slow = DiskOptions { latency_min: slow, latency_max: slow, ..DiskOptions::default() };
    on(&world, node, async move |rt| {
        let (kit, _first) = lead_journaled(&rt, 0).await;
        disk.add_disk(node, &broken, slow);
        let partition = kit.lead_number(1, 0).await;
        produce(&partition, batch(1, 1, 100)).await;
        disk.fail_next(node, &broken, DiskOp::Sync, libc::EIO);
        // Both halves of the journal fill before the slow log can be synced. Each log is appended to in only
        // one journal write (frame).
        for round in 0..10 {
            let mut appends = Vec::new();
            for number in 0..8 {
                let partition = kit.lead_number(2 + 8 * round + number, 0).await;
                appends.push(async move { produce(&partition, batch(1, 1, 60_000)).await });
            }
            futures_util::future::join_all(appends).await;
        }
    });
}
