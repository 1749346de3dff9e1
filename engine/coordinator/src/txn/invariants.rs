//! Invariants of a transactional id, checked after every event and before every record is written.
//!
//! A violation is a bug. A debug build panics; otherwise the host stops the coordinator. The rules concern
//! only what this coordinator does, so that no record that Kafka wrote can break them.

use super::metadata::{Metadata, TxnState};
use super::{Producer, Shard, TransactionalId, TxnError};

impl Shard {
    /// The first invariant violation found. A shard with a violation must stop serving.
    #[must_use]
    pub fn violation(&self) -> Option<&str> {
        self.violation.as_deref()
    }

    /// Checks the transactional id that an event affected.
    pub(super) fn check_invariants(&mut self, id: &str) {
        let Some((key, known)) = self.ids.get_key_value(id) else { return };
        let has_timer = known.wake.is_none_or(|at| self.wakes.contains(&(at, key.clone())));
        let rule = known.broken_rule().or((!has_timer).then_some("its timer is not set"));
        if let Some(rule) = rule {
            self.violated(id, rule);
        }
    }

    /// Checks the next record of a transactional id. A record that breaks a rule is never written.
    pub(super) fn check_change(&mut self, id: &str, next: &Metadata) -> Result<(), TxnError> {
        let rule = self.ids.get(id).and_then(|known| match known.changing {
            true => Some("two records are in flight"),
            false => known.metadata.rule_broken_by(next),
        });
        if let Some(rule) = rule {
            self.violated(id, rule);
        }
        self.violation.as_ref().map_or(Ok(()), |_| Err(TxnError::NotCoordinator))
    }

    #[cold]
    fn violated(&mut self, id: &str, rule: &str) {
        // Ignore violations under a planted bug: the simulations must find it from outside.
        if self.settings.plant.is_some() {
            return;
        }
        let state = self.ids.get(id).map_or("none", |known| known.metadata.state.name());
        let violation = format!("transactional id {id:?} in state {state}: {rule}");
        let violation = self.violation.get_or_insert(violation);
        if cfg!(debug_assertions) {
            panic!("{violation}");
        }
    }
}

impl TransactionalId {
    fn broken_rule(&self) -> Option<&'static str> {
        let Self { metadata, changing, due, waiting, to_resend, .. } = self;
        let is_ending = metadata.state.is_ending();
        let goes_on = *changing || due.is_some();
        let waits_until = waiting.as_ref().map(|waiting| waiting.until);
        let times_out = metadata.state == TxnState::Ongoing && self.timeout_at.is_some();
        first_broken([
            (*changing || metadata.producer != Producer::NONE, "it has no record"),
            (waiting.is_none() || *changing || is_ending, "a request waits for nothing"),
            (!times_out || goes_on, "its transaction would never time out"),
            (to_resend.is_empty() || is_ending && goes_on, "markers would never be sent again"),
            (metadata.partitions.contain(to_resend), "a marker goes to a partition that is done"),
            (self.wake == due.iter().copied().chain(waits_until).min(), "its timer is wrong"),
        ])
    }
}

impl Metadata {
    fn rule_broken_by(&self, next: &Self) -> Option<&'static str> {
        use TxnState::{
            CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit,
        };
        let is_allowed = match self.state {
            Ongoing => matches!(next.state, Ongoing | PrepareCommit | PrepareAbort),
            PrepareCommit => next.state == CompleteCommit,
            PrepareAbort => next.state == CompleteAbort,
            Empty | CompleteCommit | CompleteAbort => {
                matches!(next.state, Empty | Ongoing | PrepareAbort) || next.state == self.state
            }
        };
        let (has, gets) = (self.producer, next.producer);
        let keeps_all = has.id == gets.id && next.partitions.contain(&self.partitions);
        first_broken([
            (is_allowed, "the next state cannot follow this one"),
            (has.id != gets.id || has.epoch <= gets.epoch, "the producer's epoch goes back"),
            (self.state != Ongoing || keeps_all, "an open transaction loses partitions"),
            (!self.state.is_ending() || self.partitions.is_empty(), "it ends without all markers"),
        ])
    }
}

fn first_broken<const N: usize>(rules: [(bool, &'static str); N]) -> Option<&'static str> {
    rules.into_iter().find_map(|(holds, rule)| (!holds).then_some(rule))
}
