//! AddPartitionsToTxn: a transaction grows, or is asked whether it has a partition.

use std::rc::Rc;

use super::metadata::{Metadata, TxnState};
use super::waiting::Request;
use super::{Now, Partitions, Producer, Protocol, Shard, Ticket, TxnError};

/// A producer is about to write to partitions.
///
/// AddOffsetsToTxn is the same for the partition of `__consumer_offsets` that the group belongs to.
#[derive(Clone, Copy, Debug)]
pub struct AddPartitions<'a> {
    /// The transactional id.
    pub id: &'a str,
    /// Who writes.
    pub producer: Producer,
    /// Where.
    pub partitions: &'a Partitions,
    /// Which protocol the producer follows.
    pub protocol: Protocol,
}

impl Shard {
    /// Adds partitions to a transaction, and begins one if there is none. The producer may write to them
    /// once this is answered.
    pub fn add_partitions(&mut self, now: Now, ticket: Ticket, request: AddPartitions<'_>) {
        if let Err(error) = self.try_add(now, &[ticket], request) {
            let AddPartitions { id, producer, partitions, protocol } = request;
            let waits = Request::Add { producer, partitions: partitions.clone(), protocol };
            self.refuse(now, vec![ticket], error, self.patient_until(now), (id, waits));
        }
        self.check_invariants(request.id);
    }

    pub(super) fn try_add(
        &mut self,
        now: Now,
        tickets: &[Ticket],
        request: AddPartitions<'_>,
    ) -> Result<(), TxnError> {
        super::check_id(request.id)?;
        let (id, known) =
            self.ids.get_key_value(request.id).ok_or(TxnError::InvalidProducerIdMapping)?;
        let metadata = &known.metadata;
        metadata.check_producer(request.producer)?;
        if known.changing || metadata.state.is_ending() {
            return Err(TxnError::ConcurrentTransactions);
        }
        let is_ongoing = metadata.state == TxnState::Ongoing;
        if is_ongoing && metadata.partitions.contain(request.partitions) {
            self.answer_all(tickets, Ok(Producer::NONE));
            return Ok(());
        }
        self.memory.admit_growth(request.partitions.bytes()).map_err(|_| TxnError::OutOfMemory)?;
        let next = metadata.extended(now, request.partitions, request.protocol);
        let id = Rc::clone(id);
        self.change(now, &id, next, Some((tickets.to_vec(), Ok(Producer::NONE))))
    }

    /// Says of each partition whether the producer's transaction has it: a partition's leader asks before
    /// it appends.
    ///
    /// # Errors
    /// It is not the producer's transaction, or it is about to end.
    pub fn verify_partitions(
        &self,
        id: &str,
        producer: Producer,
        partitions: &Partitions,
    ) -> Result<Vec<Result<(), TxnError>>, TxnError> {
        super::check_id(id)?;
        let known = self.ids.get(id).ok_or(TxnError::InvalidProducerIdMapping)?;
        known.metadata.check_producer(producer)?;
        if known.metadata.state.is_ending() {
            return Err(TxnError::ConcurrentTransactions);
        }
        let has = |(topic, partition): (&Rc<str>, i32)| match known
            .metadata
            .partitions
            .contains(topic, partition)
        {
            true => Ok(()),
            false => Err(TxnError::TransactionAbortable),
        };
        Ok(partitions.iter().map(has).collect())
    }
}

impl Metadata {
    fn check_producer(&self, producer: Producer) -> Result<(), TxnError> {
        if self.is_next(producer) {
            Err(TxnError::ConcurrentTransactions)
        } else if self.producer.id != producer.id {
            Err(TxnError::InvalidProducerIdMapping)
        } else if self.producer.epoch != producer.epoch {
            Err(TxnError::ProducerFenced)
        } else {
            Ok(())
        }
    }
}
