//! Tests of a mirroring leader: what it copies, what it rejects, and what recovery makes of it.

mod cuts;
mod failover;
mod gaps;

use std::assert_matches;
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;

use super::followers::bytes;
use super::kit::*;
use super::repair::{Copies, repair};
use super::restart::{on, world};
use crate::batch::{BatchBuilder, BatchOptions, NewRecord};
use crate::buf::Slice;
use crate::compress::Codecs;
use crate::error::{AppendError, MirrorError};
use crate::ids::{LeaderEpoch, Offset, PartitionId};
use crate::log::Throttle;
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{self, Crash};

/// The first leader epoch of a copy.
const OURS: i32 = 100_000;

/// A batch of the source with two records, whose tag is its base offset.
fn source_batch(base: i64, epoch: i32, options: BatchOptions) -> Vec<u8> {
    let (base_offset, leader_epoch) = (Offset(base), LeaderEpoch(epoch));
    let mut builder = BatchBuilder::new(BatchOptions { base_offset, leader_epoch, ..options });
    let value = [base.to_be_bytes(); 40].concat();
    for _ in 0..2 {
        builder.push(&NewRecord { timestamp: 1_000, value: Some(&value), ..NewRecord::default() });
    }
    builder.build(&mut Codecs::default())
}

/// Batches with these base offsets and epochs.
fn source(batches: &[(i64, i32)]) -> Vec<u8> {
    batches
        .iter()
        .flat_map(|&(base, epoch)| source_batch(base, epoch, BatchOptions::default()))
        .collect()
}

fn spec(epoch: i32, role: MirrorRole) -> LeaderSpec {
    LeaderSpec { mirror: Some(role), ..alone(epoch) }
}

async fn replica(kit: &Kit, number: i32, config: TopicConfig) -> Rc<Partition> {
    let spec = PartitionSpec { partition: PartitionId(number), ..kit.spec(config) };
    let partition = Partition::open(&kit.cx, spec).await.expect("opens");
    partition.note_mirrored(None);
    partition
}

async fn lead(partition: &Rc<Partition>, epoch: i32, role: MirrorRole) {
    partition.become_leader(spec(epoch, role)).expect("a new epoch");
    partition.settled().await;
}

async fn copying(kit: &Kit, number: i32, epoch: i32) -> Rc<Partition> {
    let partition = replica(kit, number, TopicConfig::default()).await;
    lead(&partition, epoch, MirrorRole::Copying).await;
    partition
}

async fn try_copy(
    partition: &Rc<Partition>,
    records: Vec<u8>,
    start: i64,
) -> Result<Offset, MirrorError> {
    let source = SourceLog { high_watermark: Offset::ZERO, log_start: Offset(start) };
    partition.append_as_mirror(Slice::from_vec(records), partition.leader_epoch(), source).await
}

/// Copies `records`, and waits until they are committed.
async fn copy(partition: &Rc<Partition>, records: Vec<u8>) {
    try_copy(partition, records, 0).await.expect("they continue the log");
    partition.acked(partition.log_end_in(partition.leader_epoch())).await.expect("committed");
}

async fn bases(partition: &Rc<Partition>) -> Vec<i64> {
    tags(&bytes(partition).await).into_iter().map(|(base, ..)| base).collect()
}

async fn files(rt: &Rt, part: &str) -> Vec<String> {
    let files = rt.list_dir(&partition_dir()).await.expect("listable");
    let names = files.into_iter().map(|file| file.name.to_string_lossy().into_owned());
    names.filter(|name| name.contains(part)).collect()
}

#[test]
fn batches_stay_as_they_are_whatever_the_topic_demands() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let config = TopicConfig {
            max_message_bytes: 100,
            message_timestamp_type: config::TimestampType::LogAppendTime,
            ..TopicConfig::default()
        };
        let partition = replica(&kit, 0, config).await;
        lead(&partition, OURS, MirrorRole::Copying).await;
        let whole = source(&[(0, -1), (2, 3), (4, 7)]);
        copy(&partition, [&whole[..], &source(&[(6, 7)])[..90]].concat()).await;
        assert_eq!(bytes(&partition).await, whole);
        assert_eq!(partition.log.epochs(|it| it.entries().to_vec()), [(0, 0), (3, 2), (7, 4)]);
        let end = |epoch| partition.epoch_end(LeaderEpoch(epoch)).map(|it| (it.epoch.0, it.end.0));
        let ends = [3, 7, 8, OURS, OURS + 1].map(end);
        assert_eq!(ends, [Some((3, 4)), Some((7, 6)), Some((7, 6)), Some((7, 6)), None]);
    });
}

#[test]
fn batches_that_do_not_continue_the_log_are_rejected_by_name() {
    sim::run(2, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = copying(&kit, 0, OURS).await;
        let rejected = async |records| try_copy(&partition, records, 0).await.expect_err("bad");
        let error = rejected(source(&[(0, 5), (2, OURS)])).await;
        assert_matches!(error, MirrorError::EpochTooHigh { source_epoch: LeaderEpoch(OURS) });
        assert_matches!(rejected(source(&[(2, 4)])).await, MirrorError::FallingEpoch { .. });
        assert_matches!(rejected(source(&[(1, 5)])).await, MirrorError::OverlappingBatch { .. });
        assert_matches!(rejected(source(&[(1 << 32, 5)])).await, MirrorError::GapTooLarge { .. });
        let mut old = source(&[(2, 5)]);
        old[16] = 1;
        assert_matches!(rejected(old).await, MirrorError::OldFormat { magic: 1 });
        let shortage = Some(IsrShortage { isr: 1, min: 2 });
        partition.set_ack_limit(LeaderEpoch(OURS), AckLimit { shortage, ..AckLimit::ALONE });
        assert_matches!(rejected(source(&[(2, 5)])).await, MirrorError::NotEnoughReplicas { .. });
        lead(&partition, OURS + 1, MirrorRole::Stopping).await;
        assert_matches!(rejected(source(&[(2, 5)])).await, MirrorError::OtherRole { .. });
        assert_eq!(bases(&partition).await, [0]);
        assert_eq!(files(&rt, "mirrored-").await, [""; 0], "a log without gaps needs no file");
    });
}

#[test]
fn clients_are_rejected_and_only_a_frozen_leader_accepts_markers() {
    sim::run(3, async |rt| {
        let partition = replica(&Kit::start(&rt).await, 0, TopicConfig::default()).await;
        let roles = [MirrorRole::Copying, MirrorRole::Stopping, MirrorRole::Frozen];
        for (epoch, role) in (OURS..).zip(roles) {
            lead(&partition, epoch, role).await;
            let sent = partition.append_now(&batch(1, 1, 10), AppendOptions::default());
            assert_matches!(sent, Some(Err(AppendError::Mirrored(it))) if it == role);
            let options = AppendOptions { origin: Origin::Coordinator, ..AppendOptions::default() };
            let marked = partition.append_as_leader(failover::marker(5), options).await;
            assert_eq!(marked.is_ok(), role == MirrorRole::Frozen);
        }
    });
}

#[test]
fn gaps_survive_a_crash_and_outlive_the_mirror() {
    let config = || TopicConfig { segment_bytes: 1_500, ..TopicConfig::default() };
    // One flipped bit explains the gap before 17, but not that before 30.
    for last in [17, 30] {
        let (world, node) = world(4);
        let all = [0, 3, 10, 14, last];
        on(&world, node, async move |rt| {
            let partition = replica(&Kit::start(&rt).await, 0, config()).await;
            lead(&partition, OURS, MirrorRole::Copying).await;
            for base in all {
                copy(&partition, source(&[(base, -1)])).await;
            }
        });
        world.crash(node, Crash::PowerLoss);
        world.restart(node);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(config(), OURS + 1).await;
            assert_eq!(partition.last_epoch(), Some(LeaderEpoch(0)));
            assert_eq!(bases(&partition).await, all);
            assert_eq!(read_all(&partition, 16).await.len(), 1, "a read may begin in a gap");
            partition.log.repairer(&Throttle::new(&rt, f64::MAX)).scrub().await.expect("read");
            assert_eq!((kit.cx.metrics.damage_found.get(), partition.is_suspect()), (0, false));
        });
    }
}

#[test]
fn a_damaged_offset_is_still_found_in_a_log_with_gaps() {
    let (world, node) = world(5);
    on(&world, node, async |rt| {
        let partition = copying(&Kit::start(&rt).await, 0, OURS).await;
        copy(&partition, source(&[(0, 1), (5, 1), (7, 1)])).await;
    });
    world.crash(node, Crash::PowerLoss);
    let (log, size) = (partition_dir().join("00000000000000000000.log"), source(&[(0, 1)]).len());
    world.flip_bit(node, &log, 2 * size as u64 + 6, 0).expect("there");
    world.restart(node);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), OURS + 1).await;
        assert_eq!(bases(&partition).await, [0, 5]);
        assert_eq!(partition.recovery().aside.len(), 1);
    });
}

#[test]
fn a_repair_restores_a_batch_between_two_gaps() {
    let (world, node) = world(18);
    let all = || source(&[(0, 1), (5, 1), (10, 1), (12, 1)]);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = copying(&kit, 0, OURS).await;
        copy(&partition, all()).await;
        partition.close().await.expect("closes");
        kit.stop(1).await;
    });
    let log = partition_dir().join("00000000000000000000.log");
    world.flip_bit(node, &log, all().len() as u64 / 4 + 200, 0).expect("there");
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let partition = copying(&kit, 0, OURS + 1).await;
        repair(&rt, &partition, &Copies::intact(&all())).await;
        assert_eq!((bytes(&partition).await, partition.repairs()), (all(), 1));
    });
}

#[test]
fn the_log_start_follows_the_source_as_far_as_records_are_committed() {
    sim::run(6, async |rt| {
        let kit = Kit::start(&rt).await;
        let (partition, epoch) = (copying(&kit, 0, OURS).await, LeaderEpoch(OURS));
        partition.set_ack_limit(epoch, AckLimit { high_watermark: Offset(2), shortage: None });
        try_copy(&partition, source(&[(0, 1), (2, 1), (4, 1)]), 4).await.expect("copied");
        rt.sleep(Duration::from_millis(100)).await;
        assert_eq!(partition.offsets().log_start, Offset(2));
        partition.set_ack_limit(epoch, AckLimit::ALONE);
        partition.log_start_reaches(Offset(4)).await;

        partition.restart_mirror_at(epoch, Offset(5)).await.expect("ignored");
        assert_eq!(bases(&partition).await, [4]);
        // The source's log starts inside a batch.
        partition.restart_mirror_at(epoch, Offset(101)).await.expect("restarted");
        let end = try_copy(&partition, source(&[(100, 2)]), 101).await.expect("copied");
        partition.log_start_reaches(Offset(101)).await;
        assert_eq!((end, bases(&partition).await), (Offset(102), vec![100]));
    });
}

#[test]
fn an_empty_copy_begins_again_at_a_batch_that_lies_across_its_end() {
    sim::run(28, async |rt| {
        let partition = copying(&Kit::start(&rt).await, 0, OURS).await;
        partition.restart_mirror_at(LeaderEpoch(OURS), Offset(1)).await.expect("restarted");
        // After an unclean election, the source has given offset 0 to another record.
        copy(&partition, source(&[(0, 2)])).await;
        assert_eq!(bases(&partition).await, [0]);
    });
}
