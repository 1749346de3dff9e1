//! KRaft: who leads the metadata log, in which epoch, and what of it is committed.
//!
//! A sans-I/O state machine (KIP-595, KIP-853, KIP-996). The shell replays the log into
//! [`Recovered`], calls [`Quorum::start`], and from then on reports events and executes effects **in
//! order**: an effect may assume that the ones before it are durable. So a vote is on disk before the
//! answer that gives it leaves.
//!
//! ```text
//!            election timeout               majority of pre-votes        majority of votes
//! Unattached ───────────────▶ Prospective ─────────────────▶ Candidate ──────────────▶ Leader
//!     ▲  ▲                     ▲  │ leader known                                         │
//!     │  │        fetch timeout│  ▼                                                      │
//!     │  └──── higher epoch ── Follower ◀── BeginQuorumEpoch, answers                    │
//!     └───────────────────────────────── Resigned ◀── restart, shutdown, quorum lost ────┘
//! ```
//!
//! A lone voter goes from start to Leader in one step, in a new epoch every time. A node that is not
//! among the voters is an observer: it follows, and never stands for election.
//!
//! | file | what |
//! |---|---|
//! | `recover` | the state after a start |
//! | `vote` | standing for election, and votes given to others |
//! | `lead` | the leader: high watermark, check-quorum, resignation |
//! | `follow` | the follower: who is followed, and what of the log is committed |
//! | `blank` | a voter that may have lost its disk, its log or its votes |
//! | `invariants` | what is checked after every event |
//! | `membership` | voters that are added, removed and updated |
//! | `messages` | what voters say to each other |

mod blank;
mod describe;
pub mod election;
mod follow;
pub mod format;
mod invariants;
mod lead;
mod membership;
mod messages;
mod recover;
pub mod retention;
pub mod snapshot;
mod vote;
pub mod voters;

use std::collections::BTreeMap;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use engine::rt::sim::Plant;
use wire::primitives::Uuid;

use self::blank::Blank;
pub use self::blank::Loss;
pub use self::describe::{QuorumDescription, ReplicaDescription};
pub use self::election::{DataVersion, ElectionState, ElectionStateError};
pub use self::follow::Following;
pub use self::lead::Leadership;
pub use self::membership::{Place, VoterChange, VoterRefusal};
pub use self::messages::{Answer, Fault, Known, Request, Vote, VoteRequest};
pub use self::recover::{Recovered, StartError};
pub use self::retention::{RetentionPlan, RetentionPolicy, StoredSnapshot, retain};
pub use self::snapshot::{SinceSnapshot, Snapshot, SnapshotError, SnapshotId, SnapshotPolicy};
pub use self::vote::Ballot;
use self::voters::voter_set;
pub use self::voters::{History, ReplicaKey, Voter, VoterEndpoint, VoterSet};
use crate::image::LevelRange;
use crate::record::ControlRecord;

/// What the node is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumConfig {
    /// `node.id`.
    pub node: BrokerId,
    /// `directory.id` of the directory that holds the metadata log.
    pub directory: Uuid,
    /// Controller listeners as others reach them.
    pub endpoints: Vec<VoterEndpoint>,
}

/// How patient the node is with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumOptions {
    /// `controller.quorum.election.timeout.ms`.
    pub election_timeout: Duration,
    /// `controller.quorum.election.backoff.max.ms`.
    pub election_backoff_max: Duration,
    /// `controller.quorum.fetch.timeout.ms`.
    pub fetch_timeout: Duration,
    /// Where random waits begin. Two nodes with one seed would stand for election at the same time.
    pub seed: u64,
    /// A bug that a simulation has planted.
    pub plant: Option<Plant>,
}

impl Default for QuorumOptions {
    fn default() -> Self {
        Self {
            election_timeout: Duration::from_secs(1),
            election_backoff_max: Duration::from_secs(1),
            fetch_timeout: Duration::from_secs(2),
            seed: 0,
            plant: None,
        }
    }
}

/// The state machine.
#[derive(Clone, Debug)]
pub struct Quorum {
    config: QuorumConfig,
    options: QuorumOptions,
    state: State,
    epoch: i32,
    /// Whom this node voted for in `epoch`.
    voted: Option<ReplicaKey>,
    voters: History<VoterSet>,
    kraft_version: History<i16>,
    high_watermark: Option<Offset>,
    /// End of the log, all of it durable.
    log_end: Offset,
    /// Epoch of the last record before `log_end`; 0 for none.
    last_epoch: i32,
    /// When each timer that is set runs out. A timer that was moved may still ring at its old time.
    timers: BTreeMap<Timer, Duration>,
    /// Time of the newest event.
    now: Duration,
    random: u64,
    /// Elections that this node has lost since there was a leader.
    elections_lost: u32,
    /// Stands for the voters until they are known.
    nobody: VoterSet,
    /// Set while this node may lack what it once acknowledged.
    blank: Option<Blank>,
}

/// What this node is in the present epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// Knows the epoch, not its leader.
    Unattached,
    /// Asks whether an election could be won, without an epoch of its own yet (KIP-996).
    Prospective(Ballot),
    /// Asks for votes.
    Candidate(Ballot),
    /// Leads.
    Leader(Leadership),
    /// Fetches from the leader.
    Follower(Following),
    /// Led until now and leads no more.
    Resigned,
}

/// Everything that can run out. One timer of each kind exists; setting it again moves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Timer {
    /// Unattached, Prospective, Candidate, Resigned: time to try (again) for leadership. Random
    /// in `[t, 2t)` with `controller.quorum.election.timeout.ms`. Follower: its leader's process seems
    /// gone, so it asks for pre-votes without waiting for the fetch timeout.
    Election,
    /// Follower: the leader has not answered for `controller.quorum.fetch.timeout.ms`. A voter stands
    /// for election then, an observer looks for another leader.
    Fetch,
    /// Leader: a majority has not fetched for 1.5 × the fetch timeout.
    CheckQuorum,
    /// Leader: remind voters that have not fetched, every half fetch timeout.
    BeginQuorumEpoch,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// Leader: the log ends at `end`, all of it durable. Reported after every sync, and after the
    /// [`Effect::Append`] of an epoch's start.
    Durable {
        /// The epoch in which the records were appended. The event is ignored in any other.
        epoch: LeaderEpoch,
        /// End offset, exclusive.
        end: Offset,
    },
    /// Follower: records of the leader are durable here. Their control records were observed before.
    Replicated {
        /// End offset, exclusive.
        end: Offset,
        /// Epoch of the last record.
        last_epoch: LeaderEpoch,
    },
    /// Follower: the log was cut where it differs from the leader's, or begins anew behind a snapshot.
    Restarted {
        /// End of the log now.
        end: Offset,
        /// Epoch of the last record before it.
        last_epoch: LeaderEpoch,
    },
    /// Follower: the leader has answered a Fetch of this node.
    FetchAnswered {
        /// Who answered.
        leader: BrokerId,
        /// In which epoch.
        epoch: LeaderEpoch,
        /// What it says is committed.
        high_watermark: Offset,
    },
    /// Leader: a replica has fetched from an offset where the logs agree.
    Fetched {
        /// Who.
        replica: ReplicaKey,
        /// The epoch of its request. The event is ignored in any other.
        epoch: LeaderEpoch,
        /// End of what the replica has on disk.
        end: Offset,
    },
    /// Leader: a replica has fetched a part of a snapshot, so it still follows.
    FetchedSnapshot {
        /// Who.
        replica: ReplicaKey,
        /// The epoch of its request. The event is ignored in any other.
        epoch: LeaderEpoch,
    },
    /// The answer to a Fetch named another epoch or leader.
    Learned(Known),
    /// The leader's process has ended: its port refuses connections.
    LeaderGone {
        /// Who led.
        leader: BrokerId,
        /// In which epoch.
        epoch: LeaderEpoch,
    },
    /// Another node asks.
    Received {
        /// Comes back in [`Effect::Answer`].
        id: RequestId,
        /// What it asks.
        request: Request,
    },
    /// Another node has answered a [`Effect::Send`].
    Answered {
        /// Who.
        from: BrokerId,
        /// What.
        answer: Answer,
    },
    /// A timer ran out.
    Timer(Timer),
    /// The node stops: give up leadership.
    Shutdown,
}

/// Names a request that waits for its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// What the shell must do, in this order.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Effect {
    /// Replace `quorum-state` by `ElectionState::encode(version)` and sync it.
    Persist {
        /// What to write.
        state: ElectionState,
        /// In which layout.
        version: DataVersion,
    },
    /// Append one control batch of this epoch, whose first record gets the offset `at`.
    Append {
        /// Where the log must end now.
        at: Offset,
        /// Epoch of the batch.
        epoch: LeaderEpoch,
        /// Its records.
        records: Vec<ControlRecord>,
    },
    /// Everything below is committed: apply it.
    CommitAdvanced {
        /// Exclusive.
        high_watermark: Offset,
    },
    /// Leadership of `epoch` holds and its start is committed: once everything below `start` is
    /// applied, the controller may activate.
    BecameLeader {
        /// The epoch.
        epoch: LeaderEpoch,
        /// Offset after the epoch's start batch: where the controller's first record goes.
        next: Offset,
    },
    /// The controller must stop; what it has not seen committed may be lost.
    LostLeadership {
        /// The epoch that is over.
        epoch: LeaderEpoch,
    },
    /// Fetch from this leader from now on, and from nobody else.
    Follow {
        /// Who leads.
        leader: BrokerId,
        /// In which epoch.
        epoch: LeaderEpoch,
    },
    /// Nobody is known to lead: ask the other voters or the bootstrap servers, by a Fetch, in turn.
    FindLeader,
    /// Send a request; its answer is a [`Event::Answered`]. It is not repeated when it fails.
    Send {
        /// To which voter.
        to: BrokerId,
        /// What.
        request: Request,
    },
    /// Answer a request.
    Answer {
        /// Which.
        to: RequestId,
        /// What.
        answer: Answer,
    },
    /// (Re)start a timer.
    SetTimer {
        /// Which.
        timer: Timer,
        /// Monotonic time at which it runs out.
        at: Duration,
    },
}

impl Quorum {
    /// Takes in what happened.
    ///
    /// # Panics
    /// If that breaks an invariant of elections, which is a bug in this state machine.
    pub fn handle(&mut self, now: Duration, event: Event) -> Vec<Effect> {
        self.now = self.now.max(now);
        let before = self.promises();
        let mut effects = Vec::new();
        let out = &mut effects;
        match event {
            Event::Durable { epoch, .. }
            | Event::Fetched { epoch, .. }
            | Event::FetchedSnapshot { epoch, .. }
                if epoch != self.epoch() => {}
            Event::Durable { end, .. } => self.durable(end, out),
            Event::Replicated { end, last_epoch } => self.replicated(end, last_epoch, out),
            Event::Restarted { end, last_epoch } => self.restarted(end, last_epoch),
            Event::FetchAnswered { leader, epoch, high_watermark } => {
                self.fetch_answered(leader, epoch, high_watermark, out);
            }
            Event::Fetched { replica, end, .. } => self.fetched(replica, end, out),
            Event::FetchedSnapshot { replica, .. } => self.fetched_snapshot(replica, out),
            Event::Learned(known) => {
                self.learn(known, out);
            }
            Event::LeaderGone { leader, epoch } => self.leader_gone(leader, epoch, out),
            Event::Received { id, request } => {
                let answer = self.received(request, out);
                out.push(Effect::Answer { to: id, answer });
            }
            Event::Answered { from, answer } => self.answered(from, answer, out),
            Event::Timer(timer) => self.rang(timer, out),
            Event::Shutdown => self.resign(out),
        }
        self.check_invariants(before, &effects);
        effects
    }

    /// Notes a control record that this node appended beside the epoch's start, or replicated. Voters
    /// count from then on, committed or not.
    pub fn observe(&mut self, at: Offset, record: &ControlRecord) {
        observe(&mut self.voters, &mut self.kraft_version, at, record);
    }

    /// Forgets voter sets that only a log starting earlier needs.
    pub fn trim(&mut self, log_start: Offset) {
        self.voters.trim(log_start);
        self.kraft_version.trim(log_start);
    }

    /// The present epoch.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch)
    }

    /// What this node is.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// End of this node's log, and the epoch of its last record.
    #[must_use]
    pub fn log_end(&self) -> (Offset, LeaderEpoch) {
        (self.log_end, LeaderEpoch(self.last_epoch))
    }

    /// Id of the directory that this node's log is in.
    #[must_use]
    pub fn directory(&self) -> Uuid {
        self.config.directory
    }

    /// Who leads, if known.
    #[must_use]
    pub fn leader(&self) -> Option<BrokerId> {
        match &self.state {
            State::Leader(_) => Some(self.config.node),
            State::Follower(following) => Some(following.leader),
            State::Unattached | State::Prospective(_) | State::Candidate(_) | State::Resigned => {
                None
            }
        }
    }

    /// What this node tells others of the present epoch.
    #[must_use]
    pub fn known(&self) -> Known {
        let leader = match &self.state {
            State::Prospective(ballot) => ballot.leader,
            _ => self.leader(),
        };
        Known { epoch: self.epoch(), leader }
    }

    /// End of what this node knows to be committed, exclusive. A new leader may know less than its followers, so
    /// other nodes are told [`Self::leader_high_watermark`].
    #[must_use]
    pub fn high_watermark(&self) -> Option<Offset> {
        self.high_watermark
    }

    /// The level of `kraft.version` in force.
    #[must_use]
    pub fn kraft_version(&self) -> i16 {
        self.kraft_version.last().map_or(0, |(_, &level)| level)
    }

    /// The voters, committed or not: the last set in the log counts at once. Empty on an observer that
    /// has not heard of them yet.
    #[must_use]
    pub fn voters(&self) -> &VoterSet {
        self.voters.last().map_or(&self.nobody, |(_, set)| set)
    }

    /// Whether this node decides alone. A log that is being fetched again may name it alone, as it once was.
    #[must_use]
    pub fn is_only_voter(&self) -> bool {
        self.loss().is_none() && self.is_voter() && self.voters().is_only(self.config.node)
    }

    /// What a snapshot that ends at `end` must say of the quorum: `None` below `kraft.version` 1.
    #[must_use]
    pub fn snapshot_voters(&self, end: Offset) -> Option<(i16, VoterSet)> {
        let level = *self.kraft_version.before(end)?;
        let set = self.voters.before(end)?;
        (level >= 1).then(|| (level, set.clone()))
    }

    fn own_key(&self) -> ReplicaKey {
        ReplicaKey { id: self.config.node, directory: self.config.directory }
    }

    fn is_voter(&self) -> bool {
        self.voters().has(self.own_key())
    }

    /// The other voters.
    fn others(&self) -> Vec<BrokerId> {
        self.voters().ids().filter(|id| *id != self.config.node).collect()
    }

    /// Takes over what another node knows of epochs and leaders. Whether that changed this node's state.
    fn learn(&mut self, known: Known, out: &mut Vec<Effect>) -> bool {
        let Known { epoch, leader } = known;
        let leader = leader.filter(|leader| *leader != self.config.node);
        if epoch.0 > self.epoch {
            match leader {
                Some(leader) => self.follow(leader, epoch, out),
                None => self.detach(epoch, out),
            }
            return true;
        }
        let (Some(leader), true) = (leader, epoch.0 == self.epoch) else { return false };
        let is_news = match &self.state {
            State::Unattached | State::Candidate(_) => true,
            State::Prospective(ballot) => ballot.leader.is_none(),
            // An observer takes back that a leader is gone when others still follow it.
            State::Follower(following) => {
                following.leader == leader && following.ended && !self.is_voter()
            }
            State::Leader(_) | State::Resigned => false,
        };
        if is_news {
            self.follow(leader, epoch, out);
        }
        is_news
    }

    /// Nobody is known to lead in `epoch`.
    fn detach(&mut self, epoch: LeaderEpoch, out: &mut Vec<Effect>) {
        if matches!(self.state, State::Leader(_)) {
            out.push(Effect::LostLeadership { epoch: self.epoch() });
        }
        self.enter(epoch);
        self.state = State::Unattached;
        out.push(self.persist());
        self.wait_for_election(out);
        out.push(Effect::FindLeader);
    }

    /// Moves to `epoch`, which may be the present one, and stops all timers.
    fn enter(&mut self, epoch: LeaderEpoch) {
        if epoch.0 > self.epoch {
            self.epoch = epoch.0;
            self.voted = None;
        }
        self.timers.clear();
    }

    fn persist(&self) -> Effect {
        let dynamic = self.kraft_version() >= 1;
        let leader = self.leader();
        let state = ElectionState {
            epoch: self.epoch,
            leader,
            voted: if leader.is_some() { None } else { self.voted },
            voters: if dynamic { Vec::new() } else { self.voters().ids().collect() },
        };
        Effect::Persist { state, version: if dynamic { DataVersion::V1 } else { DataVersion::V0 } }
    }

    fn set_timer(&mut self, timer: Timer, wait: Duration, out: &mut Vec<Effect>) {
        let at = self.now + wait;
        self.timers.insert(timer, at);
        out.push(Effect::SetTimer { timer, at });
    }

    fn rang(&mut self, timer: Timer, out: &mut Vec<Effect>) {
        if self.timers.get(&timer).is_none_or(|at| *at > self.now) {
            return;
        }
        self.timers.remove(&timer);
        match timer {
            Timer::Election => self.election_due(out),
            Timer::Fetch => self.leader_silent(out),
            Timer::CheckQuorum => self.check_quorum(out),
            Timer::BeginQuorumEpoch => self.remind(out),
        }
    }

    /// A random part of `span`.
    fn part_of(&mut self, span: Duration) -> Duration {
        // SplitMix64: waits need to differ, not to be unpredictable.
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.random;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^= bits >> 31;
        let nanos = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX).max(1);
        Duration::from_nanos(bits % nanos)
    }
}

fn observe(
    voters: &mut History<VoterSet>,
    kraft_version: &mut History<i16>,
    at: Offset,
    record: &ControlRecord,
) {
    match record {
        ControlRecord::KRaftVersion(record) => kraft_version.push(at, record.k_raft_version),
        ControlRecord::KRaftVoters(record) => voters.push(at, voter_set(record)),
        _ => {}
    }
}

/// Highest level of `kraft.version` known here.
const KRAFT_VERSION_MAX: i16 = 1;

/// What this node says of itself in the voter set.
pub(crate) const OWN_KRAFT_VERSIONS: LevelRange = LevelRange { min: 0, max: KRAFT_VERSION_MAX };

#[cfg(test)]
mod tests;
