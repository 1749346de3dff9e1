//! Broker heartbeats: unfencing, controlled shutdown, and fencing when a session expires.
//!
//! ```text
//! registered ──▶ fenced ──caught up──▶ unfenced ──wants to stop──▶ controlled shutdown
//!                  ▲                      │                                │ leads nothing, and
//!                  └── silent too long ◀──┘                                ▼ the others know
//!                  └──────────────────────────────────────────────── fenced, may stop
//! ```

use std::time::Duration;

use engine::ids::{BrokerId, PartitionId, TopicId};
use wire::primitives::Uuid;
use wire::record::metadata::BrokerRegistrationChangeRecord;

use super::change::{Change, Election, Setting};
use super::recovery::LogEnd;
use super::{Controller, Decision, OperationContext, Rejection};
use crate::cores::PartitionKey;
use crate::image::{Broker, Partition};
use crate::reach::{ProbeResult, Reachability};
use crate::record::MetadataRecord;

/// A BrokerHeartbeat request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub broker: BrokerId,
    /// The broker epoch.
    pub epoch: i64,
    /// The offset of the last metadata record that the broker has applied.
    pub metadata_offset: i64,
    /// The broker wants to be, or stay, fenced.
    pub want_fence: bool,
    /// The broker wants to shut down.
    pub want_shutdown: bool,
    /// Directories that have failed.
    pub offline_directories: Vec<Uuid>,
    /// The directories that accept no new partitions; `None` if the request does not say.
    pub cordoned_directories: Option<Vec<Uuid>>,
    /// The log ends of the broker's leaderless partitions; `None` from a broker that cannot report
    /// them.
    pub log_ends: Option<Vec<LogEnd>>,
    /// Which other brokers the sender reaches; `None` from a broker that does not probe them.
    pub probed: Option<Vec<ProbeResult>>,
}

/// A BrokerHeartbeat response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatReply {
    /// The broker has applied its own registration record.
    pub is_caught_up: bool,
    /// The broker is fenced and must not serve.
    pub is_fenced: bool,
    /// The broker may shut down now.
    pub should_shut_down: bool,
    /// Whether the other brokers reach this broker; `None` from a controller that keeps no such reports.
    pub reachability: Option<Reachability>,
}

/// A broker that leaves its ISRs, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    /// The broker keeps all its records.
    Clean(BrokerId),
    /// The broker's session has expired, but it keeps all its records.
    Expired(BrokerId),
    /// The broker may have lost records, so it also leaves the ELR.
    Unclean(BrokerId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutDownNow,
}

impl Controller {
    /// Handles a BrokerHeartbeat request.
    pub fn heartbeat(
        &mut self,
        turn: &mut OperationContext<'_>,
        beat: &Heartbeat,
    ) -> Decision<Result<HeartbeatReply, Rejection>> {
        let id = beat.broker;
        if let Err(rejection) = self.check_broker_epoch(id, beat.epoch) {
            return Decision::unchanged(Err(rejection));
        }
        let broker = self.image.brokers().get(id).cloned().expect("its epoch was checked");
        let (now, next) = self.standings(&broker, beat);
        let was_doubted = self.sessions.confirm(id, beat.log_ends.is_some());
        let mut records = Vec::new();
        if now != next {
            match next {
                Standing::Fenced | Standing::ShutDownNow => {
                    self.fence(&broker, Departure::Clean(id), &mut records);
                }
                Standing::Unfenced => self.unfence(&broker, &mut records),
                Standing::ControlledShutdown => self.start_shutdown(&broker, &mut records),
            }
        }
        let fenced = matches!(next, Standing::Fenced | Standing::ShutDownNow);
        self.sessions.touch(turn.now, id, fenced, beat.metadata_offset);
        if self.metadata_version().has_directories() {
            self.directories_offline(&broker, &beat.offline_directories, &mut records);
        }
        self.cordon(&broker, beat.cordoned_directories.as_deref(), &mut records);
        let reply = HeartbeatReply {
            is_caught_up: self.is_caught_up(beat),
            is_fenced: fenced,
            should_shut_down: next == Standing::ShutDownNow,
            reachability: Some(self.reachability(id)),
        };
        let decision = self.decide(records, Ok(reply)).divisible();
        self.note_reach(id, beat.probed.as_deref());
        if next == Standing::ControlledShutdown {
            self.sessions.shutting_down(id, self.next.0 - 1);
        }
        match next {
            Standing::Unfenced => {
                decision.then(self.elect_after(turn.now, beat, was_doubted || now != next))
            }
            _ => decision,
        }
    }

    /// Holds the elections that a heartbeat makes possible. `is_back` means that the broker was
    /// fenced or suspected dead before.
    fn elect_after(&mut self, now: Duration, beat: &Heartbeat, is_back: bool) -> Decision<()> {
        let ends = beat.log_ends.as_deref().unwrap_or_default();
        self.note_log_ends(now, beat.broker, beat.epoch, ends);
        if !is_back && ends.is_empty() {
            return Decision::unchanged(());
        }
        let mut keys: Vec<_> = ends.iter().map(|log| log.key).collect();
        let mut records = Vec::new();
        if is_back {
            let own = self.image.topics().partitions_of(beat.broker);
            for (topic, partition, _) in own.filter(|(.., state)| state.leader.is_none()) {
                keys.push(PartitionKey { topic: topic.id, partition });
                records.extend(self.change(topic.id, partition, |change, unclean| {
                    change.election(if unclean {
                        Election::UncleanAfterReports
                    } else {
                        Election::Online
                    })
                }));
            }
        }
        let eligible = self.decide(records, ());
        keys.sort();
        keys.dedup();
        let records = self.elect_most_complete(now, &keys);
        eligible.then(self.decide(records, ()))
    }

    /// Marks a broker as possibly dead because its port refuses connections. This does not fence
    /// it.
    pub fn doubt_broker(&mut self, id: BrokerId, epoch: i64) {
        if self.check_broker_epoch(id, epoch).is_ok() {
            self.sessions.doubt(id);
        }
    }

    /// The brokers that are possibly dead, such as those that have sent this controller no heartbeat yet.
    #[must_use]
    pub fn doubted_brokers(&self) -> Vec<BrokerId> {
        let ids = self.image.brokers().iter().map(|broker| broker.id);
        ids.filter(|id| self.sessions.is_doubted(*id)).collect()
    }

    /// Fences the broker with the oldest heartbeat, if its session has expired. Call it at
    /// [`Controller::next_session_deadline`], repeatedly until it fences no broker.
    pub fn fence_stale_broker(&mut self, now: Duration) -> Decision<Option<BrokerId>> {
        let Some(id) = self.sessions.stale(now, self.options.session_timeout) else {
            return Decision::unchanged(None);
        };
        let mut records = Vec::new();
        self.sessions.doubt_silent(now, self.options.session_timeout);
        if let Some(broker) = self.image.brokers().get(id).cloned() {
            self.fence(&broker, Departure::Expired(id), &mut records);
        }
        self.sessions.touch(now, id, true, -1);
        self.decide(records, Some(id)).divisible()
    }

    /// Starts a session for the broker in this controller's own process. Activation gives that broker no
    /// session, because after a restart its previous incarnation cannot be alive.
    pub fn keep_own_broker(&mut self, now: Duration) {
        let id = self.options.node;
        if self.image.brokers().get(id).is_some_and(|own| !own.fenced) {
            self.sessions.touch(now, id, false, -1);
        }
    }

    /// Backdates a broker's session to when its node was last heard from, instead of this controller's
    /// activation. This is for the previous quorum leader's node, which probably hangs. At least a third of
    /// the session remains, so that the broker can find the new controller.
    pub fn shorten_session(&mut self, now: Duration, id: BrokerId, heard: Duration) {
        let timeout = self.options.session_timeout;
        self.sessions.shorten(id, heard.max((now + timeout / 3).saturating_sub(timeout)));
    }

    /// Fences a broker whose process is known to have ended. Returns whether it was unfenced until
    /// then. A later incarnation is not affected.
    pub fn fence_ended_broker(
        &mut self,
        now: Duration,
        id: BrokerId,
        epoch: i64,
    ) -> Decision<bool> {
        let known = self.image.brokers().get(id).filter(|known| known.epoch == epoch);
        let Some(broker) = known.filter(|known| !known.fenced).cloned() else {
            return Decision::unchanged(false);
        };
        let mut records = Vec::new();
        self.fence(&broker, Departure::Clean(id), &mut records);
        self.sessions.touch(now, id, true, -1);
        self.decide(records, true).divisible()
    }

    /// The monotonic time at which the next broker session may expire.
    #[must_use]
    pub fn next_session_deadline(&self) -> Option<Duration> {
        self.sessions.next_deadline(self.options.session_timeout)
    }

    /// Removes a broker from every ISR that it is in, and after an unclean shutdown from every ELR.
    ///
    /// If the broker crashed and the other ISR members may have crashed too, all of them leave the ISR
    /// together. Otherwise the others would count as able to commit records without it, so it could not be
    /// elected, and the partition would wait for whichever brokers happened to leave last. A broker that
    /// turns out to be alive is elected at its next heartbeat.
    pub(super) fn depart(&self, departure: Departure, records: &mut Vec<MetadataRecord>) {
        let (Departure::Clean(id) | Departure::Expired(id) | Departure::Unclean(id)) = departure;
        let may_take_others = self.elr_enabled() && !matches!(departure, Departure::Clean(_));
        let unclean = matches!(departure, Departure::Unclean(_));
        let acceptable = |broker| broker != id && self.image.brokers().is_active(broker);
        self.update_partitions(&acceptable, unclean.then_some(id), records, |_, _, partition| {
            let concerned = partition.isr.contains(&id) || unclean && partition.elr.contains(&id);
            let rest = concerned.then(|| without(&partition.isr, id))?;
            let takes_others = may_take_others
                && partition.isr.contains(&id)
                && rest.iter().all(|other| self.sessions.is_doubted(*other));
            Some(if takes_others { Vec::new() } else { rest })
        });
    }

    /// Sets the ISR that `isr_of` returns for a partition, if any, and elects a leader by the
    /// topic's rules. `acceptable` says which brokers are alive.
    pub(super) fn update_partitions(
        &self,
        acceptable: &dyn Fn(BrokerId) -> bool,
        unclean_shutdown: Option<BrokerId>,
        records: &mut Vec<MetadataRecord>,
        isr_of: impl Fn(TopicId, PartitionId, &Partition) -> Option<Vec<BrokerId>>,
    ) {
        let mut rules = None;
        for (topic, id, partition) in self.image.topics().partitions() {
            let Some(isr) = isr_of(topic.id, id, partition) else { continue };
            let (_, rules) = match &mut rules {
                Some((of, rules)) if *of == topic.id => (*of, *rules),
                other => *other.insert((topic.id, self.election_rules(topic))),
            };
            let may_lead = |broker| acceptable(broker) && self.is_online(broker, partition);
            let default_directory = |broker| self.default_directory(broker);
            let setting = self.setting(&may_lead, &default_directory, rules.min_isr);
            let election =
                if rules.unclean { Election::UncleanAfterReports } else { Election::Online };
            let change = Change::new(setting, topic.id, id, partition)
                .election(election)
                .unclean_shutdown(unclean_shutdown)
                .isr(isr);
            records.extend(change.build().map(MetadataRecord::from));
        }
    }

    /// Builds one partition change with the current state of the brokers; `None` if nothing
    /// changes.
    pub(super) fn change(
        &self,
        topic: TopicId,
        id: PartitionId,
        with: impl for<'a> FnOnce(Change<'a>, bool) -> Change<'a>,
    ) -> Option<MetadataRecord> {
        let partition = self.topic(topic).partition(id)?;
        self.change_among(topic, id, &|broker| self.is_online(broker, partition), with)
    }

    /// Like [`Self::change`], but the caller decides which replicas are online.
    pub(super) fn change_among(
        &self,
        topic: TopicId,
        id: PartitionId,
        is_online: &dyn Fn(BrokerId) -> bool,
        with: impl for<'a> FnOnce(Change<'a>, bool) -> Change<'a>,
    ) -> Option<MetadataRecord> {
        let of = self.topic(topic);
        let partition = of.partition(id)?;
        let rules = self.election_rules(of);
        let may_lead = |broker| self.image.brokers().is_active(broker) && is_online(broker);
        let default_directory = |broker| self.default_directory(broker);
        let setting = self.setting(&may_lead, &default_directory, rules.min_isr);
        let change = with(Change::new(setting, topic, id, partition), rules.unclean);
        change.build().map(MetadataRecord::from)
    }

    /// Builds the context for one partition change.
    fn setting<'a>(
        &'a self,
        acceptable: &'a dyn Fn(BrokerId) -> bool,
        default_directory: &'a dyn Fn(BrokerId) -> Uuid,
        min_isr: usize,
    ) -> Setting<'a> {
        let (version, elr_enabled) = (self.metadata_version(), self.elr_enabled());
        let sessions = &self.sessions;
        Setting { acceptable, sessions, default_directory, version, elr_enabled, min_isr }
    }

    /// Whether the replica's directory is not known to have failed.
    pub(super) fn is_online(&self, broker: BrokerId, partition: &Partition) -> bool {
        let directory = partition.directory_of(broker);
        match (directory, self.image.brokers().get(broker)) {
            (Some(directory), Some(broker)) => broker.has_online(directory),
            // The broker is about to become a replica, so its directory is not known yet.
            (None, Some(_)) => true,
            (_, None) => false,
        }
    }

    fn standings(&self, broker: &Broker, beat: &Heartbeat) -> (Standing, Standing) {
        let session = self.sessions.get(broker.id);
        let shutdown_offset = session.and_then(|session| session.shutdown_offset);
        let leads =
            || self.image.topics().partitions().any(|(_, _, part)| part.leader == Some(broker.id));
        if let Some(offset) = shutdown_offset {
            let known = offset <= self.sessions.lowest_active_offset();
            let next = if !leads() && known {
                Standing::ShutDownNow
            } else {
                Standing::ControlledShutdown
            };
            return (Standing::ControlledShutdown, next);
        }
        if broker.fenced {
            let next = if beat.want_shutdown {
                Standing::ShutDownNow
            } else if !beat.want_fence && self.is_caught_up(beat) {
                Standing::Unfenced
            } else {
                Standing::Fenced
            };
            return (Standing::Fenced, next);
        }
        let next = match (beat.want_fence, beat.want_shutdown) {
            (true, true) => Standing::ShutDownNow,
            (true, false) => Standing::Fenced,
            (false, true) if leads() => Standing::ControlledShutdown,
            (false, true) => Standing::ShutDownNow,
            (false, false) => Standing::Unfenced,
        };
        (Standing::Unfenced, next)
    }

    fn is_caught_up(&self, beat: &Heartbeat) -> bool {
        let session = self.sessions.get(beat.broker);
        session.is_some_and(|session| beat.metadata_offset >= session.registered_at)
    }

    fn fence(&self, broker: &Broker, departure: Departure, records: &mut Vec<MetadataRecord>) {
        self.depart(departure, records);
        let record = BrokerRegistrationChangeRecord { fenced: FENCE, ..change_of(broker) };
        if !broker.fenced {
            records.push(record.into());
        }
    }

    /// Unfences the broker, and elects leaders for leaderless partitions where that is now
    /// possible.
    fn unfence(&self, broker: &Broker, records: &mut Vec<MetadataRecord>) {
        let record = BrokerRegistrationChangeRecord { fenced: UNFENCE, ..change_of(broker) };
        records.push(record.into());
        let acceptable = |id| id == broker.id || self.image.brokers().is_active(id);
        self.update_partitions(&acceptable, None, records, |_, _, partition| {
            partition.leader.is_none().then(|| partition.isr.clone())
        });
    }

    fn start_shutdown(&self, broker: &Broker, records: &mut Vec<MetadataRecord>) {
        if !broker.in_controlled_shutdown {
            let record =
                BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change_of(broker) };
            records.push(record.into());
        }
        self.depart(Departure::Clean(broker.id), records);
    }

    /// Replicas in directories that have newly failed leave the ISR.
    fn directories_offline(
        &self,
        broker: &Broker,
        offline: &[Uuid],
        records: &mut Vec<MetadataRecord>,
    ) {
        let (lost, left): (Vec<Uuid>, Vec<Uuid>) =
            broker.directories.iter().partition(|dir| offline.contains(dir));
        if lost.is_empty() {
            return;
        }
        let id = broker.id;
        let acceptable = |other| other != id && self.image.brokers().is_active(other);
        self.update_partitions(&acceptable, None, records, |_, _, partition| {
            let here = partition.directory_of(id).is_some_and(|dir| lost.contains(&dir));
            here.then(|| without(&partition.isr, id))
        });
        // The record cannot express "no directory left", because an empty list means no change. A
        // broker that has lost its last directory stops by itself.
        if !left.is_empty() {
            let record = BrokerRegistrationChangeRecord { log_dirs: left, ..change_of(broker) };
            records.push(record.into());
        }
    }

    fn cordon(
        &self,
        broker: &Broker,
        cordoned: Option<&[Uuid]>,
        records: &mut Vec<MetadataRecord>,
    ) {
        let Some(cordoned) = cordoned else { return };
        if self.metadata_version().has_cordoned_directories()
            && broker.cordoned.as_deref() != Some(cordoned)
        {
            let cordoned_log_dirs = Some(cordoned.to_vec());
            let record = BrokerRegistrationChangeRecord { cordoned_log_dirs, ..change_of(broker) };
            records.push(record.into());
        }
    }
}

fn change_of(broker: &Broker) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        ..BrokerRegistrationChangeRecord::default()
    }
}

pub(super) fn without(isr: &[BrokerId], gone: BrokerId) -> Vec<BrokerId> {
    isr.iter().copied().filter(|broker| *broker != gone).collect()
}

/// The values of the `fenced` field in a BrokerRegistrationChange record.
const FENCE: i8 = 1;
const UNFENCE: i8 = -1;
