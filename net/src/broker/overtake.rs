//! New leaders and ISRs overtake a publication that waits for a disk. Otherwise a failover would wait until a
//! large topic is created or deleted.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, select};
use replication::image::{self, Image};

use super::Broker;
use crate::calls::broker::{Change, Published};

/// An image that is being published.
pub(super) struct Pending<'a> {
    broker: &'a Broker,
    image: Image,
    /// Whether the cores were given leaders that may be newer than `image`.
    is_overtaken: bool,
}

impl<'a> Pending<'a> {
    pub(super) fn new(broker: &'a Broker, image: Image) -> Self {
        Self { broker, image, is_overtaken: false }
    }

    /// Runs `slow`, and gives the cores the newest leaders meanwhile.
    pub(super) async fn during(&mut self, slow: impl Future<Output = ()>) {
        let (broker, mut slow, mut given) = (self.broker, pin!(slow), None);
        while let Either::Right(_) = select(slow.as_mut(), broker.core.rt.sleep(PATIENCE)).await {
            let newest = broker.replica.image();
            if given == Some(newest.provenance()) || broker.displaced().is_some() {
                continue;
            }
            (given, self.is_overtaken) = (Some(newest.provenance()), true);
            // By way of the pending image: a replica that it is about to delete must not rejoin the ISR.
            let image = broker.core.image().with_leaders_of(&self.image.with_leaders_of(&newest));
            let published = Published { image: Arc::new(image), config: broker.core.config() };
            broker.apply(&self.change_to(published)).await;
        }
    }

    /// `change`, without taking back the leaders that have overtaken it.
    pub(super) fn rebased(&self, change: &Arc<Change>) -> Arc<Change> {
        if !self.is_overtaken {
            return Arc::clone(change);
        }
        let image = Arc::new(change.published.image.with_leaders_of(&self.broker.core.image()));
        self.change_to(Published { image, config: change.published.config.clone() })
    }

    fn change_to(&self, published: Published) -> Arc<Change> {
        let delta = image::delta(&self.broker.core.image(), &published.image);
        Arc::new(Change { published, delta, placed: Vec::new(), left: Vec::new() })
    }
}

/// Longer than a healthy disk takes for a few partitions, and small beside a failover.
const PATIENCE: Duration = Duration::from_millis(20);
