//! Damage in the index of aborted transactions, and in the files of an interrupted swap.

use std::assert_matches;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::poll_immediate;
use wire::primitives::Uuid;

use super::damaged_markers::Step::{self, Abort, Checkpoint, Commit, Data, Large, Roll};
use super::damaged_markers::{committed, config, written};
use super::kit::*;
use super::repair::{Copies, file, repair, unthrottled};
use super::restart::on;
use crate::batch::Batches;
use crate::error::LogError;
use crate::log::dir::{DirContents, LogDir, MetaProperties};
use crate::log::{Cleaner, CleanerLimits};
use crate::partition::{DirMoveOutcome, ReadBound, ReadSpec};
use crate::rt::Rt;
use crate::rt::sim::{Crash, DiskOp};

/// Two aborted transactions around one that commits offset 2, and then `rest`.
fn history(rest: &[Step]) -> Vec<Step> {
    [&[Data(1), Abort(1), Data(1), Commit(1), Data(1), Abort(1)], rest].concat()
}

async fn change(rt: &Rt, suffix: &str, how: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = rt.read_file(&file(0, suffix), 1 << 20).await.expect("there");
    how(&mut bytes);
    rt.replace_file(&file(0, suffix), &bytes).await.expect("written");
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    Missing,
    /// An older copy looks the same.
    Cut(usize),
    Flip(usize),
}

impl Damage {
    async fn apply(self, rt: &Rt) {
        match self {
            Self::Missing => rt.remove_file(&file(0, "txnindex")).await.expect("there"),
            Self::Cut(len) => change(rt, "txnindex", |bytes| bytes.truncate(len)).await,
            Self::Flip(at) => change(rt, "txnindex", |bytes| bytes[at] ^= 1).await,
        }
    }
}

#[test]
fn a_damaged_transaction_index_reverses_nothing_and_is_rebuilt_without_a_scrub() {
    let flips = [1, 9, 17, 25, 33, 51].map(Damage::Flip);
    let all = [Damage::Missing, Damage::Cut(0), Damage::Cut(34), Damage::Cut(50)];
    let ends = [&[Roll, Checkpoint][..], &[Checkpoint], &[Large, Checkpoint]];
    for (rest, is_clean) in ends.into_iter().flat_map(|rest| [(rest, true), (rest, false)]) {
        for damage in all.into_iter().chain(flips) {
            let (world, node, log) = written(&history(rest), is_clean);
            let case = format!("{rest:?}, {damage:?}, clean: {is_clean}");
            let again = case.clone();
            on(&world, node, async move |rt| {
                damage.apply(&rt).await;
                let (kit, throttle) = (Kit::start(&rt).await, unthrottled(&rt));
                let partition = kit.lead(config(), 1).await;
                // Consumers retry at any moment.
                assert_matches!(committed(&partition).await[..], [] | [2], "{case}");
                partition.examine(&throttle).await.expect("examined");
                assert_matches!(committed(&partition).await[..], [] | [2], "{case}");
                partition.repair(&Copies::of(&log, &[]), &throttle).await.expect("repaired");
                assert_eq!(committed(&partition).await, [2], "{case}");
                kit.dir.checkpoint().await.expect("written");
            });
            world.crash(node, Crash::Kill);
            world.restart(node);
            on(&world, node, async move |rt| {
                let partition = Kit::start(&rt).await.lead(config(), 2).await;
                assert_eq!(committed(&partition).await, [2], "{again}");
                assert!(!partition.needs_repair(), "{again}");
            });
        }
    }
}

#[test]
fn a_start_trusts_a_transaction_index_that_its_sum_confirms() {
    for (rest, is_clean) in [(&[][..], true), (&[Large, Checkpoint], false)] {
        let (world, node, _) = written(&history(rest), is_clean);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            assert_eq!(partition.recovery.rescanned_from, if is_clean { 8 } else { 7 });
            assert_eq!(committed(&partition).await, [2]);
        });
    }
}

#[test]
fn a_scrub_does_not_read_the_files_of_a_segment_that_is_being_swapped() {
    let (world, node, _) = written(&[Data(1), Commit(1), Roll], true);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 1).await;
        let segments = partition.log.segments.starting_at(0);
        segments[0].pin(&kit.cx);
        let _swap = partition.log.segments.lock.lock().await;
        partition.scrub(&unthrottled(&rt)).await.expect("scrubbed");
        assert_eq!(kit.cx.metrics.scrubbed_bytes.get(), segments[1].size());
    });
}

#[test]
fn a_scrub_adds_the_sum_that_a_segment_lacks() {
    let (world, node, log) = written(&history(&[Roll]), true);
    on(&world, node, async move |rt| {
        rt.remove_file(&file(0, "blocks.odradek")).await.expect("there");
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        repair(&rt, &partition, &Copies::of(&log, &[])).await;
        assert_eq!(partition.repairs(), 0);
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async |rt| {
        Damage::Missing.apply(&rt).await;
        let partition = Kit::start(&rt).await.lead(config(), 2).await;
        assert!(committed(&partition).await.is_empty() && partition.is_suspect());
    });
}

#[test]
fn a_transaction_index_that_a_scrub_finds_wrong_is_not_served() {
    for is_loaded in [false, true] {
        let (world, node, log) = written(&history(&[Roll]), true);
        on(&world, node, async move |rt| {
            // A segment from Kafka has no sum that would show the loss.
            rt.remove_file(&file(0, "blocks.odradek")).await.expect("there");
            Damage::Missing.apply(&rt).await;
            let (partition, throttle) =
                (Kit::start(&rt).await.lead(config(), 1).await, unthrottled(&rt));
            if is_loaded {
                committed(&partition).await;
            }
            partition.scrub(&throttle).await.expect("scrubbed");
            assert_eq!(committed(&partition).await, [0_i64; 0], "loaded: {is_loaded}");
            // As the repair task does. The first read has asked for this.
            partition.examine(&throttle).await.expect("examined");
            partition.repair(&Copies::of(&log, &[]), &throttle).await.expect("repaired");
            assert_eq!(committed(&partition).await, [2], "loaded: {is_loaded}");
        });
    }
}

#[test]
fn a_truncation_waits_for_a_damaged_transaction_index() {
    let (world, node, log) = written(&history(&[Roll]), true);
    on(&world, node, async move |rt| {
        Damage::Missing.apply(&rt).await;
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        assert!(partition.log.truncate_to(4).await.is_err() && partition.failure().is_none());
        repair(&rt, &partition, &Copies::of(&log, &[])).await;
        partition.log.truncate_to(4).await.expect("cut");
        let aborted = partition.log.aborted(0, 4).await.expect("known");
        assert!(aborted.iter().map(|txn| (txn.first.0, txn.last.0)).eq([(0, 1)]));
    });
}

#[test]
fn a_discard_rebuilds_a_transaction_index_that_is_damaged_too() {
    let (world, node, log) = written(&history(&[Large, Roll]), true);
    on(&world, node, async move |rt| {
        Damage::Missing.apply(&rt).await;
        change(&rt, "log", |bytes| bytes[10_000] ^= 1).await;
        let (partition, nobody) =
            (Kit::start(&rt).await.lead(config(), 1).await, Copies::of(&log, &[]));
        repair(&rt, &partition, &nobody).await;
        partition.discard_damaged(&nobody, &unthrottled(&rt)).await.expect("discarded");
        assert_eq!(committed(&partition).await, [2]);
    });
}

#[test]
fn a_start_completes_a_swap_that_has_renamed_only_the_log() {
    let (world, node, _) = written(&history(&[Roll]), true);
    on(&world, node, async |rt| {
        for suffix in ["index", "timeindex", "blocks.odradek", "txnindex"] {
            let swap = file(0, &format!("{suffix}.swap"));
            rt.rename(&file(0, suffix), &swap).await.expect("there");
        }
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        assert_eq!(committed(&partition).await, [2]);
    });
}

#[test]
fn a_swap_segment_that_is_cut_after_the_old_one_is_gone_has_a_hole() {
    let (world, node, log) = written(&history(&[Roll]), true);
    let size = Batches::new(&log).next().expect("a batch").expect("whole").bytes().len();
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        change(&rt, "log", |bytes| bytes[70] ^= 1).await;
        let (partition, throttle) =
            (Kit::start(&rt).await.lead(config(), 1).await, unthrottled(&rt));
        partition.scrub(&throttle).await.expect("scrubbed");
        for suffix in ["txnindex", "txnindex.deleted"] {
            disk.fail_always(node, &file(0, suffix), DiskOp::Meta);
        }
        assert!(partition.repair(&Copies::intact(&log), &throttle).await.is_err());
        disk.clear_faults(node);
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async move |rt| {
        assert!(!rt.exists(&file(0, "log")).await.expect("seen"));
        change(&rt, "log.swap", |bytes| bytes.truncate(size)).await;
        // In a compacted log, the missing offsets could be a gap.
        let mut config = config();
        config.cleanup_policy.compact = true;
        let partition = Kit::start(&rt).await.lead(config, 2).await;
        assert!(partition.read(from(1, 100)).await.is_err());
        partition.examine(&unthrottled(&rt)).await.expect("examined");
        let damaged = partition.damaged_ranges().into_iter().map(|it| (it.start.0, it.end.0));
        assert!(damaged.eq([(1, 6)]));
    });
}

async fn second_log_dir(rt: &Rt) -> Rc<LogDir> {
    let (root, directory_id) = (Path::new("/second"), Some(Uuid([2; 16])));
    let meta = MetaProperties { cluster_id: "c".to_owned(), node_id: 1, directory_id };
    DirContents::format(rt, root, &meta).await.expect("formatted");
    let mut contents = DirContents::read(rt, root).await.expect("readable");
    contents.check_journals(rt).await.expect("understood");
    contents.replay_journals(rt, true).await.expect("replayed");
    contents.begin(rt).await.expect("begun");
    LogDir::attach(rt, &Arc::new(contents))
}

#[test]
fn a_move_copies_no_transaction_index_that_a_scrub_has_found_wrong() {
    let (world, node, log) = written(&history(&[Roll]), true);
    on(&world, node, async move |rt| {
        lose_index_unnoticed(&rt).await;
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        let (target, throttle) = (second_log_dir(&rt).await, unthrottled(&rt));
        partition.scrub(&throttle).await.expect("scrubbed");
        let first = partition.begin_move(&target).await.expect("begins").expect("a move");
        assert!(matches!(first.run(&throttle).await, Err(LogError::Corrupt { .. })));
        repair(&rt, &partition, &Copies::of(&log, &[])).await;
        let second = partition.begin_move(&target).await.expect("begins").expect("a move");
        assert!(matches!(second.run(&throttle).await, Ok(DirMoveOutcome::Moved { .. })));
        assert_eq!(committed(&partition).await, [2]);
    });
}

#[test]
fn a_wrong_transaction_index_stays_withheld_after_a_truncation() {
    let (world, node, log) = written(&history(&[Roll]), true);
    on(&world, node, async move |rt| {
        lose_index_unnoticed(&rt).await;
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        let throttle = unthrottled(&rt);
        partition.scrub(&throttle).await.expect("scrubbed");
        partition.log.truncate_to(4).await.expect("cut");
        assert!(partition.log.aborted(0, 4).await.is_err());
        partition.log.repairer(&throttle).repair(&Copies::of(&log, &[])).await.expect("repaired");
        assert_eq!(partition.log.aborted(0, 4).await.expect("known").len(), 1);
    });
}

#[test]
fn compaction_resumes_after_a_transaction_index_is_rebuilt() {
    for has_sum in [true, false] {
        let (world, node, log) = written(&history(&[Roll]), true);
        on(&world, node, async move |rt| {
            if !has_sum {
                rt.remove_file(&file(0, "blocks.odradek")).await.expect("there");
            }
            Damage::Missing.apply(&rt).await;
            let (mut config, now_ms) = (config(), rt.wall_ms());
            config.cleanup_policy.compact = true;
            let partition = Kit::start(&rt).await.lead(config, 1).await;
            let cleaner = Cleaner::new(&rt, CleanerLimits { map_bytes: 0, bytes_per_second: 1e12 });
            let dirty_log = partition.dirty_log(now_ms).await.expect("readable").expect("due");
            let mut pass = partition.clean(&cleaner, dirty_log, now_ms);
            if !has_sum {
                // Only a scrub finds this loss, and no pass begins after that.
                assert!(poll_immediate(&mut pass).await.is_none());
                partition.scrub(&unthrottled(&rt)).await.expect("scrubbed");
            }
            assert_eq!(pass.await.err(), Some(LogError::Retry), "sum: {has_sum}");
            repair(&rt, &partition, &Copies::of(&log, &[])).await;
            assert!(partition.dirty_log(now_ms).await.expect("readable").is_some());
        });
    }
}

/// Leaves the first segment as from Kafka, without checksums, and without its transaction index.
async fn lose_index_unnoticed(rt: &Rt) {
    rt.remove_file(&file(0, "blocks.odradek")).await.expect("there");
    Damage::Missing.apply(rt).await;
}

#[test]
fn an_index_without_a_checksum_is_checked_before_its_first_use() {
    for is_lost in [false, true] {
        let (world, node, log) = written(&history(&[Roll]), true);
        on(&world, node, async move |rt| {
            match is_lost {
                true => lose_index_unnoticed(&rt).await,
                false => rt.remove_file(&file(0, "blocks.odradek")).await.expect("there"),
            }
            let (partition, throttle) =
                (Kit::start(&rt).await.lead(config(), 1).await, unthrottled(&rt));
            assert!(committed(&partition).await.is_empty() && partition.is_suspect());
            partition.examine(&throttle).await.expect("examined");
            assert_eq!(committed(&partition).await.is_empty(), is_lost);
            partition.repair(&Copies::of(&log, &[]), &throttle).await.expect("repaired");
            assert_eq!((committed(&partition).await, partition.needs_repair()), (vec![2], false));
        });
    }
}

#[test]
fn records_outside_of_transactions_wait_for_no_check_of_an_index() {
    let (world, node, _) = written(&[Large, Large, Roll], true);
    on(&world, node, async move |rt| {
        rt.remove_file(&file(0, "blocks.odradek")).await.expect("there");
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        let spec = ReadSpec { up_to: ReadBound::LastStable, ..from(0, 100_000) };
        for _ in 0..2 {
            assert!(partition.read(spec).await.expect("served").bytes > 40_000);
        }
        assert!(!partition.is_suspect());
    });
}

#[test]
fn a_move_does_not_confirm_a_transaction_index_for_an_upload() {
    let (world, node, _) = written(&history(&[Roll]), true);
    on(&world, node, async move |rt| {
        lose_index_unnoticed(&rt).await;
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        let (target, throttle) = (second_log_dir(&rt).await, unthrottled(&rt));
        let begun = partition.begin_move(&target).await.expect("begins").expect("a move");
        assert!(matches!(begun.run(&throttle).await, Ok(DirMoveOutcome::Moved { .. })));
        let segment = partition.log.closed_segment(0).expect("closed");
        assert!(matches!(segment.files().await, Err(LogError::Corrupt { .. })));
    });
}

#[test]
fn a_move_copies_a_transaction_index_again_that_was_rebuilt_meanwhile() {
    let (world, node, log) = written(&history(&[Roll]), true);
    on(&world, node, async move |rt| {
        lose_index_unnoticed(&rt).await;
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        let (target, throttle) = (second_log_dir(&rt).await, unthrottled(&rt));
        let begun = partition.begin_move(&target).await.expect("begins").expect("a move");
        let mut moving = begun.run(&throttle);
        // Pause the move in the second segment.
        while partition.log.dir_move.get().expect("a move").end() <= 6 {
            assert!(poll_immediate(&mut moving).await.is_none());
            rt.sleep(Duration::from_millis(1)).await;
        }
        partition.scrub(&unthrottled(&rt)).await.expect("scrubbed");
        repair(&rt, &partition, &Copies::of(&log, &[])).await;
        assert!(matches!(moving.await, Ok(DirMoveOutcome::Moved { .. })));
        assert_eq!(committed(&partition).await, [2]);
    });
}

#[test]
fn compaction_swaps_nothing_in_after_a_scrub_has_found_a_transaction_index_wrong() {
    let (world, node, log) = written(&history(&[Roll]), true);
    on(&world, node, async move |rt| {
        rt.remove_file(&file(0, "blocks.odradek")).await.expect("there");
        let (kit, mut config, now_ms) = (Kit::start(&rt).await, config(), rt.wall_ms());
        config.cleanup_policy.compact = true;
        let partition = kit.lead(config, 1).await;
        let cleaner = Cleaner::new(&rt, CleanerLimits { map_bytes: 0, bytes_per_second: 1e12 });
        let dirty_log = partition.dirty_log(now_ms).await.expect("readable").expect("due");
        let mut pass = partition.clean(&cleaner, dirty_log, now_ms);
        while kit.cx.metrics.cleaner_written_bytes.get() == 0 {
            assert!(poll_immediate(&mut pass).await.is_none());
            rt.sleep(Duration::from_millis(1)).await;
        }
        // The index is lost only now, because the compaction pass would detect an earlier loss without the scrub.
        Damage::Missing.apply(&rt).await;
        partition.scrub(&unthrottled(&rt)).await.expect("scrubbed");
        assert_eq!(pass.await.err(), Some(LogError::Retry));
        repair(&rt, &partition, &Copies::of(&log, &[])).await;
        assert_eq!(committed(&partition).await, [2]);
    });
}

#[test]
fn compaction_does_not_act_on_a_transaction_index_that_the_markers_contradict() {
    // All records have one key. In the second case, an open transaction keeps the pass away from the marker.
    let cases = [
        (0, &[Data(1), Abort(1), Roll][..]),
        (3, &[Data(1), Roll, Data(0), Abort(1), Roll]),
        (0, &[Data(2), Abort(2), Roll]),
    ];
    for (nth, (base, rest)) in cases.into_iter().enumerate() {
        let (world, node, log) = written(&[&[Data(1), Commit(1)], rest].concat(), true);
        on(&world, node, async move |rt| {
            rt.remove_file(&file(base, "blocks.odradek")).await.expect("there");
            match nth {
                // The entry now aborts the first producer's committed record.
                2 => change(&rt, "txnindex", |entry| (entry[9], entry[17]) = (1, 0)).await,
                _ => rt.remove_file(&file(base, "txnindex")).await.expect("there"),
            }
            let (mut config, now_ms) = (config(), rt.wall_ms());
            config.cleanup_policy.compact = true;
            let partition = Kit::start(&rt).await.lead(config, 1).await;
            let cleaner =
                Cleaner::new(&rt, CleanerLimits { map_bytes: 1 << 20, bytes_per_second: 1e12 });
            for expected in [Some(LogError::Retry), None] {
                let due = partition.dirty_log(now_ms).await.expect("readable").expect("due");
                assert_eq!(partition.clean(&cleaner, due, now_ms).await.err(), expected, "{nth}");
                partition.repair(&Copies::of(&log, &[]), &unthrottled(&rt)).await.expect("rebuilt");
                assert_eq!(committed(&partition).await, [0], "{nth}");
            }
        });
    }
}

#[test]
fn aborted_records_that_a_repair_brings_back_after_compaction_stay_aborted() {
    let steps = [Data(1), Data(2), Commit(2), Roll, Abort(1), Data(1), Commit(1), Roll];
    let (world, node, log) = written(&steps, true);
    on(&world, node, async |rt| {
        let (kit, now_ms) = (Kit::start(&rt).await, rt.wall_ms());
        let mut config = config();
        // No two segments fit into one.
        (config.cleanup_policy.compact, config.segment_bytes) = (true, 100);
        let partition = kit.lead(config, 1).await;
        let cleaner =
            Cleaner::new(&rt, CleanerLimits { map_bytes: 1 << 20, bytes_per_second: 1e12 });
        // The first pass removes the aborted record, and the second its entry in the next segment's index.
        for is_second in [false, true] {
            if is_second {
                partition.log.roll().await.expect("rolls");
            }
            let due = partition.dirty_log(now_ms).await.expect("readable").expect("due");
            partition.clean(&cleaner, due, now_ms).await.expect("cleaned");
        }
        assert!(partition.log.aborted(0, 6).await.expect("known").is_empty());
        partition.close().await.expect("closes");
        kit.stop(1).await;
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async move |rt| {
        change(&rt, "log", |bytes| bytes[30] ^= 1).await;
        let partition = Kit::start(&rt).await.lead(config(), 2).await;
        repair(&rt, &partition, &Copies::intact(&log)).await;
        assert_eq!(committed(&partition).await, [1, 4]);
        assert!(!partition.needs_repair());
    });
}

#[test]
fn a_scrub_begins_with_segments_without_checksums_and_misses_no_abort_of_earlier_records() {
    let (world, node, log) = written(&[Data(1), Roll, Abort(1), Roll], true);
    on(&world, node, async move |rt| {
        for suffix in ["blocks.odradek", "txnindex"] {
            rt.remove_file(&file(1, suffix)).await.expect("there");
        }
        let (kit, throttle) = (Kit::start(&rt).await, unthrottled(&rt));
        let (partition, read) = (kit.lead(config(), 1).await, &kit.cx.metrics.scrubbed_bytes);
        let mut scrub = kit.dir.scrub(&throttle);
        while read.get() == 0 {
            assert!(poll_immediate(&mut scrub).await.is_none());
            rt.sleep(Duration::from_micros(10)).await;
        }
        assert_eq!(read.get(), 78, "the marker's segment");
        assert_eq!((scrub.await, read.get()), (1, log.len() as u64));
        partition.repair(&Copies::of(&log, &[]), &throttle).await.expect("rebuilt");
        assert_eq!(committed(&partition).await, [0_i64; 0]);
    });
}
