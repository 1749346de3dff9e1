//! The logs of this core as the fetcher's state machine sees them.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::Offset;
use engine::log::Drive;
use engine::partition::Partition;
use engine::rt::Instant;
use net_core::core::replica_throttle::{ReplicaThrottle, Side};
use replication::cores::PartitionKey;
use replication::fact::Fact;
use replication::fetcher::{LogState, Logs, SyncId, SyncWait};
use wire::plant::PlantedBug;

use crate::broker::BrokerCore;

/// An open log, compared by identity: a reopened partition counts as a different log.
#[derive(Clone)]
pub(super) struct Log(pub(super) Rc<Partition>);

impl PartialEq for Log {
    fn eq(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

/// The logs and the follower throttle at one moment.
pub(super) struct LogView<'a> {
    core: &'a BrokerCore,
    /// The follower throttle and how long it requires waiting; `None` unless its rate is exceeded.
    throttle: Option<(ReplicaThrottle, Duration)>,
}

impl<'a> LogView<'a> {
    pub(super) fn new(core: &'a BrokerCore, now: Instant) -> Self {
        let throttle = core.replica_throttle(Side::Follower).and_then(|throttle| {
            // Check again soon, in case the throttle is raised or removed.
            let wait = throttle.wait(now).min(Duration::from_secs(1));
            (!wait.is_zero()).then_some((throttle, wait))
        });
        Self { core, throttle }
    }
}

impl Logs<Log> for LogView<'_> {
    fn has_failed(&self, Log(partition): &Log) -> bool {
        partition.failure().is_some()
    }

    fn is_truncating(&self, key: PartitionKey) -> bool {
        self.core.followed.truncations.is_running(key)
    }

    fn throttled_for(&self, key: PartitionKey, Log(partition): &Log) -> Duration {
        match &self.throttle {
            Some((throttle, wait))
                if throttle.names(&partition.config(), key.partition, self.core.node.id) =>
            {
                *wait
            }
            _ => Duration::ZERO,
        }
    }

    fn throttle_cost(&self, key: PartitionKey, Log(partition): &Log, bytes: i32) -> Duration {
        self.core
            .replica_throttle(Side::Follower)
            .filter(|it| it.names(&partition.config(), key.partition, self.core.node.id))
            .map_or(Duration::ZERO, |it| it.cost(f64::from(bytes)))
    }

    fn drive(&self, Log(partition): &Log) -> Arc<Drive> {
        Arc::clone(&partition.log_dir().contents().drive)
    }

    fn state(&self, key: PartitionKey, Log(partition): &Log) -> LogState {
        let (rt, offsets) = (&self.core.rt, partition.offsets());
        rt.report(|| Fact::Synced { partition: key, end: partition.durable_end() });
        let (log_end, last_epoch) = partition.fetch_position();
        let is_unfit = partition.doubts_last_batch() || partition.lacks_successors();
        LogState {
            // An unknown log start keeps the replica out of the ISR, where it could be elected with a wrong batch,
            // or without some keys.
            log_start: if is_unfit { Offset(-1) } else { offsets.log_start },
            log_end,
            synced: match rt.planted(PlantedBug::UnsyncedFetch) {
                true => log_end,
                false => partition.durable_end().min(log_end),
            },
            last_epoch,
            is_settled: partition.is_settled(),
        }
    }

    fn changes(&self) -> u64 {
        self.core.engine.state_changes.get()
    }
}

/// Resolves when the log is synced, or its new role is in effect.
pub(super) async fn await_sync(wait: SyncWait<Log>) -> SyncId {
    let SyncWait { id, log: Log(partition), synced } = wait;
    partition.settled().await;
    if partition.durable_end() < partition.offsets().log_end {
        partition.durable_past(synced).await;
    }
    id
}
