//! Brokers that get no new replicas (KIP-1066).

use config::cordon;
use engine::ids::BrokerId;

use super::{ConfigResource, Image};

impl Image {
    /// Whether all log directories of a broker are cordoned. Kafka waits for the broker to report
    /// that in a heartbeat. A dynamic `*` needs no report, so it holds at once, and for a broker
    /// that is down.
    #[must_use]
    pub fn is_cordoned(&self, id: BrokerId) -> bool {
        let set = self.configs().value(&ConfigResource::broker(id), cordon::KEY);
        set.is_some_and(|dirs| dirs.trim() == cordon::ALL)
            || self.brokers().get(id).is_some_and(|broker| !broker.has_open_directory())
    }
}
