//! The top layer of a core's state: what the request handlers keep, and every layer below that they use.

use std::cell::RefCell;
use std::ops::Deref;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use net_broker::broker::BrokerCore;
use net_broker::coordinator::CoordinatorCore;
use net_broker::share::ShareCore;
use net_core::calls;
use net_core::conn::ConnCore;
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;
use net_core::core::{Core, Layer};
use net_core::mesh::CallKind;
use net_core::peer::PeerCore;
use net_metadata::controller::ControllerCore;
use net_metadata::quorum::QuorumCore;
use net_mirror::MirrorCore;
use net_tier::TierCore;
use registry_service::Registry;

use super::Cx;
use super::facts::denials::Denials;
use super::facts::meter::Meter;
use super::fetch::rest::owner::RestingPartitions;
use super::fetch::session::cache::Sessions;
use super::fetch::watch::owner::Watches;
use super::schema_ids::Validator;
use super::spare::SpareFutures;

/// The state of one core with all its layers: connections, peers, quorum, controller, broker, coordinators.
pub struct ApiCore {
    base: Rc<Core>,
    pub conns: Rc<ConnCore>,
    pub peers: Rc<PeerCore>,
    pub quorum: Rc<QuorumCore>,
    pub controller: Rc<ControllerCore>,
    pub broker: Rc<BrokerCore>,
    pub coordinator: Rc<CoordinatorCore>,
    pub share: Rc<ShareCore>,
    pub tier: Rc<TierCore>,
    pub mirror: Rc<MirrorCore>,
    pub registry: Registry,
    /// The fetch sessions that this core holds.
    pub sessions: RefCell<Sessions>,
    /// The watches that connections keep on this core's partitions.
    pub fetch_watches: Watches,
    /// This core's partitions that rest in a fetch session.
    pub fetch_rests: RestingPartitions,
    /// The samples from which DescribeFacts gives rates.
    pub meter: Meter,
    pub denials: Denials,
    pub(super) spare_fetches: SpareFutures,
    pub(super) control_plane: ControlPlane,
}

/// The entry points of the crates above this one, which serve what no record passes through.
#[derive(Clone, Copy, Debug)]
pub struct ControlPlane {
    /// Forwards or rejects a request as its row says. `None` means that its handler is to run.
    pub intercept: for<'a> fn(&'a Cx, &'a Frame) -> LocalBoxFuture<'a, Option<Reply>>,
    /// Runs the handler of a request of the control plane.
    pub handle: fn(Cx, Frame) -> LocalBoxFuture<'static, Reply>,
    /// Serves a `control` call from another core.
    pub serve_call: fn(&Rc<ApiCore>, calls::Request) -> (CallKind, ControlCall),
}

type ControlCall = LocalBoxFuture<'static, calls::Reply>;

impl ApiCore {
    /// Builds every layer of the core's state on top of `base`.
    pub fn new(base: Rc<Core>, registry: Registry, control_plane: ControlPlane) -> Rc<Self> {
        base.engine.set_schema_ids(Box::new(Validator::new(base.rt.clone(), registry.clone())));
        let conns = ConnCore::new(&base);
        let peers = PeerCore::new(&base);
        let quorum = QuorumCore::new(&peers);
        let controller = ControllerCore::new(&quorum);
        let broker = BrokerCore::new(&peers, &controller);
        let coordinator = CoordinatorCore::new(&broker);
        let share = ShareCore::new(&broker, &coordinator);
        Rc::new_cyclic(|me| Self {
            sessions: RefCell::new(super::fetch::session::new_cache(&base, me.clone())),
            meter: Meter::new(base.rt.now()),
            denials: Denials::default(),
            tier: TierCore::new(&broker, &coordinator),
            mirror: MirrorCore::new(&broker, &coordinator),
            registry,
            spare_fetches: SpareFutures::default(),
            control_plane,
            base,
            conns,
            peers,
            quorum,
            controller,
            broker,
            coordinator,
            share,
            fetch_watches: Watches::default(),
            fetch_rests: RestingPartitions::default(),
        })
    }
}

impl Deref for ApiCore {
    type Target = Rc<Core>;

    fn deref(&self) -> &Rc<Core> {
        &self.base
    }
}

impl Layer for ApiCore {}

/// A layer of a core's state that serves calls from other cores. The type of a call selects the
/// layer at compile time.
pub trait ServingLayer: Layer {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self>;
}

impl ServingLayer for QuorumCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.quorum
    }
}

impl ServingLayer for ControllerCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.controller
    }
}

impl ServingLayer for BrokerCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.broker
    }
}

impl ServingLayer for CoordinatorCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.coordinator
    }
}

impl ServingLayer for ShareCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.share
    }
}

impl ServingLayer for TierCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.tier
    }
}

impl ServingLayer for MirrorCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        &core.mirror
    }
}

impl ServingLayer for ApiCore {
    fn of(core: &Rc<ApiCore>) -> &Rc<Self> {
        core
    }
}
