//! Brokers that have just stopped serving: Metadata names them for some seconds more to clients that may know
//! them.
//!
//! librdkafka drops a broker that an answer leaves out while it still moves the broker's partitions to the
//! new leaders that the same answer names. A partition that loses this race is not written to for a second.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use engine::ids::BrokerId;
use engine::rt::Instant;
use replication::image::{Broker, Image};

/// Which brokers, and since when.
#[derive(Default)]
pub(crate) struct Departed(RefCell<BTreeMap<BrokerId, Instant>>);

impl Departed {
    /// Notes who serves no more by the new metadata.
    pub(super) fn published(&self, now: Instant, before: &Image, after: &Image) {
        let is_fenced = |id| after.brokers().get(id).is_some_and(|broker| broker.fenced);
        let mut since = self.0.borrow_mut();
        since.retain(|id, at| now.since(*at) < NAMED_FOR && is_fenced(*id));
        let left = before.brokers().unfenced().filter(|broker| is_fenced(broker.id));
        since.extend(left.map(|broker| (broker.id, now)));
    }

    /// Whether Metadata names this broker to a client that has `connected` then.
    pub(crate) fn names(&self, now: Instant, connected: Instant, broker: &Broker) -> bool {
        let left = self.0.borrow().get(&broker.id).copied();
        !broker.fenced || left.is_some_and(|at| connected < at && now.since(at) < NAMED_FOR)
    }
}

/// Clients have other leaders within a fraction of this.
const NAMED_FOR: Duration = Duration::from_secs(5);
