//! Voters that are added, removed and updated while the quorum runs (KIP-853).
//!
//! A new voter set takes effect as soon as it is in the leader's log, and the next change waits
//! until it is committed. So the majorities of two consecutive sets always share a voter.

use std::time::Duration;

use engine::ids::{BrokerId, Offset};
use wire::record::control::KRaftVersionRecord;

use super::voters::{ReplicaKey, Voter, VoterSet, voters_record};
use super::{Effect, Leadership, OWN_KRAFT_VERSIONS, Quorum, State, observe};
use crate::record::ControlRecord;

/// A change of the voter set.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum VoterChange {
    /// AddRaftVoter: an observer becomes a voter.
    Add(ReplicaKey, Voter),
    /// RemoveRaftVoter.
    Remove(ReplicaKey),
    /// UpdateRaftVoter: a voter's endpoints or supported levels change.
    Update(ReplicaKey, Voter),
    /// `kraft.version` goes from 0 to 1: from then on the log stores the voters, with the details
    /// that they have reported.
    Upgrade,
}

/// Why a change of the voter set is rejected. Each variant's doc names Kafka's error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VoterRejection {
    /// NOT_LEADER_OR_FOLLOWER.
    #[error("this node does not lead the metadata quorum")]
    NotLeader,
    /// REQUEST_TIMED_OUT: try again.
    #[error("an earlier change of the voters, or the start of this epoch, is not committed yet")]
    Busy,
    /// UNSUPPORTED_VERSION.
    #[error("voters can be changed from kraft.version 1 on")]
    StaticVoters,
    /// DUPLICATE_VOTER.
    #[error("the node is a voter already")]
    Duplicate,
    /// VOTER_NOT_FOUND.
    #[error("there is no such voter")]
    NotFound,
    /// REQUEST_TIMED_OUT: try again.
    #[error("the node has not caught up with the metadata log in the last hour")]
    Behind,
    /// INVALID_REQUEST.
    #[error("the last voter cannot be removed")]
    LastVoter,
    /// INVALID_UPDATE_VERSION.
    #[error(
        "voter {0} has not reported yet that it supports kraft.version 1: start it, or upgrade \
         it to a release that does"
    )]
    Silent(BrokerId),
}

impl Quorum {
    /// Changes the voters. `log_end` is where the leader's log ends now, synced or not.
    ///
    /// # Errors
    /// If the change is not possible, either for now or at all.
    pub fn change_voters(
        &mut self,
        now: Duration,
        log_end: Offset,
        change: VoterChange,
    ) -> Result<Vec<Effect>, VoterRejection> {
        self.now = self.now.max(now);
        if let VoterChange::Update(key, voter) = &change
            && self.kraft_version() < 1
        {
            return self.note_reported(*key, voter.clone()).map(|()| Vec::new());
        }
        let State::Leader(leadership) = &self.state else { return Err(VoterRejection::NotLeader) };
        self.check_voters_committed()?;
        let before = self.promises();
        let mut records = Vec::new();
        let mut set = self.voters().clone();
        match change {
            VoterChange::Upgrade => {
                if self.kraft_version() >= 1 {
                    return Ok(Vec::new());
                }
                let record = KRaftVersionRecord { k_raft_version: 1 };
                records.push(ControlRecord::KRaftVersion(record));
                set = self.reported_voters(leadership)?;
            }
            _ if self.kraft_version() < 1 => return Err(VoterRejection::StaticVoters),
            VoterChange::Add(key, voter) => {
                self.may_add(key)?;
                set.voters.insert(key.id, Voter { directory: key.directory, ..voter });
            }
            VoterChange::Remove(key) => {
                if !set.has(key) {
                    return Err(VoterRejection::NotFound);
                }
                if set.voters.len() == 1 {
                    return Err(VoterRejection::LastVoter);
                }
                set.voters.remove(&key.id);
            }
            VoterChange::Update(key, voter) => {
                if !set.has(key) {
                    return Err(VoterRejection::NotFound);
                }
                let voter = Voter { directory: key.directory, ..voter };
                if set.voters.insert(key.id, voter.clone()) == Some(voter) {
                    return Ok(Vec::new());
                }
            }
        }
        records.push(ControlRecord::KRaftVoters(voters_record(&set)));
        let was_alone = self.others().is_empty();
        for (offset, record) in (log_end.0..).zip(&records) {
            observe(&mut self.voters, &mut self.kraft_version, Offset(offset), record);
        }
        let mut effects = vec![Effect::Append { at: log_end, epoch: self.epoch(), records }];
        if was_alone && !self.others().is_empty() {
            self.watch_others(&mut effects);
        }
        self.check_invariants(before, &effects);
        Ok(effects)
    }

    /// Checks that the current voter set is committed. No change or response may depend on a set
    /// that a later leader can revert.
    fn check_voters_committed(&self) -> Result<(), VoterRejection> {
        let (voters_at, _) = self.voters.last().ok_or(VoterRejection::NotLeader)?;
        match self.leader_high_watermark() {
            Some(committed) if voters_at < committed => Ok(()),
            _ => Err(VoterRejection::Busy),
        }
    }

    /// Checks whether a replica could become a voter now. Call this first, so that no request goes
    /// to an address that is not a replica's.
    ///
    /// # Errors
    /// If the replica is already a voter, or has not been caught up lately.
    pub fn may_add(&self, key: ReplicaKey) -> Result<(), VoterRejection> {
        let State::Leader(leadership) = &self.state else { return Err(VoterRejection::NotLeader) };
        if self.kraft_version() < 1 {
            return Err(VoterRejection::StaticVoters);
        }
        if self.voters().voters.contains_key(&key.id) {
            self.check_voters_committed()?;
            return Err(VoterRejection::Duplicate);
        }
        let caught_up = leadership.replicas.get(&key).and_then(|found| found.caught_up);
        match caught_up {
            Some(at) if at + CAUGHT_UP_WITHIN >= self.now => Ok(()),
            _ => Err(VoterRejection::Behind),
        }
    }

    /// Stores the details that a voter reports about itself, for the upgrade to `kraft.version` 1.
    fn note_reported(&mut self, key: ReplicaKey, voter: Voter) -> Result<(), VoterRejection> {
        let is_voter = self.voters().has(key);
        let State::Leader(leadership) = &mut self.state else {
            return Err(VoterRejection::NotLeader);
        };
        if !is_voter {
            return Err(VoterRejection::NotFound);
        }
        leadership.reported.insert(key.id, Voter { directory: key.directory, ..voter });
        Ok(())
    }

    /// The static voters with their reported details. Fails unless all of them have reported.
    fn reported_voters(&self, leadership: &Leadership) -> Result<VoterSet, VoterRejection> {
        let reported = |id: BrokerId| match id == self.config.node {
            true => Some(self.own_voter()),
            false => leadership.reported.get(&id).cloned(),
        };
        let ready = |voter: &Voter| !voter.directory.is_zero() && voter.kraft_version.contains(1);
        let voters = self.voters().ids().map(|id| {
            let voter = reported(id).filter(ready).ok_or(VoterRejection::Silent(id))?;
            Ok((id, voter))
        });
        Ok(VoterSet { voters: voters.collect::<Result<Vec<_>, _>>()?.into_iter().collect() })
    }

    /// This node's entry for the voter set.
    #[must_use]
    pub fn own_voter(&self) -> Voter {
        Voter {
            directory: self.config.directory,
            endpoints: self.config.endpoints.clone(),
            kraft_version: OWN_KRAFT_VERSIONS,
        }
    }

    /// Compares this follower with its entry in the voter set, to find out whether the entry must be updated.
    #[must_use]
    pub fn place(&self) -> VoterEntryStatus {
        let State::Follower(following) = &self.state else { return VoterEntryStatus::Fine };
        let known = self.voters().voters.get(&self.config.node);
        match known {
            _ if !following.heard || self.loss().is_some() => VoterEntryStatus::Fine,
            Some(known) if self.is_voter() => {
                match self.kraft_version() < 1 || *known != self.own_voter() {
                    true => VoterEntryStatus::Differs,
                    false => VoterEntryStatus::Fine,
                }
            }
            Some(known) => VoterEntryStatus::Replaced(ReplicaKey {
                id: self.config.node,
                directory: known.directory,
            }),
            None => VoterEntryStatus::Observer,
        }
    }
}

/// The status of a follower's entry in the voter set of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterEntryStatus {
    /// Nothing needs to be done, or there is no leader to do it.
    Fine,
    /// This voter must send its details to the leader: its entry in the log is out of date or
    /// missing.
    Differs,
    /// The voter set has this node with another directory id, whose disk is gone.
    Replaced(ReplicaKey),
    /// This node is not a voter.
    Observer,
}

/// A replica may become a voter only if it was caught up within this time.
const CAUGHT_UP_WITHIN: Duration = Duration::from_hours(1);
