//! Checkpoint entries that a truncation has made wrong.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::TopicConfig;

use super::followers::{fetch, follower};
use super::journal::crash;
use super::kit::*;
use super::restart::{on, world};
use crate::cx::{EngineCx, EngineLimits};
use crate::ids::{CoreId, LeaderEpoch, Offset, PartitionId};
use crate::log::dir::{DirContents, LogDir};
use crate::partition::*;
use crate::rt::sim::{Crash, DiskOp, NodeId, SimOptions, World};

fn begin_run(world: &World, node: NodeId) -> Arc<DirContents> {
    on(world, node, async |rt| {
        drop(Kit::start(&rt).await);
        let mut contents = DirContents::read(&rt, Path::new(ROOT)).await.expect("readable");
        contents.begin(&rt).await.expect("begun");
        Arc::new(contents)
    })
}

/// Starts a node with `cores` cores, and runs `work` on the one that owns the log. Then lets the cores drop
/// their outdated entries, and crashes the node.
fn run(
    (world, node): &(World, NodeId),
    (owner, cores): (u16, u16),
    work: impl AsyncFnOnce(Rc<Partition>) + 'static,
) {
    let contents = begin_run(world, *node);
    let mut work = Some(work);
    for core in 0..cores {
        let (contents, work) = (Arc::clone(&contents), work.take_if(|_| core == owner));
        world.start_core(*node, CoreId(core), async move |rt| {
            let dir = LogDir::attach(&rt, &contents);
            dir.inherit_from_missing_cores(cores.into());
            let kit = Kit { cx: EngineCx::new(rt.clone(), EngineLimits::default()), dir };
            let mut kept = None;
            if let Some(work) = work {
                let partition = kit.open(TopicConfig::default()).await.expect("opens");
                kept = Some(Rc::clone(&partition));
                work(partition).await;
            }
            rt.sleep(Duration::from_secs(5)).await;
            kit.dir.drop_outdated_entries();
            rt.sleep(Duration::from_secs(5)).await;
            drop(kept);
        });
    }
    world.run_for(Duration::from_secs(20));
    assert!(world.panics().is_empty(), "{:?}", world.panics());
    world.crash(*node, Crash::Kill);
    world.restart(*node);
}

#[test]
fn a_truncation_below_the_high_watermark_is_no_loss_at_the_next_start() {
    // The owner core and the number of cores, before and after.
    for (before, after) in [((0, 1), (0, 1)), ((1, 2), (0, 1)), ((2, 3), (1, 2)), ((1, 2), (0, 2))]
    {
        let world = World::new(1, SimOptions::default());
        let node = world.add_node(3);
        let machine = (world, node);
        run(&machine, before, async |partition| {
            partition.become_leader(alone(0)).expect("a new epoch");
            for tag in 0..5 {
                produce(&partition, batch(tag, 1, 100)).await;
            }
            partition.log_dir().checkpoint().await.expect("written");
        });
        run(&machine, after, async |partition| {
            assert_eq!(partition.expected_end(), Offset(5));
            partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
            partition.truncate_to(LeaderEpoch(1), Offset(2)).await.expect("cut");
        });
        let expected = on(&machine.0, node, async |rt| {
            Kit::start(&rt).await.open(TopicConfig::default()).await.expect("opens").expected_end()
        });
        assert_eq!(expected, Offset(2), "from {before:?} to {after:?}");
    }
}

#[test]
fn a_crash_right_after_a_truncation_of_committed_records_is_no_loss() {
    for is_writable in [true, false] {
        let (world, node) = world(1);
        let world = Rc::new(world);
        let disk = Rc::clone(&world);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(TopicConfig::default(), 0).await;
            for tag in 0..5 {
                produce(&partition, batch(tag, 1, 100)).await;
            }
            kit.dir.checkpoint().await.expect("written");
            if !is_writable {
                let file = Path::new(ROOT).join("odradek-core-0.checkpoint");
                disk.fail_always(node, &file, DiskOp::Write);
            }
            // Unlike the partition, the log starts no checkpoint afterwards.
            partition.log.truncate_keeping(2, 5).await.expect("cut");
            disk.clear_faults(node);
        });
        crash(&world, node, Crash::PowerLoss);
        let ends = on(&world, node, async |rt| {
            let log = Kit::start(&rt).await.open(TopicConfig::default()).await.expect("opens");
            (log.offsets().log_end.0, log.expected_end().0)
        });
        assert_eq!(ends, (2, if is_writable { 2 } else { 5 }));
    }
}

#[test]
fn an_epoch_that_had_no_record_at_the_checkpoint_does_not_outlive_its_truncation() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead_number(1, 0).await;
        let replica = follower(&kit, 0, 0, TopicConfig::default()).await;
        let replicate = async |offset| {
            let (records, leader_log) = fetch(&leader, offset).await;
            replica.append_as_follower(records, leader_log).await.expect("appended");
            replica.durable_past(Offset(offset)).await;
        };
        produce(&leader, batch(0, 1, 100)).await;
        replicate(0).await;
        produce(&leader, batch(1, 1, 100)).await;
        // The replica leads without the second record, until the first leader returns.
        replica.become_leader(alone(1)).expect("a new epoch");
        replica.settled().await;
        kit.dir.checkpoint().await.expect("written");
        leader.become_leader(alone(2)).expect("a new epoch");
        leader.settled().await;
        replica.become_follower(FollowerSpec { epoch: LeaderEpoch(2) });
        replica.truncate_to(LeaderEpoch(2), Offset(1)).await.expect("truncated");
        replicate(1).await;
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let replica = Kit::start(&rt).await.lead(TopicConfig::default(), 3).await;
        assert_eq!(read_all(&replica, 0).await.len(), 2);
    });
}

#[test]
fn an_outdated_high_watermark_does_not_commit_the_records_after_a_truncation() {
    let (world, node) = world(1);
    let file = || Path::new(ROOT).join("odradek-core-0.checkpoint");
    let outdated = on(&world, node, async move |rt| {
        let (kit, epoch) = (Kit::start(&rt).await, LeaderEpoch(1));
        let (replica, leader) = (kit.lead_number(0, 0).await, kit.lead_number(1, 0).await);
        for tag in 0..5 {
            produce(&replica, batch(tag, 1, 100)).await;
        }
        kit.dir.checkpoint().await.expect("written");
        let outdated = rt.read_file(&file(), 1 << 20).await.expect("readable").to_vec();
        // An unclean election chooses a leader with two records. It commits none of its own.
        produce(&leader, batch(0, 2, 100)).await;
        leader.become_leader(alone(1)).expect("a new epoch");
        leader.settled().await;
        produce(&leader, batch(9, 4, 100)).await;
        replica.become_follower(FollowerSpec { epoch });
        replica.truncate_to(epoch, Offset(2)).await.expect("truncated");
        let (records, leader_log) = fetch(&leader, 2).await;
        let leader_log = LeaderLog { high_watermark: Offset(2), ..leader_log };
        replica.append_as_follower(records, leader_log).await.expect("appended");
        replica.durable_past(Offset(5)).await;
        outdated
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async move |rt| {
        // The checkpoint that the truncation started in the background came too late.
        rt.replace_file(&file(), &outdated).await.expect("written");
        let (kit, epoch) = (Kit::start(&rt).await, LeaderEpoch(2));
        let replica = kit.open(TopicConfig::default()).await.expect("opens");
        let offsets = replica.offsets();
        assert_eq!((offsets.high_watermark, offsets.log_end), (Offset(2), Offset(6)));
        replica.become_follower(FollowerSpec { epoch });
        replica.truncate_to(epoch, Offset(2)).await.expect("truncated");
        assert_eq!(kit.cx.metrics.committed_truncations.get(), 0);
    });
}

#[test]
fn the_entry_of_a_missing_core_is_kept_for_a_log_that_is_not_opened() {
    let world = World::new(1, SimOptions::default());
    let node = world.add_node(2);
    let machine = (world, node);
    run(&machine, (1, 2), async |_| ());
    on(&machine.0, node, async |rt| {
        let kit = Kit::start(&rt).await;
        kit.dir.inherit_from_missing_cores(1);
        kit.dir.checkpoint().await.expect("written");
        let file = Path::new(ROOT).join("odradek-core-1.checkpoint");
        assert!(!rt.exists(&file).await.expect("known"));
        assert!(Kit::start(&rt).await.dir.contents().knows(TOPIC, 0));
    });
}

#[test]
fn a_log_stays_listed_when_it_leaves_the_core_of_the_last_run_again() {
    let world = World::new(1, SimOptions::default());
    let node = world.add_node(2);
    let machine = (world, node);
    run(&machine, (1, 2), async |partition| {
        partition.become_leader(alone(0)).expect("a new epoch");
        produce(&partition, batch(0, 1, 100)).await;
        partition.log_dir().checkpoint().await.expect("written");
    });
    // The log starts on core 0, moves to core 1, and has left that when the node crashes.
    let (world, moving) = (&machine.0, Rc::new(Cell::new(None::<PartitionCoreMove>)));
    let contents = begin_run(world, node);
    for core in 0..2 {
        let (contents, moving) = (Arc::clone(&contents), Rc::clone(&moving));
        world.start_core(node, CoreId(core), async move |rt| {
            let dir = LogDir::attach(&rt, &contents);
            let kit = Kit { cx: EngineCx::new(rt.clone(), EngineLimits::default()), dir };
            let partition = if core == 0 {
                let partition = kit.open(TopicConfig::default()).await.expect("opens");
                partition.become_leader(alone(1)).expect("a new epoch");
                produce(&partition, batch(1, 1, 100)).await;
                partition
            } else {
                Partition::finish_core_move(&kit.cx, &kit.dir, moving.take().expect("it has left"))
            };
            kit.dir.checkpoint().await.expect("written");
            let flushed = partition.flush_for_core_move(None).await.expect("flushed");
            rt.sleep(Duration::from_millis(100)).await;
            moving.set(Some(partition.begin_core_move(flushed).expect("it is at rest")));
            if core == 0 {
                let site = &partition.log.site;
                kit.dir.forget(site.topic_id, PartitionId(site.partition));
            }
            kit.dir.checkpoint().await.expect("written");
        });
        world.run_for(Duration::from_secs(5));
    }
    assert!(moving.take().is_some(), "{:?}", world.panics());
    world.crash(node, Crash::Kill);
    world.restart(node);
    run(&machine, (0, 2), async |partition| {
        let (dir, site) = (partition.log_dir(), &partition.log.site);
        assert_eq!(dir.committed_end(site.topic_id, PartitionId(site.partition)), Some(Offset(2)));
    });
}
