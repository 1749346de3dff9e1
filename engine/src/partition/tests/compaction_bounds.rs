//! What a log records of its compaction for replicas that lag behind, and how such a replica begins again.
//!
//! A test describes records as a string of keys, in which a capital letter is a tombstone. Three fill a segment.

use std::assert_matches;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::{CleanupPolicy, TopicConfig};
use wire::primitives::Uuid;

use super::compaction_txns;
use super::dir_move::{self, Two};
use super::kit::*;
use super::repair::{Copies, file, repair, unthrottled, whole_log};
use super::restart::on;
use crate::batch::control::EndTxnMarker;
use crate::batch::{BatchBuilder, BatchOptions, NewRecord};
use crate::buf::Slice;
use crate::compress::Codecs;
use crate::error::LogError;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use crate::log::{Cleaner, CleanerLimits, Throttle};
use crate::partition::*;
use crate::rt::sim::{Crash, DiskOptions, SimOptions, World};
use crate::rt::{Rt, sim};

pub(super) fn config() -> TopicConfig {
    TopicConfig {
        cleanup_policy: CleanupPolicy { compact: true, delete: false },
        segment_bytes: 10_000,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 0,
        retention_ms: None,
        ..TopicConfig::default()
    }
}

pub(super) async fn put(partition: &Rc<Partition>, keys: &str) {
    for letter in keys.bytes() {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let key = [letter.to_ascii_lowercase(); 3_000];
        let value = letter.is_ascii_lowercase().then_some(&b"value"[..]);
        builder.push(&NewRecord { timestamp: 1_000, key: Some(&key[..]), value, headers: &[] });
        produce(partition, Slice::from_vec(builder.build(&mut Codecs::default()))).await;
    }
}

/// Appends the keys, and runs a pass. Returns the number of removed records.
pub(super) async fn compact_after(rt: &Rt, partition: &Rc<Partition>, keys: &str) -> u64 {
    put(partition, keys).await;
    let dirty_log = partition.dirty_log(2_000).await.expect("readable").expect("due");
    let cleaner = Cleaner::new(rt, CleanerLimits { map_bytes: 1 << 20, bytes_per_second: 1e12 });
    partition.clean(&cleaner, dirty_log, 2_000).await.expect("cleaned").records_removed
}

fn bounds(compacted_below: i64, removed_below: i64) -> CompactionBounds {
    CompactionBounds {
        compacted_below: Offset(compacted_below),
        removed_below: Offset(removed_below),
        lacks_keys_since: None,
    }
}

async fn files_with(rt: &Rt, part: &str) -> Vec<String> {
    let listed = rt.list_dir(&partition_dir()).await.expect("listed");
    let names = listed.iter().map(|it| it.name.to_string_lossy().into_owned());
    names.filter(|name| name.contains(part)).collect()
}

#[test]
fn a_tombstone_stays_for_a_follower_and_its_removal_is_recorded() {
    sim::run(1, async |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 0).await;
        let opened = partition.last_removal();
        assert_eq!(compact_after(&rt, &partition, "aAbc").await, 1);
        partition.keep_removals_from(Some(Offset(1)));
        assert_eq!(compact_after(&rt, &partition, "def").await, 0);
        assert_eq!((partition.compacted(), partition.last_removal()), (bounds(6, 0), opened));
        partition.keep_removals_from(Some(Offset(2)));
        assert_eq!(compact_after(&rt, &partition, "ghi").await, 1);
        assert_eq!(partition.compacted(), bounds(9, 2));
        assert!(partition.last_removal() > opened);
        let files = files_with(&rt, "compacted-").await;
        assert!(files.len() == 1 && files[0].starts_with("compacted-v1-9-2-9-"), "{files:?}");
    });
}

#[test]
fn a_marker_that_expires_beyond_a_full_map_does_not_make_an_unfinished_copy() {
    sim::run(1, async |rt| {
        let config = TopicConfig { segment_bytes: 30_000, ..config() };
        let partition = Kit::start(&rt).await.lead(config, 0).await;
        for batch in 0..10 {
            let written: Vec<_> = (0..100).map(|key| (batch * 100 + key, 0)).collect();
            produce(&partition, compaction_txns::records(BatchOptions::default(), &written)).await;
        }
        let (producer_id, producer_epoch) = (ProducerId(1), ProducerEpoch(1));
        let options = BatchOptions { producer_id, producer_epoch, ..BatchOptions::default() };
        let marker = EndTxnMarker { commit: true, coordinator_epoch: 0, timestamp: 5 };
        let marker = Slice::from_vec(marker.to_batch(options));
        compaction_txns::append(&partition, marker, Origin::Coordinator).await.expect("taken");
        put(&partition, "abc").await;
        let cleaner = Cleaner::new(&rt, CleanerLimits { map_bytes: 1_024, bytes_per_second: 1e12 });
        for _ in 0..2 {
            let dirty_log = partition.dirty_log(2_000).await.expect("readable").expect("due");
            let cleaned = partition.clean(&cleaner, dirty_log, 2_000).await.expect("cleaned");
            assert!(cleaned.through < 1_000, "{cleaned:?}");
        }
        assert_eq!(partition.compacted(), bounds(1_001, 1_001));
    });
}

#[test]
fn without_its_file_a_log_assumes_that_all_it_has_compacted_was_removed() {
    for (name, expected) in [
        (None, bounds(6, 2)),
        (Some("other"), bounds(6, 6)),
        (Some("compacted-v1-6-0-6-00000000.odradek"), bounds(6, 6)),
    ] {
        sim::run(1, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(config(), 0).await;
            compact_after(&rt, &partition, "aAbc").await;
            compact_after(&rt, &partition, "def").await;
            partition.close().await.expect("closed");
            kit.stop(1).await;
            drop((partition, kit));
            if let Some(name) = name {
                let own = partition_dir().join(&files_with(&rt, "compacted-").await[0]);
                rt.rename(&own, &partition_dir().join(name)).await.expect("renamed");
            }
            let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
            assert_eq!(partition.compacted(), expected);
        });
    }
}

#[test]
fn an_outdated_offset_file_makes_no_pass_skip_a_tombstone() {
    for change in ["none", "truncation", "restart", "new topic"] {
        let world = World::new(1, SimOptions::default());
        let node = world.add_node(1);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(config(), 0).await;
            compact_after(&rt, &partition, "xyzuvwq").await;
            partition.close().await.expect("closed");
            kit.stop(1).await;
            drop((partition, kit));
            if change == "new topic" {
                let aside =
                    partition_dir().with_file_name("t-0.00000000000000000000000000000000-delete");
                rt.rename(&partition_dir(), &aside).await.expect("renamed");
            }
        });
        let spec = move |kit: &Kit| {
            let topic_id = if change == "new topic" { TopicId(Uuid([8; 16])) } else { TOPIC };
            PartitionSpec { topic_id, ..kit.spec(config()) }
        };
        on(&world, node, async move |rt| {
            let (kit, epoch) = (Kit::start(&rt).await, LeaderEpoch(1));
            let partition = Partition::open(&kit.cx, spec(&kit)).await.expect("opens");
            partition.become_follower(FollowerSpec { epoch });
            match change {
                "truncation" => drop(partition.truncate_to(epoch, Offset(3)).await.expect("done")),
                "restart" => drop(partition.copy_again(epoch, Offset(0)).await.expect("emptied")),
                _ => {}
            }
            partition.become_leader(alone(2)).expect("a new epoch");
            put(&partition, "aAbcdefghi").await;
        });
        // The offset file still says that the offsets below 6 are clean.
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = Partition::open(&kit.cx, spec(&kit)).await.expect("opens");
            partition.become_leader(alone(3)).expect("a new epoch");
            let first_dirty = [("none", 6), ("truncation", 3)].iter().find(|it| it.0 == change);
            assert_eq!(partition.log.first_dirty(), first_dirty.map_or(0, |it| it.1), "{change}");
            assert_eq!(compact_after(&rt, &partition, "").await, 1, "{change}");
        });
    }
}

#[test]
fn no_pass_uses_offsets_that_were_chosen_before_a_truncation() {
    // The offsets 6 to 11 are due. The first truncation is below them, and the second among them.
    for end in [3, 9] {
        sim::run(1, async move |rt| {
            let (partition, epoch) =
                (Kit::start(&rt).await.lead(config(), 0).await, LeaderEpoch(1));
            compact_after(&rt, &partition, "xyzuvwq").await;
            put(&partition, "rstmno").await;
            let chosen = partition.dirty_log(2_000).await.expect("readable").expect("due");
            partition.become_follower(FollowerSpec { epoch });
            partition.truncate_to(epoch, Offset(end)).await.expect("truncated");
            partition.become_leader(alone(2)).expect("a new epoch");
            put(&partition, "aAbcdefghi").await;
            let limits = CleanerLimits { map_bytes: 1 << 20, bytes_per_second: 1e12 };
            let cleaned = partition.clean(&Cleaner::new(&rt, limits), chosen, 2_000).await;
            assert_matches!(cleaned, Err(LogError::Retry), "{end}");
            assert_eq!(compact_after(&rt, &partition, "").await, 1, "{end}");
        });
    }
}

#[test]
fn a_deleted_key_that_a_repair_has_fetched_is_compacted_again() {
    async fn has_deleted_value(partition: &Rc<Partition>) -> bool {
        let log = whole_log(partition).await;
        let mut batches = crate::batch::Batches::new(&log).map(|it| it.expect("whole"));
        batches.any(|it| it.base_offset == Offset(1) && it.records_count > 0)
    }
    for (compact, discards) in [(true, false), (false, false), (true, true)] {
        let world = World::new(1, SimOptions::default());
        let node = world.add_node(1);
        let uncompacted = on(&world, node, async |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(config(), 0).await;
            put(&partition, "xayAbcd").await;
            let uncompacted = whole_log(&partition).await;
            assert_eq!(compact_after(&rt, &partition, "").await, 1);
            partition.close().await.expect("closed");
            kit.stop(1).await;
            uncompacted
        });
        world.flip_bit(node, &file(0, "log"), 900, 1).expect("there");
        on(&world, node, async move |rt| {
            let cleanup_policy = CleanupPolicy { compact, delete: !compact };
            let config = TopicConfig { cleanup_policy, ..config() };
            let partition = Kit::start(&rt).await.lead(config, 1).await;
            let (copies, throttle) = (Copies::intact(&uncompacted), unthrottled(&rt));
            if discards {
                partition.scrub(&throttle).await.expect("scrubbed");
                partition.examine(&throttle).await.expect("examined");
                assert!(
                    partition.discard_damaged(&copies, &throttle).await.expect("done").is_empty()
                );
            }
            repair(&rt, &partition, &copies).await;
            assert!(has_deleted_value(&partition).await, "{compact} {discards}");
        });
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 2).await;
            // The power loss may have brought back the marks of the repair, which hold compaction back.
            repair(&rt, &partition, &Copies::of(&[], &[])).await;
            compact_after(&rt, &partition, "efgh").await;
            assert!(!has_deleted_value(&partition).await, "{compact} {discards}");
        });
    }
}

#[test]
fn the_unfinished_copy_of_a_truncated_segment_does_not_survive_a_move() {
    let (world, node) = dir_move::world(5);
    on(&world, node, async |rt| {
        let two = Two::start(&rt, false).await;
        let partition = two.lead(config(), 1).await;
        put(&partition, "aabcdef").await;
        // This file is too large for the switch to follow the first pass of the move.
        let large = "large.aside.odradek";
        rt.write_file(&Path::new("/a/t-0").join(large), &vec![7; 3 << 20]).await.expect("written");
        let dirty_log = partition.dirty_log(2_000).await.expect("readable").expect("due");
        let it = partition.begin_move(&two.dirs[1]).await.expect("begins").expect("another one");
        let listed = rt.list_dir(Path::new("/b")).await.expect("listed");
        let copy = listed.iter().find(|it| it.name.to_string_lossy().ends_with("-future"));
        let copy = Path::new("/b").join(&copy.expect("a copy").name);
        let until_copy_has = async |name: &str| {
            while !rt.exists(&copy.join(name)).await.expect("looked at") {
                assert!(partition.future().is_some(), "the move has ended without {name}");
                rt.sleep(Duration::from_millis(20)).await;
            }
        };
        let meanwhile = async {
            until_copy_has(large).await;
            let limits = CleanerLimits { map_bytes: 1 << 20, bytes_per_second: 1e12 };
            partition.clean(&Cleaner::new(&rt, limits), dirty_log, 2_000).await.expect("cleaned");
            // The move has left the active segment for the compacted one.
            until_copy_has("00000000000000000000.log.cleaned").await;
            partition.become_follower(FollowerSpec { epoch: LeaderEpoch(2) });
            partition.truncate_to(LeaderEpoch(2), Offset(4)).await.expect("truncated");
            until_copy_has("00000000000000000006.log.cleaned").await;
        };
        let throttle = Throttle::new(&rt, 1e4);
        let (moved, ()) = futures_util::future::join(it.run(&throttle), meanwhile).await;
        assert!(matches!(moved, Ok(DirMoveOutcome::Moved { .. })));
        let mut listed = rt.list_dir(Path::new("/b/t-0")).await.expect("listed");
        listed.retain(|it| it.name.to_string_lossy().ends_with(".cleaned"));
        assert_eq!(listed.len(), 0);
    });
}

#[test]
fn old_segments_stay_until_the_same_history_is_committed_again() {
    // In the second case, an unclean election gives the offsets to other records.
    for (is_same_history, left) in [(true, 0), (false, 2)] {
        sim::run(1, async move |rt| {
            let kit = Kit::start(&rt).await;
            let (partition, epoch) = (kit.lead(config(), 0).await, LeaderEpoch(1));
            put(&partition, "abcd").await;
            let mut records = joined(&partition.read(from(0, 100_000)).await.expect("readable"));
            records.truncate(records.len() / crate::batch::Batches::new(&records).count() * 3);
            let last = joined(&partition.read(from(3, 100_000)).await.expect("readable"));
            partition.become_follower(FollowerSpec { epoch });
            assert!(partition.copy_again(epoch, Offset(0)).await.expect("emptied"));
            assert_eq!(partition.offsets().log_end, Offset(0));
            let kept = async || {
                partition.housekeep(2_000).await.expect("done");
                kit.dir.remove_due().await;
                files_with(&rt, ".log.outdated-4-0.aside.odradek").await.len()
            };
            let leader = LeaderLog { epoch, high_watermark: Offset(4), log_start: Offset(0) };
            let append = async |bytes: Vec<u8>| {
                let end = partition.append_as_follower(Slice::from_vec(bytes), leader).await;
                partition.durable_past(Offset(end.expect("appended").0 - 1)).await;
            };
            append(records).await;
            assert_eq!(kept().await, 2);
            if is_same_history {
                append(last).await;
            } else {
                partition.become_leader(alone(2)).expect("a new epoch");
                put(&partition, "xy").await;
            }
            assert_eq!(kept().await, left);
        });
    }
}

#[test]
fn old_segments_go_without_a_retention_check_when_others_take_the_room() {
    // A replica that no leader feeds may have the only records.
    for (is_copied, left) in [(true, 0), (false, 2)] {
        let world = World::new(1, SimOptions::default());
        let node = world.add_node(1);
        let root = partition_dir().parent().expect("a log directory").to_owned();
        world.add_disk(
            node,
            &root,
            DiskOptions { total_bytes: 32 << 20, ..DiskOptions::default() },
        );
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let (partition, epoch) = (kit.lead(config(), 0).await, LeaderEpoch(1));
            put(&partition, "abcd").await;
            partition.become_follower(FollowerSpec { epoch });
            assert!(partition.copy_again(epoch, Offset(0)).await.expect("emptied"));
            partition.note_copy(is_copied.then_some(epoch));
            rt.sleep(Duration::from_secs(3)).await;
            assert_eq!(files_with(&rt, ".outdated-").await.len(), 2);
            let free = rt.space(&root).await.expect("known").free_bytes;
            let others = vec![1; usize::try_from(free).expect("small") - (2 << 20)];
            rt.write_file(&root.join("others"), &others).await.expect("written");
            rt.sleep(Duration::from_secs(3)).await;
            assert_eq!(files_with(&rt, ".outdated-").await.len(), left);
        });
    }
}

#[test]
fn an_unfinished_copy_that_leads_makes_every_follower_copy_it() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 0).await;
        put(&partition, "ab").await;
        partition.inherit_compaction(bounds(50, 0)).await.expect("saved");
        assert!(partition.lacks_successors());
        partition.become_leader(alone(1)).expect("a new epoch");
        let lacks_keys_since = Some(LeaderEpoch(1));
        let expected = CompactionBounds { lacks_keys_since, ..bounds(2, 3) };
        assert_eq!((partition.compacted(), partition.lacks_successors()), (expected, false));
        // A follower may return after any number of passes and restarts.
        compact_after(&rt, &partition, "acdef").await;
        partition.close().await.expect("closed");
        kit.stop(1).await;
        drop((partition, kit));
        let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
        assert_eq!(partition.compacted(), CompactionBounds { lacks_keys_since, ..bounds(6, 3) });
    });
}

#[test]
fn old_segments_stay_for_good_if_an_unfinished_copy_leads() {
    for leads_itself in [true, false] {
        sim::run(1, async move |rt| {
            let kit = Kit::start(&rt).await;
            let (partition, epoch) = (kit.lead(config(), 0).await, LeaderEpoch(1));
            put(&partition, "ab").await;
            let records = joined(&partition.read(from(0, 100_000)).await.expect("readable"));
            partition.become_follower(FollowerSpec { epoch });
            let leader = LeaderLog { epoch, high_watermark: Offset(2), log_start: Offset(0) };
            // The second round finds a set of the same name.
            for _ in 0..if leads_itself { 1 } else { 2 } {
                assert!(partition.copy_again(epoch, Offset(0)).await.expect("emptied"));
                if leads_itself {
                    partition.inherit_compaction(bounds(50, 0)).await.expect("saved");
                } else {
                    partition.keep_outdated().await.expect("kept");
                }
                let copied = partition.append_as_follower(Slice::from_vec(records.clone()), leader);
                assert_eq!(copied.await.expect("appended"), Offset(2));
                partition.durable_past(Offset(1)).await;
            }
            if leads_itself {
                partition.become_leader(alone(2)).expect("a new epoch");
            }
            rt.sleep(Duration::from_secs(1)).await;
            partition.housekeep(2_000).await.expect("done");
            kit.dir.remove_due().await;
            let kept = files_with(&rt, ".aside.odradek").await;
            assert_eq!(kept, ["00000000000000000000.log.truncated-2-0.aside.odradek"]);
        });
    }
}
