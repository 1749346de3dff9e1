//! What this broker still has to tell the controller; on core 0. Each holds one entry for a replica at most.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use engine::ids::CoreId;
use replication::cores::PartitionKey;
use replication::image;

use crate::calls::broker::Impairment;

/// The queue of [directory assignments](super::directories), and what the cores have reported.
pub(super) struct Assignments {
    /// Partitions whose assignment may be wrong.
    pub(super) queue: RefCell<BTreeSet<PartitionKey>>,
    pub(super) impaired: RefCell<BTreeMap<PartitionKey, (CoreId, Impairment)>>,
    /// Holds one signal at most: the queue has grown.
    pub(super) grown: (flume::Sender<()>, flume::Receiver<()>),
}

impl Assignments {
    pub(super) fn new() -> Self {
        Self { queue: RefCell::default(), impaired: RefCell::default(), grown: flume::bounded(1) }
    }

    /// Has a partition's assignment checked.
    pub(super) fn push(&self, key: PartitionKey) {
        self.queue.borrow_mut().insert(key);
        let _ = self.grown.0.try_send(());
    }
}

/// This broker's partitions that have other replicas and no leader; on core 0.
#[derive(Default)]
pub(super) struct Leaderless {
    keys: BTreeSet<PartitionKey>,
    /// Where the last heartbeat stopped, if not all fitted.
    pub(super) resume_after: Option<PartitionKey>,
}

impl Leaderless {
    /// Takes in a partition's new state; returns whether it is to be reported.
    pub(super) fn update(&mut self, key: PartitionKey, now: Option<&image::Partition>) -> bool {
        let is_leaderless = now.is_some_and(|it| it.leader.is_none() && it.replicas.len() > 1);
        match is_leaderless {
            true => self.keys.insert(key),
            false => self.keys.remove(&key),
        };
        is_leaderless
    }

    pub(super) fn next_batch(&mut self) -> Vec<PartitionKey> {
        let from = self.resume_after.map_or(Bound::Unbounded, Bound::Excluded);
        let keys = self.keys.range((from, Bound::Unbounded));
        let batch: Vec<_> = keys.take(REPORTS_MAX).copied().collect();
        self.resume_after = batch.last().copied().filter(|_| batch.len() == REPORTS_MAX);
        batch
    }
}

/// Logs in one heartbeat: about 400 KB.
const REPORTS_MAX: usize = 10_000;
