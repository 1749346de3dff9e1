//! Rebuilds the transaction indexes, producer snapshots and producer state from a repaired segment on.
//!
//! The replay ends at the first stored snapshot that agrees with it, which usually is the one at the end of the
//! repaired segment. But if they were computed without the batches of a hole, it goes on to the log's end: a
//! snapshot that is older than the damage, or from an interrupted replay, says nothing about later segments.

use std::cell::RefCell;
use std::rc::Rc;

use super::super::relearn::{load_snapshot, replay};
use super::super::segment::Segment;
use super::super::truncate::remove_if_there;
use super::super::{FileKind, Throttle};
use super::raw::RawReader;
use super::walk::{Step, Walk};
use super::{Ending, Repairer};
use crate::error::LogError;
use crate::ids::Offset;
use crate::producer::txn_index::{AbortedTxn, TxnIndex};
use crate::producer::{ActiveProducer, ProducerStates};

impl Repairer<'_> {
    /// Replays from each marked segment that has no holes any more, and unmarks it.
    pub(super) async fn replay_marked(&self) -> Result<(), LogError> {
        if self.log.repair.marks.must_refetch() {
            return Ok(());
        }
        for base in self.log.repair.marks.segments() {
            let segment = self.log.segments.get(base);
            if segment.is_some_and(|segment| !segment.health.needs_repair())
                && self.log.repair.marks.contains(base)
            {
                self.remove_shutdown_snapshots().await?;
                self.replay_from(base).await?;
            }
        }
        Ok(())
    }

    /// Removes the snapshots inside segments that may lack a hole's batches. The replay corrects only those between
    /// segments, and a truncation could load one of the others later.
    async fn remove_shutdown_snapshots(&self) -> Result<(), LogError> {
        let (log, marks) = (self.log, &self.log.repair.marks);
        if !marks.has_skipped() {
            return Ok(());
        }
        let _files = log.side_files_lock.lock().await;
        log.check_open()?;
        let mut stale = log.snapshots().await?;
        stale.retain(|at| marks.lacks_batches_below(*at) && log.segments.get(*at).is_none());
        log.remove_snapshots(&stale).await
    }

    async fn replay_from(&self, base: i64) -> Result<(), LogError> {
        let truncations = self.log.truncations.get();
        let segments = self.log.segments.all();
        let earlier = segments.iter().map(|segment| segment.base).filter(|it| *it <= base);
        let mut producers = self.stored_producers(earlier, segments[0].base).await?;
        // These references would keep the files of the segments open that retention deletes meanwhile.
        drop(segments);
        let mut segment = Rc::clone(&self.log.segments.starting_at(producers.end().0)[0]);
        self.forget_deleted_txns(&mut producers, &segment, truncations).await?;
        // An interrupted replay resumes at this segment.
        let mut marked = segment.base;
        loop {
            let appends = self.log.append_lock.lock().await;
            self.log.check_open()?;
            let Some(end) = self.log.segments.next_base(&segment) else {
                if truncations != self.log.truncations.get() {
                    return Err(LogError::Retry);
                }
                let is_replayed = self.replay_active(&segment, producers).await?;
                drop(appends);
                if is_replayed {
                    self.replace_checkpoint().await?;
                    self.log.unmark(marked);
                }
                return Ok(());
            };
            drop(appends);
            let replayed = self.replay_segment(&segment, end, &mut producers, Some(self.throttle));
            // The segment has another hole. The replay resumes once that is filled.
            let Some(aborted) = replayed.await? else { return Ok(()) };
            let _files = self.log.side_files_lock.lock().await;
            self.log.check_open()?;
            if truncations != self.log.truncations.get() || !self.log.segments.contains(&segment) {
                return Err(LogError::Retry);
            }
            let _txns = self.set_aborted(&segment, &aborted).await?;
            self.log.repair.replayed.update(|count| count.wrapping_add(1));
            self.log.save_sums(&segment).await?;
            let stored = self.stored_producers([end].into_iter(), -1).await?;
            let agrees = stored.end().0 == end
                && agrees(&producers, &stored)
                && !self.lacks_marker(&stored, &producers);
            if !agrees && self.log.save_snapshot(end, &producers.snapshot()).await.is_err() {
                // A missing snapshot is rebuilt when it is needed, but a wrong one would be uploaded.
                self.log.remove_snapshots(&[end]).await?;
            }
            let marks = &self.log.repair.marks;
            if agrees && segment.base >= base && !self.is_next_due(&producers, end) {
                self.log.unmark(marked);
                return Ok(());
            }
            // The snapshot may also know producers whose batches are deleted or remote, but it does not know
            // which markers are not replicated yet.
            if agrees && marks.lacks_batches_below(end) && end <= self.log.high_watermark.get() {
                let replayed = std::mem::replace(&mut producers, stored);
                producers.keep_batches_of(&replayed);
            }
            if self.log.markable_from(end) == end {
                self.log.unmark(marked);
                marks.insert(end);
                marked = end;
            }
            segment = self.log.segments.at(end).expect("a log has a segment");
        }
    }

    /// Whether the segment at `base` must be replayed although its snapshot agrees with `producers`.
    fn is_next_due(&self, producers: &ProducerStates, base: i64) -> bool {
        let (active, marks) = (self.log.active(), &self.log.repair.marks);
        if marks.contains(base) || marks.lacks_batches_below(base) {
            return true;
        }
        if active.base == base {
            // Snapshots are compared only by each producer's last batch. The hole may have hidden an earlier one, which the
            // producer state needs in order to recognize a retry as a duplicate.
            return active.size() <= RECENT_BYTES;
        }
        // Compaction drops an aborted transaction's index entry once none of its records are left. The repair may have
        // brought such records back, so the replay continues in order to restore the entry. It does not continue where
        // markers were removed too, because the transaction would then stay open for ever.
        let bounds = self.log.compaction.bounds();
        producers.has_open_transactions()
            && (bounds.removed_below.0..bounds.compacted_below.0).contains(&base)
    }

    /// Corrects the producer snapshot at the start of `segment`, if a hole before it was deleted before it could be
    /// repaired. A transaction whose marker was in that hole would otherwise stay open. All its records are deleted, so
    /// it does not matter whether it was committed or aborted.
    async fn forget_deleted_txns(
        &self,
        producers: &mut ProducerStates,
        segment: &Rc<Segment>,
        truncations: u64,
    ) -> Result<(), LogError> {
        let (log, log_start) = (self.log, self.log.log_start());
        if !log.repair.marks.lacks_batches_below(log_start.min(segment.base))
            || !producers.forget_deleted_txns(Offset(log_start))
        {
            return Ok(());
        }
        let _files = log.side_files_lock.lock().await;
        log.check_open()?;
        if truncations != log.truncations.get() || !log.segments.contains(segment) {
            return Err(LogError::Retry);
        }
        let saved = log.save_snapshot(segment.base, &producers.snapshot()).await;
        saved.map_err(|error| LogError::io("write", &segment.path(FileKind::Snapshot), &error))
    }

    /// Whether a transaction is open in the `stored` snapshot only because a hole has hidden its marker.
    fn lacks_marker(&self, stored: &ProducerStates, replayed: &ProducerStates) -> bool {
        let remote = self.log.log_start()..self.log.local_start();
        let open = |producers: &ProducerStates| {
            let firsts = producers.active().filter_map(|it| it.current_txn_first);
            firsts.filter(|first| !remote.contains(&first.0)).count()
        };
        self.log.repair.marks.lacks_batches_below(stored.end().0) && open(stored) > open(replayed)
    }

    /// Replays the active segment and installs the resulting producer state. The caller holds the
    /// append lock. Returns false if the segment has a hole.
    async fn replay_active(
        &self,
        segment: &Rc<Segment>,
        mut producers: ProducerStates,
    ) -> Result<bool, LogError> {
        self.log.appender().drain().await?;
        let replayed =
            self.replay_segment(segment, self.log.log_end(), &mut producers, None).await?;
        let Some(aborted) = replayed else { return Ok(false) };
        let _files = self.log.side_files_lock.lock().await;
        self.set_aborted(segment, &aborted).await?;
        let mut state = self.log.state.borrow_mut();
        producers.on_log_start(Offset(state.log_start));
        producers.on_high_watermark(Offset(self.log.high_watermark.get()));
        producers.keep_batches_of(&state.producers);
        state.producers = producers;
        drop(state);
        self.log.side_files.set_saved(None);
        self.log.note_change();
        Ok(true)
    }

    /// Checkpoints the replayed producer state, if the last checkpoint may lack a hole's batches. Without the
    /// marks, a start would trust that checkpoint, and reopen a transaction that ended in the hole.
    async fn replace_checkpoint(&self) -> Result<(), LogError> {
        if !self.log.repair.marks.has_skipped() {
            return Ok(());
        }
        self.log.checkpoint_all_changes().await
    }

    /// Returns the transactions that the segment aborts; `None` if it has a hole.
    async fn replay_segment(
        &self,
        segment: &Segment,
        end: i64,
        producers: &mut ProducerStates,
        throttle: Option<&Throttle>,
    ) -> Result<Option<Vec<AbortedTxn>>, LogError> {
        if segment.health.has_holes() {
            return Ok(None);
        }
        let cx = &self.log.site.cx;
        segment.load_sidecar(cx).await?;
        let checksums = segment.checksums();
        let (size, covered) = (segment.size(), checksums.covered());
        let reader = RawReader::open(cx, segment, size, checksums, throttle).await?;
        let mut walk = Walk::new(reader, self.log.epochs(Clone::clone), 0, segment.base..end);
        let mut aborted = Vec::new();
        loop {
            self.log.check_open()?;
            match walk.next().await? {
                Step::Batch(found) => {
                    aborted.extend(replay(
                        producers,
                        &found,
                        self.log.log_start(),
                        cx.rt.wall_ms(),
                    ));
                }
                Step::Hole(_) => {
                    segment.health.suspect();
                    return Ok(None);
                }
                Step::End => break,
            }
            producers
                .on_high_watermark(Offset(walk.next_offset().min(self.log.high_watermark.get())));
        }
        // A file that is cut between two batches may have lost a marker, which its index still shows.
        let is_closed = self.log.segments.next_base(segment).is_some();
        let ending = Ending { is_closed, size, covered, missing: walk.next_offset()..end };
        if self.log.hole_at_end(segment, ending).is_some() && !segment.health.is_examined() {
            segment.health.suspect();
            return Ok(None);
        }
        Ok(Some(aborted))
    }

    /// Loads the newest intact snapshot of those at `offsets`. Without one, returns an empty state
    /// at `start`.
    async fn stored_producers(
        &self,
        offsets: impl DoubleEndedIterator<Item = i64>,
        start: i64,
    ) -> Result<ProducerStates, LogError> {
        let cx = &self.log.site.cx;
        load_snapshot(&cx.rt, &self.log.site.path(), offsets, cx.producer_limits(), start).await
    }

    /// Replaces a segment's transaction index, which stays in memory while the result is held. The caller holds `side_files_lock`.
    async fn set_aborted(
        &self,
        segment: &Rc<Segment>,
        aborted: &[AbortedTxn],
    ) -> Result<Rc<RefCell<TxnIndex>>, LogError> {
        let txns = segment.set_txns(TxnIndex::default());
        segment.note_aborted(aborted);
        let path = segment.path(FileKind::TxnIndex);
        match segment.txns_to_save().filter(|bytes| !bytes.is_empty()) {
            Some(bytes) => {
                let saved = self.log.save_txns(segment, &bytes).await;
                saved.map_err(|error| LogError::io("write", &path, &error))?;
            }
            None => remove_if_there(&self.log.site.cx.rt, &path).await?,
        }
        segment.health.note_replayed();
        Ok(txns)
    }
}

/// An active segment up to this size is replayed in any case; appends wait meanwhile.
const RECENT_BYTES: u64 = 16 << 20;

/// Whether the `stored` snapshot contains all producer state that the replay found.
fn agrees(replayed: &ProducerStates, stored: &ProducerStates) -> bool {
    let facts = |it: ActiveProducer| {
        (it.producer_id, it.producer_epoch, it.last_sequence, it.current_txn_first)
    };
    let stored: lean::SortedSet<_> = stored.active().map(facts).collect();
    replayed.active().all(|producer| stored.contains(&facts(producer)))
}
