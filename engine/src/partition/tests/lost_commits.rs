//! A follower whose leader lacks committed records, or sends damaged ones.

use std::assert_matches;
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;

use super::journal::{crash, journaled};
use super::kit::*;
use super::restart::{on, world};
use crate::buf::Slice;
use crate::error::FollowError;
use crate::ids::{LeaderEpoch, Offset};
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{self, Crash};

const EPOCH: LeaderEpoch = LeaderEpoch(1);

/// A follower with ten committed batches of one record, in several segments.
async fn follower(kit: &Kit) -> Rc<Partition> {
    let partition = kit.lead(config(), 0).await;
    for tag in 0..10 {
        produce(&partition, batch(tag, 1, 5_000)).await;
    }
    partition.become_follower(FollowerSpec { epoch: EPOCH });
    partition
}

fn config() -> TopicConfig {
    TopicConfig { segment_bytes: 21_000, ..TopicConfig::default() }
}

/// The offsets of the batches in the files that were set aside.
async fn kept(rt: &Rt) -> Vec<i64> {
    let mut offsets = Vec::new();
    for entry in rt.list_dir(&partition_dir()).await.expect("a directory") {
        let name = entry.name.to_string_lossy();
        let Some(base) = name.strip_suffix(".log.truncated.aside.odradek") else { continue };
        let bytes = rt.read_file(&partition_dir().join(&entry.name), 1 << 20).await;
        let batches = tags(&bytes.expect("readable"));
        assert_eq!(base.parse(), Ok(batches[0].0), "it is named like a segment");
        offsets.extend(batches.iter().map(|(first, ..)| first));
    }
    offsets
}

#[test]
fn committed_records_that_are_truncated_are_kept() {
    for end in [0, 3, 4, 9] {
        sim::run(1, async move |rt| {
            let kit = journaled(&rt).await;
            let partition = follower(&kit).await;
            assert_eq!(partition.truncate_to(EPOCH, Offset(end)).await.ok(), Some(Offset(end)));
            assert_eq!(kept(&rt).await, Vec::from_iter(end..10));
            assert_eq!(kit.cx.metrics.committed_truncations.get(), 1);
        });
    }
}

#[test]
fn records_that_were_not_committed_or_have_expired_are_not_kept() {
    sim::run(2, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = follower(&kit).await;
        partition.settled().await;
        partition.log.high_watermark.set(6);
        assert_eq!(partition.truncate_to(EPOCH, Offset(6)).await.ok(), Some(Offset(6)));
        assert_eq!(partition.fit_range(EPOCH, Offset(50)..Offset(60)).await.ok(), Some(Offset(50)));
        assert_eq!((kept(&rt).await, kit.cx.metrics.committed_truncations.get()), (vec![], 0));
    });
}

#[test]
fn a_log_that_starts_over_behind_a_shorter_leader_keeps_its_records() {
    sim::run(3, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = follower(&kit).await;
        partition.log.raise_log_start(5);
        assert_eq!(partition.fit_range(EPOCH, Offset(0)..Offset(2)).await.ok(), Some(Offset(0)));
        assert_eq!(kept(&rt).await, [5, 6, 7, 8, 9]);
        assert_eq!(kit.cx.metrics.committed_truncations.get(), 1);
    });
}

#[test]
fn a_follower_knows_what_was_committed_after_a_crash() {
    let (world, node) = world(4);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = follower(&kit).await;
        partition.log.checkpoint_soon();
        rt.sleep(Duration::from_secs(60)).await;
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
        partition.become_follower(FollowerSpec { epoch: EPOCH });
        assert_eq!(partition.truncate_to(EPOCH, Offset(2)).await.ok(), Some(Offset(2)));
    });
    crash(&world, node, Crash::PowerLoss);
    assert_eq!(on(&world, node, async |rt| kept(&rt).await), Vec::from_iter(2..10));
}

#[test]
fn records_are_kept_whose_high_watermark_a_crash_has_erased() {
    for is_confirmed in [false, true] {
        let (world, node) = world(4);
        let _running = on(&world, node, async |rt| {
            let kit = Kit::start(&rt).await;
            (follower(&kit).await, kit)
        });
        crash(&world, node, Crash::PowerLoss);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let partition = kit.open(config()).await.expect("opens");
            partition.become_follower(FollowerSpec { epoch: EPOCH });
            if is_confirmed {
                let leader =
                    LeaderLog { epoch: EPOCH, high_watermark: Offset(9), log_start: Offset(0) };
                partition
                    .append_as_follower(Slice::from_vec(Vec::new()), leader)
                    .await
                    .expect("follows");
            }
            assert_eq!(partition.truncate_to(EPOCH, Offset(9)).await.ok(), Some(Offset(9)));
            assert_eq!(kept(&rt).await, Vec::from_iter((!is_confirmed).then_some(9)));
            assert_eq!(kit.cx.metrics.committed_truncations.get(), 0);
        });
    }
}

#[test]
fn without_room_for_the_copy_nothing_is_truncated() {
    let (world, node) = world(5);
    let (_kit, partition) = on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = follower(&kit).await;
        (kit, partition)
    });
    let truncate = || {
        let partition = Rc::clone(&partition);
        on(&world, node, async move |_| partition.truncate_to(EPOCH, Offset(1)).await)
    };
    world.set_disk(node, &partition_dir(), |disk| disk.total_bytes = 0);
    assert!(truncate().is_err());
    assert_eq!((partition.offsets().log_end, partition.failure()), (Offset(10), None));
    world.set_disk(node, &partition_dir(), |disk| *disk = sim::DiskOptions::default());
    assert_eq!(truncate().ok(), Some(Offset(1)));
    assert_eq!(on(&world, node, async |rt| kept(&rt).await), Vec::from_iter(1..10));
}

#[test]
fn a_follower_copies_no_batch_with_a_wrong_checksum() {
    /// The position of the checksum in a batch. It covers everything after it.
    const CRC: usize = 17;
    sim::run(6, async |rt| {
        let partition = Kit::start(&rt).await.open(config()).await.expect("opens");
        partition.become_follower(FollowerSpec { epoch: EPOCH });
        let leader = LeaderLog { epoch: EPOCH, high_watermark: Offset(0), log_start: Offset(0) };
        let intact = batch(0, 3, 100);
        for at in CRC..intact.len() {
            let mut damaged = intact.to_vec();
            damaged[at] ^= 1 << (at % 8);
            let copied = partition.append_as_follower(Slice::from_vec(damaged), leader).await;
            assert_matches!(copied, Err(FollowError::Batch(_)), "byte {at}");
            assert_eq!(partition.size_bytes(), 0, "byte {at}");
        }
        assert_eq!(partition.append_as_follower(intact, leader).await.ok(), Some(Offset(3)));
    });
}
