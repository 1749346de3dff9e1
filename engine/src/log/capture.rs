//! Captures a log's state for a checkpoint, and verifies that state at the next start.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

use super::appender::Appender;
use super::blocks::Pages;
use super::checkpoint::{Entry, LastBatch};
use super::dir::{CheckpointOffsets, LogDir, TopicPartition};
use super::epochs::EpochCache;
use super::indexes::Syncing;
use super::segment::Segment;
use super::segment::indexes::IndexTails;
use super::{FileKind, Log, State};
use crate::batch::header::BatchHeader;
use crate::batch::legacy::stored_header;
use crate::buf::BLOCK;
use crate::cx::{EngineCx, LogMetrics};
use crate::error::LogError;
use crate::waiters::FifoGuard;

/// Counts the changes of a log that a checkpoint would record.
pub(super) struct Changes {
    count: Cell<u64>,
    /// The count at the last capture.
    captured: Cell<u64>,
}

impl Default for Changes {
    /// A log that was just opened counts as changed.
    fn default() -> Self {
        Self { count: Cell::new(1), captured: Cell::new(0) }
    }
}

impl Changes {
    pub(super) fn count(&self) -> u64 {
        self.count.get()
    }

    pub(super) fn note(&self) {
        self.count.set(self.count.get() + 1);
    }

    pub(super) fn any_uncaptured(&self) -> bool {
        self.count.get() != self.captured.get()
    }

    /// Whether a capture has covered the first `count` changes.
    pub(super) fn has_captured(&self, count: u64) -> bool {
        self.captured.get() >= count
    }

    /// The state for another core, whose checkpoint has yet to capture the log.
    pub(super) fn begin_core_move(&self) -> Self {
        Self { count: self.count.clone(), captured: Cell::new(0) }
    }
}

/// The part of `odradek_log_active_index_bytes` that belongs to one log.
pub(super) struct IndexMemory {
    metrics: Rc<LogMetrics>,
    bytes: Cell<i64>,
}

impl IndexMemory {
    pub(super) fn of(cx: &EngineCx, active: &Segment) -> Self {
        let memory = Self { metrics: Rc::clone(&cx.metrics), bytes: Cell::new(0) };
        memory.set(active.memory_bytes());
        memory
    }

    fn set(&self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.metrics.active_index_bytes.add(bytes - self.bytes.replace(bytes));
    }
}

impl Drop for IndexMemory {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A log's state at one moment, with the side files that must be durable before a checkpoint has it.
struct Capture<'a> {
    log: &'a Log,
    changes: u64,
    truncations: u64,
    entry: Entry,
    segment: Rc<Segment>,
    appender: Rc<Appender>,
    tails: IndexTails,
    txns: Option<Vec<u8>>,
    pages: Option<Pages>,
    /// The number of block checksums that are written, but not synced yet.
    unsynced_checksums: Option<usize>,
}

/// Captures the current state of `logs`, waits until it is synced, and passes each log to `note`. A log has no
/// entry if nothing changed since its last capture, or if it fails or waits for a shortage meanwhile.
///
/// With `shares_sync`, their side files are synced together. That can take long, so no log stays locked for it.
pub(super) async fn capture_together(
    dir: &LogDir,
    logs: &[Rc<Log>],
    shares_sync: bool,
    note: &dyn Fn(&Log, Option<Entry>),
) {
    let mut written = Vec::new();
    for group in logs.chunks(AT_ONCE) {
        let writes = group.iter().map(async |log| {
            let mut paths = Vec::new();
            let syncing = if shares_sync { Syncing::Later(&mut paths) } else { Syncing::Now };
            match log.write_capture(dir, syncing).await {
                Some(capture) if !paths.is_empty() => return Some((capture, paths)),
                capture => note(log, capture.and_then(|it| it.finish(dir))),
            }
            None
        });
        written.extend(lean::join_all(writes).await.into_iter().flatten());
    }
    let paths = written.iter_mut().flat_map(|(_, paths)| std::mem::take(paths)).collect();
    let synced = dir.rt().sync_written(dir.path(), paths).await;
    if let Err(error) = &synced {
        tracing::warn!(path = %dir.path().display(), %error, "failed to sync index files, will retry at the next checkpoint");
    }
    for (capture, _) in written {
        // The task that holds the lock may be truncating the log.
        let is_valid = synced.is_ok() && capture.log.side_files_lock.try_lock().is_some();
        note(capture.log, is_valid.then(|| capture.finish(dir)).flatten());
        dir.rt().yield_now().await;
    }
}

impl Capture<'_> {
    /// Syncs the records, and then writes the side files. Returns whether that has worked.
    async fn write(&mut self, mut syncing: Syncing<'_>) -> bool {
        let (log, segment) = (self.log, &self.segment);
        if self.appender.sync_through(self.entry.position).await.is_err()
            || log.retry_side_files().await.is_err()
        {
            if self.txns.is_some() {
                segment.set_txns_changed();
            }
            return false;
        }
        if let Some(txns) = &self.txns
            && log.save_txns(segment, txns).await.is_err()
        {
            return false;
        }
        if let Err(error) = log.write_tails(segment, &self.tails, &mut syncing).await {
            tracing::warn!(log = &*log.site.name, %error, "failed to write an index file, will retry at the next checkpoint");
            return false;
        }
        if let Some(pages) = self.pages.take() {
            self.unsynced_checksums = log.write_blocks(segment, pages, syncing).await;
        }
        true
    }

    /// Called once the side files are durable. `None` if the log has gone on in a way that outdates the entry.
    fn finish(self, dir: &LogDir) -> Option<Entry> {
        let log = self.log;
        if !log.is_open_in(dir)
            || log.changes.has_captured(self.changes)
            || log.truncations.get() != self.truncations
            || !Rc::ptr_eq(&log.active(), &self.segment)
        {
            return None;
        }
        self.segment.note_indexes_saved(&self.tails);
        self.segment.release_index_pages();
        self.unsynced_checksums.into_iter().for_each(|it| self.segment.note_checksums_saved(it));
        log.index_memory.set(self.segment.memory_bytes());
        log.changes.captured.set(self.changes);
        Some(self.entry)
    }
}

impl Log {
    /// Captures the log, and writes its side files. `None` if there is nothing to capture, or that fails.
    async fn write_capture(&self, dir: &LogDir, syncing: Syncing<'_>) -> Option<Capture<'_>> {
        // A log may have a hundred thousand producers.
        dir.rt().yield_now().await;
        // New topics wait for a checkpoint, and later changes of the metadata wait for them.
        let locks = pin!(self.lock_appends_and_side_files());
        let (appends, _files) = self.unless_stalled(locks).await.ok()?;
        let mut capture = self.begin_capture(dir)?;
        drop(appends);
        capture.write(syncing).await.then_some(capture)
    }

    /// Whether the log is open, and has not moved to another log directory.
    fn is_open_in(&self, dir: &LogDir) -> bool {
        self.check_open().is_ok() && std::ptr::eq(&*self.site.dir(), dir)
    }

    fn begin_capture(&self, dir: &LogDir) -> Option<Capture<'_>> {
        if !self.is_open_in(dir) || !self.changes.any_uncaptured() {
            return None;
        }
        let segment = self.active();
        Some(Capture {
            log: self,
            truncations: self.truncations.get(),
            changes: self.changes.count(),
            entry: self.entry_now(),
            appender: self.appender(),
            tails: segment.index_tails(false),
            txns: segment.txns_to_save(),
            pages: segment.pages_to_save(),
            unsynced_checksums: None,
            segment,
        })
    }

    /// Takes the append lock and `side_files_lock`. It tries not to block appends while it waits for the
    /// second lock, which is held for a long time after a roll.
    async fn lock_appends_and_side_files(&self) -> (FifoGuard<'_>, FifoGuard<'_>) {
        for _ in 0..NONBLOCKING_ATTEMPTS {
            drop(self.side_files_lock.lock().await);
            let appends = self.append_lock.lock().await;
            if let Some(files) = self.side_files_lock.try_lock() {
                return (appends, files);
            }
        }
        // Every attempt lost against another roll, so now block appends while waiting for the second lock.
        let appends = self.append_lock.lock().await;
        (appends, self.side_files_lock.lock().await)
    }

    /// The checkpoint entry for the current state. It is valid only once everything is written and
    /// synced.
    pub(super) fn entry_now(&self) -> Entry {
        let (index_entries, time_index_entries) = self.active().index_counts();
        let segment = self.active();
        let state = self.state.borrow();
        let newest = segment.newest();
        Entry {
            topic_id: self.site.topic_id.0.0,
            partition: self.site.partition,
            log_start: state.log_start.max(state.intended_start),
            high_watermark: self.high_watermark.get(),
            segment: segment.base,
            position: segment.size(),
            offset: state.log_end,
            last_batch: segment.last_batch(),
            newest_ms: newest.timestamp_ms,
            newest_offset: newest.offset,
            first_ms: segment.first_timestamp_ms(),
            index_entries: u32::try_from(index_entries).unwrap_or(0),
            time_index_entries: u32::try_from(time_index_entries).unwrap_or(0),
            txn_entries: u32::try_from(segment.txn_count()).unwrap_or(0),
            epochs: state.epochs.entries().to_vec(),
            producers: state.producers.image(),
        }
    }

    /// A checkpoint entry that records only the log's existence and its log start offset.
    pub(crate) fn bare_entry(&self) -> Entry {
        let high_watermark = self.high_watermark.get();
        Entry { high_watermark, ..Entry::bare(self.key(), self.noted_log_start()) }
    }

    /// The log's offsets for Kafka's checkpoint files.
    pub(crate) fn positions(&self) -> CheckpointOffsets {
        let state = self.state.borrow();
        CheckpointOffsets {
            recovery_point: self.recovery_point(&state),
            high_watermark: self.high_watermark.get(),
            log_start: state.log_start,
            cleaned_through: self.compaction.cleaned_through(),
        }
    }

    /// The log's topic and partition as named in Kafka's checkpoint files.
    pub(crate) fn topic_partition(&self) -> TopicPartition {
        (self.site.topic.clone(), self.site.partition)
    }

    /// The recovery point for Kafka's checkpoint file. Kafka cannot read the journal, and assumes that the
    /// side files (indexes, snapshots) of segments below this offset are complete.
    fn recovery_point(&self, state: &State) -> i64 {
        let before = self.segments.before(&state.active);
        let unsaved = before.filter(|segment| segment.is_unsaved()).map(|segment| segment.base);
        let in_file = state.appender.progress().in_file;
        let unsaved = unsaved.into_iter().chain(self.side_files.retry_from());
        unsaved.fold(in_file, i64::min)
    }
}

/// Whether a checkpoint entry still matches the segment file: the batch that ends at the entry's position
/// must be the one that the entry recorded.
pub(super) async fn fits(
    entry: &Entry,
    segment: &Segment,
    cx: &EngineCx,
) -> Result<bool, LogError> {
    let Some(last) = entry.last_batch else { return Ok(entry.position == 0) };
    if entry.position > segment.size() || last.position >= entry.position {
        return Ok(false);
    }
    let (path, file) = (segment.path(FileKind::Log), segment.file(cx).await?);
    let start = last.position - last.position % BLOCK as u64;
    let read = file.read_at(start, 2 * BLOCK).await;
    let read = read.map_err(|error| LogError::io("read", &path, &error))?;
    let at = usize::try_from(last.position - start).expect("inside a block");
    let Some(head) = read.get(at..) else { return Ok(false) };
    let epoch = EpochCache::from_entries(entry.epochs.iter().copied()).at(last.base_offset);
    Ok(stored_header(head).is_ok_and(|header| {
        // Also compare the leader epoch, which no checksum covers: after this log was truncated, a
        // producer may have sent the same batch to the next leader.
        let found = header.leader_epoch.0;
        (found < 0 || epoch.is_none_or(|epoch| epoch == found))
            && header.crc == last.crc
            && header.base_offset.0 == last.base_offset
            && header.next_offset().0 == entry.offset
            && last.position + header.size() as u64 == entry.position
    }))
}

impl LastBatch {
    pub(super) fn of(header: &BatchHeader, position: u64) -> Self {
        Self { position, base_offset: header.base_offset.0, crc: header.crc }
    }
}

/// How many times a checkpoint tries to take both locks without making appends wait.
const NONBLOCKING_ATTEMPTS: usize = 8;
/// The logs whose side files are written side by side.
const AT_ONCE: usize = 16;
