//! A log directory: one root, usually one disk, with partitions below it.
//!
//! A node may have several, and each can fail independently. A directory is read once at startup,
//! on one core ([`DirContents`], which is `Send`). Every core then has its own [`LogDir`] for it.
//! The root holds Kafka's files, and our own plain files whose names start with `odradek`: Kafka's
//! loader ignores plain files but fails on unknown directories.
//!
//! Unrecognized content is never changed. Errors name the file and the remedy.

mod aside_ages;
mod checkpoints;
mod closed;
mod deleted;
mod fresh;
mod kafka;
mod kept;
mod ledger;
mod ledger_file;
mod meta;
mod moves;
mod offset_texts;
mod outdated;
mod own;
mod reserve;
mod strays;

use std::cell::RefCell;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};

use lean::{SortedMap, SortedSet};

pub use aside_ages::{AsideAges, AsideOwner, AsideSummary};
pub(crate) use closed::Leaving;
use futures_util::future::LocalBoxFuture;
pub use kafka::{CleanShutdown, OffsetFile, TopicPartition};
pub use kept::{KeptLog, KeptLogs, KeptOffsets};
pub use meta::MetaProperties;
pub use offset_texts::OffsetTexts;
pub use own::DirStateFile;
pub use reserve::Reserve;
use wire::primitives::Uuid;

use super::checkpoint::{Checkpoint, Entry};
use super::idle::LongFiles;
use super::journal::{self, DamagePolicy, Journal, JournalLimits, LeftoverJournal, ReplayTotals};
use super::names::{DirKind, dir_kind, partition_dir};
use super::start_file;
use crate::error::{DirError, LogError, is_full};
use crate::formats::own::OwnFileError;
use crate::ids::{PartitionId, TopicId};
use crate::rt::{DirEntry, FileLock, Rt};

/// The state of a path that is configured as a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirState {
    /// The directory is empty or missing, and may be formatted.
    Empty,
    /// A data directory of this node or another.
    Formatted(MetaProperties),
}

/// What a node keeps in a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirUse {
    /// One of `log.dirs`. It may hold the metadata log too.
    Partitions,
    /// A `metadata.log.dir` outside of `log.dirs`. Kafka allows unrelated files there. It also leaves no
    /// sign of having run there, so no marker or checkpoint of an earlier run is trusted.
    MetadataOnly,
}

/// Everything that is known about a directory before its partitions are opened.
#[derive(Debug)]
pub struct DirContents {
    /// The path of the log directory.
    pub path: PathBuf,
    /// The cluster and node that own the directory.
    pub meta: MetaProperties,
    /// Partitions by name, sorted.
    pub partitions: Vec<TopicPartition>,
    /// Directories that wait for removal.
    pub deleted: Vec<PathBuf>,
    /// The replicas of deleted topics that can still come back. Unlike the other lists, it stays up to date.
    pub kept: KeptLogs,
    /// Incomplete copies of partitions that were being moved to this directory.
    pub futures: Vec<(TopicPartition, PathBuf)>,
    /// The clean shutdown marker of the last process, or `None` after a crash.
    pub clean: Option<CleanShutdown>,
    /// Offsets below which Kafka, or an earlier run, synced everything.
    pub recovery_points: SortedMap<TopicPartition, i64>,
    /// High watermarks as of a few seconds before the last stop.
    pub high_watermarks: SortedMap<TopicPartition, i64>,
    /// Log start offsets.
    pub log_starts: SortedMap<TopicPartition, i64>,
    /// Offsets below which compacted topics are clean.
    pub cleaned_through: SortedMap<TopicPartition, i64>,
    /// How a journal replay handles damage. By default it fails.
    pub on_journal_damage: DamagePolicy,
    /// The budget of the directory's drive, which all cores share.
    pub drive: Arc<super::Drive>,
    /// The content of `odradek.state` from the last run, if it can still be trusted.
    own: Option<DirStateFile>,
    /// Whether that file shows that another program has used the directory since.
    has_changed_hands: bool,
    /// A number that changes whenever another program, such as Kafka, may have used the directory.
    /// Checkpoints and block checksums of other generations are ignored.
    generation: u64,
    /// Whether all names and files in the directory are durable, whichever process wrote them. Set
    /// by `begin`.
    pub(crate) settled: bool,
    /// The checkpoint entries of each core, sorted by log. Empty if another program has used the
    /// directory since.
    checkpoints: SortedMap<u16, Vec<Entry>>,
    outdated: Outdated,
    pub(crate) journal: Arc<journal::Shared>,
}

/// Says which checkpoint entries have become outdated since startup, and where copies may be. All cores share it.
#[derive(Debug, Default)]
struct Outdated {
    /// Logs that have moved to another broker, and so may come back empty.
    gone: Mutex<SortedSet<(Uuid, i32)>>,
    /// For logs with an entry in another core's checkpoint: the core that has written a newer one.
    new_owners: Mutex<SortedMap<(Uuid, i32), u16>>,
    /// The ids of the node's log directories that are known to hold no old copy of a moved partition.
    without_old_copies: Vec<Uuid>,
}

/// Offsets of one log, for the files that Kafka reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointOffsets {
    /// Everything below this offset is synced.
    pub recovery_point: i64,
    /// Everything below this offset is committed.
    pub high_watermark: i64,
    /// First readable offset.
    pub log_start: i64,
    /// Everything below this offset was compacted. `None` if the log was never compacted.
    pub cleaned_through: Option<i64>,
}

/// One core's handle to a log directory.
pub struct LogDir {
    rt: Rt,
    contents: Arc<DirContents>,
    failure: RefCell<Option<Arc<str>>>,
    deleted: RefCell<deleted::PendingDeletes>,
    ledger: ledger::Ledger,
    ledger_file: ledger_file::LedgerFile,
    checkpoints: checkpoints::Checkpoints,
    fresh: fresh::Fresh,
    closed: closed::Closed,
    journal: Rc<Journal>,
    long_files: Rc<LongFiles>,
    tier_reserve: Reserve,
}

impl DirContents {
    /// Describes the directory at `path` without changing it.
    ///
    /// # Errors
    /// Fails if the path cannot be read, or holds something other than a data directory.
    pub async fn inspect(rt: &Rt, path: &Path) -> Result<DirState, DirError> {
        Self::inspect_for(rt, path, DirUse::Partitions).await
    }

    /// Like [`DirContents::inspect`], for either kind of directory.
    ///
    /// # Errors
    /// The errors of [`DirContents::inspect`].
    pub fn inspect_for<'a>(
        rt: &'a Rt,
        path: &'a Path,
        usage: DirUse,
    ) -> LocalBoxFuture<'a, Result<DirState, DirError>> {
        Box::pin(async move {
            let file = path.join(MetaProperties::FILE);
            match rt.read_file(&file, META_MAX).await {
                Ok(bytes) => {
                    return Ok(DirState::Formatted(MetaProperties::decode(&file, &bytes)?));
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(DirError::io("read", &file, &error)),
            }
            let entries = match rt.list_dir(path).await {
                Ok(entries) => entries,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Ok(DirState::Empty);
                }
                Err(error) => return Err(DirError::io("list", path, &error)),
            };
            let foreign = entries.iter().find(|entry| match usage {
                DirUse::Partitions => !harmless(&entry.name.to_string_lossy()),
                DirUse::MetadataOnly => entry.name == "__cluster_metadata-0",
            });
            match foreign {
                Some(entry) => Err(DirError::Foreign {
                    path: path.to_owned(),
                    found: entry.name.to_string_lossy().into_owned(),
                }),
                None => Ok(DirState::Empty),
            }
        })
    }

    /// Locks the directory for this process. Hold the lock as long as the process runs.
    ///
    /// # Errors
    /// Fails if another process holds the lock.
    pub async fn lock(rt: &Rt, path: &Path) -> Result<FileLock, DirError> {
        let file = path.join(LOCK_FILE);
        rt.lock_file(&file).await.map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => DirError::Locked { path: path.to_owned() },
            _ => DirError::io("lock", &file, &error),
        })
    }

    /// Like [`DirContents::lock`], but only if the lock file already exists, so nothing is created.
    ///
    /// # Errors
    /// Fails if another process holds the lock.
    pub async fn lock_again(rt: &Rt, path: &Path) -> Result<Option<FileLock>, DirError> {
        let file = path.join(LOCK_FILE);
        match rt.exists(&file).await {
            Ok(true) => Self::lock(rt, path).await.map(Some),
            Ok(false) => Ok(None),
            Err(error) => Err(DirError::io("inspect", &file, &error)),
        }
    }

    /// Formats an empty directory for this node.
    ///
    /// # Errors
    /// Any file system error.
    pub fn format<'a>(
        rt: &'a Rt,
        path: &'a Path,
        meta: &'a MetaProperties,
    ) -> LocalBoxFuture<'a, Result<(), DirError>> {
        Box::pin(async move {
            let file = path.join(MetaProperties::FILE);
            let made: io::Result<()> = async {
                rt.create_dir_all(path).await?;
                for parent in path.ancestors().skip(1) {
                    // The parent may be new too. If it is not, it may lie on a file system that cannot be synced.
                    drop(Self::sync_name(rt, parent).await);
                }
                rt.replace_file(&file, meta.encode().as_bytes()).await?;
                Self::sync_name(rt, path).await
            }
            .await;
            made.map_err(|error| DirError::io("format", path, &error))
        })
    }

    /// Syncs the parent directory, so that a power loss cannot lose the whole log directory.
    ///
    /// # Errors
    /// Any file system error, unless it shows that this process cannot have created the directory: the
    /// parent of a mounted volume may be unreadable, or part of a read-only image.
    pub async fn sync_name(rt: &Rt, path: &Path) -> io::Result<()> {
        use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
        let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) else {
            return Ok(());
        };
        rt.sync_parent(path, parent).await.or_else(|error| match error.kind() {
            PermissionDenied | ReadOnlyFilesystem | InvalidInput => Ok(()),
            _ => Err(error),
        })
    }

    /// Reads a formatted directory's root, changing nothing.
    ///
    /// # Errors
    /// Fails if the directory has unrecognized content.
    pub async fn read(rt: &Rt, path: &Path) -> Result<Self, DirError> {
        Self::read_for(rt, path, DirUse::Partitions).await
    }

    /// Like [`DirContents::read`], for either kind of directory.
    ///
    /// # Errors
    /// The errors of [`DirContents::read`].
    pub fn read_for<'a>(
        rt: &'a Rt,
        path: &'a Path,
        usage: DirUse,
    ) -> LocalBoxFuture<'a, Result<Self, DirError>> {
        Box::pin(async move {
            let is_log_dir = usage == DirUse::Partitions;
            let DirState::Formatted(meta) = Self::inspect_for(rt, path, usage).await? else {
                let reason = "missing; the directory is not formatted";
                return Err(DirError::unreadable(&path.join(MetaProperties::FILE), reason));
            };
            let entries = rt.list_dir(path).await.map_err(|e| DirError::io("list", path, &e))?;
            let (mut partitions, mut deleted, mut futures) = (Vec::new(), Vec::new(), Vec::new());
            for entry in entries.iter().filter(|entry| entry.is_dir) {
                let name = entry.name.to_string_lossy();
                match dir_kind(&name) {
                    Some(DirKind::Kept { .. }) => {}
                    Some(DirKind::Partition { topic, partition: n }) => partitions.push((topic, n)),
                    Some(DirKind::Deleted) => deleted.push(path.join(&entry.name)),
                    Some(DirKind::Future { topic, partition }) => {
                        futures.push(((topic, partition), path.join(&entry.name)));
                    }
                    Some(DirKind::Parked) => {
                        tracing::warn!(path = %path.join(&entry.name).display(), "ignoring a stray partition directory");
                    }
                    None if !is_log_dir || harmless(&name) => {}
                    None => {
                        let name = name.into_owned();
                        return Err(DirError::StrangeDirectory { path: path.to_owned(), name });
                    }
                }
            }
            partitions.sort();
            let clean = CleanShutdown::read(rt, path).await?.filter(|_| is_log_dir);
            let left = DirStateFile::read(rt, path).await?.filter(|_| is_log_dir);
            let own = left.filter(|own| own.continues(clean));
            let checkpoints = read_checkpoints(rt, path, &entries, own).await?;
            let offsets = async |file: OffsetFile| match file.read(rt, path).await {
                _ if !is_log_dir => Ok(SortedMap::new()),
                // Odradek wrote this file last, so an unknown version means damage and not a newer Kafka.
                Err(error @ DirError::Unreadable { .. }) if own.is_some() => {
                    tracing::warn!(%error, "ignoring a damaged offset checkpoint file");
                    Ok(SortedMap::new())
                }
                read => read,
            };
            Ok(Self {
                path: path.to_owned(),
                meta,
                partitions,
                deleted,
                kept: KeptLogs::among(&entries),
                futures,
                clean,
                own,
                has_changed_hands: left != own,
                on_journal_damage: DamagePolicy::Fail,
                drive: Arc::default(),
                settled: false,
                generation: own.map_or_else(|| rt.random_u64(), |own| own.generation),
                checkpoints,
                outdated: Outdated::default(),
                journal: Arc::default(),
                recovery_points: offsets(OffsetFile::RecoveryPoint).await?,
                high_watermarks: offsets(OffsetFile::HighWatermark).await?,
                log_starts: offsets(OffsetFile::LogStart).await?,
                cleaned_through: offsets(OffsetFile::Cleaner).await?,
            })
        })
    }
}

impl DirContents {
    /// Marks the directory as in use, so that the next process does not trust the earlier clean
    /// shutdown. Call it once, after all directories of the node are read and before any partition
    /// is opened.
    ///
    /// # Errors
    /// Any file system error.
    pub fn begin<'a>(&'a mut self, rt: &'a Rt) -> LocalBoxFuture<'a, Result<(), DirError>> {
        Box::pin(async move {
            self.settled = self.clean.is_some() || self.settle(rt).await;
            let running = DirStateFile { generation: self.generation, stopped: None };
            let begun: io::Result<()> = async {
                // Kafka may have lowered a log start offset.
                for (topic, partition) in self.partitions.iter().filter(|_| self.has_changed_hands)
                {
                    start_file::remove(rt, &self.path.join(partition_dir(topic, *partition)))
                        .await?;
                }
                // Replacing the file also syncs the log directory itself, which a killed process may not have
                // done.
                match running.write(rt, &self.path).await {
                    // After a crash the file is already correct. Removing it would invalidate the checkpoints,
                    // and only they have the latest log start offsets.
                    Err(error) if is_full(&error) && self.own == Some(running) => {
                        rt.sync_dir(&self.path).await?;
                    }
                    Err(error) if is_full(&error) => {
                        // The two old files make room for the new one. If it still does not fit, the next start
                        // trusts no checkpoint, which is slow but safe.
                        DirStateFile::forget(rt, &self.path).await?;
                        CleanShutdown::clear(rt, &self.path).await?;
                        let written = running.write(rt, &self.path).await;
                        return written
                            .or_else(|error| if is_full(&error) { Ok(()) } else { Err(error) });
                    }
                    other => other?,
                }
                CleanShutdown::clear(rt, &self.path).await
            }
            .await;
            begun.map_err(|error| DirError::io("start using", &self.path, &error))
        })
    }

    /// Syncs whatever a killed process left unsynced in the partition directories. If that fails,
    /// each log syncs its own files and may fail individually.
    async fn settle(&self, rt: &Rt) -> bool {
        let dirs = self.partitions.iter();
        let dirs = dirs.map(|(topic, partition)| self.path.join(partition_dir(topic, *partition)));
        let settled = rt.sync_trees(&self.path, dirs.collect()).await;
        if let Err(error) = &settled {
            tracing::warn!(path = %self.path.display(), %error, "failed to sync the whole log directory, will sync each log separately");
        }
        settled.is_ok()
    }

    /// Checks that the records left by a crash in the journals can be replayed into their logs, one
    /// journal after the other. Changes nothing.
    ///
    /// # Errors
    /// The errors of [`LeftoverJournal::check`].
    pub fn check_journals<'a>(&'a self, rt: &'a Rt) -> LocalBoxFuture<'a, Result<(), DirError>> {
        Box::pin(async move {
            for mut journal in LeftoverJournal::list(rt, self).await? {
                journal.check(rt).await?;
            }
            Ok(())
        })
    }

    /// Replays the [checked](Self::check_journals) journals, one after the other. Call it once, before
    /// [`DirContents::begin`].
    ///
    /// # Errors
    /// The errors of [`LeftoverJournal::replay`].
    pub fn replay_journals<'a>(
        &'a self,
        rt: &'a Rt,
        is_enabled: bool,
    ) -> LocalBoxFuture<'a, Result<(), DirError>> {
        Box::pin(async move {
            let mut replayed = ReplayTotals::default();
            for journal in LeftoverJournal::list(rt, self).await? {
                replayed.add(journal.replay(rt, is_enabled).await?);
            }
            self.log_replay(replayed);
            Ok(())
        })
    }

    /// Logs what the replay of this directory's journals has done, if anything.
    pub fn log_replay(&self, replayed: ReplayTotals) {
        if replayed.journals > 0 {
            let (path, logs, bytes) = (self.path.display(), replayed.logs, replayed.bytes);
            tracing::info!(%path, logs, bytes, "the commit journal was replayed");
        }
    }

    /// Writes the offsets of all cores' logs into the files that Kafka reads. One caller at a time.
    ///
    /// # Errors
    /// Any file system error. Each file then has either its old or its new content.
    pub fn write_positions<'a>(
        &'a self,
        rt: &'a Rt,
        positions: &'a SortedMap<TopicPartition, CheckpointOffsets>,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move { OffsetTexts::of(positions).write(rt, &self.path).await })
    }

    /// Records a clean shutdown with `broker_epoch`. All logs must be closed, every core must have
    /// written its final checkpoint, and `positions` must cover all logs.
    ///
    /// # Errors
    /// Any file system error. The next start then treats the shutdown as a crash.
    pub fn end<'a>(
        &'a self,
        rt: &'a Rt,
        positions: &'a SortedMap<TopicPartition, CheckpointOffsets>,
        broker_epoch: i64,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            self.write_positions(rt, positions).await?;
            CleanShutdown { broker_epoch }.write(rt, &self.path).await?;
            let stopped = DirStateFile { generation: self.generation, stopped: Some(broker_epoch) };
            stopped.write(rt, &self.path).await
        })
    }

    /// Whether the directory had a partition of this name when it was read.
    #[must_use]
    pub fn holds(&self, topic: &str, partition: i32) -> bool {
        let wanted = (topic, partition);
        self.partitions.binary_search_by(|(t, p)| (t.as_str(), *p).cmp(&wanted)).is_ok()
    }

    /// Whether Kafka's offset files listed a partition of this name when they were read.
    #[must_use]
    pub fn lists(&self, topic: &str, partition: i32) -> bool {
        let name = (topic.to_owned(), partition);
        let files =
            [&self.recovery_points, &self.high_watermarks, &self.log_starts, &self.cleaned_through];
        files.iter().any(|offsets| offsets.contains_key(&name))
    }

    /// Whether an earlier run had this partition's log in this directory.
    #[must_use]
    pub fn knows(&self, topic_id: TopicId, partition: i32) -> bool {
        self.entries_of(topic_id, partition).next().is_some()
    }

    /// The topic ids and partitions of the logs that an earlier run had in this directory.
    pub(super) fn known_logs(&self) -> SortedSet<(Uuid, i32)> {
        self.checkpoints.values().flatten().map(Entry::key).collect()
    }

    /// Whether no other program has used the directory since our last run.
    pub(super) fn is_ours(&self) -> bool {
        self.own.is_some()
    }

    /// Disregards a log's checkpoint entries, because the partition has moved to another broker.
    pub fn forget(&self, topic_id: TopicId, partition: PartitionId) {
        let mut gone = self.outdated.gone.lock().unwrap_or_else(PoisonError::into_inner);
        gone.insert((topic_id.0, partition.0));
    }

    /// Whether this log was here but has since moved to another broker.
    #[must_use]
    pub fn has_forgotten(&self, topic_id: TopicId, partition: i32) -> bool {
        let gone = self.outdated.gone.lock().unwrap_or_else(PoisonError::into_inner);
        gone.contains(&(topic_id.0, partition))
    }

    fn entries_of(&self, topic_id: TopicId, partition: i32) -> impl Iterator<Item = &Entry> {
        let key = (topic_id.0, partition);
        let is_gone = self.has_forgotten(topic_id, partition);
        let checkpoints = self.checkpoints.values().filter(move |_| !is_gone);
        checkpoints.filter_map(move |entries| {
            entries.binary_search_by_key(&key, Entry::key).ok().map(|at| &entries[at])
        })
    }

    /// One entry that can stand for all of a log's entries.
    fn best_entry(&self, topic_id: TopicId, partition: i32) -> Option<Entry> {
        let entries = self.entries(topic_id, partition);
        let log_start = entries.iter().map(|entry| entry.log_start).max()?;
        entries.into_iter().next().map(|entry| Entry { log_start, ..entry })
    }

    /// A log's entries in all checkpoints, highest offset first.
    fn entries(&self, topic_id: TopicId, partition: i32) -> Vec<Entry> {
        let mut entries: Vec<Entry> = self.entries_of(topic_id, partition).cloned().collect();
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.offset));
        entries
    }
}

/// The entries of the checkpoints among a directory's `files` that are of our generation, by core.
async fn read_checkpoints(
    rt: &Rt,
    dir: &Path,
    files: &[DirEntry],
    own: Option<DirStateFile>,
) -> Result<SortedMap<u16, Vec<Entry>>, DirError> {
    let mut checkpoints = SortedMap::new();
    for core in files.iter().filter_map(|it| Checkpoint::parse_name(&it.name.to_string_lossy())) {
        let path = dir.join(Checkpoint::file_name(core));
        let bytes = rt.read_file(&path, CHECKPOINT_MAX).await;
        let bytes = bytes.map_err(|error| DirError::io("read", &path, &error))?;
        match Checkpoint::decode(&bytes) {
            Ok(mut found) if own.is_some_and(|own| own.generation == found.generation) => {
                found.entries.sort_by_key(Entry::key);
                checkpoints.insert(core, found.entries);
            }
            Ok(_) => {}
            Err(error @ OwnFileError::Newer { .. }) => {
                return Err(DirError::unreadable(&path, error.to_string()));
            }
            Err(OwnFileError::Damaged) => {
                tracing::warn!(path = %path.display(), "ignoring a damaged checkpoint file, will recover the logs from their segments");
            }
        }
    }
    Ok(checkpoints)
}

impl LogDir {
    /// Creates this core's handle to a directory that has been read.
    #[must_use]
    pub fn attach(rt: &Rt, contents: &Arc<DirContents>) -> Rc<Self> {
        let directory = contents.meta.directory_id.unwrap_or(Uuid::ZERO);
        let dir = Rc::new(Self {
            journal: Journal::new(rt, &contents.path, directory, &contents.journal),
            rt: rt.clone(),
            contents: Arc::clone(contents),
            failure: RefCell::new(None),
            deleted: RefCell::default(),
            ledger: ledger::Ledger::default(),
            ledger_file: ledger_file::LedgerFile::default(),
            checkpoints: checkpoints::Checkpoints::default(),
            fresh: fresh::Fresh::default(),
            closed: closed::Closed::default(),
            long_files: Rc::default(),
            tier_reserve: Reserve::for_uploads(rt, &contents.path),
        });
        let mine = contents.checkpoints.get(&rt.core().0);
        dir.inherit(mine.into_iter().flatten().cloned());
        dir
    }

    /// Uses a commit journal from now on, if these limits allow one.
    pub fn set_journal(&self, limits: JournalLimits) {
        self.journal.set_limits(limits);
    }

    /// Bytes in use in the journal, which the segment files may not have yet. Core 0 reports them for all
    /// cores, so that the sum over the cores is right.
    #[must_use]
    pub fn journal_used_bytes(&self) -> u64 {
        if self.rt.core().0 == 0 { self.journal.used_bytes() } else { 0 }
    }

    /// The space that lets uploads go on when the disk is full.
    #[must_use]
    pub fn tier_reserve(&self) -> &Reserve {
        &self.tier_reserve
    }

    pub(crate) fn journal(&self) -> &Rc<Journal> {
        &self.journal
    }

    pub(super) fn long_files(&self) -> &Rc<LongFiles> {
        &self.long_files
    }

    /// Syncs this core's logs that have bytes in the journal, and stops using it. It is empty once every core
    /// has done this.
    ///
    /// # Errors
    /// Fails if the journal holds data that could not be synced to its log, or if it cannot be
    /// written.
    pub fn close_journal(&self) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move { self.journal.close().await })
    }

    /// A log's checkpoint entries from earlier runs, highest offset first. Each must be verified
    /// before use.
    pub(crate) fn entries(&self, topic_id: TopicId, partition: i32) -> Vec<Entry> {
        self.contents.entries(topic_id, partition)
    }

    /// A number that changes whenever another program, such as Kafka, may have used the directory.
    pub(crate) fn generation(&self) -> u64 {
        self.contents.generation
    }

    pub(crate) fn rt(&self) -> &Rt {
        &self.rt
    }

    /// Whether no other program has used the directory since our last run. This says nothing about a log that
    /// we have never opened, which is one without checkpoint entries.
    pub(crate) fn is_ours(&self) -> bool {
        self.contents.is_ours()
    }

    /// The message of `error`, preceded by this directory's path unless it already contains it.
    #[must_use]
    pub fn error_with_path(&self, error: &LogError) -> String {
        let (path, message) = (self.path().display().to_string(), error.to_string());
        if message.contains(&path) { message } else { format!("{path}: {message}") }
    }

    /// The path of the log directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.contents.path
    }

    /// The directory's contents at startup.
    #[must_use]
    pub fn contents(&self) -> &DirContents {
        &self.contents
    }

    /// Why the directory is offline, if it is.
    #[must_use]
    pub fn failure(&self) -> Option<Arc<str>> {
        self.failure.borrow().clone()
    }

    /// Takes the directory offline on this core: nothing is opened in it any more.
    pub fn fail(&self, reason: &str) {
        let mut failure = self.failure.borrow_mut();
        if failure.is_none() {
            tracing::error!(path = %self.path().display(), reason, "a log directory went offline");
            *failure = Some(Arc::from(reason));
        }
    }

    /// Directory of a partition.
    #[must_use]
    pub fn partition_path(&self, topic: &str, partition: i32) -> PathBuf {
        self.path().join(super::names::partition_dir(topic, partition))
    }
}

impl Drop for LogDir {
    fn drop(&mut self) {
        // Break the reference cycle between the journal and its logs.
        self.journal.forget();
    }
}

/// Whether a name may appear in an unformatted directory: files left by file systems or people, or
/// written by the node before it formats.
fn harmless(name: &str) -> bool {
    name == "lost+found"
        || name == REMOTE_INDEX_CACHE
        || name.starts_with('.')
        || name.starts_with("odradek")
        || name.ends_with(".tmp")
}

/// Kafka's cache of tiered topics' indexes. Kafka recreates the directory if it is missing.
const REMOTE_INDEX_CACHE: &str = "remote-log-index-cache";
/// Kafka's lock file; holding it keeps Kafka out as well.
const LOCK_FILE: &str = ".lock";
/// Maximum size of a core's checkpoint, enough for a million partitions just before the file is compacted.
const CHECKPOINT_MAX: usize = 4 << 30;
/// `meta.properties` has four short lines.
const META_MAX: usize = 64 << 10;
