//! Tests of replication to a follower, and of role changes during an append or a truncation.

use std::assert_matches;
use std::rc::Rc;
use std::time::Duration;

use config::TopicConfig;
use futures_util::FutureExt;
use futures_util::future::join;

use super::journal::{crash, journaled};
use super::kit::*;
use super::restart::{on, world};
use crate::buf::Slice;
use crate::error::{AppendError, FollowError, ReadError};
use crate::ids::{LeaderEpoch, Offset, PartitionId};
use crate::partition::*;
use crate::rt::Rt;
use crate::rt::sim::{self, Crash};

/// Everything from `offset` to the log's end, as a follower reads it.
pub(super) async fn fetch(leader: &Rc<Partition>, offset: i64) -> (Slice, LeaderLog) {
    let spec = ReadSpec { up_to: ReadBound::LogEnd, ..from(offset, 1 << 20) };
    let read = leader.read(spec).await.expect("readable");
    let Offsets { high_watermark, log_start, .. } = leader.offsets();
    let leader_log = LeaderLog { epoch: leader.leader_epoch(), high_watermark, log_start };
    (Slice::from_vec(joined(&read)), leader_log)
}

/// Opens another partition as a follower in `epoch`.
pub(super) async fn follower(
    kit: &Kit,
    number: i32,
    epoch: i32,
    config: TopicConfig,
) -> Rc<Partition> {
    let spec = PartitionSpec { partition: PartitionId(number), ..kit.spec(config) };
    let partition = Partition::open(&kit.cx, spec).await.expect("opens");
    partition.become_follower(FollowerSpec { epoch: LeaderEpoch(epoch) });
    partition
}

async fn copy(leader: &Rc<Partition>, follower: &Rc<Partition>) -> Offset {
    let (records, leader_log) = fetch(leader, follower.offsets().log_end.0).await;
    follower.append_as_follower(records, leader_log).await.expect("it continues the log")
}

/// Copies the rest of the leader's log, and checks that the follower has the same offsets and
/// records.
async fn assert_catches_up(rt: &Rt, leader: &Rc<Partition>, follower: &Rc<Partition>) {
    let Offsets { log_start, log_end, .. } = leader.offsets();
    assert_eq!(copy(leader, follower).await, log_end);
    while follower.durable_end() < log_end {
        follower.durable_past(follower.durable_end()).await;
    }
    rt.sleep(Duration::from_millis(100)).await;
    assert_eq!(follower.offsets(), leader.offsets());
    assert_eq!(read_all(follower, log_start.0).await, read_all(leader, log_start.0).await);
}

/// All bytes of a log.
pub(super) async fn bytes(partition: &Rc<Partition>) -> Vec<u8> {
    let Offsets { log_start, log_end, .. } = partition.offsets();
    let (mut all, mut next) = (Vec::new(), log_start.0);
    while next < log_end.0 {
        let (records, _) = fetch(partition, next).await;
        next = tags(&records).last().expect("some").1 + 1;
        all.extend_from_slice(&records);
    }
    all
}

fn epochs(partition: &Partition) -> Vec<(i32, i64)> {
    partition.log.epochs(|epochs| epochs.entries().to_vec())
}

#[test]
fn a_backlog_does_not_fill_the_cache() {
    sim::run(2, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 3).await;
        for tag in 0..40 {
            produce(&leader, batch(tag, 1, 400_000)).await;
        }
        let before = kit.cx.memory().tail_bytes;
        let follower = follower(&kit, 1, 3, TopicConfig::default()).await;
        while copy(&leader, &follower).await < leader.offsets().log_end {
            rt.sleep(Duration::from_millis(100)).await;
        }
        let cached = kit.cx.memory().tail_bytes - before;
        assert!(cached <= 4 << 20, "{cached} bytes of 16 MB are cached");
        assert!(bytes(&follower).await == bytes(&leader).await, "the logs differ");
    });
}

#[test]
fn a_follower_has_what_its_leader_has() {
    sim::run(1, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 3).await;
        for tag in 0..20 {
            produce(&leader, batch(tag, 3, 700)).await;
        }
        leader.become_leader(alone(5)).expect("a new epoch");
        for tag in 20..30 {
            produce(&leader, batch(tag, 2, 70_000)).await;
        }
        // The follower rolls its own segments, independently of the leader's.
        let config = TopicConfig { segment_bytes: 200_000, ..TopicConfig::default() };
        let follower = follower(&kit, 1, 5, config).await;
        assert_eq!(follower.last_epoch(), None);
        while copy(&leader, &follower).await < leader.offsets().log_end {
            assert!(follower.offsets().high_watermark <= follower.durable_end());
        }
        assert_eq!(follower.last_epoch(), Some(LeaderEpoch(5)));
        assert_eq!(epochs(&follower), [(3, 0), (5, 60)]);
        let end = leader.offsets().log_end;
        while follower.durable_end() < end {
            follower.durable_past(follower.durable_end()).await;
        }
        // The follower adopts the leader's high watermark once the records are durable.
        assert_eq!(follower.offsets(), leader.offsets());
        assert!(bytes(&follower).await == bytes(&leader).await, "the logs differ");
        assert_eq!(read_all(&follower, 0).await, read_all(&leader, 0).await);
    });
}

#[test]
fn batches_that_do_not_continue_the_log_are_rejected() {
    sim::run(2, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 3).await;
        produce(&leader, batch(0, 3, 100)).await;
        produce(&leader, batch(1, 1, 100)).await;
        let follower = follower(&kit, 1, 3, TopicConfig::default()).await;
        let (records, leader_log) = fetch(&leader, 0).await;
        let stale = LeaderLog { epoch: LeaderEpoch(2), ..leader_log };
        let rejected = follower.append_as_follower(records.clone(), stale).await;
        assert_matches!(rejected, Err(FollowError::OtherRole { .. }));
        let mut damaged = records.to_vec();
        *damaged.last_mut().expect("bytes") ^= 1;
        let rejected = follower.append_as_follower(Slice::from_vec(damaged), leader_log).await;
        assert_matches!(rejected, Err(FollowError::Batch(_)));
        assert_eq!(follower.offsets().log_end, Offset(0));
        follower.append_as_follower(records.clone(), leader_log).await.expect("taken");
        let again = follower.append_as_follower(records, leader_log).await;
        let twice = FollowError::Misplaced { found: Offset(0), expected: Offset(4) };
        assert_eq!(again.expect_err("twice").to_string(), twice.to_string());

        // The former leader has records that diverge from the new leader's.
        produce(&leader, batch(2, 1, 100)).await;
        let (older, _) = fetch(&leader, 4).await;
        follower.become_leader(alone(4)).expect("a new epoch");
        produce(&follower, batch(3, 1, 100)).await;
        follower.truncate_to(LeaderEpoch(4), Offset(4)).await.expect_err("it leads");
        follower.become_follower(FollowerSpec { epoch: LeaderEpoch(5) });
        let mut moved = older.to_vec();
        moved[..8].copy_from_slice(&5_i64.to_be_bytes());
        let leader_log = LeaderLog { epoch: LeaderEpoch(5), ..leader_log };
        let rejected = follower.append_as_follower(Slice::from_vec(moved), leader_log).await;
        assert_matches!(rejected, Err(FollowError::OldEpoch { .. }));
    });
}

#[test]
fn a_truncation_also_gives_up_epochs_without_records() {
    sim::run(3, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 5).await;
        produce(&partition, batch(0, 10, 100)).await;
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(7) });
        // Simulate a Kafka broker that led in epoch 6 without appending a record.
        partition.log.start_epoch(6, 10);
        let (epoch, end) = (LeaderEpoch(5), Offset(10));
        let response = EpochEnd { epoch, end };
        assert_ne!(partition.epoch_end(LeaderEpoch(6)), None);
        let log_end = partition.truncate_by_epoch(LeaderEpoch(7), response).await.expect("cut");
        assert_eq!(log_end, Offset(10));
        assert_eq!(partition.epoch_end(LeaderEpoch(6)), None, "the leader never heard of it");
        assert_eq!(partition.epoch_end(epoch), Some(response));
    });
}

#[test]
fn a_log_is_cut_where_it_leaves_the_leaders() {
    sim::run(4, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 1).await;
        for epoch in 1..=4 {
            if epoch > 1 {
                partition.become_leader(alone(epoch)).expect("a new epoch");
            }
            produce(&partition, batch(0, 10, 100)).await;
        }
        let follow = |epoch| partition.become_follower(FollowerSpec { epoch: LeaderEpoch(epoch) });
        let diverging = |epoch, end| EpochEnd { epoch: LeaderEpoch(epoch), end: Offset(end) };
        follow(9);
        let cut = async |response| {
            partition.truncate_by_epoch(LeaderEpoch(9), response).await.expect("cut").0
        };
        // The leader's epoch 3 is longer than ours, and it has no epoch 4.
        assert_eq!(cut(diverging(3, 35)).await, 30);
        // The leader's epoch 2 is shorter; a batch that spans the boundary is removed whole.
        assert_eq!(cut(diverging(2, 15)).await, 10);
        assert_eq!(partition.last_epoch(), Some(LeaderEpoch(1)));
        assert_eq!(partition.offsets().high_watermark, Offset(10));
    });
}

#[test]
fn an_epoch_begins_behind_what_was_under_way() {
    sim::run(5, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 3).await;
        for tag in 0..4 {
            produce(&leader, batch(tag, 1, 9_000)).await;
        }
        let config = TopicConfig { segment_bytes: 20_000, ..TopicConfig::default() };
        let follower = follower(&kit, 1, 3, config).await;
        copy(&leader, &follower).await;
        for tag in 4..8 {
            produce(&leader, batch(tag, 1, 9_000)).await;
        }
        let (records, leader_log) = fetch(&leader, 4).await;
        let mut append = Box::pin(follower.append_as_follower(records, leader_log));
        assert!(append.as_mut().now_or_never().is_none(), "it waits for a new segment");
        let before = follower.offsets().log_end;
        follower.become_leader(alone(4)).expect("a new epoch");
        assert!(!follower.is_settled() && !follower.is_leader());
        let next = follower.append_as_leader(batch(9, 1, 1), AppendOptions::default());
        let (replicated, appended) = join(append, next).await;
        assert_matches!(replicated, Err(FollowError::OtherRole { .. }));
        assert_eq!(appended.expect("whoever comes next finds the new leader").first, before);
        assert!(follower.is_leader());
        assert_eq!(epochs(&follower), [(3, 0), (4, before.0)]);
        produce(&follower, batch(10, 1, 1)).await;
    });
}

#[test]
fn a_leaders_append_that_waited_is_not_made_under_the_next_role() {
    sim::run(6, async |rt| {
        let kit = Kit::start(&rt).await;
        let config = TopicConfig { segment_bytes: 20_000, ..TopicConfig::default() };
        let partition = kit.lead(config, 3).await;
        produce(&partition, batch(0, 1, 15_000)).await;
        let options = AppendOptions::default();
        let mut append = Box::pin(partition.append_as_leader(batch(1, 1, 15_000), options));
        assert!(append.as_mut().now_or_never().is_none(), "it waits for a new segment");
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(4) });
        let (appended, ()) = join(append, partition.settled()).await;
        assert_matches!(appended, Err(AppendError::NotLeader));
        assert_eq!(partition.offsets().log_end, Offset(1));
    });
}

#[test]
fn a_leader_elected_during_a_truncation_acknowledges_nothing_of_what_goes() {
    sim::run(7, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.open(TopicConfig::default()).await.expect("opens");
        let acks = AckLimit { high_watermark: Offset(4), shortage: None };
        partition
            .become_leader(LeaderSpec { epoch: LeaderEpoch(1), acks, mirror: None })
            .expect("a new epoch");
        let options = AppendOptions { acks: Acks::Leader, ..AppendOptions::default() };
        for tag in 0..10 {
            partition.append_as_leader(batch(tag, 1, 100), options).await.expect("appended");
        }
        // After one second the log becomes idle, and its own work takes the lock that is awaited below.
        rt.sleep(Duration::from_secs(2)).await;
        assert_eq!(partition.offsets().high_watermark, Offset(4));
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(2) });
        let mut truncation = Box::pin(partition.truncate_to(LeaderEpoch(2), Offset(5)));
        assert!(truncation.as_mut().now_or_never().is_none(), "it waits for the disk");
        while partition.log.append_lock.try_lock().is_some() {
            rt.yield_now().await;
        }
        // The truncation completes even though its caller is dropped.
        drop(truncation);
        partition.become_leader(alone(3)).expect("a new epoch");
        assert_eq!(partition.offsets().high_watermark, Offset(4));
        partition.settled().await;
        assert_eq!(partition.failure(), None);
        assert_eq!(partition.offsets().high_watermark, Offset(5));
        assert_eq!(epochs(&partition), [(1, 0), (3, 5)]);
        assert_eq!(produce(&partition, batch(20, 1, 1)).await.first, Offset(5));
    });
}

#[test]
fn a_producer_goes_on_with_the_next_leader() {
    sim::run(8, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 0).await;
        let of = |sequence| batch_at(sequence as u64, 1, 10, 1_000, Some((7, 0, sequence)));
        for sequence in 0..3 {
            produce(&leader, of(sequence)).await;
        }
        let follower = follower(&kit, 1, 0, TopicConfig::default()).await;
        copy(&leader, &follower).await;
        follower.become_leader(alone(1)).expect("a new epoch");
        let again = produce(&follower, of(2)).await;
        assert!(again.duplicate && again.first == Offset(2), "{again:?}");
        let early = follower.append_as_leader(of(4), AppendOptions::default()).await;
        assert_matches!(early, Err(AppendError::Producer(_)));
        assert_eq!(produce(&follower, of(3)).await.first, Offset(3));
    });
}

#[test]
fn a_follower_starts_where_its_leader_does_also_after_a_crash() {
    let (world, node) = world(9);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 0).await;
        for tag in 0..10 {
            produce(&leader, batch(tag, 1, 100)).await;
        }
        leader.delete_records(Offset(6)).await.expect("deleted");
        let follower = follower(&kit, 1, 0, TopicConfig::default()).await;
        follower.restart_at(LeaderEpoch(0), Offset(5)).await.expect("anew");
        let (records, leader_log) = fetch(&leader, 6).await;
        follower.append_as_follower(records, leader_log).await.expect("behind a gap");
        while follower.offsets().log_start < Offset(6) {
            rt.sleep(Duration::from_millis(1)).await;
        }
    });
    crash(&world, node, Crash::PowerLoss);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let follower = follower(&kit, 1, 1, TopicConfig::default()).await;
        assert_eq!(follower.offsets().log_start, Offset(6));
        assert_eq!(follower.offsets().log_end, Offset(10));
    });
}

#[test]
fn a_follower_with_a_full_disk_deletes_what_its_leader_has_deleted() {
    for (is_tiered, start) in [(false, 4), (true, 4), (false, 9), (true, 9)] {
        let (world, node) = world(9);
        let world = Rc::new(world);
        let disk = Rc::clone(&world);
        on(&world, node, async move |rt| {
            let kit = Kit::start(&rt).await;
            let config = TopicConfig {
                segment_bytes: 10_000,
                retention_ms: None,
                remote_storage_enable: is_tiered,
                ..TopicConfig::default()
            };
            let leader = kit.lead(TopicConfig::default(), 0).await;
            let follower = follower(&kit, 1, 0, config).await;
            for tag in 0..10 {
                produce(&leader, batch(tag, 1, 4_000)).await;
                if tag == 5 {
                    assert_catches_up(&rt, &leader, &follower).await;
                }
            }
            leader.delete_records(Offset(start)).await.expect("deleted");
            disk.set_disk(node, std::path::Path::new(ROOT), |disk| disk.total_bytes = 0);
            let followed = if start <= 6 {
                let (records, leader_log) = fetch(&leader, 6).await;
                follower.append_as_follower(records, leader_log).await
            } else {
                follower.fit_range(LeaderEpoch(0), Offset(start)..Offset(10)).await
            };
            assert!(followed.as_ref().is_err_and(FollowError::lacks_room), "{followed:?}");
            rt.sleep(Duration::from_millis(100)).await;
            follower.housekeep(rt.wall_ms()).await.expect("kept");
            assert_eq!(follower.offsets().log_start, Offset(start.min(6)));
            for base in [0, 2, 4].into_iter().filter(|base| *base <= 2 || start == 4) {
                let file = std::path::Path::new(ROOT).join(format!("t-1/{base:020}.log"));
                assert_eq!(
                    rt.exists(&file).await.ok(),
                    Some(base == 4),
                    "{is_tiered} {start} {base}"
                );
            }
        });
    }
}

#[test]
fn a_last_batch_after_a_compacted_gap_survives_a_crash_of_the_follower() {
    let compacted = || {
        let mut config = TopicConfig::default();
        config.cleanup_policy.compact = true;
        config
    };
    let (world, node) = world(9);
    on(&world, node, async move |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 0).await;
        for tag in 0..4 {
            produce(&leader, batch(tag, 1, 100)).await;
        }
        let ((all, says), (last, _)) = (fetch(&leader, 0).await, fetch(&leader, 3).await);
        let without_2 = Slice::from_vec([&all[..2 * last.len()], &last[..]].concat());
        let follower = follower(&kit, 1, 0, compacted()).await;
        follower.append_as_follower(without_2, says).await.expect("behind a gap");
        while follower.durable_end() < Offset(4) {
            follower.durable_past(follower.durable_end()).await;
        }
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async move |rt| {
        let follower = follower(&Kit::start(&rt).await, 1, 1, compacted()).await;
        assert_eq!(follower.offsets().log_end, Offset(4));
    });
}

#[test]
fn a_follower_begins_inside_a_batch_where_its_leader_does() {
    sim::run(13, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 3).await;
        produce(&leader, batch(0, 5, 100)).await;
        produce(&leader, batch(1, 1, 100)).await;
        leader.delete_records(Offset(3)).await.expect("deleted");
        let follower = follower(&kit, 1, 3, TopicConfig::default()).await;
        let (start, end) = (leader.offsets().log_start, leader.offsets().log_end);
        let placed = follower.fit_range(LeaderEpoch(3), start..end).await;
        assert_eq!(placed.expect("followed"), Offset(3));
        assert_catches_up(&rt, &leader, &follower).await;
    });
}

/// The follower's records are from a deposed leader, and the new leader has deleted its records at
/// those offsets.
#[test]
fn a_follower_that_was_cut_to_inside_a_batch_takes_the_whole_of_it() {
    sim::run(14, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 3).await;
        produce(&leader, batch(0, 5, 100)).await;
        leader.delete_records(Offset(3)).await.expect("deleted");
        let spec = PartitionSpec { partition: PartitionId(1), ..kit.spec(TopicConfig::default()) };
        let follower = Partition::open(&kit.cx, spec).await.expect("opens");
        follower.become_leader(alone(2)).expect("a new epoch");
        produce(&follower, batch(7, 3, 50)).await;
        follower.become_follower(FollowerSpec { epoch: LeaderEpoch(3) });
        assert_catches_up(&rt, &leader, &follower).await;
    });
}

/// The producer resends to the new leader what the old one had not acknowledged, so the same bytes end up at
/// the same offset.
#[test]
fn a_checkpoint_from_before_a_truncation_is_not_believed() {
    let (world, node) = world(15);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let follower = follower(&kit, 0, 0, TopicConfig::default()).await;
        for epoch in [0, 5] {
            let number = PartitionId(epoch + 1);
            let spec = PartitionSpec { partition: number, ..kit.spec(TopicConfig::default()) };
            let leader = Partition::open(&kit.cx, spec).await.expect("opens");
            leader.become_leader(alone(epoch)).expect("a new epoch");
            produce(&leader, batch(7, 1, 50)).await;
            follower.become_follower(FollowerSpec { epoch: LeaderEpoch(epoch) });
            follower.truncate_to(LeaderEpoch(epoch), Offset(0)).await.expect("cut");
            let end = copy(&leader, &follower).await;
            while follower.durable_end() < end {
                follower.durable_past(follower.durable_end()).await;
            }
            if epoch == 0 {
                kit.dir.checkpoint().await.expect("written");
            }
        }
        assert_eq!(epochs(&follower), [(5, 0)]);
    });
    world.crash(node, Crash::PowerLoss);
    world.restart(node);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let again = kit.open(TopicConfig::default()).await.expect("opens");
        assert_eq!(epochs(&again), [(5, 0)]);
    });
}

/// An entry for an empty segment names no batch that could show the truncation.
#[test]
fn a_checkpoint_of_another_history_that_rolled_at_the_same_offset_is_not_believed() {
    let (world, node) = world(16);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 2).await;
        for tag in 0..2 {
            produce(&partition, batch(tag, 1, 50)).await;
        }
        partition.log.roll().await.expect("rolls");
        kit.dir.checkpoint().await.expect("written");
        let path = kit.dir.path().join("odradek-core-0.checkpoint");
        let stale = rt.read_file(&path, 1 << 20).await.expect("readable");
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(3) });
        partition.log.truncate_to(1).await.expect("cut");
        partition.become_leader(alone(4)).expect("a new epoch");
        produce(&partition, batch(2, 1, 50)).await;
        partition.log.roll().await.expect("rolls");
        kit.dir.checkpoint().await.expect("written");
        produce(&partition, batch(3, 1, 50)).await;
        rt.replace_file(&path, &stale).await.expect("written");
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async |rt| {
        let again = Kit::start(&rt).await.open(TopicConfig::default()).await.expect("opens");
        assert_eq!(epochs(&again), [(2, 0), (4, 1)]);
    });
}

#[test]
fn a_log_is_brought_to_where_its_leader_goes_on() {
    sim::run(12, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.open(TopicConfig::default()).await.expect("opens");
        fill(&partition, 0).await;
        let follows = LeaderEpoch(1);
        partition.become_follower(FollowerSpec { epoch: follows });
        let fit = async |start, end| {
            let leader = Offset(start)..Offset(end);
            let end = partition.fit_range(follows, leader).await.expect("followed");
            (partition.offsets().log_start.0, end.0)
        };
        assert_eq!(fit(0, 4).await, (0, 4), "it has more than its leader");
        assert_eq!(fit(2, 9).await, (0, 4), "its leader goes on");
        assert_eq!(fit(7, 9).await, (7, 7), "what comes next is deleted there");
        assert_eq!(fit(1, 3).await, (1, 1), "its leader ends before it begins");
    });
}

/// Appends some batches as the leader of `epoch`.
async fn fill(partition: &Rc<Partition>, epoch: i32) {
    partition.become_leader(alone(epoch)).expect("a new epoch");
    for tag in 0..6 {
        let sequence = i32::try_from(tag).expect("small");
        let records = batch_at(tag, 1, 4_000, 1_000, Some((9, epoch as i16, sequence)));
        produce(partition, records).await;
    }
}

#[test]
fn a_log_begins_anew_at_any_offset() {
    sim::run(10, async |rt| {
        let kit = Kit::start(&rt).await;
        let config = TopicConfig { segment_bytes: 10_000, ..TopicConfig::default() };
        let partition = kit.open(config).await.expect("opens");
        let mut epoch = 0;
        // Restart after the log's end, inside it, at its start, before that, and where it already
        // starts.
        for offset in [100, 103, 103, 40, 40, 0, 6] {
            fill(&partition, epoch).await;
            epoch += 2;
            let follows = LeaderEpoch(epoch - 1);
            partition.become_follower(FollowerSpec { epoch: follows });
            partition.restart_at(follows, Offset(offset)).await.expect("anew");
            let at = Offset(offset);
            let Offsets { log_start, log_end, synced, high_watermark, .. } = partition.offsets();
            assert_eq!([log_start, log_end, synced, high_watermark], [at; 4]);
            assert_eq!((partition.last_epoch(), partition.size_bytes()), (None, 0));
            assert!(partition.producers().is_empty());
            let outside = partition.read(from(offset - 1, 1)).await;
            assert_matches!(outside, Err(ReadError::OutOfRange { .. }));
        }
        fill(&partition, epoch).await;
        assert_eq!(read_all(&partition, 6).await.len(), 6);
    });
}

/// Restarts a log at `offset` and appends there.
async fn restart(rt: Rt, offset: i64) {
    let kit = journaled(&rt).await;
    let config = TopicConfig { segment_bytes: 10_000, ..TopicConfig::default() };
    let partition = kit.open(config).await.expect("opens");
    fill(&partition, 0).await;
    partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
    partition.restart_at(LeaderEpoch(1), Offset(offset)).await.expect("anew");
    fill(&partition, 2).await;
}

#[test]
fn a_crash_leaves_the_log_before_or_after_a_restart_and_no_gap() {
    for offset in [50, 3] {
        let mut seen = [0; 2];
        for step in 0..90 {
            let (world, node) = world(step);
            let rt = world.rt(node, crate::ids::CoreId(0));
            rt.spawn("restart", restart(rt.clone(), offset)).detach();
            drop(rt);
            world.run_for(Duration::from_micros(2_000 + step * 300));
            crash(&world, node, if step % 2 == 0 { Crash::PowerLoss } else { Crash::Kill });
            let after = on(&world, node, async move |rt| {
                let kit = journaled(&rt).await;
                let config = TopicConfig { segment_bytes: 10_000, ..TopicConfig::default() };
                let partition = kit.open(config).await.expect("opens");
                let offsets = partition.offsets();
                partition.become_leader(alone(9)).expect("a new epoch");
                let found = read_all(&partition, offsets.log_start.0).await;
                // The remaining records begin at the log start offset.
                let first = found.first().map_or(offsets.log_end.0, |(first, ..)| *first);
                assert_eq!(first, offsets.log_start.0, "{offsets:?}");
                for [one, next] in found.array_windows() {
                    assert_eq!(next.0, one.1 + 1, "{found:?}");
                }
                produce(&partition, batch(1, 1, 10)).await;
                offsets.log_start.0 > 0
            });
            seen[usize::from(after)] += 1;
        }
        assert!(seen[0] > 3 && seen[1] > 3, "offset {offset}: {seen:?}");
    }
}

#[test]
#[should_panic(expected = "its positions are out of order")]
fn positions_out_of_order_are_noticed() {
    sim::run(11, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 0).await;
        produce(&partition, batch(0, 1, 10)).await;
        partition.log.high_watermark.set(2);
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
    });
}

#[test]
fn records_that_were_fetched_before_a_restart_of_the_log_leave_no_gap() {
    let (world, node) = world(71);
    on(&world, node, async |rt| {
        let kit = Kit::start(&rt).await;
        let leader = kit.lead(TopicConfig::default(), 1).await;
        let replica = follower(&kit, 1, 1, TopicConfig::default()).await;
        produce(&leader, batch(0, 1, 100)).await;
        copy(&leader, &replica).await;
        produce(&leader, batch(1, 1, 100)).await;
        let (records, leader_log) = fetch(&leader, 1).await;
        let appends = replica.log.append_lock.lock().await;
        let mut append = Box::pin(replica.append_as_follower(records, leader_log));
        assert!(append.as_mut().now_or_never().is_none());
        replica.log.truncate_to(0).await.expect("truncated");
        drop(appends);
        assert_eq!(append.await.expect("ignored"), Offset(0));
        assert_catches_up(&rt, &leader, &replica).await;
    });
}

#[test]
fn a_read_continues_at_its_offset_after_a_truncation_has_moved_it() {
    sim::run(8, async |rt| {
        let kit = Kit::start(&rt).await;
        let partition = kit.lead(TopicConfig::default(), 1).await;
        for offset in 0..3 {
            produce(&partition, batch(1, 1, 100)).await;
            assert_eq!(read_all(&partition, offset).await, [(offset, offset, 1)]);
        }
        partition.become_follower(FollowerSpec { epoch: LeaderEpoch(2) });
        let end = EpochEnd { epoch: LeaderEpoch(1), end: Offset(1) };
        partition.truncate_by_epoch(LeaderEpoch(2), end).await.expect("cut");
        partition.become_leader(alone(3)).expect("a new epoch");
        produce(&partition, batch(2, 2, 500)).await;
        let last = batch(3, 1, 100);
        let bytes = last.len();
        produce(&partition, last).await;
        let available = partition.available(Offset(3), ReadBound::HighWatermark);
        assert_eq!(available.expect("in range"), bytes);
        assert_eq!(read_all(&partition, 3).await, [(3, 3, 3)]);
        assert_eq!(read_all(&partition, 2).await, [(1, 2, 2), (3, 3, 3)]);
    });
}
