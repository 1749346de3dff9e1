//! Gaps in a producer's sequence, and retries of batches that a snapshot does not hold.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;

use super::kit::*;
use crate::error::AppendError;
use crate::ids::{LeaderEpoch, Offset, ProducerId};
use crate::partition::*;
use crate::producer::{ProducerError, snapshot};
use crate::rt::{Rt, sim};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    At(i64),
    Duplicate(i64),
    Retry,
    OutOfOrder,
    Unavailable,
}
use Outcome::{At, Duplicate, OutOfOrder, Retry, Unavailable};

/// Appends one record as the Produce handler does.
async fn send(partition: &Rc<Partition>, producer: i64, sequence: i32) -> Outcome {
    let records = batch_at(1, 1, 10, 5, Some((producer, 0, sequence)));
    let appended = match partition.append_now(&records, AppendOptions::default()) {
        Some(appended) => appended,
        None => partition.append_as_leader(records, AppendOptions::default()).await,
    };
    match appended {
        Ok(appended) if appended.duplicate => Duplicate(appended.first.0),
        Ok(appended) => At(appended.first.0),
        Err(AppendError::Producer(ProducerError::SequenceGap { .. })) => Retry,
        Err(AppendError::Producer(ProducerError::OutOfOrderSequence { .. })) => OutOfOrder,
        Err(AppendError::NotLeader | AppendError::NotEnoughReplicas { .. }) => Unavailable,
        Err(error) => panic!("{error}"),
    }
}

async fn expect(partition: &Rc<Partition>, producer: i64, steps: &[(i32, Outcome)]) {
    for (step, (sequence, outcome)) in steps.iter().enumerate() {
        assert_eq!(send(partition, producer, *sequence).await, *outcome, "step {step}");
    }
}

/// A leader that was opened when the producer ids below 100 were allocated.
async fn leader(rt: &Rt) -> Rc<Partition> {
    let partition = Kit::start(rt).await.lead(TopicConfig::default(), 0).await;
    partition.set_first_new_producer_id(ProducerId(100));
    partition
}

const TIMEOUT: Duration = Duration::from_secs(5);

#[test]
fn a_new_producer_begins_at_zero_however_often_it_retries() {
    sim::run(1, async |rt| {
        let partition = leader(&rt).await;
        expect(&partition, 100, &[(1, Retry); 10]).await;
        rt.sleep(TIMEOUT).await;
        expect(&partition, 100, &[(1, OutOfOrder), (0, At(0)), (1, At(1))]).await;
    });
}

#[test]
fn each_gap_has_its_own_timeout() {
    sim::run(2, async |rt| {
        let partition = leader(&rt).await;
        expect(&partition, 7, &[(0, At(0)), (2, Retry), (3, Retry), (2, Retry)]).await;
        rt.sleep(TIMEOUT).await;
        expect(&partition, 7, &[(2, OutOfOrder), (1, At(1)), (3, Retry), (2, At(2))]).await;
        expect(&partition, 7, &[(3, At(3)), (4, At(4)), (5, At(5))]).await;
        assert_eq!(send(&partition, 7, 0).await, OutOfOrder, "an old batch leaves no gap");
    });
}

#[test]
fn a_batch_that_arrives_for_the_first_time_does_not_end_a_gap() {
    sim::run(7, async |rt| {
        let partition = leader(&rt).await;
        expect(&partition, 7, &[(0, At(0)), (2, Retry)]).await;
        expect(&partition, 100, &[(2, Retry)]).await;
        rt.sleep(TIMEOUT).await;
        expect(&partition, 7, &[(3, Retry), (1, At(1)), (2, At(2)), (3, At(3))]).await;
        expect(&partition, 100, &[(3, Retry), (1, Retry), (2, Retry), (1, OutOfOrder)]).await;
    });
}

#[test]
fn a_gap_does_not_time_out_while_the_missing_batch_cannot_be_accepted() {
    sim::run(3, async |rt| {
        let partition = leader(&rt).await;
        expect(&partition, 7, &[(0, At(0)), (2, Retry)]).await;
        let shortage = Some(IsrShortage { isr: 1, min: 2 });
        partition.set_ack_limit(LeaderEpoch(0), AckLimit { shortage, ..AckLimit::ALONE });
        rt.sleep(TIMEOUT).await;
        assert_eq!(send(&partition, 7, 1).await, Unavailable);
        partition.set_ack_limit(LeaderEpoch(0), AckLimit::ALONE);
        assert_eq!(send(&partition, 7, 2).await, Retry);
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
        rt.sleep(TIMEOUT).await;
        partition.become_leader(alone(2)).expect("a new epoch");
        expect(&partition, 7, &[(2, Retry), (1, At(1)), (2, At(2))]).await;
    });
}

#[test]
fn a_producer_that_may_be_forgotten_resumes_at_its_lowest_sequence() {
    sim::run(4, async |rt| {
        let partition = leader(&rt).await;
        expect(&partition, 7, &[(1, Retry), (0, At(0)), (1, At(1))]).await;
        expect(&partition, 99, &[(21, Retry), (20, Retry), (20, Retry), (20, Retry)]).await;
        expect(&partition, 99, &[(21, Retry), (20, At(2)), (21, At(3))]).await;
        assert_eq!(send(&partition, 200, 0).await, At(4));
        assert_eq!(partition.expire_producers(i64::MAX), 3);
        expect(&partition, 99, &[(22, Retry), (22, Retry), (22, Retry), (22, At(5))]).await;
        for producer in [200, 201] {
            assert_eq!(send(&partition, producer, 1).await, Retry);
        }
        rt.sleep(TIMEOUT).await;
        assert_eq!(send(&partition, 200, 1).await, At(6));
        assert_eq!(send(&partition, 201, 1).await, OutOfOrder, "no such id was forgotten");
    });
}

/// Producer 7 writes sequences 0 to 7 at every third offset, between large batches of others.
async fn interleave(partition: &Rc<Partition>) {
    for sequence in 0..8 {
        assert_eq!(send(partition, 7, sequence).await, At(3 * i64::from(sequence)));
        produce(partition, batch(2, 2, 100_000)).await;
    }
}

/// Leaves the directory as Kafka does: with a producer snapshot, and without our checkpoint.
async fn hand_over(rt: &Rt, kit: &Kit, partition: &Partition) {
    partition.close().await.expect("closes");
    kit.stop(0).await;
    rt.remove_file(&Path::new(ROOT).join("odradek.state")).await.expect("there");
}

/// The last sequence and offset of producer 7 in the snapshot of `end`.
async fn in_snapshot(rt: &Rt, end: i64) -> (i32, Option<Offset>) {
    let file = rt.read_file(&partition_dir().join(format!("{end:020}.snapshot")), 1 << 20).await;
    let entries = snapshot::decode(&file.expect("there")).expect("a snapshot");
    let [(ProducerId(7), entry)] = &entries[..] else { panic!("{entries:?}") };
    (entry.last_sequence(), entry.last_offset())
}

/// Keeps only the last entry of the snapshot of `end`, as Kafka would have written it.
async fn keep_newest_batch(rt: &Rt, end: i64) {
    let path = partition_dir().join(format!("{end:020}.snapshot"));
    let file = rt.read_file(&path, 1 << 20).await.expect("there");
    let body = [&1_i32.to_be_bytes()[..], &file[file.len() - 46..]].concat();
    let file = [&file[..2], &crate::checksum::crc32c(&body).to_be_bytes(), &body].concat();
    rt.replace_file(&path, &file).await.expect("written");
}

#[test]
fn the_last_five_batches_are_recognised_after_a_start_from_a_snapshot() {
    for is_of_kafka in [false, true] {
        sim::run(5, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.lead(TopicConfig::default(), 0).await;
            interleave(&partition).await;
            hand_over(&rt, &kit, &partition).await;
            if is_of_kafka {
                keep_newest_batch(&rt, 24).await;
            }
            let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 1).await;
            let retries =
                [3, 4, 5, 6, 7].map(|sequence| (sequence, Duplicate(3 * i64::from(sequence))));
            expect(&partition, 7, &retries).await;
            let reads = partition.traffic().bytes_out.get();
            assert_eq!(
                reads > 0,
                is_of_kafka,
                "our snapshots need no records, which may be remote"
            );
            expect(&partition, 7, &[(2, OutOfOrder), (8, At(24))]).await;
            assert_eq!(partition.traffic().bytes_out.get(), reads, "the log is searched once");
        });
    }
}

#[test]
fn a_clean_shutdown_after_a_truncation_leaves_the_newest_batch_that_is_left() {
    sim::run(6, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        interleave(&partition).await;
        hand_over(&rt, &kit, &partition).await;
        assert_eq!(in_snapshot(&rt, 24).await, (7, Some(Offset(21))));
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 1).await;
        let options = AppendOptions { acks: Acks::Leader, ..AppendOptions::default() };
        let acks = AckLimit { high_watermark: Offset(24), shortage: None };
        partition.set_ack_limit(LeaderEpoch(1), acks);
        for sequence in 8..10 {
            let records = batch_at(1, 1, 10, 5, Some((7, 0, sequence)));
            partition.append_as_leader(records, options).await.expect("in order");
        }
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(2) });
        partition.truncate_to(LeaderEpoch(2), Offset(25)).await.expect("truncated");
        hand_over(&rt, &kit, &partition).await;
        assert_eq!(in_snapshot(&rt, 25).await, (8, Some(Offset(24))));
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 3).await;
        expect(&partition, 7, &[(4, Duplicate(12)), (8, Duplicate(24)), (9, At(25))]).await;
    });
}
