//! Tests of the end of a mirror, and of the followers of changing leaders.

use std::assert_matches;

use super::super::followers::fetch;
use super::*;
use crate::batch::control::EndTxnMarker;
use crate::batch::header::Batches;
use crate::error::ReadError;
use crate::ids::{ProducerEpoch, ProducerId};

pub(super) fn of_producer(id: i64, transactional: bool) -> BatchOptions {
    let (producer_id, producer_epoch) = (ProducerId(id), ProducerEpoch(0));
    BatchOptions {
        producer_id,
        producer_epoch,
        base_sequence: 0,
        transactional,
        ..BatchOptions::default()
    }
}

pub(super) fn marker(id: i64) -> Slice {
    let marker = EndTxnMarker { commit: false, coordinator_epoch: 0, timestamp: 1_000 };
    Slice::from_vec(marker.to_batch(BatchOptions { base_sequence: -1, ..of_producer(id, true) }))
}

async fn raw(partition: &Rc<Partition>) -> Vec<u8> {
    let (mut all, mut next) = (Vec::new(), partition.offsets().log_start);
    while next < partition.offsets().log_end {
        let (records, _) = fetch(partition, next.0).await;
        next = Batches::new(&records).last().expect("a batch").expect("whole").next_offset();
        all.extend_from_slice(&records);
    }
    all
}

async fn stop(partition: &Rc<Partition>, epoch: i32, ours: i64) -> Vec<AbortedCopy> {
    lead(partition, epoch, MirrorRole::Stopping).await;
    partition.finish_mirror(LeaderEpoch(epoch), |id| id.0 == ours).await.expect("finished")
}

/// Does what a replica fetcher does, until the follower has the leader's log.
async fn follow(follower: &Rc<Partition>, leader: &Rc<Partition>) {
    let epoch = leader.leader_epoch();
    follower.become_follower(FollowerSpec { epoch });
    follower.settled().await;
    for _ in 0..6 {
        let ((from, last), range) = (follower.fetch_position(), leader.offsets());
        let step = match leader.diverging_epoch(from, last) {
            Ok(Some(end)) => follower.truncate_by_epoch(epoch, end).await,
            Ok(None) => {
                let (records, log) = fetch(leader, from.0).await;
                follower.append_as_follower(records, log).await
            }
            Err(ReadError::OutOfRange { .. }) => {
                follower.fit_range(epoch, range.log_start..range.log_end).await
            }
            Err(error) => panic!("{error}"),
        };
        step.expect("applied");
    }
    assert_eq!(follower.offsets().log_end, leader.offsets().log_end);
    assert!(raw(follower).await == raw(leader).await, "the replicas differ");
}

/// A leader whose followers have confirmed nothing.
async fn uncommitted(kit: &Kit, role: MirrorRole, records: Vec<u8>) -> Rc<Partition> {
    let partition = replica(kit, 1, TopicConfig::default()).await;
    let acks = AckLimit { high_watermark: Offset::ZERO, shortage: None };
    partition.become_leader(LeaderSpec { acks, ..spec(OURS, MirrorRole::Copying) }).expect("new");
    try_copy(&partition, records, 0).await.expect("copied");
    if role == MirrorRole::Stopping {
        partition.become_leader(LeaderSpec { acks, ..spec(OURS + 1, role) }).expect("new");
        let finishing = partition.finish_mirror(LeaderEpoch(OURS + 1), |_| false);
        futures_util::future::select(finishing, kit.cx.rt.sleep(Duration::from_millis(50))).await;
    }
    partition
}

#[test]
fn a_follower_that_is_ahead_gets_the_log_of_the_next_leader() {
    for epoch in [-1, 4] {
        for (is_stopped, more) in [(false, 0), (false, 5), (true, 0), (true, 5)] {
            sim::run(7, async move |rt| {
                let kit = Kit::start(&rt).await;
                let ahead = source(&[(0, epoch), (2, epoch), (5, epoch)]);
                let follower = uncommitted(&kit, MirrorRole::Copying, ahead).await;
                let leader = copying(&kit, 0, OURS + 2).await;
                copy(&leader, source(&[(0, epoch)])).await;
                if is_stopped {
                    leader.become_leader(alone(OURS + 3)).expect("a new epoch");
                }
                for base in [2, 5, 7, 9, 11].into_iter().take(more) {
                    match is_stopped {
                        true => drop(produce(&leader, batch(99, 2, 10)).await),
                        false => copy(&leader, source(&[(base, epoch)])).await,
                    }
                }
                follow(&follower, &leader).await;
                assert_eq!(kit.cx.metrics.committed_truncations.get(), 0);
            });
        }
    }
}

#[test]
fn a_follower_loses_the_markers_of_an_abandoned_stop() {
    for epoch in [-1, 4] {
        sim::run(8, async move |rt| {
            let kit = Kit::start(&rt).await;
            let open = source_batch(0, epoch, of_producer(5, true));
            let follower = uncommitted(&kit, MirrorRole::Stopping, open.clone()).await;
            assert_eq!(follower.offsets().log_end, Offset(3));
            let leader = copying(&kit, 0, OURS + 5).await;
            copy(&leader, [open, source(&[(2, epoch), (4, epoch)])].concat()).await;
            follow(&follower, &leader).await;
            assert!(follower.has_open_transactions());
        });
    }
}

#[test]
fn a_replica_that_skipped_offsets_gets_the_records_that_another_leader_has_put_there() {
    for has_copied in [false, true] {
        sim::run(9, async move |rt| {
            let kit = Kit::start(&rt).await;
            let (skipped, leader) =
                (copying(&kit, 1, OURS).await, copying(&kit, 0, OURS + 1).await);
            skipped.restart_mirror_at(LeaderEpoch(OURS), Offset(10)).await.expect("restarted");
            if has_copied {
                copy(&skipped, source(&[(10, 1)])).await;
            }
            leader.become_leader(alone(OURS + 2)).expect("a new epoch");
            for tag in 0..8 {
                produce(&leader, batch(tag, 2, 10)).await;
            }
            follow(&skipped, &leader).await;
        });
    }
}

#[test]
fn a_follower_begins_again_with_its_leader() {
    sim::run(10, async |rt| {
        let kit = Kit::start(&rt).await;
        let (leader, follower) =
            (copying(&kit, 0, OURS).await, replica(&kit, 1, TopicConfig::default()).await);
        copy(&leader, source(&[(0, 1)])).await;
        follow(&follower, &leader).await;
        leader.restart_mirror_at(LeaderEpoch(OURS), Offset(50)).await.expect("restarted");
        follow(&follower, &leader).await;
        copy(&leader, source(&[(53, 2)])).await;
        follow(&follower, &leader).await;
        assert_eq!(kit.cx.metrics.committed_truncations.get(), 0);
    });
}

#[test]
fn a_stop_aborts_open_transactions_once() {
    sim::run(11, async |rt| {
        let partition = copying(&Kit::start(&rt).await, 0, OURS).await;
        copy(
            &partition,
            [5, 6].map(|id| source_batch(id * 2 - 10, 1, of_producer(id, true))).concat(),
        )
        .await;
        lead(&partition, OURS + 1, MirrorRole::Frozen).await;
        let frozen = partition.finish_mirror(LeaderEpoch(OURS + 1), |_| true).await;
        assert_eq!((frozen.expect("committed"), partition.offsets().log_end), (vec![], Offset(4)));
        for _ in 0..2 {
            let aborted = stop(&partition, OURS + 2, -1).await;
            let aborted: Vec<_> =
                aborted.iter().map(|it| (it.producer_id.0, it.first.0, it.marker.0)).collect();
            assert_eq!(aborted, [(5, 0, 4), (6, 2, 5)]);
            assert_eq!(partition.offsets().last_stable, Offset(6));
        }
        assert_eq!(partition.producers().len(), 2, "no id collides, so the producers go on");
    });
}

#[test]
fn a_colliding_producer_is_cleared_on_all_replicas_and_after_a_crash() {
    let (world, node) = world(12);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let (leader, follower) =
            (copying(&kit, 0, OURS).await, replica(&kit, 1, TopicConfig::default()).await);
        copy(&leader, source_batch(0, 1, of_producer(5, false))).await;
        for _ in 0..2 {
            stop(&leader, OURS + 1, 5).await;
            assert_eq!(leader.offsets().high_watermark, Offset(3));
        }
        follow(&follower, &leader).await;
        assert_eq!((leader.producers(), follower.producers()), (vec![], vec![]));
    });
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), OURS + 2).await;
        let first = produce(&partition, batch_at(9, 2, 10, 1_000, Some((5, 0, 0)))).await;
        assert_eq!((first.duplicate, first.first), (false, Offset(3)));
    });
}

#[test]
fn a_frozen_leader_acknowledges_a_retry_and_nothing_new() {
    sim::run(20, async |rt| {
        let partition = Kit::start(&rt).await.lead(TopicConfig::default(), 0).await;
        let numbered = |sequence| batch_at(1, 2, 10, 1_000, Some((5, 0, sequence)));
        produce(&partition, numbered(0)).await;
        lead(&partition, 1, MirrorRole::Frozen).await;
        assert!(produce(&partition, numbered(0)).await.duplicate);
        let next = partition.append_as_leader(numbered(2), AppendOptions::default()).await;
        assert_matches!(next, Err(AppendError::Mirrored(MirrorRole::Frozen)));
    });
}
