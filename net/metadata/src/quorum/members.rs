//! The voter set according to this node's log, and changes to it.

use std::rc::Rc;
use std::time::Duration;

use engine::ids::{BrokerId, LeaderEpoch};
use replication::controller::kept;
use replication::image::Image;
use replication::quorum::{ReplicaKey, Voter, VoterChange, VoterEntryStatus, VoterRejection};

use super::{MetadataReplica, Proposal, monotonic};

impl MetadataReplica {
    /// The quorum's epoch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.quorum.borrow().epoch()
    }

    /// How many voters there are.
    pub fn voters(&self) -> usize {
        self.quorum.borrow().voters().voters.len()
    }

    /// The ids in the newest voter set.
    pub(crate) fn voter_ids(&self) -> Vec<BrokerId> {
        self.quorum.borrow().voters().ids().collect()
    }

    /// See [`kept::older_node`].
    pub fn older_node(&self, image: &Image) -> Option<BrokerId> {
        kept::older_node(image, &self.voter_ids())
    }

    /// Whether a replica is in the newest voter set, committed or not.
    pub(crate) fn has_voter(&self, key: ReplicaKey) -> bool {
        self.quorum.borrow().voters().has(key)
    }

    /// Whether a node with this node's id and another directory votes.
    pub(crate) fn has_lost_its_vote(&self) -> bool {
        let quorum = self.quorum.borrow();
        !quorum.is_voter() && quorum.voters().ids().any(|id| id == self.core.node.id)
    }

    /// The other replicas that have fetched from this leader within this time.
    pub(crate) fn fetched_within(&self, time: Duration) -> Vec<BrokerId> {
        self.quorum.borrow().fetched_since(monotonic(&self.core).saturating_sub(time))
    }

    /// Checks whether a replica could be added as a voter now.
    pub(crate) fn may_add(&self, key: ReplicaKey) -> Result<(), VoterRejection> {
        self.quorum.borrow().may_add(key)
    }

    /// This node as a voter.
    pub(crate) fn own_voter(&self) -> Voter {
        self.quorum.borrow().own_voter()
    }

    /// Whether this node's entry in the voter set is correct, outdated or missing.
    pub fn place(&self) -> VoterEntryStatus {
        self.quorum.borrow().place()
    }

    /// Whether this node is a voter.
    pub fn is_voter(&self) -> bool {
        self.quorum.borrow().is_voter()
    }

    /// Warns about a candidate that is not one of the static voters.
    pub(super) fn warn_of_unknown_candidate(&self, id: BrokerId) {
        if self.quorum.borrow().is_stranger(id)
            && self.follower_state.stranger.replace(Some(id)) != Some(id)
        {
            logging::warn!(
                controller = id.0,
                "received a vote request from a controller that controller.quorum.voters does \
                 not name here: the list must be the same on every controller"
            );
        }
    }

    /// Appends a voter change for the controller of `epoch`, which must not write meanwhile.
    /// Returns `None` if there was nothing to write.
    pub(crate) async fn change_voters(
        self: &Rc<Self>,
        epoch: LeaderEpoch,
        change: VoterChange,
    ) -> Result<Option<Proposal>, VoterRejection> {
        let _turn = self.turn.lock().await;
        let appended = || self.appended(epoch).map_err(|_| VoterRejection::NotLeader);
        let (before, end) = (appended()?, self.log.end());
        let effects = self.quorum.borrow_mut().change_voters(monotonic(&self.core), end, change)?;
        if let Err(reason) = self.execute(effects).await {
            logging::error!("failed to write the voter change to the metadata log: {reason}");
            return Err(VoterRejection::Busy);
        }
        self.note_voters();
        Ok(Some(appended()?).filter(|written| *written != before))
    }
}
