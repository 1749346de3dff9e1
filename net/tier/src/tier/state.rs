//! The state of tiered storage on one core.

use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use engine::tier::Tier;
use wire::schema::Message;

use super::feed::Feeds;
use super::fence::Fence;
use super::job::Jobs;
use super::manage::Latest;
use crate::broker::BrokerCore;
use crate::calls::Failure;
use crate::core::log_limit::LogLimit;
use crate::core::{Core, Floor};
use crate::peer::PeerResponse;

/// A core with its work for tiered storage.
pub struct TierCore {
    base: Rc<Core>,
    pub broker: Rc<BrokerCore>,
    pub(super) jobs: Jobs,
    /// Only core 0 has any.
    pub(super) feeds: Feeds,
    pub(super) fence: Fence,
    /// The latest job of `odradek tier`, on core 0.
    pub(super) managed: Latest,
    pub(super) log_limit: LogLimit,
}

impl TierCore {
    pub fn new(broker: &Rc<BrokerCore>) -> Rc<Self> {
        Rc::new(Self {
            base: Rc::<Core>::clone(broker),
            broker: Rc::clone(broker),
            jobs: Jobs::default(),
            feeds: Feeds::default(),
            fence: Fence::default(),
            managed: Latest::default(),
            log_limit: LogLimit::default(),
        })
    }

    /// The core's store.
    pub fn tier(&self) -> Result<Rc<Tier>, String> {
        let missing = || "this node has no store; set odradek.tier.url".to_owned();
        self.engine.tier().ok_or_else(missing)
    }

    /// Sends a request to a broker, which may be this one.
    pub(super) async fn send<'q>(
        &self,
        to: BrokerId,
        request: &impl Message<'q>,
    ) -> Result<PeerResponse, Failure> {
        let peers = &self.broker.peers;
        let endpoint =
            peers.broker_endpoint(to).ok_or_else(|| Failure::network("it has no listener"))?;
        peers.brokers.ask(&endpoint, request, REQUEST_TIMEOUT).await.map_err(Failure::network)
    }
}

impl Deref for TierCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}

impl Floor for TierCore {}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
