//! Record formats 0 and 1, which logs may hold from before a topic was written in format 2.
//!
//! ```text
//!  0 offset i64      of the message; a compressed one has that of the last message inside
//!  8 size i32        bytes after this field
//! 12 crc u32         CRC-32 of everything from 16 on
//! 16 magic i8        0 or 1, at the place where format 2 has its own
//! 17 attributes i8   codec 0–2; in format 1 also append time 3
//! 18 timestamp i64   format 1 only
//!    key, value      length i32 (−1 for null) and bytes; a compressed message's value is a run of messages
//! ```
//!
//! Nothing writes these formats any more. As in Apache Kafka, a log keeps and serves such bytes
//! unchanged, and compaction rewrites the surviving records in format 2. Code that reads single
//! records first converts them with [`to_format_2`].

use std::borrow::Cow;
use std::hash::Hasher as _;

use twox_hash::XxHash32;

use super::compact::put_record;
use super::header::{
    Attributes, BatchError, BatchHeader, HEADER_BYTES, LENGTH_PREFIX_BYTES, NO_SEQUENCE,
    NO_TIMESTAMP, TimestampType, seal,
};
use super::records::{Headers, Record};
use crate::checksum::crc32c_append;
use crate::compress::{Codec, Codecs, Compression, DecompressError};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

#[cfg(test)]
pub(crate) mod encoder;

/// The header of the batch at the start of `bytes`, in any format. `bytes` may end after the
/// header.
///
/// A message of format 0 or 1 counts as a batch with one offset, the message's own. So to code that
/// reads only headers, a compressed message begins at the offset of its last inner message.
///
/// # Errors
/// As [`BatchHeader::decode`].
#[inline]
pub fn stored_header(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    BatchHeader::decode(bytes).or_else(|error| old_header(bytes).ok_or(error))
}

/// Whether the batch that starts `bytes` is in format 0 or 1.
#[must_use]
pub fn is_old(bytes: &[u8]) -> bool {
    matches!(bytes.get(MAGIC), Some(0 | 1))
}

#[cold]
fn old_header(bytes: &[u8]) -> Option<BatchHeader> {
    let magic = *bytes.get(MAGIC).filter(|magic| **magic < 2)?;
    let length = i32::from_be_bytes(field(bytes, SIZE)?);
    let timestamp = match magic {
        0 => NO_TIMESTAMP,
        _ => i64::from_be_bytes(field(bytes, TIMESTAMP)?),
    };
    let length_min = if magic == 0 { LENGTH_MIN_0 } else { LENGTH_MIN_1 };
    (length >= length_min).then_some(BatchHeader {
        base_offset: Offset(i64::from_be_bytes(field(bytes, 0)?)),
        length,
        leader_epoch: LeaderEpoch::NONE,
        crc: u32::from_be_bytes(field(bytes, CRC)?),
        attributes: attributes(magic, *bytes.get(ATTRIBUTES)?),
        last_offset_delta: 0,
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch(-1),
        base_sequence: NO_SEQUENCE,
        records_count: 1,
    })
}

/// Converts the attributes of format 0 or 1 to those of format 2.
fn attributes(magic: u8, attributes: u8) -> Attributes {
    let of_codec = Attributes(i16::from(attributes & CODEC));
    let appended = magic == 1 && attributes & APPEND_TIME != 0;
    let time_type = if appended { TimestampType::LogAppendTime } else { TimestampType::CreateTime };
    of_codec.with_timestamp_type(time_type)
}

/// Computes the checksum of a stored batch incrementally.
pub(crate) enum StoredSum {
    /// CRC-32C, of format 2.
    Current(u32),
    /// CRC-32, of formats 0 and 1.
    Old(crc32fast::Hasher),
}

impl StoredSum {
    /// Starts the checksum that fits the format of the batch beginning with `head`.
    pub(crate) fn new(head: &[u8]) -> Self {
        if is_old(head) { Self::Old(crc32fast::Hasher::new()) } else { Self::Current(0) }
    }

    /// The position in the batch where the checksummed bytes start.
    pub(crate) fn covers_from(&self) -> usize {
        match self {
            Self::Current(_) => super::header::ATTRIBUTES,
            Self::Old(_) => MAGIC,
        }
    }

    /// Adds the next checksummed bytes.
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        match self {
            Self::Current(crc) => *crc = crc32c_append(*crc, bytes),
            Self::Old(hasher) => hasher.update(bytes),
        }
    }

    pub(crate) fn finish(self) -> u32 {
        match self {
            Self::Current(crc) => crc,
            Self::Old(hasher) => hasher.finalize(),
        }
    }
}

/// Whether the complete stored batch in `batch` matches its checksum.
pub(crate) fn stored_checksum_holds(batch: &[u8], header: &BatchHeader) -> bool {
    let mut sum = StoredSum::new(batch);
    sum.add(&batch[sum.covers_from()..]);
    sum.finish() == header.crc
}

/// Converts the batches of formats 0 and 1 in `bytes` to format 2, with the same offsets,
/// timestamps, keys, values and compression. Batches in format 2 and an incomplete batch at the end
/// stay as they are. If nothing needs converting, the result borrows `bytes`.
///
/// # Errors
/// If a message is damaged, or decompresses to more than `limit` bytes.
pub fn to_format_2<'a>(
    bytes: &'a [u8],
    codecs: &mut Codecs,
    limit: usize,
) -> Result<Cow<'a, [u8]>, OldFormatError> {
    let (mut at, mut copied, mut out) = (0, 0, Vec::new());
    while let Ok(header) = stored_header(&bytes[at..]) {
        let Some(batch) = bytes.get(at..at + header.size()) else { break };
        if is_old(batch) {
            out.extend_from_slice(&bytes[copied..at]);
            convert(batch, &header, codecs, limit, &mut out)?;
            copied = at + batch.len();
        }
        at += batch.len();
    }
    if copied == 0 {
        return Ok(Cow::Borrowed(bytes));
    }
    out.extend_from_slice(&bytes[copied..]);
    Ok(Cow::Owned(out))
}

/// Why a message of format 0 or 1 cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OldFormatError {
    /// The message fails its checksum.
    #[error("the message at offset {offset}, of an old record format, fails its checksum")]
    Checksum {
        /// The message's offset.
        offset: i64,
    },
    /// The fields of the message, or of an inner message, do not fit its size.
    #[error("the message at offset {offset}, of an old record format, has fields that do not fit")]
    Structure {
        /// The message's offset.
        offset: i64,
    },
    /// The message cannot be decompressed.
    #[error(transparent)]
    Compressed(#[from] DecompressError),
}

/// A message of format 0 or 1.
struct Message<'a> {
    offset: i64,
    timestamp: i64,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Parses the first message and advances `bytes` past it.
    fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let size = usize::try_from(i32::from_be_bytes(field(bytes, SIZE)?)).ok()?;
        let (message, rest) = bytes.split_at_checked(LENGTH_PREFIX_BYTES + size)?;
        let (timestamp, mut fields) = match *message.get(MAGIC)? {
            0 => (NO_TIMESTAMP, message.get(TIMESTAMP..)?),
            1 => (i64::from_be_bytes(field(message, TIMESTAMP)?), message.get(TIMESTAMP + 8..)?),
            _ => return None,
        };
        let offset = i64::from_be_bytes(field(message, 0)?);
        let (key, value) = (nullable(&mut fields)?, nullable(&mut fields)?);
        *bytes = rest;
        fields.is_empty().then_some(Self { offset, timestamp, key, value })
    }
}

/// Converts one message, which may be compressed, to a batch of format 2 and appends that to `out`.
fn convert(
    batch: &[u8],
    header: &BatchHeader,
    codecs: &mut Codecs,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), OldFormatError> {
    let offset = header.base_offset.0;
    if !stored_checksum_holds(batch, header) {
        return Err(OldFormatError::Checksum { offset });
    }
    let broken = || OldFormatError::Structure { offset };
    let mut rest = batch;
    let outer = Message::take(&mut rest).ok_or_else(broken)?;
    let codec = header.attributes.codec().ok_or_else(broken)?;
    let mut opened = Vec::new();
    let mut messages = match codec {
        Codec::None => vec![outer],
        _ => {
            let value = repaired_lz4(batch[MAGIC], codec, outer.value.ok_or_else(broken)?);
            codecs.decompress(codec, &value, limit, &mut opened)?;
            inner_messages(&opened).ok_or_else(broken)?
        }
    };
    let last = messages.last().ok_or_else(broken)?.offset;
    if batch[MAGIC] == 1 {
        // Inner offsets are relative to the original first message, which compaction may have removed, so
        // derive the base from the last one.
        let base = offset.wrapping_sub(last);
        messages.iter_mut().for_each(|it| it.offset = it.offset.wrapping_add(base));
    }
    write_batch(header, codec, &messages, codecs, out).ok_or_else(broken)
}

fn inner_messages(mut opened: &[u8]) -> Option<Vec<Message<'_>>> {
    let mut messages = Vec::new();
    while !opened.is_empty() {
        messages.push(Message::take(&mut opened)?);
    }
    Some(messages)
}

/// Appends the messages as one batch of format 2, as Apache Kafka's cleaner would write them.
fn write_batch(
    header: &BatchHeader,
    codec: Codec,
    messages: &[Message<'_>],
    codecs: &mut Codecs,
    out: &mut Vec<u8>,
) -> Option<()> {
    let (first, last) = (messages.first()?, messages.last()?);
    let mut payload = Vec::new();
    for message in messages {
        let record = Record {
            size: 0,
            attributes: 0,
            timestamp_delta: 0,
            offset_delta: i32::try_from(message.offset.checked_sub(first.offset)?).ok()?,
            key: message.key,
            value: message.value,
            headers: Headers::default(),
        };
        put_record(&mut payload, &record, message.timestamp.wrapping_sub(first.timestamp));
    }
    let start = out.len();
    out.resize(start + HEADER_BYTES, 0);
    codecs.compress(Compression::new(codec), &payload, out);
    let newest = messages.iter().map(|message| message.timestamp).max()?;
    let appended = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
    let batch = BatchHeader {
        base_offset: Offset(first.offset),
        length: i32::try_from(out.len() - start - LENGTH_PREFIX_BYTES).ok()?,
        last_offset_delta: i32::try_from(last.offset.checked_sub(first.offset)?).ok()?,
        base_timestamp: first.timestamp,
        max_timestamp: if appended { header.max_timestamp } else { newest },
        records_count: i32::try_from(messages.len()).ok()?,
        ..*header
    };
    out[start..start + HEADER_BYTES].copy_from_slice(&batch.encode());
    seal(&mut out[start..]);
    Some(())
}

/// Repairs the LZ4 frame of a format 0 message. Kafka's clients included the frame's magic number
/// in the descriptor checksum, which no other decoder accepts. Other values are returned unchanged.
fn repaired_lz4(magic: u8, codec: Codec, value: &[u8]) -> Cow<'_, [u8]> {
    let Some(&flags) = value.get(LZ4_FLAGS).filter(|_| magic == 0 && codec == Codec::Lz4) else {
        return Cow::Borrowed(value);
    };
    let sized = if flags & LZ4_HAS_SIZE != 0 { 8 } else { 0 };
    let end = LZ4_FLAGS + 2 + sized;
    let mut repaired = value.to_vec();
    if let Some((descriptor, [sum, ..])) = repaired.split_at_mut_checked(end) {
        let mut hasher = XxHash32::with_seed(0);
        hasher.write(&descriptor[LZ4_FLAGS..]);
        *sum = (hasher.finish() >> 8) as u8;
    }
    Cow::Owned(repaired)
}

/// Reads a length-prefixed byte array from `fields`. The inner `None` means null.
fn nullable<'a>(fields: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let (len, rest) = fields.split_first_chunk::<4>()?;
    let len = i32::from_be_bytes(*len);
    if len == -1 {
        *fields = rest;
        return Some(None);
    }
    let (bytes, rest) = rest.split_at_checked(usize::try_from(len).ok()?)?;
    *fields = rest;
    Some(Some(bytes))
}

fn field<const N: usize>(bytes: &[u8], from: usize) -> Option<[u8; N]> {
    bytes.get(from..)?.first_chunk().copied()
}

const SIZE: usize = 8;
const CRC: usize = 12;
const MAGIC: usize = 16;
const ATTRIBUTES: usize = 17;
/// The position of the timestamp in format 1. Format 0 has the key's length here.
const TIMESTAMP: usize = 18;
const CODEC: u8 = 0x07;
const APPEND_TIME: u8 = 0x08;
/// The minimum size in format 0: checksum, magic, attributes, and the lengths of key and value.
const LENGTH_MIN_0: i32 = 14;
/// The minimum size in format 1, which adds a timestamp.
const LENGTH_MIN_1: i32 = 22;
/// The position after the LZ4 frame's magic number: two bytes of flags, then optionally the content
/// size.
const LZ4_FLAGS: usize = 4;
const LZ4_HAS_SIZE: u8 = 0x08;

#[cfg(test)]
mod tests;
