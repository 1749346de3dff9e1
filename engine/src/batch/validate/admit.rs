//! Validates one batch from a client or a coordinator, and decides in which form it is stored.

use super::append::AppendBatch;
use super::error::{
    InvalidBatch, RECORD_ERRORS_MAX, RecordErrors, RejectedRecord, RejectionReason, ValidateError,
};
use super::prefixes::{Accepted, KnownPrefix, Prefixes};
use super::skim::skim;
use super::{Origin, ValidateOptions, ValidatedBatches};
use crate::batch::builder::{BatchBuilder, BatchOptions, NewRecord};
use crate::batch::header::{
    ATTRIBUTES, Attributes, BatchHeader, BatchView, HEADER_BYTES, LENGTH_PREFIX_BYTES,
    NO_TIMESTAMP, TimestampType, seal,
};
use crate::batch::records::{Record, Records};
use crate::batch::scratch::Scratch;
use crate::batch::varint::Reader;
use crate::checksum::{CrcTrail, crc32c};
use crate::compress::{Codec, Codecs, Compression, DecompressError, check_portable};

/// Validates `batch`, which begins at byte `start` of its request, and adds it to `validated`.
pub(super) fn admit(
    batch: &BatchView<'_>,
    start: usize,
    options: &ValidateOptions,
    known_ids: KnownPrefix<'_>,
    scratch: &mut Scratch,
    validated: &mut ValidatedBatches,
) -> Result<(), ValidateError> {
    check_size(batch, options)?;
    let trail = check_checksum(batch, options.position + start as u64)?;
    if options.origin == Origin::Client {
        check_shape(batch)?;
    }
    let id = batch.attributes.codec_id();
    let codec = batch.attributes.codec().ok_or(ValidateError::UnsupportedCompressionType { id })?;
    let (payload, codecs) = match codec {
        Codec::None => (batch.payload(), scratch.codecs()),
        codec => open(batch, codec, options, scratch)?,
    };
    let seen = match options.schema_ids {
        [false, false] => walk(batch, payload, options)?,
        _ => walk_with_ids(batch, payload, options, known_ids)?,
    };
    let target = recompression(batch, codec, options);
    let (time_type, max_timestamp) = match options.timestamp_type {
        TimestampType::LogAppendTime => (TimestampType::LogAppendTime, options.now),
        TimestampType::CreateTime => (TimestampType::CreateTime, seen.max_timestamp),
    };
    let kept = Compression::new(codec);
    let rewritten = if seen.misplaced {
        if options.allowed_bytes.is_some() {
            return Err(ValidateError::OverAllowance);
        }
        // Some clients send wrong offset deltas, so renumber the records. Kafka does so only for compressed
        // batches. It stores uncompressed ones unchanged, so its consumers see duplicate offsets.
        Some(renumber(batch, payload, target.unwrap_or(kept), codecs)?)
    } else {
        target.map(|target| repack(batch, payload, target, codecs))
    };
    let Some(mut bytes) = rewritten else {
        validated.push_as_is(batch, start, trail).set_time(time_type, max_timestamp);
        return Ok(());
    };
    if bytes.len() > options.message_bytes_max {
        let limit = options.message_bytes_max;
        return Err(ValidateError::MessageTooLarge { size: bytes.len(), limit });
    }
    seal_rewritten(&mut bytes, time_type, max_timestamp);
    validated.batches.push(AppendBatch::rewritten(bytes));
    Ok(())
}

pub(super) fn check_size(
    batch: &BatchView<'_>,
    options: &ValidateOptions,
) -> Result<(), ValidateError> {
    let (size, limit) = (batch.size(), options.message_bytes_max);
    if size > limit { Err(ValidateError::MessageTooLarge { size, limit }) } else { Ok(()) }
}

/// Decompresses the records. Also returns the codecs, for recompressing them.
#[inline(never)]
fn open<'a>(
    batch: &BatchView<'_>,
    codec: Codec,
    options: &ValidateOptions,
    scratch: &'a mut Scratch,
) -> Result<(&'a [u8], &'a mut Codecs), ValidateError> {
    let allowed = options.allowed_bytes.filter(|bytes| *bytes < options.opened_bytes_max);
    let limit = allowed.unwrap_or(options.opened_bytes_max);
    let unopened = |error: DecompressError| match error {
        DecompressError::TooLarge { .. } if allowed.is_some() => ValidateError::OverAllowance,
        DecompressError::TooLarge { .. } => ValidateError::OpensTooLarge(error),
        DecompressError::Broken { .. } => InvalidBatch::Compressed(error).into(),
    };
    check_portable(codec, batch.payload()).map_err(unopened)?;
    let (payload, codecs) = scratch.decompress(codec, batch.payload(), limit).map_err(unopened)?;
    check_record_sizes(payload, options)?;
    Ok((payload, codecs))
}

/// Applies `max.decompressed.message.bytes` to a decompressed payload. [`walk`] reports a malformed one.
fn check_record_sizes(payload: &[u8], options: &ValidateOptions) -> Result<(), InvalidBatch> {
    let limit = options.record_bytes_max;
    if options.origin != Origin::Client || payload.len() <= limit {
        return Ok(());
    }
    let mut reader = Reader::new(payload);
    while let Some(body) = reader.nullable().flatten() {
        if body.len() > limit {
            return Err(InvalidBatch::RecordTooLarge { size: body.len(), limit });
        }
    }
    Ok(())
}

/// Verifies the checksum of a batch that will begin at `position` of its file. Returns the
/// intermediate CRC values, from which the checksums of the file's blocks are derived.
pub(super) fn check_checksum(
    batch: &BatchView<'_>,
    position: u64,
) -> Result<CrcTrail, ValidateError> {
    let (head, payload) = batch.bytes().split_at(HEADER_BYTES);
    let head = crc32c(&head[ATTRIBUTES..]);
    let trail = CrcTrail::follow(head, payload, position + HEADER_BYTES as u64);
    let (stored, computed) = (batch.crc, trail.end());
    if stored == computed {
        Ok(trail)
    } else {
        Err(ValidateError::CorruptChecksum { stored, computed })
    }
}

/// Checks that the header fields of a client's batch are consistent.
fn check_shape(batch: &BatchView<'_>) -> Result<(), InvalidBatch> {
    let (base_offset, last_offset) = (batch.base_offset, batch.last_offset());
    let count = batch.records_count;
    if batch.last_offset_delta < 0 {
        return Err(InvalidBatch::OffsetRange { base_offset, last_offset });
    }
    if count <= 0 {
        return Err(InvalidBatch::Count { count });
    }
    if i64::from(batch.last_offset_delta) + 1 != i64::from(count) {
        return Err(InvalidBatch::CountOfOffsets { base_offset, last_offset, count });
    }
    if batch.attributes.is_control() {
        return Err(InvalidBatch::Control);
    }
    if batch.has_producer() && batch.base_sequence < 0 {
        let (sequence, producer_id) = (batch.base_sequence, batch.producer_id.0);
        return Err(InvalidBatch::Sequence { sequence, producer_id });
    }
    Ok(())
}

/// The compression to convert the batch to, if the topic requires another codec. Uncompressed
/// control batches stay uncompressed.
fn recompression(
    batch: &BatchView<'_>,
    codec: Codec,
    options: &ValidateOptions,
) -> Option<Compression> {
    let control = batch.attributes.is_control() && codec == Codec::None;
    options.compression.filter(|target| target.codec() != codec && !control)
}

/// The result of inspecting the records.
#[derive(Debug, PartialEq, Eq)]
struct Seen {
    /// The largest timestamp that the producer set.
    max_timestamp: i64,
    /// A record's offset delta differs from its position in the batch.
    misplaced: bool,
}

/// The timestamp that the producer gave a record. A header's claim of LogAppendTime does not count: it is
/// cleared or rejected.
fn create_time(batch: &BatchHeader, timestamp_delta: i64) -> i64 {
    batch.base_timestamp.wrapping_add(timestamp_delta)
}

/// Validates every record.
fn walk(
    batch: &BatchView<'_>,
    payload: &[u8],
    options: &ValidateOptions,
) -> Result<Seen, ValidateError> {
    match walk_quickly(batch, payload, options, |_| true) {
        Some(seen) => Ok(seen),
        None => walk_fully(batch, payload, options),
    }
}

/// Like [`walk`], with the schema ids in the same pass. Accepts only what [`skim`] does.
#[inline(never)]
fn walk_with_ids<'a>(
    batch: &BatchView<'_>,
    payload: &'a [u8],
    options: &ValidateOptions,
    known: KnownPrefix<'a>,
) -> Result<Seen, ValidateError> {
    let [in_keys, in_values] = options.schema_ids;
    let (mut keys, mut values) = (Accepted::new(known, true), Accepted::new(known, false));
    let seen = walk_quickly(batch, payload, options, move |it| {
        (!in_keys || keys.accepts(it.key)) && (!in_values || values.accepts(it.value))
    });
    seen.ok_or(ValidateError::UncheckedSchemaIds)
}

#[inline(always)]
fn walk_quickly<'a>(
    batch: &BatchView<'_>,
    payload: &'a [u8],
    options: &ValidateOptions,
    accepts_ids: impl FnMut(Prefixes<'a>) -> bool,
) -> Option<Seen> {
    let mut max_timestamp = NO_TIMESTAMP;
    let accepts_time = |delta| {
        let timestamp = create_time(batch, delta);
        max_timestamp = max_timestamp.max(timestamp);
        misdated(batch, timestamp, options).is_none()
    };
    skim(payload, batch.records_count, options.compacted, accepts_time, accepts_ids)?;
    let seen = Seen { max_timestamp, misplaced: false };
    debug_assert_eq!(walk_fully(batch, payload, options).ok().as_ref(), Some(&seen));
    Some(seen)
}

/// Decodes every record, and lists the rejected records.
#[inline(never)]
fn walk_fully(
    batch: &BatchView<'_>,
    payload: &[u8],
    options: &ValidateOptions,
) -> Result<Seen, ValidateError> {
    let mut records = Records::new(payload, batch.records_count).map_err(InvalidBatch::from)?;
    let mut seen = Seen { max_timestamp: NO_TIMESTAMP, misplaced: false };
    let mut rejections = Rejections::default();
    for index in 0..batch.records_count {
        let Some(record) = records.next_inlined() else { break };
        let record = record.map_err(InvalidBatch::from)?;
        let timestamp = create_time(batch, record.timestamp_delta);
        if options.compacted && record.key.is_none() {
            rejections.add(index, RejectionReason::NoKey);
        } else if let Some(reason) = misdated(batch, timestamp, options) {
            rejections.add(index, reason);
        }
        seen.misplaced |= record.offset_delta != index;
        seen.max_timestamp = seen.max_timestamp.max(timestamp);
    }
    rejections.into_result()?;
    Ok(seen)
}

/// Why a record's timestamp is rejected, if it is. Follows Kafka's rule with its wrapping
/// arithmetic, so that an overflow does not let an extreme timestamp pass.
fn misdated(
    batch: &BatchHeader,
    timestamp: i64,
    options: &ValidateOptions,
) -> Option<RejectionReason> {
    if options.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
        let age = options.now.wrapping_sub(timestamp);
        let outside = age > options.timestamp_before_max_ms
            || age.wrapping_neg() > options.timestamp_after_max_ms;
        return outside.then(|| RejectionReason::Timestamp {
            timestamp,
            earliest: options.now.wrapping_sub(options.timestamp_before_max_ms),
            latest: options.now.wrapping_add(options.timestamp_after_max_ms),
        });
    }
    let by_broker = batch.attributes.timestamp_type() == TimestampType::LogAppendTime;
    by_broker.then_some(RejectionReason::AppendTime)
}

#[derive(Default)]
struct Rejections {
    total: usize,
    listed: Vec<RejectedRecord>,
    misdated: bool,
}

impl Rejections {
    fn add(&mut self, index: i32, reason: RejectionReason) {
        self.total += 1;
        self.misdated |= !matches!(reason, RejectionReason::NoKey);
        if self.listed.len() < RECORD_ERRORS_MAX {
            self.listed.push(RejectedRecord { index, reason });
        }
    }

    fn into_result(self) -> Result<(), ValidateError> {
        if self.total == 0 {
            return Ok(());
        }
        let errors = RecordErrors { total: self.total, listed: self.listed };
        if self.misdated {
            Err(ValidateError::InvalidTimestamp(errors))
        } else {
            Err(InvalidBatch::Records(errors).into())
        }
    }
}

/// Recompresses the batch with another codec. The records do not change.
fn repack(
    batch: &BatchView<'_>,
    payload: &[u8],
    target: Compression,
    codecs: &mut Codecs,
) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES + payload.len() / 2);
    bytes.resize(HEADER_BYTES, 0);
    codecs.compress(target, payload, &mut bytes);
    let length = bytes.len() - LENGTH_PREFIX_BYTES;
    let header = BatchHeader {
        length: i32::try_from(length).expect("a bounded payload compresses to below 2 GiB"),
        attributes: Attributes::of_codec(target.codec())
            .with_transactional(batch.attributes.is_transactional())
            .with_control(batch.attributes.is_control()),
        ..*batch.header()
    };
    bytes[..HEADER_BYTES].copy_from_slice(&header.encode());
    bytes
}

/// Rebuilds the batch with consecutive offset deltas.
fn renumber(
    batch: &BatchView<'_>,
    payload: &[u8],
    target: Compression,
    codecs: &mut Codecs,
) -> Result<Vec<u8>, InvalidBatch> {
    let mut builder = BatchBuilder::new(BatchOptions {
        base_offset: batch.base_offset,
        leader_epoch: batch.leader_epoch,
        compression: target,
        producer_id: batch.producer_id,
        producer_epoch: batch.producer_epoch,
        base_sequence: batch.base_sequence,
        transactional: batch.attributes.is_transactional(),
        control: batch.attributes.is_control(),
        ..BatchOptions::default()
    });
    let mut headers = Vec::new();
    for record in Records::new(payload, batch.records_count)? {
        let record: Record<'_> = record?;
        headers.clear();
        headers.extend(record.headers.map(|header| (header.key, header.value)));
        builder.push(&NewRecord {
            timestamp: create_time(batch, record.timestamp_delta),
            key: record.key,
            value: record.value,
            headers: &headers,
        });
    }
    Ok(builder.build(codecs))
}

/// Sets the timestamp type, maximum timestamp and checksum of a rewritten batch.
fn seal_rewritten(bytes: &mut [u8], time_type: TimestampType, max_timestamp: i64) {
    let header = BatchHeader::decode(bytes).expect("written just now");
    let dated = BatchHeader {
        attributes: header.attributes.with_timestamp_type(time_type),
        max_timestamp,
        ..header
    };
    bytes[..HEADER_BYTES].copy_from_slice(&dated.encode());
    seal(bytes);
}
