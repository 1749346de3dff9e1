//! Follows the metadata log from its leader on another node.
//!
//! ```text
//! Fetch ─▶ the leader, or bootstrap servers in turn until one names it
//!   first our last batches ─▶ [the same history?](super::history)
//!   records ─▶ append ─▶ durable ─▶ what is committed ─▶ image
//!   diverging epoch ─▶ truncate        a snapshot instead ─▶ [`snapshot`](super::fetch_snapshot)
//! ```

mod append;
mod connection;
mod error;
mod fetch;

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::rt::Instant;
use futures_util::future::{Either, pending, select};
use lean::SortedMap;
use net_core::core::Core;
use net_core::core::deadlines::millis;
use net_core::peer::{Channel, Endpoint, Peers};
use replication::backoff::Backoff;
use replication::quorum::{Event, LeaderAndEpoch, State};
use wire::primitives::Uuid;

pub(super) use self::error::{FollowError, defect};
use super::MetadataReplica;
use super::addresses::registered_in;
use super::closed_leader::LeaderCheck;
use super::conflict::Conflicts;
use super::foreign::Foreign;
use super::history::{Dispute, incarnation};
use super::leader_address::LeaderAddresses;
use super::log::MetaLog;
use super::proof::Proof;
use super::replay::ReplayedMetadata;
use crate::boot_error::BootError;
use crate::dirs::Dirs;

/// This node's state as a follower of the metadata log.
#[derive(Default)]
pub(super) struct FollowerState {
    pub(super) addresses: LeaderAddresses,
    /// The error of the last fetch, if it failed.
    pub(super) error: RefCell<Option<FollowError>>,
    /// The newest high watermark that a leader reported; −1 for none.
    pub(super) committed: Cell<i64>,
    /// The controller that responded last, and when.
    pub(super) heard: Cell<Option<(BrokerId, Duration)>>,
    /// When this node last ceased to lead.
    pub(super) led_until: Cell<Option<Duration>>,
    /// The newest epoch whose leader's process is known to have exited.
    gone: Cell<Option<LeaderEpoch>>,
    /// The last candidate that requested a vote without being a voter.
    pub(super) stranger: Cell<Option<BrokerId>>,
    pub(super) foreign: Foreign,
    /// Whether this node is stopping, because its cluster has an active controller with another history.
    pub(super) has_yielded: Cell<bool>,
    /// The leader that has another history, until a fetch succeeds or this node leads.
    pub(super) rejected: Cell<Option<LeaderAndEpoch>>,
    /// The end offset of the last snapshot that was fetched.
    pub(super) snapshot_end: Cell<Option<Offset>>,
    pub(super) dispute: Cell<Option<Dispute>>,
    /// The voters that were found at other addresses than the stored ones: the stored address, and the
    /// present one.
    pub(super) moved: RefCell<SortedMap<BrokerId, (Endpoint, Endpoint)>>,
    /// Whether the fetch task has been started.
    begun: Cell<bool>,
    /// Whether fetching has stopped for good.
    pub(super) ended: Cell<bool>,
    /// This broker's last incarnation id in the log at the start, which the image may not have reached yet.
    pub(super) replayed_incarnation: Option<Uuid>,
    /// The controllers' registered addresses in the log at the start.
    pub(super) replayed_addresses: SortedMap<BrokerId, Vec<Endpoint>>,
    pub(super) proof: Proof,
    pub(super) conflicts: Conflicts,
    pub(super) leader_check: LeaderCheck,
}

impl FollowerState {
    /// The state of a node that has just opened and replayed its log.
    pub(super) async fn open(
        core: &Core,
        dirs: &Dirs,
        log: &MetaLog,
        replayed: &ReplayedMetadata,
    ) -> Result<Self, BootError> {
        let proof = Proof::open(core, dirs, log, replayed).await?;
        let image = replayed.loader.image();
        let replayed_incarnation = incarnation(image, core.node.id);
        let ids = image.controllers().iter().map(|it| it.id);
        let replayed_addresses = ids.map(|id| (id, registered_in(image, core, id))).collect();
        Ok(Self { replayed_incarnation, replayed_addresses, proof, ..Self::default() })
    }
}

impl MetadataReplica {
    /// Starts the task that follows the current leader, unless it is already running.
    pub fn follow_others(self: &Rc<Self>) {
        if self.follower_state.begun.replace(true) {
            return;
        }
        self.follower_state.committed.set(-1);
        self.core.rt.spawn("metadata-follower", run(Rc::clone(self))).detach();
    }

    /// Whether this node has applied everything that the leader last reported as committed, or
    /// leads.
    pub fn is_caught_up(&self) -> bool {
        let committed = self.follower_state.committed.get();
        self.leads.get().is_some() || committed >= 0 && self.applied.get().0 >= committed
    }

    /// Resolves when this node [is caught up](Self::is_caught_up).
    ///
    /// # Errors
    /// If no controller responds within `initial.broker.registration.timeout.ms`, or it belongs to another
    /// cluster. Unless that key is set, a controller waits without a limit, because the other controllers may
    /// need its vote, and so does a node that has joined.
    pub async fn catch_up(self: &Rc<Self>) -> Result<(), BootError> {
        let config = &self.core.node.config;
        let timeout = config.initial_broker_registration_timeout_ms;
        let has_limit = config.origin("initial.broker.registration.timeout.ms").is_some()
            || !config.roles().controller && !config.is_joinable();
        let deadline = self.core.rt.now() + millis(timeout);
        loop {
            let turn = self.progress.turn();
            if self.is_caught_up() {
                return Ok(());
            }
            if self.core.gives_up() {
                return Err(BootError::Stopped);
            }
            let failure = self.follower_state.error.borrow().clone();
            match failure {
                Some(failure @ FollowError::OtherCluster { .. })
                    if !self.outlasts_foreign_controller() =>
                {
                    return Err(BootError::Mismatch(failure.to_string()));
                }
                Some(FollowError::Defect(reason)) => return Err(BootError::Metadata(reason)),
                failure if has_limit && self.core.rt.now() >= deadline => {
                    let last =
                        failure.map_or("still catching up".to_owned(), |last| last.to_string());
                    return Err(BootError::Cluster(format!(
                        "the metadata could not be fetched from a controller within {timeout} \
                         ms: {last}"
                    )));
                }
                _ => {}
            }
            let stopped = pin!(self.core.wait_for(|| self.core.gives_up()));
            let expired = match has_limit {
                true => Either::Left(self.core.rt.sleep_until(deadline)),
                false => Either::Right(pending::<()>()),
            };
            select(pin!(self.progress.since(turn)), select(stopped, expired)).await;
        }
    }
}

/// Fetches until the node stops.
async fn run(replica: Rc<MetadataReplica>) {
    let least = millis(replica.core.node.config.controller_quorum_retry_backoff_ms).max(PAUSE_MIN);
    let mut follower = Follower::new(replica);
    let (mut backoff, mut logged) = (Backoff::new(least, PAUSE_MAX), Vec::new());
    loop {
        follower.replica.others_lead().await;
        let known = follower.replica.quorum.borrow().known();
        let outcome = follower.round().await;
        match &outcome {
            Err(FollowError::Peer(error)) => follower.connection_lost(error).await,
            Err(FollowError::NoLeader { .. }) => follower.not_led().await,
            Err(FollowError::OtherHistory { endpoint, .. }) => {
                follower.replica.reject_leader(endpoint).await
            }
            _ => {}
        }
        let replica = &follower.replica;
        // If this node has yielded, the error would advise emptying the wrong node.
        if replica.follower_state.ended.get() || replica.follower_state.has_yielded.get() {
            return;
        }
        if outcome == Ok(Round::News) {
            // A new leader resigns unless it gets a fetch soon, so try it before addresses that may be outdated.
            follower.doubts &= replica.quorum.borrow().known() == known;
            continue;
        }
        replica.follower_state.error.replace(outcome.as_ref().err().cloned());
        if outcome.is_err() {
            // This is done also for a repeated error: `catch_up` judges it by the known controllers, which may
            // have changed.
            replica.progress.note();
        }
        match outcome {
            Ok(_) => {
                replica.follower_state.rejected.set(None);
                if !std::mem::take(&mut logged).is_empty() {
                    logging::info!("fetching the metadata log works again");
                }
                backoff.reset();
                continue;
            }
            Err(FollowError::Defect(reason)) => {
                logging::error!(
                    "stopping, because this node cannot follow the metadata log any more: {reason}"
                );
                return replica.fail();
            }
            Err(failure) => failure.log(&mut logged),
        }
        // End the backoff early if a new leader is elected.
        let elected = pin!(replica.knows_other(known));
        follower.doubts = match select(elected, replica.core.rt.sleep(backoff.pause())).await {
            Either::Left(_) => false,
            Either::Right(_) => true,
        };
        // Back off further only after trying every controller: the next may be the new leader.
        let has_tried_all =
            follower.fallbacks.is_multiple_of(replica.fallback_addresses().len().max(1));
        if !follower.doubts {
            backoff.reset();
        } else if has_tried_all {
            backoff.grow();
        }
        follower.channel = None;
    }
}

impl MetadataReplica {
    /// Resolves once this node neither leads nor has just resigned, so that it can follow another.
    async fn others_lead(&self) {
        loop {
            let turn = self.progress.turn();
            let leads = matches!(self.quorum.borrow().state(), State::Leader(_) | State::Resigned);
            if !leads || self.follower_state.ended.get() {
                return;
            }
            self.progress.since(turn).await;
        }
    }

    /// The replica id in this node's Fetch requests: -1 while the leader must not count this node towards a
    /// majority.
    pub(super) fn fetches_as(&self) -> i32 {
        let quorum = self.quorum.borrow();
        let is_rejected = self.follower_state.rejected.get() == Some(quorum.known());
        if quorum.may_be_counted() && !is_rejected { self.core.node.id.0 } else { -1 }
    }

    /// Whether this node still follows that leader.
    pub(super) fn follows(&self, leader: BrokerId, epoch: LeaderEpoch) -> bool {
        self.quorum.borrow().known() == LeaderAndEpoch { epoch, leader: Some(leader) }
    }

    /// As [`MetadataReplica::handle_event`], for a caller that already holds the `turn` lock.
    pub(super) async fn handle_event_locked(
        self: &Rc<Self>,
        event: Event,
    ) -> Result<(), FollowError> {
        let effects = self.handle(event);
        self.execute(effects).await.map(drop).map_err(FollowError::Defect)
    }

    /// Resolves when the known epoch or leader differs from `known`.
    async fn knows_other(&self, known: LeaderAndEpoch) {
        loop {
            let turn = self.progress.turn();
            if self.quorum.borrow().known() != known {
                return;
            }
            self.progress.since(turn).await;
        }
    }

    /// Runs `work`, but returns `None` if the known epoch or leader changes first.
    async fn unless_moved<T>(
        &self,
        known: LeaderAndEpoch,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        match select(pin!(work), pin!(self.knows_other(known))).await {
            Either::Left((outcome, _)) => Some(outcome),
            Either::Right(_) => None,
        }
    }
}

/// The outcome of one Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Round {
    /// The leader responded.
    Followed,
    /// A new leader or epoch became known, or the leader has shown this node's history. The next request
    /// goes there.
    News,
}

struct Follower {
    replica: Rc<MetadataReplica>,
    peers: Peers,
    channel: Option<Rc<Channel>>,
    /// When that connection was opened.
    opened: Instant,
    /// The epoch of the leader on this connection, and the offset up to which the two logs have been compared.
    compared: Option<(LeaderEpoch, Offset)>,
    /// How often another controller was tried because the leader was unknown or silent. Selects the next one,
    /// round robin.
    fallbacks: usize,
    /// The known leader did not respond.
    doubts: bool,
}

impl Follower {
    fn new(replica: Rc<MetadataReplica>) -> Self {
        let node = &replica.core.node;
        let client_id = format!("raft-client-{}", node.config.node_id);
        let peers = Peers::new(&replica.core.rt, client_id, &node.outgoing.to_controllers);
        Self {
            replica,
            peers,
            channel: None,
            opened: Instant::ZERO,
            compared: None,
            fallbacks: 0,
            doubts: false,
        }
    }

    async fn report(&self, event: Event) -> Result<(), FollowError> {
        self.replica.handle_event(event).await.map(drop).map_err(FollowError::Defect)
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
