//! Truncates a follower's log where it diverges from the leader's.
//!
//! A truncation takes tens of disk operations, and `acks=all` producers of the fetcher's other partitions would wait
//! for all of them. So a slow one continues in the background, and a later response collects its outcome. No request
//! has the partition meanwhile.

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::LeaderEpoch;
use engine::partition::{EpochEnd, Partition};
use engine::rt::Rt;
use futures_util::future::{Either, select};
use lean::SortedMap;
use replication::cores::PartitionKey;
use replication::fetcher::{FetchOutcome, Truncations};

use super::apply::{Applied, Failed, failed};
use super::recopy::Follower;

/// The truncations whose outcome no fetcher has yet, at most one for each partition.
#[derive(Default)]
pub(super) struct PendingTruncations(Rc<RefCell<SortedMap<PartitionKey, Pending>>>);

enum Pending {
    /// `is_followed` says whether anybody will collect the outcome.
    Running {
        is_followed: bool,
    },
    Ended(LeaderEpoch, Applied),
}

impl PendingTruncations {
    #[inline]
    pub(super) fn is_running(&self, key: PartitionKey) -> bool {
        matches!(self.0.borrow().get(&key), Some(Pending::Running { .. }))
    }

    /// The outcome that takes the place of a response in `epoch`, if the partition has such a truncation.
    #[inline]
    pub(super) fn outcome(&self, key: PartitionKey, epoch: LeaderEpoch) -> Option<Applied> {
        let mut all = self.0.borrow_mut();
        if let Pending::Running { .. } = all.get(&key)? {
            return Some(Ok(FetchOutcome::Ignored));
        }
        match all.remove(&key) {
            Some(Pending::Ended(began_in, outcome)) if began_in == epoch => Some(outcome),
            _ => None,
        }
    }

    pub(super) fn forget(&self, key: PartitionKey) {
        let mut all = self.0.borrow_mut();
        if let Some(Pending::Running { .. }) = all.remove(&key) {
            all.insert(key, Pending::Running { is_followed: false });
        }
    }
}

/// Truncates this follower's log at the diverging offset that the leader has reported in leader epoch `epoch`.
/// Waits for at most [`WAIT_MAX`].
pub(super) async fn truncate(
    Follower { core, key, .. }: Follower<'_>,
    partition: &Rc<Partition>,
    epoch: LeaderEpoch,
    truncations: Truncations,
    end: EpochEnd,
) -> Applied {
    let pending = &core.followed.truncations;
    // This leader's other fetcher may have begun one while this response was appended.
    if let Some(outcome) = pending.outcome(key, epoch) {
        return outcome;
    }
    truncations
        .check(partition.common_end(end))
        .map_err(|reason| Failed::Other(reason.to_string()))?;
    let (all, partition) = (Rc::clone(&pending.0), Rc::clone(partition));
    all.borrow_mut().insert(key, Pending::Running { is_followed: true });
    let rt = core.rt.clone();
    let task = core.rt.spawn("truncate a follower", async move {
        let outcome = run(&rt, &partition, epoch, end).await;
        let mut all = all.borrow_mut();
        if let Some(Pending::Running { is_followed: true }) = all.remove(&key) {
            all.insert(key, Pending::Ended(epoch, outcome));
        }
    });
    select(task, pin!(core.rt.sleep(WAIT_MAX))).await;
    pending.outcome(key, epoch).unwrap_or(Ok(FetchOutcome::Ignored))
}

async fn run(rt: &Rt, partition: &Rc<Partition>, epoch: LeaderEpoch, end: EpochEnd) -> Applied {
    let from = partition.offsets().log_end;
    let truncating = pin!(partition.truncate_by_epoch(epoch, end));
    let truncated = match select(truncating, pin!(rt.sleep(WARN_AFTER))).await {
        Either::Left((truncated, _)) => truncated,
        Either::Right(((), truncating)) => {
            logging::warn!(
                partition = &*partition.name(),
                "the truncation of this replica has taken {} s so far, and it fetches nothing until that ends; \
                 check whether its disk is slow",
                WARN_AFTER.as_secs()
            );
            truncating.await
        }
    };
    let to = match truncated {
        Ok(to) => to,
        Err(error) => return failed(&error),
    };
    let partition = &*partition.name();
    logging::info!(
        partition,
        "truncated from {from} to {to}, where the log diverges from the leader's"
    );
    Ok(FetchOutcome::Truncated(to))
}

/// How long a fetcher waits for a truncation.
const WAIT_MAX: Duration = Duration::from_millis(250);
/// How long a truncation may take before the log says why the replica falls behind.
const WARN_AFTER: Duration = Duration::from_secs(10);
