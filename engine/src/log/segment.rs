//! One segment: its files and its in-memory state.

pub(super) mod core_move;
pub(super) mod indexes;

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use self::core_move::SegmentCoreMove;
use self::indexes::IndexState;
use super::aborted::OpenAtEnd;
use super::checkpoint::LastBatch;
use super::names::FileKind;
use super::repair::health::{Health, TxnProof};
use super::repair::raw::read_what_is_readable;
use crate::batch::header::BatchHeader;
use crate::buf::{BLOCK, Chunk};
use crate::cache::{SegmentUid, WINDOW};
use crate::cx::EngineCx;
use crate::error::{LogError, is_bad_sector, is_short};
use crate::formats::paged_index::PagedIndexes;
use crate::formats::sidecar::Sidecar;
use crate::ids::Offset;
use crate::producer::txn_index::{AbortedTxn, TxnIndex};
use crate::rt::{File, Instant, OpenMode};
use crate::waiters::Waiters;

/// The current path of a log's directory, shared because a delete or move renames it while it is in
/// use.
pub(crate) struct CurrentPath {
    path: RefCell<PathBuf>,
    /// Whether the directory is being renamed, so that a file that is not found may be at the new
    /// path.
    moving: Cell<bool>,
    moved: Waiters,
}

impl CurrentPath {
    pub(crate) fn new(path: PathBuf) -> Rc<Self> {
        Rc::new(Self {
            path: RefCell::new(path),
            moving: Cell::new(false),
            moved: Waiters::default(),
        })
    }

    pub(crate) fn get(&self) -> PathBuf {
        self.path.borrow().clone()
    }

    pub(crate) fn moved_to(&self, path: PathBuf) {
        *self.path.borrow_mut() = path;
    }

    pub(crate) fn set_moving(&self, moving: bool) {
        self.moving.set(moving);
        self.moved.wake_all();
    }
}

/// The part of a log from offset `base` on that is stored in one file. Fields are ordered by use
/// for cache locality, as in [`Log`](super::Log).
#[repr(C)]
pub(crate) struct Segment {
    pub(crate) base: i64,
    summary: Summary,
    /// Bytes of the segment that have been written to the device.
    on_disk: Cell<u64>,
    /// A random value that spreads out the rolls of segments that were created together.
    jitter: u64,
    /// The block checksums, or `None` until their file has been read.
    pub(super) sidecar: RefCell<Option<Sidecar>>,
    indexes: IndexState,
    pub(crate) uid: SegmentUid,
    pub(super) health: Health,
    log: Arc<str>,
    place: Rc<CurrentPath>,
    file: RefCell<Option<File>>,
    /// For a closed segment: where the transactions begin that are open at its end.
    pub(super) open_at_end: Cell<Option<OpenAtEnd>>,
    txns: RefCell<Option<Rc<RefCell<TxnIndex>>>>,
    txns_changed: Cell<bool>,
    /// The log directory's generation. Block checksums from another generation are ignored, because another
    /// program may have changed the segment since.
    pub(super) generation: u64,
    /// Where recent reads of older data ended, used to detect sequential readers.
    read_ends: Cell<[u64; READERS]>,
    residence: Residence,
    /// The segment's key in the core's LRU list of closed segments ([`SegmentLru`](super::segment_lru::SegmentLru)).
    pub(super) lru_key: Cell<u64>,
    me: Weak<Self>,
}

/// What the batches of a segment add up to.
#[derive(Clone)]
struct Summary {
    /// The total size of the complete batches in the segment.
    size: Cell<u64>,
    bytes_since_index: Cell<u64>,
    newest: Cell<TimestampOffset>,
    /// The timestamp of the first batch, from which `segment.ms` is measured.
    first_timestamp_ms: Cell<Option<i64>>,
    last_batch: Cell<Option<LastBatch>>,
    created_ms: Cell<i64>,
}

/// What decides whether a segment's open file, indexes and checksums stay in memory.
struct Residence {
    /// When the file, indexes and checksums were last used.
    used: Cell<Instant>,
    /// Which of these parts (the open file, the indexes and the checksums) must stay regardless of memory limits.
    hold: Cell<Hold>,
    /// Whether the segment is closed but its indexes and checksums are still being written. They must stay in
    /// memory until then.
    unsaved: Cell<bool>,
}

/// Which state a segment must keep in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hold {
    /// Nothing: the segment is closed, and all its state can be reloaded.
    Nothing,
    /// The indexes and checksums stay in memory, because the segment is appended to. Its file may be closed
    /// and reopened.
    Knowledge,
    /// The file stays open too, because it may be renamed, for example by compaction or retention.
    All,
}

/// The largest timestamp in a segment, and the last offset of the batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimestampOffset {
    pub(crate) timestamp_ms: i64,
    pub(crate) offset: i64,
}

impl TimestampOffset {
    pub(crate) const NONE: Self = Self { timestamp_ms: -1, offset: -1 };
}

impl Segment {
    /// A segment on the core of `cx`, in the directory `place`.
    pub(super) fn new(
        cx: &EngineCx,
        log: &Arc<str>,
        place: &Rc<CurrentPath>,
        generation: u64,
        known: SegmentCoreMove,
    ) -> Rc<Self> {
        let SegmentCoreMove { base, summary, sidecar, indexes, txns, txns_changed, verified } =
            known;
        let health = Health::new(&cx.alarm, verified);
        if summary.size.get() == 0 {
            health.set_txn_proof(TxnProof::Present);
        }
        Rc::new_cyclic(|me| Self {
            base,
            uid: cx.segment_uid(),
            health,
            log: Arc::clone(log),
            place: Rc::clone(place),
            file: RefCell::new(None),
            on_disk: summary.size.clone(),
            summary,
            jitter: cx.rt.random_u64(),
            indexes,
            open_at_end: Cell::new(None),
            txns: RefCell::new(txns.map(|txns| Rc::new(RefCell::new(txns)))),
            txns_changed: Cell::new(txns_changed),
            generation,
            sidecar: RefCell::new(sidecar),
            read_ends: Cell::new([u64::MAX; READERS]),
            residence: Residence {
                used: Cell::new(cx.rt.now()),
                hold: Cell::new(Hold::All),
                unsaved: Cell::new(false),
            },
            lru_key: Cell::new(0),
            me: Weak::clone(me),
        })
    }

    pub(crate) fn path(&self, kind: FileKind) -> PathBuf {
        kind.path(&self.place.get(), self.base)
    }

    pub(crate) fn size(&self) -> u64 {
        self.summary.size.get()
    }

    pub(crate) fn set_size(&self, bytes: u64) {
        self.summary.size.set(bytes);
        self.on_disk.set(self.on_disk.get().min(bytes));
    }

    /// Records that the first `bytes` have been written to the device.
    pub(crate) fn set_on_disk(&self, bytes: u64) {
        self.on_disk.set(bytes);
    }

    pub(crate) fn newest(&self) -> TimestampOffset {
        self.summary.newest.get()
    }

    pub(crate) fn set_newest(&self, newest: TimestampOffset) {
        self.summary.newest.set(newest);
    }

    pub(crate) fn first_timestamp_ms(&self) -> Option<i64> {
        self.summary.first_timestamp_ms.get()
    }

    pub(crate) fn set_first_timestamp_ms(&self, at: Option<i64>) {
        self.summary.first_timestamp_ms.set(at);
    }

    /// The batch that ends at the segment's end, if known.
    pub(crate) fn last_batch(&self) -> Option<LastBatch> {
        self.summary.last_batch.get()
    }

    pub(crate) fn set_last_batch(&self, last: Option<LastBatch>) {
        self.summary.last_batch.set(last);
    }

    pub(crate) fn created_ms(&self) -> i64 {
        self.summary.created_ms.get()
    }

    pub(crate) fn set_created_ms(&self, at: i64) {
        self.summary.created_ms.set(at);
    }

    /// The jitter for this segment's roll: a fixed random fraction of `segment.jitter.ms`.
    pub(crate) fn jitter_ms(&self, jitter_ms_max: i64) -> i64 {
        let range = u64::try_from(jitter_ms_max).unwrap_or(0);
        i64::try_from(self.jitter.checked_rem(range).unwrap_or(0)).unwrap_or(0)
    }

    /// The offset relative to the segment's base, as the indexes store it.
    pub(crate) fn relative(&self, offset: i64) -> Option<u32> {
        u32::try_from(offset - self.base).ok().filter(|&relative| relative <= i32::MAX as u32)
    }

    /// The open file, opening it if need be.
    pub(crate) async fn file(&self, cx: &EngineCx) -> Result<File, LogError> {
        let file = self.try_file(cx).await;
        file.map_err(|error| LogError::io("open", &self.path(FileKind::Log), &error))
    }

    /// Like `file`, but returns the raw I/O error.
    pub(super) async fn try_file(&self, cx: &EngineCx) -> io::Result<File> {
        let open = self.open_file();
        if let Some(file) = open {
            cx.segment_lru.touch(self);
            return Ok(file);
        }
        let mut wait = None;
        let file = loop {
            let path = self.path(FileKind::Log);
            match cx.rt.try_open(&path, OpenMode::ReadWrite).await {
                Ok(file) => break file,
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound
                        && self.has_moved(FileKind::Log, &path).await => {}
                Err(error) if is_short(&error) => {
                    cx.open_files.make_room();
                    let wait = wait.get_or_insert_with(|| Box::new(cx.rt.wait_in(&path)));
                    if !wait.pause(&error).await {
                        return Err(error);
                    }
                }
                Err(error) => return Err(error),
            }
        };
        *self.file.borrow_mut() = Some(file.clone());
        self.note_open(cx);
        Ok(file)
    }

    /// The file, if it is open.
    pub(crate) fn open_file(&self) -> Option<File> {
        self.file.borrow().clone()
    }

    fn note_open(&self, cx: &EngineCx) {
        match self.residence.hold.get() {
            Hold::Knowledge => cx.open_files.note(self),
            Hold::Nothing | Hold::All => cx.segment_lru.touch(self),
        }
    }

    /// Keeps the indexes and checksums in memory, as an active segment needs. The core may still close the file.
    pub(super) fn hold_knowledge(&self, cx: &EngineCx) {
        self.residence.hold.set(Hold::Knowledge);
        cx.segment_lru.remove(self);
        if self.file.borrow().is_some() {
            self.note_open(cx);
        }
    }

    /// Closes the file, unless it must stay open because it may be renamed. The next use reopens it.
    pub(super) fn close_file_unless_pinned(&self) {
        if self.residence.hold.get() != Hold::All {
            self.close_file();
        }
    }

    /// Whether a file that was not found at `path` has moved because its directory was renamed.
    /// Waits for a rename in progress.
    pub(super) async fn has_moved(&self, kind: FileKind, path: &Path) -> bool {
        self.place.moved.until_true(|| !self.place.moving.get()).await;
        self.path(kind) != path
    }

    /// Keeps the open file, indexes and checksums in memory from now on, because the segment's files are
    /// about to be rewritten, renamed or removed.
    pub(crate) fn pin(&self, cx: &EngineCx) {
        self.residence.hold.set(Hold::All);
        cx.segment_lru.remove(self);
    }

    /// Marks the segment as closed, so that its memory can be released when it is unused.
    pub(crate) fn unpin(&self, cx: &EngineCx) {
        self.residence.hold.set(Hold::Nothing);
        if self.file.borrow().is_some() || self.memory_bytes() > 0 {
            cx.segment_lru.touch(self);
        }
    }

    pub(super) fn is_pinned(&self) -> bool {
        self.residence.hold.get() != Hold::Nothing || self.residence.unsaved.get()
    }

    /// Records whether this closed segment's indexes and checksums still have to be written.
    pub(super) fn set_unsaved(&self, cx: &EngineCx, unsaved: bool) {
        self.residence.unsaved.set(unsaved);
        if !self.is_pinned() {
            self.unpin(cx);
        }
    }

    pub(crate) fn is_unsaved(&self) -> bool {
        self.residence.unsaved.get()
    }

    pub(super) fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }

    /// The memory used by state that can be reloaded from disk.
    pub(super) fn memory_bytes(&self) -> usize {
        let indexes = self.with_indexes(PagedIndexes::memory_bytes);
        let checksums = self.sidecar.borrow().as_ref().map_or(0, |sidecar| sidecar.count() * 4);
        let txns = self.txn_count() * size_of::<AbortedTxn>();
        indexes.unwrap_or(0) + checksums + txns
    }

    pub(crate) fn set_file(&self, file: File) {
        *self.file.borrow_mut() = Some(file);
    }

    /// Closes the file. A later read reopens it.
    pub(crate) fn close_file(&self) {
        let file = self.file.borrow_mut().take();
        drop(file);
    }

    /// Updates the size, timestamps and indexes for a batch at `position`, after an append or
    /// during recovery.
    pub(crate) fn note_batch(&self, header: &BatchHeader, position: u64, interval: u64) {
        let last = header.last_offset().0;
        if header.max_timestamp > self.summary.newest.get().timestamp_ms {
            self.summary
                .newest
                .set(TimestampOffset { timestamp_ms: header.max_timestamp, offset: last });
        }
        if self.summary.first_timestamp_ms.get().is_none() {
            self.summary.first_timestamp_ms.set(Some(header.max_timestamp));
        }
        if self.summary.bytes_since_index.get() > interval {
            self.add_index_entry(last, position);
            self.summary.bytes_since_index.set(0);
        }
        self.summary.last_batch.set(Some(LastBatch::of(header, position)));
        let size = header.size() as u64;
        self.summary.bytes_since_index.set(self.summary.bytes_since_index.get() + size);
        self.summary.size.set(position + size);
    }

    /// Gives the next batch an index entry. After a hole, that entry proves where the batches continue.
    pub(super) fn index_next_batch(&self) {
        self.summary.bytes_since_index.set(u64::MAX / 2);
    }

    /// Creates an empty aborted transaction index in memory, for a segment that has no aborted transactions.
    pub(crate) fn start_txns(&self) {
        self.set_txns(TxnIndex::default());
    }

    /// Records transactions whose abort markers were appended to this segment.
    pub(crate) fn note_aborted(&self, aborted: &[AbortedTxn]) {
        if aborted.is_empty() {
            return;
        }
        let txns = Rc::clone(self.txns.borrow_mut().get_or_insert_default());
        for txn in aborted {
            txns.borrow_mut().push(*txn);
        }
        self.txns_changed.set(true);
    }

    /// The number of aborted transactions that end in this segment, counting only those loaded into memory.
    pub(crate) fn txn_count(&self) -> usize {
        self.txns.borrow().as_ref().map_or(0, |txns| txns.borrow().entries().len())
    }

    /// Whether the aborted transactions are in memory.
    pub(crate) fn has_txns(&self) -> bool {
        self.txns.borrow().is_some()
    }

    /// The encoded aborted transaction index, if its file is out of date.
    pub(crate) fn txns_to_save(&self) -> Option<Vec<u8>> {
        let txns = self.txns.borrow().clone()?;
        self.txns_changed.replace(false).then(|| txns.borrow().encode())
    }

    /// Forgets aborted transactions that end at `end` or later.
    pub(crate) fn truncate_txns(&self, end: i64) {
        if let Some(txns) = &*self.txns.borrow() {
            txns.borrow_mut().truncate(Offset(end));
            self.txns_changed.set(true);
        }
    }

    /// The aborted transactions that end in this segment, if their file has been read.
    pub(crate) fn txns_now(&self) -> Option<Rc<RefCell<TxnIndex>>> {
        self.txns.borrow().clone()
    }

    /// The aborted transactions that end in this segment, reading their file if need be.
    pub(crate) async fn txns(&self, cx: &EngineCx) -> Result<Rc<RefCell<TxnIndex>>, LogError> {
        let txns = self.load_txns(cx).await?;
        self.check_txns().map(|()| txns)
    }

    /// Fails if an examination has found the aborted transactions wrong.
    pub(super) fn check_txns(&self) -> Result<(), LogError> {
        match self.health.withholds_txns() {
            true => Err(self.corrupt(0, "its .txnindex file is wrong, and is being rebuilt")),
            false => Ok(()),
        }
    }

    /// Like [`Segment::txns`], even if they are withheld. A truncation only shortens them, so it need not wait.
    pub(super) async fn load_txns(&self, cx: &EngineCx) -> Result<Rc<RefCell<TxnIndex>>, LogError> {
        if let Some(txns) = self.txns_now() {
            return Ok(txns);
        }
        let read = Box::pin(self.read_checked_txns(cx)).await?;
        match (self.txns_now(), read) {
            (Some(txns), _) => Ok(txns),
            (None, Some(txns)) => Ok(self.set_txns(txns)),
            (None, None) => {
                self.health.suspect_txns();
                Err(self
                    .corrupt(0, "its .txnindex file is damaged or missing, and is being rebuilt"))
            }
        }
    }

    /// Installs aborted transactions that are known to be right.
    pub(super) fn set_txns(&self, txns: TxnIndex) -> Rc<RefCell<TxnIndex>> {
        self.health.trust_txns();
        Rc::clone(self.txns.borrow_mut().insert(Rc::new(RefCell::new(txns))))
    }

    /// Records a read of `from..to`. Returns true if it continues a recent read or starts at the
    /// segment's beginning.
    pub(crate) fn goes_on(&self, from: u64, to: u64) -> bool {
        let mut ends = self.read_ends.get();
        let slot = ends.iter().position(|&end| end == from);
        ends[..=slot.unwrap_or(READERS - 1)].rotate_right(1);
        ends[0] = to;
        self.read_ends.set(ends);
        slot.is_some() || from == 0
    }

    /// Releases a closed segment's open file, indexes and checksums if it has been unused for `time`.
    pub(crate) fn rest_unless_used(&self, cx: &EngineCx, time: Duration) {
        if !self.is_pinned() && cx.rt.now() - self.residence.used.get() >= time {
            cx.segment_lru.remove(self);
            self.rest();
        }
    }

    /// Releases the state that can be reloaded: the open file, the indexes and the checksums.
    pub(super) fn rest(&self) {
        self.close_file();
        self.rest_indexes();
        *self.sidecar.borrow_mut() = None;
        // A task that is saving the aborted transactions holds a reference, and needs them again if it fails.
        // An empty list stays, because it takes no memory, and a search may pass through those of all segments.
        if !self.txns_changed.get() && self.txn_count() > 0 {
            self.txns.borrow_mut().take_if(|txns| Rc::strong_count(txns) == 1);
        }
    }

    /// The aborted transactions, if their file is out of date.
    pub(super) fn unsaved_txns(&self) -> Option<Vec<AbortedTxn>> {
        let txns = self.txns_now().filter(|_| self.txns_changed.get())?;
        Some(txns.borrow().entries().to_vec())
    }

    /// Marks the aborted transaction index file as out of date.
    pub(super) fn set_txns_changed(&self) {
        self.txns_changed.set(true);
    }

    /// Reads one cache window (a fixed-size range of the file) from position `start`, but not beyond the
    /// bytes written so far.
    pub(crate) async fn read_window(
        self: Rc<Self>,
        cx: Rc<EngineCx>,
        start: u64,
    ) -> Result<Rc<Chunk>, LogError> {
        self.residence.used.set(cx.rt.now());
        cx.metrics.cold_reads.inc();
        let valid = self.on_disk.get().min(start + WINDOW);
        if valid <= start {
            return Err(LogError::Retry);
        }
        let valid_len = usize::try_from(valid - start).expect("a window");
        let read = async {
            let file = self.try_file(&cx).await?;
            match self.health.has_holes() {
                true => read_what_is_readable(&cx.rt, &file, start, valid_len).await,
                false => file.read_at(start, valid_len.next_multiple_of(BLOCK)).await,
            }
        };
        let mut read = read.await.map_err(|error| {
            if is_bad_sector(&error) || error.kind() == io::ErrorKind::NotFound {
                self.health.suspect();
            }
            LogError::io("read", &self.path(FileKind::Log), &error)
        })?;
        if read.len() < valid_len {
            return Err(self.damaged(start + read.len() as u64, "the file is shorter than its log"));
        }
        read.truncate(valid_len);
        self.load_sidecar(&cx).await?;
        if let Err(error) = self.check_blocks(start, &read) {
            cx.metrics.damage_found.inc();
            return Err(error);
        }
        Ok(cx.chunks.adopt(read, start))
    }

    pub(crate) fn corrupt(&self, position: u64, reason: &str) -> LogError {
        LogError::Corrupt {
            log: Arc::clone(&self.log),
            segment: self.base,
            position,
            reason: reason.into(),
        }
    }

    /// Every file that a segment may have, in the order in which they are removed: the log last,
    /// so that a crash in between leaves no orphans that a restart would trust.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        let kinds = [
            FileKind::Index,
            FileKind::TimeIndex,
            FileKind::TxnIndex,
            FileKind::Sidecar,
            FileKind::Log,
        ];
        kinds.into_iter().map(|kind| self.path(kind)).collect()
    }
}

/// Reads an index file, up to the maximum size that an index can have.
pub(crate) async fn read_index_file(
    cx: &EngineCx,
    path: &Path,
) -> Result<Option<Vec<u8>>, LogError> {
    match cx.rt.read_file(path, INDEX_FILE_MAX).await {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LogError::io("read", path, &error)),
    }
}

/// The number of sequential readers that are tracked per segment.
const READERS: usize = 4;
/// The maximum size of an index file. Kafka preallocates it to `segment.index.bytes`, which is an i32.
pub(super) const INDEX_FILE_MAX: usize = 1 << 31;
