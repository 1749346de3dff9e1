//! Effects of a shard.

use std::rc::Rc;

use wire::error::EncodeError;
use wire::record::group::GroupRecord;

use super::GroupError;
use super::classic::{self, Joined, Synced};
use super::consumer::{self, HeartbeatOutcome};
use super::offsets::Change;
use crate::host::{AppendId, Effect, Entry, InTxn, Outbox, Ticket, TxnEnd};

/// Find out which topics these expressions of a group stand for, and tell
/// [`Shard::resolved`](super::Shard::resolved).
#[derive(Clone, Debug, PartialEq)]
pub struct Resolve {
    /// The group.
    pub group: Rc<str>,
    /// Valid expressions: [`Pattern`](super::Pattern)s.
    pub patterns: Vec<Rc<str>>,
    /// Only topics count that this user may describe.
    pub user: String,
    /// Where the user is, as the member's heartbeat said it.
    pub client_host: String,
}

/// What a request is told.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// To a join: the member's generation, or why not and the id that the member is to use.
    Joined(Result<Joined, (GroupError, String)>),
    /// To a sync: the member's assignment.
    Synced(Result<Synced, GroupError>),
    /// To a heartbeat of a consumer group's member: what it is to have.
    Heartbeat(Result<HeartbeatOutcome, GroupError>),
    /// For requests with several parts: the result of each, or why nothing was done.
    Parts(Result<Vec<Result<(), GroupError>>, GroupError>),
}

impl Answer {
    /// The answer, now that the outcome of the records that it waited for is known.
    pub(super) fn after(self, written: Result<(), GroupError>) -> Self {
        match written {
            Ok(()) => self,
            Err(error) => self.failed(error),
        }
    }

    /// The same, had it not been written.
    pub(super) fn failed(self, error: GroupError) -> Self {
        match self {
            Self::Joined(Ok(joined)) => Self::Joined(Err((error, joined.member))),
            Self::Joined(Err((_, member))) => Self::Joined(Err((error, member))),
            Self::Synced(_) => Self::Synced(Err(error)),
            Self::Heartbeat(_) => Self::Heartbeat(Err(error)),
            Self::Parts(_) => Self::Parts(Err(error)),
        }
    }
}

/// What an append leads to.
#[derive(Debug)]
pub(super) enum AfterAppend {
    /// Answers that wait for nothing else.
    Answers(Vec<(Ticket, Answer)>),
    /// Offsets of a group change.
    Offsets { group: Rc<str>, changes: Vec<Change>, answer: Option<(Ticket, Answer)> },
    /// Offsets are kept that take effect with a transaction.
    TxnOffsets { group: Rc<str>, changes: Vec<Change>, producer_id: i64, answer: (Ticket, Answer) },
    /// A transaction has ended.
    TxnEnd { end: TxnEnd, ticket: Ticket },
    /// A group and its offsets are forgotten.
    GroupDeleted { group: Rc<str>, changes: Vec<Change>, answer: Option<(Ticket, Answer)> },
    /// A classic group goes on.
    Classic { group: Rc<str>, then: classic::AfterStore },
    /// This of a consumer group is kept.
    Consumer { group: Rc<str>, keys: Vec<consumer::Key>, answers: Vec<(Ticket, Answer)> },
}

impl AfterAppend {
    /// The outcome will never be known.
    pub(super) fn abandon(self, out: &mut Out, error: GroupError) {
        match self {
            Self::Answers(answers) | Self::Consumer { answers, .. } => {
                for (ticket, answer) in answers {
                    out.answer(ticket, answer.failed(error));
                }
            }
            Self::Offsets { answer, .. } | Self::GroupDeleted { answer, .. } => {
                if let Some((ticket, answer)) = answer {
                    out.answer(ticket, answer.failed(error));
                }
            }
            Self::TxnOffsets { answer: (ticket, answer), .. } => {
                out.answer(ticket, answer.failed(error));
            }
            Self::TxnEnd { ticket, .. } => out.answer(ticket, Answer::Parts(Err(error))),
            Self::Classic { then, .. } => then.abandon(out, error),
        }
    }
}

/// Effects not taken yet, and what waits for appends.
#[derive(Debug, Default)]
pub(super) struct Out {
    outbox: Outbox<Answer, Resolve, AfterAppend>,
    /// Begun so far.
    pub(super) rebalances: u64,
}

impl Out {
    pub(super) fn poll(&mut self) -> Option<Effect<Answer, Resolve>> {
        self.outbox.poll()
    }

    pub(super) fn answer(&mut self, ticket: Ticket, answer: Answer) {
        self.outbox.answer(ticket, answer);
    }

    pub(super) fn ask(&mut self, question: Resolve) {
        self.outbox.ask(question);
    }

    pub(super) fn append(&mut self, records: Vec<Entry>, then: AfterAppend) -> AppendId {
        self.outbox.append(records, then)
    }

    /// The same for a transaction.
    pub(super) fn append_in_txn(&mut self, records: Vec<Entry>, in_txn: InTxn, then: AfterAppend) {
        self.outbox.append_in_txn(records, in_txn, then);
    }

    /// The newest append whose outcome is unknown.
    pub(super) fn last_append(&self) -> Option<AppendId> {
        self.outbox.last_append()
    }

    /// What waits for an append that may still be under way.
    pub(super) fn then(&mut self, id: AppendId) -> Option<&mut AfterAppend> {
        self.outbox.waiting(id)
    }

    /// What waits for an append whose outcome is known now.
    pub(super) fn take_then(&mut self, id: AppendId) -> Option<AfterAppend> {
        self.outbox.take(id)
    }

    /// The outcome of all appends will never be known.
    pub(super) fn abandon_all(&mut self, error: GroupError) {
        for then in self.outbox.take_all() {
            then.abandon(self, error);
        }
    }
}

/// Encodes records for one batch, if one batch can hold them.
pub(super) fn entries(records: &[GroupRecord], max: usize) -> Result<Vec<Entry>, GroupError> {
    fitting(records.iter().map(entry).collect(), max)
}

/// The same, if one batch can hold them.
pub(super) fn fitting(
    entries: Result<Vec<Entry>, EncodeError>,
    max: usize,
) -> Result<Vec<Entry>, GroupError> {
    let entries = entries.map_err(|_| GroupError::TooLarge { bytes: usize::MAX, max })?;
    match entries.iter().map(Entry::bytes).sum() {
        bytes if bytes > max => Err(GroupError::TooLarge { bytes, max }),
        _ => Ok(entries),
    }
}

fn entry(record: &GroupRecord) -> Result<Entry, EncodeError> {
    let mut both = record.key()?;
    let (key_len, value) = (both.len(), record.value()?);
    both.extend_from_slice(value.as_deref().unwrap_or_default());
    Ok(Entry::new(both, key_len, value.is_some()))
}
