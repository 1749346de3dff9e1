//! The cached layouts and ranges of one core, and when they are evicted.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use lean::SortedMap;
use wire::primitives::Uuid;

use super::arrival::Promise;
use super::cursor::Cursors;
use super::layout::Layout;
use super::walk::{Part, Parts};
use super::{LogKey, Miss, size};
use crate::buf::Slice;
use crate::producer::txn_index::AbortedTxn;
use crate::rt::Instant;
use crate::rt::store::{StoreError, StoreErrorKind};
use crate::tier::Reservation;

pub(super) type SegmentKey = (LogKey, Uuid);
/// A segment, and a range's first position in it.
pub(super) type RangeKey = (SegmentKey, u64);

#[derive(Default)]
pub(super) struct Cache {
    pub(super) layouts: SortedMap<SegmentKey, CachedLayout>,
    /// The sum of [`CachedLayout::bytes`].
    pub(super) layout_bytes: usize,
    /// The ranges of one segment never overlap.
    ranges: SortedMap<RangeKey, CachedRange>,
    /// The size of all ranges, in whatever state.
    pub(super) range_bytes: u64,
    /// The ranges that a reader has passed, oldest first. Some may be needed again, or gone.
    passed: VecDeque<RangeKey>,
    /// The pages of transaction indexes that are cached outside the memory budget. Some may be evicted already.
    spare_pages: Vec<RangeKey>,
    pub(super) cursors: Cursors,
    /// By partition, first offset and end offset of the batches.
    pub(super) txn_searches: SortedMap<(LogKey, i64, i64), TxnSearch>,
    /// The number of downloads that wait for memory.
    pub(super) waiting: usize,
    /// Whether memory was denied since the last sweep.
    pub(super) is_short: bool,
    /// Replaced by each sweep; `None` while no task sweeps.
    pub(super) next_sweep: Option<Promise>,
}

/// A search for aborted transactions that waits for a download. It resumes where it stopped instead of starting again,
/// because the layouts of all the segments that a long transaction spans may not fit into memory at once.
#[derive(Clone)]
pub(super) struct TxnSearch {
    /// The first offset that is not searched yet.
    pub(super) offset: i64,
    /// The segment before that offset, which is another segment after an unclean election.
    pub(super) last: Uuid,
    /// If the search stopped within a paged index: the segment at `offset`, and the next page to search.
    pub(super) page: Option<(Uuid, usize)>,
    pub(super) found: Vec<AbortedTxn>,
    pub(super) used: Instant,
}

/// The state of a download.
pub(super) enum Load<T> {
    /// Only the download's task removes an entry in this state.
    Running(Promise),
    Done(T, Reservation),
    /// Kept for a moment, so that clients that retry at once do not flood the store.
    Failed(StoreError, Promise),
}

pub(super) struct CachedLayout {
    pub(super) load: Load<Arc<Layout>>,
    /// The layout's share of the limit for layouts; an estimate while it is downloaded.
    pub(super) bytes: usize,
    /// When the download ended.
    pub(super) since: Instant,
    pub(super) used: Instant,
    /// A range with damage somewhere. It is downloaded in small steps, so that the intact records
    /// before the damage are served.
    pub(super) suspect: Range<u64>,
    /// The indexes do not match the batches, and either may have been damaged on the way.
    pub(super) is_stale: bool,
    /// The layout's download waits for memory.
    pub(super) lacks_memory: bool,
}

pub(super) struct CachedRange {
    pub(super) load: Load<Part>,
    pub(super) end: u64,
    /// When a reader last showed that it needs this range, or when its state last changed.
    pub(super) used: Instant,
    pub(super) is_passed: bool,
    /// A search by time or for aborted transactions has downloaded the range, and no reader has used it since.
    pub(super) is_of_search: bool,
}

impl<T> Load<T> {
    pub(super) fn get(&self) -> Result<&T, Miss> {
        match self {
            Self::Done(done, _) => Ok(done),
            Self::Running(promise) => Err(Miss::Download(promise.arrival())),
            // A store that is down looks like a slow one. The tier reports its failure.
            Self::Failed(error, promise) if error.kind == StoreErrorKind::Transient => {
                Err(Miss::Download(promise.arrival()))
            }
            Self::Failed(error, _) => Err(Miss::Failed(error.clone())),
        }
    }

    fn is_done(&self) -> bool {
        matches!(self, Self::Done(..))
    }
}

impl CachedRange {
    pub(super) fn renew(&mut self, now: Instant) {
        if !matches!(self.load, Load::Failed(..)) {
            (self.used, self.is_passed, self.is_of_search) = (now, false, false);
        }
    }
}

impl Cache {
    /// The range that contains `position`, and its start.
    pub(super) fn range_at(
        &mut self,
        segment: SegmentKey,
        position: u64,
    ) -> Option<(u64, &mut CachedRange)> {
        let (key, range) = self.ranges.range_mut((segment, 0)..=(segment, position)).next_back()?;
        (position < range.end).then_some((key.1, range))
    }

    /// The part of `range` around `position` that no cached range covers.
    pub(super) fn gap(&self, segment: SegmentKey, position: u64, range: &Range<u64>) -> Range<u64> {
        let before = self.ranges.range((segment, 0)..(segment, position)).next_back();
        let after = self.ranges.range((segment, position)..=(segment, u64::MAX)).next();
        let start = before.map_or(0, |(_, before)| before.end).max(range.start);
        start..after.map_or(u64::MAX, |(key, _)| key.1).min(range.end)
    }

    /// The downloaded ranges from `position` up to the first gap.
    pub(super) fn parts(&self, segment: SegmentKey, position: u64) -> Parts {
        let first = self.ranges.range((segment, 0)..=(segment, position)).next_back();
        let Some((first, _)) = first.filter(|(_, range)| position < range.end) else {
            return Parts::new();
        };
        let mut parts = Parts::new();
        for (_, range) in self.ranges.range(*first..=(segment, u64::MAX)) {
            match &range.load {
                Load::Done(part, _) if parts.last().is_none_or(|it| it.end() == part.start) => {
                    parts.push(part.clone());
                }
                _ => break,
            }
        }
        parts
    }

    pub(super) fn insert_range(&mut self, key: RangeKey, range: CachedRange) {
        self.range_bytes += range.end - key.1;
        let replaced = self.ranges.insert(key, range);
        debug_assert!(replaced.is_none(), "ranges are added in gaps");
    }

    pub(super) fn remove_range(&mut self, key: RangeKey) -> Option<CachedRange> {
        let range = self.ranges.remove(&key)?;
        self.range_bytes -= range.end - key.1;
        Some(range)
    }

    pub(super) fn remove_layout(&mut self, key: SegmentKey) {
        self.layout_bytes -= self.layouts.remove(&key).map_or(0, |layout| layout.bytes);
    }

    /// Notes that a reader has passed `bytes`. The ranges that end there stay for other readers
    /// until their memory is needed.
    pub(super) fn pass(&mut self, segment: SegmentKey, bytes: Range<u64>, now: Instant) {
        let mut at = bytes.start;
        while let Some((start, range)) = self.range_at(segment, at) {
            if range.end > bytes.end || !range.load.is_done() {
                break;
            }
            (at, range.used) = (range.end, now);
            if !std::mem::replace(&mut range.is_passed, true) {
                self.passed.push_back((segment, start));
            }
        }
        if self.waiting > 0 {
            self.evict_passed(0);
        }
    }

    /// Evicts passed ranges until all ranges together have at most `bytes_max`.
    pub(super) fn evict_passed(&mut self, bytes_max: u64) {
        while self.range_bytes > bytes_max
            && let Some(key) = self.passed.pop_front()
        {
            if self.ranges.get(&key).is_some_and(|range| range.is_passed) {
                self.remove_range(key);
            }
        }
    }

    /// Evicts a partition's downloaded ranges, read or not.
    pub(super) fn evict_ranges_of(&mut self, log: LogKey) {
        let own = self.ranges.range(((log, Uuid::ZERO), 0)..).take_while(|(key, _)| key.0.0 == log);
        let done: Vec<_> = own.filter(|(_, it)| it.load.is_done()).map(|(key, _)| *key).collect();
        for key in done {
            self.remove_range(key);
        }
    }

    /// Admits a page of a transaction index to the cache outside the memory budget. If there are [`SPARE_PAGES`] such
    /// pages already, it evicts one that a reader has used. Returns false if all still wait for their first use.
    pub(super) fn admit_spare_page(&mut self, page: RangeKey) -> bool {
        self.spare_pages.retain(|key| self.ranges.contains_key(key));
        if self.spare_pages.len() >= SPARE_PAGES {
            let used = self.spare_pages.iter().position(|key| !self.ranges[key].is_of_search);
            let Some(at) = used else { return false };
            let key = self.spare_pages.remove(at);
            self.remove_range(key);
        }
        self.spare_pages.push(page);
        true
    }

    /// Releases the ranges that hold `rest`, the beginning of a batch, because its reader has to
    /// wait for memory: readers that held their ranges meanwhile could wait for each other for
    /// ever. Up to `kept_max` bytes are copied out instead. Returns the first missing position.
    pub(super) fn release(&mut self, segment: SegmentKey, rest: Range<u64>, kept_max: u64) -> u64 {
        let parts = self.parts(segment, rest.start);
        let is_kept = rest.end - rest.start <= kept_max;
        for part in parts {
            let Some(range) = self.remove_range((segment, part.start)) else { continue };
            if is_kept && let Load::Done(_, mut memory) = range.load {
                let start = part.start.max(rest.start);
                let bytes = Slice::from_vec(part.bytes[size(start - part.start)..].to_vec());
                memory.shrink_to(bytes.len());
                let load = Load::Done(Part { start, bytes, ..part }, memory);
                self.insert_range((segment, start), CachedRange { load, ..range });
            }
        }
        if is_kept { rest.end } else { rest.start }
    }

    /// Evicts layouts until `bytes` more fit. Each may stay for [`IDLE`] at least, so that too many
    /// partitions take turns instead of evicting each other's layouts before any is used.
    pub(super) fn make_layout_room(&mut self, bytes: usize, max: usize, now: Instant) -> bool {
        while self.layout_bytes > 0 && self.layout_bytes + bytes > max {
            let layouts = self.layouts.iter();
            let old = layouts.filter(|(_, it)| it.load.is_done() && now.since(it.since) >= IDLE);
            let Some((&key, _)) = old.min_by_key(|(_, it)| it.used) else { return false };
            self.remove_layout(key);
        }
        true
    }

    /// What the other layouts leave of `max`. A layout that exceeds its estimate reserves no more than this,
    /// or a range could wait for memory for as long as the layouts are in use. The next new layout evicts the
    /// excess.
    pub(super) fn layout_room(&self, key: SegmentKey, max: usize) -> usize {
        max.saturating_sub(self.layout_bytes - self.layouts.get(&key).map_or(0, |it| it.bytes))
    }

    /// Evicts what no reader has used for a while. Returns whether the cache is empty.
    pub(super) fn sweep(&mut self, now: Instant) -> bool {
        let is_short = std::mem::take(&mut self.is_short) || self.waiting > 0;
        let unused_max = if is_short { IDLE } else { UNUSED_MAX };
        let ranges = self.ranges.iter().filter(|(_, range)| match range.load {
            Load::Running(_) => false,
            Load::Done(..) if range.is_passed => now.since(range.used) >= IDLE,
            Load::Done(..) => now.since(range.used) >= unused_max,
            Load::Failed(..) => now.since(range.used) >= FAILURE_KEPT,
        });
        for key in ranges.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.remove_range(key);
        }
        self.passed.retain(|key| self.ranges.get(key).is_some_and(|range| range.is_passed));
        let layouts = self.layouts.iter().filter(|(_, layout)| match layout.load {
            Load::Running(_) => false,
            Load::Done(..) if !layout.is_stale => now.since(layout.used) >= UNUSED_MAX,
            _ => now.since(layout.since) >= FAILURE_KEPT,
        });
        for key in layouts.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.remove_layout(key);
        }
        self.txn_searches.retain(|_, search| now.since(search.used) < UNUSED_MAX);
        self.cursors.sweep(now - UNUSED_MAX, now - IDLE);
        self.ranges.is_empty()
            && self.layouts.is_empty()
            && self.txn_searches.is_empty()
            && self.cursors.is_empty()
    }
}

/// After this time without a fetch, a reader loses its ranges to others that need the memory.
pub(super) const IDLE: Duration = Duration::from_secs(5);
/// After this time a reader loses its ranges in any case. Longer than the usual interval of a metrics scrape,
/// which reads one batch header for each lagging group.
const UNUSED_MAX: Duration = Duration::from_secs(90);
/// How many pages may be cached outside the memory budget. With the default budget, they take up to 4 MiB.
const SPARE_PAGES: usize = 16;
const FAILURE_KEPT: Duration = Duration::from_millis(500);
