//! DescribeTransactions and ListTransactions.

use std::ops::Bound;

use super::metadata::Metadata;
use super::{CurrentTime, Partitions, Producer, Shard, TxnError, TxnState};
use crate::memory::MemoryUsers;

/// A transactional id and its newest transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct TransactionDescription {
    /// The state of the transaction.
    pub state: TxnState,
    /// The transaction timeout, after which an open transaction is aborted.
    pub timeout_ms: i32,
    /// When the transaction began, in Unix ms; −1 if there is none.
    pub start_ms: i64,
    /// The producer that owns the transactional id.
    pub producer: Producer,
    /// The transaction's partitions that have no marker yet.
    pub partitions: Partitions,
}

/// One entry of a ListTransactions response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    /// The transactional id.
    pub id: String,
    /// The id of the producer that owns the transactional id.
    pub producer_id: i64,
    /// The state of the newest transaction.
    pub state: TxnState,
}

/// The filters of a ListTransactions request. An empty or `None` filter allows all.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only these producer ids.
    pub producer_ids: Vec<i64>,
    /// Only these states. If a request names only unknown states, nothing matches: the caller must
    /// skip the shard.
    pub states: Vec<TxnState>,
    /// Only transactions that have been open for longer than this; a negative value allows all.
    pub open_for_ms: Option<i64>,
}

impl MemoryUsers for Shard {
    fn users_after(
        &self,
        after: Option<&str>,
        count: usize,
        each: &mut dyn FnMut(&str, usize),
    ) -> Option<String> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let ids = self.ids.range::<str, _>((from, Bound::Unbounded)).take(count);
        let last = ids.inspect(|(name, id)| each(name, id.charge.bytes())).last();
        last.map(|(name, _)| name.to_string())
    }
}

impl Shard {
    /// Describes a transactional id.
    ///
    /// # Errors
    /// The transactional id is invalid or unknown.
    pub fn describe(&self, id: &str) -> Result<TransactionDescription, TxnError> {
        super::check_id(id)?;
        let known = self.ids.get(id).filter(|known| !known.metadata.is_none());
        let metadata = &known.ok_or(TxnError::NotFound)?.metadata;
        Ok(TransactionDescription {
            state: metadata.state,
            timeout_ms: metadata.timeout_ms,
            start_ms: metadata.start_ms,
            producer: metadata.producer,
            partitions: metadata.partitions.clone(),
        })
    }

    /// The state of each transactional id.
    pub fn states(&self) -> impl Iterator<Item = TxnState> + '_ {
        let known = self.ids.values().filter(|known| !known.metadata.is_none());
        known.map(|known| known.metadata.state)
    }

    /// The transactional ids that pass the filter, sorted.
    pub fn list<'a>(
        &'a self,
        now: CurrentTime,
        filter: &'a Filter,
    ) -> impl Iterator<Item = TransactionListing> + 'a {
        let known = self.ids.iter().filter(|(_, known)| !known.metadata.is_none());
        let allowed = known.filter(move |(_, known)| filter.allows(now, &known.metadata));
        allowed.map(|(id, known)| TransactionListing {
            id: id.to_string(),
            producer_id: known.metadata.producer.id,
            state: known.metadata.state,
        })
    }
}

impl Filter {
    fn allows(&self, now: CurrentTime, metadata: &Metadata) -> bool {
        let open_ms = now.wall_ms.saturating_sub(metadata.start_ms);
        (self.producer_ids.is_empty() || self.producer_ids.contains(&metadata.producer.id))
            && (self.states.is_empty() || self.states.contains(&metadata.state))
            && self.open_for_ms.is_none_or(|min| min < 0 || open_ms > min)
    }
}
