//! What all logs of one core share. Passed explicitly; there is one per core and node.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use crate::batch::Scratch;
use crate::batch::schema_ids::SchemaIds;
use crate::buf::{ChunkPool, PoolUsage};
use crate::cache::{Cold, SegmentUid, TailBudget};
use crate::log::open_files::OpenFiles;
use crate::log::segment_lru::SegmentLru;
use crate::log::{Alarm, SegmentLruLimits, SharedSegmentLru};
use crate::metrics;
use crate::producer::ProducerLimits;
use crate::rt::Rt;
use crate::tier::Tier;
use crate::tier::due::TierWorkQueue;
use crate::waiters::{FifoLock, Waiters};

/// Memory that one core's logs may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EngineLimits {
    /// The tail cache: the newest chunks of all logs.
    pub tail_bytes: usize,
    /// The cold cache: older data that was read from disk.
    pub cold_bytes: usize,
    /// Appended bytes that are not written to the device yet. Above this limit appends wait.
    pub dirty_bytes: usize,
    /// Limits for the indexes and checksums that closed segments keep in memory.
    pub segment_lru: SegmentLruLimits,
    /// The maximum number of open files of active segments.
    pub open_files: usize,
}

/// Memory that one core's logs use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EngineMemory {
    /// The tail cache. Chunks that are not written yet may take it over its limit.
    pub tail_bytes: usize,
    /// The cold cache: older data that was read from disk.
    pub cold_bytes: usize,
    /// Appended bytes that are not written to the device yet.
    pub dirty_bytes: usize,
    /// The number of closed segments that keep data in memory.
    pub lru_segments: usize,
    /// The size of the closed segments' indexes and checksums.
    pub lru_bytes: usize,
    /// The number of open files of active segments.
    pub open_files: usize,
    /// The memory of all chunks, split by whether the engine or only slices hold them.
    pub chunks: PoolUsage,
}

/// The memory of one core's chunks for appends. Each core reports it to the simulator once a second, with
/// [`Rt::report`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheFact {
    /// The bytes of the chunks that exist, according to their pool.
    pub alive_bytes: usize,
    /// The bytes that the cache counts against its limit, which must be the same.
    pub counted_bytes: usize,
    /// That limit. Chunks that are not written yet may exceed it.
    pub limit_bytes: usize,
    /// The bytes of dropped chunks of any kind that slices keep alive. The budgets of responses count these bytes.
    pub pinned_bytes: usize,
}

/// What one core's appends share to validate compressed batches.
#[derive(Default)]
pub(crate) struct Validation {
    /// Lets the appends that decompress or recompress on the core take turns.
    pub(crate) turn: FifoLock,
    /// The holder may keep a large decompressed batch while it waits.
    pub(crate) large_batch: FifoLock,
    /// The scratch memory of the core's computing threads, while they do not use it.
    pub(crate) spare: std::sync::Arc<std::sync::Mutex<Vec<Scratch>>>,
}

/// One core's engine.
pub struct EngineCx {
    /// The core's clock, disk and tasks.
    pub rt: Rt,
    /// The metrics of the core's logs.
    pub metrics: Rc<LogMetrics>,
    /// The partitions that have work for tiered storage.
    pub tier_due: TierWorkQueue,
    /// How often any partition of the core has changed in another way than by appending, syncing or committing.
    pub state_changes: Cell<u64>,
    /// Whether `retention.ms` and `retention.bytes` delete nothing at present, because they may be outdated.
    pub holds_retention: Cell<bool>,
    pub(crate) chunks: ChunkPool,
    pub(crate) tails: Rc<TailBudget>,
    pub(crate) cold: Rc<Cold>,
    pub(crate) dirty: Dirty,
    pub(crate) segment_lru: SegmentLru,
    pub(crate) open_files: OpenFiles,
    pub(crate) alarm: Rc<Alarm>,
    /// Scratch memory for decompressing batches, one at a time.
    pub(crate) scratch: RefCell<Scratch>,
    pub(crate) validation: Validation,
    pub(crate) schema_ids: OnceCell<Box<dyn SchemaIds>>,
    producer_limits: Cell<ProducerLimits>,
    next_uid: Cell<u64>,
    rejected_appends: Cell<u64>,
    tier: OnceCell<Rc<Tier>>,
}

metrics! {
    /// Metrics of the logs of this core.
    LogMetrics {
        appended_bytes: Counter "Bytes of batches appended",
        adopted_bytes: Counter "Bytes of batches that a follower received straight into the cache, and appended without a copy",
        device_writes: Counter "Writes submitted to the device",
        device_bytes: Counter "Bytes submitted to the device, including padding",
        syncs: Counter "Syncs of segment files and journals, by themselves or with a write",
        sync_time: Histogram "Duration of a sync of a segment file",
        journal_commits: Counter "Appends that the commit journal made durable",
        journal_handovers: Counter "Groups of appends that a core handed to the core that was writing the commit journal, to share its sync",
        reads: Counter "Reads of batches",
        read_bytes: Counter "Bytes of batches read",
        reads_from_disk: Counter "Reads of batches that waited for the disk; the others were served from memory",
        cold_reads: Counter "Windows of older data read from disk",
        index_pages_read: Counter "Pages of offset and time indexes read from disk",
        active_index_bytes: Gauge "Memory for the indexes, block checksums and aborted transactions of active segments, as of their last checkpoint",
        segments_rolled: Counter "Segments rolled",
        roll_time: Histogram "Time for which a segment roll blocks appends to its log",
        segments_deleted: Counter "Segments deleted by retention",
        cleanings: Counter "Compaction passes over a log",
        cleaner_read_bytes: Counter "Bytes that compaction read",
        cleaner_written_bytes: Counter "Bytes that compaction wrote",
        recovered_bytes: Counter "Bytes read to recover logs",
        set_aside_bytes: Counter "Bytes that belonged to no intact batch and were set aside",
        committed_truncations: Counter "Truncations of committed records that the leader lacks; the bytes are kept in `*.truncated.aside.odradek` files",
        compacted_recopies: Counter "Replicas of compacted partitions that this broker has emptied to copy them again, because they may have missed tombstones or markers",
        outdated_followers: Counter "Followers that this broker, as a leader, has told to copy a compacted partition again",
        damage_found: Counter "Blocks, batches and files found damaged on disk",
        scrubbed_bytes: Counter "Bytes that scrubs read to check for damage",
        scrubs: Counter "Completed scrubs, each of one core's logs in one directory",
        segments_repaired: Counter "Damaged segments that were repaired",
        repaired_bytes: Counter "Bytes that repairs fetched from other replicas",
        files_rebuilt: Counter "Damaged indexes and snapshots that were rebuilt from the records",
        damaged_partitions: Gauge "Replicas with damaged records that are not repaired yet",
        disk_full: Counter "Appends rejected because the disk was full",
        logs_failed: Counter "Logs that stopped after a failed write or sync",
    }
}

/// Counts the appended bytes of all logs that are not written to the device yet.
pub(crate) struct Dirty {
    bytes: Cell<u64>,
    bytes_max: u64,
    tails: Rc<TailBudget>,
    waiters: Waiters,
}

impl Default for EngineLimits {
    fn default() -> Self {
        Self {
            tail_bytes: 64 << 20,
            cold_bytes: 32 << 20,
            dirty_bytes: 32 << 20,
            segment_lru: SegmentLruLimits::default(),
            open_files: 100_000,
        }
    }
}

impl EngineCx {
    /// Creates the engine for the core that `rt` runs on.
    #[must_use]
    pub fn new(rt: Rt, limits: EngineLimits) -> Rc<Self> {
        let tails = TailBudget::new(limits.tail_bytes);
        Rc::new(Self {
            metrics: Rc::default(),
            tier_due: TierWorkQueue::default(),
            state_changes: Cell::new(0),
            holds_retention: Cell::new(false),
            chunks: ChunkPool::new(rt.clone()),
            tails: Rc::clone(&tails),
            cold: Cold::new(rt.clone(), limits.cold_bytes),
            dirty: Dirty {
                bytes: Cell::new(0),
                bytes_max: limits.dirty_bytes as u64,
                tails,
                waiters: Waiters::default(),
            },
            segment_lru: SegmentLru::new(limits.segment_lru),
            open_files: OpenFiles::new(limits.open_files),
            alarm: Rc::default(),
            scratch: RefCell::default(),
            validation: Validation::default(),
            schema_ids: OnceCell::new(),
            producer_limits: Cell::default(),
            next_uid: Cell::new(0),
            rejected_appends: Cell::new(0),
            tier: OnceCell::new(),
            rt,
        })
    }

    /// Tiered storage, if this node has an object store.
    #[must_use]
    pub fn tier(&self) -> Option<Rc<Tier>> {
        self.tier.get().cloned()
    }

    /// Gives this core its object store, before any partition opens.
    ///
    /// # Panics
    /// If it has one already.
    pub fn set_tier(&self, tier: Rc<Tier>) {
        assert!(self.tier.set(tier).is_ok(), "a core has one object store");
    }

    /// Lets this core's closed segments use the memory that those of other cores leave free.
    ///
    /// # Panics
    /// On the second call.
    pub fn share_segment_lru(&self, shared: &Arc<SharedSegmentLru>) {
        self.segment_lru.share(shared);
    }

    /// Gives this core its schema registry, which topics with schema validation need.
    ///
    /// # Panics
    /// If it has one already.
    pub fn set_schema_ids(&self, ids: Box<dyn SchemaIds>) {
        assert!(self.schema_ids.set(ids).is_ok(), "a core has one schema registry");
    }

    /// How many appends have failed so far because a disk was full or returned an error.
    #[must_use]
    pub fn rejected_appends(&self) -> u64 {
        self.rejected_appends.get()
    }

    pub(crate) fn note_rejected_append(&self) {
        self.rejected_appends.update(|count| count + 1);
    }

    /// Memory in use.
    #[must_use]
    pub fn memory(&self) -> EngineMemory {
        let (lru_segments, lru_bytes) = self.segment_lru.usage();
        EngineMemory {
            lru_segments,
            lru_bytes,
            open_files: self.open_files.count(),
            tail_bytes: self.tails.bytes(),
            cold_bytes: self.cold.bytes(),
            dirty_bytes: usize::try_from(self.dirty.bytes.get()).unwrap_or(usize::MAX),
            chunks: self.chunks.usage(),
        }
    }

    /// Frees the chunks that slices no longer refer to, which otherwise only further appends and reads do, and
    /// the indexes whose memory other cores need. Call it about once a second.
    pub fn release_unused(&self) {
        let pinned_bytes = self.chunks.usage().pinned_bytes;
        self.dirty.wake_if_room();
        self.segment_lru.shrink();
        self.rt.report(|| CacheFact {
            alive_bytes: self.chunks.appended_bytes(),
            counted_bytes: self.tails.bytes(),
            limit_bytes: self.tails.bytes_max(),
            pinned_bytes,
        });
    }

    /// Waits until damage is found or suspected in a log of this core. Returns at once if that has
    /// happened since the last wait.
    pub async fn damage_found(&self) {
        self.alarm.wait().await;
    }

    /// The limits on how many producers partitions track, and for how long.
    #[must_use]
    pub fn producer_limits(&self) -> ProducerLimits {
        self.producer_limits.get()
    }

    /// Changes the producer limits. Partitions apply them at their next check.
    pub fn set_producer_limits(&self, limits: ProducerLimits) {
        self.producer_limits.set(limits);
    }

    pub(crate) fn segment_uid(&self) -> SegmentUid {
        self.next_uid.set(self.next_uid.get() + 1);
        SegmentUid(self.next_uid.get())
    }
}

impl Dirty {
    pub(crate) fn add(&self, bytes: u64) {
        self.bytes.set(self.bytes.get() + bytes);
    }

    /// Whether the appended but unwritten bytes have reached half of their limit.
    pub(crate) fn is_half_full(&self) -> bool {
        self.bytes.get() >= self.bytes_max / 2
    }

    /// Whether appends will soon have to wait.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.bytes.get() >= self.bytes_max / 4 * 3
    }

    pub(crate) fn remove(&self, bytes: u64) {
        self.bytes.set(self.bytes.get() - bytes);
        self.wake_if_room();
    }

    pub(crate) fn wake_if_room(&self) {
        if self.has_room() {
            self.waiters.wake_all();
        }
    }

    /// Whether the appended but unwritten bytes are below their limit, which is lower while their chunks
    /// overfill the cache.
    pub(crate) fn has_room(&self) -> bool {
        let bytes = self.bytes.get();
        bytes < self.bytes_max && (bytes < DIRTY_WHEN_OVERFULL || !self.tails.is_overfull())
    }

    /// Waits until the appended but unwritten bytes are below their limit.
    pub(crate) async fn room(&self) {
        if !self.has_room() {
            self.waiters.until(0, || self.has_room().then_some(())).await;
        }
    }
}

/// Enough to keep a device busy. It is not zero, because the chunks of a failed log are never written.
const DIRTY_WHEN_OVERFULL: u64 = 2 << 20;
