//! Reads one whole segment, records its holes, and rebuilds side files that are wrong.

use std::io;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use super::super::FileKind;
use super::super::aside;
use super::super::indexes::indexes_from_files;
use super::super::relearn::load_snapshot;
use super::super::segment::Segment;
use super::super::site::Site;
use super::super::truncate::remove_if_there;
use super::derived::{IndexCheck, TxnCheck};
use super::health::Hole;
use super::raw::RawReader;
use super::walk::{Step, Walk};
use super::{Ending, Repairer};
use crate::error::LogError;
use crate::formats::index::Indexes;
use crate::formats::sidecar::Sidecar;
use crate::producer::txn_index::AbortedTxn;
use crate::rt::{File, OpenMode};

/// A segment as it was when its examination began.
struct Subject {
    is_closed: bool,
    size: u64,
    end: i64,
    checksums: Sidecar,
    /// `None` where the file is missing, cannot be decoded, or fails its checksum.
    indexes: Option<Indexes>,
    txns: Option<Vec<AbortedTxn>>,
}

struct Findings {
    holes: Vec<Hole>,
    /// The stored indexes, if they are right.
    indexes: Option<Indexes>,
    /// A scratch segment with the indexes rebuilt from the intact batches.
    rebuilt: Rc<Segment>,
    are_txns_right: bool,
    /// Block checksums to replace the stored ones.
    checksums: Option<Sidecar>,
    /// The segment had block checksums, so Odradek wrote its indexes or has checked them before.
    was_covered: bool,
}

impl Repairer<'_> {
    /// Examines a segment. Returns false if it is the active segment and has a fault, in which case
    /// it must be closed first.
    pub(in crate::log) fn examine<'a>(
        &'a self,
        segment: &'a Rc<Segment>,
    ) -> LocalBoxFuture<'a, Result<bool, LogError>> {
        Box::pin(async move {
            let truncations = self.log.truncations.get();
            let subject = match Rc::ptr_eq(segment, &self.log.active()) {
                true if segment.size() == 0 && !segment.health.has_holes() => return Ok(true),
                true if self.is_unlinked(segment).await => return Ok(false),
                true => self.active_subject(segment).await?,
                false => self.closed_subject(segment).await?,
            };
            let (is_closed, has_txns) = (subject.is_closed, subject.txns.is_some());
            let mut findings = self.survey(segment, subject).await?;
            let _files = self.log.side_files_lock.lock().await;
            self.log.check_open()?;
            if !self.log.segments.contains(segment) || truncations != self.log.truncations.get() {
                return Err(LogError::Retry);
            }
            // No checksum keeps readers from such an index. With a hole, even a right one fails the check.
            if has_txns && !findings.are_txns_right && findings.holes.is_empty() {
                segment.health.withhold_txns();
                self.log.repair.marks.insert(segment.base);
                self.log.site.cx.alarm.raise();
            }
            if !is_closed {
                let is_sound = findings.holes.is_empty()
                    && findings.indexes.is_some()
                    && findings.are_txns_right;
                if is_sound {
                    segment.health.set_examined(Vec::new());
                } else if self.log.site.is_metadata() {
                    // Report the metadata log's damage now, because no repair task will close and
                    // re-examine its segments. Once the holes are known, the records around them can be read.
                    self.report(segment, &findings.holes);
                    segment.health.set_examined(findings.holes);
                }
                return Ok(is_sound);
            }
            self.report(segment, &findings.holes);
            if !findings.holes.is_empty() || segment.health.has_holes() {
                self.log.site.cx.cold.forget(segment.uid);
                self.log.repair.marks.insert(segment.base);
            }
            segment.health.set_examined(std::mem::take(&mut findings.holes));
            if segment.is_pinned() {
                // Compaction is about to give this segment's file names to another segment.
                return Err(LogError::Retry);
            }
            self.rebuild_derived(segment, findings).await?;
            self.check_snapshot(segment).await?;
            Ok(true)
        })
    }

    /// Whether the segment's file is gone, although appends to its open descriptor still succeed.
    async fn is_unlinked(&self, segment: &Segment) -> bool {
        let path = segment.path(FileKind::Log);
        !self.log.site.is_metadata()
            && self.log.site.cx.rt.exists(&path).await.is_ok_and(|exists| !exists)
            && !segment.has_moved(FileKind::Log, &path).await
    }

    /// Writes a deleted segment file again from its open descriptor, which may be the only copy of
    /// the records.
    async fn restore_unlinked(&self, segment: &Segment, file: &File) -> Result<(), LogError> {
        let (rt, path) = (&self.log.site.cx.rt, segment.path(FileKind::Log));
        let restored = async {
            let name = FileKind::Log.name(segment.base);
            let copy = aside::copy(&self.log.site, file, 0, segment.size(), &name).await?;
            rt.rename(&copy, &path).await?;
            rt.sync_dir(&self.log.site.path()).await
        };
        restored.await.map_err(|error| LogError::io("restore", &path, &error))?;
        self.log.repair.report_file(&self.log.site, &path);
        segment.close_file_unless_pinned();
        Ok(())
    }

    /// A snapshot of the active segment, which is synced up to that point. Appends continue
    /// meanwhile.
    async fn active_subject(&self, segment: &Rc<Segment>) -> Result<Subject, LogError> {
        let cx = &self.log.site.cx;
        segment.load_sidecar(cx).await?;
        let txns = segment.txns(cx).await.ok();
        let appends = self.log.append_lock.lock().await;
        if !Rc::ptr_eq(segment, &self.log.active()) {
            return Err(LogError::Retry);
        }
        let mut subject = Subject {
            is_closed: false,
            size: segment.size(),
            end: self.log.log_end(),
            checksums: segment.checksums(),
            indexes: None,
            txns: txns.map(|txns| txns.borrow().entries().to_vec()),
        };
        let (appender, indexes) = (self.log.appender(), segment.with_indexes(Clone::clone));
        drop(appends);
        appender.sync_through(subject.size).await?;
        if let Some(indexes) = indexes {
            subject.indexes = segment.complete_indexes(cx, indexes).await?;
        }
        Ok(subject)
    }

    async fn closed_subject(&self, segment: &Rc<Segment>) -> Result<Subject, LogError> {
        let cx = &self.log.site.cx;
        // After a roll, wait until the segment's side files are written.
        let _files = self.log.side_files_lock.lock().await;
        self.log.check_open()?;
        let end =
            self.log.segments.next_base(segment).filter(|_| self.log.segments.contains(segment));
        let end = end.ok_or(LogError::Retry)?;
        // A swap may be giving this segment's file names to another one. A later swap waits for `_files`.
        if segment.is_pinned() && self.log.segments.lock.try_lock().is_none() {
            return Err(LogError::Retry);
        }
        if let Some(file) = segment.open_file().filter(|_| !segment.is_pinned())
            && self.is_unlinked(segment).await
        {
            self.restore_unlinked(segment, &file).await?;
        }
        if let Err(LogError::Io { kind: io::ErrorKind::NotFound, .. }) = segment.file(cx).await {
            self.create_lost_file(segment).await?;
        }
        segment.load_sidecar(cx).await?;
        let checksums = segment.checksums();
        let txns = segment.read_checked_txns(cx).await.unwrap_or_default();
        Ok(Subject {
            is_closed: true,
            size: segment.size(),
            end,
            checksums,
            indexes: indexes_from_files(cx, segment, end).await.unwrap_or_default(),
            // A file that a full disk has kept from being written is no damage.
            txns: segment.unsaved_txns().or(txns.map(|txns| txns.entries().to_vec())),
        })
    }

    /// Replaces a vanished segment file with an empty one, unless the log's segments are being
    /// changed.
    async fn create_lost_file(&self, segment: &Rc<Segment>) -> Result<(), LogError> {
        let Some(_segments) =
            self.log.segments.lock.try_lock().filter(|_| self.log.segments.contains(segment))
        else {
            return Err(LogError::Retry);
        };
        let path = segment.path(FileKind::Log);
        let created = self.log.site.cx.rt.open(&path, OpenMode::Create).await;
        created.map(drop).map_err(|error| LogError::io("create", &path, &error))
    }

    async fn survey(&self, segment: &Segment, subject: Subject) -> Result<Findings, LogError> {
        let Subject { is_closed, size, end, checksums, indexes, txns } = subject;
        let (cx, base, covered) = (&self.log.site.cx, segment.base, checksums.covered());
        let reader = RawReader::open(cx, segment, size, checksums, Some(self.throttle)).await?;
        let mut walk = Walk::new(reader, self.log.epochs(Clone::clone), 0, base..end);
        let mut indexes = indexes.map(|stored| IndexCheck::new(stored, base));
        let complete_from = if self.log.may_lack(base) { end } else { base };
        let mut txns =
            txns.map(|stored| TxnCheck::new(stored, complete_from, self.log.local_start()));
        // An abort marker may end a transaction whose records all lie in earlier segments. If the segment has no
        // checksums, only the producer snapshot can show that the index lacks the entry for such a marker.
        if let Some(check) = txns.as_mut().filter(|_| covered == 0 && complete_from == base)
            && let Ok(Some(producers)) = self.log.snapshot_at(base).await
        {
            check.continue_from(&producers);
        }
        let (rebuilt, mut holes) = (self.log.site.segment(base, 0), Vec::new());
        let interval = self.log.config().index_interval_bytes;
        loop {
            self.log.check_open()?;
            match walk.next().await? {
                Step::Batch(found) => {
                    rebuilt.note_batch(&found.header, found.position, interval);
                    indexes.iter_mut().for_each(|check| check.see(&found));
                    txns.iter_mut().for_each(|check| check.see(&found));
                }
                Step::Hole(hole) => {
                    rebuilt.index_next_batch();
                    holes.push(hole);
                }
                Step::End => break,
            }
        }
        cx.metrics.scrubbed_bytes.add(size);
        rebuilt.finish_time_index();
        segment.health.unreadable.set(walk.reader.unreadable);
        let ending = Ending { is_closed, size, covered, missing: walk.next_offset()..end };
        holes.extend(self.log.hole_at_end(segment, ending));
        Ok(Findings {
            holes,
            indexes: indexes.and_then(|check| check.finish(is_closed)),
            rebuilt,
            are_txns_right: txns.is_some_and(TxnCheck::finish),
            checksums: walk.reader.better_checksums(),
            was_covered: covered > 0,
        })
    }

    /// Logs and counts newly found holes.
    fn report(&self, segment: &Segment, holes: &[Hole]) {
        let known = segment.health.holes();
        let is_new = |hole: &&Hole| known.iter().all(|known| known.offsets != hole.offsets);
        holes.iter().filter(is_new).for_each(|hole| self.log.site.report_hole(segment, hole));
    }

    /// Rewrites the side files that the examination found wrong. The caller holds
    /// `side_files_lock`.
    async fn rebuild_derived(
        &self,
        segment: &Rc<Segment>,
        findings: Findings,
    ) -> Result<(), LogError> {
        let Findings { indexes, rebuilt, are_txns_right, checksums, was_covered, .. } = findings;
        let has_holes = segment.health.has_holes();
        let is_index_right = indexes.is_some() && !has_holes;
        let was_unsaved = segment.has_unsaved_indexes();
        match indexes.filter(|_| is_index_right) {
            Some(indexes) => segment.set_saved_indexes(indexes.into()),
            None => segment.set_indexes(rebuilt.whole_indexes().unwrap_or_default()),
        }
        segment.adopt_newest();
        self.log.segments.forget_ends();
        if !is_index_right {
            self.log.save_indexes(segment).await;
        }
        self.log.site.cx.segment_lru.touch(segment);
        if has_holes {
            return Ok(());
        }
        if !is_index_right && was_covered && !was_unsaved {
            self.log.repair.report_file(&self.log.site, &segment.path(FileKind::Index));
        }
        if !are_txns_right {
            self.log.repair.report_file(&self.log.site, &segment.path(FileKind::TxnIndex));
            self.log.repair.marks.insert(segment.base);
            self.log.site.cx.alarm.raise();
        }
        // With the aborted transactions in memory, a segment that had no sum of them gets one.
        let _txns = match are_txns_right {
            true => segment.txns(&self.log.site.cx).await.ok(),
            false => None,
        };
        if let Some(checksums) = checksums {
            remove_if_there(&self.log.site.cx.rt, &segment.path(FileKind::Sidecar)).await?;
            segment.set_sidecar(checksums);
            segment.health.forget_resumed();
        }
        self.log.save_sums(segment).await
    }

    /// Schedules a rewrite of the producer snapshot at the end of a closed segment, if it is
    /// damaged.
    async fn check_snapshot(&self, segment: &Segment) -> Result<(), LogError> {
        let Some(end) = self.log.segments.next_base(segment) else { return Ok(()) };
        let (cx, dir) = (&self.log.site.cx, self.log.site.path());
        let path = FileKind::Snapshot.path(&dir, end);
        if !cx.rt.exists(&path).await.map_err(|error| LogError::io("inspect", &path, &error))? {
            return Ok(());
        }
        let loaded = load_snapshot(&cx.rt, &dir, [end].into_iter(), cx.producer_limits(), -1).await;
        if !loaded.is_ok_and(|producers| producers.end().0 == end) {
            self.log.repair.report_file(&self.log.site, &path);
            remove_if_there(&cx.rt, &path).await?;
            self.log.repair.marks.insert(self.log.markable_from(segment.base));
            cx.alarm.raise();
        }
        Ok(())
    }
}

impl Site {
    pub(super) fn report_hole(&self, segment: &Segment, hole: &Hole) {
        self.cx.metrics.damage_found.inc();
        tracing::error!(
            partition = &*self.name,
            first_offset = hole.offsets.start,
            last_offset = hole.offsets.end - 1,
            file = %segment.path(FileKind::Log).display(),
            position = hole.bytes.start,
            "found damaged records, which this replica does not serve: {}",
            hole.why
        );
    }
}
