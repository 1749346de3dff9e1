//! The copy of a log that is being moved, with one new segment for each of the log's segments.
//!
//! As in compaction, files end in `.cleaned` until their segment is complete and closed, so both
//! Odradek and Kafka remove an unfinished copy's files at startup.

use std::io;
use std::path::Path;
use std::rc::Rc;

use lean::SortedMap;

use super::super::FileKind;
use super::super::clean::sink::Sink;
use super::super::clean::source::Source;
use super::super::clean::swap::SWAPPED;
use super::super::names::Stage;
use super::super::segment::Segment;
use super::super::truncate::remove_if_there;
use super::super::{Log, Throttle};
use super::DirMoveState;
use super::beside::Beside;
use crate::batch::legacy::stored_header;
use crate::cache::SegmentUid;
use crate::error::LogError;
use crate::log::indexes::Syncing;

/// The segments copied so far.
pub(super) struct Copies<'a> {
    to: &'a DirMoveState,
    /// The finished copies of closed segments by base offset, each with the id of its original.
    done: SortedMap<i64, (SegmentUid, Rc<Segment>)>,
    /// The segment that is being copied, usually the active one.
    open: Option<Open<'a>>,
    /// The copy of the active segment, once a switch has given its files their final names.
    active: Option<Rc<Segment>>,
    /// The log's truncation count when the copy began.
    truncations: u64,
    /// The log's count of replayed segments when the copy began. A replay corrects side files that may already
    /// be copied.
    replayed: u32,
    pub(super) beside: Beside,
}

struct Open<'a> {
    original: Rc<Segment>,
    sink: Sink<'a>,
}

impl<'a> Copies<'a> {
    pub(super) fn new(log: &Log, to: &'a DirMoveState) -> Self {
        Self {
            to,
            done: SortedMap::new(),
            open: None,
            active: None,
            truncations: log.truncations.get(),
            replayed: log.repair.replayed(),
            beside: Beside::default(),
        }
    }

    /// Removes the copies of segments that the log no longer has, and the active one's after a failed switch.
    pub(super) async fn reconcile(&mut self, log: &Log) -> Result<(), LogError> {
        let is_outdated = self.are_of_cut_log(log) || log.repair.replayed() != self.replayed;
        self.replayed = log.repair.replayed();
        self.truncations = log.truncations.get();
        let there: SortedMap<i64, SegmentUid> =
            log.segments.all().iter().map(|segment| (segment.base, segment.uid)).collect();
        let is_there = |base: i64, uid| !is_outdated && there.get(&base) == Some(&uid);
        let open = self.open.take();
        let rt = &log.site.cx.rt;
        match open {
            Some(open) if is_there(open.original.base, open.original.uid) => self.open = Some(open),
            Some(open) => {
                let place = self.to.site.path();
                let path = FileKind::Log.path_at(&place, open.original.base, Stage::Cleaned);
                remove_if_there(rt, &path).await?;
            }
            None => {}
        }
        let gone = self.done.iter().filter(|(base, (uid, _))| !is_there(**base, *uid));
        let gone: Vec<i64> = gone.map(|(base, _)| *base).collect();
        let gone = gone.iter().filter_map(|base| self.done.remove(base)).map(|(_, fresh)| fresh);
        let gone: Vec<_> = gone.chain(self.active.take()).collect();
        for fresh in gone {
            fresh.pin(&log.site.cx);
            for path in fresh.paths() {
                remove_if_there(rt, &path).await?;
            }
            remove_if_there(rt, &fresh.path(FileKind::Snapshot)).await?;
        }
        self.count();
        Ok(())
    }

    /// Whether the log was truncated since the last `reconcile`, which makes the copies invalid.
    pub(super) fn are_of_cut_log(&self, log: &Log) -> bool {
        log.truncations.get() != self.truncations
    }

    /// Bytes of the log that are not in the copy.
    pub(super) fn behind(&self, log: &Log) -> u64 {
        let segments = log.segments.all();
        let missing = segments.iter().filter(|segment| {
            self.done.get(&segment.base).is_none_or(|(uid, _)| *uid != segment.uid)
        });
        let copied = |segment: &Rc<Segment>| match &self.open {
            Some(open) if Rc::ptr_eq(&open.original, segment) => open.sink.segment.size(),
            _ => 0,
        };
        missing.map(|segment| segment.size().saturating_sub(copied(segment))).sum()
    }

    /// Copies everything that the log has now, but not necessarily records that are appended
    /// meanwhile.
    pub(super) async fn advance(
        &mut self,
        log: &Rc<Log>,
        throttle: Option<&Throttle>,
    ) -> Result<(), LogError> {
        for segment in log.segments.surviving_from(i64::MIN) {
            if self.done.get(&segment.base).is_some_and(|(uid, _)| *uid == segment.uid) {
                continue;
            }
            if self.to.is_cancelled() {
                return Ok(());
            }
            let closed = log.segments.next_base(&segment).is_some();
            log.check_open()?;
            if !closed {
                log.appender().drain().await?;
            }
            let mut open = self.resume(log, &segment).await?;
            let copied = self.copy(log, &mut open, throttle).await;
            self.open = Some(open);
            copied?;
            if closed && log.segments.next_base(&segment).is_some() && !self.to.is_cancelled() {
                self.close(log).await?;
            }
        }
        Ok(())
    }

    async fn resume(&mut self, log: &Log, segment: &Rc<Segment>) -> Result<Open<'a>, LogError> {
        if let Some(open) = self.open.take_if(|open| Rc::ptr_eq(&open.original, segment)) {
            return Ok(open);
        }
        self.open = None;
        let interval = log.config().index_interval_bytes;
        let sink = Sink::begin(&self.to.site, segment.base, interval).await?;
        sink.segment.set_created_ms(segment.created_ms());
        Ok(Open { original: Rc::clone(segment), sink })
    }

    /// Copies the segment up to its current end, batch by batch.
    async fn copy(
        &self,
        log: &Rc<Log>,
        open: &mut Open<'a>,
        throttle: Option<&Throttle>,
    ) -> Result<(), LogError> {
        let (cx, truncations) = (&log.site.cx, self.truncations);
        let mut source = Source::new(&log.site, &open.original, open.sink.segment.size());
        let mut batch = Vec::new();
        while source.next(&mut batch).await? {
            log.check_open()?;
            self.to.check()?;
            if log.truncations.get() != truncations {
                return Err(LogError::Retry);
            }
            if self.to.is_cancelled() {
                return Ok(());
            }
            let began = cx.rt.now();
            open.sink.push(&batch).await?;
            let header = stored_header(&batch).expect("the source checked it");
            self.to.end.set(header.next_offset().0);
            self.to.bytes.set(self.to.bytes.get() + batch.len() as u64);
            if let Some(throttle) = throttle {
                throttle.pause(batch.len(), began).await;
            }
        }
        Ok(())
    }

    /// Completes the copy of a closed segment and makes it durable.
    async fn close(&mut self, log: &Log) -> Result<(), LogError> {
        let Some(Open { original, sink }) = self.open.take() else { return Ok(()) };
        if sink.segment.size() != original.size() {
            return Err(LogError::Retry);
        }
        // A roll or a replay may still be writing the side files.
        drop(log.side_files_lock.lock().await);
        copy_txns(log, &original, &sink).await?;
        let fresh = sink.finish().await?;
        self.put(log, &original, &fresh).await?;
        fresh.unpin(&log.site.cx);
        if let Some(next) = log.segments.next_base(&original) {
            self.to.end.set(next);
        }
        self.done.insert(original.base, (original.uid, fresh));
        Ok(())
    }

    /// Completes the copy of the active segment, durable and ready for appends. The copy then has
    /// all segments. The caller blocks appends.
    pub(super) async fn close_active(
        &mut self,
        log: &Log,
    ) -> Result<(Rc<Segment>, SortedMap<i64, Rc<Segment>>), LogError> {
        if log.repair.replayed() != self.replayed {
            return Err(LogError::Retry);
        }
        let Some(Open { original, sink }) = self.open.take() else { return Err(LogError::Retry) };
        if !Rc::ptr_eq(&original, &log.active()) || sink.segment.size() != original.size() {
            return Err(LogError::Retry);
        }
        copy_txns(log, &original, &sink).await?;
        let fresh = sink.finish_open().await?;
        self.active = Some(Rc::clone(&fresh));
        self.put(log, &original, &fresh).await?;
        self.remove_abandoned(log).await?;
        let mut segments: SortedMap<_, _> =
            self.done.iter().map(|(base, (_, fresh))| (*base, Rc::clone(fresh))).collect();
        segments.insert(fresh.base, Rc::clone(&fresh));
        let there = log.segments.all();
        // A scrub may have found an index wrong after it was copied.
        there.iter().try_for_each(|segment| segment.check_txns())?;
        let same = there
            .iter()
            .map(|s| (s.base, s.size()))
            .eq(segments.values().map(|s| (s.base, s.size())));
        if same { Ok((fresh, segments)) } else { Err(LogError::Retry) }
    }

    /// Removes the unfinished copies of segments that the log lost before they were taken up again. After a crash,
    /// a start would take such a file for a sign that the swap of a later segment has not begun, and undo that swap.
    async fn remove_abandoned(&self, log: &Log) -> Result<(), LogError> {
        let (rt, dir) = (&log.site.cx.rt, self.to.site.path());
        let listed = rt.list_dir(&dir).await.map_err(|error| LogError::io("list", &dir, &error))?;
        for entry in listed.iter().filter(|it| Stage::parse(&it.name.to_string_lossy()).is_some()) {
            remove_if_there(rt, &dir.join(&entry.name)).await?;
        }
        Ok(())
    }

    /// Writes a copied segment's remaining side files, and renames its files to their final names.
    async fn put(
        &self,
        log: &Log,
        original: &Segment,
        fresh: &Rc<Segment>,
    ) -> Result<(), LogError> {
        let (cx, place) = (&log.site.cx, self.to.site.path());
        let snapshot = original.path(FileKind::Snapshot);
        match cx.rt.read_file(&snapshot, SNAPSHOT_MAX).await {
            Ok(bytes) => {
                let path = fresh.path(FileKind::Snapshot);
                let written = cx.rt.write_file(&path, &bytes).await;
                written.map_err(|error| LogError::io("write", &path, &error))?;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(LogError::io("read", &snapshot, &error)),
        }
        if let Some(pages) = fresh.pages_to_save() {
            let saved = fresh.write_pages(cx, pages, Syncing::Now).await;
            let failed = |error| LogError::io("write", &fresh.path(FileKind::Sidecar), &error);
            fresh.note_checksums_saved(saved.map_err(failed)?);
        }
        // Rename the log file last, because the side files are ignored without it.
        for kind in SWAPPED.into_iter().rev() {
            let from = kind.path_at(&place, fresh.base, Stage::Cleaned);
            rename_if_there(cx, &from, &kind.path(&place, fresh.base)).await?;
        }
        cx.rt.sync_dir(&place).await.map_err(|error| LogError::io("sync", &place, &error))
    }

    fn count(&self) {
        let done: u64 = self.done.values().map(|(_, fresh)| fresh.size()).sum();
        let open = self.open.as_ref().map_or(0, |open| open.sink.segment.size());
        self.to.bytes.set(done + open);
    }
}

async fn copy_txns(log: &Log, original: &Rc<Segment>, sink: &Sink<'_>) -> Result<(), LogError> {
    let is_closed = log.segments.next_base(original).is_some();
    if !original.has_confirmed_txns(&log.site.cx, is_closed).await? {
        sink.segment.health.note_unconfirmed_txns();
    }
    let txns = original.txns(&log.site.cx).await?;
    let txns = txns.borrow().entries().to_vec();
    sink.segment.note_aborted(&txns);
    Ok(())
}

async fn rename_if_there(cx: &crate::cx::EngineCx, from: &Path, to: &Path) -> Result<(), LogError> {
    match cx.rt.rename(from, to).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(LogError::io("rename", from, &error))
        }
        _ => Ok(()),
    }
}

/// Maximum size of a producer snapshot, enough for any number of producers.
const SNAPSHOT_MAX: usize = 1 << 30;
