//! Rebuilds a log's indexes and producer state from its records.

use std::io;
use std::iter::once;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use super::recovery::snapshots_at_most;
use super::scan::{End, Found, Scanner};
use super::segment::{Segment, TimestampOffset};
use super::truncate::remove_if_there;
use super::{FileKind, Log};
use crate::batch::control::{EndTxnMarker, is_producer_reset};
use crate::batch::header::BatchView;
use crate::batch::validate::Origin;
use crate::error::LogError;
use crate::ids::Offset;
use crate::producer::txn_index::AbortedTxn;
use crate::producer::{AppendPlan, PlanRules, ProducerLimits, ProducerStates};
use crate::rt::Rt;
use futures_util::future::LocalBoxFuture;
use smallvec::SmallVec;

/// The offsets of holes, each with the base offset of its segment.
type Skipped = Vec<(i64, Range<i64>)>;

/// Applies a batch that was read from disk to the producer state. Returns the transactions that it
/// aborts.
pub(super) fn replay(
    producers: &mut ProducerStates,
    found: &Found,
    log_start: i64,
    now_ms: i64,
) -> SmallVec<AbortedTxn, 1> {
    let header = &found.header;
    // A repair fetches nothing below the log start offset, so a gap or an empty batch there may stand for a lost
    // marker, whose transaction would stay open for ever. It is safe to forget the open transactions, because all their
    // records so far are deleted. If one of them continues, its next batch opens it again.
    if producers.end().0 < log_start
        && (header.base_offset > producers.end()
            || header.records_count == 0 && !header.has_producer())
    {
        producers.forget_deleted_txns(Offset(log_start));
    }
    let mut marker = None;
    if let Some(bytes) = found.control.as_ref().filter(|_| !found.header.has_producer())
        && BatchView::decode(bytes).is_ok_and(|view| is_producer_reset(&view))
    {
        producers.reset();
    }
    if let Some(bytes) = found.control.as_ref().filter(|_| found.header.has_producer()) {
        let view = BatchView::decode(bytes).map_err(|error| error.to_string());
        match view.and_then(|v| EndTxnMarker::of_batch(&v).map_err(|error| error.to_string())) {
            Ok(read) => marker = read,
            Err(reason) => tracing::warn!(
                offset = found.header.base_offset.0,
                reason,
                "ignoring a control batch that cannot be parsed"
            ),
        }
    }
    let mut plan = AppendPlan::new(PlanRules::trusting(Origin::Replica));
    let judged = plan.add(producers, &found.header, marker);
    debug_assert!(judged.is_ok(), "a replica's batches are not judged");
    producers.apply(&plan, now_ms)
}

/// Loads the newest intact producer snapshot of those at `offsets`. Without one, returns an empty
/// state at `start`.
pub(super) async fn load_snapshot(
    rt: &Rt,
    dir: &Path,
    offsets: impl DoubleEndedIterator<Item = i64>,
    limits: ProducerLimits,
    start: i64,
) -> Result<ProducerStates, LogError> {
    for offset in offsets.rev() {
        let path = FileKind::Snapshot.path(dir, offset);
        let bytes = match rt.read_file(&path, SNAPSHOT_MAX).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(LogError::io("read", &path, &error)),
        };
        match ProducerStates::load(limits, &bytes, Offset(offset), rt.wall_ms()) {
            Ok(producers) => return Ok(producers),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "ignoring a damaged producer snapshot");
            }
        }
    }
    Ok(ProducerStates::new(limits, Offset(start)))
}

impl Log {
    /// Indexes a segment's records up to the first damage. Returns a scratch segment with those indexes, the offset
    /// after the last batch, and why the scan ended.
    pub(super) async fn scan_indexes(
        &self,
        segment: &Segment,
    ) -> Result<(Rc<Segment>, i64, End), LogError> {
        let path = segment.path(FileKind::Log);
        let failed = |error: io::Error| LogError::io("read", &path, &error);
        let file = segment.file(&self.site.cx).await?;
        let fresh = self.site.segment(segment.base, 0);
        let interval = self.config().index_interval_bytes;
        let mut scanner = Scanner::new(&self.site.cx.rt, file, 0, segment.size());
        let mut next = segment.base;
        loop {
            match scanner.next(|_| ()).await.map_err(failed)? {
                Ok(found) => {
                    fresh.note_batch(&found.header, found.position, interval);
                    next = found.header.next_offset().0;
                }
                Err(end) => {
                    fresh.finish_time_index();
                    return Ok((fresh, next, end));
                }
            }
        }
    }

    /// Rebuilds a closed segment's indexes from its records, and saves them.
    pub(super) async fn rebuild_indexes(&self, segment: &Rc<Segment>) -> Result<(), LogError> {
        let before = (self.truncations.get(), segment.size());
        let (fresh, next, end) = self.scan_indexes(segment).await?;
        segment.load_sidecar(&self.site.cx).await?;
        if before != (self.truncations.get(), segment.size()) {
            // The segment may be active again, and have other records.
            return Err(LogError::Retry);
        }
        let is_cut = segment.checksums().covered() > segment.size();
        let is_whole = self.check_scan(segment, next, matches!(end, End::OfFile) && !is_cut);
        segment.set_newest(fresh.newest());
        segment.set_first_timestamp_ms(fresh.first_timestamp_ms());
        segment.set_indexes(fresh.whole_indexes().unwrap_or_default());
        let _files = self.side_files_lock.lock().await;
        // Do not save for a pinned segment: another segment may be about to take its file names.
        // The next start would trust partial indexes, so those are not saved either.
        if is_whole && !segment.is_pinned() {
            self.save_indexes(segment).await;
            self.save_sums(segment).await?;
        }
        Ok(())
    }

    /// Recomputes the largest timestamp of a segment that was truncated to offset `end`, from its indexes and
    /// the batches after their last entry.
    pub(super) async fn rescan_newest(&self, segment: &Segment, end: i64) -> Result<(), LogError> {
        let path = segment.path(FileKind::Log);
        let failed = |error: io::Error| LogError::io("read", &path, &error);
        let (from, last) = segment
            .with_indexes(|i| (i.newest().offsets.last_position(), i.newest().times.last()))
            .unwrap_or_default();
        segment.set_newest(last.map_or(TimestampOffset::NONE, |(timestamp_ms, relative)| {
            TimestampOffset { timestamp_ms, offset: segment.base + i64::from(relative) }
        }));
        segment.set_first_timestamp_ms(None);
        let file = segment.file(&self.site.cx).await?;
        let size = segment.size();
        let mut scanner = Scanner::new(&self.site.cx.rt, file, 0, size);
        if let Ok(found) = scanner.next(|_| ()).await.map_err(failed)? {
            segment.set_first_timestamp_ms(Some(found.header.max_timestamp));
        }
        self.visit_intact_batches(segment, from.into(), end, |found| {
            segment.note_batch(&found.header, found.position, u64::MAX);
            // `note_batch` sets the segment's size to this batch's end, but damage may follow the last intact batch.
            segment.set_size(size);
        })
        .await
        .map(drop)
    }

    /// Rebuilds the producer state as of `end`, the new log end offset. The caller holds `side_files_lock`, or is
    /// opening the log.
    pub(super) async fn rebuild_producers(&self, end: i64) -> Result<(), LogError> {
        let mut gone = self.snapshots().await?;
        gone.retain(|offset| *offset > end);
        self.remove_snapshots(&gone).await?;
        self.repair.note_truncation(end);
        let (mut producers, skipped) = match self.snapshot_at(end).await? {
            Some(producers) => (producers, Vec::new()),
            None => self.replay_producers_until(end).await?,
        };
        // The indexes already have the transactions that ended since, so only those still open are in doubt.
        for (base, offsets) in skipped.iter().filter(|_| !self.site.is_metadata()) {
            self.repair.note_skipped(*base, offsets, &producers);
        }
        // If the replay skipped damage, only its mark tells the next start that this state is incomplete. A full
        // disk must not fail a truncation, and the repair task saves the marks again.
        let _ = self.save_new_marks().await;
        let mut state = self.state.borrow_mut();
        producers.keep_batches_of(&state.producers);
        state.producers = producers;
        Ok(())
    }

    /// Removes the producer snapshots at `offsets`, durably.
    pub(super) async fn remove_snapshots(&self, offsets: &[i64]) -> Result<(), LogError> {
        let (rt, dir) = (&self.site.cx.rt, self.site.path());
        for offset in offsets {
            remove_if_there(rt, &FileKind::Snapshot.path(&dir, *offset)).await?;
        }
        if !offsets.is_empty() {
            // Without this sync, a power loss could restore a removed snapshot, and recovery would load it.
            rt.sync_dir(&dir).await.map_err(|error| LogError::io("sync", &dir, &error))?;
        }
        Ok(())
    }

    /// The offsets of the producer snapshots, in order.
    pub(super) async fn snapshots(&self) -> Result<Vec<i64>, LogError> {
        let dir = self.site.path();
        let listed = self.site.cx.rt.list_dir(&dir).await;
        let entries = listed.map_err(|e| LogError::io("list", &dir, &e))?;
        let names = entries.iter().map(|entry| entry.name.to_string_lossy());
        let mut snapshots: Vec<i64> = names
            .filter_map(|name| match FileKind::parse(&name) {
                Some((FileKind::Snapshot, offset)) => Some(offset),
                _ => None,
            })
            .collect();
        snapshots.sort_unstable();
        Ok(snapshots)
    }

    /// The producer state as of `end`, which is the end of the log or of a segment: that of the newest
    /// intact snapshot, and the batches after it.
    pub(super) async fn producers_at(&self, end: i64) -> Result<ProducerStates, LogError> {
        // Usually there is one at `end`, and a directory with a backlog of uploads is slow to list.
        match self.snapshot_at(end).await? {
            Some(producers) => Ok(producers),
            None => Ok(self.replay_producers_until(end).await?.0),
        }
    }

    /// The state in the snapshot at exactly `end`, if that is intact.
    pub(super) async fn snapshot_at(&self, end: i64) -> Result<Option<ProducerStates>, LogError> {
        let (cx, dir) = (&self.site.cx, self.site.path());
        let found = load_snapshot(&cx.rt, &dir, once(end), cx.producer_limits(), -1).await?;
        Ok(Some(found).filter(|it| it.end().0 == end))
    }

    /// Also returns the holes that the replay has skipped.
    pub(super) fn replay_producers_until(
        &self,
        end: i64,
    ) -> LocalBoxFuture<'_, Result<(ProducerStates, Skipped), LogError>> {
        Box::pin(async move {
            let (rt, dir) = (&self.site.cx.rt, self.site.path());
            let (snapshots, limits) = (self.snapshots().await?, self.site.cx.producer_limits());
            let known = snapshots_at_most(&snapshots, end - 1).iter().copied();
            let mut producers = load_snapshot(rt, &dir, known, limits, self.local_start()).await?;
            let (from, mut skipped) = (producers.end().0, Vec::new());
            for segment in self.segments.starting_at(from).iter().take_while(|it| it.base < end) {
                let apply = |found: &Found| {
                    // The log start offset may lie inside a batch, whose transaction still needs its marker.
                    if found.header.next_offset().0 > from {
                        let _ = replay(&mut producers, found, self.log_start(), rt.wall_ms());
                    }
                };
                let holes =
                    self.visit_intact_batches(segment, 0, self.end_of(segment), apply).await?;
                let holes = holes.into_iter().filter(|offsets| offsets.end > from);
                skipped.extend(holes.map(|offsets| (segment.base, offsets)));
            }
            Ok((producers, skipped))
        })
    }
}

/// Maximum snapshot size: twice that of a partition with the maximum number of producers.
const SNAPSHOT_MAX: usize = 64 << 20;
