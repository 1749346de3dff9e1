//! State of one producer.

use smallvec::SmallVec;

use super::gaps::is_before;
use crate::batch::header::{BatchHeader, NO_SEQUENCE, NO_TIMESTAMP, sequence_before};
use crate::ids::{Offset, ProducerEpoch};

/// One producer's state on one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    /// Newest epoch seen; −1 before the first batch.
    pub epoch: ProducerEpoch,
    /// Epoch of the transaction coordinator that wrote the last marker; −1 without one.
    pub coordinator_epoch: i32,
    /// Largest timestamp of the last batch, or the time of the last marker. Unix ms.
    pub last_timestamp: i64,
    /// First offset of the open transaction.
    pub current_txn_first: Option<Offset>,
    /// When this broker last appended a batch of the producer or loaded this entry, in Unix ms. Not
    /// stored on disk.
    pub(super) last_seen: i64,
    /// The entry was loaded from a file, so the log may hold older batches than `marks`.
    pub(super) is_partial: bool,
    /// The newest batches of this epoch, oldest first.
    pub(super) marks: SmallVec<BatchMark, MARKS>,
}

impl ProducerEntry {
    /// The entry of an unknown producer.
    pub(super) fn unknown() -> Self {
        Self {
            epoch: NO_EPOCH,
            coordinator_epoch: -1,
            last_timestamp: NO_TIMESTAMP,
            current_txn_first: None,
            last_seen: NO_TIMESTAMP,
            is_partial: false,
            marks: SmallVec::new(),
        }
    }

    /// Like `clone_from`, but builds no entry in between.
    pub(super) fn copy_from(&mut self, other: &Self) {
        let Self {
            epoch,
            coordinator_epoch,
            last_timestamp,
            current_txn_first,
            last_seen,
            is_partial,
            ref marks,
        } = *other;
        (self.epoch, self.coordinator_epoch) = (epoch, coordinator_epoch);
        (self.last_timestamp, self.last_seen) = (last_timestamp, last_seen);
        (self.current_txn_first, self.is_partial) = (current_txn_first, is_partial);
        self.marks.clear();
        self.marks.extend_from_slice_copy(marks);
    }

    /// Sequence of the last record; −1 when no batch of this epoch is known.
    #[must_use]
    pub fn last_sequence(&self) -> i32 {
        self.marks.last().map_or(NO_SEQUENCE, |mark| mark.last_sequence)
    }

    /// Offset of the last record; `None` when no batch of this epoch is known.
    #[must_use]
    pub fn last_offset(&self) -> Option<Offset> {
        self.marks.last().map(|mark| mark.last_offset)
    }

    /// The cached batches after the last gap in their sequence. A gap may stand for a damaged batch, which a search
    /// of the repaired log finds only if no older batch takes its place.
    pub(super) fn marks_without_gap(&self) -> &[BatchMark] {
        let is_gap = |pair: &[BatchMark]| {
            pair[0].last_sequence != sequence_before(pair[1].first_sequence(), 1)
        };
        &self.marks[self.marks.windows(2).rposition(is_gap).map_or(0, |at| at + 1)..]
    }

    /// The cached batch with exactly these sequence numbers.
    pub(super) fn find(&self, first_sequence: i32, last_sequence: i32) -> Option<AppendedBatch> {
        let same = |mark: &&BatchMark| {
            mark.first_sequence() == first_sequence && mark.last_sequence == last_sequence
        };
        self.marks.iter().find(same).map(BatchMark::appended)
    }

    /// Switches to `epoch`. A new epoch drops the cached batches of the old one.
    pub(super) fn enter(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.marks.clear();
            self.epoch = epoch;
        }
    }

    pub(super) fn push(&mut self, mark: BatchMark) {
        if self.marks.len() == MARKS {
            self.marks.remove(0);
        }
        self.marks.push(mark);
        self.last_timestamp = mark.timestamp;
    }

    /// Adds the cached batches of `other` that are older than all of ours, as far as there is room.
    pub(super) fn keep_batches_of(&mut self, other: &Self) {
        let Some(oldest) = self.marks.first().filter(|_| self.epoch == other.epoch) else { return };
        let older = other.marks.partition_point(|mark| mark.last_offset < oldest.last_offset);
        let room = MARKS - self.marks.len();
        self.marks.insert_from_slice_copy(0, &other.marks[older.saturating_sub(room)..older]);
    }

    /// See [`super::ProducerStates::unremembered_below`].
    pub(super) fn unremembered_below(&self, batch: &BatchHeader) -> Option<Offset> {
        let oldest = self.marks.first()?;
        let has_room = self.is_partial && self.marks.len() < MARKS;
        let is_older = self.epoch == batch.producer_epoch
            && is_before(batch.base_sequence, oldest.first_sequence());
        (has_room && is_older).then(|| oldest.appended().first)
    }

    /// See [`super::ProducerStates::remember_older`].
    pub(super) fn remember_older(&mut self, older: &[BatchHeader]) {
        for batch in older.iter().take(MARKS - self.marks.len()) {
            self.marks.insert(0, BatchMark::of(batch));
        }
        self.is_partial = false;
    }

    pub(super) fn is_expired(&self, now: i64, expiration_ms: i64) -> bool {
        let last = self.last_timestamp.max(self.last_seen);
        self.current_txn_first.is_none() && now.saturating_sub(last) >= expiration_ms
    }
}

/// The position of the original of a duplicate batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendedBatch {
    /// The offset of the batch's first record.
    pub first: Offset,
    /// The offset of the batch's last record.
    pub last: Offset,
    /// The batch's largest timestamp in Unix ms. With LogAppendTime, that is the append time.
    pub timestamp: i64,
}

/// The cached metadata of an appended batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchMark {
    pub(super) last_sequence: i32,
    pub(super) last_offset: Offset,
    /// The last offset minus the first. It also equals the last sequence minus the first.
    pub(super) offset_delta: i32,
    pub(super) timestamp: i64,
}

impl BatchMark {
    #[inline]
    pub(super) fn of(batch: &BatchHeader) -> Self {
        Self {
            last_sequence: batch.last_sequence(),
            last_offset: batch.last_offset(),
            offset_delta: batch.last_offset_delta,
            timestamp: batch.max_timestamp,
        }
    }

    fn first_sequence(&self) -> i32 {
        sequence_before(self.last_sequence, self.offset_delta)
    }

    fn appended(&self) -> AppendedBatch {
        let first = Offset(self.last_offset.0.saturating_sub(i64::from(self.offset_delta)));
        AppendedBatch { first, last: self.last_offset, timestamp: self.timestamp }
    }
}

/// The value that means "no producer epoch" in a batch header.
pub(super) const NO_EPOCH: ProducerEpoch = ProducerEpoch(-1);

/// The number of cached batches per producer: as many as an idempotent producer may have in flight.
pub(crate) const MARKS: usize = 5;
