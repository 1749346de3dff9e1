//! One replica of one topic's partition: the unit that a core owns.
//!
//! A partition tracks these offsets, each pointing just past the last record that it covers:
//!
//! ```text
//! log start ≤ last stable ≤ high watermark ≤ synced ≤ log end        (durability `sync`)
//!                                      └ written ≤ log end           (durability `write-cache`)
//! ```
//!
//! - *log end*: appended records. Only replicas read up to here.
//! - *synced*: records that survive a power loss on this broker.
//! - *high watermark*: acknowledged records. Consumers read up to here. On a leader it is limited
//!   by the leader's durable end and by [the other replicas](Partition::set_ack_limit). A follower
//!   takes it from its leader, but never goes past its own durable end.
//! - *last stable*: no open transaction before it; `read_committed` consumers read up to here.
//!
//! This order holds for leaders and followers, and is checked whenever an offset moves. A partition
//! that violates it stops serving.
//!
//! Every change to the log, including a change of role, takes the log's append lock, in FIFO order.
//! A change that had to wait checks its role again. Reads never wait for the lock. No borrow is
//! held across an await.

mod allowance;
mod append;
mod compacted;
mod core_move;
mod dir_move;
mod follow;
mod health;
mod log_start;
mod maintenance;
mod mirror;
mod query;
mod read;
mod repair;
mod role;
mod schema_ids;
mod sequences;
mod state;
mod tier;
mod traffic;
mod txn_check;
mod unfinished;
mod wait;

#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use config::{Durability, TopicConfig};
use futures_util::future::LocalBoxFuture;
use lean::SortedMap;

pub use crate::batch::validate::Origin;
pub use crate::error::MirrorRole;
pub use crate::log::{CompactionBounds, CompactionReport, EpochEnd, RecoveryReport};
pub use crate::producer::ActiveProducer;
pub use allowance::Allowance;
pub use append::{Acks, AppendOptions, AppendedRecords};
pub use core_move::{FlushProof, PartitionCoreMove};
pub use dir_move::{DirMove, DirMoveOutcome, FutureReplica};
pub use follow::LeaderLog;
pub use mirror::{AbortedCopy, MirrorCut, SourceLog};
pub use query::{FoundOffset, OffsetQuery};
pub use read::{AbortedTxn, ReadBound, ReadResult, ReadSpec};
pub use role::{AckLimit, FollowerSpec, IsrShortage, LeaderSpec};
pub use state::{Leadership, Offsets};
pub use tier::{CatalogUpdate, NextUpload, Readiness, Subscription, TierStatus, UploadHold};
pub use traffic::Traffic;
pub use txn_check::{TxnCheck, TxnCheckId};
pub use wait::{AckFuture, AppendEnd, ReadableFuture};

use crate::cx::EngineCx;
use crate::error::{LogError, OpenError};
use crate::ids::{LeaderEpoch, Offset, PartitionId, TopicId};
use crate::log::checkpoint::Entry;
use crate::log::dir::{LogDir, TopicPartition};
use crate::log::dir_move::Note;
use crate::log::{Log, LogSpec, UnconfirmedBatch};
use crate::rt::Rt;
use crate::waiters::Waiters;
use log_start::LogStart;
use mirror::MirrorState;
use role::Role;
use tier::Remote;
use txn_check::TxnChecks;

/// Which partition to open, and where.
#[derive(Clone)]
pub struct PartitionSpec {
    pub topic: String,
    /// The topic's id; the directory must carry the same.
    pub topic_id: TopicId,
    pub partition: PartitionId,
    /// The log directory that holds the partition, or in which it is created.
    pub log_dir: Rc<LogDir>,
    /// The topic's effective configuration.
    pub config: Rc<TopicConfig>,
}

/// One replica of a partition. Always behind an `Rc`, on its owner core. Fields are ordered by use for cache
/// locality, as in [`Log`].
#[repr(C)]
pub struct Partition {
    log: Rc<Log>,
    role: RefCell<Role>,
    /// Tasks that wait for an acknowledgement.
    acks: Waiters,
    /// Readers that wait for data, indexed by [`ReadBound`].
    readers: [Waiters; 3],
    /// Tasks that wait for more of this replica's records to become durable, or for its log start offset.
    durable: Waiters,
    cx: Rc<EngineCx>,
    txn_checks: TxnChecks,
    traffic: Traffic,
    /// A counter of changes other than offsets, such as a new role, so that waiting requests notice them.
    changes: Cell<u64>,
    spec: PartitionSpec,
    recovery: RecoveryReport,
    start: LogStart,
    /// A follower has copied a gap in the offsets or lowered its log start offset, and has failed to write a
    /// checkpoint after it.
    owes_checkpoint: Cell<bool>,
    /// The high watermark reached under `odradek.durability=write-cache`. Records below it may not be synced.
    acked_unsynced: Cell<i64>,
    /// The log end offset at the start, until a leader confirms the log. The high watermark may have been
    /// anywhere up to there before a crash, even if a clean shutdown has followed that.
    unconfirmed_end: Cell<i64>,
    /// The last batch at the start, until it has been compared with a leader's.
    doubted: Cell<Option<UnconfirmedBatch>>,
    remote: Remote,
    mirror: MirrorState,
}

impl Partition {
    /// Checks, without changing anything, whether the partition in the directory `path` could be
    /// opened.
    ///
    /// # Errors
    /// As [`Partition::open`].
    pub fn inspect<'a>(
        rt: &'a Rt,
        path: &'a Path,
        topic_id: TopicId,
    ) -> LocalBoxFuture<'a, Result<(), OpenError>> {
        Box::pin(async move { Log::inspect(rt, path, topic_id).await })
    }

    /// Opens the partition's log. Creates it if it does not exist, and recovers it after an unclean
    /// shutdown. The partition serves nothing until it gets a role.
    ///
    /// # Errors
    /// When the directory is offline, belongs to another topic, or cannot be repaired. Nothing was
    /// deleted then.
    pub fn open(
        cx: &Rc<EngineCx>,
        spec: PartitionSpec,
    ) -> LocalBoxFuture<'_, Result<Rc<Self>, OpenError>> {
        Box::pin(async move {
            let (partition, is_new) = Self::open_one_of_many(cx, spec).await?;
            if is_new && let Err(error) = partition.log_dir().keep_new().await {
                partition.give_up();
                return Err(error.into());
            }
            Ok(partition)
        })
    }

    /// Like [`Partition::open`], and also returns whether the partition is new. A new one must not
    /// be used until [`LogDir::keep_new`] has succeeded; one call covers all partitions opened
    /// together.
    ///
    /// # Errors
    /// As [`Partition::open`].
    pub fn open_one_of_many(
        cx: &Rc<EngineCx>,
        spec: PartitionSpec,
    ) -> LocalBoxFuture<'_, Result<(Rc<Self>, bool), OpenError>> {
        Box::pin(async move {
            let (dir, topic, id) = (Rc::clone(&spec.log_dir), spec.topic.clone(), spec.topic_id);
            let partition = spec.partition;
            let opened = Self::open_here(cx, spec).await;
            if opened.is_err() {
                dir.leave_unopened(&topic, id, partition);
            }
            opened
        })
    }

    /// Abandons a new partition that could not be made durable.
    pub fn give_up(&self) {
        self.log.abandon();
        let spec = &self.spec;
        self.log_dir().leave_unopened(&spec.topic, spec.topic_id, spec.partition);
    }

    async fn open_here(
        cx: &Rc<EngineCx>,
        spec: PartitionSpec,
    ) -> Result<(Rc<Self>, bool), OpenError> {
        let dir = &spec.log_dir;
        if let Some(reason) = dir.failure() {
            return Err(OpenError::DirOffline { path: dir.path().to_owned(), reason });
        }
        let key = (spec.topic.clone(), spec.partition.0);
        let path = dir.partition_path(&spec.topic, spec.partition.0);
        let is_heir = dir.contents().kept.is_heir(spec.topic_id);
        let note = match is_heir || dir.contents().holds(&spec.topic, spec.partition.0) {
            true => Note::read(&cx.rt, &path).await?,
            // A `moved.odradek` file can exist only in a partition directory that was already there at
            // startup, or that comes from a deleted topic.
            false => None,
        };
        let entries = entries_of(&spec, note.as_ref());
        // Trust Kafka's offset files only if another program used the directory last.
        let ours = (dir.is_ours() || is_heir) && !entries.is_empty();
        let counts = !ours && !dir.contents().has_forgotten(spec.topic_id, spec.partition.0);
        let noted = |offsets: &SortedMap<TopicPartition, i64>| {
            counts.then(|| offsets.get(&key).copied()).flatten()
        };
        let noted_high_watermark = noted(&dir.contents().high_watermarks).unwrap_or(0);
        let log_spec = LogSpec {
            path,
            dir: Rc::clone(dir),
            topic: spec.topic.clone(),
            topic_id: spec.topic_id,
            partition: spec.partition.0,
            config: Rc::clone(&spec.config),
            // Kafka's files identify a topic only by name, which an earlier topic may have had; our
            // entries have its id.
            log_start: noted(&dir.contents().log_starts),
            entries,
            ours,
            cleaned_through: dir.contents().cleaned_through.get(&key).copied(),
            recovery_point: noted(&dir.contents().recovery_points),
            settled: dir.contents().settled,
            had_clean_shutdown: dir.contents().clean.is_some(),
        };
        let kept = note.as_ref().filter(|it| it.is_of_deletion()).map(|it| &it.entry);
        let log_spec = if kept.is_some() { log_spec.after_undelete() } else { log_spec };
        let (log, mut recovery) = Log::open(cx, &log_spec).await?;
        recovery.end_at_deletion = kept.map(|it| it.offset.min(it.high_watermark));
        if let Some(end) = recovery.end_at_deletion.filter(|end| log.log_end() < *end) {
            tracing::error!(
                log = &*log.site.name,
                "records are lost: the log ends at offset {}, and had reached {end} when its topic was deleted",
                log.log_end()
            );
        }
        let is_new = log_spec.entries.is_empty() && note_first(&log);
        let known = noted_high_watermark.max(log.high_watermark.get());
        let high_watermark = known.clamp(log.local_start(), log.log_end());
        log.high_watermark.set(high_watermark);
        // Transactions whose markers are replicated no longer hold back the last stable offset.
        log.producers_mut(|producers| producers.on_high_watermark(Offset(high_watermark)));
        let partition = Rc::new(Self::without_role(cx, &log, recovery, spec));
        partition.unconfirmed_end.set(log.log_end());
        partition.listen();
        if note.is_some_and(|note| !partition.log_dir().contents().may_have_old_copy(&note)) {
            dir_move::keep(&partition).await;
        }
        Ok((partition, is_new))
    }

    /// Makes the log report its progress to this partition.
    fn listen(self: &Rc<Self>) {
        let me = Rc::downgrade(self);
        self.log.listen(Rc::new(move || {
            if let Some(partition) = me.upgrade() {
                partition.on_progress();
            }
        }));
    }

    fn without_role(
        cx: &Rc<EngineCx>,
        log: &Rc<Log>,
        recovery: RecoveryReport,
        spec: PartitionSpec,
    ) -> Self {
        Self {
            cx: Rc::clone(cx),
            log: Rc::clone(log),
            recovery,
            role: RefCell::new(Role::None),
            txn_checks: TxnChecks::default(),
            start: LogStart::persisted_at(log.log_start()),
            owes_checkpoint: Cell::new(false),
            durable: Waiters::default(),
            acked_unsynced: Cell::new(0),
            unconfirmed_end: Cell::new(0),
            doubted: Cell::new(None),
            remote: Remote::default(),
            mirror: MirrorState::default(),
            traffic: Traffic::default(),
            changes: Cell::new(0),
            acks: Waiters::default(),
            readers: Default::default(),
            spec,
        }
    }

    #[must_use]
    pub fn topic(&self) -> &str {
        &self.spec.topic
    }

    #[must_use]
    pub fn topic_id(&self) -> TopicId {
        self.spec.topic_id
    }

    #[must_use]
    pub fn partition(&self) -> PartitionId {
        self.spec.partition
    }

    /// The log directory that holds the partition.
    #[must_use]
    pub fn log_dir(&self) -> Rc<LogDir> {
        self.log.site.dir()
    }

    /// Notes that records were written for a client, so that background work on the partition's drive
    /// takes turns.
    #[inline]
    pub fn note_clients(&self, now: crate::rt::Instant) {
        self.log.site.note_clients(now);
    }

    /// What recovery repaired when the partition was opened.
    #[must_use]
    pub fn recovery(&self) -> &RecoveryReport {
        &self.recovery
    }

    /// The size of the log in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.log.size_bytes()
    }

    /// Traffic since the partition was opened.
    #[must_use]
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// The numbers of tasks that wait for an acknowledgement, and for data to read.
    #[must_use]
    pub fn waiting(&self) -> (usize, usize) {
        (self.acks.len(), self.readers.iter().map(Waiters::len).sum())
    }

    /// The topic configuration in effect.
    #[must_use]
    pub fn config(&self) -> Rc<TopicConfig> {
        self.log.config()
    }

    /// Applies a new topic configuration.
    pub fn set_config(self: &Rc<Self>, config: &Rc<TopicConfig>) {
        if self.log.config().odradek_durability == Durability::WriteCache {
            self.acked_unsynced.set(self.log.high_watermark.get());
        }
        if config.remote_storage_enable && !self.config().remote_storage_enable {
            self.remote.note_switched_on(self.cx.rt.now());
        }
        self.log.set_config(config);
        self.wake_tier();
        self.on_progress();
    }

    /// Why the partition does not serve, if its log failed.
    #[must_use]
    pub fn failure(&self) -> Option<LogError> {
        self.log.check_open().err()
    }

    /// Takes the partition offline because its log directory has failed. Waiting requests get the
    /// error.
    pub fn fail(&self, reason: &str) {
        drop(self.log.fail(reason));
        self.end_role();
    }

    /// The producers that the log has state for.
    #[must_use]
    pub fn producers(&self) -> Vec<ActiveProducer> {
        self.log.producers(|producers| producers.active().collect())
    }

    /// Whether a transaction has records in this partition but no marker yet.
    #[must_use]
    pub fn has_open_transactions(&self) -> bool {
        self.log.producers(|producers| producers.has_open_transactions())
    }

    /// Where `epoch` ends in this log; `None` when that is not known (KIP-101).
    #[must_use]
    pub fn epoch_end(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        let log_end = self.log.log_end();
        self.log
            .epochs(|epochs| epochs.end_of(epoch.0, log_end))
            .or_else(|| self.end_of_unlisted(epoch))
    }

    /// Closes the log cleanly: syncs everything, trims the files to their data, and saves the
    /// state.
    ///
    /// # Errors
    /// If something could not be written. The next start then runs recovery.
    pub fn close(&self) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            self.end_role();
            self.save_catalog().await;
            self.log.close().await
        })
    }

    /// The name to use in messages: that of the partition's directory.
    #[must_use]
    pub fn name(&self) -> Arc<str> {
        Arc::clone(&self.log.site.name)
    }
}

/// The checkpoint entries of a partition, plus the entry that a move to this directory left, if
/// any.
fn entries_of(spec: &PartitionSpec, note: Option<&Note>) -> Vec<Entry> {
    let dir = &spec.log_dir;
    let mut entries = dir.entries(spec.topic_id, spec.partition.0);
    if let Some(note) = note.filter(|it| dir.is_ours() || it.is_of_deletion()) {
        entries.push(note.entry.clone());
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.offset));
    }
    entries
}

/// Schedules a checkpoint that includes this log. Returns true if the log may have just been
/// created: it must be checkpointed before it is used, so that it can never get lost unnoticed.
fn note_first(log: &Log) -> bool {
    let dir = log.site.dir();
    let is_new = log.log_end() == log.log_start();
    match is_new {
        true => dir.note_unnamed(log),
        false => log.checkpoint_soon(),
    }
    is_new
}
