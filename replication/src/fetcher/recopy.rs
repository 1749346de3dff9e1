//! Decides whether a follower of a compacted log may append a response, or must copy the log again.
//!
//! The leader [finds most such cases](crate::isr::catch_up). Two are left to the follower:
//! - Its log lacks records because of later ones that it does not have, and the leader is not the one from which it
//!   has copied them. After an unclean election those later records never come.
//! - The leader is Apache Kafka, and does not say what it has removed. Any missing record may
//!   then have been a tombstone or a marker, unless it is too young for that.

use std::time::Duration;

use engine::batch::Batches;
use engine::ids::Offset;

/// What the metadata promises of a replica. In the ISR and in the ELR, it has all that is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    Isr,
    Elr,
    Neither,
}

/// A follower's log, and a response that would continue it.
#[derive(Clone, Copy, Debug)]
pub struct Continuation {
    pub membership: Membership,
    pub log: LocalLogState,
    /// The time since the follower last advanced in a copy from this leader; `None` if it has begun none.
    pub copy_idle: Option<Duration>,
    /// Whether the log ends below the leader's high watermark.
    pub lags: bool,
    /// Whether the response lacks records, and the leader does not say whether it has removed any that matter.
    pub has_unexplained_gap: bool,
    /// How far the timestamp of the follower's last batch is from the present, if that is known.
    pub age: Option<Duration>,
    /// `delete.retention.ms`
    pub retention: Duration,
}

/// The state of a follower's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalLogState {
    Empty,
    /// The log has no records, but a transaction is open whose records retention has deleted.
    EmptyInTransaction,
    /// See [`engine::partition::Partition::lacks_successors`].
    LacksSuccessors,
    Complete,
}

/// What the follower does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecopyDecision {
    /// The follower appends the response.
    No,
    /// The follower appends the response, and its log counts as complete up to its end.
    IsComplete,
    /// The follower appends nothing until it has left the ISR.
    Later,
    /// The follower copies the log again, for this reason.
    Now(&'static str),
}

impl Continuation {
    #[must_use]
    pub fn decide(&self) -> RecopyDecision {
        let is_promised = self.membership != Membership::Neither && !self.lags;
        let reason = match self.log {
            LocalLogState::Empty => return RecopyDecision::IsComplete,
            LocalLogState::EmptyInTransaction if !self.lags => return RecopyDecision::IsComplete,
            LocalLogState::EmptyInTransaction => {
                "the leader may have removed the marker of a transaction that is open here"
            }
            LocalLogState::LacksSuccessors if is_promised => return RecopyDecision::IsComplete,
            LocalLogState::LacksSuccessors if self.copy_idle.is_none() => {
                "compaction has removed records here because of later ones, which this leader may lack"
            }
            _ if self.lags && self.has_unexplained_gap && !self.is_gap_harmless() => {
                "the leader has compacted later offsets, and does not say whether it has removed tombstones or markers"
            }
            _ => return RecopyDecision::No,
        };
        if self.membership == Membership::Isr {
            RecopyDecision::Later
        } else {
            RecopyDecision::Now(reason)
        }
    }

    fn is_gap_harmless(&self) -> bool {
        // The missing records were written after the last batch. The other half allows for wrong clocks.
        let is_young = self.age.is_some_and(|age| age < self.retention / 2);
        // Such a leader does not wait for a slow copy, so another attempt would be no safer and might never end.
        let is_copying =
            self.copy_idle.is_some_and(|idle| idle < (self.retention / 2).max(IDLE_MAX));
        is_young || is_copying
    }
}

/// Whether `records`, which were fetched from offset `from`, lack any record. Also returns where they end.
#[must_use]
pub fn find_gap(from: Offset, records: &[u8]) -> (bool, Offset) {
    Batches::new(records).map_while(Result::ok).fold((false, from), |(has_gap, next), batch| {
        let is_thinned = batch.records_count <= batch.last_offset_delta;
        (has_gap || is_thinned || batch.base_offset > next, batch.next_offset())
    })
}

/// A copy may always pause for this long, as under a throttle.
const IDLE_MAX: Duration = Duration::from_mins(10);

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);
    const GAP: Continuation = Continuation {
        membership: Membership::Neither,
        log: LocalLogState::Complete,
        copy_idle: None,
        lags: true,
        has_unexplained_gap: true,
        age: None,
        retention: Duration::from_hours(24),
    };

    fn copies(case: Continuation) -> bool {
        matches!(case.decide(), RecopyDecision::Now(_))
    }

    #[test]
    fn a_gap_that_the_leader_does_not_explain_must_be_young_or_part_of_a_copy() {
        assert!(copies(GAP) && copies(Continuation { age: Some(13 * HOUR), ..GAP }));
        assert!(copies(Continuation { copy_idle: Some(13 * HOUR), ..GAP }));
        for harmless in [
            Continuation { age: Some(11 * HOUR), ..GAP },
            Continuation { has_unexplained_gap: false, ..GAP },
            Continuation { copy_idle: Some(HOUR / 60), retention: Duration::ZERO, ..GAP },
        ] {
            assert_eq!(harmless.decide(), RecopyDecision::No, "{harmless:?}");
        }
        assert_eq!(
            Continuation { log: LocalLogState::Empty, ..GAP }.decide(),
            RecopyDecision::IsComplete
        );
        assert!(copies(Continuation { log: LocalLogState::EmptyInTransaction, ..GAP }));
    }

    #[test]
    fn an_unfinished_copy_continues_only_from_the_same_leader() {
        let part =
            Continuation { log: LocalLogState::LacksSuccessors, has_unexplained_gap: false, ..GAP };
        assert!(copies(part) && copies(Continuation { lags: false, ..part }));
        assert_eq!(
            Continuation { copy_idle: Some(99 * HOUR), ..part }.decide(),
            RecopyDecision::No
        );
    }

    #[test]
    fn a_replica_on_which_an_election_counts_keeps_its_log() {
        assert_eq!(
            Continuation { membership: Membership::Isr, ..GAP }.decide(),
            RecopyDecision::Later
        );
        for membership in [Membership::Isr, Membership::Elr] {
            let case = Continuation {
                membership,
                log: LocalLogState::LacksSuccessors,
                lags: false,
                ..GAP
            };
            assert_eq!(case.decide(), RecopyDecision::IsComplete);
        }
    }
}
