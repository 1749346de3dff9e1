//! The quorum as its leader sees it, for DescribeQuorum.

use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch, Offset};
use wire::primitives::Uuid;

use super::lead::Progress;
use super::voters::{ReplicaKey, VoterEndpoint};
use super::{Quorum, State};

/// The quorum as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumDescription {
    pub leader: BrokerId,
    /// The leader's epoch.
    pub epoch: LeaderEpoch,
    /// The end of the committed records, exclusive.
    pub high_watermark: Option<Offset>,
    pub voters: Vec<ReplicaDescription>,
    /// The replicas that follow the log without a vote.
    pub observers: Vec<ReplicaDescription>,
    /// The endpoints of the voters.
    pub nodes: Vec<(BrokerId, Vec<VoterEndpoint>)>,
}

/// The progress of one replica of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaDescription {
    /// The node id.
    pub id: BrokerId,
    /// The directory id; zero if unknown.
    pub directory: Uuid,
    /// The replica's log end offset, if it has fetched.
    pub log_end: Option<Offset>,
    /// The time of the replica's last fetch, in Unix ms.
    pub last_fetch_ms: Option<i64>,
    /// When the replica was last caught up, in Unix ms.
    pub last_caught_up_ms: Option<i64>,
}

impl Quorum {
    /// The other replicas that have fetched from this leader at `since` or later.
    #[must_use]
    pub fn fetched_since(&self, since: Duration) -> Vec<BrokerId> {
        let State::Leader(leadership) = &self.state else { return Vec::new() };
        let recent = leadership.replicas.iter().filter(|(_, progress)| progress.fetched >= since);
        recent.map(|(key, _)| key.id).collect()
    }

    /// Describes the quorum for DescribeQuorum; `None` if this node is not the leader.
    #[must_use]
    pub fn describe(&self, wall_ms: i64) -> Option<QuorumDescription> {
        let State::Leader(leadership) = &self.state else { return None };
        let set = self.voters();
        let wall = |at: Duration| {
            let ago = self.now.saturating_sub(at).as_millis();
            wall_ms - i64::try_from(ago).unwrap_or(i64::MAX)
        };
        let other = |key: ReplicaKey, progress: Option<Progress>| ReplicaDescription {
            id: key.id,
            directory: key.directory,
            log_end: progress.map(|progress| progress.end),
            last_fetch_ms: progress.map(|progress| wall(progress.fetched)),
            last_caught_up_ms: progress.and_then(|progress| progress.caught_up).map(wall),
        };
        let voter = |(&id, voter): (&BrokerId, &super::Voter)| match id == self.config.node {
            true => ReplicaDescription {
                id,
                directory: voter.directory,
                log_end: Some(self.log_end),
                last_fetch_ms: Some(wall_ms),
                last_caught_up_ms: Some(wall_ms),
            },
            false => {
                other(ReplicaKey { id, directory: voter.directory }, leadership.progress(set, id))
            }
        };
        let observers = leadership.replicas.iter().filter(|(key, _)| !set.has(**key));
        Some(QuorumDescription {
            leader: self.config.node,
            epoch: self.epoch(),
            high_watermark: self.leader_high_watermark(),
            voters: set.voters.iter().map(voter).collect(),
            observers: observers.map(|(&key, &progress)| other(key, Some(progress))).collect(),
            nodes: set.voters.iter().map(|(&id, voter)| (id, voter.endpoints.clone())).collect(),
        })
    }
}
