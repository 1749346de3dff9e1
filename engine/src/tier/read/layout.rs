//! What reads need to know of a remote segment: where offsets and times lie, which bytes to
//! download for them, and how to check those.

use std::ops::Range;

use super::indexes::{SegmentIndexes, damaged};
use super::txn_pages::TxnPage;
use super::{RANGE_MIN, size};
use crate::batch::legacy::{stored_checksum_holds, stored_header};
use crate::checksum::{BLOCK_BYTES, crc32c};
use crate::formats::index::{OffsetIndex, TimeIndex};
use crate::formats::sidecar::{PageOwner, Sidecar};
use crate::producer::snapshot;
use crate::producer::txn_index::{AbortedTxn, TxnIndex};
use crate::rt::store::StoreError;
use crate::tier::manifest::{self, Chunks};
use crate::tier::names::ObjectNames;
use crate::tier::record::RemoteSegment;

/// A remote segment's indexes, thinned out: those of 128 MiB take 700 KB as files, and 45 KB here.
/// The store thread reads it too.
pub(super) struct Layout {
    /// The name of the `.log` object.
    pub(super) key: String,
    pub(super) indexes_key: String,
    pub(super) first_offset: i64,
    pub(super) last_offset: i64,
    pub(super) file_bytes: u64,
    /// The chunks, if they are compressed. Plain objects can be read at any position.
    compressed: Option<Chunks>,
    /// Some entries of the offset index: relative offset and position.
    marks: Vec<(u32, u32)>,
    times: TimeIndex,
    sidecar: Option<Sidecar>,
    /// The index of aborted transactions. It is empty if the index is so long that it is read in pages.
    pub(super) txns: TxnIndex,
    pub(super) txn_pages: Vec<TxnPage>,
    /// Where the oldest transaction began that is open at the segment's end: `i64::MAX` if there
    /// is none, and `i64::MIN` if that is unknown.
    pub(super) open_since: i64,
}

/// A position at which a batch starts, and what is known of that batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) position: u64,
    pub(super) expected: Expected,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Expected {
    /// The previous batch ends just below this offset.
    Base(i64),
    /// The offset index names this offset for the batch.
    Indexed(i64),
}

impl Layout {
    pub(super) fn new(
        segment: &RemoteSegment,
        names: ObjectNames,
        indexes: SegmentIndexes,
        txns_in_page: usize,
    ) -> Result<Self, StoreError> {
        let manifest = &indexes.manifest;
        let file_bytes = manifest.chunks.file_bytes();
        if file_bytes != u64::from(segment.size) {
            let reason = format!("it describes {file_bytes} bytes, not {}", segment.size);
            return Err(damaged(&names.manifest, reason));
        }
        let last = u32::try_from(segment.end.saturating_sub(segment.start)).unwrap_or(u32::MAX);
        // A search works without an index too, by reading more.
        let offsets = OffsetIndex::decode(indexes.part(&manifest.indexes.offset), file_bytes);
        let times = TimeIndex::decode(indexes.part(&manifest.indexes.timestamp), last);
        let open_since = snapshot::decode(indexes.producer_snapshot()).map_or(i64::MIN, |all| {
            let open = all.iter().filter_map(|(_, producer)| producer.current_txn_first);
            open.min().map_or(i64::MAX, |first| first.0)
        });
        let compressed = manifest.is_compressed.then(|| manifest.chunks.clone());
        // Compressed chunks are downloaded whole, so they must consist of whole blocks.
        let has_whole_blocks = compressed.as_ref().is_none_or(|chunks| {
            let end = chunks.covering(0..file_bytes.min(1)).0.end;
            end == file_bytes || end.is_multiple_of(BLOCK_BYTES)
        });
        let sidecar = sidecar(indexes.sidecar(), segment.start)
            .filter(|sidecar| has_whole_blocks && sidecar.covered() == file_bytes);
        let txn_pages = TxnPage::all(&indexes, txns_in_page);
        Ok(Self {
            key: names.log,
            indexes_key: names.indexes,
            first_offset: segment.start,
            last_offset: segment.end,
            file_bytes,
            compressed,
            marks: thin_offsets(&offsets.unwrap_or_default(), file_bytes),
            times: thin_times(&times.unwrap_or_default()),
            sidecar,
            txns: if txn_pages.is_empty() { indexes.txns } else { TxnIndex::default() },
            txn_pages,
            open_since,
        })
    }

    /// About how much memory this takes.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.key.len()
            + self.indexes_key.len()
            + self.txn_pages.len() * size_of::<TxnPage>()
            + self.marks.len() * 8
            + self.times.len() * 16
            + self.sidecar.as_ref().map_or(0, |sidecar| sidecar.count() * 4)
            + size_of_val::<[AbortedTxn]>(self.txns.entries())
    }

    /// The page of the transaction index that is cached at `range`. `None` for a range of records.
    pub(super) fn txn_page(&self, range: &Range<u64>) -> Option<&TxnPage> {
        let at = self.txn_pages.binary_search_by_key(&range.start, |page| page.cached().start);
        self.txn_pages.get(at.ok()?)
    }

    pub(super) fn has_sidecar(&self) -> bool {
        self.sidecar.is_some()
    }

    /// Where to begin the search for `offset`.
    pub(super) fn floor(&self, offset: i64) -> Place {
        let after = self.marks.partition_point(|mark| self.offset_of(mark) <= offset);
        match after.checked_sub(1).map(|at| &self.marks[at]) {
            Some(mark) => {
                Place { position: mark.1.into(), expected: Expected::Indexed(self.offset_of(mark)) }
            }
            None => Place { position: 0, expected: Expected::Base(self.first_offset) },
        }
    }

    /// A position behind the batch that contains `offset`.
    pub(super) fn ceiling(&self, offset: i64) -> u64 {
        let at = self.marks.partition_point(|mark| self.offset_of(mark) < offset);
        self.marks.get(at + 1).map_or(self.file_bytes, |mark| mark.1.into())
    }

    /// No record before this offset is at or after `at_ms`.
    pub(super) fn offset_before(&self, at_ms: i64) -> i64 {
        self.first_offset.saturating_add(self.times.floor(at_ms).into())
    }

    /// The first position at or after `position` at which a batch is known to start or end.
    pub(super) fn boundary(&self, position: u64) -> u64 {
        let at = self.marks.partition_point(|mark| u64::from(mark.1) < position);
        match position {
            0 => 0,
            _ => self.marks.get(at).map_or(self.file_bytes, |mark| mark.1.into()),
        }
    }

    /// The bytes of the segment that a download for `wanted` gives, and where the object has them.
    pub(super) fn covering(&self, wanted: Range<u64>) -> (Range<u64>, Range<u64>) {
        let range = match (&self.compressed, &self.sidecar) {
            (Some(chunks), _) => return chunks.covering(wanted),
            (None, Some(_)) => {
                let end = wanted.end.next_multiple_of(BLOCK_BYTES).min(self.file_bytes);
                wanted.start / BLOCK_BYTES * BLOCK_BYTES..end
            }
            (None, None) => wanted,
        };
        (range.clone(), range)
    }

    /// The memory that a download takes at its peak.
    pub(super) fn download_bytes(&self, range: &Range<u64>, stored: &Range<u64>) -> usize {
        let packed = self.compressed.as_ref().map_or(0, |_| stored.end - stored.start);
        size(range.end - range.start + packed)
    }

    /// The part of `range` that [`Layout::unpack_and_check`] checks. Without a sidecar, that is
    /// the batches between the outermost known boundaries.
    pub(super) fn checked(&self, range: &Range<u64>) -> Range<u64> {
        if self.sidecar.is_some() {
            return range.clone();
        }
        let before = self.marks.partition_point(|mark| u64::from(mark.1) <= range.end);
        let end = match range.end == self.file_bytes {
            true => range.end,
            false => before.checked_sub(1).map_or(0, |at| self.marks[at].1.into()),
        };
        let start = self.boundary(range.start);
        start..end.max(start)
    }

    /// Turns a download into the bytes of `range`. Runs on the store thread.
    pub(super) fn unpack_and_check(
        &self,
        range: &Range<u64>,
        stored: Vec<u8>,
    ) -> Result<Vec<u8>, String> {
        if let Some(page) = self.txn_page(range) {
            let is_intact = crc32c(&stored) == page.crc;
            return is_intact
                .then_some(stored)
                .ok_or_else(|| "it does not match its checksum".into());
        }
        let len = size(range.end - range.start);
        let bytes =
            if self.compressed.is_some() { manifest::unpack(&stored, len)? } else { stored };
        if bytes.len() != len {
            let end = range.start + bytes.len() as u64;
            return Err(format!("it ends at byte {end}, not at {}", self.file_bytes));
        }
        if let Some(sidecar) = &self.sidecar {
            return match sidecar.first_bad(range.start, &bytes) {
                Some(at) => Err(format!("the block at byte {at} does not match its checksum")),
                None => Ok(bytes),
            };
        }
        let Range { start: mut at, end } = self.checked(range);
        while at < end {
            let rest = &bytes[size(at - range.start)..size(end - range.start)];
            let header = stored_header(rest).ok().filter(|header| {
                rest.get(..header.size()).is_some_and(|batch| stored_checksum_holds(batch, header))
            });
            let bad = || format!("the batch at byte {at} does not match its checksum");
            at += header.ok_or_else(bad)?.size() as u64;
        }
        Ok(bytes)
    }

    fn offset_of(&self, mark: &(u32, u32)) -> i64 {
        self.first_offset.saturating_add(mark.0.into())
    }
}

/// The sidecar of any generation: the object never changes, so its pages cannot be stale.
fn sidecar(file: &[u8], base: i64) -> Option<Sidecar> {
    let generation = u64::from_le_bytes(*file.get(8..)?.first_chunk()?);
    Sidecar::decode(file, PageOwner { generation, base }).ok()
}

fn thin_offsets(index: &OffsetIndex, file_bytes: u64) -> Vec<(u32, u32)> {
    let distance = (file_bytes / MARKS_MAX).max(RANGE_MIN / 4);
    let mut next = distance;
    let entries = (0..index.len()).filter_map(|at| index.get(at));
    let marks = entries.filter(|&(_, position)| {
        let is_kept = u64::from(position) >= next;
        if is_kept {
            next = u64::from(position) + distance;
        }
        is_kept
    });
    marks.collect()
}

fn thin_times(index: &TimeIndex) -> TimeIndex {
    let mut thinned = TimeIndex::default();
    let step = index.len().div_ceil(TIMES_MAX).max(1);
    for (at_ms, relative) in (0..index.len()).step_by(step).filter_map(|at| index.get(at)) {
        thinned.push(at_ms, relative);
    }
    thinned
}

const MARKS_MAX: u64 = 1024;
const TIMES_MAX: usize = 256;
