//! What the client has sent, and what of that was acknowledged.

use lean::SortedMap;

/// The requests of a case so far.
#[derive(Clone, Default)]
pub(super) struct Ledger {
    /// The topics whose creation was acknowledged.
    pub(super) topics: SortedMap<&'static str, TopicState>,
    /// Each attempt to write is a record of its own, with a unique value.
    pub(super) records: Vec<Sent>,
    pub(super) transactions: Vec<Decision>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TopicState {
    Exists,
    DeleteSent,
    Deleted,
    /// The topic is deleted, and an undelete may have been sent.
    Kept,
}

#[derive(Clone)]
pub(super) struct Sent {
    pub(super) topic: &'static str,
    pub(super) key: Option<u8>,
    pub(super) value: Vec<u8>,
    /// An index into [`Ledger::transactions`].
    pub(super) transaction: Option<usize>,
    /// The offset at which the record was acknowledged with `acks=all`.
    pub(super) offset: Option<i64>,
    /// Whether its partition came back with `--keep-gaps` after it was sent.
    pub(super) may_be_cut: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    /// The transaction is open or aborted.
    NoCommit,
    CommitSent,
    Committed,
}

impl Ledger {
    /// The acknowledged records of a topic, with their indexes and offsets.
    pub(super) fn acknowledged(&self, topic: &str) -> Vec<(usize, i64)> {
        let records = self.records.iter().enumerate().filter(|(_, sent)| sent.topic == topic);
        records.filter_map(|(index, sent)| Some((index, sent.offset?))).collect()
    }

    /// Whether a record belongs to the tail that `--keep-gaps` has given up. No record before a served one does.
    pub(super) fn is_cut(&self, index: usize, is_served: &dyn Fn(usize) -> bool) -> bool {
        let Sent { topic, may_be_cut, .. } = self.records[index];
        let is_back = |later: usize| {
            let sent = &self.records[later];
            sent.topic == topic && sent.may_be_cut && is_served(later)
        };
        may_be_cut && !(index + 1..self.records.len()).any(is_back)
    }

    /// Whether compaction may have removed a record. `is_served` says whether the log has another one.
    pub(super) fn is_superseded(&self, index: usize, is_served: &dyn Fn(usize) -> bool) -> bool {
        let Sent { topic, key, .. } = self.records[index];
        let replaces = |later: usize| {
            let sent = &self.records[later];
            (sent.topic, sent.key) == (topic, key) && (sent.offset.is_some() || is_served(later))
        };
        key.is_some() && (index + 1..self.records.len()).any(replaces)
    }
}
