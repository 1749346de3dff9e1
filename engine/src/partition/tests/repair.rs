//! Repair of damaged segments from other replicas, and what is served until then.

use std::cell::Cell;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

use config::TopicConfig;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use super::kit::*;
use super::restart::{on, world};
use crate::batch::header::Batches;
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{OtherReplicas, RepairResponse, Throttle};
use crate::partition::*;
use crate::rt::sim::{Crash, NodeId, World};
use crate::rt::{OpenMode, Rt};

/// Other replicas, in memory: the bytes of the whole log, and for each replica the offsets that it
/// cannot serve.
pub(super) struct Copies {
    log: Vec<u8>,
    damaged: Vec<Range<i64>>,
    log_start: i64,
    fetched_bytes: Cell<usize>,
}

impl Copies {
    pub(super) fn of(log: &[u8], damaged: &[Range<i64>]) -> Self {
        let (log, damaged) = (log.to_vec(), damaged.to_vec());
        Self { log, damaged, log_start: 0, fetched_bytes: Cell::new(0) }
    }

    pub(super) fn intact(log: &[u8]) -> Self {
        Self::of(log, std::slice::from_ref(&(0..0)))
    }
}

impl OtherReplicas for Copies {
    fn count(&self) -> usize {
        self.damaged.len()
    }

    fn fetch(&self, replica: usize, from: Offset, _: bool) -> LocalBoxFuture<'_, RepairResponse> {
        if from.0 < self.log_start {
            return std::future::ready(RepairResponse::Deleted).boxed_local();
        }
        let batches = Batches::new(&self.log).map(|batch| batch.expect("whole"));
        let batches = batches.skip_while(|batch| batch.last_offset() < from).take(3);
        let intact = batches.take_while(|it| !self.damaged[replica].contains(&it.base_offset.0));
        let bytes: Vec<u8> = intact.flat_map(|batch| batch.bytes().to_vec()).collect();
        self.fetched_bytes.set(self.fetched_bytes.get() + bytes.len());
        let fetched = if bytes.is_empty() {
            RepairResponse::Unavailable
        } else {
            RepairResponse::Batches(bytes)
        };
        std::future::ready(fetched).boxed_local()
    }
}

pub(super) fn unthrottled(rt: &Rt) -> Throttle {
    Throttle::new(rt, f64::MAX)
}

pub(super) async fn repair(rt: &Rt, partition: &Rc<Partition>, copies: &Copies) {
    let throttle = unthrottled(rt);
    partition.scrub(&throttle).await.expect("scrubbed");
    partition.examine(&throttle).await.expect("examined");
    partition.repair(copies, &throttle).await.expect("repaired");
}

pub(super) async fn whole_log(partition: &Rc<Partition>) -> Vec<u8> {
    let (mut bytes, mut offset) = (Vec::new(), partition.offsets().log_start.0);
    while offset < partition.offsets().high_watermark.0 {
        let read = joined(&partition.read(from(offset, 300_000)).await.expect("readable"));
        offset = Batches::new(&read).last().expect("a batch").expect("whole").next_offset().0;
        bytes.extend(read);
    }
    bytes
}

const BATCHES: i64 = 50;

/// Segments at 0, 19 and 38.
pub(super) fn config() -> TopicConfig {
    TopicConfig { segment_bytes: 100_000, retention_ms: None, ..TopicConfig::default() }
}

pub(super) fn size() -> u64 {
    batch(0, 1, 5_000).len() as u64
}

pub(super) fn file(base: i64, suffix: &str) -> PathBuf {
    partition_dir().join(format!("{base:020}.{suffix}"))
}

/// A stopped node with one log of an idempotent producer, and that log's bytes.
pub(super) fn filled(config: fn() -> TopicConfig, is_clean: bool) -> (World, NodeId, Vec<u8>) {
    let (world, node) = world(31);
    let log = on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        for tag in 0..BATCHES {
            let producer = Some((7, 0, i32::try_from(tag).expect("small")));
            produce(&partition, batch_at(tag as u64, 1, 5_000, rt.wall_ms(), producer)).await;
        }
        let log = whole_log(&partition).await;
        if is_clean {
            partition.close().await.expect("closes");
            kit.stop(1).await;
        }
        log
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    (world, node, log)
}

pub(super) fn flip(world: &World, node: NodeId, offset: i64, byte: u64) {
    let base = offset / 19 * 19;
    let position = (offset - base) as u64 * size() + byte;
    world.flip_bit(node, &file(base, "log"), position, 1).expect("there");
}

pub(super) fn ranges(partition: &Partition) -> Vec<(i64, i64)> {
    partition.damaged_ranges().iter().map(|range| (range.start.0, range.end.0)).collect()
}

/// Checks that a read at every offset returns the right bytes or fails. Returns the offsets that
/// fail.
async fn unreadable(partition: &Rc<Partition>, log: &[u8]) -> Vec<i64> {
    let mut failed = Vec::new();
    for offset in 0..BATCHES {
        match partition.read(from(offset, 20_000)).await {
            Ok(read) => {
                let expected = &log[(offset as u64 * size()) as usize..];
                assert!(read.bytes > 0 && expected.starts_with(&joined(&read)), "offset {offset}");
            }
            Err(_) => failed.push(offset),
        }
    }
    failed
}

#[test]
fn a_flipped_bit_in_any_field_is_never_served_and_is_repaired() {
    // Damage the offset, length, leader epoch, magic, checksum and records, in closed segments and
    // the active one.
    let bytes = [0, 3, 7, 8, 11, 15, 16, 18, 26, 900];
    for (is_clean, offset) in [(true, 0), (true, 18), (true, 48), (false, 25), (false, 44)] {
        for byte in bytes {
            let (world, node, log) = filled(config, is_clean);
            flip(&world, node, offset, byte);
            on(&world, node, async move |rt| {
                let case = format!("byte {byte} of offset {offset}");
                let partition = Kit::start(&rt).await.lead(config(), 9).await;
                assert_eq!(partition.offsets().log_end.0, BATCHES, "{case}");
                assert!(unreadable(&partition, &log).await.contains(&offset), "{case}");
                repair(&rt, &partition, &Copies::of(&log, &[])).await;
                assert_eq!(unreadable(&partition, &log).await, [offset], "{case}");
                let copies = Copies::intact(&log);
                repair(&rt, &partition, &copies).await;
                assert!(!partition.needs_repair(), "{case}");
                assert!(whole_log(&partition).await == log, "{case}");
                assert!(
                    copies.fetched_bytes.get() as u64 <= 6 * size(),
                    "only the range is fetched"
                );
                let files = rt.list_dir(&partition_dir()).await.expect("there");
                let kept = files.iter().filter(|it| it.name.to_string_lossy().contains(".aside."));
                assert_eq!(kept.count(), 1, "{case}");
            });
        }
    }
}

#[test]
fn a_bit_that_flips_after_a_scrub_is_not_served_where_no_block_checksum_covers_it() {
    let (world, node, _) = filled(config, false);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        partition.scrub(&unthrottled(&rt)).await.expect("scrubbed");
        flip(&disk, node, BATCHES - 2, 15);
        // The last block's checksum now covers bytes that are not on disk yet.
        let appended = partition.append_as_leader(batch(0, 1, 100), AppendOptions::default());
        appended.await.expect("taken");
        let read = partition.read(from(BATCHES - 2, 100)).await;
        assert!(read.as_ref().is_err_and(|it| it.to_string().contains("leader epoch")), "{read:?}");
    });
}

#[test]
fn the_metadata_log_is_read_next_to_damage_that_a_scrub_has_found() {
    let (world, node) = world(1);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let spec = PartitionSpec { topic: "__cluster_metadata".to_owned(), ..kit.spec(config()) };
        let partition = Partition::open(&kit.cx, spec).await.expect("opens");
        partition.become_leader(alone(0)).expect("a new epoch");
        for tag in 0..4 {
            produce(&partition, batch(tag, 1, 5_000)).await;
        }
        partition.scrub(&unthrottled(&rt)).await.expect("all is in the segment file now");
        partition.log.forget_cached_tail();
        let segment =
            std::path::Path::new(ROOT).join("__cluster_metadata-0/00000000000000000000.log");
        disk.flip_bit(node, &segment, 900, 1).expect("there");
        partition.scrub(&unthrottled(&rt)).await.expect("scrubbed");
        assert!(partition.read(from(0, 100)).await.is_err());
        assert_eq!(partition.read(from(1, 100)).await.expect("intact").bytes as u64, size());
    });
}

#[test]
fn a_batch_whose_offset_has_flipped_to_a_lower_one_is_not_served() {
    let (world, node) = world(31);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 0).await;
        produce(&partition, batch(0, 3, 100)).await;
        produce(&partition, batch(1, 4, 100)).await;
        // The last block is kept in memory.
        produce(&partition, batch(2, 1, 10_000)).await;
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        let position = batch(0, 3, 100).len() as u64 + 7;
        disk.flip_bit(node, &file(0, "log"), position, 1).expect("there");
        assert!(partition.read(from(3, 1)).await.is_err());
    });
}

#[test]
fn each_range_comes_from_a_replica_that_has_it_and_the_rest_outlives_a_restart() {
    let (world, node, log) = filled(config, true);
    [3, 4, 9, 12].into_iter().for_each(|offset| flip(&world, node, offset, 900));
    let copy = log.clone();
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 1).await;
        repair(&rt, &partition, &Copies::of(&copy, &[4..10, 9..13])).await;
        assert_eq!(ranges(&partition), [(9, 10)]);
        assert_eq!(unreadable(&partition, &copy).await, [9]);
        partition.close().await.expect("closes");
        kit.stop(2).await;
    });
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 2).await;
        assert!(partition.needs_repair(), "without a scrub");
        partition.examine(&unthrottled(&rt)).await.expect("examined");
        assert_eq!(ranges(&partition), [(9, 10)]);
        let discarded = partition.discard_damaged(&Copies::of(&log, &[]), &unthrottled(&rt)).await;
        assert_eq!(discarded.expect("discarded"), std::slice::from_ref(&(Offset(9)..Offset(10))));
        repair(&rt, &partition, &Copies::of(&log, &[])).await;
        assert!(!partition.needs_repair());
        let read = whole_log(&partition).await;
        let counts = Batches::new(&read).map(|batch| batch.expect("whole").records_count);
        let expected = (0..BATCHES).map(|offset| i32::from(offset != 9));
        assert_eq!(counts.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    });
}

#[test]
fn a_segment_that_is_cut_short_or_gone_is_not_passed_over() {
    let cuts = [(19, Some(3 * size())), (19, Some(3 * size() + 70)), (19, None), (0, None)];
    for ((base, len), is_bare) in cuts.into_iter().flat_map(|cut| [(cut, false), (cut, true)]) {
        let (world, node, log) = filled(config, true);
        on(&world, node, async move |rt| {
            let opened = rt.open(&file(base, "log"), OpenMode::ReadWrite).await.expect("there");
            match len {
                Some(len) => opened.truncate(len).await.expect("cut"),
                None => rt.remove_file(&file(base, "log")).await.expect("there"),
            }
            for suffix in ["index", "timeindex", "blocks.odradek"].iter().filter(|_| is_bare) {
                rt.remove_file(&file(base, suffix)).await.expect("there");
            }
            let case = format!("{base} {len:?} {is_bare}");
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            assert_eq!(partition.offsets().log_start.0, 0, "{case}");
            assert!(unreadable(&partition, &log).await.contains(&(base + 18)), "{case}");
            repair(&rt, &partition, &Copies::intact(&log)).await;
            assert!(whole_log(&partition).await == log && !partition.needs_repair(), "{case}");
        });
    }
}

#[test]
fn a_lost_first_segment_is_not_taken_for_retention() {
    for has_checkpoint in [true, false] {
        let (world, node, _) = filled(config, true);
        on(&world, node, async move |rt| {
            rt.remove_file(&file(0, "log")).await.expect("there");
            let checkpoint = std::path::Path::new(ROOT).join("odradek-core-0.checkpoint");
            match has_checkpoint {
                // Leave the files that compaction leaves behind when it replaces a segment.
                true => {
                    for suffix in ["log.deleted", "index.deleted"] {
                        rt.write_file(&file(0, suffix), b"old").await.expect("written");
                    }
                }
                false => rt.remove_file(&checkpoint).await.expect("there"),
            }
            let mut config = config();
            config.cleanup_policy.compact = has_checkpoint;
            let partition = Kit::start(&rt).await.lead(config, 1).await;
            assert_eq!(partition.offsets().log_start.0, 0, "{has_checkpoint}");
            assert!(partition.read(from(0, 1_000)).await.is_err(), "{has_checkpoint}");
        });
    }
}

#[test]
fn a_segment_that_waits_for_deletion_does_not_hide_the_loss_of_the_next() {
    for is_lost in [true, false] {
        let (world, node, log) = filled(config, true);
        on(&world, node, async move |rt| {
            // Retention, and a crash before the checkpoint.
            for suffix in ["log", "index"] {
                let deleted = file(0, &format!("{suffix}.deleted"));
                rt.rename(&file(0, suffix), &deleted).await.expect("there");
                if is_lost {
                    rt.remove_file(&file(19, suffix)).await.expect("there");
                }
            }
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            assert_eq!(partition.offsets().log_start.0, 19, "{is_lost}");
            assert_eq!(partition.read(from(19, 1_000)).await.is_err(), is_lost);
            repair(&rt, &partition, &Copies::intact(&log)).await;
            assert!(whole_log(&partition).await == log[19 * size() as usize..], "{is_lost}");
        });
    }
}

#[test]
fn a_lost_first_segment_stays_known_after_a_crash_during_the_start() {
    let (world, node, _) = filled(config, true);
    on(&world, node, async |rt| {
        remove_segment(&rt, 0).await;
        Kit::start(&rt).await.open(config()).await.expect("opens");
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        assert!(partition.read(from(0, 1_000)).await.is_err());
    });
}

#[test]
fn a_lost_first_segment_is_repaired_if_the_log_starts_inside_a_batch() {
    let (world, node) = world(31);
    let log = on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        for tag in 0..30 {
            produce(&partition, batch(tag, 10, 500)).await;
        }
        partition.delete_records(Offset(15)).await.expect("deleted");
        let log = whole_log(&partition).await;
        partition.close().await.expect("closes");
        kit.stop(1).await;
        log
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async move |rt| {
        remove_segment(&rt, 0).await;
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        assert!(partition.read(from(15, 1_000)).await.is_err());
        for _ in 0..2 {
            repair(&rt, &partition, &Copies::intact(&log)).await;
            assert_eq!(partition.offsets().log_start.0, 15);
            assert!(whole_log(&partition).await == log && !partition.needs_repair());
        }
    });
}

#[test]
fn a_checksum_that_was_recomputed_from_damaged_bytes_does_not_outlive_a_restart() {
    for is_clean in [true, false] {
        let (world, node, _) = filled(config, true);
        // In the incomplete last block of the active segment.
        flip(&world, node, BATCHES - 2, 3_000);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(config(), 1).await;
            for tag in 0..3 {
                produce(&partition, batch(tag, 1, 5_000)).await;
            }
            partition.log_dir().checkpoint().await.expect("written");
            if is_clean {
                partition.close().await.expect("closes");
                kit.stop(1).await;
            }
        });
        world.crash(node, Crash::Kill);
        world.restart(node);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 2).await;
            assert!(partition.read(from(BATCHES - 2, 1_000)).await.is_err(), "{is_clean}");
        });
    }
}

#[test]
fn a_scrub_restores_a_segment_that_was_deleted_while_it_was_open_without_another_replica() {
    for base in [19, 38] {
        let (world, node, log) = filled(config, true);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            assert!(whole_log(&partition).await == log);
            rt.remove_file(&file(base, "log")).await.expect("there");
            repair(&rt, &partition, &Copies::of(&log, &[])).await;
            let repaired = rt.read_file(&file(base, "log"), 1 << 20).await.expect("it is back");
            let expected = log.chunks(19 * size() as usize).nth(base as usize / 19);
            assert!(Some(&repaired[..]) == expected && !partition.needs_repair(), "{base}");
        });
    }
}

#[test]
fn zeros_in_a_closed_compacted_segment_are_damage_also_without_a_checkpoint() {
    let (world, node, _) = filled(config, false);
    on(&world, node, async |rt| {
        let segment = rt.open(&file(19, "log"), OpenMode::ReadWrite).await.expect("there");
        for len in [16 * size(), 19 * size()] {
            segment.truncate(len).await.expect("resized");
        }
        let checkpoint = std::path::Path::new(ROOT).join("odradek-core-0.checkpoint");
        rt.remove_file(&checkpoint).await.expect("there");
        let mut config = config();
        config.cleanup_policy.compact = true;
        let partition = Kit::start(&rt).await.lead(config, 1).await;
        partition.examine(&unthrottled(&rt)).await.expect("examined");
        assert_eq!(ranges(&partition), [(35, 38)]);
    });
}

#[test]
fn a_closed_segment_of_nothing_but_zeros_is_damage_also_without_a_checkpoint() {
    let (world, node, _) = filled(config, false);
    on(&world, node, async |rt| {
        // The first bytes of a batch are zeros.
        let segment = rt.open(&file(19, "log"), OpenMode::ReadWrite).await.expect("there");
        segment.truncate(6).await.expect("cut");
        let checkpoint = std::path::Path::new(ROOT).join("odradek-core-0.checkpoint");
        rt.remove_file(&checkpoint).await.expect("there");
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        partition.examine(&unthrottled(&rt)).await.expect("examined");
        assert_eq!(ranges(&partition), [(19, 38)]);
    });
}

#[test]
fn a_closed_segment_that_a_power_loss_under_kafka_left_empty_is_damage() {
    let (world, node, _) = filled(config, false);
    on(&world, node, async |rt| {
        rt.write_file(&file(19, "log"), &[]).await.expect("emptied");
        let state = std::path::Path::new(ROOT).join("odradek.state");
        for ours in [state, file(19, "blocks.odradek")] {
            rt.remove_file(&ours).await.expect("there");
        }
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        partition.examine(&unthrottled(&rt)).await.expect("examined");
        assert_eq!(ranges(&partition), [(19, 38)]);
    });
}

/// Removes a segment with all its side files.
pub(super) async fn remove_segment(rt: &Rt, base: i64) {
    for entry in rt.list_dir(&partition_dir()).await.expect("listed") {
        if entry.name.to_string_lossy().starts_with(&format!("{base:020}.")) {
            rt.remove_file(&partition_dir().join(entry.name)).await.expect("there");
        }
    }
}

#[test]
fn a_lost_segment_is_fetched_from_a_replica_that_has_deleted_its_start() {
    for log_start in [1, 7, 18, 19] {
        let (world, node, log) = filled(config, true);
        on(&world, node, async move |rt| {
            remove_segment(&rt, 0).await;
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            repair(&rt, &partition, &Copies { log_start, ..Copies::intact(&log) }).await;
            let kept = &log[(log_start as u64 * size()) as usize..];
            assert!(whole_log(&partition).await.ends_with(kept), "{log_start}");
            assert!(!partition.needs_repair(), "{log_start}");
        });
    }
}

#[test]
fn damaged_indexes_and_snapshots_are_rebuilt_without_another_replica() {
    let places = [("index", 3), ("index", 15), ("timeindex", 2), ("snapshot", 20)];
    for (suffix, byte) in places {
        let (world, node, log) = filled(config, true);
        let path = file(19, suffix);
        let name = path.clone();
        let intact = on(&world, node, async move |rt| rt.read_file(&name, 1 << 20).await);
        world.flip_bit(node, &path, byte, 0).expect("there");
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(config(), 1).await;
            unreadable(&partition, &log).await;
            repair(&rt, &partition, &Copies::of(&log, &[])).await;
            assert_eq!(unreadable(&partition, &log).await, [0_i64; 0], "{suffix}");
            assert_eq!(kit.cx.metrics.files_rebuilt.get(), 1, "{suffix}");
            let rebuilt = rt.read_file(&path, 1 << 20).await.expect("there");
            assert_eq!(rebuilt.len(), intact.expect("there").len(), "{suffix}");
            repair(&rt, &partition, &Copies::of(&log, &[])).await;
            assert_eq!(kit.cx.metrics.files_rebuilt.get(), 1, "{suffix} is sound now");
        });
    }
}

#[test]
fn retention_does_not_believe_a_damaged_time_index() {
    for has_sum in [true, false] {
        let (world, node, _) = filled(config, true);
        on(&world, node, async move |rt| {
            let long_ago = [&1_000_i64.to_be_bytes()[..], &[0, 0, 0, 1]].concat();
            rt.write_file(&file(0, "timeindex"), &long_ago).await.expect("written");
            if !has_sum {
                rt.remove_file(&file(0, "blocks.odradek")).await.expect("there");
            }
            let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 1).await;
            partition.housekeep(rt.wall_ms()).await.expect("done");
            assert_eq!(partition.offsets().log_start.0, 0);
            // The sum has the index rebuilt at once.
            assert_eq!(
                (partition.repairs(), partition.is_suspect()),
                (u32::from(has_sum), !has_sum)
            );
        });
    }
}

#[test]
fn retention_keeps_a_lost_segment_for_its_repair() {
    let (world, node, _) = filled(config, true);
    on(&world, node, async |rt| {
        rt.remove_file(&file(0, "log")).await.expect("there");
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 1).await;
        partition.examine(&unthrottled(&rt)).await.expect("examined");
        partition.housekeep(rt.wall_ms()).await.expect("done");
        assert_eq!(ranges(&partition), [(0, 19)]);
    });
}

#[test]
fn a_damaged_file_of_leader_epochs_is_rebuilt() {
    // The file has no checksum, so a flipped bit can also give it another version.
    for (text, is_kept) in [("0\n1\n0 x", false), ("8\n1\n0 0\n", true)] {
        let (world, node, _) = filled(config, true);
        on(&world, node, async move |rt| {
            let path = partition_dir().join("leader-epoch-checkpoint");
            rt.write_file(&path, text.as_bytes()).await.expect("written");
            let checkpoint = std::path::Path::new(ROOT).join("odradek-core-0.checkpoint");
            rt.remove_file(&checkpoint).await.expect("there");
            let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
            assert_eq!(partition.last_epoch(), Some(LeaderEpoch(0)));
            // A newer Kafka may have written that version.
            let checksum = crc32fast::hash(text.as_bytes());
            let kept = path.with_extension(format!("unknown-version-{checksum:08x}.aside.odradek"));
            let kept = rt.read_file(&kept, 100).await.ok();
            assert_eq!(kept.as_deref(), is_kept.then_some(text.as_bytes()));
        });
    }
}

#[test]
fn a_retry_of_a_batch_that_was_in_a_hole_is_a_duplicate_after_the_repair() {
    let (world, node, log) = filled(config, false);
    flip(&world, node, 47, 900);
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        assert_eq!(ranges(&partition), [(47, 48)], "recovery keeps the batches after it");
        repair(&rt, &partition, &Copies::intact(&log)).await;
        let again = batch_at(47, 1, 5_000, rt.wall_ms(), Some((7, 0, 47)));
        assert_eq!(produce(&partition, again).await.first, Offset(47));
    });
}

#[test]
fn a_last_batch_with_an_epoch_of_the_future_is_set_aside() {
    for has_checkpoint in [true, false] {
        let (world, node, _) = filled(config, false);
        flip(&world, node, BATCHES - 1, 13);
        on(&world, node, async move |rt| {
            if !has_checkpoint {
                let checkpoint = std::path::Path::new(ROOT).join("odradek-core-0.checkpoint");
                rt.remove_file(&checkpoint).await.expect("there");
            }
            let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
            partition.cut_doubtful_epoch(LeaderEpoch(3), false).await.expect("cut");
            assert_eq!(partition.offsets().log_end.0, BATCHES - 1, "{has_checkpoint}");
            assert_eq!(partition.last_epoch(), Some(LeaderEpoch(0)));
        });
    }
}

#[test]
fn a_last_batch_with_the_epoch_of_the_next_leader_is_fetched_again() {
    for can_refill in [true, false] {
        let (world, node, _) = filled(config, false);
        flip(&world, node, BATCHES - 1, 15);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
            assert_eq!(partition.last_epoch(), Some(LeaderEpoch(2)));
            partition.cut_doubtful_epoch(LeaderEpoch(2), can_refill).await.expect("cut");
            assert_eq!(partition.fetch_position().0.0, BATCHES - i64::from(can_refill));
            assert_eq!(partition.offsets().log_end.0, BATCHES, "it may be the last copy");
        });
    }
}

#[test]
fn a_doubted_last_batch_stays_only_if_the_leader_has_the_same() {
    for (epoch, crc_flip, is_kept) in [(2, 0, true), (0, 0, false), (2, 1, false)] {
        let (world, node, mut log) = filled(config, false);
        flip(&world, node, BATCHES - 1, 15);
        let mut leaders = log.split_off(((BATCHES as u64 - 1) * size()) as usize);
        leaders[15] = epoch;
        leaders[17] ^= crc_flip;
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
            partition.cut_doubtful_epoch(LeaderEpoch(2), true).await.expect("kept");
            partition.become_follower(FollowerSpec { epoch: LeaderEpoch(2) });
            partition
                .compare_last_batch(LeaderEpoch(2), Offset(0), &leaders)
                .await
                .expect("compared");
            let end = Offset(BATCHES - i64::from(!is_kept));
            assert_eq!((partition.offsets().log_end, partition.fetch_position().0), (end, end));
        });
    }
}

#[test]
fn a_follower_without_room_to_set_a_doubted_batch_aside_adopts_the_log_start() {
    let (world, node, _) = filled(config, false);
    flip(&world, node, BATCHES - 1, 15);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
        partition.cut_doubtful_epoch(LeaderEpoch(2), true).await.expect("kept");
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(2) });
        partition.log.high_watermark.set(BATCHES - 1);
        disk.set_disk(node, std::path::Path::new(ROOT), |disk| disk.total_bytes = 0);
        let compared = partition.compare_last_batch(LeaderEpoch(2), Offset(4), &[]).await;
        assert!(compared.is_err_and(|error| error.lacks_room()));
        rt.sleep(std::time::Duration::from_millis(100)).await;
        assert_eq!(partition.offsets().log_start, Offset(4));
        assert!(partition.doubts_last_batch());
    });
}

#[test]
fn a_batch_that_two_other_replicas_contradict_is_reported() {
    let (world, node, mut log) = filled(config, false);
    flip(&world, node, BATCHES - 1, 15);
    // The other replicas have another checksum there.
    log[((BATCHES as u64 - 1) * size()) as usize + 17] ^= 1;
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 9).await;
        let others = Copies::of(&log, &[0..0, 0..0]);
        partition.compare_epochs(&others, &unthrottled(&rt)).await.expect("compared");
        assert_eq!(partition.cx.metrics.damage_found.get(), 1);
    });
}

#[test]
fn a_flipped_offset_in_the_last_batch_is_not_taken_for_a_compacted_gap() {
    let (world, node, _) = filled(config, false);
    flip(&world, node, BATCHES - 1, 6);
    on(&world, node, async |rt| {
        let mut config = config();
        config.cleanup_policy.compact = true;
        let partition = Kit::start(&rt).await.open(config).await.expect("opens");
        assert_eq!(partition.offsets().log_end.0, BATCHES - 1);
        assert!(partition.was_cut());
    });
}

#[test]
fn a_flipped_offset_in_the_last_batch_is_found_although_the_checkpoint_is_lost() {
    // The last case is a gap in a log that Kafka wrote.
    for (is_compacted, is_removed, recovery_point, is_cut) in [
        (false, true, 0, true),
        (true, false, 0, true),
        (true, true, 0, true),
        (true, true, BATCHES, true),
        (true, true, 1 << 40, true),
        (true, true, BATCHES + (1 << 25), false),
    ] {
        let (world, node, _) = filled(config, false);
        flip(&world, node, BATCHES - 1, 4);
        let checkpoint = std::path::Path::new(ROOT).join("odradek-core-0.checkpoint");
        world.flip_bit(node, &checkpoint, 40, 1).expect("there");
        on(&world, node, async move |rt| {
            if is_removed {
                rt.remove_file(&checkpoint).await.expect("there");
            }
            let points = std::path::Path::new(ROOT).join("recovery-point-offset-checkpoint");
            let text = format!("0\n1\nt 0 {recovery_point}\n");
            rt.write_file(&points, text.as_bytes()).await.expect("written");
            let mut config = config();
            config.cleanup_policy.compact = is_compacted;
            let partition = Kit::start(&rt).await.open(config).await.expect("opens");
            assert_eq!(partition.was_cut(), is_cut, "{is_compacted} {is_removed} {recovery_point}");
            assert_eq!(partition.offsets().log_end.0 == BATCHES - 1, is_cut);
        });
    }
}

#[test]
fn a_truncation_into_a_hole_keeps_the_offsets_below_it() {
    let (world, node, log) = filled(config, true);
    [20, 21, 22].into_iter().for_each(|offset| flip(&world, node, offset, 900));
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
        let epoch = LeaderEpoch(1);
        partition.become_follower(FollowerSpec { epoch });
        repair(&rt, &partition, &Copies::of(&log, &[])).await;
        assert_eq!(partition.truncate_to(epoch, Offset(22)).await.expect("cut"), Offset(22));
        assert_eq!(ranges(&partition), [(20, 22)]);
        repair(&rt, &partition, &Copies::intact(&log)).await;
        assert!(whole_log(&partition).await == log[..(22 * size()) as usize]);
    });
}

#[test]
fn a_truncation_keeps_the_records_between_the_damage_and_the_new_end() {
    // Without index entries, the truncation reads the segment from its start.
    fn sparse() -> TopicConfig {
        TopicConfig { index_interval_bytes: 1 << 20, ..config() }
    }
    for is_known in [true, false] {
        let (world, node, log) = filled(sparse, true);
        flip(&world, node, 21, 900);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.open(sparse()).await.expect("opens");
            let epoch = LeaderEpoch(1);
            partition.become_follower(FollowerSpec { epoch });
            if is_known {
                repair(&rt, &partition, &Copies::of(&log, &[])).await;
            } else {
                // Without block checksums, the search for the new end does not notice the damage.
                rt.remove_file(&file(19, "blocks.odradek")).await.expect("there");
            }
            assert_eq!(partition.truncate_to(epoch, Offset(30)).await.expect("cut"), Offset(30));
            partition.examine(&unthrottled(&rt)).await.expect("examined");
            assert_eq!(ranges(&partition), [(21, 22)], "known before: {is_known}");
            repair(&rt, &partition, &Copies::intact(&log)).await;
            assert!(whole_log(&partition).await == log[..(30 * size()) as usize]);
        });
    }
}

#[test]
fn a_lost_segment_stays_known_after_a_truncation_into_it_and_a_crash() {
    let (world, node, log) = filled(config, true);
    let original = log.clone();
    on(&world, node, async move |rt| {
        rt.remove_file(&file(0, "log")).await.expect("there");
        let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
        let epoch = LeaderEpoch(1);
        partition.become_follower(FollowerSpec { epoch });
        partition.examine(&unthrottled(&rt)).await.expect("examined");
        assert_eq!(partition.truncate_to(epoch, Offset(10)).await.expect("cut"), Offset(10));
        let next = original[(10 * size()) as usize..(12 * size()) as usize].to_vec();
        let leader = LeaderLog { epoch, high_watermark: Offset(12), log_start: Offset(0) };
        let records = crate::buf::Slice::from_vec(next);
        partition.append_as_follower(records, leader).await.expect("appended");
        partition.durable_past(Offset(11)).await;
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 2).await;
        repair(&rt, &partition, &Copies::intact(&log)).await;
        assert!(whole_log(&partition).await == log[..(12 * size()) as usize]);
    });
}

#[test]
fn a_compacted_log_is_fetched_whole_from_one_replica() {
    fn compacted() -> TopicConfig {
        let mut config = config();
        (config.cleanup_policy.compact, config.cleanup_policy.delete) = (true, false);
        config
    }
    let (world, node, log) = filled(config, true);
    flip(&world, node, 25, 900);
    on(&world, node, async move |rt| {
        // The other replicas have compacted offset 2 away, and its tombstone at 25.
        let kept = Batches::new(&log).map(|batch| batch.expect("whole"));
        let kept = kept.filter(|batch| ![2, 25].contains(&batch.base_offset.0));
        let cleaned: Vec<u8> = kept.flat_map(|batch| batch.bytes().to_vec()).collect();
        let partition = Kit::start(&rt).await.lead(compacted(), 1).await;
        repair(&rt, &partition, &Copies::of(&cleaned, &[5..6, 40..41])).await;
        assert_eq!(ranges(&partition), [(25, 26)], "replicas are not mixed");
        repair(&rt, &partition, &Copies::of(&cleaned, &[5..6, 0..0])).await;
        assert!(whole_log(&partition).await == cleaned && !partition.needs_repair());
    });
}

#[test]
fn a_crash_at_any_moment_of_a_repair_loses_nothing() {
    for micros in (0..40).map(|step| step * 400) {
        let (world, node, log) = filled(config, true);
        flip(&world, node, 25, 900);
        let copy = log.clone();
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            partition.scrub(&unthrottled(&rt)).await.expect("scrubbed");
            let own = rt.clone();
            let task = async move { repair(&own, &partition, &Copies::intact(&copy)).await };
            rt.spawn("repair", task).detach();
            rt.sleep(std::time::Duration::from_micros(micros)).await;
        });
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 2).await;
            repair(&rt, &partition, &Copies::intact(&log)).await;
            assert!(whole_log(&partition).await == log && !partition.needs_repair(), "{micros}");
        });
    }
}

#[test]
fn leader_epochs_of_closed_segments_outlive_a_crash_without_a_checkpoint() {
    let (world, node) = world(32);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 0).await;
        for tag in 0..50 {
            if tag % 12 == 0 && tag > 0 {
                partition.become_leader(alone(tag / 12)).expect("a new epoch");
            }
            produce(&partition, batch(tag as u64, 1, 5_000)).await;
        }
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 9).await;
        assert!(partition.recovery().rescanned_from > 24, "two epochs began before that");
        let epochs = partition.log.epochs(|epochs| epochs.entries().to_vec());
        assert_eq!(epochs, [(0, 0), (1, 12), (2, 24), (3, 36), (4, 48), (9, 50)]);
    });
}

#[test]
fn two_other_replicas_correct_the_leader_epoch_of_a_batch_where_an_epoch_begins() {
    // The flipped bit turns epoch 0 into 2, or 2 into 0.
    for offset in [3, 4] {
        let (world, node) = world(33);
        let log = on(&world, node, async |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 0).await;
            for tag in 0..8 {
                if tag == 4 {
                    partition.become_leader(alone(2)).expect("a new epoch");
                }
                produce(&partition, batch(tag, 1, 5_000)).await;
            }
            whole_log(&partition).await
        });
        world.crash(node, Crash::Kill);
        world.restart(node);
        flip(&world, node, offset, 15);
        on(&world, node, async move |rt| {
            let (partition, throttle) =
                (Kit::start(&rt).await.lead(config(), 9).await, unthrottled(&rt));
            let one_is_down = Copies::of(&log, &[0..0, 0..8]);
            partition.compare_epochs(&one_is_down, &throttle).await.expect("compared");
            assert!(partition.doubts_epochs() && whole_log(&partition).await != log, "{offset}");
            let both = Copies::of(&log, &[0..0, 0..0]);
            partition.compare_epochs(&both, &throttle).await.expect("compared");
            assert!(!partition.doubts_epochs() && whole_log(&partition).await == log, "{offset}");
            let epochs = partition.log.epochs(|epochs| epochs.entries().to_vec());
            assert_eq!(epochs, [(0, 0), (2, 4), (9, 8)]);
            partition.scrub(&throttle).await.expect("scrubbed");
            assert!(!partition.needs_repair(), "{offset}");
        });
    }
}
