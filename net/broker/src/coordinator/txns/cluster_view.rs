//! What a transaction coordinator knows of the cluster.

use std::fmt;
use std::rc::{Rc, Weak};

use coordinator::txn::{Cluster, Leader};
use engine::ids::PartitionId;
use replication::features::TRANSACTION_VERSION;

use crate::coordinator::CoordinatorCore;
use crate::coordinator::TRANSACTION_STATE;

/// The core's metadata and producer ids.
pub(super) struct ClusterView(Weak<CoordinatorCore>);

impl ClusterView {
    pub(super) fn of(core: &Rc<CoordinatorCore>) -> Self {
        Self(Rc::downgrade(core))
    }
}

impl Cluster for ClusterView {
    fn next_producer_id(&self) -> Option<i64> {
        let core = self.0.upgrade()?;
        let id = core.broker.controller.producer_ids.take();
        if id.is_none() {
            // Request a new block of ids here: aborting a timed-out transaction may need a new producer id,
            // and there is no client request that would fetch the block.
            drop(core.broker.controller.request_producer_ids());
        }
        id
    }

    fn leader(&self, topic: &str, partition: i32) -> Leader {
        let Some(core) = self.0.upgrade() else { return Leader::Unavailable };
        let image = core.image();
        if image.topics().named(TRANSACTION_STATE).is_none() {
            // This core has no metadata yet, so an unknown partition may well exist.
            return Leader::Unavailable;
        }
        let topic = image.topics().named(topic);
        match topic.and_then(|topic| topic.partition(PartitionId(partition))) {
            None => Leader::Deleted,
            Some(known) => known.leader.map_or(Leader::Unavailable, |id| Leader::Broker(id.0)),
        }
    }

    fn transaction_version(&self) -> i16 {
        let level = |core: Rc<CoordinatorCore>| core.image().features().level(TRANSACTION_VERSION);
        self.0.upgrade().map_or(0, level)
    }
}

impl fmt::Debug for ClusterView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Surroundings")
    }
}
