//! Finds where the batches continue after a damaged one.
//!
//! A record's value may hold valid batches, so a valid checksum does not prove that a batch begins somewhere.
//! The proof must come from bytes that the broker wrote or checked:
//!
//! | damage | proof |
//! |---|---|
//! | anywhere but in the length | the length |
//! | only in the length | the checksum, which holds for the right length |
//! | the whole header | intact batches lead from there to an index entry or to the end of the file, or are longer than any batch |
//!
//! Batches without a proof count as part of the hole.

use super::walk::Walk;
use crate::batch::header::{ATTRIBUTES, BatchHeader, HEADER_BYTES, LENGTH_PREFIX_BYTES, MAGIC};
use crate::batch::records::fill_exactly;
use crate::checksum::crc32c_append;
use crate::compress::Codec;
use crate::error::LogError;
use crate::formats::index::OffsetIndex;
use crate::log::scan::Found;

/// The header of a damaged batch. Any one of its fields may be wrong.
pub(super) struct Claim {
    position: u64,
    length: u32,
    /// Without the length, which need not be valid.
    pub(super) header: BatchHeader,
    /// Whether the magic byte and the base offset fit, which overwritten bytes hardly do.
    is_credible: bool,
}

impl Claim {
    pub(super) fn size(&self) -> u64 {
        LENGTH_PREFIX_BYTES as u64 + u64::from(self.length)
    }

    pub(super) fn end(&self) -> u64 {
        self.position + self.size()
    }

    pub(super) fn is_compressed(&self) -> bool {
        self.header.attributes.codec() != Some(Codec::None)
    }
}

impl Walk<'_> {
    /// The first intact batch after the damaged one at `position` that is provably no part of a record.
    pub(super) async fn batch_after(&mut self, position: u64) -> Result<Option<Found>, LogError> {
        let (len, mut at, mut is_cut) = (self.reader.len(), position, false);
        while let Some(claim) = self.claim_at(at).await? {
            let end = self.end_of(&claim).await?;
            is_cut = claim.is_credible && end > len;
            if end == len {
                return Ok(None);
            }
            if end < at + MESSAGE_BYTES_MIN {
                break;
            }
            if let Ok(found) = self.batch_at(end).await? {
                return Ok(Some(found));
            }
            // The next batch may be damaged too.
            if !self.claim_at(end).await?.is_some_and(|next| next.is_credible) {
                break;
            }
            at = end;
        }
        self.search(position, is_cut).await
    }

    pub(super) async fn claim_at(&mut self, position: u64) -> Result<Option<Claim>, LogError> {
        let mut head = self.reader.copy(position..position + HEADER_BYTES as u64).await?;
        let Some(length) = head.get(LENGTH_AT..).and_then(|rest| rest.first_chunk().copied())
        else {
            return Ok(None);
        };
        let has_magic = head.get(MAGIC_AT as usize) == Some(&(MAGIC as u8));
        head.resize(HEADER_BYTES, 0);
        head[LENGTH_AT..LENGTH_PREFIX_BYTES].copy_from_slice(&i32::MAX.to_be_bytes());
        head[MAGIC_AT as usize] = MAGIC as u8;
        Ok(BatchHeader::decode(&head).ok().map(|header| Claim {
            position,
            length: u32::from_be_bytes(length),
            header,
            is_credible: has_magic && self.offsets.contains(&header.base_offset.0),
        }))
    }

    async fn end_of(&mut self, claim: &Claim) -> Result<u64, LogError> {
        // A producer can make the checksum of a compressed batch hold for a shorter length as well.
        if claim.is_compressed()
            && (claim.end() == self.reader.len() || self.batch_at(claim.end()).await?.is_ok())
        {
            return Ok(claim.end());
        }
        Ok(self.corrected_end(claim).await?.unwrap_or(claim.end()))
    }

    /// Where the batch ends, if it is intact but for one bit of its length.
    pub(super) async fn corrected_end(&mut self, claim: &Claim) -> Result<Option<u64>, LogError> {
        for length in (0..u32::BITS).map(|bit| claim.length ^ (1 << bit)) {
            let end = claim.position + LENGTH_PREFIX_BYTES as u64 + u64::from(length);
            let is_followed = end == self.reader.len()
                || self.claim_at(end).await?.is_some_and(|next| next.is_credible);
            if is_followed && self.is_intact_until(claim, end).await? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Whether the batch would be intact if its length said that it ends at `end`.
    async fn is_intact_until(&mut self, claim: &Claim, end: u64) -> Result<bool, LogError> {
        let payload = claim.position + HEADER_BYTES as u64..end;
        if !claim.is_credible || end < payload.start {
            return Ok(false);
        }
        let (covered, mut crc) = (claim.position + ATTRIBUTES as u64..end, 0);
        self.reader.visit(covered, |bytes| crc = crc32c_append(crc, bytes)).await?;
        let count = claim.header.records_count;
        Ok(crc == claim.header.crc
            && (claim.is_compressed() || fill_exactly(&self.reader.copy(payload).await?, count)))
    }

    /// Searches byte by byte. `is_cut` says that the file ends inside a batch, so that its end proves nothing.
    async fn search(&mut self, damaged: u64, is_cut: bool) -> Result<Option<Found>, LogError> {
        let (mut magic_at, mut index) = (damaged + 1 + MAGIC_AT, None);
        let claim = self.claim_at(damaged).await?;
        loop {
            let bytes = self.reader.bytes_at(magic_at).await?;
            if bytes.is_empty() {
                return Ok(None);
            }
            let Some(ahead) = bytes.iter().position(|byte| *byte == MAGIC as u8) else {
                magic_at += bytes.len() as u64;
                continue;
            };
            magic_at += ahead as u64;
            let found = self.batch_at(magic_at - MAGIC_AT).await?;
            // The damaged batch had at least one offset.
            let Some(found) = found.ok().filter(|it| it.header.base_offset.0 > self.offsets.start)
            else {
                magic_at += 1;
                continue;
            };
            if let Some(claim) = &claim
                && claim.header.next_offset() == found.header.base_offset
                && self.is_intact_until(claim, found.position).await?
            {
                return Ok(Some(found));
            }
            let indexes = match &mut index {
                Some(indexes) => indexes,
                none => none.insert(self.reader.offset_indexes().await?),
            };
            match self.follow(&found, indexes, is_cut).await? {
                Ok(()) => return Ok(Some(found)),
                Err(dead_end) => magic_at = dead_end + MAGIC_AT,
            }
        }
    }

    /// Follows the intact batches from `first` on until they prove that it is no part of a record. Otherwise
    /// returns where they end.
    async fn follow(
        &mut self,
        first: &Found,
        indexes: &[OffsetIndex],
        is_cut: bool,
    ) -> Result<Result<(), u64>, LogError> {
        let (mut at, mut next) = (first.position, first.header.base_offset.0);
        loop {
            if indexes.iter().any(|index| u64::from(index.floor_position(at)) == at)
                || at == self.reader.len() && !is_cut
                || at - first.position > self.batch_bytes_max
            {
                return Ok(Ok(()));
            }
            // A repair leaves this many zeros in place of the records that it could not fetch.
            let head = self.reader.copy(at..at + HEADER_BYTES as u64).await?;
            let zeros = if head == [0; HEADER_BYTES] { HEADER_BYTES as u64 } else { 0 };
            match self.whole_batch_at(at + zeros).await? {
                Ok(header) if header.base_offset.0 >= next => {
                    (at, next) = (at + zeros + header.size() as u64, header.next_offset().0);
                }
                _ => return Ok(Err(at)),
            }
        }
    }
}

/// The base offset comes before the length.
const LENGTH_AT: usize = 8;
/// Offset, length and leader epoch come before the magic byte.
pub(super) const MAGIC_AT: u64 = 16;
/// The smallest message of format 0.
const MESSAGE_BYTES_MIN: u64 = 26;
