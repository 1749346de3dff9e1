//! Tests of the cost of many idle partitions, and of how many files they keep open.

use std::future::poll_fn;
use std::path::Path;
use std::rc::Rc;

use config::TopicConfig;
use futures_util::future::join;

use super::damaged_markers::{Step, config, written};
use super::kit::*;
use super::repair::{file, unthrottled};
use super::restart::{on, world};
use crate::cx::EngineLimits;
use crate::error::LogError;
use crate::ids::PartitionId;
use crate::partition::*;
use crate::rt::sim::{Crash, DiskOp, SimOptions, World};

const MANY: i32 = 40;

/// Opens many partitions, as a node does.
async fn open_all(kit: &Kit) -> Vec<Rc<Partition>> {
    let mut opened = Vec::new();
    for number in 0..MANY {
        let spec =
            PartitionSpec { partition: PartitionId(number), ..kit.spec(TopicConfig::default()) };
        let (partition, _) = Partition::open_one_of_many(&kit.cx, spec).await.expect("opens");
        opened.push(partition);
    }
    kit.dir.keep_new().await.expect("kept");
    for partition in &opened {
        partition.become_leader(alone(0)).expect("open");
    }
    opened
}

#[test]
fn unused_partitions_cost_no_write_and_no_open_file_when_they_start_and_stop() {
    let world = Rc::new(World::new(41, SimOptions::default()));
    let node = world.add_node(1);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let changes = || [DiskOp::Write, DiskOp::Sync].map(|op| disk.disk_ops(node, op));
        let all = || (changes(), disk.disk_ops(node, DiskOp::Meta));
        for run in 0..2 {
            let kit = Kit::start(&rt).await;
            let before = changes();
            let partitions = open_all(&kit).await;
            if run > 0 {
                assert_eq!(changes(), before, "they were there");
            }
            assert_eq!(kit.cx.memory().open_files, 0);
            let before = all();
            for partition in &partitions {
                partition.housekeep(rt.wall_ms()).await.expect("works");
                partition.close().await.expect("closes");
            }
            assert_eq!(all(), before, "nothing changed since they were made");
            kit.stop(1).await;
        }
    });
}

#[test]
fn new_partitions_are_there_after_a_loss_of_power_once_they_are_kept() {
    for seed in 0..8 {
        let (world, node) = world(seed);
        on(&world, node, async |rt| {
            open_all(&Kit::start(&rt).await).await;
        });
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async |rt| {
            let kit = Kit::start(&rt).await;
            assert!((0..MANY).all(|number| kit.dir.contents().holds("t", number)));
            for partition in open_all(&kit).await {
                produce(&partition, batch(1, 1, 100)).await;
            }
        });
    }
}

#[test]
fn no_checkpoint_names_a_partition_that_a_loss_of_power_may_tear() {
    for seed in 0..16 {
        let (world, node) = world(seed);
        on(&world, node, async |rt| {
            let kit = Kit::start(&rt).await;
            let spec = kit.spec(TopicConfig::default());
            let _open = Partition::open_one_of_many(&kit.cx, spec).await.expect("opens");
            // A checkpoint for another partition, before this one has been made durable.
            kit.dir.checkpoint().await.expect("written");
        });
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async |rt| {
            let kit = Kit::start(&rt).await;
            let spec = kit.spec(TopicConfig::default());
            Partition::open_one_of_many(&kit.cx, spec).await.expect("whatever is left of it");
        });
    }
}

#[test]
fn a_start_that_reads_many_segments_does_not_keep_their_files_open() {
    let (world, node, _) = written(&[Step::Large, Step::Roll].repeat(8), true);
    on(&world, node, async |rt| {
        rt.remove_file(&Path::new(ROOT).join("odradek-core-0.checkpoint")).await.expect("there");
        for entry in rt.list_dir(&partition_dir()).await.expect("listed") {
            if entry.name.to_string_lossy().ends_with(".snapshot") {
                rt.remove_file(&partition_dir().join(entry.name)).await.expect("there");
            }
        }
        let kit = Kit::start(&rt).await;
        let partition = kit.open(config()).await.expect("opens");
        assert_eq!(partition.recovery.rescanned_from, 0);
        let segments = partition.log.segments.starting_at(0);
        let open = segments.iter().filter(|it| it.open_file().is_some()).count();
        assert!(segments.len() > 8 && open <= 2, "{open} of {}", segments.len());
    });
}

#[test]
fn a_start_that_finds_only_a_stray_snapshot_keeps_few_files_open() {
    let (world, node, _) = written(&[Step::Large, Step::Roll].repeat(8), true);
    on(&world, node, async |rt| {
        for entry in rt.list_dir(&partition_dir()).await.expect("listed") {
            if entry.name.to_string_lossy().ends_with(".snapshot") {
                rt.remove_file(&partition_dir().join(entry.name)).await.expect("there");
            }
        }
        rt.replace_file(&file(9_000, "snapshot"), b"stray").await.expect("written");
        let limits = EngineLimits { open_files: 3, ..EngineLimits::default() };
        let kit = Kit::start_with(&rt, limits).await;
        let partition = kit.open(config()).await.expect("opens");
        assert!(!rt.exists(&file(9_000, "snapshot")).await.expect("seen"));
        let segments = partition.log.segments.starting_at(0);
        let open = segments.iter().filter(|it| it.open_file().is_some()).count();
        assert!(segments.len() > 8 && open <= 4, "{open} of {}", segments.len());
    });
}

#[test]
fn a_start_does_not_keep_the_file_before_each_empty_segment_open() {
    let (world, node, _) = written(&[Step::Large, Step::Large, Step::Roll].repeat(8), true);
    on(&world, node, async |rt| {
        for base in (1..16).step_by(2) {
            rt.replace_file(&file(base, "log"), b"").await.expect("written");
        }
        let kit = Kit::start(&rt).await;
        let partition = kit.open(config()).await.expect("opens");
        let segments = partition.log.segments.starting_at(0);
        let open = segments.iter().filter(|it| it.open_file().is_some()).count();
        assert!(segments.len() > 8 && open <= 2, "{open} of {}", segments.len());
    });
}

/// Applies retention. Returns the most files of deleted segments that were open at the same time.
pub(super) async fn most_deleted_files_open(partition: &Rc<Partition>, now_ms: i64) -> usize {
    let old: Vec<_> = partition.log.segments.starting_at(0).iter().map(Rc::downgrade).collect();
    let (mut deleting, mut most) = (partition.housekeep(now_ms), 0_usize);
    let watched = poll_fn(|cx| {
        let first = partition.log.segments.starting_at(0)[0].base;
        let deleted = old.iter().filter_map(|it| it.upgrade()).filter(|it| it.base < first);
        most = most.max(deleted.filter(|it| it.open_file().is_some()).count());
        deleting.as_mut().poll(cx)
    });
    let kept: Result<(), LogError> = watched.await;
    kept.expect("kept");
    most
}

#[test]
fn retention_closes_each_file_before_it_deletes_the_next_segment() {
    let (world, node, _) = written(&[Step::Large, Step::Roll].repeat(8), true);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig { retention_bytes: Some(1), ..config() }, 1).await;
        let most = most_deleted_files_open(&partition, rt.wall_ms()).await;
        assert_eq!(partition.offsets().log_start.0, 8);
        assert!(most <= 1, "{most} files");
    });
}

#[test]
fn a_scrub_does_not_keep_the_files_open_that_retention_deletes_meanwhile() {
    let (world, node, _) = written(&[Step::Large, Step::Roll].repeat(8), true);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig { retention_bytes: Some(1), ..config() }, 1).await;
        let throttle = unthrottled(&rt);
        let deleting = most_deleted_files_open(&partition, rt.wall_ms());
        let (scrubbed, most) = join(partition.scrub(&throttle), deleting).await;
        scrubbed.expect("scrubbed");
        assert_eq!(partition.offsets().log_start.0, 8);
        assert!(most <= 2, "{most} files");
    });
}

#[test]
fn more_partitions_are_used_than_files_may_be_open() {
    let (world, node) = world(42);
    on(&world, node, async |rt| {
        let limits = EngineLimits { open_files: 3, tail_bytes: 1, ..EngineLimits::default() };
        let kit = Kit::start_with(&rt, limits).await;
        let partitions = open_all(&kit).await;
        for tag in 0..3 {
            for partition in &partitions {
                produce(partition, batch(tag, 1, 5_000)).await;
                assert!(kit.cx.memory().open_files <= 3, "{}", kit.cx.memory().open_files);
            }
        }
        for partition in &partitions {
            assert_eq!(read_all(partition, 0).await.len(), 3);
            assert!(kit.cx.memory().open_files <= 3, "{}", kit.cx.memory().open_files);
            partition.close().await.expect("closes");
        }
        kit.stop(1).await;
    });
}
