//! Reads a long index of aborted transactions page by page.
//!
//! Such an index may be larger than the memory limit for all layouts. So the segment's layout keeps only a summary of
//! each page, and a search downloads the pages that it needs. They share the cache with the ranges of records, at byte
//! positions that no segment can reach.

use std::ops::Range;
use std::sync::Arc;

use super::cache::{Load, SegmentKey, TxnSearch};
use super::download::{Granted, RangeJob};
use super::indexes::{SegmentIndexes, damaged};
use super::layout::Layout;
use super::{Lookup, Miss};
use crate::buf::Slice;
use crate::checksum::crc32c;
use crate::ids::Offset;
use crate::producer::txn_index::{ENTRY_BYTES, TxnIndex};
use crate::tier::Purpose;

/// The summary of one page, which is a run of consecutive entries of the index.
pub(super) struct TxnPage {
    /// The page's byte range in the `.indexes` object.
    stored: Range<u64>,
    /// The page's checksum, computed when the whole object was downloaded and verified.
    pub(super) crc: u32,
    /// This and the next two fields bound the page's entries: the lowest first offset of a transaction, the offset of
    /// the last abort marker, and the highest last stable offset.
    first: i64,
    last: i64,
    last_stable: i64,
}

impl TxnPage {
    /// Divides a segment's index into pages of `entries`. A short index has none, and stays in memory.
    pub(super) fn all(indexes: &SegmentIndexes, entries: usize) -> Vec<Self> {
        let is_long = indexes.aborted().len() > PAGES_KEPT * entries;
        let Some(index) = indexes.manifest.indexes.transaction.as_ref().filter(|_| is_long) else {
            return Vec::new();
        };
        let mut start = index.start;
        let pages = indexes.aborted().chunks(entries).map(|txns| {
            let stored = start..start + (txns.len() * ENTRY_BYTES) as u64;
            start = stored.end;
            Self {
                crc: crc32c(indexes.part(&stored)),
                stored,
                first: txns.iter().fold(i64::MAX, |min, it| min.min(it.first.0)),
                last: txns.last().map_or(i64::MIN, |it| it.last.0),
                last_stable: txns.iter().fold(i64::MIN, |max, it| max.max(it.last_stable.0)),
            }
        });
        pages.collect()
    }

    /// The byte range under which the page is cached.
    pub(super) fn cached(&self) -> Range<u64> {
        CACHED_FROM + self.stored.start..CACHED_FROM + self.stored.end
    }
}

impl Lookup<'_> {
    /// Adds one segment's aborted transactions to the search. Returns true if later segments cannot have any more.
    pub(super) fn collect_txns(
        &mut self,
        key: SegmentKey,
        layout: &Arc<Layout>,
        search: &mut TxnSearch,
        until: i64,
    ) -> Result<bool, Miss> {
        let (from, pages) = (Offset(search.offset), &layout.txn_pages);
        let first = pages.partition_point(|page| page.last < from.0);
        // The reader is past these pages, so the cache may evict them.
        for page in pages[..first].iter().rev().map(TxnPage::cached) {
            if self.cache.range_at(key, page.start).is_none_or(|(_, it)| it.is_passed) {
                break;
            }
            self.cache.pass(key, page, self.now);
        }
        let resumed = search.page.take().map_or(first, |(_, at)| at);
        for (at, page) in pages.iter().enumerate().skip(resumed) {
            if page.first < until {
                let bytes = self.page(key, layout, page);
                let bytes =
                    bytes.inspect_err(|_| search.page = (at > first).then_some((key.1, at)))?;
                let txns = TxnIndex::decode(&bytes, Offset(0));
                let txns = txns.map_err(|it| Miss::Failed(damaged(&layout.indexes_key, it)))?;
                txns.collect(from, Offset(until), &mut search.found);
            }
            if page.last_stable >= until {
                return Ok(true);
            }
        }
        Ok(layout.txns.collect(from, Offset(until), &mut search.found))
    }

    fn page(
        &mut self,
        key: SegmentKey,
        layout: &Arc<Layout>,
        page: &TxnPage,
    ) -> Result<Slice, Miss> {
        let range = page.cached();
        if let Some((_, cached)) = self.cache.range_at(key, range.start) {
            // A page that is still being downloaded must not count as used, or another page could evict it.
            if matches!(cached.load, Load::Running(_)) {
                cached.used = self.now;
            } else {
                cached.renew(self.now);
            }
            return cached.load.get().map(|part| part.bytes.clone());
        }
        let (layout, stored) = (Arc::clone(layout), page.stored.clone());
        let job = RangeJob { segment: key, layout, kept: range.clone(), range, stored };
        let mut memory = self.tier.try_reserve(&mut self.cache, job.memory_bytes());
        if memory.is_none() {
            // Readers release their cached records only once they have the pages for them, so a page that waited for
            // that memory would deadlock. Nor may it evict those records, because the readers of one partition would
            // then evict each other's for ever. So the page is cached outside the budget.
            if !self.cache.admit_spare_page((key, job.kept.start)) {
                return Err(Miss::Download(self.tier.keep_swept(&mut self.cache)));
            }
            memory = Some(self.tier.memory.nothing(Purpose::Read));
        }
        let granted = Granted { memory, is_charged: false };
        Err(Miss::Download(self.tier.start_range(&mut self.cache, job, granted, true)))
    }
}

/// An index of at most this many pages is not paged, and stays in memory as a part of the layout.
const PAGES_KEPT: usize = 3;
/// The position from which pages are cached. A segment is smaller than 4 GiB, so its records never get there.
const CACHED_FROM: u64 = 1 << 40;
