//! Reads from a partition, and estimates of the readable bytes without I/O.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use smallvec::SmallVec;

use super::Partition;
use super::state::Offsets;
use super::tier::Step;
use crate::batch::ReadRange;
use crate::buf::Slice;
use crate::error::{ReadError, RemoteError};
use crate::ids::{LeaderEpoch, Offset};
use crate::log::{Bytes, EpochEnd};

pub use crate::producer::txn_index::AbortedTxn;

/// How far a reader may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadBound {
    /// Replicas: everything.
    LogEnd = 0,
    /// Consumers: acknowledged records.
    HighWatermark = 1,
    /// `read_committed` consumers: records below the last stable offset.
    LastStable = 2,
}

/// What to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadSpec {
    /// The first offset to read. The whole batch that contains it is returned.
    pub from: Offset,
    /// The size limit. Only whole batches are returned.
    pub max_bytes: usize,
    /// Return the first batch even if it exceeds `max_bytes`.
    pub at_least_one: bool,
    /// How far the reader may see.
    pub up_to: ReadBound,
}

/// The batches that were read, and the partition's offsets at that time.
#[derive(Clone, Debug)]
pub struct ReadResult {
    /// Whole batches in order. A batch may span several slices.
    pub slices: SmallVec<Slice, 4>,
    /// The total size of the slices.
    pub bytes: usize,
    pub offsets: Offsets,
    /// Aborted transactions with records in the batches; only for [`ReadBound::LastStable`].
    pub aborted: Vec<AbortedTxn>,
}

impl ReadSpec {
    /// Whether the result needs the list of aborted transactions.
    fn has_aborted(&self, read: &Bytes) -> bool {
        self.up_to == ReadBound::LastStable && read.bytes > 0
    }
}

impl ReadResult {
    pub(super) fn empty(offsets: Offsets) -> Self {
        Self { slices: SmallVec::new(), bytes: 0, offsets, aborted: Vec::new() }
    }
}

impl Partition {
    /// Reads whole batches starting at `spec.from`, from the cache, the disk or the object store. The
    /// result is empty if nothing is visible yet.
    ///
    /// # Errors
    /// When the offset is outside of the log, or the log cannot be read there.
    pub async fn read(self: &Rc<Self>, spec: ReadSpec) -> Result<ReadResult, ReadError> {
        match self.read_now(spec) {
            Some(read) => read,
            None => self.read_slowly(spec, Some(DOWNLOAD_TIMEOUT)).await,
        }
    }

    /// Like [`Partition::read`], but never waits for the object store: the result is also empty
    /// while the records are being downloaded. [`Partition::prepare_read`] tells the two apart.
    ///
    /// # Errors
    /// As [`Partition::read`], or if the read waits for a shortage to end.
    pub async fn read_ready(self: &Rc<Self>, spec: ReadSpec) -> Result<ReadResult, ReadError> {
        match self.read_now(spec) {
            Some(read) => read,
            None => self.log.unless_stalled(self.read_slowly(spec, None)).await?,
        }
    }

    /// Like [`Partition::read`] if all data is in memory; `None` otherwise.
    pub fn read_now(self: &Rc<Self>, spec: ReadSpec) -> Option<Result<ReadResult, ReadError>> {
        let (offsets, range) = match self.wanted(spec) {
            Ok((offsets, Some(range))) => (offsets, range),
            Ok((offsets, None)) => return Some(Ok(ReadResult::empty(offsets))),
            Err(ReadError::Remote(_)) => {
                return self.remote_read().read_now(spec).map(Step::done).transpose();
            }
            Err(error) => return Some(Err(error)),
        };
        if spec.up_to != ReadBound::LastStable
            && let Some(slice) = self.log.read_tail(range)
        {
            let mut read = ReadResult::empty(offsets);
            read.bytes = slice.len();
            read.slices.push(slice);
            self.count_out(spec.up_to, read.bytes);
            return Some(Ok(read));
        }
        let read = match self.log.read_now(range)? {
            Ok(read) => read,
            Err(error) => return Some(Err(error.into())),
        };
        let aborted = match spec.has_aborted(&read) {
            true => {
                self.log.check_replayed(&(spec.from.0..read.until)).ok()?;
                self.log.aborted_now(spec.from.0, read.until, Some(&read.slices))?
            }
            false => Vec::new(),
        };
        self.log.note_read(&read, false);
        Some(Ok(self.result(spec.up_to, offsets, read, aborted)))
    }

    /// A read that has to wait: for the disk, and up to `timeout` for the object store. Boxed, so
    /// that callers' futures do not carry the size of a disk read.
    fn read_slowly(
        self: &Rc<Self>,
        mut spec: ReadSpec,
        timeout: Option<Duration>,
    ) -> LocalBoxFuture<'_, Result<ReadResult, ReadError>> {
        Box::pin(async move {
            let deadline = timeout.map(|timeout| self.cx.rt.now() + timeout);
            loop {
                match self.read_from_disk(spec).await {
                    Err(ReadError::Remote(_)) => {}
                    read => return read,
                }
                match (self.remote_read().read_now(spec)?, deadline) {
                    (Step::Done(read), _) => return Ok(read),
                    (Step::Download(_), None) => return Ok(ReadResult::empty(self.offsets())),
                    (Step::Download(arrival), Some(deadline)) => {
                        self.remote_read().await_download(arrival, deadline).await?;
                    }
                    (Step::Local(from), _) => spec.from = from,
                    (Step::LocalTxns(mut read, batches, local), _) => {
                        let aborted =
                            self.log.aborted_in(local, batches.until, Some(&read.slices)).await;
                        // Otherwise a local segment was dropped meanwhile, with its part of the list.
                        if self.local_start().0 <= local {
                            read.aborted.extend(aborted?);
                            self.remote_read().deliver(&batches);
                            return Ok(read);
                        }
                    }
                }
            }
        })
    }

    async fn read_from_disk(self: &Rc<Self>, spec: ReadSpec) -> Result<ReadResult, ReadError> {
        let (offsets, range) = self.wanted(spec)?;
        let Some(range) = range else { return Ok(ReadResult::empty(offsets)) };
        let read = self.log.read(range).await;
        let aborted = match &read {
            Ok(read) if spec.has_aborted(read) => {
                self.log.check_replayed(&(spec.from.0..read.until))?;
                self.log.aborted_in(spec.from.0, read.until, Some(&read.slices)).await
            }
            _ => Ok(Vec::new()),
        };
        // If the segment was deleted during the wait, the log may have gone on to later records, or have
        // missed its aborted transactions.
        if spec.from < self.local_start() {
            return Err(self.not_local(spec.from));
        }
        let (read, aborted) = (read?, aborted?);
        self.log.note_read(&read, true);
        Ok(self.result(spec.up_to, offsets, read, aborted))
    }

    /// The partition's offsets, and the range to read if any records are visible.
    fn wanted(&self, spec: ReadSpec) -> Result<(Offsets, Option<ReadRange>), ReadError> {
        self.check_range(spec.from)?;
        let below = self.visible(spec.up_to);
        let range = ReadRange {
            from: spec.from.0,
            below,
            max_bytes: spec.max_bytes as u64,
            at_least_one: spec.at_least_one,
        };
        Ok((self.offsets(), (spec.from.0 < below).then_some(range)))
    }

    fn result(
        &self,
        up_to: ReadBound,
        offsets: Offsets,
        read: Bytes,
        aborted: Vec<AbortedTxn>,
    ) -> ReadResult {
        self.count_out(up_to, read.bytes);
        ReadResult { slices: read.slices, bytes: read.bytes, offsets, aborted }
    }

    fn count_out(&self, up_to: ReadBound, bytes: usize) {
        self.traffic.bytes_out.add(bytes as u64);
        if up_to == ReadBound::LogEnd {
            self.traffic.replica_bytes_out.add(bytes as u64);
        }
    }

    /// Bytes that a read from `from` could return, without any I/O: exact near the log's end, to
    /// within an index interval further back.
    ///
    /// # Errors
    /// When the offset is outside of the log, or the log failed. `NotLocal` below the local start,
    /// where [`Partition::prepare_read`] applies.
    #[inline]
    pub fn available(&self, from: Offset, up_to: ReadBound) -> Result<usize, ReadError> {
        self.available_up_to(from, up_to, usize::MAX)
    }

    /// Like [`Partition::available`], but may stop counting once there are `enough` bytes, and at least one.
    /// Its cost then does not grow with the later segments.
    ///
    /// # Errors
    /// As [`Partition::available`].
    #[inline]
    pub fn available_up_to(
        &self,
        from: Offset,
        up_to: ReadBound,
        enough: usize,
    ) -> Result<usize, ReadError> {
        self.check_range(from)?;
        let below = self.visible(up_to);
        if from.0 >= below {
            return Ok(0);
        }
        let bytes = self.log.distance(from.0, below, enough.max(1) as u64);
        Ok(usize::try_from(bytes).unwrap_or(usize::MAX))
    }

    /// Where a fetcher's log diverges from this replica's log (KIP-595), given that it fetches at `from` and
    /// its last record has `last_epoch`. `None` if no divergence is found.
    ///
    /// # Errors
    /// `OutOfRange`, also if this log cannot determine where the epoch ends. An offset below the local start is
    /// no error. Also the errors of [`Partition::confirmed_epoch_end`].
    pub fn diverging_epoch(
        &self,
        from: Offset,
        last_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<EpochEnd>, ReadError> {
        let Some(last_epoch) = last_epoch else {
            return match self.check_range(from) {
                Ok(()) | Err(ReadError::Remote(_)) => Ok(None),
                Err(error) => Err(error),
            };
        };
        self.check_open()?;
        let Offsets { log_start, log_end, .. } = self.offsets();
        match self.confirmed_epoch_end(last_epoch)? {
            Some(end) if from >= log_start => {
                Ok((end.epoch < last_epoch || end.end < from).then_some(end))
            }
            _ => Err(ReadError::OutOfRange { requested: from, log_start, log_end }),
        }
    }

    /// Checks that `from` is in the local log, or at its end.
    #[inline]
    pub(super) fn check_range(&self, from: Offset) -> Result<(), ReadError> {
        self.check_open()?;
        match from < self.local_start() || from.0 > self.log.log_end() {
            true => Err(self.not_local(from)),
            false => Ok(()),
        }
    }

    #[cold]
    fn not_local(&self, requested: Offset) -> ReadError {
        let (log_start, log_end) = (Offset(self.log.log_start()), Offset(self.log.log_end()));
        match requested < log_start || requested > log_end {
            true => ReadError::OutOfRange { requested, log_start, log_end },
            false => RemoteError::NotLocal { requested }.into(),
        }
    }
}

/// How long [`Partition::read`] waits for the object store. The download continues for the next attempt.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(5);
