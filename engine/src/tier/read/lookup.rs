//! Finds batches and aborted transactions in the cache, and starts the downloads that are missing.

use std::cell::RefMut;
use std::rc::Rc;
use std::sync::Arc;

use smallvec::SmallVec;
use wire::primitives::Uuid;

use super::arrival::Promise;
use super::cache::{Cache, Load, SegmentKey, TxnSearch};
use super::download::{Granted, RangeJob, layout_estimate};
use super::indexes::{damaged, expected_bytes};
use super::layout::{Layout, Place};
use super::walk::{Stop, Walk};
use super::{Limits, Miss, RANGE_MIN, RemoteLog, size};
use crate::batch::ReadRange;
use crate::batch::header::{BatchHeader, HEADER_BYTES};
use crate::buf::Slice;
use crate::producer::txn_index::AbortedTxn;
use crate::rt::Instant;
use crate::tier::Tier;
use crate::tier::record::RemoteSegment;

/// Access to the cache for one partition. It borrows the cache, so it cannot be held across a wait.
pub(crate) struct Lookup<'a> {
    pub(super) tier: &'a Rc<Tier>,
    pub(super) log: &'a dyn RemoteLog,
    pub(super) cache: RefMut<'a, Cache>,
    pub(super) limits: Limits,
    pub(super) now: Instant,
}

/// The result of a lookup by offset.
pub(crate) enum Outcome {
    Batches(RemoteBatches),
    /// The offsets below this one have no records, because the topic was once compacted.
    Gap(i64),
}

/// Whole batches of one segment.
pub(crate) struct RemoteBatches {
    pub(crate) slices: SmallVec<Slice, 4>,
    pub(crate) bytes: usize,
    /// The offset after the last batch.
    pub(crate) until: i64,
    /// The cached bytes from the first batch on.
    pub(crate) cached_bytes: usize,
    from: i64,
    segment: SegmentKey,
    next: Place,
}

/// A search of one segment for the first batch that reaches an offset and a time.
pub(crate) struct Search {
    pub(crate) segment: RemoteSegment,
    from: i64,
    at_ms: i64,
    /// How far the search has come.
    place: Option<Place>,
}

/// What to download if a walk runs out of bytes.
#[derive(Clone, Copy)]
struct Wanted {
    offset: i64,
    bytes: u64,
    is_search: bool,
}

/// A batch that a search has found: its header and its bytes.
type FoundBatch = (BatchHeader, SmallVec<Slice, 4>);

impl Search {
    pub(crate) fn new(segment: RemoteSegment, from: i64, at_ms: i64) -> Self {
        Self { segment, from, at_ms, place: None }
    }
}

impl<'a> Lookup<'a> {
    pub(crate) fn new(tier: &'a Rc<Tier>, log: &'a dyn RemoteLog) -> Self {
        let mut cache = tier.reader.cache.borrow_mut();
        drop(tier.keep_swept(&mut cache));
        Self { tier, log, cache, limits: Limits::of(tier), now: tier.rt.now() }
    }

    /// The cached batches of `range`, which may be fewer than it allows. A download has the size
    /// `fetch_bytes` if memory allows. The reader moves on only with [`Lookup::deliver`].
    pub(crate) fn batches(&mut self, range: ReadRange, fetch_bytes: u64) -> Result<Outcome, Miss> {
        let (log, from) = (self.log.key(), range.from);
        let segment = self.log.segment_at(from).ok_or(Miss::Segment(from))?;
        let cursor = *self.cache.cursors.at(log, from, self.now);
        let (key, layout) = (self.key(&segment), self.layout(&segment)?);
        let floor = layout.floor(from);
        let place = cursor.place(segment.id, from).filter(|it| it.position >= floor.position);
        let mut walk = self.walk(key, &layout, place.unwrap_or(floor));
        let first = self.skip(key, &mut walk, |header| header.last_offset().0 < from);
        let start = walk.place;
        self.cache.cursors.at(log, from, self.now).searched(segment.id, from, start);
        let outcome = match first {
            Ok(first) => {
                if let Some((_, range)) = self.cache.range_at(key, start.position) {
                    range.renew(self.now);
                }
                Ok(Outcome::Batches(take(key, &mut walk, first, range)))
            }
            Err(Stop::End) => return Ok(Outcome::Gap(segment.end + 1)),
            Err(Stop::Damaged(reason)) => return Err(self.reject(key, &layout, &walk, &reason)),
            Err(Stop::Short(needed)) => {
                let bytes = fetch_bytes.min(self.share());
                let wanted = Wanted { offset: from, bytes, is_search: false };
                Err(self.demand(key, &layout, &walk, needed, wanted))
            }
        };
        if !matches!(outcome, Err(Miss::Failed(_))) {
            self.read_ahead(&segment, start.position, cursor.recent_bytes);
        }
        outcome
    }

    /// Notes that a reader got these batches.
    pub(crate) fn deliver(&mut self, batches: &RemoteBatches) {
        let RemoteBatches { segment, from, until, next, bytes, .. } = *batches;
        if bytes == 0 {
            return;
        }
        self.tier.metrics.read_bytes.add(bytes as u64);
        self.cache.pass(segment, next.position - bytes as u64..next.position, self.now);
        let cursor = self.cache.cursors.at(segment.0, from, self.now);
        if until > cursor.next {
            cursor.recent_bytes += bytes as u64;
        }
        (cursor.next, cursor.at_next) = (until, (cursor.segment == segment.1).then_some(next));
    }

    /// The next batch that matches the search, and its bytes; `None` at the segment's end.
    pub(crate) fn search(&mut self, search: &mut Search) -> Result<Option<FoundBatch>, Miss> {
        let (key, layout) = (self.key(&search.segment), self.layout(&search.segment)?);
        let (from, at_ms) = (search.from, search.at_ms);
        let offset = layout.offset_before(at_ms).max(from);
        let mut walk =
            self.walk(key, &layout, search.place.unwrap_or_else(|| layout.floor(offset)));
        let is_before = |it: &BatchHeader| it.last_offset().0 < from || it.max_timestamp < at_ms;
        let found = self.skip(key, &mut walk, is_before);
        search.place = Some(walk.place);
        match found {
            Ok(header) => {
                let start = walk.place.position;
                walk.pass(&header);
                search.place = Some(walk.place);
                let last = self.cache.range_at(key, walk.place.position - 1);
                if let Some(end) = last.filter(|it| it.1.is_of_search).map(|it| it.1.end) {
                    self.cache.pass(key, start..end, self.now);
                }
                Ok(Some((header, walk.slices(start..walk.place.position))))
            }
            Err(Stop::End) => Ok(None),
            Err(Stop::Damaged(reason)) => Err(self.reject(key, &layout, &walk, &reason)),
            Err(Stop::Short(needed)) => {
                // Two entries of the thinned time index lie about this far apart. A longer search
                // doubles its steps.
                let apart = if at_ms == i64::MIN { 0 } else { layout.file_bytes / 128 };
                let searched = walk.place.position.saturating_sub(layout.floor(offset).position);
                let wanted = Wanted { offset, bytes: apart.max(searched), is_search: true };
                Err(self.demand(key, &layout, &walk, needed, wanted))
            }
        }
    }

    /// Adds the aborted transactions with records in `from..until` that remote segments list.
    /// Returns the offset from which to go on in the local ones, if those may list more.
    pub(crate) fn aborted(
        &mut self,
        from: i64,
        until: i64,
        found: &mut Vec<AbortedTxn>,
    ) -> Result<Option<i64>, Miss> {
        let key = (self.log.key(), from, until);
        let is_at =
            |offset, id| self.log.segment_at(offset).is_some_and(|segment| segment.id == id);
        let is_valid = |it: &&TxnSearch| {
            (it.offset == from || is_at(it.offset - 1, it.last))
                && it.page.is_none_or(|(id, _)| is_at(it.offset, id))
        };
        let mut search = match self.cache.txn_searches.get(&key).filter(is_valid) {
            Some(begun) => TxnSearch { used: self.now, ..begun.clone() },
            None => TxnSearch {
                offset: from,
                last: Uuid::ZERO,
                page: None,
                found: Vec::new(),
                used: self.now,
            },
        };
        let local = self.search_txns(&mut search, until);
        let searches = &mut self.cache.txn_searches;
        if local.is_ok() {
            found.append(&mut search.found);
        } else if (search.offset > from || search.page.is_some())
            && (searches.len() < WAITING_MAX || searches.contains_key(&key))
        {
            searches.insert(key, search);
        }
        local
    }

    fn search_txns(&mut self, search: &mut TxnSearch, until: i64) -> Result<Option<i64>, Miss> {
        let mut skipped = SKIPPED_MAX;
        while search.offset < self.log.remote_end() {
            let segment = self.log.segment_at(search.offset).ok_or(Miss::Segment(search.offset))?;
            let layout = match segment.has_no_txns && skipped < SKIPPED_MAX {
                true => self.cached_layout(&segment).and_then(Result::ok),
                false => Some(self.later_layout(&segment)?),
            };
            skipped = if layout.is_some() { 0 } else { skipped + 1 };
            // A transaction that a later segment aborts is open at the end of this segment.
            if let Some(layout) = layout
                && (self.collect_txns(self.key(&segment), &layout, search, until)?
                    || layout.open_since >= until)
            {
                return Ok(None);
            }
            (search.offset, search.last) = (segment.end + 1, segment.id);
        }
        Ok(Some(search.offset))
    }

    pub(super) fn key(&self, segment: &RemoteSegment) -> SegmentKey {
        (self.log.key(), segment.id)
    }

    /// One reader's share of the memory.
    pub(super) fn share(&self) -> u64 {
        self.limits.ahead / self.cache.cursors.active()
    }

    /// Where a range ends that reaches `position`: behind a batch if possible, so that all of it can be served.
    pub(super) fn range_end(&self, layout: &Layout, position: u64) -> u64 {
        let position = position.min(layout.file_bytes);
        Some(layout.boundary(position))
            .filter(|it| it - position <= self.limits.range)
            .unwrap_or(position)
    }

    pub(super) fn cached_layout(
        &mut self,
        segment: &RemoteSegment,
    ) -> Option<Result<Arc<Layout>, Miss>> {
        let key = self.key(segment);
        let cached = self.cache.layouts.get_mut(&key)?;
        cached.used = self.now;
        Some(cached.load.get().cloned())
    }

    /// Loads a layout for its aborted transactions. If that waits for memory, the partition's cached ranges
    /// are evicted: the reader cannot pass them without this layout, so it would hold their memory for ever.
    fn later_layout(&mut self, segment: &RemoteSegment) -> Result<Arc<Layout>, Miss> {
        let layout = self.layout(segment);
        if layout.is_err()
            && self.cache.layouts.get(&self.key(segment)).is_some_and(|it| it.lacks_memory)
        {
            self.cache.evict_ranges_of(self.log.key());
        }
        layout
    }

    pub(super) fn layout(&mut self, segment: &RemoteSegment) -> Result<Arc<Layout>, Miss> {
        if let Some(layout) = self.cached_layout(segment) {
            return layout;
        }
        let (bytes, max) = (layout_estimate(segment), self.limits.layouts);
        if self.cache.waiting >= WAITING_MAX || !self.cache.make_layout_room(bytes, max, self.now) {
            return Err(Miss::Download(self.tier.keep_swept(&mut self.cache)));
        }
        let memory = self.tier.try_reserve(&mut self.cache, expected_bytes(segment.size));
        let job = (self.key(segment), segment.clone(), self.log.names(segment));
        Err(Miss::Download(self.tier.start_layout(&mut self.cache, job, memory)))
    }

    fn walk<'l>(&self, key: SegmentKey, layout: &'l Layout, place: Place) -> Walk<'l> {
        Walk::new(layout, self.cache.parts(key, place.position), place)
    }

    /// Steps over the batches for which `is_before` holds, and returns the next one's header.
    fn skip(
        &mut self,
        key: SegmentKey,
        walk: &mut Walk<'_>,
        is_before: impl Fn(&BatchHeader) -> bool,
    ) -> Result<BatchHeader, Stop> {
        let start = walk.place.position;
        let found = loop {
            match walk.peek() {
                Ok(header) if is_before(&header) => walk.pass(&header),
                found => break found,
            }
        };
        self.cache.pass(key, start..walk.place.position, self.now);
        found
    }

    /// Downloads the bytes that `walk` lacks, up to position `needed` at least.
    fn demand(
        &mut self,
        key: SegmentKey,
        layout: &Arc<Layout>,
        walk: &Walk<'_>,
        needed: u64,
        wanted: Wanted,
    ) -> Miss {
        let rest = walk.place.position..walk.end();
        if let Some((_, range)) = self.cache.range_at(key, rest.start) {
            // The beginning of the batch must not be evicted for its end.
            range.is_passed = false;
        }
        if let Some((_, range)) = self.cache.range_at(key, rest.end) {
            if matches!(range.load, Load::Running(_)) {
                range.used = self.now;
            }
            return range.load.get().err().expect("a walk ends where the downloaded ranges end");
        }
        if self.cache.waiting >= WAITING_MAX {
            return Miss::Download(self.tier.keep_swept(&mut self.cache));
        }
        let is_suspect =
            self.cache.layouts.get(&key).is_some_and(|it| it.suspect.contains(&rest.end));
        let bytes = if is_suspect { 0 } else { wanted.bytes.clamp(RANGE_MIN, self.limits.range) };
        let behind_offset = layout.ceiling(wanted.offset).min(rest.start + self.limits.range);
        let end = self.range_end(layout, (rest.start + bytes).max(needed).max(behind_offset));
        // Without a sidecar, a batch may need the next one's header to confirm its offset.
        let extra = if layout.has_sidecar() { 0 } else { HEADER_BYTES as u64 };
        let end = (end + extra).min(layout.file_bytes);
        let mut job = RangeJob::new(&self.cache, key, layout, rest.end..end);
        let memory = self.tier.try_reserve(&mut self.cache, job.memory_bytes());
        if memory.is_none() {
            // Otherwise the download would wait for the eviction of the very bytes that it continues.
            let room = self.limits.reservation.saturating_sub(job.memory_bytes());
            let kept_max = (self.share() / 2).min(room as u64);
            let start = self.cache.release(key, rest, kept_max);
            job = RangeJob::new(&self.cache, key, layout, start..end);
        }
        let granted = Granted { memory, is_charged: false };
        Miss::Download(self.tier.start_range(&mut self.cache, job, granted, wanted.is_search))
    }

    /// Reports damage at the walk's place, and has it downloaded again soon.
    fn reject(&mut self, key: SegmentKey, layout: &Layout, walk: &Walk<'_>, reason: &str) -> Miss {
        let error = damaged(&layout.key, reason);
        self.tier.metrics.read_errors.inc();
        for part in self.cache.parts(key, walk.place.position) {
            if let Some((_, range)) = self.cache.range_at(key, part.start) {
                (range.load, range.used) =
                    (Load::Failed(error.clone(), Promise::default()), self.now);
            }
        }
        if let Some(cached) = self.cache.layouts.get_mut(&key) {
            (cached.is_stale, cached.since) = (true, self.now);
        }
        Miss::Failed(error)
    }
}

/// Collects `first` and the following batches that `range` allows. Whatever stops the walk is
/// reported to the reader that gets there.
fn take(
    segment: SegmentKey,
    walk: &mut Walk<'_>,
    first: BatchHeader,
    range: ReadRange,
) -> RemoteBatches {
    let (start, mut until, mut next) = (walk.place.position, range.from, Some(first));
    while let Some(header) = next.filter(|header| header.base_offset.0 < range.below) {
        let taken = walk.place.position - start;
        if taken + header.size() as u64 > range.max_bytes && !(taken == 0 && range.at_least_one) {
            break;
        }
        walk.pass(&header);
        until = header.next_offset().0;
        next = (walk.place.position - start < range.max_bytes).then(|| walk.peek().ok()).flatten();
    }
    RemoteBatches {
        slices: walk.slices(start..walk.place.position),
        bytes: size(walk.place.position - start),
        until,
        cached_bytes: size(walk.end() - start),
        from: range.from,
        segment,
        next: walk.place,
    }
}

/// The downloads that wait for memory on one core. Further readers repeat their lookups later.
const WAITING_MAX: usize = 4096;
/// After so many segments without aborted transactions, one's indexes are downloaded anyway, because
/// its producer snapshot can end a search that would otherwise visit the whole catalog.
const SKIPPED_MAX: usize = 16;
