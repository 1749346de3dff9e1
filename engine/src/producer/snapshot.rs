//! The `.snapshot` file of a segment: Kafka's format, version 1.
//!
//! ```text
//! version i16 = 1 · crc u32 = CRC-32C of the rest · count i32
//! count × { producerId i64 · epoch i16 · lastSequence i32 · lastOffset i64 · offsetDelta i32
//!           timestamp i64 · coordinatorEpoch i32 · currentTxnFirstOffset i64 }
//! ```
//!
//! The partition's owner core writes it when it rolls a segment and at a clean shutdown. The file
//! is named after the offset of its state.
//!
//! Kafka stores only a producer's newest batch. We put its older batches before that, as further entries of
//! the same id. Kafka lets a later entry replace an earlier one, and so keeps the newest.

use crate::batch::header::NO_SEQUENCE;
use crate::checksum::crc32c;
use crate::ids::{Offset, ProducerEpoch, ProducerId};

use super::entry::{BatchMark, MARKS, ProducerEntry};

/// Why a file is not a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The version is unknown: the file is from a newer release, or is not a snapshot.
    #[error("producer snapshot has unknown version {version}")]
    Version { version: i16 },
    /// The file fails its checksum.
    #[error("producer snapshot is corrupt: stored crc {stored}, computed crc {computed}")]
    Checksum {
        /// The checksum in the file.
        stored: u32,
        /// The checksum of the file's contents.
        computed: u32,
    },
    /// The length does not match the number of entries.
    #[error("producer snapshot of {len} bytes does not hold {}", lean::count(.count, "entry", "entries"))]
    Length {
        /// The file's size in bytes.
        len: usize,
        /// The declared number of entries; −1 if the file ends before that field.
        count: i32,
    },
}

pub(super) fn encode<'a>(
    entries: impl ExactSizeIterator<Item = (&'a ProducerId, &'a ProducerEntry)>,
) -> Vec<u8> {
    let marks_max = if entries.len() <= FULL_PRODUCERS_MAX { MARKS } else { 1 };
    let mut file = Vec::with_capacity(ENTRIES_AT + entries.len() * ENTRY_BYTES);
    file.extend_from_slice(&VERSION.to_be_bytes());
    file.resize(ENTRIES_AT, 0);
    for (id, entry) in entries {
        for mark in entry.marks_without_gap().iter().rev().take(marks_max).skip(1).rev() {
            // Kafka skips expired entries, so an older batch must not outlive the newest.
            let timestamp = mark.timestamp.min(entry.last_timestamp);
            put_entry(&mut file, (*id, entry), Some(mark), timestamp, None);
        }
        put_entry(
            &mut file,
            (*id, entry),
            entry.marks.last(),
            entry.last_timestamp,
            entry.current_txn_first,
        );
    }
    let count =
        i32::try_from((file.len() - ENTRIES_AT) / ENTRY_BYTES).expect("producers are bounded");
    file[PREFIX_BYTES..ENTRIES_AT].copy_from_slice(&count.to_be_bytes());
    let crc = crc32c(&file[PREFIX_BYTES..]);
    file[2..PREFIX_BYTES].copy_from_slice(&crc.to_be_bytes());
    file
}

fn put_entry(
    file: &mut Vec<u8>,
    (id, entry): (ProducerId, &ProducerEntry),
    mark: Option<&BatchMark>,
    timestamp: i64,
    txn_first: Option<Offset>,
) {
    file.extend_from_slice(&id.0.to_be_bytes());
    file.extend_from_slice(&entry.epoch.0.to_be_bytes());
    file.extend_from_slice(&mark.map_or(NO_SEQUENCE, |mark| mark.last_sequence).to_be_bytes());
    file.extend_from_slice(&mark.map_or(-1, |mark| mark.last_offset.0).to_be_bytes());
    file.extend_from_slice(&mark.map_or(0, |mark| mark.offset_delta).to_be_bytes());
    file.extend_from_slice(&timestamp.to_be_bytes());
    file.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
    file.extend_from_slice(&txn_first.map_or(-1, |first| first.0).to_be_bytes());
}

/// The producers of a snapshot file, in its order.
///
/// # Errors
/// When the file is not a whole, undamaged snapshot of this version.
pub fn decode(file: &[u8]) -> Result<Vec<(ProducerId, ProducerEntry)>, SnapshotError> {
    let len = file.len();
    let (version, rest) = split(file).ok_or(SnapshotError::Length { len, count: -1 })?;
    let version = i16::from_be_bytes(version);
    if version != VERSION {
        return Err(SnapshotError::Version { version });
    }
    let (stored, body) = split(rest).ok_or(SnapshotError::Length { len, count: -1 })?;
    let (stored, computed) = (u32::from_be_bytes(stored), crc32c(body));
    if stored != computed {
        return Err(SnapshotError::Checksum { stored, computed });
    }
    let (count, entries) = split(body).ok_or(SnapshotError::Length { len, count: -1 })?;
    let count = i32::from_be_bytes(count);
    let (entries, []) = entries.as_chunks::<ENTRY_BYTES>() else {
        return Err(SnapshotError::Length { len, count });
    };
    if i32::try_from(entries.len()) != Ok(count) {
        return Err(SnapshotError::Length { len, count });
    }
    let mut producers: Vec<(ProducerId, ProducerEntry)> = Vec::new();
    for (id, mut entry) in entries.iter().map(entry) {
        if let Some((_, older)) = producers.pop_if(|last| last.0 == id) {
            entry.keep_batches_of(&older);
        }
        producers.push((id, entry));
    }
    Ok(producers)
}

/// A snapshot with only those producers of `file` that have an open transaction.
pub(crate) fn of_open_transactions(file: &[u8]) -> Result<Vec<u8>, SnapshotError> {
    let mut entries = decode(file)?;
    entries.retain(|(_, entry)| entry.current_txn_first.is_some());
    Ok(encode(entries.iter().map(|(id, entry)| (id, entry))))
}

fn entry(bytes: &[u8; ENTRY_BYTES]) -> (ProducerId, ProducerEntry) {
    let mut rest = bytes.as_slice();
    let id = ProducerId(i64::from_be_bytes(take(&mut rest)));
    let epoch = ProducerEpoch(i16::from_be_bytes(take(&mut rest)));
    let last_sequence = i32::from_be_bytes(take(&mut rest));
    let last_offset = i64::from_be_bytes(take(&mut rest));
    let offset_delta = i32::from_be_bytes(take(&mut rest));
    let timestamp = i64::from_be_bytes(take(&mut rest));
    let coordinator_epoch = i32::from_be_bytes(take(&mut rest));
    let txn = i64::from_be_bytes(take(&mut rest));
    let mut entry = ProducerEntry::unknown();
    entry.epoch = epoch;
    entry.is_partial = true;
    entry.coordinator_epoch = coordinator_epoch;
    entry.last_timestamp = timestamp;
    entry.current_txn_first = (txn >= 0).then_some(Offset(txn));
    if last_offset >= 0 {
        let last_offset = Offset(last_offset);
        entry.marks.push(BatchMark { last_sequence, last_offset, offset_delta, timestamp });
    }
    (id, entry)
}

fn split<const N: usize>(bytes: &[u8]) -> Option<([u8; N], &[u8])> {
    bytes.split_first_chunk().map(|(field, rest)| (*field, rest))
}

fn take<const N: usize>(rest: &mut &[u8]) -> [u8; N] {
    let (field, after) = split(rest).expect("an entry holds its fields");
    *rest = after;
    field
}

const VERSION: i16 = 1;

/// The size of the version and checksum fields, which the checksum does not cover.
const PREFIX_BYTES: usize = 6;

const ENTRIES_AT: usize = PREFIX_BYTES + 4;

const ENTRY_BYTES: usize = 46;

/// With more producers only their newest batches are stored, so that the file stays within the size that a start
/// reads. Only open transactions can raise their number so far.
const FULL_PRODUCERS_MAX: usize = 1 << 17;
