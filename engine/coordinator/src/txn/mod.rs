//! Transactions: which producer has a transactional id, where its transaction has written, how it ends.
//!
//! A [`Shard`] coordinates the transactional ids whose records are in one partition of
//! `__transaction_state`. It is driven as [`Coordinator`] says.
//!
//! ```text
//!              partitions           EndTxn, timeout,             all markers
//!              are added            or a new producer            are written
//!   Empty ───────────────▶ Ongoing ─────────────────▶ Prepare… ─────────────▶ Complete…
//!     ▲                       ▲                                                  │  │
//!     │                       └──────────────── partitions are added ────────────┘  │
//!     └──────────────────────────────────── InitProducerId ─────────────────────────┘
//! ```
//!
//! **Only what is durable is true.** Each change is a record. It takes effect when the record is below
//! the high watermark: then the caller is answered, and markers go out. So a decision that others have
//! heard of can never be lost, and no transaction ends in two ways. Other requests for the same
//! transactional id wait until then, though not for long.
//!
//! **Both protocols**: [`Protocol::V1`], and [`Protocol::V2`] of KIP-890, which gives each transaction an
//! epoch of its own.
//!
//! **Where this differs from Kafka 4.3**: a transaction is aborted when its time is over, not up to ten
//! seconds later; a partition that has seen a newer epoch of the producer counts as done, where Kafka
//! leaves the transaction unfinished until the coordinator moves; a repeated InitProducerId at the last epoch
//! gets its answer again, where Kafka reports an unknown error.
//!
//! **Checked**: after every event, the id that it concerned must satisfy the rules in `invariants`.
//!
//! **Bounded**: by the [`Memory`] that all shards of a core share, by the size of a record, and by
//! `transactional.id.expiration.ms`.

mod add;
mod describe;
mod end;
mod error;
mod expire;
mod init;
mod invariants;
mod load;
mod markers;
mod metadata;
mod partitions;
#[cfg(test)]
mod tests;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

pub use self::add::AddPartitions;
pub use self::describe::{Filter, TransactionDescription, TransactionListing};
pub use self::end::EndTxn;
pub use self::error::TxnError;
pub use self::init::InitProducerId;
pub use self::load::UnknownState;
pub use self::markers::{
    Leader, Marker, MarkerOutcome, MarkersId, PARTITIONS_MAX, REQUESTS_MAX, WriteMarkers,
};
pub use self::metadata::TxnState;
pub use self::partitions::Partitions;

use self::markers::Sender;
use self::metadata::Metadata;
use self::waiting::Waiting;
use crate::host::{AppendFailure, AppendId, Coordinator, Effect, Entry, Now, Outbox, Ticket};
use crate::memory::{Charge, Memory};

/// A producer id with its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    /// Given out once in the cluster.
    pub id: i64,
    /// Of two producers with the same id, the one with the lower epoch is fenced.
    pub epoch: i16,
}

impl Producer {
    /// No producer, as requests and answers say it.
    pub const NONE: Self = Self { id: -1, epoch: -1 };
}

/// Which protocol a producer follows. The version of its request tells: Produce 12, TxnOffsetCommit 5
/// and EndTxn 5 are the first of [`Protocol::V2`]. Leaders ask with AddPartitionsToTxn 5 for such producers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The producer adds partitions itself, and keeps its epoch.
    V1,
    /// KIP-890: partitions' leaders add them, and the epoch rises with each transaction.
    V2,
}

impl Protocol {
    /// That of a level of the feature `transaction.version`.
    #[must_use]
    pub fn of_level(level: i16) -> Self {
        if level >= 2 { Self::V2 } else { Self::V1 }
    }

    /// As records and markers have it.
    fn level(self) -> i16 {
        match self {
            Self::V1 => 0,
            Self::V2 => 2,
        }
    }
}

/// What is configured about transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnSettings {
    /// `transaction.max.timeout.ms`.
    pub timeout_ms_max: i32,
    /// `transactional.id.expiration.ms`.
    pub expiration_ms: i64,
    /// Bytes of records in one append: a batch must be able to hold them.
    pub append_bytes_max: usize,
    /// How long a request waits for the transaction before it to end, until the client is told to try again.
    pub patience: Duration,
    /// A bug that a simulation has planted; none on a real node.
    pub plant: Option<PlantedBug>,
}

/// A bug in transactions. A real broker has none of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlantedBug {
    /// Markers are sent before the decision is durable.
    EarlyMarkers,
    /// A transaction is aborted without its producer being fenced, which then goes on with the rest.
    UnfencedProducers,
}

/// What transactions need of the cluster around them.
pub trait Cluster: fmt::Debug {
    /// A producer id that nobody has had. None while the broker is fetching new ones.
    fn next_producer_id(&self) -> Option<i64>;

    /// Who leads a partition.
    fn leader(&self, topic: &str, partition: i32) -> Leader;

    /// The finalized level of the feature `transaction.version`.
    fn transaction_version(&self) -> i16;
}

/// What a request is answered: what to produce with, or [`Producer::NONE`] where the answer has no room
/// for it.
pub type Answer = Result<Producer, TxnError>;

/// The transactional ids of one partition of `__transaction_state`.
#[derive(Debug)]
pub struct Shard {
    /// Leader epoch of the partition.
    epoch: i32,
    settings: Rc<TxnSettings>,
    memory: Rc<Memory>,
    cluster: Rc<dyn Cluster>,
    ids: BTreeMap<Rc<str>, TransactionalId>,
    /// When to look at which id again; at most one entry each.
    wakes: BTreeSet<(Duration, Rc<str>)>,
    sender: Sender,
    out: Outbox<Answer, WriteMarkers, Then>,
    /// The first invariant that was found broken.
    violation: Option<String>,
}

/// A transactional id.
#[derive(Debug)]
struct TransactionalId {
    /// What its newest durable record says.
    metadata: Metadata,
    /// Whether another record is under way. There is one at most.
    changing: bool,
    /// When an open transaction is aborted.
    timeout_at: Option<Duration>,
    /// Partitions whose marker has to be sent again.
    to_resend: Partitions,
    /// How often in a row markers of this transaction could not be written.
    failures: u32,
    /// When an open transaction is aborted, or markers are sent again.
    due: Option<Duration>,
    /// A request that waits for the end of the transaction.
    waiting: Option<Waiting>,
    /// Its entry in [`Shard::wakes`].
    wake: Option<Duration>,
    charge: Charge,
}

/// What a durable record leads to.
#[derive(Debug)]
enum Then {
    /// A transactional id changes.
    Change { id: Rc<str>, next: Box<Metadata>, told: Option<(Vec<Ticket>, Answer)> },
    /// Transactional ids are forgotten.
    Forget(Vec<Rc<str>>),
}

impl Shard {
    /// A shard that knows nothing yet. `epoch` is the leader epoch of its partition.
    #[must_use]
    pub fn new(
        epoch: i32,
        settings: Rc<TxnSettings>,
        memory: &Rc<Memory>,
        cluster: Rc<dyn Cluster>,
    ) -> Self {
        Self {
            epoch,
            settings,
            memory: Rc::clone(memory),
            cluster,
            ids: BTreeMap::new(),
            wakes: BTreeSet::new(),
            sender: Sender::default(),
            out: Outbox::default(),
            violation: None,
        }
    }

    /// How many transactional ids there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Whether there is no transactional id.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Appends the next state of a transactional id. Once it is durable, it holds, and the caller is told.
    fn change(
        &mut self,
        now: Now,
        id: &Rc<str>,
        next: Metadata,
        told: Option<(Vec<Ticket>, Answer)>,
    ) -> Result<(), TxnError> {
        self.check_change(id, &next)?;
        let max = self.settings.append_bytes_max;
        let record = next.record(id, self.cluster.transaction_version());
        let bytes = record.as_ref().map_or(usize::MAX, Entry::bytes);
        // The record of the decision has a few bytes more. There must be room for it, or the transaction
        // could never end.
        let reserved = if next.state == TxnState::Ongoing { DECISION_BYTES } else { 0 };
        let record = record.filter(|_| bytes.saturating_add(reserved) <= max);
        let Some(record) = record else { return Err(TxnError::TooLarge { bytes, max }) };
        if next.state.is_ending() && self.settings.plant == Some(PlantedBug::EarlyMarkers) {
            self.changed(now, id, next.clone());
        }
        let known = self.ids.entry(Rc::clone(id));
        known.or_insert_with(|| TransactionalId::new(&self.memory, id)).changing = true;
        self.out
            .append(vec![record], Then::Change { id: Rc::clone(id), next: Box::new(next), told });
        Ok(())
    }

    /// The next state is durable.
    fn changed(&mut self, now: Now, id: &Rc<str>, next: Metadata) {
        let Some(known) = self.ids.get_mut(id) else { return };
        let begins = next.state == TxnState::Ongoing && known.metadata.state != TxnState::Ongoing;
        known.changing = false;
        known.metadata = next;
        known.charge.set(ID_BYTES + id.len() + known.metadata.partitions.bytes());
        if begins {
            known.timeout_at = known.metadata.timeout_at(now);
        }
        if known.metadata.state.is_ending() {
            known.failures = 0;
            let partitions = known.metadata.partitions.clone();
            self.set_due(id, None);
            self.send_markers(now, id, &partitions);
        } else {
            self.watch(now, id);
        }
    }

    /// The next state will never be: the present one goes on.
    fn not_changed(&mut self, now: Now, id: &Rc<str>) {
        let Some(known) = self.ids.get_mut(id) else { return };
        known.changing = false;
        if known.metadata.is_none() {
            self.forget(id);
        } else {
            self.watch(now, id);
        }
    }

    /// Sets when to look at an id again by itself.
    fn watch(&mut self, now: Now, id: &Rc<str>) {
        let Some(known) = self.ids.get(id) else { return };
        let at = match known.metadata.state {
            // If it is over already, its abort has just failed.
            TxnState::Ongoing => {
                let soon = now.at + RETRY_AFTER;
                known.timeout_at.map(|at| if at > now.at { at } else { soon })
            }
            TxnState::PrepareCommit | TxnState::PrepareAbort => Some(now.at + RETRY_AFTER),
            TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort => None,
        };
        self.set_due(id, at);
    }

    /// Aborts a transaction whose time is over, or sends markers again.
    fn act(&mut self, now: Now, id: &Rc<str>) {
        self.set_due(id, None);
        // What is under way sets the next time when it is done.
        let known = self.ids.get(id).filter(|known| !known.changing);
        let Some(state) = known.map(|known| known.metadata.state) else { return };
        if state.is_ending() {
            self.resend(now, id);
        } else if state == TxnState::Ongoing && self.abort_unasked(now, id).is_err() {
            self.watch(now, id);
        }
    }

    /// Forgets an id. The client whose request waits for it begins anew.
    fn forget(&mut self, id: &Rc<str>) {
        self.send_back(id, TxnError::ConcurrentTransactions);
        self.set_due(id, None);
        self.ids.remove(id);
    }

    fn set_due(&mut self, id: &Rc<str>, at: Option<Duration>) {
        if let Some(known) = self.ids.get_mut(id) {
            known.due = at;
        }
        self.rearm(id);
    }

    /// Notes when the id has to be looked at next.
    fn rearm(&mut self, id: &Rc<str>) {
        let Some(known) = self.ids.get_mut(id) else { return };
        let waits_until = known.waiting.as_ref().map(|waiting| waiting.until);
        let at = known.due.into_iter().chain(waits_until).min();
        if let Some(former) = std::mem::replace(&mut known.wake, at) {
            self.wakes.remove(&(former, Rc::clone(id)));
        }
        if let Some(at) = at {
            self.wakes.insert((at, Rc::clone(id)));
        }
    }
}

impl Coordinator for Shard {
    type Answer = Answer;
    type Ask = WriteMarkers;

    fn poll_effect(&mut self) -> Option<Effect<Answer, WriteMarkers>> {
        self.out.poll()
    }

    fn next_deadline(&self) -> Option<Duration> {
        self.wakes.first().map(|(at, _)| *at)
    }

    /// Aborts transactions that have been open for too long, and tries markers again.
    fn expire_due(&mut self, now: Now) {
        while let Some((at, id)) = self.wakes.first().cloned()
            && at <= now.at
        {
            let Some(known) = self.ids.get(&id) else {
                self.wakes.pop_first();
                continue;
            };
            let is_due = known.due.is_some_and(|at| at <= now.at);
            if known.waiting.as_ref().is_some_and(|waiting| waiting.until <= now.at) {
                self.send_back(&id, TxnError::ConcurrentTransactions);
            }
            if is_due {
                self.act(now, &id);
            }
            self.rearm(&id);
            self.check_invariants(&id);
        }
    }

    /// None: the shard says only what is durable.
    fn unsettled(&self) -> Option<AppendId> {
        None
    }

    fn appended(&mut self, now: Now, id: AppendId, outcome: Result<(), AppendFailure>) {
        match self.out.take(id) {
            None => {}
            Some(Then::Forget(ids)) => self.forgotten(now, ids, outcome.is_ok()),
            Some(Then::Change { id, next, told }) => {
                if let Some((tickets, answer)) = told {
                    let max = self.settings.append_bytes_max;
                    let failed = |failure| match failure {
                        AppendFailure::TooLarge => TxnError::TooLarge { bytes: max, max },
                        _ => TxnError::Unwritten,
                    };
                    self.answer_all(&tickets, outcome.map_err(failed).and(answer));
                }
                match outcome {
                    Ok(()) => self.changed(now, &id, *next),
                    Err(_) => self.not_changed(now, &id),
                }
                self.try_waiting(now, &id);
                self.check_invariants(&id);
            }
        }
    }

    /// Goes on with what was decided, and times open transactions.
    fn loaded(&mut self, now: Now) {
        self.begin_again(now);
    }

    fn unload(&mut self) {
        for then in self.out.take_all() {
            if let Then::Change { told: Some((tickets, _)), .. } = then {
                self.answer_all(&tickets, Err(TxnError::NotCoordinator));
            }
        }
        let ids: Vec<_> = self.ids.keys().cloned().collect();
        ids.iter().for_each(|id| self.send_back(id, TxnError::NotCoordinator));
        self.ids.clear();
        self.wakes.clear();
        self.sender = Sender::default();
    }
}

impl TransactionalId {
    /// One without a record.
    fn new(memory: &Rc<Memory>, id: &str) -> Self {
        Self {
            metadata: Metadata::none(),
            changing: false,
            timeout_at: None,
            to_resend: Partitions::default(),
            failures: 0,
            due: None,
            waiting: None,
            wake: None,
            charge: Charge::new(memory, ID_BYTES + id.len()),
        }
    }
}

/// Whether it can be a transactional id.
fn check_id(id: &str) -> Result<(), TxnError> {
    match id.len() {
        0 => Err(TxnError::InvalidRequest("the transactional id is empty")),
        len if len > ID_LEN_MAX => {
            Err(TxnError::InvalidRequest("the transactional id is longer than 32767 bytes"))
        }
        _ => Ok(()),
    }
}

/// What a transactional id takes, beside its name and partitions.
const ID_BYTES: usize = 512;
/// A record's key has a length of 15 bits.
const ID_LEN_MAX: usize = 32_767;
/// What the record of a decision may have more than the one before it: two producer ids and a version.
const DECISION_BYTES: usize = 32;
/// Pause after a record that could not be written.
const RETRY_AFTER: Duration = Duration::from_millis(500);
