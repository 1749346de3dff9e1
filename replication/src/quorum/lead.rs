//! The leader state of the metadata quorum: the high watermark, check-quorum, and resignation.

use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use lean::SortedMap;
use wire::plant::PlantedBug;
use wire::record::control::{KRaftVersionRecord, LeaderChangeMessage, LeaderChangeVoter};

use super::messages::{Fault, Request};
use super::voters::{ReplicaKey, Voter, VoterSet, voters_record};
use super::{Effect, OWN_KRAFT_VERSIONS, Quorum, State, Timer, observe};
use crate::record::ControlRecord;

/// The state of the quorum leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// Offset of this epoch's `LeaderChange` record.
    pub epoch_start: Offset,
    /// When this node became the leader.
    since: Duration,
    /// The durable end of this node's own log, as reported in this epoch.
    pub(super) durable: Option<Offset>,
    /// The other replicas, voters and observers.
    pub(super) replicas: SortedMap<ReplicaKey, Progress>,
    /// Whether the controller has been told of the leadership. That happens once `epoch_start` is
    /// committed.
    pub(super) announced: bool,
    /// The details that other voters have reported about themselves. Below `kraft.version` 1 the
    /// log does not store them.
    pub(super) reported: SortedMap<BrokerId, Voter>,
}

/// The replication progress of another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    /// The offset up to which the replica's log is on disk.
    pub(super) end: Offset,
    pub(super) fetched: Duration,
    /// When the replica was last caught up with this node.
    pub(super) caught_up: Option<Duration>,
}

impl Quorum {
    /// Becomes the leader after winning an election, and begins the epoch with a `LeaderChange`
    /// record.
    pub(super) fn lead(&mut self, out: &mut Vec<Effect>) {
        let granting = match &self.state {
            State::Candidate(ballot) => ballot.granted.iter().copied().collect(),
            _ => vec![self.config.node],
        };
        let at = self.log_end;
        self.led_epoch = Some(self.epoch);
        self.elections_lost = 0;
        self.timers.clear();
        self.state = State::Leader(Leadership {
            epoch_start: at,
            since: self.now,
            durable: None,
            replicas: SortedMap::new(),
            announced: false,
            reported: SortedMap::new(),
        });
        out.push(self.persist());
        let voter =
            |id: BrokerId| LeaderChangeVoter { voter_id: id.0, ..LeaderChangeVoter::default() };
        let mut records = vec![ControlRecord::LeaderChange(LeaderChangeMessage {
            leader_id: self.config.node.0,
            voters: self.voters().ids().map(voter).collect(),
            granting_voters: granting.into_iter().map(voter).collect(),
        })];
        if let Some(set) = self.voters_to_write() {
            let k_raft_version = self.kraft_version();
            records.push(ControlRecord::KRaftVersion(KRaftVersionRecord { k_raft_version }));
            records.push(ControlRecord::KRaftVoters(voters_record(&set)));
        }
        for (offset, record) in (at.0..).zip(&records) {
            observe(&mut self.voters, &mut self.kraft_version, Offset(offset), record);
        }
        self.log_end = at.plus(i64::try_from(records.len()).expect("at most three records"));
        self.last_epoch = self.epoch;
        out.push(Effect::Append { at, epoch: self.epoch(), records });
        if !self.others().is_empty() {
            self.watch_others(out);
        }
    }

    /// Sends BeginQuorumEpoch to the other voters, and starts the check-quorum timer.
    pub(super) fn watch_others(&mut self, out: &mut Vec<Effect>) {
        self.remind(out);
        self.set_timer(Timer::CheckQuorum, self.check_period(), out);
    }

    /// The voter set, if this epoch must begin by writing it: so far it is only in the snapshot of
    /// the empty log, or this node's entry in it is out of date.
    fn voters_to_write(&self) -> Option<VoterSet> {
        if self.kraft_version() < 1 {
            return None;
        }
        let (at, set) = self.voters.last()?;
        let mut updated = set.clone();
        let own = updated.voters.get_mut(&self.config.node)?;
        own.endpoints.clone_from(&self.config.endpoints);
        own.kraft_version = OWN_KRAFT_VERSIONS;
        (at.0 < 0 || updated != *set).then_some(updated)
    }

    pub(super) fn durable(&mut self, end: Offset, out: &mut Vec<Effect>) {
        let State::Leader(leadership) = &mut self.state else { return };
        leadership.durable = leadership.durable.max(Some(end));
        self.log_end = self.log_end.max(end);
        self.commit_as_leader(out);
    }

    /// Whether a replica may fetch from this node in `epoch`.
    ///
    /// # Errors
    /// If this node does not lead, or not in that epoch.
    pub fn check_fetch(&self, epoch: LeaderEpoch) -> Result<(), Fault> {
        match epoch.0.cmp(&self.epoch) {
            std::cmp::Ordering::Less => Err(Fault::OldEpoch),
            std::cmp::Ordering::Greater => Err(Fault::UnknownEpoch),
            std::cmp::Ordering::Equal if matches!(self.state, State::Leader(_)) => Ok(()),
            std::cmp::Ordering::Equal => Err(Fault::NotLeader),
        }
    }

    pub(super) fn fetched(&mut self, replica: ReplicaKey, end: Offset, out: &mut Vec<Effect>) {
        let (now, log_end, own) = (self.now, self.log_end, self.config.node);
        let State::Leader(leadership) = &mut self.state else { return };
        if replica.id == own {
            return;
        }
        let before = leadership.replicas.get(&replica).and_then(|progress| progress.caught_up);
        let caught_up = if end >= log_end { Some(now) } else { before };
        // Overwrite the progress even if it is lower: a replica whose disk was rolled back has fewer records
        // than before.
        leadership.replicas.insert(replica, Progress { end, fetched: now, caught_up });
        if leadership.replicas.len() > REPLICAS_MAX {
            leadership.replicas.retain(|_, progress| progress.fetched + OBSERVER_EXPIRY > now);
        }
        self.commit_as_leader(out);
    }

    /// Counts a snapshot fetch as a sign of life: a download can outlast the fetch timeout, and the
    /// replica sends no Fetch meanwhile.
    pub(super) fn fetched_snapshot(&mut self, replica: ReplicaKey, out: &mut Vec<Effect>) {
        // Reset the replica's progress: a replica that needs a snapshot has no log that continues ours.
        self.fetched(replica, Offset::ZERO, out);
    }

    /// The high watermark to send to other nodes: `None` until this node has committed in its own
    /// epoch. The value that it knew as a follower may be lower than theirs, and Kafka's nodes stop
    /// when a high watermark falls.
    #[must_use]
    pub fn leader_high_watermark(&self) -> Option<Offset> {
        let State::Leader(leadership) = &self.state else { return None };
        self.high_watermark.filter(|_| leadership.announced)
    }

    /// Advances the high watermark to what a majority has on disk.
    pub(super) fn commit_as_leader(&mut self, out: &mut Vec<Effect>) {
        let State::Leader(leadership) = &self.state else { return };
        let late =
            self.high_watermark.filter(|_| self.options.plant == Some(PlantedBug::LateVoters));
        let set = late.and_then(|end| self.voters.before(end)).unwrap_or(self.voters());
        let end = |(&id, _): (&BrokerId, &_)| match id == self.config.node {
            true => leadership.durable.unwrap_or(Offset::ZERO),
            false => leadership.progress(set, id).map_or(Offset::ZERO, |progress| progress.end),
        };
        let mut ends: Vec<Offset> = set.voters.iter().map(end).collect();
        ends.sort_unstable_by(|a, b| b.cmp(a));
        let Some(&majority) = ends.get(ends.len() / 2) else { return };
        // A leader commits by counting replicas only once that includes a record of its own epoch
        // (Raft §5.4.2).
        if majority <= leadership.epoch_start || Some(majority) <= self.high_watermark {
            return;
        }
        self.high_watermark = Some(majority);
        out.push(Effect::CommitAdvanced { high_watermark: majority });
        let (epoch, next, is_voter) = (self.epoch(), self.log_end, self.is_voter());
        let voters_at = self.voters.last().map_or(Offset(-1), |(at, _)| at);
        let State::Leader(leadership) = &mut self.state else { return };
        if !leadership.announced {
            leadership.announced = true;
            out.push(Effect::BecameLeader { epoch, next });
        }
        // This node was removed from the voters, and that change is now committed.
        if !is_voter && voters_at < majority {
            self.resign(out);
        }
    }

    fn check_period(&self) -> Duration {
        self.options.fetch_timeout * 3 / 2
    }

    /// Resigns if a majority has not fetched for a while, because another leader may have been
    /// elected by now.
    pub(super) fn check_quorum(&mut self, out: &mut Vec<Effect>) {
        let State::Leader(leadership) = &self.state else { return };
        let set = self.voters();
        let others = set.ids().filter(|id| *id != self.config.node);
        let fetched =
            |id| leadership.progress(set, id).map_or(leadership.since, |progress| progress.fetched);
        let mut times: Vec<Duration> = others.map(fetched).collect();
        times.sort_by(|a, b| b.cmp(a));
        let needed = set.voters.len() / 2 + 1 - usize::from(self.is_voter());
        // The latest time since which a majority of the voters has fetched.
        let last = match needed {
            0 => self.now,
            needed => times.get(needed - 1).copied().unwrap_or_default(),
        };
        match (last + self.check_period()).checked_sub(self.now) {
            Some(left) if !left.is_zero() => self.set_timer(Timer::CheckQuorum, left, out),
            _ => self.resign(out),
        }
    }

    /// Sends BeginQuorumEpoch to the voters that have not fetched lately.
    pub(super) fn remind(&mut self, out: &mut Vec<Effect>) {
        let State::Leader(leadership) = &self.state else { return };
        let (set, period) = (self.voters(), self.options.fetch_timeout / 2);
        for (&id, voter) in set.voters.iter().filter(|(id, _)| **id != self.config.node) {
            let fetched = leadership.progress(set, id).map(|progress| progress.fetched);
            if fetched.is_none_or(|fetched| fetched + period <= self.now) {
                let receiver = Some(ReplicaKey { id, directory: voter.directory });
                let (leader, epoch) = (self.config.node, self.epoch());
                let request = Request::BeginEpoch { leader, epoch, receiver };
                out.push(Effect::Send { to: id, request });
            }
        }
        self.set_timer(Timer::BeginQuorumEpoch, period, out);
    }

    /// Resigns, and sends EndQuorumEpoch with the preferred successors: the voters with the longest
    /// logs first.
    pub(super) fn resign(&mut self, out: &mut Vec<Effect>) {
        let State::Leader(leadership) = &self.state else { return };
        let set = self.voters();
        let mut successors: Vec<(Offset, ReplicaKey)> = set
            .voters
            .iter()
            .filter(|(id, _)| **id != self.config.node)
            .map(|(&id, voter)| {
                let end = leadership.progress(set, id).map_or(Offset::ZERO, |p| p.end);
                (end, ReplicaKey { id, directory: voter.directory })
            })
            .collect();
        successors.sort_by_key(|(end, _)| std::cmp::Reverse(*end));
        let successors: Vec<ReplicaKey> = successors.into_iter().map(|(_, key)| key).collect();
        let (leader, epoch) = (self.config.node, self.epoch());
        self.state = State::Resigned;
        self.timers.clear();
        out.push(Effect::LostLeadership { epoch });
        for to in successors.iter().map(|key| key.id) {
            let successors = successors.clone();
            let request = Request::EndEpoch { leader, epoch, successors };
            out.push(Effect::Send { to, request });
        }
        if !successors.is_empty() {
            self.rest(out);
        }
    }
}

impl Leadership {
    /// The progress of voter `id`; `None` if it has not fetched, or only with another directory id.
    pub(super) fn progress(&self, set: &VoterSet, id: BrokerId) -> Option<Progress> {
        let of_node = self.replicas.iter().filter(|(key, _)| key.id == id && set.has(**key));
        of_node.map(|(_, progress)| *progress).max_by_key(|progress| progress.fetched)
    }
}

/// An observer that has not fetched for this long may be dropped, as in Kafka.
const OBSERVER_EXPIRY: Duration = Duration::from_mins(5);
/// With more replicas than this, those that have stopped fetching are dropped.
const REPLICAS_MAX: usize = 100;
