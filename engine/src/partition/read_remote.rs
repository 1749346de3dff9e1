//! Reads and offset lookups below the local start, from the object store.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use smallvec::SmallVec;
use wire::plant::Plant;

use super::Partition;
use super::read::{AbortedTxn, ReadBound, ReadResult, ReadSpec};
use crate::batch::ReadRange;
use crate::batch::header::{BatchHeader, BatchView};
use crate::batch::legacy::to_format_2;
use crate::batch::search::{self, Dated, SearchError};
use crate::buf::Slice;
use crate::compress::DecompressError;
use crate::error::{ReadError, RemoteError};
use crate::ids::Offset;
use crate::rt::Instant;
use crate::rt::store::StoreErrorKind;
use crate::tier::names::ObjectNames;
use crate::tier::read::{Lack, LogKey, Lookup, Outcome, RemoteBatches, RemoteLog, Search};
use crate::tier::record::RemoteSegment;
use crate::tier::{Arrival, Tier};

/// Whether the records at an offset can be read without waiting for the object store.
pub enum Readiness {
    /// About so many bytes can be read.
    Ready(usize),
    /// Check again after this arrival.
    Downloading(Arrival),
}

/// How far a read has come without waiting.
#[expect(clippy::large_enum_variant, reason = "the usual result should need no allocation")]
pub(super) enum Step {
    Done(ReadResult),
    Download(Arrival),
    /// The next records are on the local disk, from this offset on.
    Local(Offset),
    /// The batches are here, but their aborted transactions continue in local segments from this offset on.
    LocalTxns(ReadResult, RemoteBatches, i64),
}

impl Step {
    pub(super) fn done(self) -> Option<ReadResult> {
        if let Self::Done(read) = self { Some(read) } else { None }
    }
}

/// Batches, their aborted transactions, and the offset from which local segments may list more of those.
type Found = (RemoteBatches, Vec<AbortedTxn>, Option<i64>);

impl RemoteLog for Partition {
    fn key(&self) -> LogKey {
        (self.spec.topic_id, self.spec.partition.0)
    }

    fn remote_end(&self) -> i64 {
        self.local_start().0
    }

    fn segment_at(&self, offset: i64) -> Option<RemoteSegment> {
        self.catalog(|catalog, history, log_end| catalog.find(offset, history, log_end))
    }

    fn names(&self, segment: &RemoteSegment) -> ObjectNames {
        self.object_names(segment).expect("lookups need a tier")
    }
}

impl Partition {
    /// Checks whether the records at `spec.from` can be read without waiting for the object store,
    /// and starts their download if not.
    ///
    /// # Errors
    /// As [`Partition::read`].
    pub fn prepare_read(&self, spec: ReadSpec) -> Result<Readiness, ReadError> {
        match self.check_range(spec.from) {
            Err(ReadError::Remote(RemoteError::NotLocal { .. })) => {}
            _ => return self.available(spec.from, spec.up_to).map(Readiness::Ready),
        }
        if spec.from.0 >= self.visible(spec.up_to) {
            return Ok(Readiness::Ready(0));
        }
        let tier = self.tier_to_read()?;
        let first = ReadSpec { max_bytes: 0, at_least_one: true, ..spec };
        let found = self.find_remote(&mut Lookup::new(&tier, self), first, spec.max_bytes);
        match found {
            Ok(Ok((batches, ..))) if batches.bytes == 0 => Ok(Readiness::Ready(0)),
            Ok(Ok((batches, ..))) => Ok(Readiness::Ready(batches.cached_bytes)),
            Ok(Err(local)) => self.available(local, spec.up_to).map(Readiness::Ready),
            Err(lack) => self.explain(lack).map(Readiness::Downloading),
        }
    }

    /// Resolves when [`Partition::prepare_read`] no longer reports a download, or when the caller
    /// should check again, as with [`Partition::readable`].
    pub async fn downloaded(self: &Rc<Self>, spec: ReadSpec) {
        let mut changed = self.readable(Offset(i64::MAX - 1), spec.up_to);
        while let Ok(Readiness::Downloading(arrival)) = self.prepare_read(spec) {
            if let Either::Right(_) = select(arrival, &mut changed).await {
                return;
            }
        }
    }

    /// Reads below the local start from the cache, and starts the downloads that are missing.
    #[cold]
    pub(super) fn read_remote_now(&self, spec: ReadSpec) -> Result<Step, ReadError> {
        let offsets = self.offsets();
        if spec.from.0 >= self.visible(spec.up_to) {
            return Ok(Step::Done(ReadResult::empty(offsets)));
        }
        let tier = self.tier_to_read()?;
        let found = {
            let mut lookup = Lookup::new(&tier, self);
            // The first batch may need fewer indexes of later segments than the whole read.
            self.find_remote(&mut lookup, spec, spec.max_bytes).or_else(|lack| {
                let first = ReadSpec { max_bytes: 0, at_least_one: true, ..spec };
                match self.find_remote(&mut lookup, first, spec.max_bytes) {
                    Ok(Ok(found)) if spec.at_least_one || found.0.bytes <= spec.max_bytes => {
                        Ok(Ok(found))
                    }
                    _ => Err(lack),
                }
            })
        };
        let (mut batches, aborted, local) = match found {
            Ok(Ok(found)) => found,
            Ok(Err(local)) => return Ok(Step::Local(local)),
            Err(lack) => return self.explain(lack).map(Step::Download),
        };
        let slices = std::mem::take(&mut batches.slices);
        let mut read = ReadResult { slices, bytes: batches.bytes, offsets, aborted };
        if let Some(local) = local {
            match self.log.aborted_now(local, batches.until) {
                Some(aborted) => read.aborted.extend(aborted),
                None => return Ok(Step::LocalTxns(read, batches, local)),
            }
        }
        self.deliver(&batches);
        Ok(Step::Done(read))
    }

    pub(super) fn deliver(&self, batches: &RemoteBatches) {
        self.traffic.bytes_out.add(batches.bytes as u64);
        if let Some(tier) = self.cx.tier() {
            Lookup::new(&tier, self).deliver(batches);
        }
    }

    /// The batches of `spec`, or the local offset from which to read instead.
    fn find_remote(
        &self,
        lookup: &mut Lookup<'_>,
        spec: ReadSpec,
        fetch_bytes: usize,
    ) -> Result<Result<Found, Offset>, Lack> {
        let local_start = self.local_start();
        let mut range = ReadRange {
            from: spec.from.0,
            below: self.visible(spec.up_to).min(local_start.0),
            max_bytes: spec.max_bytes as u64,
            at_least_one: spec.at_least_one,
        };
        while range.from < local_start.0 {
            match lookup.batches(range, fetch_bytes as u64)? {
                Outcome::Gap(next) => range.from = next,
                Outcome::Batches(batches) => {
                    let mut aborted = Vec::new();
                    let local = match spec.up_to == ReadBound::LastStable && batches.bytes > 0 {
                        true => lookup.aborted(range.from, batches.until, &mut aborted)?,
                        false => None,
                    };
                    if self.cx.rt.planted(Plant::ForgottenRemoteAborts) {
                        aborted.clear();
                    }
                    return Ok(Ok((batches, aborted, local)));
                }
            }
        }
        Ok(Err(local_start))
    }

    /// The first record at or after `at_ms` and offset `from` that remote segments have, or else
    /// the offset up to which they were searched.
    pub(super) async fn remote_record_at(
        &self,
        at_ms: i64,
        mut from: i64,
        deadline: Instant,
    ) -> Result<Result<Dated, i64>, ReadError> {
        let mut visited = 0_usize;
        while let Some(segment) = self.next_remote(&mut from)? {
            let next = segment.end + 1;
            if segment.max_timestamp_ms >= at_ms && !self.cx.rt.planted(Plant::SkippedRemoteSearch)
            {
                let mut search = Search::new(segment, from, at_ms);
                while let Some((header, slices)) = self.search(&mut search, deadline).await? {
                    let from = Offset(from.max(self.log.log_start()));
                    if let Some(dated) = self.first_at(&header, &slices, at_ms, from)? {
                        return Ok(Ok(dated));
                    }
                }
            }
            (from, visited) = (next, visited + 1);
            if visited.is_multiple_of(SEGMENTS_A_TURN) {
                self.cx.rt.yield_now().await;
            }
        }
        Ok(Err(from))
    }

    /// The header of the first remote batch that reaches `from`.
    pub(super) async fn remote_header_from(
        &self,
        mut from: i64,
        deadline: Instant,
    ) -> Result<Option<BatchHeader>, ReadError> {
        while let Some(segment) = self.next_remote(&mut from)? {
            let mut search = Search::new(segment, from, i64::MIN);
            if let Some((header, _)) = self.search(&mut search, deadline).await? {
                return Ok(Some(header));
            }
            from = search.segment.end + 1;
        }
        Ok(None)
    }

    /// Downloads batches for a repair, beginning with the batch that contains offset `from`. Returns `None`
    /// if no remote segment has that offset.
    pub(super) async fn uploaded_batches(&self, from: i64) -> Result<Option<Vec<u8>>, ReadError> {
        let Some(segment) = self.segment_at(from) else {
            return if self.catalog_is_current() {
                Ok(None)
            } else {
                Err(RemoteError::CatalogLoading.into())
            };
        };
        let (mut search, mut bytes) = (Search::new(segment, from, i64::MIN), Vec::new());
        let deadline = self.cx.rt.now() + REPAIR_TIMEOUT;
        while bytes.len() < REPAIR_BYTES {
            match self.search(&mut search, deadline).await {
                Ok(Some((_, slices))) => slices.iter().for_each(|it| bytes.extend_from_slice(it)),
                Err(error) if bytes.is_empty() => return Err(error),
                Ok(None) | Err(_) => break,
            }
        }
        Ok((!bytes.is_empty()).then_some(bytes))
    }

    /// Raises `from` to the log start, and returns its segment if it is not local.
    fn next_remote(&self, from: &mut i64) -> Result<Option<RemoteSegment>, ReadError> {
        *from = self.log.log_start().max(*from);
        if *from >= self.local_start().0 {
            return Ok(None);
        }
        self.tier_to_read()?;
        self.segment_at(*from).map(Some).ok_or_else(|| self.hole(*from))
    }

    async fn search(
        &self,
        search: &mut Search,
        deadline: Instant,
    ) -> Result<Option<(BatchHeader, SmallVec<[Slice; 4]>)>, ReadError> {
        let tier = self.tier_to_read()?;
        loop {
            self.check_open()?;
            // Retention has deleted the segment during the search.
            if search.segment.end < self.log.log_start() {
                return Ok(None);
            }
            let found = Lookup::new(&tier, self).search(search);
            match found {
                Ok(found) => return Ok(found),
                Err(lack) => self.await_download(self.explain(lack)?, deadline).await?,
            }
        }
    }

    /// Waits for `arrival`, but not longer than a reader may stay silent without losing its download.
    pub(super) async fn await_download(
        &self,
        arrival: Arrival,
        deadline: Instant,
    ) -> Result<(), ReadError> {
        let rt = &self.cx.rt;
        if rt.now() >= deadline {
            return Err(RemoteError::Timeout.into());
        }
        drop(select(arrival, rt.sleep_until(deadline.min(rt.now() + RENEW_INTERVAL))).await);
        Ok(())
    }

    fn first_at(
        &self,
        header: &BatchHeader,
        slices: &[Slice],
        at_ms: i64,
        from: Offset,
    ) -> Result<Option<Dated>, ReadError> {
        let bad = |error: &dyn std::fmt::Display| {
            let offset = header.base_offset;
            self.alarm(format!("the remote batch at offset {offset} cannot be read: {error}"))
        };
        let batch: Vec<u8> = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
        let (mut scratch, limit) = (self.cx.scratch.borrow_mut(), self.log.opened_bytes_max());
        let batch = to_format_2(&batch, scratch.codecs(), limit).map_err(|error| bad(&error))?;
        let view = BatchView::decode(&batch).map_err(|error| bad(&error))?;
        match search::first_at(&view, at_ms, from, &mut scratch, limit) {
            // As in the local log: with the batch's first offset, the reader misses nothing.
            Err(SearchError::Compressed(DecompressError::TooLarge { .. })) => {
                let offset = header.base_offset.max(from);
                Ok(Some(Dated { offset, timestamp: header.max_timestamp }))
            }
            found => found.map_err(|error| bad(&error)),
        }
    }

    fn tier_to_read(&self) -> Result<Rc<Tier>, ReadError> {
        self.cx.tier().ok_or_else(|| {
            self.alarm(format!(
                "the records below offset {} are only in the object store, but this node has \
                 none; set odradek.tier.url as on the node that uploaded them",
                self.local_start()
            ))
        })
    }

    /// The download to wait for, or the error for the reader.
    fn explain(&self, lack: Lack) -> Result<Arrival, ReadError> {
        Err(match lack {
            Lack::Download(arrival) => return Ok(arrival),
            Lack::Segment(offset) => self.hole(offset),
            Lack::Failed(_) if self.cx.rt.planted(Plant::RemoteOutOfRange) => {
                let (log_start, log_end) = (self.local_start(), self.offsets().log_end);
                ReadError::OutOfRange { requested: self.offsets().log_start, log_start, log_end }
            }
            Lack::Failed(error) => match error.kind {
                // The saved catalog may name a segment that has been deleted since.
                StoreErrorKind::NotFound if !self.catalog_is_current() => {
                    RemoteError::CatalogLoading.into()
                }
                StoreErrorKind::NotFound | StoreErrorKind::Damaged => {
                    self.alarm(format!("{error}; {REMEDY}"))
                }
                // The tier reports what concerns the whole store.
                _ => self.unreadable(&error.to_string()),
            },
        })
    }

    pub(super) fn hole(&self, offset: i64) -> ReadError {
        match self.catalog_is_current() {
            true => self.alarm(format!(
                "offset {offset} is neither on this disk nor in a remote segment; {REMEDY}"
            )),
            false => RemoteError::CatalogLoading.into(),
        }
    }

    fn alarm(&self, reason: String) -> ReadError {
        self.note_tier_problem(&reason);
        self.unreadable(&reason)
    }

    fn unreadable(&self, reason: &str) -> ReadError {
        RemoteError::Unreadable { log: self.name(), reason: reason.into() }.into()
    }
}

const REMEDY: &str = "consumers stop there. Make sure that the broker has the right store and folder: \
                      `odradek tier check` finds all missing objects. Put them back, or if they are lost, \
                      delete the records before the next segment with kafka-delete-records";
/// The remote segments that a search by time passes before it yields to other tasks.
const SEGMENTS_A_TURN: usize = 256;
/// The size and the time limit of one download for a repair.
const REPAIR_BYTES: usize = 1 << 20;
const REPAIR_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a waiting lookup shows that it still needs its download.
const RENEW_INTERVAL: Duration = Duration::from_secs(1);
