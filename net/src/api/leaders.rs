//! Where to turn to, for a client that knows an old leader (KIP-951): the answer to its request names
//! the partition's leader, with an address, so that it need not ask for metadata first.

use engine::ids::BrokerId;
use replication::image::{Broker, Endpoint, Image, Partition};

use super::Cx;

/// The leaders that one answer names.
pub(super) struct Leaders<'a> {
    image: &'a Image,
    /// The listener that the client came in by.
    listener: &'a str,
    named: Vec<BrokerId>,
    /// This broker, while it may have been replaced without knowing it.
    doubted: Option<BrokerId>,
}

impl<'a> Leaders<'a> {
    pub(super) fn new(image: &'a Image, cx: &'a Cx) -> Self {
        let node = &cx.core.node;
        let doubted = node.has_expired_session().then_some(node.id);
        Self { image, listener: &cx.listener().name, named: Vec::new(), doubted }
    }

    /// The partition's leader, −1 for none, and its epoch.
    pub(super) fn name(&mut self, partition: &Partition) -> (i32, i32) {
        // franz-go follows any hint without asking for metadata, and would come straight back.
        if self.doubted.is_some() && partition.leader == self.doubted {
            return (-1, -1);
        }
        if let Some(leader) = partition.leader
            && !self.named.contains(&leader)
        {
            self.named.push(leader);
        }
        (partition.leader.map_or(-1, |leader| leader.0), partition.leader_epoch.0)
    }

    /// Those that were named, each with its address at the client's listener.
    pub(super) fn endpoints(&self) -> impl Iterator<Item = (&'a Broker, &'a Endpoint)> {
        self.named.iter().filter_map(|id| {
            let broker = self.image.brokers().get(*id)?;
            let endpoint = broker.endpoints.iter().find(|known| *known.name == *self.listener)?;
            Some((&**broker, endpoint))
        })
    }
}
