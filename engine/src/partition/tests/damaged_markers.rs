//! Transactions whose markers or records are damaged.

use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use config::TopicConfig;
use lean::SortedSet;

use super::compaction_txns::{append, records};
use super::kit::*;
use super::repair::{Copies, file, repair, unthrottled, whole_log};
use super::restart::{on, world};
use crate::batch::control::EndTxnMarker;
use crate::batch::{BatchOptions, Batches};
use crate::buf::Slice;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{Crash, DiskOp, NodeId, World};

/// One offset of a history: a producer's record, or its marker.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Step {
    Data(i64),
    Commit(i64),
    Abort(i64),
    /// Closes the segment, and takes no offset.
    Roll,
    /// Takes no offset either.
    Checkpoint,
    /// A plain record that fills a block of the segment.
    Large,
}

use Step::{Abort, Commit, Data, Roll};

pub(super) fn config() -> TopicConfig {
    TopicConfig { retention_ms: None, ..TopicConfig::default() }
}

/// A stopped node whose log has `steps` and then a plain record, and that log's bytes.
pub(super) fn written(steps: &[Step], is_clean: bool) -> (World, NodeId, Vec<u8>) {
    let ((world, node), steps) = (world(43), steps.to_vec());
    let log = on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let (partition, mut sequences) = (kit.lead(config(), 0).await, [0; 3]);
        for step in steps {
            let (Data(id) | Commit(id) | Abort(id)) = step else {
                match step {
                    Roll => partition.log.roll().await.expect("rolls"),
                    Step::Large => drop(produce(&partition, batch(7, 1, 20_000)).await),
                    _ => kit.dir.checkpoint().await.expect("written"),
                }
                continue;
            };
            let (producer_id, producer_epoch) = (ProducerId(id), ProducerEpoch(0));
            let options = BatchOptions { producer_id, producer_epoch, ..BatchOptions::default() };
            let appended = if step == Data(id) {
                let base_sequence = sequences[id as usize];
                sequences[id as usize] += 1;
                let options = BatchOptions { transactional: true, base_sequence, ..options };
                append(&partition, records(options, &[(1, 1)]), Origin::Client).await
            } else {
                let commit = step == Commit(id);
                let marker = EndTxnMarker { commit, coordinator_epoch: 0, timestamp: 5 };
                let marker = Slice::from_vec(marker.to_batch(options));
                append(&partition, marker, Origin::Coordinator).await
            };
            appended.expect("taken");
        }
        produce(&partition, batch(7, 1, 5_000)).await;
        produce(&partition, batch(0, 1, 10)).await;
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

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Damage {
    /// A bit flips in the byte that tells a marker's type.
    Flip,
    /// Nothing of the batches is left.
    Overwrite,
}

/// Damages the batches at `offsets` of the first segment.
pub(super) async fn damage(rt: &Rt, log: &[u8], offsets: Range<usize>, how: Damage) {
    let sizes: Vec<_> = Batches::new(log).map(|it| it.expect("whole").bytes().len()).collect();
    let (from, to) = (sizes[..offsets.start].iter().sum(), sizes[..offsets.end].iter().sum());
    let mut bytes = rt.read_file(&file(0, "log"), 1 << 30).await.expect("there");
    bytes.truncate(log.len());
    match how {
        Damage::Flip => bytes[from + 69] ^= 1,
        Damage::Overwrite => bytes[from..to].fill(0xA5),
    }
    rt.replace_file(&file(0, "log"), &bytes).await.expect("written");
}

/// The offsets of the transactional records that a `read_committed` consumer gets before it has to wait.
pub(super) async fn committed(partition: &Rc<Partition>) -> Vec<i64> {
    let (mut offsets, mut next) = (Vec::new(), partition.offsets().log_start.0);
    let spec = |next| ReadSpec { up_to: ReadBound::LastStable, ..from(next, 100_000) };
    while let Ok(mut read) = partition.read(spec(next)).await
        && read.bytes > 0
    {
        let (bytes, mut aborting) = (joined(&read), SortedSet::new());
        for batch in Batches::new(&bytes).map(|batch| batch.expect("whole")) {
            next = batch.next_offset().0;
            let begun = read.aborted.extract_if(.., |txn| txn.first.0 < next);
            aborting.extend(begun.map(|txn| txn.producer_id));
            if batch.attributes.is_control() {
                if !EndTxnMarker::of_batch(&batch).expect("valid").expect("a marker").commit {
                    aborting.remove(&batch.producer_id);
                }
            } else if batch.attributes.is_transactional() && !aborting.contains(&batch.producer_id)
            {
                offsets.push(batch.base_offset.0);
            }
        }
    }
    offsets
}

/// Discards the batches at `offsets`, and checks what is committed then, and after a scrub and a restart.
fn check_discard(steps: &[Step], offsets: Range<usize>, how: Damage, is_clean: bool, is: &[i64]) {
    let (world, node, log) = written(steps, is_clean);
    let case = format!("{steps:?} {offsets:?} {how:?}, clean: {is_clean}");
    for epoch in [1, 2] {
        let (log, offsets, is, case) = (log.clone(), offsets.clone(), is.to_vec(), case.clone());
        on(&world, node, async move |rt| {
            if epoch == 1 {
                damage(&rt, &log, offsets, how).await;
            }
            let (partition, nobody) =
                (Kit::start(&rt).await.lead(config(), epoch).await, Copies::of(&log, &[]));
            repair(&rt, &partition, &nobody).await;
            let discarded = partition.discard_damaged(&nobody, &unthrottled(&rt)).await;
            assert_eq!(discarded.expect("discarded").len(), usize::from(epoch == 1), "{case}");
            assert_eq!(committed(&partition).await, is, "{case}");
            let Offsets { last_stable, log_end, .. } = partition.offsets();
            assert!(last_stable == log_end && !partition.needs_repair(), "{case}");
        });
        world.crash(node, Crash::Kill);
        world.restart(node);
    }
}

const ABORT_FIRST: [Step; 4] = [Data(1), Abort(1), Data(1), Commit(1)];
const COMMIT_FIRST: [Step; 4] = [Data(1), Commit(1), Data(1), Abort(1)];

#[test]
fn a_discarded_marker_keeps_its_outcome() {
    let known = [(Damage::Flip, true), (Damage::Flip, false), (Damage::Overwrite, true)];
    for (how, is_clean) in known {
        check_discard(&ABORT_FIRST, 1..2, how, is_clean, &[2]);
        check_discard(&COMMIT_FIRST, 1..2, how, is_clean, &[0]);
        check_discard(&ABORT_FIRST, 3..4, how, is_clean, &[2]);
        // The lost offset is no marker, and both transactions go on.
        let steps = [Data(1), Data(2), Data(1), Commit(1), Abort(2)];
        check_discard(&steps, 2..3, how, is_clean, &[0]);
    }
}

#[test]
fn discarded_markers_share_few_offsets() {
    let steps = [Data(1), Data(2), Commit(2), Data(2), Commit(1), Abort(2)];
    check_discard(&steps, 2..3, Damage::Overwrite, true, &[0, 1]);
    let steps = [Data(1), Commit(1), Data(1), Abort(1), Data(1), Commit(1)];
    check_discard(&steps, 1..4, Damage::Overwrite, true, &[0, 4]);
}

#[test]
fn a_discard_aborts_a_transaction_whose_outcome_nothing_shows() {
    check_discard(&ABORT_FIRST, 1..2, Damage::Overwrite, false, &[2]);
}

#[test]
fn a_transaction_that_is_open_at_a_hole_is_not_served_until_the_repair() {
    for (steps, is) in [(ABORT_FIRST, [2]), (COMMIT_FIRST, [0])] {
        let (world, node, log) = written(&steps, false);
        let copy = log.clone();
        on(&world, node, async move |rt| {
            damage(&rt, &copy, 1..2, Damage::Flip).await;
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(config(), 1).await;
            assert_eq!(partition.offsets().last_stable.0, 0);
            // The next start trusts this state, and does not meet the hole.
            kit.dir.checkpoint().await.expect("written");
        });
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 2).await;
            assert_eq!(partition.offsets().last_stable.0, 0);
            repair(&rt, &partition, &Copies::intact(&log)).await;
            assert_eq!(committed(&partition).await, is);
            assert!(partition.offsets().last_stable.0 == 6 && !partition.needs_repair());
        });
    }
}

#[test]
fn a_skipped_marker_that_is_deleted_before_its_repair_leaves_no_transaction_open() {
    // The marker at offset 2 is damaged. Producer 2 goes on across it, and aborts.
    let rest = [Roll, Data(2), Data(0), Abort(2), Commit(0)];
    let steps = [&[Data(1), Data(2), Commit(1), Step::Large][..], &rest].concat();
    for (log_start, is_restarted) in [3, 4, 10].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let (world, node, log) = written(&steps, false);
        let copy = log.clone();
        let check = async move |rt: &Rt, partition: &Rc<Partition>, log: &[u8]| {
            repair(rt, partition, &Copies::of(log, &[])).await;
            let stable = partition.offsets().last_stable.0;
            assert!(stable == 11 && !partition.needs_repair(), "from {log_start}: {stable}");
            assert_eq!(committed(partition).await, Vec::from_iter((log_start < 5).then_some(5)));
        };
        on(&world, node, async move |rt| {
            damage(&rt, &copy, 2..3, Damage::Flip).await;
            // Without the snapshot and the checkpoint, the start has to read the first segment.
            drop(rt.remove_file(&file(4, "snapshot")).await);
            drop(rt.remove_file(&Path::new(ROOT).join("odradek-core-0.checkpoint")).await);
            let partition = Kit::start(&rt).await.lead(config(), 1).await;
            assert_eq!(partition.offsets().last_stable.0, 0);
            // The snapshot at offset 10 has the first transaction open.
            partition.log.roll().await.expect("rolls");
            produce(&partition, batch(0, 1, 10)).await;
            partition.delete_records(Offset(log_start)).await.expect("deleted");
            partition.housekeep(rt.wall_ms()).await.expect("applied");
            if !is_restarted {
                check(&rt, &partition, &copy).await;
            }
        });
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(config(), 2).await;
            check(&rt, &partition, &log).await;
            // A truncation loads an older snapshot.
            partition.log.truncate_to(log_start).await.expect("cut");
            assert_eq!(partition.log.producers(|it| it.first_open()), None, "from {log_start}");
        });
    }
}

#[test]
fn a_transaction_that_began_in_a_hole_stays_aborted_although_an_older_snapshot_agrees() {
    let steps = [Step::Large, Step::Checkpoint, Data(1), Roll, Abort(1), Roll];
    let (world, node, log) = written(&steps, false);
    on(&world, node, async move |rt| {
        damage(&rt, &log, 1..2, Damage::Overwrite).await;
        let snapshot = rt.read_file(&file(2, "snapshot"), 1 << 20).await.expect("there");
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        assert!(partition.log.check_replayed(&(1..2)).is_err(), "recovery has skipped the hole");
        rt.replace_file(&file(2, "snapshot"), &snapshot).await.expect("written");
        repair(&rt, &partition, &Copies::intact(&log)).await;
        assert!(partition.offsets().last_stable.0 == 5 && !partition.needs_repair());
        assert_eq!(committed(&partition).await, [0_i64; 0]);
    });
}

#[test]
fn a_snapshot_from_a_shutdown_before_the_repair_does_not_hide_a_transaction() {
    let (world, node, log) = written(&[Step::Large, Data(1)], false);
    let copy = log.clone();
    on(&world, node, async move |rt| {
        damage(&rt, &copy, 1..2, Damage::Flip).await;
        let kit = Kit::start(&rt).await;
        kit.lead(config(), 1).await.close().await.expect("closes");
        kit.stop(1).await;
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 2).await;
        produce(&partition, batch(0, 1, 10)).await;
        repair(&rt, &partition, &Copies::intact(&log)).await;
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(3) });
        partition.truncate_to(LeaderEpoch(3), Offset(4)).await.expect("cut");
        assert_eq!(partition.log.producers(|it| it.first_open()).map(|it| it.0), Some(1));
    });
}

#[test]
fn a_truncation_does_not_let_the_next_marker_decide_a_transaction_that_ended_in_a_hole() {
    let (world, node, log) = written(&ABORT_FIRST, true);
    on(&world, node, async move |rt| {
        damage(&rt, &log, 1..2, Damage::Flip).await;
        let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
        repair(&rt, &partition, &Copies::of(&log, &[])).await;
        partition.truncate_to(LeaderEpoch(1), Offset(3)).await.expect("cut");
        partition.become_leader(alone(2)).expect("a new epoch");
        let (producer_id, producer_epoch) = (ProducerId(1), ProducerEpoch(0));
        let marker = EndTxnMarker { commit: false, coordinator_epoch: 0, timestamp: 5 };
        let marker =
            marker.to_batch(BatchOptions { producer_id, producer_epoch, ..Default::default() });
        append(&partition, Slice::from_vec(marker), Origin::Coordinator).await.expect("taken");
        assert_eq!(partition.offsets().last_stable.0, 0);
        repair(&rt, &partition, &Copies::intact(&log)).await;
        assert_eq!(partition.offsets().last_stable.0, 4);
    });
}

#[test]
fn fetched_records_of_an_aborted_transaction_wait_for_the_replay() {
    let (world, node, log) = written(&ABORT_FIRST, false);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        damage(&rt, &log, 0..1, Damage::Flip).await;
        let (partition, throttle) =
            (Kit::start(&rt).await.lead(config(), 1).await, unthrottled(&rt));
        partition.examine(&throttle).await.expect("examined");
        assert_eq!(partition.offsets().last_stable.0, 6, "no transaction is open at the hole");
        // The replay cannot begin.
        rt.write_file(&file(0, "snapshot"), b"").await.expect("written");
        disk.fail_always(node, &file(0, "snapshot"), DiskOp::Read);
        assert!(partition.repair(&Copies::intact(&log), &throttle).await.is_err());
        assert!(partition.damaged_ranges().is_empty());
        assert_eq!(committed(&partition).await, [0_i64; 0]);
        disk.clear_faults(node);
        repair(&rt, &partition, &Copies::intact(&log)).await;
        assert_eq!(committed(&partition).await, [2]);
    });
}

#[test]
fn a_lost_segment_passes_for_a_gap_only_if_it_hides_no_outcome() {
    for has_index in [true, false] {
        let steps = [Data(1), Roll, Abort(1), Roll, Data(1), Commit(1)];
        let (world, node, log) = written(&steps, true);
        on(&world, node, async move |rt| {
            for suffix in ["log", "blocks.odradek", "txnindex"].iter().take(3 - has_index as usize)
            {
                rt.remove_file(&file(1, suffix)).await.expect("there");
            }
            let (partition, nobody) =
                (Kit::start(&rt).await.lead(config(), 1).await, Copies::of(&log, &[]));
            repair(&rt, &partition, &nobody).await;
            assert_eq!(partition.damaged_ranges().is_empty(), has_index);
            assert!(!committed(&partition).await.contains(&0));
            partition.discard_damaged(&nobody, &unthrottled(&rt)).await.expect("discarded");
            assert_eq!(committed(&partition).await, [2], "with its index: {has_index}");
        });
    }
}
