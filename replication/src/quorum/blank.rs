//! A static voter that starts with an empty log. Its id alone makes it a voter, but it may have lost its disk, and
//! with it votes and committed records. So it earns its place back in two steps:
//!
//! 1. It asks other voters for their epochs. Until enough have answered its fetches must not count: it could
//!    give a majority to a leader that it helped to replace.
//! 2. It fetches everything that the leader has committed. Only then does it vote.
//!
//! A new cluster needs neither step, once all its voters know that nobody has a log.

use std::collections::BTreeSet;
use std::time::Duration;

use engine::ids::{BrokerId, Offset};

use super::{Effect, Quorum, State};

/// What such a voter has heard since its start.
#[derive(Clone, Debug, Default)]
pub(super) struct Blank {
    /// Voters whose logs are empty too.
    empty: BTreeSet<BrokerId>,
    /// Voters whose epochs this node has reached.
    heard: BTreeSet<BrokerId>,
    /// When it may ask the others again.
    asks_at: Duration,
}

impl Quorum {
    /// Whether this voter has no vote yet. The shell notes that on disk before it appends, and passes it to the
    /// next start as [`Recovered::was_blank`](super::Recovered::was_blank).
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.blank.is_some() && self.is_voter()
    }

    /// Whether a leader may count what this node has fetched. If not, the node fetches without its id.
    #[must_use]
    pub fn may_be_counted(&self) -> bool {
        let Some(blank) = &self.blank else { return true };
        let voters = self.voters();
        // So many others share a member with every majority that this node was part of.
        let needed = voters.voters.len().div_ceil(2);
        !self.is_voter()
            || self.kraft_version() >= 1
            || voters.ids().filter(|id| blank.heard.contains(id)).count() >= needed
    }

    /// A voter has asked for a vote, and its log ends at `log_end`.
    pub(super) fn note_log_of(&mut self, voter: BrokerId, log_end: Offset) {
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
        if others.iter().all(|other| blank.empty.contains(other)) {
            self.blank = None;
        }
        self.note_heard(voter);
    }

    /// This node has heard of a voter, and is in that voter's epoch or a later one.
    pub(super) fn note_heard(&mut self, voter: BrokerId) {
        let Some(blank) = &mut self.blank else { return };
        blank.heard.insert(voter);
        let State::Follower(following) = &self.state else { return };
        // A new leader's high watermark may lag. Its first record follows all that was committed before.
        let has_all = following.committed > Offset::ZERO
            && self.log_end >= following.committed
            && self.last_epoch == self.epoch;
        if has_all && self.may_be_counted() {
            self.blank = None;
        }
    }

    /// Asks by a pre-vote, which changes nothing at the other voters.
    pub(super) fn ask_for_epochs(&mut self, out: &mut Vec<Effect>) {
        if !self.may_be_counted()
            && let Some(blank) = self.blank.as_mut().filter(|blank| blank.asks_at <= self.now)
        {
            blank.asks_at = self.now + ASKS_AGAIN;
            self.ask_for_votes(true, out);
        }
    }
}

const ASKS_AGAIN: Duration = Duration::from_millis(200);
