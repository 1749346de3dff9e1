//! The batch that follows a refused one is refused for the same reason.
//!
//! An idempotent producer has several batches in flight. The reason for refusing one may be gone when
//! the next arrives: the topic is known by then, or the ISR has grown. Both obvious answers do harm:
//!
//! - A log that does not know the producer takes any sequence. librdkafka then believes that the
//!   refused batch was written too, so its records are lost.
//! - After OUT_OF_ORDER_SEQUENCE_NUMBER librdkafka begins a new epoch for all its partitions. It sends
//!   every unacknowledged batch again under that epoch. The log cannot recognise these retries, so it
//!   stores a batch that it already has a second time.
//!
//! Each batch is refused this way once. A producer that really skips a sequence hears so when it retries.

use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use engine::batch::BatchHeader;
use engine::batch::header::sequence_after;
use engine::ids::{ProducerEpoch, ProducerId};
use engine::rt::{Instant, Rt};
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::primitives::Uuid;

/// Each producer's latest batch that this core refused with a retriable error, by partition.
pub(crate) struct Refusals {
    rt: Rt,
    refused: RefCell<BTreeMap<(Place, ProducerId), Refused>>,
    latest: Cell<Instant>,
}

/// A partition, as the step that refuses knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    /// On the connection's core, where the topic may be unknown. A checksum bounds the name's size.
    Requested { name_crc: u32, id: Uuid, partition: i32 },
    /// On the core that owns it.
    Owned(PartitionKey),
    /// The same, for a batch that was out of order. Its retry does not remove this entry.
    Gap(PartitionKey),
}

impl Place {
    pub(super) fn requested(name: &str, id: Uuid, partition: i32) -> Self {
        Self::Requested { name_crc: crc32fast::hash(name.as_bytes()), id, partition }
    }
}

struct Refused {
    epoch: ProducerEpoch,
    next_sequence: i32,
    code: ErrorCode,
    at: Instant,
}

impl Refused {
    /// Whether `batch` begins before, at or after the end of this one. Sequences have 31 bits, and wrap.
    fn compare(&self, batch: &BatchHeader) -> Ordering {
        (batch.base_sequence.wrapping_sub(self.next_sequence) << 1).cmp(&0)
    }
}

impl Refusals {
    pub(crate) fn new(rt: &Rt) -> Self {
        Self { rt: rt.clone(), refused: RefCell::default(), latest: Cell::new(Instant::ZERO) }
    }

    /// Fails with the error of the batch right before `records`, if that was refused and has not come
    /// again.
    pub(super) fn check(
        &self,
        place: impl FnOnce() -> Place,
        records: &[u8],
    ) -> Result<(), ErrorCode> {
        match self.before(place, records) {
            Some((code, true)) => Err(code),
            _ => Ok(()),
        }
    }

    /// The error of an earlier batch that was refused and has not come again, and whether `records`
    /// follow it directly. A retry ends the memory of it.
    pub(super) fn before(
        &self,
        place: impl FnOnce() -> Place,
        records: &[u8],
    ) -> Option<(ErrorCode, bool)> {
        let mut all = self.refused.borrow_mut();
        if all.is_empty() {
            return None;
        }
        let now = self.rt.now();
        if now.since(self.latest.get()) >= REMEMBERED_FOR {
            all.clear();
        }
        let batch = idempotent(records)?;
        let key = (place(), batch.producer_id);
        let refused = all.get(&key)?;
        let is_current =
            refused.epoch == batch.producer_epoch && now.since(refused.at) < REMEMBERED_FOR;
        let order = refused.compare(&batch);
        if is_current && order.is_ge() {
            return Some((refused.code, order.is_eq()));
        }
        all.remove(&key);
        None
    }

    /// Whether the refused batch that is remembered is `records` or a later one.
    pub(super) fn knows_later(&self, place: Place, records: &[u8]) -> bool {
        idempotent(records).is_some_and(|batch| {
            let all = self.refused.borrow();
            all.get(&(place, batch.producer_id)).is_some_and(|refused| {
                refused.epoch == batch.producer_epoch && refused.compare(&batch).is_lt()
            })
        })
    }

    /// Remembers that `records` were refused, if the producer will send them again. Returns until when.
    pub(super) fn note(&self, place: Place, records: &[u8], code: ErrorCode) -> Option<Instant> {
        let batch = idempotent(records).filter(|_| is_temporary(code))?;
        let (mut all, at) = (self.refused.borrow_mut(), self.rt.now());
        if all.len() >= REMEMBERED_MAX {
            // The newer half stays: a batch in flight follows within moments.
            let mut times: Vec<_> = all.values().map(|refused| refused.at).collect();
            let median = *times.select_nth_unstable(REMEMBERED_MAX / 2).1;
            all.retain(|_, refused| refused.at > median);
        }
        let next_sequence = sequence_after(batch.last_sequence(), 1);
        let refused = Refused { epoch: batch.producer_epoch, next_sequence, code, at };
        all.insert((place, batch.producer_id), refused);
        self.latest.set(at);
        Some(at + REMEMBERED_FOR)
    }
}

/// The header of the first batch, if an idempotent producer sent it.
pub(super) fn idempotent(records: &[u8]) -> Option<BatchHeader> {
    BatchHeader::decode(records)
        .ok()
        .filter(|batch| batch.has_producer() && batch.base_sequence >= 0)
}

fn is_temporary(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::NOT_ENOUGH_REPLICAS
            | ErrorCode::KAFKA_STORAGE_ERROR
            | ErrorCode::CONCURRENT_TRANSACTIONS
    )
}

/// About 2 MB for a core. Beyond it the oldest are forgotten, and their successors get Kafka's answers.
const REMEMBERED_MAX: usize = 16_384;
/// A batch in flight is older than the default `request.timeout.ms` by then.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);
