//! Truncates a follower's log where it diverges from the leader's.
//!
//! A truncation takes tens of disk operations, and `acks=all` producers of the fetcher's other partitions would wait
//! for all of them. So a slow one continues in the background, and a later response collects its outcome.

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::LeaderEpoch;
use engine::partition::{EpochEnd, Partition};
use engine::rt::{JoinHandle, TaskPanicked};
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use lean::SortedMap;
use replication::cores::PartitionKey;
use replication::fetcher::{FetchOutcome, Truncations};

use super::apply::{Applied, Failed, failed};
use super::recopy::Follower;

/// The truncations that no fetcher waits for any more, at most one for each followed partition.
#[derive(Default)]
pub(super) struct SlowTruncations(
    RefCell<SortedMap<PartitionKey, (LeaderEpoch, JoinHandle<Applied>)>>,
);

impl SlowTruncations {
    /// The outcome that takes the place of a response in `epoch`, if the partition has such a truncation.
    #[inline]
    pub(super) fn outcome(&self, key: PartitionKey, epoch: LeaderEpoch) -> Option<Applied> {
        let mut running = self.0.borrow_mut();
        let (began_in, task) = running.get_mut(&key)?;
        let Some(joined) = task.now_or_never() else { return Some(unfinished()) };
        let is_current = *began_in == epoch;
        running.remove(&key);
        is_current.then(|| outcome_of(joined))
    }

    pub(super) fn forget(&self, key: PartitionKey) {
        self.0.borrow_mut().remove(&key);
    }
}

/// Truncates the log where it diverges from that of the leader of `epoch`.
pub(super) async fn truncate(
    Follower { core, key, .. }: Follower<'_>,
    partition: &Rc<Partition>,
    epoch: LeaderEpoch,
    truncations: Truncations,
    end: EpochEnd,
) -> Applied {
    truncations
        .check(partition.common_end(end))
        .map_err(|reason| Failed::Other(reason.to_string()))?;
    let (from, partition) = (partition.offsets().log_end, Rc::clone(partition));
    let task = core.rt.spawn("truncate a follower", async move {
        let to = match partition.truncate_by_epoch(epoch, end).await {
            Ok(to) => to,
            Err(error) => return failed(&error),
        };
        let partition = &*partition.name();
        logging::info!(
            partition,
            "truncated from {from} to {to}, where the log diverges from the leader's"
        );
        Ok(FetchOutcome::Truncated(to))
    });
    match select(task, pin!(core.rt.sleep(WAIT_MAX))).await {
        Either::Left((joined, _)) => outcome_of(joined),
        Either::Right(((), task)) => {
            core.followed.slow_truncations.0.borrow_mut().insert(key, (epoch, task));
            unfinished()
        }
    }
}

fn outcome_of(joined: Result<Applied, TaskPanicked>) -> Applied {
    joined.map_err(|error| Failed::Other(error.to_string()))?
}

/// As a failure, this makes the fetcher back off, and ask the leader again even if the partition is idle.
fn unfinished() -> Applied {
    Err(Failed::Other("its truncation has not finished; check this broker's disk".to_owned()))
}

/// How long a fetcher waits for a truncation.
const WAIT_MAX: Duration = Duration::from_millis(250);
