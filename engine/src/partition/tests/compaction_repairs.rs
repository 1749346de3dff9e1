//! Repairs of logs that are or were compacted. Records are written as in [`super::compaction_bounds`].

use std::cell::Cell;
use std::future::poll_fn;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::{CleanupPolicy, TopicConfig};
use futures_util::future::{LocalBoxFuture, join};

use super::compaction_bounds::{compact_after, config, put};
use super::kit::*;
use super::many::most_deleted_files_open;
use super::repair::{Copies, file, ranges, remove_segment, repair, unthrottled, whole_log};
use super::restart::{on, world};
use crate::batch::Batches;
use crate::error::LogError;
use crate::ids::Offset;
use crate::log::{Cleaner, CleanerLimits, OtherReplicas, RepairResponse};
use crate::partition::*;
use crate::rt::sim::{Crash, DiskOp, NodeId, World};
use crate::rt::{Instant, Rt, sim};

/// A replica that serves the first log for a number of fetches, and the second log after that.
struct Source {
    logs: [Copies; 2],
    fetches_left: Cell<i32>,
    /// The offset below which the second log lacks tombstones.
    removed_below: i64,
}

impl Source {
    fn new(logs: [&[u8]; 2], fetches: i32, removed_below: i64) -> Self {
        Self { logs: logs.map(Copies::intact), fetches_left: Cell::new(fetches), removed_below }
    }

    fn has_changed(&self) -> bool {
        self.fetches_left.get() < 0
    }

    async fn repair(&self, rt: &Rt, partition: &Rc<Partition>) {
        let throttle = unthrottled(rt);
        partition.scrub(&throttle).await.expect("scrubbed");
        partition.examine(&throttle).await.expect("examined");
        partition.repair(self, &throttle).await.expect("repaired");
    }
}

impl OtherReplicas for Source {
    fn count(&self) -> usize {
        1
    }

    fn fetch(&self, _: usize, from: Offset, _: bool) -> LocalBoxFuture<'_, RepairResponse> {
        self.fetches_left.update(|left| left - 1);
        self.logs[usize::from(self.has_changed())].fetch(0, from, false)
    }

    fn compaction(&self, _: usize) -> Option<CompactionReport> {
        let removed_below = Offset(if self.has_changed() { self.removed_below } else { 0 });
        let last_removal = Instant::from_nanos(self.has_changed().into());
        Some(CompactionReport {
            bounds: CompactionBounds::anything_below(removed_below),
            last_removal,
        })
    }
}

fn with_policy(compact: bool, delete: bool) -> TopicConfig {
    TopicConfig { cleanup_policy: CleanupPolicy { compact, delete }, ..config() }
}

/// A stopped node whose log has a key's value at offset 1 and its tombstone at offset 4. With `has_removed`, compaction
/// has removed both. Also returns the log's bytes with these two records, and without them.
fn with_deleted_key(has_removed: bool) -> (World, NodeId, Vec<u8>, Vec<u8>) {
    let (world, node) = world(1);
    let whole = on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        put(&partition, "xayzAbcdef").await;
        let mut whole = whole_log(&partition).await;
        let end = whole.len();
        if has_removed {
            compact_after(&rt, &partition, "").await;
            compact_after(&rt, &partition, "ghi").await;
            assert_eq!(partition.compacted().removed_below, Offset(5));
        } else {
            put(&partition, "ghi").await;
        }
        let all = whole_log(&partition).await;
        let later = Batches::new(&all).flatten().filter(|it| it.base_offset.0 >= 10);
        whole.splice(end.., later.flat_map(|it| it.bytes().to_vec()));
        partition.close().await.expect("closed");
        kit.stop(1).await;
        whole
    });
    let kept = Batches::new(&whole).flatten().filter(|it| ![1, 4].contains(&it.base_offset.0));
    let cleaned = kept.flat_map(|it| it.bytes().to_vec()).collect();
    (world, node, whole, cleaned)
}

/// Whether the log has the deleted value, and its tombstone.
async fn deleted_key(partition: &Rc<Partition>) -> [bool; 2] {
    let log = whole_log(partition).await;
    let has =
        |at| Batches::new(&log).flatten().any(|it| it.base_offset.0 == at && it.records_count > 0);
    [has(1), has(4)]
}

#[test]
fn no_deleted_key_returns_to_a_topic_that_was_compacted_earlier() {
    for has_removed in [true, false] {
        let (world, node, whole, cleaned) = with_deleted_key(has_removed);
        // The damage covers the offset of the value, or the tombstone.
        let (base, position) = if has_removed { (0, 900) } else { (3, 4_000) };
        world.flip_bit(node, &file(base, "log"), position, 1).expect("there");
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(with_policy(false, true), 1).await;
            let source = Source::new([&whole, &cleaned], if has_removed { i32::MAX } else { 0 }, 5);
            source.repair(&rt, &partition).await;
            assert_eq!(deleted_key(&partition).await, [has_removed; 2]);
            assert_eq!(partition.compacted().removed_below, Offset(6), "later segments stay");
            partition.scrub(&unthrottled(&rt)).await.expect("scrubbed");
            assert!(!partition.needs_repair());
        });
    }
}

#[test]
fn the_repair_of_such_a_topic_waits_for_room_instead_of_mixing_replicas() {
    let (world, node, whole, _) = with_deleted_key(true);
    world.flip_bit(node, &file(0, "log"), 900, 1).expect("there");
    world.fail_next(node, &file(0, "log.cleaned"), DiskOp::Write, libc::ENOSPC);
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(with_policy(false, true), 1).await;
        let (source, throttle) = (Copies::intact(&whole), unthrottled(&rt));
        partition.scrub(&throttle).await.expect("scrubbed");
        partition.examine(&throttle).await.expect("examined");
        let repaired = partition.repair(&source, &throttle).await;
        assert!(repaired.is_err_and(|error| error.lacks_room()));
        partition.repair(&source, &throttle).await.expect("repaired");
        assert_eq!(deleted_key(&partition).await, [true; 2]);
    });
}

#[test]
fn a_repair_of_many_segments_keeps_neither_the_old_nor_the_new_files_open() {
    let (world, node) = world(1);
    let whole = on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        put(&partition, "abcdefghijklmnopqrstuvwxyz").await;
        let whole = whole_log(&partition).await;
        partition.close().await.expect("closed");
        kit.stop(1).await;
        whole
    });
    world.flip_bit(node, &file(0, "log"), 900, 1).expect("there");
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        let (source, throttle) = (Copies::intact(&whole), unthrottled(&rt));
        partition.scrub(&throttle).await.expect("scrubbed");
        partition.examine(&throttle).await.expect("examined");
        let old: Vec<_> = partition.log.segments.starting_at(0).iter().map(Rc::downgrade).collect();
        let (mut repairing, mut open) = (partition.repair(&source, &throttle), None);
        let watched = poll_fn(|cx| {
            let now = partition.log.segments.starting_at(0);
            let is_replaced = |at: usize| old[at].as_ptr() != Rc::as_ptr(&now[at]);
            if is_replaced(4) && !is_replaced(5) {
                let both = old[..5].iter().filter_map(|it| it.upgrade());
                let both = both.chain(now[..5].iter().cloned());
                open = Some(both.filter(|it| it.open_file().is_some()).count());
            }
            repairing.as_mut().poll(cx)
        });
        watched.await.expect("repaired");
        assert!(open.is_some_and(|open| open <= 1), "{open:?} files after five swaps");
        assert!(whole_log(&partition).await == whole);
    });
}

#[test]
fn compaction_does_not_keep_the_files_open_that_retention_deletes_meanwhile() {
    let (world, node) = world(1);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        put(&partition, "abcdefghijklmnopqrstuvwxyz").await;
        partition.close().await.expect("closed");
        kit.stop(1).await;
    });
    // After a restart, the journal no longer refers to the segments.
    on(&world, node, async move |rt| {
        let cleanup_policy = CleanupPolicy { compact: true, delete: true };
        let config = TopicConfig { cleanup_policy, retention_bytes: Some(1), ..config() };
        let partition = Kit::start(&rt).await.lead(config, 1).await;
        let dirty_log = partition.dirty_log(2_000).await.expect("readable").expect("due");
        let limits = CleanerLimits { map_bytes: 1 << 20, bytes_per_second: 1_000.0 };
        let cleaner = Cleaner::new(&rt, limits);
        let deleting = async {
            // The pass is reading its first segment by then.
            rt.sleep(Duration::from_secs(1)).await;
            most_deleted_files_open(&partition, 2_000).await
        };
        let (cleaned, most) = join(partition.clean(&cleaner, dirty_log, 2_000), deleting).await;
        assert!(cleaned.as_ref().is_err_and(LogError::is_interruption), "{:?}", cleaned.err());
        assert_eq!(partition.offsets().log_start.0, 24);
        assert!(most <= 2, "{most} files");
    });
}

#[test]
fn such_a_topic_is_repaired_by_ranges_if_no_replica_has_all_of_the_compacted_part() {
    for changes_during_repair in [false, true] {
        let (world, node, whole, _) = with_deleted_key(true);
        world.flip_bit(node, &file(0, "log"), 900, 1).expect("there");
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            let copies = Copies::of(&whole, &[5..6, 5..6]);
            if changes_during_repair {
                repair(&rt, &partition, &copies).await;
                assert!(partition.needs_repair());
            }
            partition.set_config(&Rc::new(with_policy(false, true)));
            repair(&rt, &partition, &copies).await;
            assert!(!partition.needs_repair());
        });
    }
}

/// A replica during whose fetch of offset 0 retention deletes the first segment of the repaired log.
struct Slow(Copies, Rc<Partition>);

impl OtherReplicas for Slow {
    fn count(&self) -> usize {
        1
    }

    fn fetch(&self, _: usize, from: Offset, _: bool) -> LocalBoxFuture<'_, RepairResponse> {
        Box::pin(async move {
            if from == Offset::ZERO {
                self.1.delete_records(Offset(3)).await.expect("deleted");
                self.1.housekeep(2_000).await.expect("done");
            }
            self.0.fetch(0, from, false).await
        })
    }
}

#[test]
fn such_a_topic_is_repaired_by_ranges_if_retention_interrupts_the_fetch() {
    let (world, node, whole, _) = with_deleted_key(true);
    world.flip_bit(node, &file(3, "log"), 900, 1).expect("there");
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(with_policy(false, true), 1).await;
        let throttle = unthrottled(&rt);
        partition.scrub(&throttle).await.expect("scrubbed");
        partition.examine(&throttle).await.expect("examined");
        let source = Slow(Copies::intact(&whole), Rc::clone(&partition));
        partition.repair(&source, &throttle).await.expect("repaired");
        assert_eq!((partition.offsets().log_start.0, partition.needs_repair()), (3, false));
    });
}

#[test]
fn a_repair_begins_again_if_its_source_removes_a_tombstone_meanwhile() {
    let (world, node, whole, cleaned) = with_deleted_key(false);
    world.flip_bit(node, &file(6, "log"), 900, 1).expect("there");
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        // The first fetches try the hole and the end of the log, and the third gets the value.
        let source = Source::new([&whole, &cleaned], 3, 5);
        source.repair(&rt, &partition).await;
        assert_eq!(ranges(&partition), [(6, 7)]);
        source.repair(&rt, &partition).await;
        assert!(whole_log(&partition).await == cleaned && !partition.needs_repair());
    });
}

#[test]
fn a_truncation_during_a_pass_is_no_damage() {
    for step in 0..12 {
        let (world, node, ..) = with_deleted_key(false);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            let epoch = crate::ids::LeaderEpoch(2);
            partition.become_follower(FollowerSpec { epoch });
            let limits = CleanerLimits { map_bytes: 1 << 20, bytes_per_second: 1e12 };
            let cleaning = async {
                rt.sleep(Duration::from_micros(500 * step)).await;
                let due = partition.dirty_log(2_000).await.ok()??;
                let cleaner = Cleaner::new(&rt, limits);
                partition.clean(&cleaner, due, 2_000).await.err()
            };
            let (truncated, error) = join(partition.truncate_to(epoch, Offset(1)), cleaning).await;
            truncated.expect("truncated");
            assert!(error.as_ref().is_none_or(LogError::is_interruption), "{step}: {error:?}");
            assert!(!partition.is_uncleanable(), "{step}");
        });
    }
}

#[test]
fn a_tombstone_stays_while_another_replica_is_repaired() {
    sim::run(1, async |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 0).await;
        assert_eq!(compact_after(&rt, &partition, "aAbc").await, 1);
        partition.keep_removals_for_repair();
        assert_eq!(compact_after(&rt, &partition, "def").await, 0);
        rt.sleep(Duration::from_mins(10)).await;
        assert_eq!(compact_after(&rt, &partition, "ghi").await, 1);
    });
}

#[test]
fn a_lost_segment_passes_neither_for_compaction_nor_for_retention() {
    // The files that compaction has replaced still wait for their deletion.
    for (base, end) in [(0, 3), (3, 6), (9, 12)] {
        let (world, node, _, cleaned) = with_deleted_key(true);
        on(&world, node, async move |rt| {
            remove_segment_files(&rt, base).await;
            let partition = Kit::start(&rt).await.lead(with_policy(true, true), 1).await;
            assert!(partition.read(from(base, 1_000)).await.is_err(), "{base}");
            partition.examine(&unthrottled(&rt)).await.expect("examined");
            assert_eq!(ranges(&partition), [(base, end)]);
            repair(&rt, &partition, &Copies::intact(&cleaned)).await;
            assert!(whole_log(&partition).await == cleaned && !partition.needs_repair(), "{base}");
        });
    }
}

async fn remove_segment_files(rt: &Rt, base: i64) {
    for suffix in ["log", "index", "timeindex", "blocks.odradek"] {
        rt.remove_file(&file(base, suffix)).await.expect("there");
    }
}

#[test]
fn after_a_crash_only_the_segments_that_retention_has_renamed_count_as_deleted() {
    for is_lost in [true, false] {
        let (world, node, ..) = with_deleted_key(false);
        on(&world, node, async move |rt| {
            drop(Kit::start(&rt).await);
            for suffix in ["log", "index"] {
                let deleted = file(0, &format!("{suffix}.deleted"));
                rt.rename(&file(0, suffix), &deleted).await.expect("there");
            }
            if is_lost {
                remove_segment(&rt, 3).await;
            }
        });
        world.crash(node, Crash::Kill);
        world.restart(node);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(with_policy(true, true), 1).await;
            assert_eq!((partition.offsets().log_start.0, partition.needs_repair()), (3, is_lost));
        });
    }
}

#[test]
fn an_outdated_list_of_segments_raises_no_alarm() {
    for change in ["merge", "truncation", "Kafka"] {
        let (world, node, ..) = with_deleted_key(false);
        on(&world, node, async move |rt| {
            let path = partition_dir().join("segments.odradek");
            let list = rt.read_file(&path, 4_096).await.expect("there");
            if change == "Kafka" {
                // Kafka's compaction leaves no trace of a segment without live records.
                remove_segment(&rt, 3).await;
                remove_from_root(&rt, "odradek").await;
            }
            let (kit, epoch) = (Kit::start(&rt).await, crate::ids::LeaderEpoch(1));
            let larger = TopicConfig { segment_bytes: 20_000, ..config() };
            let partition = kit.open(larger).await.expect("opens");
            partition.become_follower(FollowerSpec { epoch });
            if change == "truncation" {
                partition.truncate_to(epoch, Offset(2)).await.expect("truncated");
            }
            partition.become_leader(alone(2)).expect("a new epoch");
            put(&partition, "jklmnopqrst").await;
            if change == "merge" {
                compact_after(&rt, &partition, "").await;
            }
            assert!(!rt.exists(&file(3, "log")).await.expect("looked at"), "{change}");
            partition.close().await.expect("closed");
            kit.stop(1).await;
            rt.replace_file(&path, &list).await.expect("written");
        });
        on(&world, node, async move |rt| {
            assert!(!Kit::start(&rt).await.lead(config(), 3).await.needs_repair(), "{change}");
        });
    }
}

/// Removes the log directory's files that have `part` in their names.
async fn remove_from_root(rt: &Rt, part: &str) {
    for entry in rt.list_dir(Path::new(ROOT)).await.expect("listed") {
        if entry.name.to_string_lossy().contains(part) {
            rt.remove_file(&Path::new(ROOT).join(entry.name)).await.expect("there");
        }
    }
}

#[test]
fn the_leader_epochs_show_a_lost_first_segment_if_the_checkpoints_are_lost_too() {
    for is_lost in [true, false] {
        let (world, node) = world(1);
        let config = || TopicConfig { retention_bytes: Some(20_000), ..with_policy(false, true) };
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 0).await;
            put(&partition, "abcdefghij").await;
            partition.housekeep(2_000).await.expect("done");
            assert_eq!(partition.offsets().log_start, Offset(3));
        });
        world.crash(node, Crash::Kill);
        world.restart(node);
        on(&world, node, async move |rt| {
            remove_from_root(&rt, "checkpoint").await;
            remove_segment(&rt, 0).await;
            if is_lost {
                remove_segment(&rt, 3).await;
            }
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            assert_eq!((partition.offsets().log_start.0, partition.needs_repair()), (3, is_lost));
        });
    }
}
