//! The active controller: decides every change of the metadata. Runs only while this node leads the
//! quorum, on core 0.
//!
//! ```text
//! propose(decide) ─▶ queue ─▶ controller: decide on the image as it will be ─▶ append
//!      ▲                                                                         │ one sync
//!      ├── answer ◀─────────────────────────────────────────────────────────── commit
//!      └── answer ◀── in effect on every core ◀── broker ◀──────────────────────┘
//! ```
//!
//! There is one proposer. It takes what is queued as one round: every decision sees the ones before
//! it, all are appended, one sync commits all. What clients will use at once is answered when it is
//! in effect too, which is the broker's part: a slow data disk delays no commit. Who asks does so by
//! the [`link`].

mod auto_join;
pub(crate) mod check;
mod fast_fencing;
pub(crate) mod link;
mod producer_ids;
mod proposal;
mod registration;
mod remote;
mod requests;
mod state;
pub(crate) mod term;
mod upkeep;
pub(crate) mod voters;

#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use config::Config;
use engine::ids::LeaderEpoch;
use futures_util::lock::Mutex;
use replication::controller::{Controller, ControllerOptions, Decision, Random, Turn};
use replication::features::FeatureError;
use replication::record::MetadataRecord;

use self::fast_fencing::FastFencing;
use self::proposal::Queue;
pub(crate) use self::state::ControllerCore;
use self::term::Terms;
use crate::boot_error::BootError;
use crate::calls::metadata::ProposeError;
use crate::core::deadlines::millis;
use crate::quorum::{MetadataReplica, monotonic};

/// The controller in office.
pub(crate) struct ActiveController {
    core: Rc<ControllerCore>,
    replica: Rc<MetadataReplica>,
    /// The epoch of the quorum in which it took office. It writes in no other.
    epoch: LeaderEpoch,
    /// None while what it proposed last is not known to be in the log, or can't be.
    state: RefCell<Option<Controller>>,
    queue: Queue,
    /// Held while records are decided and written.
    writing: Mutex<()>,
    /// Brokers that may be gone.
    lost: Rc<FastFencing>,
    /// Whether it has left office.
    over: Cell<bool>,
}

impl ActiveController {
    /// Takes office on what is committed, and registers itself. From here on it can be asked.
    pub(crate) async fn become_active(terms: &Terms) -> Result<Rc<Self>, BootError> {
        let Terms { core, replica, bootstrap, lost, .. } = terms;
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
            queue,
            writing: Mutex::default(),
            lost: Rc::clone(lost),
            over: Cell::new(false),
        });
        let core = &active.core;
        let first = active.activate(bootstrap)?;
        active.write(first).await.map_err(not_written)?;
        let request = terms.registration();
        // A cluster from before controllers registered themselves does without.
        let registered =
            active.decide(|controller, _| controller.register_controller(&request).map(drop));
        active
            .write(registered.expect("the controller is in office"))
            .await
            .map_err(not_written)?;
        core.active.begin(&active);
        core.rt.spawn("proposer", proposal::run(Rc::clone(&active), jobs)).detach();
        Ok(active)
    }

    /// Begins with what it does by the clock. Not before this node's own broker has joined, which is
    /// silent while it recovers its logs.
    pub(crate) fn start_timers(self: &Rc<Self>) {
        let rt = &self.core.rt;
        rt.spawn("preferred-elections", upkeep::balance(Rc::clone(self))).detach();
        rt.spawn("unclean-elections", upkeep::elect_leaderless(Rc::clone(self))).detach();
        rt.spawn("metadata-watch", upkeep::watch(Rc::clone(self))).detach();
        rt.spawn("metadata-idle", upkeep::write_no_ops(Rc::clone(self))).detach();
        rt.spawn("delegation-tokens", upkeep::remove_tokens(Rc::clone(self))).detach();
    }

    /// Goes on where the controller before it ended, which was another node's.
    fn take_over(self: &Rc<Self>) {
        if let Some(controller) = &mut *self.state.borrow_mut() {
            let now = monotonic(&self.core);
            controller.keep_own_broker(now);
            if let Some((node, heard)) = self.replica.last_heard() {
                controller.shorten_session(now, node, heard);
            }
        }
        self.start_timers();
        self.probe_all();
    }

    /// Leaves office: nothing is decided any more, and what waits is refused.
    pub(crate) fn resign(&self) {
        *self.state.borrow_mut() = None;
        self.over.set(true);
        self.queue.close();
    }

    /// Whether it takes requests: until it has left office, also while the node stops, as brokers give up
    /// what they lead before they go.
    pub(crate) fn decides(&self) -> bool {
        !self.over.get()
    }

    /// Whether what it does by the clock has to end.
    pub(crate) fn is_over(&self) -> bool {
        self.over.get() || self.core.is_draining()
    }

    /// Looks at what the controller knows, committed or not.
    pub(crate) fn read<T>(&self, look: impl FnOnce(&Controller) -> T) -> Result<T, ProposeError> {
        self.state.borrow().as_ref().map(look).ok_or(ProposeError::NotController)
    }

    /// The controller begins on what is committed; the decision holds its first records.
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
        let (controller, first) = activated?;
        *self.state.borrow_mut() = Some(controller);
        Ok(first)
    }

    /// Lets the controller decide something; none while there is no controller.
    fn decide<T>(
        &self,
        decide: impl FnOnce(&mut Controller, &mut Turn<'_>) -> Decision<T>,
    ) -> Option<Decision<T>> {
        let rt = &self.core.rt;
        let mut bits = || rt.random_u64();
        let mut turn = Turn { now: monotonic(&self.core), random: Random::new(&mut bits) };
        let mut controller = self.state.borrow_mut();
        controller.as_mut().map(|controller| decide(controller, &mut turn))
    }

    /// Commits a decision outside of the proposer's rounds.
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
