//! A validated batch, and how it is copied into the log's memory.

use std::ops::Range;

use crate::batch::header::{
    BatchHeader, BatchView, HEADER_BYTES, PayloadSum, TimestampType, stamp,
};
use crate::checksum::{CrcTrail, crc32c};
use crate::ids::{LeaderEpoch, Offset};

/// How a batch gets its base offset and leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// On a leader: this offset and epoch are written into the header.
    At(Offset, LeaderEpoch),
    /// On a follower, and in the metadata quorum: the batch keeps the offset and epoch that it has.
    AsIs,
}

/// A batch that passed validation. It stores a byte range of the request instead of borrowing the bytes, so
/// that it can be stored next to the request's buffer. Methods that need the bytes take that buffer as
/// `source`.
#[derive(Debug)]
pub struct AppendBatch {
    header: BatchHeader,
    content: Content,
    /// The timestamp type and maximum timestamp to store, if they differ from what the producer
    /// sent.
    restamp: Option<(TimestampType, i64)>,
    /// The intermediate CRC values recorded while the payload's checksum was verified. They are reused to
    /// compute the segment's block checksums. `None` if the payload was rewritten.
    trail: Option<CrcTrail>,
}

#[derive(Debug)]
enum Content {
    Source(Range<usize>),
    Rewritten(Vec<u8>),
}

impl AppendBatch {
    #[inline]
    pub(super) fn as_is(batch: &BatchView<'_>, start: usize, trail: CrcTrail) -> Self {
        Self {
            header: *batch.header(),
            content: Content::Source(start..start + batch.size()),
            restamp: None,
            trail: Some(trail),
        }
    }

    pub(super) fn rewritten(bytes: Vec<u8>) -> Self {
        let header = BatchHeader::decode(&bytes).expect("written just now");
        let content = Content::Rewritten(bytes);
        Self { header, content, restamp: None, trail: None }
    }

    /// Sets the timestamp type and maximum timestamp. If both are unchanged, the producer's checksum is kept;
    /// otherwise it is recomputed when the batch is stored.
    pub(super) fn set_time(&mut self, time_type: TimestampType, max_timestamp: i64) {
        let header = &mut self.header;
        if header.attributes.timestamp_type() != time_type || header.max_timestamp != max_timestamp
        {
            self.restamp = Some((time_type, max_timestamp));
            header.attributes = header.attributes.with_timestamp_type(time_type);
            header.max_timestamp = max_timestamp;
        }
    }

    /// The header as it will be stored. The checksum may still change, and a leader assigns the base offset
    /// and leader epoch later.
    #[must_use]
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The header with the base offset and leader epoch that the batch will have in the log.
    #[must_use]
    pub fn header_at(&self, placement: Placement) -> BatchHeader {
        match placement {
            Placement::At(base_offset, leader_epoch) => {
                BatchHeader { base_offset, leader_epoch, ..self.header }
            }
            Placement::AsIs => self.header,
        }
    }

    /// The intermediate CRC values recorded while the payload was verified, for reuse in the segment's block
    /// checksums. `None` if the payload was rewritten.
    #[must_use]
    pub fn trail(&self) -> Option<&CrcTrail> {
        self.trail.as_ref()
    }

    /// The size of the batch in the log.
    #[must_use]
    pub fn size(&self) -> usize {
        match &self.content {
            Content::Source(range) => range.len(),
            Content::Rewritten(bytes) => bytes.len(),
        }
    }

    /// The byte range of the request that is stored; `None` if the batch was rewritten.
    #[must_use]
    pub fn source_range(&self) -> Option<Range<usize>> {
        match &self.content {
            Content::Source(range) => Some(range.clone()),
            Content::Rewritten(_) => None,
        }
    }

    /// The batch in `source`; `None` if its records or timestamps were changed.
    pub(crate) fn unchanged<'a>(&self, source: &'a [u8]) -> Option<BatchView<'a>> {
        let range = self.source_range().filter(|_| self.restamp.is_none())?;
        Some(BatchView::of_decoded(self.header, &source[range]))
    }

    /// The bytes to store: the final header, with its base offset, leader epoch and checksum set, and the
    /// payload.
    #[must_use]
    pub fn pieces<'a>(
        &'a self,
        source: &'a [u8],
        placement: Placement,
    ) -> ([u8; HEADER_BYTES], &'a [u8]) {
        let (head, payload) = self.split(source);
        let mut header = *head;
        if let Some((time_type, max_timestamp)) = self.restamp {
            let sum = match &self.trail {
                Some(trail) => PayloadSum::of_trail(trail, payload.len()),
                None => PayloadSum::new(crc32c(payload), payload.len()),
            };
            stamp(&mut header, time_type, max_timestamp, sum);
        }
        place(&mut header, placement);
        (header, payload)
    }

    fn split<'a>(&'a self, source: &'a [u8]) -> (&'a [u8; HEADER_BYTES], &'a [u8]) {
        let bytes = match &self.content {
            Content::Source(range) => &source[range.clone()],
            Content::Rewritten(bytes) => bytes,
        };
        bytes.split_first_chunk().expect("every batch has a header")
    }
}

fn place(header: &mut [u8; HEADER_BYTES], placement: Placement) {
    if let Placement::At(base, epoch) = placement {
        crate::batch::header::patch_base_offset(header, base);
        crate::batch::header::patch_leader_epoch(header, epoch);
    }
}
