//! InitProducerId: a producer takes a transactional id over, or goes on with a new epoch.

use std::rc::Rc;

use super::metadata::{EPOCH_MAX, Metadata, TxnState};
use super::waiting::Request;
use super::{Now, Producer, Shard, Ticket, TxnError};

/// Whoever sends this owns the transactional id from then on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InitProducerId<'a> {
    /// The transactional id.
    pub id: &'a str,
    /// After which an open transaction is aborted.
    pub timeout_ms: i32,
    /// What the producer has had so far, to go on with it; [`Producer::NONE`] from a new one.
    pub current: Producer,
}

impl Shard {
    /// Gives a producer its id and epoch. A transaction that its predecessor left open is aborted first.
    pub fn init_producer_id(&mut self, now: Now, ticket: Ticket, request: InitProducerId<'_>) {
        if let Err(error) = self.try_init(now, &[ticket], request) {
            let InitProducerId { id, timeout_ms, current } = request;
            let until = self.patient_until(now);
            self.refuse(
                now,
                vec![ticket],
                error,
                until,
                (id, Request::Init { timeout_ms, current }),
            );
        }
        self.check_invariants(request.id);
    }

    pub(super) fn try_init(
        &mut self,
        now: Now,
        tickets: &[Ticket],
        request: InitProducerId<'_>,
    ) -> Result<(), TxnError> {
        let current = self.check_init(request)?;
        let id: Rc<str> = request.id.into();
        let none = Metadata::none();
        let metadata = match self.ids.get(&id) {
            None => {
                self.memory.admit(super::ID_BYTES + id.len()).map_err(|_| TxnError::OutOfMemory)?;
                &none
            }
            Some(known) if known.changing => return Err(TxnError::ConcurrentTransactions),
            Some(known) => &known.metadata,
        };
        if !current.is_none_or(|current| metadata.may_go_on(current)) {
            return Err(TxnError::ProducerFenced);
        }
        match metadata.state {
            TxnState::PrepareCommit | TxnState::PrepareAbort => {
                Err(TxnError::ConcurrentTransactions)
            }
            // The producer gets its epoch when the transaction has ended.
            TxnState::Ongoing => {
                self.abort_unasked(now, &id)?;
                Err(TxnError::ConcurrentTransactions)
            }
            TxnState::Empty | TxnState::CompleteCommit | TxnState::CompleteAbort => {
                let (producer, last_epoch) = match metadata.next_epoch(current)? {
                    Some(next) => next,
                    None => {
                        let fresh =
                            self.cluster.next_producer_id().ok_or(TxnError::NoProducerId)?;
                        let last_epoch = current.map_or(-1, |_| metadata.producer.epoch);
                        (Producer { id: fresh, epoch: 0 }, last_epoch)
                    }
                };
                let next = metadata.initialized(now, producer, last_epoch, request.timeout_ms);
                self.change(now, &id, next, Some((tickets.to_vec(), Ok(producer))))
            }
        }
    }

    /// The producer that the request goes on with, if it names one.
    fn check_init(&self, request: InitProducerId<'_>) -> Result<Option<Producer>, TxnError> {
        let current = match (request.current.id, request.current.epoch) {
            (-1, -1) => None,
            (-1, _) | (_, -1) => {
                return Err(TxnError::InvalidRequest("a producer id and its epoch go together"));
            }
            _ => Some(request.current),
        };
        super::check_id(request.id)?;
        let max_ms = self.settings.timeout_ms_max;
        match request.timeout_ms {
            1.. if request.timeout_ms <= max_ms => Ok(current),
            asked_ms => Err(TxnError::InvalidTimeout { asked_ms, max_ms }),
        }
    }
}

impl Metadata {
    /// Whether a producer that names what it has had so far is not fenced by its producer id. Its epoch is
    /// looked at later.
    fn may_go_on(&self, current: Producer) -> bool {
        let repeats_last_epoch = current.id == self.previous_id && current.epoch >= EPOCH_MAX;
        self.is_none()
            || current.id == self.producer.id
            || repeats_last_epoch
            || self.is_next(current)
    }

    /// What a producer gets, and the epoch that it may still name when it repeats its request; none if it
    /// needs a new producer id.
    fn next_epoch(&self, current: Option<Producer>) -> Result<Option<(Producer, i16)>, TxnError> {
        let has = self.producer.epoch;
        let is_current = current.is_none_or(|current| self.is_none() || current.epoch == has);
        let repeats = current.is_some_and(|current| current.epoch == self.last_epoch);
        if is_current && (self.is_none() || self.is_exhausted()) {
            Ok(None)
        } else if is_current {
            let last_epoch = current.map_or(-1, |_| has);
            Ok(Some((Producer { epoch: has + 1, ..self.producer }, last_epoch)))
        } else if repeats && has <= EPOCH_MAX {
            // The answer to the first time was lost.
            Ok(Some((self.producer, self.last_epoch)))
        } else {
            Err(TxnError::ProducerFenced)
        }
    }
}
