//! Divides a segment file into intact batches and holes.
//!
//! A batch's own checksum covers neither its offset nor its leader epoch. These must agree with the
//! neighbouring batches and the log's leader epochs. The check is stricter where block checksums do
//! not confirm them.

use std::ops::Range;

use super::super::epochs::EpochCache;
use super::super::scan::{CONTROL_MAX, Found};
use super::boundary::MAGIC_AT;
use super::health::Hole;
use super::raw::{Blocks, RawReader};
use crate::batch::header::{BatchHeader, HEADER_BYTES};
use crate::batch::legacy::{StoredSum, stored_header};
use crate::error::LogError;

/// What comes next in a file.
pub(super) enum Step {
    Batch(Found),
    Hole(Hole),
    End,
}

/// A walk from the start of a segment to its end.
pub(super) struct Walk<'a> {
    pub(super) reader: RawReader<'a>,
    epochs: EpochCache,
    position: u64,
    /// The offsets that the rest of the file may hold.
    pub(super) offsets: Range<i64>,
    /// No batch in the rest of the file is larger.
    pub(super) batch_bytes_max: u64,
    /// Header of the batch that ends at `position`.
    before: Option<BatchHeader>,
}

impl<'a> Walk<'a> {
    /// A walk that starts at `position`, where the rest of the file may hold `offsets`.
    pub(super) fn new(
        reader: RawReader<'a>,
        epochs: EpochCache,
        position: u64,
        offsets: Range<i64>,
    ) -> Self {
        Self { reader, epochs, position, offsets, batch_bytes_max: BATCH_BYTES_MAX, before: None }
    }

    /// The offset after the last intact batch, or after the last hole.
    pub(super) fn next_offset(&self) -> i64 {
        self.offsets.start
    }

    pub(super) async fn next(&mut self) -> Result<Step, LogError> {
        if self.position >= self.reader.len() {
            return Ok(Step::End);
        }
        match self.batch_at(self.position).await? {
            Ok(found) => {
                self.position += found.header.size() as u64;
                self.offsets.start = found.header.next_offset().0;
                self.before = Some(found.header);
                Ok(Step::Batch(found))
            }
            Err(why) => Ok(Step::Hole(self.skip_hole(&why).await?)),
        }
    }

    /// Skips from the damage at the current position to the next intact batch, or to the end.
    pub(super) async fn skip_hole(&mut self, why: &str) -> Result<Hole, LogError> {
        self.before = None;
        let (position, offset) = match self.batch_after(self.position).await? {
            Some(found) => (found.position, found.header.base_offset.0),
            None => (self.reader.len(), self.offsets.end),
        };
        let (bytes, offsets) = (self.position..position, self.offsets.start..offset);
        (self.position, self.offsets.start) = (position, offset);
        Ok(Hole { bytes, offsets, is_certain: true, why: why.into() })
    }

    /// The batch at `position`, or why there is no intact one.
    pub(super) async fn batch_at(
        &mut self,
        position: u64,
    ) -> Result<Result<Found, String>, LogError> {
        let header = match self.whole_batch_at(position).await? {
            Ok(header) => header,
            Err(why) => return Ok(Err(why)),
        };
        if !self.is_in_place(position, &header).await? {
            return Ok(Err("a batch has a wrong offset or leader epoch".to_owned()));
        }
        let control = match header.attributes.is_control() && header.size() <= CONTROL_MAX {
            true => Some(self.reader.copy(position..position + header.size() as u64).await?),
            false => None,
        };
        Ok(Ok(Found { position, header, control }))
    }

    /// Like [`Walk::batch_at`], but does not compare the batch with its neighbours.
    pub(super) async fn whole_batch_at(
        &mut self,
        position: u64,
    ) -> Result<Result<BatchHeader, String>, LogError> {
        let head = self.reader.copy(position..position + HEADER_BYTES as u64).await?;
        let header = match stored_header(&head) {
            Ok(header) => header,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let end = position + header.size() as u64;
        if end > self.reader.len() {
            return Ok(Err("a batch is cut short".to_owned()));
        }
        let last = header.base_offset.0.saturating_add(header.last_offset_delta.into());
        if !self.offsets.contains(&header.base_offset.0) || !self.offsets.contains(&last) {
            return Ok(Err("a batch has offsets that cannot be there".to_owned()));
        }
        let mut sum = StoredSum::new(&head);
        let covered = position + sum.covers_from() as u64..end;
        self.reader.visit(covered, |bytes| sum.add(bytes)).await?;
        if sum.finish() != header.crc {
            return Ok(Err("checksum does not match".to_owned()));
        }
        Ok(Ok(header))
    }

    /// Whether the offset and leader epoch of a batch with a valid checksum can be trusted.
    async fn is_in_place(&mut self, position: u64, header: &BatchHeader) -> Result<bool, LogError> {
        let blocks = self.reader.blocks(position..position + MAGIC_AT);
        let end = position + header.size() as u64;
        let after = self.header_at(end).await?;
        let next = match end == self.reader.len() {
            true => Some(self.offsets.end),
            false => after.map(|after| after.base_offset.0),
        };
        let is_anchored =
            header.base_offset.0 == self.offsets.start || next == Some(header.next_offset().0);
        // A block checksum may have been computed from already damaged bytes, so also check the
        // order of epochs.
        let is_in_order = self.before.is_none_or(|it| it.leader_epoch <= header.leader_epoch)
            && after.is_none_or(|it| !(0..header.leader_epoch.0).contains(&it.leader_epoch.0));
        if blocks == Blocks::Bad {
            // After a crash the leader epochs may not reach back to this batch.
            let is_confirmed = is_in_order || self.epochs.at(header.base_offset.0).is_some();
            return Ok(is_anchored
                && is_confirmed
                && self.has_known_epoch(header)
                && !self.is_offset_flipped(position, header, next).await?);
        }
        // Compaction leaves gaps, but it never makes batches overlap.
        let overlaps = next.is_some_and(|next| next < header.next_offset().0);
        // If the known leader epochs disagree with several batches in a row, the epochs are wrong,
        // not the batches.
        let mut neighbours = self.before.iter().chain(&after).peekable();
        // A batch that is alone in its segment has no neighbours, but it has to fit between the other segments.
        let is_odd_one = !(self.has_known_epoch(header) || is_in_order && blocks == Blocks::Good)
            && (neighbours.peek().is_some() || !self.fits_epochs(header))
            && neighbours.all(|neighbour| self.has_known_epoch(neighbour));
        Ok((is_anchored || !overlaps) && !is_odd_one)
    }

    fn has_known_epoch(&self, header: &BatchHeader) -> bool {
        let (epoch, known) = (header.leader_epoch.0, self.epochs.at(header.base_offset.0));
        epoch == -1 || known.map_or_else(|| self.fits_epochs(header), |it| it == epoch)
    }

    fn fits_epochs(&self, header: &BatchHeader) -> bool {
        let offsets = header.base_offset.0..header.next_offset().0;
        self.epochs.around(offsets).contains(&header.leader_epoch.0)
    }

    /// Whether the block checksum holds for another base offset. A flipped bit can move a batch across a gap that
    /// compaction has left, so that it seems to continue its other neighbour. The following batch begins at `next`.
    async fn is_offset_flipped(
        &mut self,
        position: u64,
        header: &BatchHeader,
        next: Option<i64>,
    ) -> Result<bool, LogError> {
        let end = next.unwrap_or(self.offsets.end).saturating_sub(header.last_offset_delta.into());
        for bit in 0..u64::from(i64::BITS) {
            if (self.offsets.start..end).contains(&(header.base_offset.0 ^ (1 << bit)))
                && self.reader.is_flipped(position + 7 - bit / 8, 1 << (bit % 8)).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn header_at(&mut self, position: u64) -> Result<Option<BatchHeader>, LogError> {
        let head = self.reader.copy(position..position + HEADER_BYTES as u64).await?;
        Ok(stored_header(&head).ok())
    }
}

/// More than a request may have by default. The topic's limit may have been higher than it is now.
const BATCH_BYTES_MAX: u64 = 128 << 20;
