//! One partition's log: segments on disk, an appender for the last segment, and the cache.
//!
//! Only the owner core uses a log. Offsets are plain numbers here; the partition above gives them
//! their meaning (which records a reader may see). Changes hold the append lock; readers never wait
//! for it.
//!
//! ```text
//!   segments   [0 ........)[4711 ........)[9002 ....            )   closed ones are whole and synced
//!                                          ^ active: Appender -> device
//!   log start ≤ synced ≤ written ≤ log end
//! ```
//!
//! | what happens | modules |
//! |---|---|
//! | records come in | `write`, `appender`, `flush`, `journal`, `epochs` |
//! | records are read | `reader`, `time`, `aborted`, `segments`, `segment`, `indexes`, `blocks` (checksums) |
//! | records go | `retention`, `start_file`, `truncate`, `restart`, `clean` (compaction) |
//! | they are copied to an object store | `tier` |
//! | they are copied from another cluster | `mirrored`, `gaps` |
//! | a log is opened | `open`, `recovery`, `scan`, `relearn`, `aside` |
//! | it is noted and closed | `capture`, `checkpoint`, `close`, `idle` |
//! | it moves to another core | `core_move` |
//! | its directory | `dir`, `dir_move`, `names`, `site`, `text` (formats of small files) |
//! | what all logs of one core share | `cx`, `segment_lru`, `open_files` |
//! | a bug is noticed | `invariants` |
//! | damage is found and repaired | `scrub`, `repair` |
//!
//! There are four locks, taken in this order: `segments.rewrite_lock` while compaction or a repair rewrites
//! segments, `segments.lock` while closed segments are removed or replaced, `append_lock` while the
//! log's end changes, and `side_files_lock` while side files (indexes, checksums, snapshots) are
//! written.

mod aborted;
mod appender;
mod aside;
mod blocks;
mod capture;
pub(crate) mod checkpoint;
mod clean;
mod close;
pub(crate) mod core_move;
pub mod cx;
pub mod dir;
pub(crate) mod dir_move;
mod drive;
mod epochs;
mod flush;
mod gaps;
mod idle;
mod index_sums;
mod indexes;
mod invariants;
pub mod journal;
mod mirrored;
mod names;
mod open;
pub(crate) mod open_files;
mod reader;
mod recovery;
mod relearn;
mod repair;
mod restart;
mod retention;
mod scan;
mod scrub;
mod segment;
pub(crate) mod segment_lru;
mod segments;
mod site;
mod start_file;
mod text;
mod tier;
mod time;
mod truncate;
mod write;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

pub(crate) use appender::FlushPolicy;
use capture::{Changes, IndexMemory};
use clean::Compaction;
pub use clean::{
    Cleaner, CleanerBudget, CleanerLimits, CompactionBounds, CompactionOutcome, CompactionReport,
    DirtyLog, SharedRate, Throttle,
};
use close::SideFiles;
use dir_move::CurrentDirMove;
pub use drive::{Drive, Work};
use epochs::EpochCache;
pub use epochs::EpochEnd;
pub(crate) use mirrored::Mirrored;
pub use mirrored::adopted_mirrored_file;
pub(crate) use names::FileKind;
pub(crate) use names::{CATALOG_FILE, deleted_dir_name, stray_dir};
pub(crate) use open::LogSpec;
pub(crate) use reader::Bytes;
#[cfg(test)]
pub(crate) use reader::Missing;
use recovery::Leftover;
pub use recovery::Report as RecoveryReport;
pub(crate) use recovery::UnconfirmedBatch;
pub(crate) use repair::Alarm;
use repair::Repair;
pub use repair::{OtherReplicas, RepairResponse};
pub(crate) use segment::Segment;
pub use segment_lru::{SegmentLruLimits, SharedSegmentLru};
use segments::Segments;
use start_file::StartFile;
use tier::Tiering;
pub use tier::{ClosedSegment, RemoteStart, SegmentFiles};
pub(crate) use tier::{TieredRetention, Uploaded};
pub(crate) use write::Load;

use crate::batch::header::BatchView;
use crate::error::LogError;
use crate::ids::Offset;
use crate::producer::{AppendPlan, ProducerStates};
use crate::waiters::FifoLock;
use appender::{Appender, Progress};
use config::TopicConfig;
use site::Site;
use wire::plant::PlantedBug;
use wire::primitives::Uuid;

/// One partition's log.
///
/// Thousands of logs are appended to in turn, so this struct is rarely in the CPU cache when an append
/// arrives. The fields that an append touches come first, in as few cache lines as possible.
#[repr(C)]
pub(crate) struct Log {
    /// The high watermark as last set by the partition, kept for checkpoints.
    pub(crate) high_watermark: Cell<i64>,
    /// Held by appends, rolls, truncations, trims and the close.
    pub(crate) append_lock: FifoLock,
    config: RefCell<Rc<TopicConfig>>,
    changes: Changes,
    state: RefCell<State>,
    pub(crate) site: Site,
    /// Invalid bytes after the log end that could not be set aside yet. They block appends.
    leftover: RefCell<Option<Leftover>>,
    /// Called when `progress` advances or the log fails.
    listener: RefCell<Option<Rc<dyn Fn()>>>,
    pub(crate) segments: Segments,
    /// Held while side files (indexes, checksums, snapshots) are written, which continues after a roll has
    /// released `append_lock`. Taken after `append_lock`.
    side_files_lock: Rc<FifoLock>,
    side_files: SideFiles,
    /// The number of truncations. After one, compaction must not rely on what it read before.
    truncations: Cell<u64>,
    /// Whether the active segment's file may be longer than its records. It is truncated when the
    /// log becomes idle.
    is_long: Cell<bool>,
    /// The disk error of the last rejected append, kept until the broker has handled it.
    pub(crate) append_error: Cell<Option<Box<LogError>>>,
    pub(crate) repair: Repair,
    pub(crate) compaction: Compaction,
    tiering: Tiering,
    start_file: StartFile,
    index_memory: IndexMemory,
    pub(crate) dir_move: CurrentDirMove,
}

/// The parts of a [`Log`] that keep their own state. Only the module of a part can see its fields, and each
/// moves to another core as a whole.
#[derive(Default)]
struct Parts {
    changes: Changes,
    side_files: SideFiles,
    repair: Repair,
    compaction: Compaction,
    tiering: Tiering,
    start_file: StartFile,
}

/// Fields are ordered by use for cache locality, as in [`Log`].
#[repr(C)]
struct State {
    closed: bool,
    /// The checksum of the leader epoch file, if there is one.
    epochs_file: Option<u32>,
    log_start: i64,
    log_end: i64,
    appender: Rc<Appender>,
    active: Rc<Segment>,
    producers: ProducerStates,
    epochs: EpochCache,
    /// A new log start offset that takes effect once a checkpoint has recorded it. It exceeds the high
    /// watermark only while the log is about to be emptied and restarted at that offset.
    intended_start: i64,
    mirrored: Mirrored,
}

impl Log {
    pub(crate) fn log_start(&self) -> i64 {
        self.state.borrow().log_start
    }

    pub(crate) fn log_end(&self) -> i64 {
        self.state.borrow().log_end
    }

    /// Position of the next append in its file, unless it starts a new segment.
    pub(crate) fn position(&self) -> u64 {
        self.state.borrow().appender.end()
    }

    /// How far appends are written and synced, as offsets.
    pub(crate) fn progress(&self) -> Progress {
        self.state.borrow().appender.progress()
    }

    /// Bytes of all segments.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.segments.size_bytes()
    }

    pub(crate) fn config(&self) -> Rc<TopicConfig> {
        Rc::clone(&self.config.borrow())
    }

    pub(crate) fn set_config(&self, config: &Rc<TopicConfig>) {
        *self.config.borrow_mut() = Rc::clone(config);
        self.state.borrow().appender.set_policy(flush_policy(config));
    }

    /// Sets the callback for progress and failure.
    pub(crate) fn listen(&self, listener: Rc<dyn Fn()>) {
        *self.listener.borrow_mut() = Some(listener);
    }

    /// Returns an error if the log has failed or is closed.
    #[inline]
    pub(crate) fn check_open(&self) -> Result<(), LogError> {
        if self.is_open() { Ok(()) } else { Err(self.why_not_open()) }
    }

    #[inline]
    fn is_open(&self) -> bool {
        let state = self.state.borrow();
        !state.closed && !state.appender.has_failed()
    }

    #[cold]
    fn why_not_open(&self) -> LogError {
        self.appender().failure().unwrap_or(LogError::Closed)
    }

    /// Topic id and partition.
    pub(crate) fn key(&self) -> (Uuid, i32) {
        (self.site.topic_id.0, self.site.partition)
    }

    /// Marks the log as changed since the last checkpoint.
    fn note_change(&self) {
        if !self.changes.any_uncaptured() {
            self.site.dir().note_changed(self);
        }
        self.changes.note();
    }

    /// Writes a checkpoint of this log that covers everything up to now.
    pub(crate) async fn checkpoint(&self) -> Result<(), LogError> {
        self.site.dir().checkpoint_of(self).await
    }

    /// Like [`Log::checkpoint`], for a caller that needs more than the log start offset to be recorded.
    ///
    /// # Errors
    /// Also `Retry` if the log could not be captured.
    pub(crate) async fn checkpoint_all_changes(&self) -> Result<(), LogError> {
        let changes = self.changes.count();
        self.checkpoint().await?;
        self.changes.has_captured(changes).then_some(()).ok_or(LogError::Retry)
    }

    /// Starts a checkpoint of this log in the background.
    pub(crate) fn checkpoint_soon(&self) {
        self.site.dir().checkpoint_soon(self);
    }

    /// Stops the log for good, because the state of the disk is unknown.
    pub(crate) fn fail(&self, reason: &str) -> LogError {
        let error =
            LogError::Failed { log: Arc::clone(&self.site.name), reason: Arc::from(reason) };
        let appender = Rc::clone(&self.state.borrow().appender);
        appender.fail(error.clone());
        appender.failure().unwrap_or(error)
    }

    pub(crate) fn epochs<T>(&self, read: impl FnOnce(&EpochCache) -> T) -> T {
        read(&self.state.borrow().epochs)
    }

    /// Records that leader epoch `epoch` starts at offset `start`.
    pub(crate) fn start_epoch(&self, epoch: i32, start: i64) {
        if self.state.borrow_mut().epochs.assign(epoch, start) {
            self.note_change();
        }
    }

    /// Removes the leader epochs that start at `start` or later.
    pub(crate) fn forget_epochs_from(&self, start: i64) {
        if self.state.borrow_mut().epochs.truncate_end(start) {
            self.note_change();
        }
    }

    pub(crate) fn producers<T>(&self, read: impl FnOnce(&ProducerStates) -> T) -> T {
        read(&self.state.borrow().producers)
    }

    pub(crate) fn producers_mut<T>(&self, change: impl FnOnce(&mut ProducerStates) -> T) -> T {
        change(&mut self.state.borrow_mut().producers)
    }

    /// Updates the producer state after the plan's batches were appended.
    pub(crate) fn producers_applied(&self, plan: &AppendPlan) {
        // Skip reading the clock if no batch has a producer id.
        let now = if plan.is_without_producers() { 0 } else { self.site.cx.rt.wall_ms() };
        let aborted = self.producers_mut(|producers| producers.apply(plan, now));
        if !aborted.is_empty() {
            self.active().note_aborted(&aborted);
        }
    }

    /// Updates the producer state for a batch that a leader has already validated.
    pub(crate) fn replayed(&self, batch: &BatchView<'_>) {
        let now = if batch.has_producer() { self.site.cx.rt.wall_ms() } else { 0 };
        match self.producers_mut(|producers| producers.replay(batch, now)) {
            Ok(aborted) => self.active().note_aborted(&aborted),
            Err(error) => tracing::warn!(
                log = &*self.site.name, offset = batch.base_offset.0, %error,
                "ignoring a control batch that cannot be parsed"
            ),
        }
    }

    /// The offset below which appends count as complete: the synced offset, or the written offset
    /// with `odradek.durability=write-cache`.
    pub(crate) fn durable_end(&self) -> i64 {
        let progress = self.progress();
        match self.config.borrow().odradek_durability {
            config::Durability::Sync if self.site.cx.rt.planted(PlantedBug::AckBeforeSync) => {
                progress.written
            }
            config::Durability::Sync => progress.synced,
            config::Durability::WriteCache => progress.written,
        }
    }

    /// Makes the next checkpoint record `to` as the log start offset, before the log itself
    /// changes.
    pub(crate) fn intend_log_start(&self, to: i64) {
        self.note_change();
        let mut state = self.state.borrow_mut();
        state.intended_start = to.max(state.intended_start);
    }

    /// Undoes [`Log::intend_log_start`] when the change did not happen.
    pub(crate) fn withdraw_log_start(&self) {
        self.note_change();
        let mut state = self.state.borrow_mut();
        state.intended_start = state.log_start;
    }

    /// The log start offset that a checkpoint would record.
    pub(crate) fn noted_log_start(&self) -> i64 {
        self.log_start().max(self.state.borrow().intended_start)
    }

    /// Raises the log start offset.
    pub(crate) fn raise_log_start(&self, to: i64) {
        self.note_change();
        let mut state = self.state.borrow_mut();
        if to > state.log_start {
            state.log_start = to;
            state.producers.on_log_start(Offset(to));
            state.epochs.truncate_start(to);
        }
    }

    fn active(&self) -> Rc<Segment> {
        Rc::clone(&self.state.borrow().active)
    }

    pub(crate) fn appender(&self) -> Rc<Appender> {
        Rc::clone(&self.state.borrow().appender)
    }

    /// Handles the appender's progress or failure.
    fn progressed(&self) {
        let (segment, appender) = {
            let state = self.state.borrow();
            (Rc::clone(&state.active), Rc::clone(&state.appender))
        };
        segment.set_on_disk(appender.written_end());
        let listener = self.listener.borrow().clone();
        if let Some(listener) = listener {
            listener();
        }
    }
}

/// The flush policy that follows from a topic's configuration.
pub(crate) fn flush_policy(config: &TopicConfig) -> FlushPolicy {
    use std::time::Duration;

    let sync_at_once = config.odradek_durability == config::Durability::Sync;
    let flush_ms = u64::try_from(config.flush_ms).unwrap_or(u64::MAX);
    let cache_ms = u64::try_from(config.odradek_write_cache_max_ms).unwrap_or(u64::MAX);
    FlushPolicy {
        sync_at_once,
        unsynced_bytes: config.odradek_write_cache_max_bytes,
        unsynced_for: Duration::from_millis(flush_ms.min(cache_ms)),
        unsynced_records: u64::try_from(config.flush_messages).unwrap_or(u64::MAX),
    }
}
