//! Tests of a join: a follower empties its log and restarts it at the offset after a remote segment.

use std::assert_matches;

use lean::SortedSet;

use super::*;
use crate::error::FollowError;
use crate::log::RemoteStart;
use crate::partition::tests::shortage::full_from;

/// The start behind a remote segment that ends at 8, in a log that starts at 1.
fn remote_start() -> RemoteStart {
    let (source, node) = world(4);
    let start = on(&source, node, async |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        announce(&partition, &THREE).await;
        let Ok(NextUpload::Segment(segment)) = partition.next_upload().await else {
            panic!("none")
        };
        let files = segment.files().await.expect("readable");
        RemoteStart::new(Offset(1), Offset(8), &files.leader_epochs, &files.producer_snapshot)
    });
    start.expect("sound")
}

/// A follower in leader epoch 1.
async fn follower_with(rt: &Rt, records: u64) -> Rc<Partition> {
    let partition = Kit::start(rt).await.lead(tiered(), 0).await;
    for tag in 0..records {
        produce(&partition, batch(tag, 1, 4_000)).await;
    }
    partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) });
    partition.settled().await;
    partition
}

/// Whether a start finds the whole new log. Otherwise it must find the old one, which ends at 3.
fn has_joined(world: &World, node: NodeId) -> bool {
    on(world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(tiered(), 2).await;
        let (log_start, local_start) = starts(&partition);
        if local_start < 8 {
            assert_eq!(read_all(&partition, log_start).await.len() as i64, 3 - log_start);
            return false;
        }
        assert_eq!((log_start, local_start, partition.offsets().log_end), (1, 8, Offset(8)));
        assert_eq!(partition.catalog(|_, history, _| history[0]), (0, 1));
        let retry = produce(&partition, batch_at(7, 1, 4_000, 7, Some((7, 0, 7)))).await;
        assert_eq!((retry.duplicate, retry.first), (true, Offset(7)), "it knows the producer");
        true
    })
}

#[test]
fn a_crash_during_a_join_leaves_the_old_log_or_the_whole_new_one() {
    let (start, mut outcomes) = (remote_start(), SortedSet::new());
    for moment in moments() {
        let ((world, node), start) = (world(moment.0), start.clone());
        crash_within((&world, node), moment, async |rt, begin| {
            let partition = follower_with(&rt, 3).await;
            begin.send(()).expect("the test waits");
            partition.start_from_remote(LeaderEpoch(1), start).await.expect("joined");
        });
        outcomes.insert(has_joined(&world, node));
    }
    assert_eq!(outcomes.len(), 2, "both outcomes occur");
}

#[test]
fn a_disk_that_fills_during_a_join_leaves_a_log_that_can_join_later() {
    let (start, mut outcomes) = (remote_start(), SortedSet::new());
    for (micros, _) in moments() {
        for is_retried in [false, true] {
            let ((world, node), start) = (world(micros), start.clone());
            let world = Rc::new(world);
            let disk = Rc::clone(&world);
            let is_joined = on(&world, node, async move |rt| {
                let partition = follower_with(&rt, 3).await;
                let resize =
                    |bytes| disk.set_disk(node, Path::new(ROOT), |it| it.total_bytes = bytes);
                let fill = async {
                    rt.sleep(Duration::from_micros(micros)).await;
                    resize(0);
                };
                let joining = partition.start_from_remote(LeaderEpoch(1), start.clone());
                let (joined, ()) = futures_util::future::join(joining, fill).await;
                assert!(partition.failure().is_none(), "{joined:?}");
                resize(1 << 40);
                if joined.is_err() && is_retried {
                    partition
                        .start_from_remote(LeaderEpoch(1), start)
                        .await
                        .expect("there is room");
                }
                joined.is_ok()
            });
            crash(&world, node, Crash::PowerLoss);
            assert_eq!(has_joined(&world, node), is_joined || is_retried, "full after {micros} µs");
            outcomes.insert(is_joined);
        }
    }
    assert_eq!(outcomes.len(), 2, "both outcomes occur");
}

#[test]
fn no_call_of_a_join_fails_the_log_for_lack_of_space() {
    let start = remote_start();
    let is_hit = |first: &usize| {
        let ((world, node), start, first) = (world(1), start.clone(), *first);
        let world = Rc::new(world);
        let disk = Rc::clone(&world);
        let is_joined = on(&world, node, async move |rt| {
            let partition = follower_with(&rt, 3).await;
            let joining = partition.start_from_remote(LeaderEpoch(1), start);
            let joined = full_from((&disk, node), first, joining).await;
            assert_eq!(partition.failure(), None, "call {first}");
            joined.map(|joined| joined.is_ok())
        });
        crash(&world, node, Crash::PowerLoss);
        assert_eq!(has_joined(&world, node), is_joined != Some(false), "call {first}");
        is_joined.is_some()
    };
    assert!((0..).take_while(is_hit).count() > 10);
}

#[test]
fn a_join_never_shortens_a_log() {
    let (start, (world, node)) = (remote_start(), world(1));
    on(&world, node, async |rt| {
        let partition = follower_with(&rt, 9).await;
        let joined = partition.start_from_remote(LeaderEpoch(1), start).await;
        assert_matches!(joined, Err(FollowError::Misplaced { .. }));
        assert_eq!((starts(&partition), partition.offsets().log_end), ((0, 0), Offset(9)));
    });
}

#[test]
fn a_join_is_rejected_once_tiering_is_switched_off() {
    let (start, (world, node)) = (remote_start(), world(1));
    on(&world, node, async |rt| {
        let partition = follower_with(&rt, 3).await;
        partition.set_config(&Rc::new(TopicConfig { remote_storage_enable: false, ..tiered() }));
        assert!(partition.start_from_remote(LeaderEpoch(1), start).await.is_err());
        assert_eq!((starts(&partition), partition.offsets().log_end), ((0, 0), Offset(3)));
    });
}

#[test]
fn a_join_is_cancelled_if_its_segment_has_no_room() {
    let (start, (world, node)) = (remote_start(), world(1));
    world.fail_next(
        node,
        &partition_dir().join(format!("{:020}.log", 8)),
        DiskOp::Meta,
        libc::ENOSPC,
    );
    on(&world, node, async |rt| {
        let partition = follower_with(&rt, 3).await;
        let joined = partition.start_from_remote(LeaderEpoch(1), start).await;
        assert!(joined.as_ref().is_err_and(FollowError::lacks_room), "{joined:?}");
    });
    crash(&world, node, Crash::PowerLoss);
    assert!(!has_joined(&world, node));
}

#[test]
fn a_join_that_one_start_has_left_unfinished_is_not_finished_by_the_next() {
    let start = remote_start();
    for moment in moments() {
        let ((world, node), start) = (world(moment.0), start.clone());
        crash_within((&world, node), moment, async |rt, begin| {
            let partition = follower_with(&rt, 3).await;
            begin.send(()).expect("the test waits");
            partition.start_from_remote(LeaderEpoch(1), start).await.expect("joined");
        });
        let end = on(&world, node, async |rt| {
            // Without this file, Apache Kafka may have run here.
            rt.remove_file(&Path::new(ROOT).join("odradek.state")).await.expect("there");
            let partition = Kit::start(&rt).await.lead(tiered(), 2).await;
            produce(&partition, batch(9, 1, 100)).await;
            partition.offsets().log_end
        });
        crash(&world, node, Crash::Kill);
        on(&world, node, async move |rt| {
            let partition = Kit::start(&rt).await.lead(tiered(), 3).await;
            assert_eq!(partition.offsets().log_end, end, "{moment:?}");
        });
    }
}

#[test]
fn a_join_without_room_still_adopts_the_leaders_log_start_offset() {
    let (start, (world, node)) = (remote_start(), world(1));
    let world = Rc::new(world);
    let disk = Rc::clone(&world);
    on(&world, node, async move |rt| {
        let partition = follower_with(&rt, 3).await;
        disk.set_disk(node, Path::new(ROOT), |disk| disk.total_bytes = 0);
        assert!(partition.start_from_remote(LeaderEpoch(1), start).await.is_err());
        rt.sleep(Duration::from_millis(100)).await;
        assert_eq!(
            (partition.offsets().log_start, partition.offsets().log_end),
            (Offset(1), Offset(3))
        );
    });
}
