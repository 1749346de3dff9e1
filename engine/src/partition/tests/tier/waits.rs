//! Each writer of the catalog, the role and the log start offset wakes the tasks that wait for it.

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::*;

/// The result of `wait`, which `change` must end. `FuturesUnordered` polls it again only if it was woken.
async fn woken_by<T>(wait: impl Future<Output = T>, change: impl Future) -> T {
    let mut waiting = FuturesUnordered::from_iter([wait]);
    assert!(waiting.next().now_or_never().is_none(), "it waits");
    change.await;
    waiting.next().now_or_never().flatten().expect("it was woken")
}

#[test]
fn a_wait_for_a_remote_segment_ends_with_an_update_a_new_epoch_or_the_saved_catalog() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        announce(&partition, &[]).await;
        let wait = partition.await_remote_segment(LeaderEpoch(0), 3, &[]);
        let checked = [woken_by(wait, announce(&partition, &THREE)).await.expect("listed").id];
        partition.save_catalog().await;
        let wait = partition.await_remote_segment(LeaderEpoch(0), 3, &checked);
        let follow = async { partition.become_follower(FollowerSpec { epoch: LeaderEpoch(1) }) };
        assert!(woken_by(wait, follow).await.is_none());
    });
    crash(&world, node, Crash::Kill);
    on(&world, node, async |rt| {
        let partition = Kit::start(&rt).await.lead(tiered(), 2).await;
        let wait = partition.await_remote_segment(LeaderEpoch(2), 3, &[]);
        let segment = woken_by(wait, partition.subscribe(Some(METADATA))).await;
        assert_eq!(segment.map(|it| it.start), Some(2));
    });
}

#[test]
fn a_wait_for_the_log_start_offset_ends_with_a_deletion_or_a_restart_of_the_log() {
    let (world, node) = world(1);
    on(&world, node, async |rt| {
        let partition = five_segments(&Kit::start(&rt).await, tiered()).await;
        woken_by(partition.log_start_reaches(Offset(4)), partition.delete_records(Offset(4))).await;
        let (epoch, start) = (LeaderEpoch(1), Offset(20));
        partition.become_follower(FollowerSpec { epoch });
        woken_by(partition.log_start_reaches(start), partition.restart_at(epoch, start)).await;
    });
}
