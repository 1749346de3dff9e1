//! Why an append is rejected: one variant for each of Kafka's error codes, with Kafka's texts.

use std::fmt;

use super::{REQUEST_GROWTH_MAX, REQUEST_OPENED_BYTES};
use crate::batch::header::BatchError;
use crate::batch::records;
use crate::compress::DecompressError;
use crate::ids::{LeaderEpoch, Offset};

/// Why all records for a partition are rejected. Each variant maps to one error code of the
/// protocol.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ValidateError {
    /// CORRUPT_MESSAGE: the batch was damaged or truncated in transit; a retry may help.
    #[error("Record is corrupt ({0})")]
    CorruptMessage(BatchError),
    /// CORRUPT_MESSAGE: the checksum does not match.
    #[error("Record is corrupt (stored crc = {stored}, computed crc = {computed})")]
    CorruptChecksum {
        /// The checksum in the batch.
        stored: u32,
        /// The checksum of the received bytes.
        computed: u32,
    },
    /// INVALID_RECORD: the batch is invalid, and a retry cannot help.
    #[error(transparent)]
    InvalidRecord(#[from] InvalidBatch),
    /// INVALID_TIMESTAMP: record timestamps are outside the range that the topic accepts.
    #[error("One or more records have been rejected due to invalid timestamp")]
    InvalidTimestamp(RecordErrors),
    /// MESSAGE_TOO_LARGE: a client that sees it splits its batch.
    #[error(
        "Message batch size is {size} bytes which exceeds the maximum configured size of {limit}."
    )]
    MessageTooLarge {
        /// The size of the batch, as received or as it would be stored.
        size: usize,
        /// `max.message.bytes`.
        limit: usize,
    },
    /// MESSAGE_TOO_LARGE: a batch exceeds the limit for its decompressed size.
    #[error(
        "The record batch cannot be validated: {0}; a larger max.message.bytes of the topic allows more"
    )]
    OpensTooLarge(DecompressError),
    /// RECORD_LIST_TOO_LARGE: no segment can hold the batch.
    #[error(
        "Message batch size is {size} bytes, which exceeds the maximum configured segment size of {limit}."
    )]
    RecordListTooLarge {
        /// Bytes to append.
        size: usize,
        /// `segment.bytes`.
        limit: usize,
    },
    /// UNSUPPORTED_COMPRESSION_TYPE: the codec id is unknown.
    #[error("Unknown compression type id: {id}")]
    UnsupportedCompressionType {
        /// Bits 0–2 of the attributes.
        id: u8,
    },
    /// UNSUPPORTED_FOR_MESSAGE_FORMAT: format 0 or 1, from a log that an old Kafka wrote.
    #[error("Record batches with magic {magic} are not supported")]
    UnsupportedForMessageFormat {
        /// 0 or 1.
        magic: i8,
    },
    /// NOT_ENOUGH_REPLICAS, which every client retries: the schema ids are not known to be valid or invalid.
    #[error(
        "The records' schema ids are not validated yet, because the broker's schema registry is loading, busy or cannot read the topic _schemas. Retry, and check that _schemas has a leader."
    )]
    UncheckedSchemaIds,
    /// NOT_ENOUGH_REPLICAS, which every client retries: the request's earlier batches have used up its allowance.
    #[error(
        "The batch was not validated, because the request's other batches expand to more than {} MiB plus {REQUEST_GROWTH_MAX} times their size. Retry it, or lower the producer's max.request.size.",
        REQUEST_OPENED_BYTES >> 20
    )]
    OverAllowance,
}

impl ValidateError {
    /// The error message for a Produce response. As in Kafka, most messages name the partition.
    #[must_use]
    pub fn describe(&self, topic: &str, partition: i32) -> String {
        let place = format!(" in topic partition {topic}-{partition}");
        match self {
            Self::CorruptMessage(_) | Self::CorruptChecksum { .. } => format!("{self}{place}."),
            Self::InvalidRecord(InvalidBatch::Records(errors)) => errors.summary(&place),
            Self::InvalidRecord(invalid) if invalid.is_of_header() => format!("{self}{place}"),
            _ => self.to_string(),
        }
    }

    /// The errors of single records, as a Produce response lists them. Empty if the batch is
    /// rejected as a whole.
    #[must_use]
    pub fn record_errors(&self, topic: &str, partition: i32) -> Vec<RecordError> {
        match self {
            Self::InvalidTimestamp(errors) | Self::InvalidRecord(InvalidBatch::Records(errors)) => {
                let place = format!(" in topic partition {topic}-{partition}");
                let convert = |rejected: &RejectedRecord| RecordError {
                    index: rejected.index,
                    message: rejected.message(&place),
                };
                errors.listed.iter().map(convert).collect()
            }
            Self::InvalidRecord(InvalidBatch::SchemaIds(rejected)) => rejected.listed.clone(),
            _ => Vec::new(),
        }
    }
}

impl From<BatchError> for ValidateError {
    fn from(error: BatchError) -> Self {
        match error {
            BatchError::Magic { magic: magic @ 0..=1 } => {
                Self::UnsupportedForMessageFormat { magic }
            }
            error => Self::CorruptMessage(error),
        }
    }
}

/// One entry of a Produce response's record errors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// Position of the record in its batch.
    pub index: i32,
    /// The error message.
    pub message: String,
}

/// What makes a batch an INVALID_RECORD.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidBatch {
    /// The request has no batch for the partition.
    #[error("Produce requests must have at least one record batch per partition")]
    NoBatch,
    /// More than one batch for a partition.
    #[error("Produce requests are only allowed to contain exactly one record batch per partition")]
    SeveralBatches,
    /// A client sent a batch in format 0 or 1.
    #[error(
        "Produce requests are only allowed to contain record batches with magic version 2, not {magic}"
    )]
    OldMagic {
        /// 0 or 1.
        magic: i8,
    },
    /// A client's batch must have base offset 0.
    #[error("The baseOffset of the record batch should be 0, but it is {base_offset}")]
    BaseOffset { base_offset: Offset },
    /// The last offset is before the first.
    #[error("Batch has an invalid offset range: [{base_offset}, {last_offset}]")]
    OffsetRange { base_offset: Offset, last_offset: Offset },
    /// The record count is zero or negative.
    #[error("Invalid reported count for record batch: {count}")]
    Count { count: i32 },
    /// The offset range does not match the record count.
    #[error(
        "Inconsistent batch offset range [{base_offset}, {last_offset}] and count of records {count}"
    )]
    CountOfOffsets { base_offset: Offset, last_offset: Offset, count: i32 },
    /// A client sent a control batch.
    #[error("Clients are not allowed to write control records")]
    Control,
    /// The batch has a producer id but no sequence number.
    #[error("Invalid sequence number {sequence} in record batch with producerId {producer_id}")]
    Sequence {
        /// The base sequence.
        sequence: i32,
        producer_id: i64,
    },
    /// The records are malformed.
    #[error(transparent)]
    Structure(#[from] records::RecordError),
    /// The records cannot be decompressed.
    #[error("Failed to decompress record stream: {0}")]
    Compressed(DecompressError),
    /// A record of a compressed batch exceeds `max.decompressed.message.bytes`.
    #[error(
        "Invalid record size: {size} bytes after decompression exceeds the configured maximum of {limit} (max.decompressed.message.bytes)"
    )]
    RecordTooLarge { size: usize, limit: usize },
    /// Individual records are invalid.
    #[error(transparent)]
    Records(RecordErrors),
    /// Individual records lack a valid schema id.
    #[error("{0}")]
    SchemaIds(Box<RejectedIds>),
    /// A controller's batch does not carry the current leader epoch.
    #[error(
        "Append from Raft leader did not set the batch epoch correctly, expected {expected} but the batch has {found}"
    )]
    LeaderEpoch {
        /// The epoch in the batch.
        found: LeaderEpoch,
        /// The partition's leader epoch.
        expected: LeaderEpoch,
    },
    /// Preassigned offsets do not increase.
    #[error("Out of order offsets found in append: {first} after {last:?}")]
    OffsetOrder {
        /// Last offset of the batch before, if there is one.
        last: Option<Offset>,
        /// First offset of the batch.
        first: Offset,
    },
}

impl InvalidBatch {
    /// Whether the fields of a client's header contradict each other.
    fn is_of_header(&self) -> bool {
        matches!(
            self,
            Self::OffsetRange { .. }
                | Self::Count { .. }
                | Self::CountOfOffsets { .. }
                | Self::Control
                | Self::Sequence { .. }
        )
    }
}

/// The invalid records of a batch. Only the first [`RECORD_ERRORS_MAX`] are listed, so that a batch
/// of a million bad records does not cause a response larger than itself.
#[derive(Debug)]
pub struct RecordErrors {
    /// The number of invalid records.
    pub total: usize,
    /// The first invalid records.
    pub listed: Vec<RejectedRecord>,
}

impl RecordErrors {
    /// A message with the first three errors. `place` names the partition, and is appended where
    /// Kafka's texts do so.
    fn summary(&self, place: &str) -> String {
        summary(self.total, &mut self.listed.iter().map(|it| (it.index, it.message(place))))
    }
}

/// Like [`RecordErrors`], for records without a valid schema id.
#[derive(Debug, Default)]
pub struct RejectedIds {
    pub total: usize,
    pub listed: Vec<RecordError>,
}

impl fmt::Display for RejectedIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut listed = self.listed.iter().map(|it| (it.index, it.message.clone()));
        f.write_str(&summary(self.total, &mut listed))
    }
}

fn summary(total: usize, listed: &mut dyn Iterator<Item = (i32, String)>) -> String {
    let listed = listed
        .take(3)
        .map(|(index, message)| format!("RecordError(batchIndex={index}, message='{message}')"));
    format!(
        "One or more records have been rejected due to {total} record errors in total, and only \
         showing the first three errors at most: [{}]",
        listed.collect::<Vec<_>>().join(", ")
    )
}

impl fmt::Display for RecordErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary(""))
    }
}

impl std::error::Error for RecordErrors {}

/// One invalid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RejectedRecord {
    /// Position of the record in its batch.
    pub index: i32,
    pub reason: RejectionReason,
}

impl RejectedRecord {
    fn message(&self, place: &str) -> String {
        match self.reason {
            RejectionReason::NoKey => {
                format!("Compacted topic cannot accept message without key{place}")
            }
            RejectionReason::Timestamp { timestamp, earliest, latest } => format!(
                "Timestamp {timestamp} of message with offset {} is out of range. The timestamp \
                 should be within [{earliest}, {latest}]",
                self.index
            ),
            RejectionReason::AppendTime => format!(
                "Invalid timestamp type in message with offset {}. Producer should not set \
                 timestamp type to LogAppendTime.",
                self.index
            ),
        }
    }
}

/// Why a record is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionReason {
    /// INVALID_RECORD: a compacted topic requires a key.
    NoKey,
    /// INVALID_TIMESTAMP: the timestamp is too far from the current time.
    Timestamp {
        /// The record's timestamp, in Unix ms.
        timestamp: i64,
        /// The oldest accepted timestamp.
        earliest: i64,
        /// The newest accepted timestamp.
        latest: i64,
    },
    /// INVALID_TIMESTAMP: only brokers may set LogAppendTime.
    AppendTime,
}

/// The maximum number of record errors that are listed individually.
pub const RECORD_ERRORS_MAX: usize = 1_000;
