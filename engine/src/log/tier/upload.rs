//! Reads a closed segment and its side files for an upload.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::{LocalBoxFuture, try_join_all};
use smallvec::SmallVec;

use crate::buf::Slice;
use crate::cache::WINDOW;
use crate::error::LogError;
use crate::formats::sidecar::PageOwner;
use crate::log::segment::Segment;
use crate::log::{Log, Throttle, Work, text};
use crate::rt::store::Pace;

/// A closed segment of a log.
pub struct ClosedSegment {
    log: Rc<Log>,
    segment: Rc<Segment>,
    end: i64,
    truncations: u64,
    throttle: Throttle,
}

/// What is uploaded beside a segment's records, each in the format of its file.
pub struct SegmentFiles {
    pub offset_index: Vec<u8>,
    pub time_index: Vec<u8>,
    /// The producers as of the segment's end.
    pub producer_snapshot: Vec<u8>,
    /// The epochs from the log start offset to the segment's end.
    pub leader_epochs: Vec<u8>,
    /// Empty if the segment aborts no transaction.
    pub txn_index: Vec<u8>,
    /// The block checksums, in generation 0.
    pub checksums: Vec<u8>,
    /// The segment's own epochs, each with its first offset in it.
    pub epochs: SmallVec<(i32, i64), 1>,
}

impl Log {
    /// The closed segment that has `offset`.
    pub(crate) fn closed_segment(self: &Rc<Self>, offset: i64) -> Option<ClosedSegment> {
        let segment = self.segments.at(offset)?;
        let end = self.segments.next_base(&segment)?;
        let throttle = Throttle::new(&self.site.cx.rt, f64::MAX);
        let truncations = self.truncations.get();
        Some(ClosedSegment { log: Rc::clone(self), segment, end, truncations, throttle })
    }

    /// The number and the size of the closed segments from the one with `offset` on, and about when the
    /// first of them was closed.
    pub(crate) fn closed_backlog(&self, offset: i64) -> (usize, u64, Option<i64>) {
        let closed = self.closed_from(offset);
        let successor = closed.first().and_then(|(_, end)| self.segments.get(*end));
        let bytes = closed.iter().map(|(segment, _)| segment.size()).sum();
        (closed.len(), bytes, successor.map(|segment| segment.created_ms()))
    }
}

impl ClosedSegment {
    /// The offsets of the segment.
    #[must_use]
    pub fn offsets(&self) -> Range<i64> {
        self.segment.base..self.end
    }

    /// The size of the segment's batches. The file may be longer.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.segment.size()
    }

    /// The size of the segments after this segment.
    #[must_use]
    pub fn bytes_behind(&self) -> u64 {
        self.log.segments.starting_at(self.end).iter().map(|segment| segment.size()).sum()
    }

    /// The largest timestamp, or the time of the last write if the records have none.
    ///
    /// # Errors
    /// If the segment cannot be read.
    pub fn newest_ms(&self) -> LocalBoxFuture<'_, Result<i64, LogError>> {
        Box::pin(async move { self.log.age_from(&self.segment).await })
    }

    /// Checks that the segment is still a sound part of its log.
    ///
    /// # Errors
    /// `Retry` if it was removed, replaced or truncated.
    pub fn check(&self) -> Result<(), LogError> {
        let (log, segment) = (&self.log, &self.segment);
        log.check_open()?;
        // Below the log start offset a segment has no epochs, and Kafka cannot read a record without any.
        let is_gone = !log.segments.contains(segment) || self.end <= log.log_start();
        if is_gone || log.truncations.get() != self.truncations {
            return Err(LogError::Retry);
        }
        match log.repair.is_pending(segment) {
            true => Err(segment.corrupt(0, "it waits for a repair from another replica")),
            false => Ok(()),
        }
    }

    /// Gathers the side files, and rebuilds those that are missing.
    ///
    /// # Errors
    /// As [`Self::check`], or if the segment cannot be read.
    pub fn files(&self) -> LocalBoxFuture<'_, Result<SegmentFiles, LogError>> {
        Box::pin(async move {
            let (log, segment, cx) = (&self.log, &self.segment, &self.log.site.cx);
            self.throttle.use_drive(&log.site.dir().contents().drive, Work::Upload);
            // The roll may still be writing the side files.
            drop(log.side_files_lock.lock().await);
            segment.load_sidecar(cx).await?;
            // Without a sum, only the batches show that a transaction index is missing, and the copy replaces
            // all replicas'.
            let is_unconfirmed =
                segment.txns_now().is_none() || segment.checksums().sums().txns == 0;
            let is_from_files = is_unconfirmed && !segment.health.is_examined();
            if is_from_files || segment.checksums().covered() < segment.size() {
                // This also gives checksums to a segment that Apache Kafka wrote.
                log.repairer(&self.throttle).examine(segment).await?;
                segment.load_sidecar(cx).await?;
            }
            let mut checksums = segment.checksums();
            checksums.set_saved(0);
            let pages = checksums.pages_to_save(PageOwner { generation: 0, base: segment.base });
            self.check()?;
            let indexes = log.copy_indexes(segment).await?;
            let (offset_index, time_index) = (indexes.offsets.encode(0), indexes.times.encode(0));
            let txn_index = segment.txns(cx).await?.borrow().encode();
            let producer_snapshot = log.producers_at(self.end).await?.snapshot();
            self.check()?;
            if let Some(earlier) = log.marked_before(self.end) {
                // A wrong producer snapshot in the store would reach every replica that joins.
                return Err(earlier.corrupt(0, "it waits for a repair"));
            }
            let mut history = log.epochs(Clone::clone);
            history.truncate_end(self.end);
            let lines = history.entries().iter().map(|(epoch, start)| format!("{epoch} {start}"));
            let leader_epochs = text::encode(lines).into_bytes();
            history.truncate_start(segment.base);
            Ok(SegmentFiles {
                offset_index,
                time_index,
                producer_snapshot,
                leader_epochs,
                txn_index,
                checksums: pages.map(|(_, pages)| pages).unwrap_or_default(),
                epochs: history.entries().into(),
            })
        })
    }

    /// Reads `bytes` of the segment from the disk, past the caches, and checks them. It takes turns with
    /// the drive's other background work.
    ///
    /// # Errors
    /// As [`Self::check`], or if the bytes cannot be read or are damaged.
    pub fn read(&self, bytes: Range<u64>) -> LocalBoxFuture<'_, Result<Vec<Slice>, LogError>> {
        Box::pin(async move {
            let (cx, is_paced) = (&self.log.site.cx, self.is_paced());
            // This restarts the throttle's clock, so the wait since the last part does not count as I/O time.
            self.throttle.use_drive(&self.log.site.dir().contents().drive, Work::Upload);
            self.throttle.set_stretch(if is_paced { PACED_STRETCH } else { 1 });
            let windows: Vec<u64> =
                (bytes.start / WINDOW..bytes.end.div_ceil(WINDOW)).map(|it| it * WINDOW).collect();
            let mut slices = Vec::with_capacity(windows.len());
            for together in windows.chunks(if is_paced { 1 } else { READS_MAX }) {
                self.check()?;
                let read =
                    |start: &u64| Rc::clone(&self.segment).read_window(Rc::clone(cx), *start);
                for chunk in try_join_all(together.iter().map(read)).await? {
                    slices.push(
                        chunk.slice(chunk.start().max(bytes.start), chunk.end().min(bytes.end)),
                    );
                }
                self.throttle.pause(together.len() * WINDOW as usize, cx.rt.now()).await;
            }
            self.check()?;
            Ok(slices)
        })
    }

    /// Returns how the store should throttle this upload's writes, or `None` for full speed. A directory
    /// store may share its disk with the log.
    #[must_use]
    pub fn pace(&self) -> Option<Pace> {
        let drive = self.is_paced().then(|| Arc::clone(&self.log.site.dir().contents().drive))?;
        Some(Pace::new(&self.log.site.cx.rt, move |now, took| {
            drive.book_turn(Work::Upload, now, took * PACED_STRETCH).min(drive.clients_until())
        }))
    }

    /// The upload is throttled while clients use the drive, unless the next segment is closed too: uploads
    /// that fall behind would fill the disk.
    fn is_paced(&self) -> bool {
        let site = &self.log.site;
        site.cx.rt.now() < site.dir().contents().drive.clients_until()
            && self.log.closed_segment(self.end).is_none()
    }
}

/// Reads of one upload that the disk has at a time. More would delay the syncs of producers.
const READS_MAX: usize = 4;
/// A paced upload leaves the drive idle for 3/4 of the time, so that a sync rarely meets two of its pieces.
const PACED_STRETCH: u32 = 4;
