//! The replay that rebuilds the producer state after a repair.

use std::rc::Rc;

use config::TopicConfig;

use super::compaction_txns::append;
use super::damaged_markers::Step::{Abort, Commit, Data, Large, Roll};
use super::damaged_markers::{Damage, committed, config, damage, written};
use super::kit::*;
use super::repair::{Copies, file, ranges, repair, unthrottled};
use super::restart::on;
use crate::batch::control::EndTxnMarker;
use crate::batch::{BatchOptions, Batches};
use crate::buf::Slice;
use crate::error::LogError;
use crate::ids::{Offset, ProducerEpoch, ProducerId};
use crate::partition::*;
use crate::producer::{ProducerLimits, ProducerStates};
use crate::rt::Rt;
use crate::rt::sim::{Crash, DiskOp};

fn compacted() -> TopicConfig {
    let mut config = config();
    config.cleanup_policy.compact = true;
    config
}

/// The size of the first `count` batches.
fn size_of_first(log: &[u8], count: usize) -> usize {
    Batches::new(log).take(count).map(|it| it.expect("whole").bytes().len()).sum()
}

/// Leaves the marks of a process that filled a hole at offset 0, and ended before the replay.
async fn leave_replay(rt: &Rt) {
    let marks = partition_dir().join("damaged.odradek");
    rt.replace_file(&marks, b"0\nskipped 0 1\n").await.expect("written");
}

/// Repairs the marker at offset 1 from a replica that has compacted its whole transaction away.
async fn refetched(rt: &Rt, log: &[u8]) -> Rc<Partition> {
    damage(rt, log, 1..2, Damage::Flip).await;
    let partition = Kit::start(rt).await.lead(compacted(), 1).await;
    assert_eq!(partition.log.producers(|it| it.first_open()), Some(Offset(0)));
    repair(rt, &partition, &Copies::intact(&log[size_of_first(log, 2)..])).await;
    assert!(!partition.needs_repair());
    partition
}

#[test]
fn a_snapshot_that_lacks_a_marker_does_not_reopen_its_transaction() {
    let (world, node, log) = written(&[Data(1), Abort(1)], false);
    on(&world, node, async move |rt| {
        assert_eq!(refetched(&rt, &log).await.offsets().last_stable, Offset(4));
    });
}

#[test]
fn a_transaction_stays_unstable_until_its_marker_is_replicated() {
    let (world, node, log) = written(&[Data(1), Data(1), Data(1), Commit(1)], false);
    on(&world, node, async move |rt| {
        damage(&rt, &log, 1..2, Damage::Flip).await;
        let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
        let acks = AckLimit { high_watermark: Offset(3), shortage: None };
        partition.become_leader(LeaderSpec { acks, ..alone(1) }).expect("a new epoch");
        repair(&rt, &partition, &Copies::intact(&log)).await;
        assert!(!partition.needs_repair());
        let Offsets { last_stable, high_watermark, .. } = partition.offsets();
        assert_eq!((last_stable.0, high_watermark.0), (0, 3));
    });
}

#[test]
fn a_compacted_segment_that_is_cut_short_keeps_its_aborted_transactions() {
    let (world, node, log) = written(&[Data(1), Roll, Data(1), Abort(1), Roll], true);
    on(&world, node, async move |rt| {
        leave_replay(&rt).await;
        let kept = &log[size_of_first(&log, 1)..size_of_first(&log, 2)];
        rt.replace_file(&file(1, "log"), kept).await.expect("cut");
        let (partition, throttle) =
            (Kit::start(&rt).await.lead(compacted(), 1).await, unthrottled(&rt));
        partition.examine(&throttle).await.expect("examined");
        partition.repair(&Copies::of(&log, &[]), &throttle).await.expect("replayed");
        // The cut has made the index's checksum void, so the index is not served before this.
        partition.examine(&throttle).await.expect("examined");
        assert_eq!(partition.log.aborted(0, 1).await.expect("known").len(), 1);
        assert_eq!(ranges(&partition), [(2, 3)]);
    });
}

#[test]
fn a_snapshot_that_lacks_a_marker_is_replaced() {
    let (world, node, log) = written(&[Data(1), Abort(1)], false);
    on(&world, node, async move |rt| {
        let _partition = refetched(&rt, &log).await;
        let bytes = rt.read_file(&file(4, "snapshot"), 1 << 20).await.expect("there");
        let stored = ProducerStates::load(ProducerLimits::default(), &bytes, Offset(4), 0);
        assert_eq!(stored.expect("intact").first_open(), None);
    });
}

#[test]
fn an_interrupted_replay_does_not_make_a_segment_that_kafka_emptied_count_as_lost() {
    for is_snapshot_damaged in [false, true] {
        let (world, node, _) = written(&[Large, Roll, Large, Roll], true);
        let world = Rc::new(world);
        let disk = Rc::clone(&world);
        on(&world, node, async move |rt| {
            for suffix in ["log", "index", "timeindex"] {
                rt.replace_file(&file(1, suffix), b"").await.expect("emptied");
            }
            rt.remove_file(&file(1, "blocks.odradek")).await.expect("there");
            match is_snapshot_damaged {
                true => rt.replace_file(&file(2, "snapshot"), b"bad").await.expect("written"),
                false => leave_replay(&rt).await,
            }
            let (partition, throttle) =
                (Kit::start(&rt).await.lead(compacted(), 1).await, unthrottled(&rt));
            partition.scrub(&throttle).await.expect("scrubbed");
            partition.examine(&throttle).await.expect("examined");
            if !is_snapshot_damaged {
                disk.fail_always(node, &file(2, "snapshot"), DiskOp::Read);
                assert!(partition.repair(&Copies::of(&[], &[]), &throttle).await.is_err());
                disk.clear_faults(node);
                partition.examine(&throttle).await.expect("the marks are saved");
            }
        });
        world.crash(node, Crash::Kill);
        world.restart(node);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(compacted(), 2).await;
            partition.examine(&unthrottled(&rt)).await.expect("examined");
            assert!(ranges(&partition).is_empty(), "damaged snapshot: {is_snapshot_damaged}");
            assert!(partition.needs_repair(), "the replay is still due");
            repair(&rt, &partition, &Copies::of(&[], &[])).await;
            assert!(!partition.needs_repair());
            assert!(rt.exists(&file(2, "snapshot")).await.expect("seen"));
        });
    }
}

#[test]
fn a_discard_waits_until_the_replay_has_reached_its_segment() {
    let (world, node, log) = written(&[Data(1), Abort(1), Data(1)], false);
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        damage(&rt, &log, 1..2, Damage::Flip).await;
        let partition = Kit::start(&rt).await.lead(config(), 1).await;
        let (nobody, throttle) = (Copies::of(&log, &[]), unthrottled(&rt));
        partition.examine(&throttle).await.expect("the damaged segment is closed");
        produce(&partition, batch(0, 1, 1_000)).await;
        partition.log.roll().await.expect("rolls");
        let (producer_id, producer_epoch) = (ProducerId(1), ProducerEpoch(0));
        let options = BatchOptions { producer_id, producer_epoch, ..BatchOptions::default() };
        let marker = EndTxnMarker { commit: true, coordinator_epoch: 0, timestamp: 5 };
        let marker = Slice::from_vec(marker.to_batch(options));
        append(&partition, marker, Origin::Coordinator).await.expect("taken");
        partition.log.roll().await.expect("rolls");
        // With one flipped bit, the marker would still show its outcome.
        for byte in [69, 70] {
            disk.flip_bit(node, &file(6, "log"), byte, 1).expect("there");
        }
        repair(&rt, &partition, &nobody).await;
        assert_eq!(ranges(&partition), [(1, 2), (6, 7)]);
        // This stops the replay between the two holes.
        disk.flip_bit(node, &file(5, "log"), 900, 1).expect("there");
        let first = partition.discard_damaged(&nobody, &throttle).await;
        partition.examine(&throttle).await.expect("examined");
        partition.discard_damaged(&nobody, &throttle).await.expect("discarded");
        assert_eq!(committed(&partition).await, [2]);
        assert_eq!(first, Err(LogError::Retry));
    });
}

#[test]
fn a_gap_is_not_accepted_before_the_replay_has_reached_its_segment() {
    let (world, node, log) = written(&[Large, Data(1)], false);
    let copy = log.clone();
    on(&world, node, async move |rt| {
        damage(&rt, &copy, 1..2, Damage::Flip).await;
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(config(), 1).await;
        partition.examine(&unthrottled(&rt)).await.expect("the damaged segment is closed");
        produce(&partition, batch(0, 1, 1_000)).await;
        partition.log.roll().await.expect("rolls");
        produce(&partition, batch(0, 1, 1_000)).await;
        partition.close().await.expect("closes");
        kit.stop(1).await;
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async move |rt| {
        // This segment may have had the marker of the transaction that its snapshot lacks.
        for suffix in ["log", "blocks.odradek"] {
            rt.remove_file(&file(4, suffix)).await.expect("there");
        }
        let partition = Kit::start(&rt).await.lead(config(), 2).await;
        let nobody = Copies::of(&log, &[]);
        repair(&rt, &partition, &nobody).await;
        assert_eq!(ranges(&partition), [(1, 2), (4, 5)]);
        partition.discard_damaged(&nobody, &unthrottled(&rt)).await.expect("discarded");
        assert!(partition.damaged_ranges().is_empty());
    });
}
