//! The top layer of a core's state: what the request handlers keep, and every layer below that they
//! use. The code calls such a layer a "floor".

use std::cell::RefCell;
use std::ops::Deref;
use std::rc::Rc;

use super::describe_facts::denials::Denials;
use super::describe_facts::meter::Meter;
use super::fetch::session::cache::Sessions;
use super::fetch::watch::owner::Watches;
use crate::broker::BrokerCore;
use crate::conn::ConnCore;
use crate::controller::ControllerCore;
use crate::coordinator::CoordinatorCore;
use crate::core::{Core, Floor};
use crate::peer::PeerCore;
use crate::quorum::QuorumCore;
use crate::share::ShareCore;
use crate::tier::TierCore;

/// The state of one core with all its layers: connections, peers, quorum, controller, broker, coordinators.
pub(crate) struct ApiCore {
    base: Rc<Core>,
    pub(crate) conns: Rc<ConnCore>,
    pub(crate) peers: Rc<PeerCore>,
    pub(crate) quorum: Rc<QuorumCore>,
    pub(crate) controller: Rc<ControllerCore>,
    pub(crate) broker: Rc<BrokerCore>,
    pub(crate) coordinator: Rc<CoordinatorCore>,
    pub(crate) share: Rc<ShareCore>,
    pub(crate) tier: Rc<TierCore>,
    /// The fetch sessions that this core holds.
    pub(crate) sessions: RefCell<Sessions>,
    /// The watches that connections keep on this core's partitions.
    pub(crate) fetch_watches: Watches,
    /// The samples from which DescribeFacts gives rates.
    pub(crate) meter: Meter,
    pub(crate) denials: Denials,
}

impl ApiCore {
    /// Builds every layer of the core's state on top of `base`.
    pub(crate) fn new(base: Rc<Core>) -> Rc<Self> {
        let conns = ConnCore::new(&base);
        let peers = PeerCore::new(&base);
        let quorum = QuorumCore::new(&peers);
        let controller = ControllerCore::new(&quorum);
        let broker = BrokerCore::new(&peers, &controller);
        let coordinator = CoordinatorCore::new(&broker);
        let share = ShareCore::new(&broker, &coordinator);
        let slots = base.node.config.max_incremental_fetch_session_cache_slots as usize;
        let sessions = RefCell::new(Sessions::new(base.id(), base.cores(), slots));
        Rc::new(Self {
            meter: Meter::new(base.rt.now()),
            denials: Denials::default(),
            tier: TierCore::new(&broker),
            base,
            conns,
            peers,
            quorum,
            controller,
            broker,
            coordinator,
            share,
            sessions,
            fetch_watches: Watches::default(),
        })
    }
}

impl Deref for ApiCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}

impl Floor for ApiCore {}

/// A layer of a core's state that serves calls from other cores. The type of a call selects the
/// layer at compile time.
pub(crate) trait ServingFloor: Floor {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self>;
}

impl ServingFloor for QuorumCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.quorum
    }
}

impl ServingFloor for ControllerCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.controller
    }
}

impl ServingFloor for BrokerCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.broker
    }
}

impl ServingFloor for CoordinatorCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.coordinator
    }
}

impl ServingFloor for ShareCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.share
    }
}

impl ServingFloor for TierCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.tier
    }
}

impl ServingFloor for ApiCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        core
    }
}
