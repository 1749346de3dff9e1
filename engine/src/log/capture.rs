//! Captures a log's state for a checkpoint, and verifies that state at the next start.

use std::cell::Cell;
use std::io;
use std::pin::pin;
use std::rc::Rc;

use super::checkpoint::{Entry, LastBatch};
use super::dir::{CheckpointOffsets, TopicPartition};
use super::epochs::EpochCache;
use super::segment::Segment;
use super::{FileKind, Log, State};
use crate::batch::header::BatchHeader;
use crate::batch::legacy::stored_header;
use crate::buf::BLOCK;
use crate::cx::EngineCx;
use crate::error::LogError;
use crate::formats::index::{OffsetIndex, TimeIndex};
use crate::rt::OpenMode;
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
    pub(super) fn hand_over(&self) -> Self {
        Self { count: self.count.clone(), captured: Cell::new(0) }
    }
}

impl Log {
    /// Captures the log's current state and waits until it is synced. Returns `None` if nothing
    /// changed since the last capture, or if the log fails or waits for a shortage meanwhile.
    pub(crate) async fn capture(self: &Rc<Self>) -> Option<Entry> {
        // New topics wait for a checkpoint, and later changes of the metadata wait for them.
        let locks = pin!(self.lock_appends_and_side_files());
        let (appends, files) = self.unless_stalled(locks).await.ok()?;
        if self.check_open().is_err() || !self.changes.any_uncaptured() {
            return None;
        }
        let captured = self.changes.count();
        let entry = self.entry_now();
        let (segment, appender) = (self.active(), self.appender());
        let tails = segment.index_tails();
        let txns = segment.txns_to_save();
        let pages = segment.pages_to_save();
        drop(appends);
        if appender.sync_through(entry.position).await.is_err()
            || self.retry_side_files().await.is_err()
        {
            if txns.is_some() {
                segment.set_txns_changed();
            }
            return None;
        }
        if let Some(txns) = txns {
            self.save_txns(&segment, &txns).await.ok()?;
        }
        if let Err(error) = self.write_tails(&segment, tails).await {
            tracing::warn!(log = &*self.site.name, %error, "failed to write an index file, will retry at the next checkpoint");
            return None;
        }
        if let Some(pages) = pages {
            self.save_blocks(&segment, pages).await;
        }
        drop(files);
        self.changes.captured.set(captured);
        Some(entry)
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
        let (index_entries, time_index_entries) =
            self.active().with_indexes(|i| (i.offsets.len(), i.times.len())).unwrap_or_default();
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
        let log_start = self.noted_log_start();
        Entry {
            topic_id: self.site.topic_id.0.0,
            partition: self.site.partition,
            log_start,
            high_watermark: self.high_watermark.get(),
            segment: Entry::NO_SEGMENT,
            position: 0,
            offset: log_start,
            last_batch: None,
            newest_ms: -1,
            newest_offset: -1,
            first_ms: None,
            index_entries: 0,
            time_index_entries: 0,
            txn_entries: 0,
            epochs: Vec::new(),
            producers: Vec::new(),
        }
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

    async fn write_tails(&self, segment: &Rc<Segment>, tails: IndexTails) -> io::Result<()> {
        let rt = &self.site.cx.rt;
        for (kind, tail) in [(FileKind::Index, &tails.offsets), (FileKind::TimeIndex, &tails.times)]
        {
            if tail.bytes.is_empty() {
                continue;
            }
            let file = rt.open(&segment.path(kind), OpenMode::Create).await?;
            let mut buf = rt.alloc(tail.bytes.len().next_multiple_of(BLOCK));
            buf.fill(0);
            buf[..tail.bytes.len()].copy_from_slice(&tail.bytes);
            let len = buf.len();
            file.write_at(Rc::new(buf), len, tail.from).await?;
            // Kafka would read zeros after the last entry as out-of-order entries.
            file.truncate(tail.from + tail.bytes.len() as u64).await?;
            file.sync().await?;
            if tail.from == 0 {
                rt.sync_dir(&self.site.path()).await?;
            }
        }
        segment.set_saved(tails.entries);
        Ok(())
    }
}

/// The parts of both index files that are not on disk yet, each starting at a block boundary.
pub(super) struct IndexTails {
    offsets: TailBytes,
    times: TailBytes,
    /// The number of entries in each file once these bytes are written.
    entries: (usize, usize),
}

struct TailBytes {
    from: u64,
    bytes: Vec<u8>,
}

impl Segment {
    pub(super) fn index_tails(&self) -> IndexTails {
        let saved = self.saved();
        let tails = self.with_indexes(|indexes| {
            let entries = (indexes.offsets.len(), indexes.times.len());
            let offsets =
                tail(saved.0, entries.0, OffsetIndex::ENTRY, || indexes.offsets.encode(0));
            let times = tail(saved.1, entries.1, TimeIndex::ENTRY, || indexes.times.encode(0));
            IndexTails { offsets, times, entries }
        });
        let none = || TailBytes { from: 0, bytes: Vec::new() };
        tails.unwrap_or_else(|| IndexTails { offsets: none(), times: none(), entries: saved })
    }
}

/// The encoded index, starting at the block that contains entry `saved`.
fn tail(saved: usize, entries: usize, entry: usize, all: impl FnOnce() -> Vec<u8>) -> TailBytes {
    if saved >= entries {
        return TailBytes { from: 0, bytes: Vec::new() };
    }
    let from = saved * entry / BLOCK * BLOCK;
    TailBytes { from: from as u64, bytes: all().split_off(from) }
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
