//! Waits for `acks=all` appends to commit, on the core that owns the partitions.
//!
//! The partitions of one request mostly commit together, so they are awaited one after another, and
//! only the first needs a wake-up. Once the request is slow, each is watched separately: a
//! partition fails as soon as this broker stops leading it, and one that has committed keeps that
//! result.

use std::iter::once;
use std::time::Duration;

use engine::partition::Appended;
use engine::rt::Instant;
use futures_util::future::{Either, join_all, select};
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::plant::Plant;

use super::Begun;
use crate::api::ApiCore;
use crate::calls::produce::{ProduceRejection, Produced};
use crate::calls::{Failure, Parts};

/// Waits until each append has failed, or is committed in the leader epoch in which it was made.
pub(super) async fn wait(core: &ApiCore, appends: Parts<Begun>, timeout: Duration) -> Produced {
    let now = core.rt.now();
    let deadline = now + timeout;
    let mut timer = core.deadlines.at(deadline.min(now + CHECK_INTERVAL));
    let mut outcomes = Parts::with_capacity(appends.len());
    let mut appends = appends.into_iter();
    while let Some(append) = appends.next() {
        let (appended, partition) = match append {
            Ok(append) => append,
            Err(rejected) => {
                outcomes.push(Err(rejected));
                continue;
            }
        };
        partition.note_clients(now);
        let Either::Left((acked, _)) = select(partition.acked(appended.end()), &mut timer).await
        else {
            let rest = once(Ok((appended, partition))).chain(appends).collect();
            outcomes.extend(Box::pin(watch_all(core, rest, deadline)).await);
            break;
        };
        outcomes.push(acked.map(|()| appended).map_err(|error| Failure::from_error(&error).into()));
    }
    outcomes
}

type Outcome = Result<Appended, ProduceRejection>;

async fn watch_all(core: &ApiCore, appends: Vec<Begun>, deadline: Instant) -> Vec<Outcome> {
    let waits = appends.into_iter().map(|append| watch(core, append, deadline));
    if core.rt.planted(Plant::LateEpoch) {
        let mut outcomes = Vec::new();
        for wait in waits {
            outcomes.push(wait.await);
        }
        return outcomes;
    }
    join_all(waits).await
}

async fn watch(core: &ApiCore, append: Begun, deadline: Instant) -> Outcome {
    let (appended, partition) = append?;
    partition.note_clients(core.rt.now());
    let key = PartitionKey { topic: partition.topic_id(), partition: partition.partition() };
    let mut acked = partition.acked(match core.rt.planted(Plant::LateEpoch) {
        true => partition.log_end_in(partition.leader_epoch()),
        false => appended.end(),
    });
    loop {
        let timer = core.deadlines.at(deadline.min(core.rt.now() + CHECK_INTERVAL));
        if let Either::Left((acked, _)) = select(&mut acked, timer).await {
            return acked.map(|()| appended).map_err(|error| Failure::from_error(&error).into());
        }
        if core.rt.now() >= deadline {
            return Err(Failure::bare(ErrorCode::REQUEST_TIMED_OUT).into());
        }
        if core.broker.isr.is_cut_off(core, key) {
            return Err(Failure::bare(ErrorCode::NOT_LEADER_OR_FOLLOWER).into());
        }
    }
}

/// After this time a request counts as slow. From then on it checks at this interval whether this
/// leader is cut off from the cluster.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
