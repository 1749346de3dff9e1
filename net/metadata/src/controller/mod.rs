//! The active controller: decides every change of the metadata. Runs only while this node leads the
//! quorum, on core 0.
//!
//! ```text
//! propose(decide) ─▶ queue ─▶ controller: decide on the uncommitted image ───▶ append
//!      ▲                                                                         │ one sync
//!      ├── response ◀───────────────────────────────────────────────────────── commit
//!      └── response ◀── applied on every core ◀── broker ◀───────────────────────┘
//! ```
//!
//! A single proposer task takes all queued requests as one round: each decision sees the earlier
//! ones, all are appended, and one sync commits them. A change that clients will use at once gets
//! its response only after the broker has applied it; a slow data disk delays that, but not the
//! commit. Callers use the [`link`].

mod admission;
mod auto_join;
mod balance;
mod catch_up;
pub mod check;
mod copied_acls;
pub mod duplicate;
mod fast_fencing;
mod incidents;
mod initial_users;
pub mod link;
pub mod member;
mod missing_topics;
pub mod producer_ids;
mod proposal;
mod registration;
mod remote;
mod requests;
mod seats;
mod slow_disk;
mod state;
mod strays;
pub mod term;
mod upkeep;
pub mod voters;
mod wide;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use config::Config;
use engine::ids::LeaderEpoch;
use futures_util::lock::Mutex;
pub use net_core::calls::metadata::ProposeError;
use net_core::core::deadlines::millis;
use replication::controller::{Controller, ControllerOptions, Decision, OperationContext, Random};
use replication::features::FeatureError;
use replication::quorum::ElectionState;
use replication::record::MetadataRecord;

use self::fast_fencing::FastFencing;
use self::proposal::Queue;
pub use self::state::ControllerCore;
use self::term::ActivationContext;
use crate::boot_error::BootError;
use crate::quorum::{MetadataReplica, monotonic};

/// The active controller.
pub struct ActiveController {
    core: Rc<ControllerCore>,
    pub replica: Rc<MetadataReplica>,
    /// The quorum epoch in which this controller became active. It writes in no other epoch.
    pub epoch: LeaderEpoch,
    /// The controller's state machine; `None` while it is unknown whether its last proposal is in the log, or
    /// after that proposal failed.
    state: RefCell<Option<Controller>>,
    /// How often the state was changed other than by a decision.
    amendments: Cell<u64>,
    queue: Queue,
    /// Held while records are decided and written.
    pub writing: Mutex<()>,
    /// Brokers whose process may have exited.
    lost: Rc<FastFencing>,
    /// Until when no observer fills the place of a voter that an operator is replacing.
    seats_held_until: Cell<Duration>,
    /// Whether this controller has resigned.
    over: Cell<bool>,
}

impl ActiveController {
    /// Activates the controller on the committed metadata, and registers it. It accepts requests
    /// from then on.
    pub async fn become_active(terms: &ActivationContext) -> Result<Rc<Self>, BootError> {
        let ActivationContext { core, replica, bootstrap, lost, .. } = terms;
        let core = Rc::clone(core);
        let epoch =
            replica.leader_epoch().ok_or(ProposeError::NotController).map_err(not_written)?;
        let (queue, jobs) = Queue::new();
        let state = RefCell::default();
        let active = Rc::new(Self {
            core,
            replica: Rc::clone(replica),
            epoch,
            state,
            amendments: Cell::new(0),
            queue,
            writing: Mutex::default(),
            lost: Rc::clone(lost),
            seats_held_until: Cell::default(),
            over: Cell::new(false),
        });
        let core = &active.core;
        let first = active.activate(bootstrap)?;
        active.write(first).await.map_err(not_written)?;
        if let count @ 1.. = ElectionState::recoveries(epoch.0) {
            let noted = active.decide(|controller, _| controller.note_recoveries(count));
            active.write(noted.expect("the controller is active")).await.map_err(not_written)?;
        }
        let request = terms.registration();
        // Ignore a rejection: older metadata versions have no controller registration.
        let registered =
            active.decide(|controller, _| controller.register_controller(&request).map(drop));
        active.write(registered.expect("the controller is active")).await.map_err(not_written)?;
        core.active.begin(&active);
        core.rt.spawn("proposer", proposal::run(Rc::clone(&active), jobs)).detach();
        Ok(active)
    }

    /// Starts the controller's periodic tasks. Call it only after this node's own broker has joined: the
    /// broker sends no heartbeats while it recovers its logs, and would be fenced.
    pub fn start_timers(self: &Rc<Self>) {
        let rt = &self.core.rt;
        rt.spawn("preferred-elections", upkeep::balance(Rc::clone(self))).detach();
        rt.spawn("handovers", upkeep::hand_over(Rc::clone(self))).detach();
        rt.spawn("balancer", balance::run(Rc::clone(self))).detach();
        rt.spawn("unclean-elections", upkeep::elect_leaderless(Rc::clone(self))).detach();
        rt.spawn("metadata-watch", upkeep::watch(Rc::clone(self))).detach();
        rt.spawn("incidents", incidents::log(Rc::clone(self), self.replica.image())).detach();
        rt.spawn("metadata-idle", upkeep::write_no_ops(Rc::clone(self))).detach();
        rt.spawn("delegation-tokens", upkeep::remove_tokens(Rc::clone(self))).detach();
    }

    /// Takes over from the previous active controller, which was on another node.
    fn take_over(self: &Rc<Self>) {
        self.amend(|controller| {
            let now = monotonic(&self.core);
            controller.keep_own_broker(now);
            // The first failover may come before any heartbeat, and should elect brokers that are reached.
            let node = &self.core.node;
            controller.note_reach(node.id, Some(&node.checks.probes.reaches.probed()));
            if let Some((node, last_contact)) = self.replica.last_heard() {
                controller.shorten_session(now, node, last_contact);
            }
        });
        self.start_timers();
        self.probe_all();
    }

    /// Resigns: nothing more is decided, and waiting requests are rejected.
    pub fn resign(&self) {
        *self.state.borrow_mut() = None;
        self.over.set(true);
        self.queue.close();
    }

    /// Whether the controller accepts requests. It does until it resigns, even during shutdown,
    /// because brokers need it for their controlled shutdown.
    pub fn decides(&self) -> bool {
        !self.over.get()
    }

    /// Whether the periodic tasks must stop.
    pub(crate) fn is_over(&self) -> bool {
        self.over.get() || self.core.is_draining()
    }

    /// Reads the controller's state, which includes uncommitted changes.
    pub fn read<T>(&self, inspect: impl FnOnce(&Controller) -> T) -> Result<T, ProposeError> {
        self.state.borrow().as_ref().map(inspect).ok_or(ProposeError::NotController)
    }

    /// Creates the controller's state from the committed metadata. The returned decision holds the first
    /// records that the controller must write.
    fn activate(&self, bootstrap: &[MetadataRecord]) -> Result<Decision<()>, FeatureError> {
        let options = ControllerOptions {
            node: self.core.node.id,
            cluster_id: self.core.node.cluster_id.clone(),
            kraft_version: self.replica.kraft_version(),
            session_timeout: session_timeout(&self.core.node.config),
            config: self.core.node.config.clone(),
        };
        let (now, next) = (monotonic(&self.core), self.replica.end());
        let activated = self
            .replica
            .committed(|loader| Controller::activate(now, options, loader, next, bootstrap));
        let (mut controller, first) = activated?;
        controller.set_voters(self.replica.voter_ids());
        *self.state.borrow_mut() = Some(controller);
        Ok(first)
    }

    /// Runs a decision on the controller's state; `None` while there is no state.
    pub fn decide<T>(
        &self,
        decide: impl FnOnce(&mut Controller, &mut OperationContext<'_>) -> Decision<T>,
    ) -> Option<Decision<T>> {
        let rt = &self.core.rt;
        let mut bits = || rt.random_u64();
        let mut turn =
            OperationContext { now: monotonic(&self.core), random: Random::new(&mut bits) };
        let mut controller = self.state.borrow_mut();
        controller.as_mut().map(|controller| decide(controller, &mut turn))
    }

    /// Commits a decision directly, without going through the proposer task's queue.
    async fn write(&self, decision: Decision<()>) -> Result<(), ProposeError> {
        let proposal = self.replica.append(self.epoch, decision).await?;
        self.replica.commit(proposal).await
    }
}

fn not_written(error: ProposeError) -> BootError {
    BootError::Metadata(error.to_string())
}

/// `broker.session.timeout.ms`.
fn session_timeout(config: &Config) -> Duration {
    millis(config.broker_session_timeout_ms)
}
