//! Repair from records above the other replicas' high watermarks, where a leader epoch begins.

use config::TopicConfig;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use super::kit::*;
use super::repair::{config, flip, ranges, unthrottled, whole_log};
use super::restart::{on, world};
use crate::batch::header::Batches;
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{OtherReplicas, RepairResponse};
use crate::rt::sim::{Crash, NodeId, World};

/// The logs of replicas that know none of their records to be committed. `None` is a replica that is down.
/// The first one was not in sync, unless it is the only one.
struct Uncommitted(Vec<Option<Vec<u8>>>);

impl OtherReplicas for Uncommitted {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn vouches_for_unknown_epochs(&self, replica: usize) -> bool {
        replica > 0 || self.0.len() == 1
    }

    fn fetch(
        &self,
        replica: usize,
        from: Offset,
        uncommitted: bool,
    ) -> LocalBoxFuture<'_, RepairResponse> {
        let fetched = self.0[replica].as_ref().map_or(RepairResponse::Unavailable, |log| {
            let batches = Batches::new(log).map(|batch| batch.expect("whole"));
            let served = batches.filter(|batch| uncommitted && batch.last_offset() >= from).take(2);
            let bytes: Vec<u8> = served.flat_map(|batch| batch.bytes().to_vec()).collect();
            if bytes.is_empty() {
                RepairResponse::NotReached
            } else {
                RepairResponse::Batches(bytes)
            }
        });
        std::future::ready(fetched).boxed_local()
    }
}

/// A log with one batch for each of these leader epochs.
fn log_of(epochs: &'static [i32]) -> (World, NodeId, Vec<u8>) {
    let (world, node) = world(34);
    let log = on(&world, node, async move |rt| {
        let partition = Kit::start(&rt).await.lead(config(), 0).await;
        for (offset, epoch) in (0..).zip(epochs) {
            if *epoch > partition.leader_epoch().0 {
                partition.become_leader(alone(*epoch)).expect("a new epoch");
            }
            produce(&partition, batch(offset + 100 * *epoch as u64, 1, 5_000)).await;
        }
        whole_log(&partition).await
    });
    (world, node, log)
}

/// Damages offsets 2 and 3 of the log `own`, which recovery then reads, and repairs it as a leader. Returns the
/// ranges that stay damaged.
fn repair(own: &'static [i32], others: &[Option<&'static [i32]>]) -> Vec<(i64, i64)> {
    let others = Uncommitted(others.iter().map(|it| it.map(|epochs| log_of(epochs).2)).collect());
    let (world, node, log) = log_of(own);
    world.crash(node, Crash::Kill);
    world.restart(node);
    on(&world, node, async |rt| {
        // This checkpoint keeps a damaged end of the log from being cut.
        let kit = Kit::start(&rt).await;
        if own.len() == 4 {
            kit.lead(config(), 8).await.close().await.expect("closes");
            kit.stop(1).await;
        }
    });
    world.crash(node, Crash::Kill);
    world.restart(node);
    [2, 3].into_iter().for_each(|offset| flip(&world, node, offset, 900));
    on(&world, node, async move |rt| {
        let (partition, throttle) =
            (Kit::start(&rt).await.lead(config(), 9).await, unthrottled(&rt));
        partition.scrub(&throttle).await.expect("scrubbed");
        partition.examine(&throttle).await.expect("examined");
        assert_eq!(ranges(&partition), [(2, 4)]);
        let hides_end = || partition.check_epoch_end(LeaderEpoch(0)).is_err();
        assert_eq!(
            hides_end(),
            own.len() > 4,
            "only a later batch is taken for the start of an epoch"
        );
        partition.repair(&others, &throttle).await.expect("repaired");
        let left = ranges(&partition);
        assert!(!left.is_empty() || whole_log(&partition).await == log, "other records were taken");
        assert!(!left.is_empty() || !hides_end());
        left
    })
}

#[test]
fn the_epochs_that_the_log_knows_identify_its_records() {
    let own: &[i32] = &[0, 0, 0, 2];
    assert_eq!(repair(own, &[Some(own), None]), []);
    assert_eq!(repair(own, &[Some(&[0, 0, 0, 0]), Some(&[0, 0, 0, 1])]), [(3, 4)]);
}

#[test]
fn only_a_replica_that_was_in_sync_fills_a_hole_that_may_hide_an_epoch() {
    let diverged: &[i32] = &[0, 0, 0, 0];
    for own in [&[0, 0, 0, 2, 2], &[0, 0, 1, 1, 2], &[0, 0, 0, 0, 2]] {
        assert_eq!(repair(own, &[Some(diverged), None]), [(2, 4)]);
        assert_eq!(repair(own, &[Some(diverged), Some(&own[..4])]), []);
    }
}

#[test]
fn the_replicas_that_were_in_sync_must_agree_on_batches_of_earlier_epochs() {
    let (own, diverged): (&[i32], &[i32]) = (&[0, 0, 1, 1, 2], &[0, 0, 0, 0]);
    assert_eq!(repair(own, &[None, Some(diverged), None]), [(2, 4)]);
    assert_eq!(repair(own, &[None, Some(diverged), Some(&own[..4])]), [(2, 4)]);
    assert_eq!(repair(own, &[None, Some(&own[..4]), Some(&own[..3])]), []);
    assert_eq!(repair(own, &[None, Some(own), Some(&own[..3])]), []);
    let own: &[i32] = &[0, 0, 2, 2, 2];
    assert_eq!(repair(own, &[None, Some(diverged), Some(own)]), []);
    assert_eq!(repair(own, &[None, Some(diverged), Some(&own[..4])]), []);
}

#[test]
fn a_replica_that_has_the_batch_after_the_hole_needs_no_agreement() {
    let (own, diverged): (&[i32], &[i32]) = (&[0, 0, 1, 1, 2], &[0, 0, 0, 0, 0]);
    assert_eq!(repair(own, &[None, Some(diverged), Some(own)]), []);
    assert_eq!(repair(own, &[None, None, Some(own)]), []);
    assert_eq!(repair(own, &[None, None, Some(diverged)]), [(2, 4)]);
}

#[test]
fn the_epochs_in_a_filled_hole_outlive_a_crash_before_the_end_of_the_repair() {
    // The repair of a compacted log goes on until one replica has all of it.
    fn compacted() -> TopicConfig {
        let mut config = config();
        config.cleanup_policy.compact = true;
        config
    }
    let others = Uncommitted(vec![Some(log_of(&[0, 0, 1]).2)]);
    let (world, node, _) = log_of(&[0, 0, 1, 2]);
    world.crash(node, Crash::Kill);
    world.restart(node);
    flip(&world, node, 2, 900);
    on(&world, node, async move |rt| {
        let (partition, throttle) =
            (Kit::start(&rt).await.open(compacted()).await.expect("opens"), unthrottled(&rt));
        partition.examine(&throttle).await.expect("examined");
        partition.log.checkpoint_all_changes().await.expect("saved with the wrong start");
        partition.repair(&others, &throttle).await.expect("repaired");
        assert!(ranges(&partition).is_empty() && partition.needs_repair());
    });
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.open(compacted()).await.expect("opens");
        assert_eq!(
            partition.log.epochs(|epochs| epochs.entries().to_vec()),
            [(0, 0), (1, 2), (2, 3)]
        );
    });
}
