//! A voter that may lack votes that it gave, or records that it acknowledged. It earns its vote back in two steps:
//!
//! 1. It asks other voters for their epochs. Until enough have responded its fetches must not count: it could
//!    give a majority to a leader that it helped to replace.
//! 2. It fetches everything that the leader has committed. Only then does it vote.
//!
//! | why it is blank | what differs |
//! |---|---|
//! | a static voter starts with an empty log | a new cluster needs neither step, once all its voters know that nobody has a log |
//! | [`Loss::Log`] | it learns the voters from the log, so its fetches count only after both steps |
//! | [`Loss::Votes`] | its log is whole, so the first step is enough |
//!
//! From `kraft.version` 1 on an empty disk has a new directory id, and is no voter at all. A damaged one keeps its id.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::ids::{BrokerId, Offset};

use super::{Effect, Quorum, State};

/// What a controller is known to have lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// `quorum-state`.
    Votes,
    /// Records of the log, and perhaps `quorum-state`.
    Log,
}

/// What a blank voter has heard since its start.
#[derive(Clone, Debug, Default)]
pub(super) struct Blank {
    /// None if the log was merely empty.
    loss: Option<Loss>,
    /// Voters whose logs are empty too.
    empty: BTreeSet<BrokerId>,
    /// Voters whose epochs this node has reached.
    heard: BTreeSet<BrokerId>,
    /// When it may ask the others again.
    asks_at: Duration,
}

impl Blank {
    pub(super) fn after(loss: Loss) -> Self {
        Self { loss: Some(loss), ..Self::default() }
    }
}

impl Quorum {
    /// Whether this voter has no vote yet. The shell notes that on disk before it appends, and passes it to the
    /// next start as [`Recovered::was_blank`](super::Recovered::was_blank).
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.loss().is_some() || self.blank.is_some() && self.is_voter()
    }

    /// What this node has lost and not recovered yet. Until then its set of voters may be an old one.
    #[must_use]
    pub fn loss(&self) -> Option<Loss> {
        self.blank.as_ref()?.loss
    }

    /// Whether a leader may count what this node has fetched. If not, the node fetches without its id.
    #[must_use]
    pub fn may_be_counted(&self) -> bool {
        self.loss().is_none() && !self.needs_epochs()
    }

    /// Whether the first step is still to be done.
    fn needs_epochs(&self) -> bool {
        let Some(blank) = &self.blank else { return false };
        let voters = self.voters();
        // So many others share a member with every majority that this node was part of.
        let needed = voters.voters.len().div_ceil(2);
        self.is_voter()
            && (blank.loss.is_some() || self.kraft_version() < 1)
            && voters.ids().filter(|id| blank.heard.contains(id)).count() < needed
    }

    /// A voter has asked for a vote, and its log ends at `log_end`.
    pub(super) fn note_log_of(&mut self, voter: BrokerId, log_end: Offset, out: &mut Vec<Effect>) {
        // It may have lost its disk, and then its fetches do not tell the leader so.
        if let State::Leader(leadership) = &mut self.state {
            let of_voter = leadership.replicas.iter_mut().filter(|(key, _)| key.id == voter);
            of_voter.for_each(|(_, progress)| progress.end = progress.end.min(log_end));
        }
        let others = self.others();
        let Some(blank) = &mut self.blank else { return };
        match log_end {
            Offset::ZERO => blank.empty.insert(voter),
            _ => blank.empty.remove(&voter),
        };
        // A node that has lost a log knows that the cluster is not new.
        if blank.loss.is_none() && others.iter().all(|other| blank.empty.contains(other)) {
            self.blank = None;
        }
        self.note_heard(voter, out);
    }

    /// This node has heard of a voter, and is in that voter's epoch or a later one.
    pub(super) fn note_heard(&mut self, voter: BrokerId, out: &mut Vec<Effect>) {
        let Some(blank) = &mut self.blank else { return };
        blank.heard.insert(voter);
        if self.needs_epochs() {
            return;
        }
        if self.loss() == Some(Loss::Votes) && self.is_voter() {
            // It may have voted in this epoch already. A vote for itself rules out another.
            self.voted = self.voted.or(Some(self.own_key()));
            self.blank = None;
            return out.push(self.persist());
        }
        let State::Follower(following) = &self.state else { return };
        // A new leader's high watermark may lag. Its first record follows all that was committed before.
        let has_all = following.committed > Offset::ZERO
            && self.log_end >= following.committed
            && self.last_epoch == self.epoch;
        if has_all {
            self.blank = None;
        }
    }

    /// Asks by a pre-vote, which changes nothing at the other voters.
    pub(super) fn ask_for_epochs(&mut self, out: &mut Vec<Effect>) {
        if self.needs_epochs()
            && let Some(blank) = self.blank.as_mut().filter(|blank| blank.asks_at <= self.now)
        {
            blank.asks_at = self.now + ASKS_AGAIN;
            self.ask_for_votes(true, out);
        }
    }
}

const ASKS_AGAIN: Duration = Duration::from_millis(200);
