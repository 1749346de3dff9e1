//! The state of tiered storage on one core.

use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::BrokerId;
use engine::tier::record::METADATA_TOPIC;
use engine::tier::{Tier, TierJobError};
use net_broker::broker::BrokerCore;
use net_broker::coordinator::CoordinatorCore;
use net_core::calls::Failure;
use net_core::core::log_limit::LogLimit;
use net_core::core::{Core, Layer};
use net_core::peer::PeerResponse;
use wire::msg::describe_facts::KeptFacts;
use wire::schema::Message;

use super::feed::Feeds;
use super::fence::Fence;
use super::job::Jobs;
use super::kept::Kept;
use super::manage::Latest;
use super::presence::Sharing;

/// A core with its work for tiered storage.
pub struct TierCore {
    base: Rc<Core>,
    pub broker: Rc<BrokerCore>,
    pub(super) coordinator: Rc<CoordinatorCore>,
    pub(super) jobs: Jobs,
    /// Only core 0 has any.
    pub(super) feeds: Feeds,
    pub(super) fence: Fence,
    pub(super) sharing: Sharing,
    /// The latest job of `odradek tier`, on core 0.
    pub(super) managed: Latest,
    /// What the sweeper keeps, on core 0.
    pub(super) kept: RefCell<Kept>,
    /// Set to make the core sweep before its interval has ended.
    pub(super) is_sweep_due: Cell<bool>,
    pub(super) log_limit: LogLimit,
}

impl TierCore {
    pub fn new(broker: &Rc<BrokerCore>, coordinator: &Rc<CoordinatorCore>) -> Rc<Self> {
        Rc::new(Self {
            base: Rc::<Core>::clone(broker),
            broker: Rc::clone(broker),
            coordinator: Rc::clone(coordinator),
            jobs: Jobs::default(),
            feeds: Feeds::default(),
            fence: Fence::default(),
            sharing: Sharing::default(),
            managed: Latest::default(),
            kept: RefCell::default(),
            is_sweep_due: Cell::default(),
            log_limit: LogLimit::default(),
        })
    }

    /// The core's store.
    pub fn tier(&self) -> Result<Rc<Tier>, TierJobError> {
        let missing = || "this node has no store; set odradek.tier.url".to_owned();
        self.engine.tier().ok_or_else(|| TierJobError::AwaitOperator(missing()))
    }

    /// The remote segments that this core's sweeper keeps, although their topics are not tiered.
    pub fn kept(&self) -> Vec<KeptFacts> {
        self.kept.borrow().topics().cloned().collect()
    }

    /// The config by which a broker of Kafka would lose the list of remote segments.
    pub fn metadata_expiry(&self) -> Option<String> {
        let image = self.image();
        image.topics().named(METADATA_TOPIC)?;
        let config = image.configs().of_topic(&self.config(), METADATA_TOPIC);
        let expiry = [
            config.retention_ms.map(|it| format!("retention.ms={it}")),
            config.retention_bytes.map(|it| format!("retention.bytes={it}")),
            config.cleanup_policy.compact.then(|| "cleanup.policy=compact".to_owned()),
        ];
        expiry.into_iter().flatten().next().filter(|_| image.tiered_topics().next().is_some())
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
        peers.writes.call(&endpoint, request, REQUEST_TIMEOUT).await.map_err(Failure::network)
    }
}

impl Deref for TierCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}

impl Layer for TierCore {}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
