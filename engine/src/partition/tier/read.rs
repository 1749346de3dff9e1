//! Reads and offset lookups below the local start, from the object store.

mod newest;

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use smallvec::SmallVec;
use wire::plant::PlantedBug;

use crate::batch::header::{BatchHeader, BatchView};
use crate::batch::legacy::to_format_2;
use crate::batch::search::{self, SearchError, TimestampedOffset};
use crate::batch::{ReadRange, Scratch};
use crate::buf::Slice;
use crate::compress::DecompressError;
use crate::error::{ReadError, RemoteError};
use crate::ids::Offset;
use crate::partition::Partition;
use crate::partition::read::{AbortedTxn, ReadBound, ReadResult, ReadSpec};
use crate::rt::Instant;
use crate::rt::store::StoreErrorKind;
use crate::tier::names::ObjectNames;
use crate::tier::read::{LogKey, Lookup, Miss, Outcome, RemoteBatches, RemoteLog, Search};
use crate::tier::record::RemoteSegment;
use crate::tier::{DownloadWait, Tier};

/// Whether the records at an offset can be read without waiting for the object store.
pub enum Readiness {
    /// About so many bytes can be read.
    Ready(usize),
    /// Check again after this arrival.
    Downloading(DownloadWait),
}

/// How far a read has come without waiting.
#[expect(clippy::large_enum_variant, reason = "the usual result should need no allocation")]
pub(in crate::partition) enum Step {
    Done(ReadResult),
    Download(DownloadWait),
    /// The next records are on the local disk, from this offset on.
    Local(Offset),
    /// The batches are here, but their aborted transactions continue in local segments from this offset on.
    LocalTxns(ReadResult, RemoteBatches, i64),
}

impl Step {
    pub(in crate::partition) fn done(self) -> Option<ReadResult> {
        if let Self::Done(read) = self { Some(read) } else { None }
    }
}

/// Where the next records of a read are.
#[expect(clippy::large_enum_variant, reason = "the usual result should need no allocation")]
enum Found {
    Remote {
        batches: RemoteBatches,
        aborted: Vec<AbortedTxn>,
        /// The offset from which local segments may list more aborted transactions.
        local_txns_from: Option<i64>,
    },
    /// On the local disk, from this offset on.
    Local(Offset),
}

/// The result of a search by time in the remote segments.
pub(in crate::partition) enum Searched {
    Found(TimestampedOffset),
    /// The remote segments have no such record below this offset.
    Until(i64),
}

/// A search within one batch, which may decompress up to the given number of bytes.
type FindRecord<'a> = dyn Fn(&BatchView<'_>, &mut Scratch, usize) -> Result<Option<TimestampedOffset>, SearchError>
    + 'a;

/// Reads the remote part of a partition.
pub(in crate::partition) struct RemoteRead<'a> {
    partition: &'a Partition,
}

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
        let tier = self.remote_read().tier_to_read()?;
        let first = ReadSpec { max_bytes: 0, at_least_one: true, ..spec };
        let found = self.remote_read().find(&mut Lookup::new(&tier, self), first, spec.max_bytes);
        match found {
            Ok(Found::Remote { batches, .. }) if batches.bytes == 0 => Ok(Readiness::Ready(0)),
            Ok(Found::Remote { batches, .. }) => Ok(Readiness::Ready(batches.cached_bytes)),
            Ok(Found::Local(local)) => self.available(local, spec.up_to).map(Readiness::Ready),
            Err(miss) => self.remote_read().explain(miss).map(Readiness::Downloading),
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

    pub(in crate::partition) fn remote_read(&self) -> RemoteRead<'_> {
        RemoteRead { partition: self }
    }
}

impl RemoteRead<'_> {
    /// Reads below the local start from the cache, and starts the downloads that are missing.
    #[cold]
    pub(in crate::partition) fn read_now(&self, spec: ReadSpec) -> Result<Step, ReadError> {
        let offsets = self.partition.offsets();
        if spec.from.0 >= self.partition.visible(spec.up_to) {
            return Ok(Step::Done(ReadResult::empty(offsets)));
        }
        let tier = self.tier_to_read()?;
        let found = {
            let mut lookup = Lookup::new(&tier, self.partition);
            // The first batch may need fewer indexes of later segments than the whole read.
            self.find(&mut lookup, spec, spec.max_bytes).or_else(|miss| {
                let first = ReadSpec { max_bytes: 0, at_least_one: true, ..spec };
                let fits = |found: &Found| match found {
                    Found::Remote { batches, .. } => {
                        spec.at_least_one || batches.bytes <= spec.max_bytes
                    }
                    Found::Local(_) => false,
                };
                self.find(&mut lookup, first, spec.max_bytes).ok().filter(fits).ok_or(miss)
            })
        };
        let (mut batches, aborted, local) = match found {
            Ok(Found::Remote { batches, aborted, local_txns_from }) => {
                (batches, aborted, local_txns_from)
            }
            Ok(Found::Local(local)) => return Ok(Step::Local(local)),
            Err(miss) => return self.explain(miss).map(Step::Download),
        };
        let slices = std::mem::take(&mut batches.slices);
        let mut read = ReadResult { slices, bytes: batches.bytes, offsets, aborted };
        if let Some(local) = local {
            match self.partition.log.aborted_now(local, batches.until, Some(&read.slices)) {
                Some(aborted) => read.aborted.extend(aborted),
                None => return Ok(Step::LocalTxns(read, batches, local)),
            }
        }
        self.deliver(&batches);
        Ok(Step::Done(read))
    }

    pub(in crate::partition) fn deliver(&self, batches: &RemoteBatches) {
        self.partition.traffic.bytes_out.add(batches.bytes as u64);
        if let Some(tier) = self.partition.cx.tier() {
            Lookup::new(&tier, self.partition).deliver(batches);
        }
    }

    /// The batches of `spec`, as far as the cache has them.
    fn find(
        &self,
        lookup: &mut Lookup<'_>,
        spec: ReadSpec,
        fetch_bytes: usize,
    ) -> Result<Found, Miss> {
        let local_start = self.partition.local_start();
        let mut range = ReadRange {
            from: spec.from.0,
            below: self.partition.visible(spec.up_to).min(local_start.0),
            max_bytes: spec.max_bytes as u64,
            at_least_one: spec.at_least_one,
        };
        while range.from < local_start.0 {
            match lookup.batches(range, fetch_bytes as u64)? {
                Outcome::Gap(next) => range.from = next,
                Outcome::Batches(batches) => {
                    let mut aborted = Vec::new();
                    let local_txns_from =
                        match spec.up_to == ReadBound::LastStable && batches.bytes > 0 {
                            true => lookup.aborted(range.from, batches.until, &mut aborted)?,
                            false => None,
                        };
                    if self.partition.cx.rt.planted(PlantedBug::ForgottenRemoteAborts) {
                        aborted.clear();
                    }
                    return Ok(Found::Remote { batches, aborted, local_txns_from });
                }
            }
        }
        Ok(Found::Local(local_start))
    }

    /// The first record at or after `at_ms` and offset `from` that remote segments have.
    pub(in crate::partition) async fn record_at(
        &self,
        at_ms: i64,
        mut from: i64,
        deadline: Instant,
    ) -> Result<Searched, ReadError> {
        let mut visited = 0_usize;
        while let Some(segment) = self.next_segment(&mut from)? {
            let next = segment.end + 1;
            if segment.max_timestamp_ms >= at_ms
                && !self.partition.cx.rt.planted(PlantedBug::SkippedRemoteSearch)
            {
                let mut search = Search::new(segment, from, at_ms);
                while let Some((header, slices)) = self.search(&mut search, deadline).await? {
                    let from = Offset(from.max(self.partition.log.log_start()));
                    if let Some(dated) = self.first_at(&header, &slices, at_ms, from)? {
                        return Ok(Searched::Found(dated));
                    }
                }
            }
            (from, visited) = (next, visited + 1);
            if visited.is_multiple_of(SEGMENTS_A_TURN) {
                self.partition.cx.rt.yield_now().await;
            }
        }
        Ok(Searched::Until(from))
    }

    /// The header of the first remote batch that reaches `from`.
    pub(in crate::partition) async fn header_from(
        &self,
        mut from: i64,
        deadline: Instant,
    ) -> Result<Option<BatchHeader>, ReadError> {
        while let Some(segment) = self.next_segment(&mut from)? {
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
    pub(in crate::partition) async fn uploaded_batches(
        &self,
        from: i64,
    ) -> Result<Option<Vec<u8>>, ReadError> {
        let Some(segment) = self.partition.segment_at(from) else {
            return if self.partition.catalog_is_current() {
                Ok(None)
            } else {
                Err(RemoteError::CatalogLoading.into())
            };
        };
        let (mut search, mut bytes) = (Search::new(segment, from, i64::MIN), Vec::new());
        let deadline = self.partition.cx.rt.now() + REPAIR_TIMEOUT;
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
    fn next_segment(&self, from: &mut i64) -> Result<Option<RemoteSegment>, ReadError> {
        *from = self.partition.log.log_start().max(*from);
        if *from >= self.partition.local_start().0 {
            return Ok(None);
        }
        self.tier_to_read()?;
        self.partition.segment_at(*from).map(Some).ok_or_else(|| self.hole(*from))
    }

    async fn search(
        &self,
        search: &mut Search,
        deadline: Instant,
    ) -> Result<Option<(BatchHeader, SmallVec<Slice, 4>)>, ReadError> {
        let tier = self.tier_to_read()?;
        loop {
            self.partition.check_open()?;
            // Retention has deleted the segment during the search.
            if search.segment.end < self.partition.log.log_start() {
                return Ok(None);
            }
            let found = Lookup::new(&tier, self.partition).search(search);
            match found {
                Ok(found) => return Ok(found),
                Err(miss) => self.await_download(self.explain(miss)?, deadline).await?,
            }
        }
    }

    /// Waits for `arrival`, but not longer than a reader may stay silent without losing its download.
    pub(in crate::partition) async fn await_download(
        &self,
        arrival: DownloadWait,
        deadline: Instant,
    ) -> Result<(), ReadError> {
        let rt = &self.partition.cx.rt;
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
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        self.search_batch(header, slices, from, &|batch, scratch, limit| {
            search::first_at(batch, at_ms, from, scratch, limit)
        })
    }

    /// Runs `find`, which looks at the records from offset `from` on, in a downloaded batch.
    fn search_batch(
        &self,
        header: &BatchHeader,
        slices: &[Slice],
        from: Offset,
        find: &FindRecord<'_>,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        let bad = |error: &dyn std::fmt::Display| {
            let offset = header.base_offset;
            self.alarm(format!("the remote batch at offset {offset} cannot be read: {error}"))
        };
        let batch: Vec<u8> = slices.iter().flat_map(|slice| slice.iter().copied()).collect();
        let (mut scratch, limit) =
            (self.partition.cx.scratch.borrow_mut(), self.partition.log.opened_bytes_max());
        let batch = to_format_2(&batch, scratch.codecs(), limit).map_err(|error| bad(&error))?;
        let view = BatchView::decode(&batch).map_err(|error| bad(&error))?;
        match find(&view, &mut scratch, limit) {
            // As in the local log: with the batch's first offset, the reader misses nothing.
            Err(SearchError::Compressed(DecompressError::TooLarge { .. })) => {
                let offset = header.base_offset.max(from);
                Ok(Some(TimestampedOffset { offset, timestamp: header.max_timestamp }))
            }
            found => found.map_err(|error| bad(&error)),
        }
    }

    fn tier_to_read(&self) -> Result<Rc<Tier>, ReadError> {
        self.partition.cx.tier().ok_or_else(|| {
            self.alarm(format!(
                "the records below offset {} are only in the object store, but this node has \
                 none; set odradek.tier.url as on the node that uploaded them",
                self.partition.local_start()
            ))
        })
    }

    /// The download to wait for, or the error for the reader.
    fn explain(&self, miss: Miss) -> Result<DownloadWait, ReadError> {
        Err(match miss {
            Miss::Download(arrival) => return Ok(arrival),
            Miss::Segment(offset) => self.hole(offset),
            Miss::Failed(_) if self.partition.cx.rt.planted(PlantedBug::RemoteOutOfRange) => {
                let (log_start, log_end) =
                    (self.partition.local_start(), self.partition.offsets().log_end);
                ReadError::OutOfRange {
                    requested: self.partition.offsets().log_start,
                    log_start,
                    log_end,
                }
            }
            Miss::Failed(error) => match error.kind {
                // The saved catalog may name a segment that has been deleted since.
                StoreErrorKind::NotFound if !self.partition.catalog_is_current() => {
                    RemoteError::CatalogLoading.into()
                }
                StoreErrorKind::NotFound | StoreErrorKind::Damaged => {
                    self.alarm(format!("{error}; {REMEDY}"))
                }
                // The store may deny only this object. Its health would then show the next success.
                StoreErrorKind::Archived | StoreErrorKind::Denied | StoreErrorKind::Other => {
                    self.alarm(error.to_string())
                }
                // The tier reports what concerns the whole store.
                StoreErrorKind::Transient | StoreErrorKind::NoBucket => {
                    self.unreadable(&error.to_string())
                }
            },
        })
    }

    pub(in crate::partition) fn hole(&self, offset: i64) -> ReadError {
        match self.partition.catalog_is_current() {
            true => self.alarm(format!(
                "offset {offset} is neither on this disk nor in a remote segment; consumers stop there. \
                 Run `odradek tier rebuild`, or if the objects are lost, delete the records before the \
                 next segment with kafka-delete-records"
            )),
            false => RemoteError::CatalogLoading.into(),
        }
    }

    fn alarm(&self, reason: String) -> ReadError {
        self.partition.note_tier_problem(&reason);
        self.unreadable(&reason)
    }

    fn unreadable(&self, reason: &str) -> ReadError {
        RemoteError::Unreadable { log: self.partition.name(), reason: reason.into() }.into()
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
