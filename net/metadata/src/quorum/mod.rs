//! This node's replica of the metadata log: the log with its files and snapshots, and the image of
//! the committed records. Every node has one, which either leads the quorum or follows the leader.
//!
//! ```text
//! leader    controller: append ─▶ on disk here, and at a majority of the voters ─▶ committed ─▶ image
//! follower  fetch ─▶ append ─▶ on disk ─▶ below the leader's high watermark ──────────────────▶ image
//!                                                                                               │
//!                             responses to requests ◀─ every core has it ◀─ broker: put into effect
//! ```

mod addresses;
pub mod applied;
mod apply;
mod clock;
mod closed_leader;
mod commit;
pub(crate) mod conflict;
mod contact;
pub(crate) mod damage;
mod facts;
mod failure;
mod fetch_snapshot;
mod files;
mod follow;
mod foreign;
pub(crate) mod format;
mod history;
mod leader_address;
mod log;
mod members;
mod open;
mod progress;
mod proof;
pub mod replay;
mod room;
mod rpc;
pub mod serve;
mod snapshots;
mod state;
mod synced_end;
pub mod uncommitted;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::waiters::Waiters;
use futures_util::future::select;
use futures_util::lock::Mutex;
use net_core::calls::metadata::ProposeError;
use net_core::core::Core;
use net_core::core::deadlines::millis;
use replication::controller::leave::is_removed;
use replication::fact::Fact;
use replication::image::{BatchInfo, Image, Loader};
use replication::quorum::{
    Effect, ElectionState, Event, Quorum, QuorumDescription, QuorumOptions, Response, State,
};
use replication::record::{self, BatchCoordinates, ControlRecord};
use wire::plant::PlantedBug;

use self::applied::EffectWaiters;
pub(crate) use self::applied::Finish;
use self::clock::Clock;
use self::contact::Contact;
pub use self::contact::NO_FIRST_VOTERS;
pub(crate) use self::files::{BlankMark, MetaFiles};
use self::follow::FollowerState;
pub(crate) use self::history::SECOND_HISTORY;
use self::log::MetaLog;
pub(crate) use self::log::quorum_config;
pub(crate) use self::open::classify;
use self::progress::Progress;
pub use self::proof::UnprovenReason;
use self::replay::{CheckedMetadata, RemovedTopics, none_removed};
use self::room::WithoutRoom;
use self::snapshots::Snapshots;
pub use self::state::QuorumCore;
use self::synced_end::SyncedEnd;
pub(crate) use self::synced_end::SyncedEndFile;
pub(crate) use self::uncommitted::Proposal;
use self::uncommitted::{Batch, Uncommitted};
use crate::boot_error::BootError;
use crate::dirs::Dirs;

/// This node's replica of the metadata log; lives on core 0.
pub struct MetadataReplica {
    pub core: Rc<QuorumCore>,
    log: MetaLog,
    quorum: RefCell<Quorum>,
    /// Held from a quorum event until all its effects have been carried out.
    turn: Mutex<()>,
    /// The committed metadata.
    loader: RefCell<Loader>,
    uncommitted: Uncommitted,
    snapshots: RefCell<Snapshots>,
    /// Requests that wait until committed metadata has been applied on every core.
    pub waiting: EffectWaiters,
    progress: Progress,
    /// The offset up to which records have been applied to the image.
    applied: Cell<Offset>,
    /// Topics deleted since startup; `None` once the broker has taken them.
    removed: RefCell<Option<RemovedTopics>>,
    /// The epoch in which this node leads, so that its controller may be active.
    leads: Cell<Option<LeaderEpoch>>,
    /// The last epoch in which this node led, and the end of what it committed then.
    committed_as_leader: Cell<Option<(LeaderEpoch, Offset)>>,
    clock: Clock,
    /// This node's state as a follower.
    follower_state: FollowerState,
    contact: Contact,
    sending: InFlight,
    /// Whether the marker file that keeps this voter from voting is on disk.
    is_marked_blank: Cell<bool>,
    /// Whether an effect of the quorum's state machine has failed; see [`Self::execute`].
    is_broken: Cell<bool>,
    /// Carries the error that stops the node, for example when an essential metadata task has
    /// ended.
    failed: (flume::Sender<BootError>, flume::Receiver<BootError>),
}

/// The requests to other voters that are in flight.
#[derive(Default)]
struct InFlight {
    count: Cell<usize>,
    ended: Waiters,
}

impl MetadataReplica {
    /// Opens and replays the log, and joins the quorum. Also returns the topics that the log
    /// deletes, and the receiver that wakes the publisher.
    pub async fn start(
        core: &Rc<QuorumCore>,
        dirs: &Dirs,
        checked: CheckedMetadata,
    ) -> Result<(Rc<Self>, RemovedTopics, flume::Receiver<()>), BootError> {
        let metadata_dir = dirs.metadata_dir();
        let directory = metadata_dir.meta.directory_id.ok_or_else(|| {
            BootError::Metadata(format!("{} has no directory.id", metadata_dir.path.display()))
        })?;
        let config = quorum_config(
            &core.node.config,
            directory,
            &core.node.listeners,
            &core.node.controller_listeners,
        );
        let (log, mut replayed) = open::open(core, dirs, &config, checked).await?;
        let follower_state = FollowerState::open(core, dirs, &log, &replayed).await?;
        core.authorizer.set_replayed(replayed.loader.image(), replayed.own_log());
        let voters = static_voters(&core.node.config, replayed.end());
        if replayed.quorum.election.is_none() && !voters.is_empty() {
            // Until the log names voters, take them from the configuration.
            replayed.quorum.election = Some(ElectionState {
                epoch: 0,
                leader: None,
                voted: None,
                voters: voters.iter().map(|voter| BrokerId(voter.id)).collect(),
            });
        }
        let now = monotonic(core);
        let (quorum, effects) = Quorum::join(now, config, options(core), replayed.quorum.clone())?;
        let is_alone = quorum.is_only_voter();
        // With other voters, only the snapshot counts as committed until a leader reports a high watermark.
        let (newest, end) = (replayed.snapshot_end, replayed.end());
        let (loader, applied, bytes) = match is_alone {
            true => (replayed.loader, end, replayed.bytes_since),
            false => (replayed.committed, newest, 0),
        };
        let snapshots = Snapshots::new(&core.node.config, now, newest, bytes);
        let (waiting, wanted) = EffectWaiters::new();
        let replica = Rc::new(Self {
            core: Rc::clone(core),
            log,
            quorum: RefCell::new(quorum),
            turn: Mutex::default(),
            loader: RefCell::new(loader),
            uncommitted: Uncommitted::default(),
            snapshots: RefCell::new(snapshots),
            waiting,
            progress: Progress::default(),
            applied: Cell::new(applied),
            removed: RefCell::new(Some(none_removed())),
            leads: Cell::default(),
            committed_as_leader: Cell::default(),
            clock: Clock::default(),
            follower_state,
            contact: Contact::default(),
            sending: InFlight::default(),
            is_marked_blank: Cell::new(replayed.quorum.was_blank || replayed.quorum.loss.is_some()),
            is_broken: Cell::default(),
            failed: flume::bounded(1),
        });
        core.rt.report(|| Fact::SyncedMetadata(end));
        replica.execute(effects).await.map_err(BootError::Metadata)?;
        replica.record_synced().await;
        replica.note_voters();
        replica.start_tasks();
        let removed = if is_alone { replayed.removed } else { none_removed() };
        Ok((replica, removed, wanted))
    }

    fn start_tasks(self: &Rc<Self>) {
        let rt = &self.core.rt;
        rt.spawn("metadata-failure", Rc::clone(self).watch_for_failure()).detach();
        rt.spawn("metadata-contact", Rc::clone(self).watch_contact()).detach();
        rt.spawn("metadata-proof", Rc::clone(self).keep_doubt_stored()).detach();
        rt.spawn("metadata-log", housekeep(Rc::clone(self))).detach();
        rt.spawn("metadata-timers", clock::run(Rc::clone(self))).detach();
    }

    /// The committed image.
    pub fn image(&self) -> Image {
        self.loader.borrow().image().clone()
    }

    /// Passes the committed metadata to a closure.
    pub fn committed<T>(&self, inspect: impl FnOnce(&Loader) -> T) -> T {
        inspect(&self.loader.borrow())
    }

    /// The log end offset.
    pub fn end(&self) -> Offset {
        self.log.end()
    }

    /// Whether the cluster already exists, so that the bootstrap records are no longer needed.
    pub(crate) fn has_history(&self) -> bool {
        self.log.end() > Offset::ZERO || self.quorum.borrow().loss().is_some()
    }

    /// Whether the log has stopped for good.
    pub(crate) fn has_failed(&self) -> bool {
        self.log.has_failed()
    }

    /// `kraft.version` of the quorum.
    pub fn kraft_version(&self) -> i16 {
        self.quorum.borrow().kraft_version()
    }

    /// The quorum as its leader sees it.
    pub fn describe(&self) -> Result<QuorumDescription, ProposeError> {
        let described = self.quorum.borrow().describe(self.core.rt.wall_ms());
        let mut described = described.ok_or(ProposeError::NotController)?;
        // A removed node fetches until it has read of its removal, also if it is started again.
        self.committed(|loader| {
            described.observers.retain(|it| !is_removed(loader.image(), it.id, &[it.directory]));
        });
        Ok(described)
    }

    /// Stops the node because a metadata task has failed, so that the metadata can no longer
    /// change.
    pub fn fail(&self) {
        let why =
            self.log_failure().map_or("; the log says how".to_owned(), |it| format!(": {it}"));
        self.stop_node(BootError::Unclean(format!("the metadata role failed{why}")));
    }

    /// Stops the node with this error.
    pub fn stop_node(&self, why: BootError) {
        // Only the first error is kept.
        drop(self.failed.0.try_send(why));
    }

    /// Resolves after [`Self::stop_node`].
    pub async fn failed(&self) -> BootError {
        self.failed.1.recv_async().await.expect("the sender is in here too")
    }

    /// Resigns as the quorum's leader.
    pub async fn resign(self: &Rc<Self>) {
        if let Err(reason) = self.handle_event(Event::Shutdown).await {
            logging::warn!("could not resign cleanly as the quorum's leader: {reason}");
        }
        // Wait until the other voters are notified, so that one of them starts an election at once.
        let sent = pin!(self.sending.ended.until_true(|| self.sending.count.get() == 0));
        select(sent, self.core.rt.sleep(FAREWELL)).await;
    }

    /// Shares `kraft.version`, and whether this node is the only voter, with all cores.
    fn note_voters(&self) {
        let node = &self.core.node;
        node.kraft_version.store(self.kraft_version(), Ordering::Relaxed);
        node.decides_alone.store(self.is_alone(), Ordering::Relaxed);
        self.log.room.may_wait.set(!self.is_alone());
    }

    /// Whether this node is the quorum's only voter, and so leads from startup on.
    pub fn is_alone(&self) -> bool {
        self.quorum.borrow().is_only_voter()
    }

    /// The epoch in which this node leads the quorum, once it has committed in it.
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.leads.get()
    }

    /// Resolves when this node leads the quorum, and has applied its whole log to the image.
    pub async fn elected(&self) {
        loop {
            let turn = self.progress.turn();
            if self.leads.get().is_some() && self.applied.get() == self.log.end() {
                return;
            }
            self.progress.since(turn).await;
        }
    }

    /// Resolves when this node does not lead in `epoch` any more.
    pub async fn deposed(&self, epoch: LeaderEpoch) {
        loop {
            let turn = self.progress.turn();
            if !self.leads_in(epoch) {
                return;
            }
            self.progress.since(turn).await;
        }
    }

    /// Closes the log.
    pub async fn close(&self) -> Result<(), BootError> {
        self.follower_state.ended.set(true);
        self.progress.note();
        self.log.close().await?;
        // The shutdown writes the last checkpoints only of `log.dirs`. No start needs this one.
        if self.core.node.other_dirs.metadata.is_some()
            && let Err(error) = self.log.partition().log_dir().checkpoint_last().await
        {
            logging::warn!("failed to write the last checkpoint of the metadata log: {error}");
        }
        Ok(())
    }

    /// The other controller that last led the quorum, and when it last responded.
    pub(crate) fn last_heard(&self) -> Option<(BrokerId, Duration)> {
        self.follower_state.heard.get()
    }

    /// Feeds an event to the quorum's state machine, and carries out its effects in order before
    /// the next event. So a vote is on disk before its response is sent. Returns the response, if
    /// the event was a request.
    pub(super) async fn handle_event(
        self: &Rc<Self>,
        event: Event,
    ) -> Result<Option<Response>, String> {
        let _turn = self.turn.lock().await;
        let has_resigned = || matches!(self.quorum.borrow().state(), State::Resigned);
        let had_resigned = has_resigned();
        let effects = self.handle(event);
        let response = self.execute(effects).await;
        // Wake the fetch loop, which pauses during a resignation. No leader contacts a removed
        // voter, so it must find one itself.
        if had_resigned && !has_resigned() {
            self.progress.note();
        }
        response
    }

    fn handle(&self, event: Event) -> Vec<Effect> {
        let (rt, mut quorum) = (&self.core.rt, self.quorum.borrow_mut());
        rt.report(|| Fact::SyncedMetadata(self.log.partition().durable_end()));
        let (leads, before) = (quorum.leader() == Some(self.core.node.id), quorum.high_watermark());
        let effects = quorum.handle(monotonic(&self.core), event);
        if let Some(end) = quorum.high_watermark().filter(|end| leads && Some(*end) != before) {
            rt.report(|| Fact::Committed { end, voters: quorum.voters().ids().collect() });
        }
        effects
    }

    /// Carries out the effects of the quorum's state machine. If one fails, the state in memory is ahead of
    /// the disk: it may hold a vote that was never synced, or a leadership whose first record is missing. So
    /// a node with other voters stops, and they continue without it.
    async fn execute(self: &Rc<Self>, effects: Vec<Effect>) -> Result<Option<Response>, String> {
        self.check_intact()?;
        let outcome = self.execute_in_order(effects).await;
        if let Err(reason) = &outcome
            && !self.is_alone()
        {
            self.break_down(reason);
        }
        outcome
    }

    fn check_intact(&self) -> Result<(), String> {
        match self.is_broken.get() {
            true => Err("this node stops, because it could not write the metadata".to_owned()),
            false => Ok(()),
        }
    }

    async fn execute_in_order(
        self: &Rc<Self>,
        effects: Vec<Effect>,
    ) -> Result<Option<Response>, String> {
        let mut effects = VecDeque::from(effects);
        let mut response = None;
        while let Some(effect) = effects.pop_front() {
            self.check_intact()?;
            match effect {
                Effect::Persist { .. } if self.core.rt.planted(PlantedBug::ForgottenVotes) => {}
                Effect::Persist { state, version } => {
                    let persisted = self.log.persist(&state, version).await;
                    persisted.map_err(|error| format!("quorum-state: {error}"))?;
                }
                Effect::Append { at, epoch, records } => {
                    self.core.rt.report(|| Fact::LedQuorum(epoch));
                    self.log.lead(epoch);
                    let end = self.append_control(at, epoch, &records).await?;
                    effects.extend(self.handle(Event::Durable { epoch, end }));
                }
                Effect::CommitAdvanced { high_watermark } => {
                    self.apply_through(high_watermark).await?;
                    self.note_committed();
                }
                Effect::BecameLeader { epoch, .. } => self.lead(Some(epoch)),
                Effect::LostLeadership { .. } => {
                    self.lead(None);
                    self.level().await;
                }
                Effect::Follow { epoch, .. } => {
                    self.log.follow(epoch).await;
                    self.progress.note();
                }
                // Wake the fetch loop, which finds the leader through the other controllers.
                Effect::FindLeader => self.progress.note(),
                Effect::Send { to, request } => self.send(to, request),
                Effect::Response { response: received, .. } => response = Some(received),
                Effect::SetTimer { timer, at } => self.clock.set(timer, at),
                effect => {
                    return Err(format!(
                        "the quorum's state machine returned an unknown effect: {effect:?}"
                    ));
                }
            }
        }
        self.mark_blank().await?;
        Ok(response)
    }

    /// Writes or removes the marker file that keeps this voter from voting until it has caught up. While the
    /// log is empty no marker is needed, because an empty log means the same.
    async fn mark_blank(&self) -> Result<(), String> {
        let is_marked = self.is_marked_blank.get();
        let wanted = {
            let quorum = self.quorum.borrow();
            quorum.is_blank() && (is_marked || quorum.leader().is_some())
        };
        if wanted != is_marked {
            let mark = || self.log.files.set_blank_mark(wanted.then_some(BlankMark::EmptyDisk));
            let marked = self.log.room.write(WithoutRoom::Waits, mark).await;
            marked.map_err(|error| format!("cannot record whether this node may vote: {error}"))?;
            self.is_marked_blank.set(wanted);
            if !wanted {
                logging::info!("this controller has caught up, and may vote");
            }
        }
        Ok(())
    }

    async fn append_control(
        &self,
        at: Offset,
        epoch: LeaderEpoch,
        records: &[ControlRecord],
    ) -> Result<Offset, String> {
        let timestamp_ms = self.core.checked_ms();
        let place = BatchCoordinates { base: at, epoch, timestamp_ms };
        let batch = record::control_batch(place, records).map_err(|error| error.to_string())?;
        let bytes = batch.len();
        let appended = self.log.append(batch, WithoutRoom::Waits).await?;
        if !self.is_alone() {
            self.progress.note();
        }
        let end = appended.last.plus(1);
        self.log.durable(epoch).await?;
        self.log.record_synced(self.committed_end(), || Some(self.synced_end(end, epoch))).await;
        let info = BatchInfo { base: at, epoch: epoch.0, timestamp_ms };
        self.uncommitted.push(Batch { info, end, bytes, records: None });
        Ok(end)
    }

    fn lead(&self, epoch: Option<LeaderEpoch>) {
        if self.leads.get().is_some() {
            self.follower_state.led_until.set(Some(monotonic(&self.core)));
        }
        if epoch.is_some() {
            self.follower_state.rejected.set(None);
        }
        self.leads.set(epoch);
        self.note_committed();
        if epoch.is_none() {
            // Drop this node's uncommitted proposals: if they are committed later, they are read from the
            // log.
            self.uncommitted.clear();
        }
        self.progress.note();
    }

    fn note_committed(&self) {
        if let Some(epoch) = self.leads.get() {
            self.committed_as_leader.set(Some((epoch, self.applied.get())));
        }
    }

    /// After this node has stopped leading, reports its log end to the quorum's state machine, which may not
    /// have seen all of the controller's appends. The node needs that log end to follow the next leader or to
    /// run for election again.
    async fn level(&self) {
        let epoch = self.quorum.borrow().epoch();
        self.log.follow(epoch).await;
        // If the log has failed, its end no longer matters.
        let Some(end) = self.log.on_disk().await else { return };
        // Take the last epoch from the state machine: a leader's last record has its own epoch, even if a
        // snapshot has replaced that record. With a lower epoch this node would vote for a candidate that
        // lacks committed records.
        let (_, last_epoch) = self.quorum.borrow().log_end();
        self.handle(Event::Restarted { end, last_epoch });
        self.record_synced().await;
    }

    /// Records that the whole log is synced. The caller holds the lock on quorum events.
    async fn record_synced(&self) {
        let (end, epoch) = self.quorum.borrow().log_end();
        self.log.record_synced(self.committed_end(), || Some(self.synced_end(end, epoch))).await;
    }

    /// The offset below which this node knows its log to be committed.
    fn committed_end(&self) -> Offset {
        self.quorum.borrow().committed()
    }

    fn synced_end(&self, end: Offset, epoch: LeaderEpoch) -> SyncedEnd {
        SyncedEnd { end, epoch: Some(epoch), has_other_voters: !self.is_alone() }
    }
}

/// The configured voters of a node whose log ends at `end`. A list of only this node is from before its
/// cluster grew, if the node has no log and yet knows other controllers: they have admitted it, and it learns
/// the voters from their leader.
fn static_voters(config: &config::Config, end: Offset) -> &[config::listener::Voter] {
    match config.voters() {
        [only]
            if only.id == config.node_id && end == Offset::ZERO && !config.is_only_controller() =>
        {
            &[]
        }
        voters => voters,
    }
}

/// The quorum's timeouts, from the configuration.
fn options(core: &Core) -> QuorumOptions {
    let config = &core.node.config;
    QuorumOptions {
        election_timeout: millis(config.controller_quorum_election_timeout_ms),
        election_backoff_max: millis(config.controller_quorum_election_backoff_max_ms),
        fetch_timeout: millis(config.controller_quorum_fetch_timeout_ms),
        seed: core.rt.random_u64(),
        plant: core.rt.planted(PlantedBug::LateVoters).then_some(PlantedBug::LateVoters),
    }
}

/// Periodically rolls and indexes the metadata log's segments, and refills its reserve, forever.
async fn housekeep(replica: Rc<MetadataReplica>) {
    loop {
        replica.log.room.reserve.refill().await;
        replica.core.rt.sleep(HOUSEKEEPING).await;
        if replica.core.is_draining() {
            return;
        }
        if let Err(error) = replica.log.partition().housekeep(replica.core.rt.wall_ms()).await {
            logging::warn!(
                "failed to roll or index segments of the metadata log, will retry: {error}"
            );
        }
        // The broker's housekeeping serves only `log.dirs`.
        if replica.core.node.other_dirs.metadata.is_some() {
            let dir = replica.log.partition().log_dir();
            dir.remove_due_soon();
            dir.checkpoint_if_old();
        }
    }
}

/// The node's monotonic time, as the state machines expect it.
pub fn monotonic(core: &Core) -> Duration {
    Duration::from_nanos(core.rt.now().as_nanos())
}

/// How long a resigning leader waits for the other voters to be notified.
const FAREWELL: Duration = Duration::from_millis(500);
const HOUSEKEEPING: Duration = Duration::from_mins(5);
