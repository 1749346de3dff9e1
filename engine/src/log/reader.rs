//! Finds batches by offset and returns their bytes.
//!
//! A lookup never waits: it searches the cached windows (fixed-size ranges of a segment file), and either
//! succeeds or returns which window or index is missing. The caller loads that and retries while holding on
//! to what it loaded, so the retry makes progress even if the cache has evicted it meanwhile.

use std::ops::Range;
use std::rc::Rc;

use smallvec::SmallVec;

use super::Log;
use super::indexes::IndexPage;
use super::segment::Segment;
use super::segment::indexes::Search;
use crate::batch::ReadRange;
use crate::batch::header::{BatchHeader, HEADER_BYTES};
use crate::batch::legacy::stored_header;
use crate::buf::{Chunk, Slice};
use crate::cache::WINDOW;
use crate::error::LogError;
use crate::formats::paged_index::Query;
use crate::rt::ComparisonReport;

/// Why a lookup in memory could not complete.
#[derive(Clone)]
pub(crate) enum Missing {
    /// The cache windows at these positions must be read from disk.
    Windows(Rc<Segment>, SmallVec<u64, 8>),
    /// The segment's indexes must be loaded.
    Index(Rc<Segment>),
    /// A page of an index must be read from disk.
    Page(Rc<Segment>, IndexPage),
    /// The segment's time index must be checked.
    Times(Rc<Segment>),
    /// The bytes are not valid batches.
    Bad(LogError),
}

/// The windows that this read has already loaded and holds on to.
pub(crate) type Windows = SmallVec<(Rc<Segment>, Rc<Chunk>), 8>;

/// A batch's segment, file position and header.
#[derive(Clone)]
pub(crate) struct BatchPosition {
    pub(crate) segment: Rc<Segment>,
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
}

/// The result of a read: whole batches.
#[derive(Default)]
pub(crate) struct Bytes {
    pub(crate) slices: SmallVec<Slice, 4>,
    pub(crate) bytes: usize,
    /// The offset after the last batch, or a later one if a gap follows.
    pub(crate) until: i64,
    /// The segment and the byte range that was read.
    place: Option<(Rc<Segment>, u64, u64)>,
}

impl Log {
    /// Reads batches from one segment, going to the disk if necessary.
    pub(crate) async fn read(self: &Rc<Self>, range: ReadRange) -> Result<Bytes, LogError> {
        let read = self.retry_lookup(|log, windows| log.read_cached(range, windows)).await;
        self.check_still_local(range.from).and(read)
    }

    /// Like `read`, but returns `None` unless everything is in memory.
    pub(crate) fn read_now(&self, range: ReadRange) -> Option<Result<Bytes, LogError>> {
        match self.read_cached(range, &Windows::new()) {
            Ok(read) => Some(Ok(read)),
            Err(Missing::Bad(error)) => Some(Err(error)),
            Err(_) => None,
        }
    }

    /// Like [`Log::read_now`] with [`Log::note_read`], if the reader follows the log's end and takes all that it
    /// may see of a segment from one chunk. That needs no batch header and no read-ahead.
    pub(crate) fn read_tail(&self, range: ReadRange) -> Option<Slice> {
        let segment = self.segments.at(range.from)?;
        let (start, chunk) = self.expected_start(&segment, range.from)?;
        let end = self.known_end(&segment, range.below)?;
        if end <= start || end - start > range.max_bytes || end > chunk.end() {
            return None;
        }
        let until = self.segments.next_base(&segment).unwrap_or(range.below).min(range.below);
        let slice = chunk.slice(start, end);
        if self.site.cx.rt.is_simulated() {
            self.check_tail(range, &slice, until);
        }
        self.segments.expect_read(&segment, until, end);
        self.count_read(end - start);
        Some(slice)
    }

    /// Panics unless [`Log::read_now`] agrees with these results of [`Log::read_tail`]. The read's start must
    /// still be remembered, because a search could use the cache of older data and so change the run.
    #[cold]
    pub(crate) fn check_tail(&self, range: ReadRange, bytes: &[u8], until: i64) {
        // The header of a batch in an old format needs a search, which may need the disk.
        let Some(expected) = self.read_now(range) else { return };
        let expected = expected.expect("the general read accepts the batches of the tail");
        let is_same = matches!(expected.slices.as_slice(), [only] if only[..] == *bytes);
        assert!(is_same, "the general read returns other bytes for {range:?}");
        assert_eq!(until, expected.until, "the general read ends elsewhere for {range:?}");
        self.site.cx.rt.report(|| ComparisonReport("read_tail"));
    }

    fn count_read(&self, bytes: u64) {
        self.site.cx.metrics.reads.inc();
        self.site.cx.metrics.read_bytes.add(bytes);
    }

    /// Evicts cached records that are already in the segment files. Readers then get them from disk.
    pub(crate) fn forget_cached_tail(&self) {
        self.site.tail.forget_written();
    }

    /// Updates the read metrics, and starts read-ahead for the reader's next request.
    pub(crate) fn note_read(self: &Rc<Self>, read: &Bytes, from_disk: bool) {
        self.count_read(read.bytes as u64);
        self.site.cx.metrics.reads_from_disk.add(u64::from(from_disk));
        if from_disk {
            self.site.note_clients(self.site.cx.rt.now());
        }
        if let Some((segment, from, to)) = &read.place {
            self.read_ahead(segment, *from, *to);
        }
    }

    /// Prefetches the windows that follow a sequential read of older data.
    fn read_ahead(self: &Rc<Self>, segment: &Rc<Segment>, from: u64, to: u64) {
        if self.site.tail.find(segment.uid, from).is_some() || !segment.goes_on(from, to) {
            return;
        }
        for ahead in 1..=self.site.cx.cold.ahead() {
            let at = (to / WINDOW + ahead) * WINDOW;
            let known = at >= segment.size()
                || self.site.tail.find(segment.uid, at).is_some()
                || self.site.cx.cold.knows(segment.uid, at);
            if !known {
                self.site.note_clients(self.site.cx.rt.now());
                let (cx, of) = (Rc::clone(&self.site.cx), Rc::clone(segment));
                let read = move |start| of.read_window(cx, start);
                self.site.cx.cold.request(segment.uid, at, read);
            }
        }
    }

    /// Repeats the lookup `lookup`, loading whatever it reports as missing, until it succeeds.
    ///
    /// # Errors
    /// `Retry` if `lookup` insists on the indexes of a segment that has left the log.
    pub(crate) async fn retry_lookup<T>(
        self: &Rc<Self>,
        lookup: impl Fn(&Self, &Windows) -> Result<T, Missing>,
    ) -> Result<T, LogError> {
        let (mut windows, mut searches) = (Windows::new(), SmallVec::<Search, 2>::new());
        loop {
            let missing = match lookup(self, &windows) {
                Ok(found) => return Ok(found),
                Err(missing) => missing,
            };
            if let Missing::Index(segment) | Missing::Page(segment, _) | Missing::Times(segment) =
                &missing
                && !searches.iter().any(|search| search.is_of(segment))
            {
                searches.push(Search::of(segment));
            }
            self.load_missing(missing, &mut windows).await?;
            self.site.cx.rt.yield_now().await;
        }
    }

    /// Loads what a lookup has reported as missing.
    pub(super) async fn load_missing(
        self: &Rc<Self>,
        missing: Missing,
        windows: &mut Windows,
    ) -> Result<(), LogError> {
        match missing {
            Missing::Bad(error) => return Err(error),
            Missing::Index(segment) => self.load_indexes(&segment).await?,
            Missing::Times(segment) => self.confirm_times(&segment).await?,
            Missing::Page(segment, page) => {
                let loaded = self.load_page(&segment, page).await?;
                windows.extend(loaded.map(|chunk| (segment, chunk)));
            }
            Missing::Windows(segment, positions) => {
                let loads = positions.iter().map(|&at| self.load_window(&segment, at));
                for loaded in futures_util::future::join_all(loads).await {
                    windows.push((Rc::clone(&segment), loaded?));
                }
            }
        }
        Ok(())
    }

    async fn load_window(
        self: &Rc<Self>,
        segment: &Rc<Segment>,
        at: u64,
    ) -> Result<Rc<Chunk>, LogError> {
        loop {
            let (cx, of) = (Rc::clone(&self.site.cx), Rc::clone(segment));
            let loaded = self
                .site
                .cx
                .cold
                .load(segment.uid, at, move |start| of.read_window(cx, start))
                .await;
            match loaded {
                // This call joined another reader's disk read, whose data ended before `at` or was evicted
                // immediately.
                Err(LogError::Retry) if at < segment.size() => {}
                Ok(chunk) if at >= chunk.end() => {}
                other => return other,
            }
            self.check_open()?;
            self.site.cx.rt.yield_now().await;
        }
    }

    fn read_cached(&self, range: ReadRange, windows: &Windows) -> Result<Bytes, Missing> {
        let Some(first) = self.find_batch(range.from, windows)? else {
            return Ok(Bytes::default());
        };
        if first.header.base_offset.0 >= range.below {
            return Ok(Bytes::default());
        }
        let segment = &first.segment;
        let hole = segment.health.needs_care().then(|| segment.hole_after(first.position));
        let (data_end, below) = match hole.flatten() {
            Some((position, offset)) if offset <= range.below => (position, offset),
            _ => (self.find_end(segment, range.below, windows)?, range.below),
        };
        let limit = data_end.min(first.position.saturating_add(range.max_bytes));
        let first_end = first.position + first.header.size() as u64;
        let end =
            if limit == data_end { data_end } else { self.find_boundary(&first, limit, windows)? };
        let end = if end < first_end && range.at_least_one { first_end } else { end };
        let until = match end == data_end {
            true => self.segments.next_base(segment).unwrap_or(below).min(below),
            false => self.header_at(segment, end, windows)?.base_offset.0,
        };
        let slices = self.collect(segment, first.position, end, windows)?;
        if segment.health.needs_care() {
            self.check_batches(segment, first.position..end, &slices).map_err(Missing::Bad)?;
        }
        self.segments.expect_read(segment, until, end);
        Ok(Bytes {
            bytes: usize::try_from(end - first.position).expect("limited by the request"),
            until,
            place: Some((Rc::clone(segment), first.position, end)),
            slices,
        })
    }

    /// An estimate of the bytes between two offsets, using only what is in memory. The caller only asks whether
    /// there are `enough`, so a reader far behind does not cost a walk over all later segments.
    pub(crate) fn distance(&self, from: i64, below: i64, enough: u64) -> u64 {
        let mut bytes = 0;
        let mut current = self.segments.at(from);
        while let Some(segment) = current {
            if segment.base >= below || bytes >= enough {
                break;
            }
            let start = match segment.base < from {
                true => self.position_near(&segment, from).start,
                false => 0,
            };
            let next = self.segments.next_base(&segment);
            let end = match next.is_some_and(|next| next <= below) || below >= self.log_end() {
                true => segment.size(),
                false => match self.position_near(&segment, below).end {
                    exact if self.segments.remembered_end(&segment, below).is_some() => exact,
                    // Both offsets may follow the same index entry. With no bytes, nothing would be read.
                    near => near.max(start + 1).min(segment.size()),
                },
            };
            bytes += end.saturating_sub(start);
            current = next.and_then(|base| self.segments.get(base));
        }
        bytes
    }

    /// The positions between which the batch with `offset` begins, as far as memory tells.
    fn position_near(&self, segment: &Rc<Segment>, offset: i64) -> Range<u64> {
        let exactly = |position| {
            self.segments.remember_end(segment, offset, position);
            position..position
        };
        if let Some(position) = self.segments.remembered_end(segment, offset) {
            return position..position;
        }
        if let Some((position, _)) = self.expected_start(segment, offset) {
            return exactly(position);
        }
        let query = Query::Offset(segment.relative(offset).unwrap_or(i32::MAX as u32));
        match self.look_up(offset, &Windows::new()) {
            Ok(Some(place)) if Rc::ptr_eq(&place.segment, segment) => exactly(place.position),
            Ok(_) => segment.size()..segment.size(),
            Err(_) => match self.floor(segment, query, &Windows::new()) {
                Ok(position) => position..position,
                Err(_) => {
                    let known = segment.with_indexes(|indexes| indexes.find_at_most(query));
                    known.unwrap_or(0).cast_unsigned()..segment.size()
                }
            },
        }
    }

    /// Like [`Log::look_up`], but needs no search for a reader that follows the log's end.
    fn find_batch(&self, offset: i64, windows: &Windows) -> Result<Option<BatchPosition>, Missing> {
        match self.expected_batch(offset) {
            None => self.look_up(offset, windows),
            found => Ok(found),
        }
    }

    fn expected_batch(&self, offset: i64) -> Option<BatchPosition> {
        let segment = self.segments.at(offset)?;
        let (position, chunk) = self.expected_start(&segment, offset)?;
        let header = BatchHeader::decode(chunk.bytes_from(position)).ok()?;
        let is_whole = position + header.size() as u64 <= segment.size();
        is_whole.then_some(BatchPosition { segment, position, header })
    }

    /// The position and chunk of the batch that begins with `offset`, if it is at a remembered batch boundary
    /// in the tail cache. Bytes from the disk may be damaged, and need the checks of a search.
    #[inline]
    fn expected_start(&self, segment: &Segment, offset: i64) -> Option<(u64, Rc<Chunk>)> {
        let position = self.segments.likely_start(segment, offset)?;
        if segment.health.needs_care() || position >= segment.size() {
            return None;
        }
        let chunk = self.site.tail.find(segment.uid, position)?;
        // A header begins with the base offset.
        let header = chunk.bytes_from(position).get(..HEADER_BYTES)?;
        let is_there = header.starts_with(&offset.to_be_bytes());
        is_there.then_some((position, chunk))
    }

    /// The batch that holds `offset`, or the next one after a gap; `None` at the log's end.
    pub(crate) fn look_up(
        &self,
        offset: i64,
        windows: &Windows,
    ) -> Result<Option<BatchPosition>, Missing> {
        let mut next = self.segments.at(offset);
        while let Some(segment) = next {
            let relative = segment.relative(offset.max(segment.base)).unwrap_or(i32::MAX as u32);
            let mut floor = self.floor(&segment, Query::Offset(relative), windows)?;
            if segment.health.needs_care() {
                let offset = offset.max(segment.base);
                floor = segment.search_from(offset, floor).map_err(Missing::Bad)?;
            }
            if self.site.is_metadata() {
                let sound = segment.health.sound_from(offset.max(segment.base));
                floor = self.confirmed_floor(&segment, sound..floor, offset, windows)?;
            }
            let (mut position, mut passed) = (floor, i64::MIN);
            while position < segment.size() {
                let header = self.header_at(&segment, position, windows)?;
                if header.base_offset.0 <= passed {
                    segment.check_overlap(floor..position + 1).map_err(Missing::Bad)?;
                }
                if header.last_offset().0 >= offset {
                    if header.base_offset.0 > offset {
                        let checked = self.check_gap(&segment, offset, (floor, position), &header);
                        checked.map_err(Missing::Bad)?;
                    }
                    return Ok(Some(BatchPosition { segment, position, header }));
                }
                passed = header.last_offset().0;
                position += header.size() as u64;
            }
            self.check_end(&segment, offset).map_err(Missing::Bad)?;
            next = self.segments.next_base(&segment).and_then(|base| self.segments.at(base));
        }
        Ok(None)
    }

    /// Where the data of `segment` that lies below `offset` ends.
    fn find_end(
        &self,
        segment: &Rc<Segment>,
        offset: i64,
        windows: &Windows,
    ) -> Result<u64, Missing> {
        if let Some(position) = self.known_end(segment, offset) {
            return Ok(position);
        }
        let end = match self.look_up(offset, windows)? {
            Some(place) if Rc::ptr_eq(&place.segment, segment) => place.position,
            _ => segment.size(),
        };
        self.segments.remember_end(segment, offset, end);
        Ok(end)
    }

    /// Like [`Log::find_end`], if that needs no search.
    #[inline]
    fn known_end(&self, segment: &Segment, offset: i64) -> Option<u64> {
        let is_passed = self.segments.next_base(segment).is_some_and(|next| next <= offset);
        match is_passed || offset >= self.log_end() {
            true => Some(segment.size()),
            false => self.segments.remembered_end(segment, offset),
        }
    }

    /// The last batch boundary at or before `limit`, searching from `first`.
    fn find_boundary(
        &self,
        first: &BatchPosition,
        limit: u64,
        windows: &Windows,
    ) -> Result<u64, Missing> {
        let segment = &first.segment;
        let indexed = self.floor(segment, Query::Position(limit), windows)?;
        let mut position = match self.site.is_metadata() {
            true => {
                self.confirmed_floor(segment, first.position..indexed, self.log_end(), windows)?
            }
            false => indexed.max(first.position),
        };
        loop {
            if position >= limit {
                return Ok(position.min(limit));
            }
            let header = self.header_at(segment, position, windows).map_err(|missing| {
                // The bytes before this header are needed too, so request all their windows at
                // once.
                self.with_range(missing, segment, first.position, limit, windows)
            })?;
            let next = position + header.size() as u64;
            if next > limit {
                return Ok(position);
            }
            position = next;
        }
    }

    fn with_range(
        &self,
        missing: Missing,
        of: &Rc<Segment>,
        from: u64,
        to: u64,
        windows: &Windows,
    ) -> Missing {
        let Missing::Windows(segment, mut positions) = missing else { return missing };
        for at in self.missing(of, from, to, windows) {
            if !positions.iter().any(|&have| have / WINDOW == at / WINDOW) {
                positions.push(at);
            }
        }
        Missing::Windows(segment, positions)
    }

    /// The cached bytes `from..to` of a segment, as slices.
    pub(super) fn collect(
        &self,
        segment: &Rc<Segment>,
        from: u64,
        to: u64,
        windows: &Windows,
    ) -> Result<SmallVec<Slice, 4>, Missing> {
        let mut slices = SmallVec::new();
        let mut at = from;
        while at < to {
            let Some(chunk) = self.cached(segment, at, windows) else {
                let missing = self.missing(segment, at, to, windows);
                return Err(Missing::Windows(Rc::clone(segment), missing));
            };
            let end = chunk.end().min(to);
            slices.push(chunk.slice(at, end));
            at = end;
        }
        Ok(slices)
    }

    /// One position in each window of `from..to` that is not cached.
    fn missing(
        &self,
        segment: &Rc<Segment>,
        from: u64,
        to: u64,
        windows: &Windows,
    ) -> SmallVec<u64, 8> {
        let mut missing = SmallVec::new();
        let mut at = from;
        while at < to {
            at = match self.cached(segment, at, windows) {
                Some(chunk) => chunk.end(),
                None => {
                    missing.push(at);
                    (at / WINDOW + 1) * WINDOW
                }
            };
        }
        missing
    }

    pub(super) fn header_at(
        &self,
        segment: &Rc<Segment>,
        position: u64,
        windows: &Windows,
    ) -> Result<BatchHeader, Missing> {
        let mut head = [0; HEADER_BYTES];
        let mut have = 0;
        while have < HEADER_BYTES && position + (have as u64) < segment.size() {
            let at = position + have as u64;
            let Some(chunk) = self.cached(segment, at, windows) else {
                return Err(Missing::Windows(Rc::clone(segment), [at].into()));
            };
            let bytes = chunk.bytes_from(at);
            let count = bytes.len().min(HEADER_BYTES - have);
            head[have..have + count].copy_from_slice(&bytes[..count]);
            have += count;
        }
        match stored_header(&head[..have]) {
            // Reject offsets so large that they would overflow, and batches that extend past the
            // segment's end.
            Ok(header)
                if header.base_offset.0 >> 62 == 0
                    && position + header.size() as u64 <= segment.size() =>
            {
                Ok(header)
            }
            Ok(_) => Err(Missing::Bad(segment.damaged(position, "an impossible batch header"))),
            Err(error) => Err(Missing::Bad(segment.damaged(position, &error.to_string()))),
        }
    }

    fn cached(&self, segment: &Rc<Segment>, at: u64, windows: &Windows) -> Option<Rc<Chunk>> {
        self.site.tail.find(segment.uid, at).or_else(|| self.cached_older(segment, at, windows))
    }

    /// The chunk at `at` among those that were read from disk.
    pub(super) fn cached_older(
        &self,
        segment: &Rc<Segment>,
        at: u64,
        windows: &Windows,
    ) -> Option<Rc<Chunk>> {
        let mine = windows
            .iter()
            .find(|(of, chunk)| Rc::ptr_eq(of, segment) && at >= chunk.start() && at < chunk.end());
        mine.map(|(_, chunk)| Rc::clone(chunk)).or_else(|| self.site.cx.cold.find(segment.uid, at))
    }
}
