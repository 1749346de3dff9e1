//! The state of tiered storage on one core.

use std::ops::Deref;
use std::rc::Rc;

use engine::tier::Tier;

use super::feed::Feeds;
use super::fence::Fence;
use super::job::Jobs;
use crate::broker::BrokerCore;
use crate::core::log_limit::LogLimit;
use crate::core::{Core, Floor};

/// A core with its work for tiered storage.
pub(crate) struct TierCore {
    base: Rc<Core>,
    pub(crate) broker: Rc<BrokerCore>,
    pub(super) jobs: Jobs,
    /// Only core 0 has any.
    pub(super) feeds: Feeds,
    pub(super) fence: Fence,
    pub(super) log_limit: LogLimit,
}

impl TierCore {
    pub(crate) fn new(broker: &Rc<BrokerCore>) -> Rc<Self> {
        Rc::new(Self {
            base: Rc::<Core>::clone(broker),
            broker: Rc::clone(broker),
            jobs: Jobs::default(),
            feeds: Feeds::default(),
            fence: Fence::default(),
            log_limit: LogLimit::default(),
        })
    }

    /// The core's store.
    pub(crate) fn tier(&self) -> Result<Rc<Tier>, String> {
        let missing = || "this node has no store; set odradek.tier.url".to_owned();
        self.engine.tier().ok_or_else(missing)
    }
}

impl Deref for TierCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}

impl Floor for TierCore {}
