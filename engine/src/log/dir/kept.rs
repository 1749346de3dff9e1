//! The replicas of deleted topics during their grace period. The broker decides how long they stay.
//!
//! ```text
//! t-0 ─ sync, note, rename ─▶ t-0.kept…-delete ─┬─ new topic id, rename ─▶ u-0, opened as after a crash
//!                                               └─ note removed ─▶ removed
//! ```
//!
//! The [note](Note) has the log's last checkpoint entry. A directory without it counts as no replica, so one that is
//! half removed never comes back. A log that had failed or was offline is kept too, but its note marks it as
//! *incomplete*. A task takes a log out of the shared list before it changes it.

use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use lean::SortedMap;

use super::super::checkpoint::Entry;
use super::super::clean::Progress;
use super::super::dir_move::{Note, forget_note};
use super::super::names::{CATALOG_FILE, DirKind, dir_kind, kept_dir};
use super::super::open::{METADATA_FILE, metadata_text, topic_id};
use super::super::truncate::remove_if_there;
use super::super::{FileKind, Log, LogSpec, start_file};
use super::{LogDir, deleted};
use crate::error::LogError;
use crate::ids::{PartitionId, TopicId};
use crate::rt::DirEntry;

/// The kept logs of one log directory. All cores share the list.
#[derive(Debug, Default)]
pub struct KeptLogs(Mutex<Lists>);

#[derive(Debug, Default)]
struct Lists {
    logs: SortedMap<Key, KeptLog>,
    /// For each undeleted topic that may have logs here, the deleted one and the time of its deletion.
    origins: SortedMap<TopicId, (TopicId, i64)>,
}

/// The time of the deletion, the topic id and the partition. So the oldest deletion comes first.
type Key = (i64, TopicId, i32);

/// A replica of a deleted topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptLog {
    /// The id of the deleted topic.
    pub topic_id: TopicId,
    /// Index within the topic.
    pub partition: i32,
    /// The time of the deletion. A mirror or a restore can bring an id back, so the id alone names no deletion.
    pub deleted_ms: i64,
    /// The size of its files; `None` until it is [measured](LogDir::measure_kept).
    pub bytes: Option<u64>,
    /// Whether the measurement has found that it may lack records.
    pub is_incomplete: bool,
    name: String,
}

/// What a kept log has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptOffsets {
    /// The log start offset.
    pub log_start: i64,
    /// The base offset of the first segment.
    pub local_start: i64,
    /// The records below this offset were committed and synced.
    pub committed_end: i64,
    /// Whether it had failed or was offline, so that it may lack any of its records.
    pub is_incomplete: bool,
}

impl KeptLog {
    fn named(name: &str) -> Option<Self> {
        let DirKind::Kept { topic_id, partition, deleted_ms } = dir_kind(name)? else {
            return None;
        };
        let (topic_id, name) = (TopicId(topic_id), name.to_owned());
        Some(Self { topic_id, partition, deleted_ms, bytes: None, is_incomplete: false, name })
    }

    /// The name that its topic had. One of more than 190 bytes may be shortened.
    #[must_use]
    pub fn topic(&self) -> &str {
        let partition = self.name.rsplit_once('.').map_or("", |it| it.0);
        partition.rsplit_once('-').map_or("", |it| it.0)
    }

    fn key(&self) -> Key {
        (self.deleted_ms, self.topic_id, self.partition)
    }
}

impl KeptLogs {
    pub(super) fn among(entries: &[DirEntry]) -> Self {
        let names = entries.iter().filter(|it| it.is_dir).filter_map(|it| it.name.to_str());
        let logs = names.filter_map(KeptLog::named).map(|it| (it.key(), it)).collect();
        Self(Mutex::new(Lists { logs, origins: SortedMap::new() }))
    }

    /// The first log of each deletion, the oldest deletion first.
    #[must_use]
    pub fn deletions(&self) -> Vec<KeptLog> {
        let (lists, mut firsts) = (self.lists(), Vec::new());
        let mut next = lists.logs.values().next();
        while let Some(first) = next {
            firsts.push(first.clone());
            let after = Bound::Excluded((first.deleted_ms, first.topic_id, i32::MAX));
            next = lists.logs.range((after, Bound::Unbounded)).map(|it| it.1).next();
        }
        firsts
    }

    /// The logs of one deletion.
    #[must_use]
    pub fn of(&self, topic_id: TopicId, deleted_ms: i64) -> Vec<KeptLog> {
        let keys = (deleted_ms, topic_id, 0)..=(deleted_ms, topic_id, i32::MAX);
        self.lists().logs.range(keys).map(|(_, log)| log.clone()).collect()
    }

    /// The size of all logs that were measured.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.lists().logs.values().filter_map(|it| it.bytes).sum()
    }

    /// Gives the logs of a deletion to the topic `heir`. Call this before its partitions are placed.
    pub fn bequeath(&self, topic_id: TopicId, deleted_ms: i64, heir: TopicId) {
        if !self.of(topic_id, deleted_ms).is_empty() {
            self.lists().origins.insert(heir, (topic_id, deleted_ms));
        }
    }

    /// Forgets an heir that was deleted.
    pub fn forget_heir(&self, heir: TopicId) {
        self.lists().origins.remove(&heir);
    }

    /// Whether a log waits here for this partition of an undeleted topic.
    #[must_use]
    pub fn awaits(&self, heir: TopicId, partition: PartitionId) -> bool {
        self.inherited(heir, partition).is_some()
    }

    pub(crate) fn is_heir(&self, topic_id: TopicId) -> bool {
        self.lists().origins.contains_key(&topic_id)
    }

    fn inherited(&self, heir: TopicId, partition: PartitionId) -> Option<KeptLog> {
        let lists = self.lists();
        let (topic_id, deleted_ms) = *lists.origins.get(&heir)?;
        lists.logs.get(&(deleted_ms, topic_id, partition.0)).cloned()
    }

    fn insert(&self, log: KeptLog) {
        self.lists().logs.insert(log.key(), log);
    }

    fn take(&self, log: &KeptLog) -> Option<KeptLog> {
        self.lists().logs.remove(&log.key())
    }

    fn lists(&self) -> MutexGuard<'_, Lists> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Log {
    /// Syncs and closes the log, and moves it among the kept ones. It has no role any more. Returns the error because of
    /// which it counts as incomplete, if there is one.
    pub(crate) async fn keep_deleted(
        self: &Rc<Self>,
        deleted_ms: i64,
    ) -> Result<Option<LogError>, LogError> {
        let (dir, flaw) = (self.site.dir(), self.note_deletion().await.err());
        let name =
            kept_dir(&self.site.topic, self.site.partition, self.site.topic_id.0, deleted_ms);
        if flaw.is_some() {
            // An abandoned log keeps its journal entries until its directory is renamed.
            self.abandon();
        }
        match flaw {
            None => self.set_aside(&name).await?,
            // The log would be the first to give way, and its deletion frees the space at once.
            Some(error) if error.lacks_room() => return Err(error),
            Some(_) => {
                dir.note_incomplete(&self.site.path(), self.bare_entry()).await;
                self.rename_closed(&name, false).await?
            }
        };
        dir.list_kept(&name).await;
        Ok(flaw)
    }

    async fn note_deletion(self: &Rc<Self>) -> Result<(), LogError> {
        let syncing = pin!(async {
            // The journal's entries are about to be cancelled, so the segments must have all records.
            let _appends = self.append_lock.lock().await;
            self.check_open()?;
            self.appender().drain().await
        });
        // A deletion is the remedy for a full disk, so it must not wait for space.
        self.unless_stalled(syncing).await??;
        self.unless_stalled(pin!(self.checkpoint())).await??;
        let dir = self.site.dir();
        let entry = dir.ledger.entry(self.key()).unwrap_or_else(|| self.bare_entry());
        dir.write_note(&self.site.path(), &Note::of_deletion(entry)).await
    }
}

impl LogSpec {
    /// For a log that comes from a deleted topic. What the log directory knows of its name is about another log.
    pub(crate) fn after_undelete(self) -> Self {
        Self {
            log_start: None,
            cleaned_through: None,
            recovery_point: None,
            settled: false,
            had_clean_shutdown: false,
            ..self
        }
    }
}

impl LogDir {
    /// Keeps a log that is not open. Returns whether it counts as complete: it `is_untouched` by this process, as when
    /// its topic was deleted while the node was down, and a checkpoint shows where it ends.
    ///
    /// # Errors
    /// Fails if its directory cannot be renamed durably.
    pub fn keep_unopened<'a>(
        self: &'a Rc<Self>,
        (topic, id): (&'a str, TopicId),
        partition: i32,
        deleted_ms: i64,
        is_untouched: bool,
    ) -> LocalBoxFuture<'a, Result<bool, LogError>> {
        Box::pin(async move {
            let (from, key) = (self.partition_path(topic, partition), (id.0, partition));
            // A crash may have come between the note and the rename.
            let noted = Note::read(&self.rt, &from).await;
            let files = self.files_in(&from).await;
            let may_be_complete = is_untouched
                && files.is_ok()
                && noted.as_ref().is_ok_and(|it| !it.as_ref().is_some_and(Note::is_of_incomplete))
                && !self.contents.journal.replayed.has_unreplayed(key);
            let entries = self.contents.best_entry(id, partition).into_iter();
            let entries = entries.chain(noted.ok().flatten().map(|it| it.entry));
            let entry = entries.filter(|it| it.key() == key).max_by_key(|it| it.offset);
            let floor = start_file::Found::of_log(key, &files.unwrap_or_default()).offset;
            let starts = [entry.as_ref().map(|it| it.log_start), floor];
            let starts = starts.into_iter().chain([self.ledger.entry(key).map(|it| it.log_start)]);
            let log_start = starts.flatten().max().unwrap_or(0);
            let is_complete = match entry.filter(|_| may_be_complete) {
                Some(entry) => {
                    let note = Note::of_deletion(Entry { log_start, ..entry });
                    self.write_note(&from, &note).await.is_ok()
                }
                None => false,
            };
            if !is_complete {
                self.note_incomplete(&from, Entry::bare(key, log_start)).await;
            }
            let name = kept_dir(topic, partition, id.0, deleted_ms);
            let renamed = self.rt.rename(&from, &self.path().join(&name)).await;
            renamed.map_err(|error| LogError::io("rename", &from, &error))?;
            // The expiry must find the log even if the sync fails.
            self.list_kept(&name).await;
            self.sync_names().await?;
            self.forget(id, PartitionId(partition));
            Ok(is_complete)
        })
    }

    /// If this fails, the files are kept all the same, but no undelete uses them.
    async fn note_incomplete(&self, dir: &Path, entry: Entry) {
        if let Err(error) = self.write_note(dir, &Note::of_incomplete(entry)).await {
            tracing::warn!(%error, "a replica of a deleted topic is kept only as files");
            // An older note would make the log count as complete.
            drop(forget_note(&self.rt, dir).await);
        }
    }

    /// Makes the log that [awaits](KeptLogs::awaits) a partition of the undeleted topic that partition's directory,
    /// if there is one. An incomplete log is used only if the partition `is_lost`: an election would take it for
    /// one that has all records. Every step may be repeated after a failure or a crash.
    ///
    /// # Errors
    /// Any file system error.
    pub fn inherit_log<'a>(
        &'a self,
        (topic, heir): (&'a str, TopicId),
        partition: PartitionId,
        is_lost: bool,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let (kept, to) = (&self.contents.kept, self.partition_path(topic, partition.0));
            let log = kept.inherited(heir, partition).and_then(|it| kept.take(&it));
            let Some(log) = log else { return Ok(()) };
            let moving = async {
                let found = topic_id(&self.rt, &to).await;
                if found == Some(heir) || !self.give_new_id(&log, heir, is_lost).await? {
                    return Ok(false);
                }
                if found.is_some() {
                    self.set_aside(topic, partition.0).await?;
                }
                let from = self.path_of(&log);
                let renamed = self.rt.rename(&from, &to).await;
                renamed.map_err(|error| LogError::io("rename", &from, &error))?;
                self.sync_names().await.map(|()| true)
            };
            let moved = moving.await;
            if !matches!(moved, Ok(true)) {
                kept.insert(log);
            }
            moved.map(drop)
        })
    }

    /// Rewrites the files that depend on the topic id. Returns false if the directory counts as no replica.
    async fn give_new_id(
        &self,
        log: &KeptLog,
        heir: TopicId,
        is_lost: bool,
    ) -> Result<bool, LogError> {
        let (rt, dir) = (&self.rt, self.path_of(log));
        let note = Note::read(rt, &dir).await?.filter(|it| is_lost || !it.is_of_incomplete());
        let Some(note) = note else { return Ok(false) };
        let (old, new) = ((log.topic_id.0, log.partition), (heir.0, log.partition));
        let files = self.files_in(&dir).await?;
        if local_start(&files).is_none() {
            return Ok(false);
        }
        for file in files {
            if let Some(name) = Progress::renamed(&file.name.to_string_lossy(), old, new) {
                let renamed = rt.rename(&dir.join(&file.name), &dir.join(name)).await;
                renamed.map_err(|error| LogError::io("rename a file in", &dir, &error))?;
            }
        }
        // The heir's remote segments are copies with other ids.
        remove_if_there(rt, &dir.join(CATALOG_FILE)).await?;
        let entry = Entry { topic_id: heir.0.0, ..note.entry };
        self.write_note(&dir, &Note::of_deletion(entry)).await?;
        let path = dir.join(METADATA_FILE);
        let written = rt.replace_file(&path, &metadata_text(heir)).await;
        written.map(|()| true).map_err(|error| LogError::io("write", &path, &error))
    }

    /// The offsets of a kept log; `None` if it counts as no replica, or cannot be read.
    pub fn kept_offsets<'a>(&'a self, log: &'a KeptLog) -> LocalBoxFuture<'a, Option<KeptOffsets>> {
        Box::pin(async move {
            let dir = self.path_of(log);
            let note = Note::read(&self.rt, &dir).await.ok()??;
            let (is_incomplete, entry) = (note.is_of_incomplete(), note.entry);
            let local_start = local_start(&self.files_in(&dir).await.ok()?)?;
            let committed_end = entry.offset.min(entry.high_watermark);
            Some(KeptOffsets {
                log_start: entry.log_start,
                local_start,
                committed_end,
                is_incomplete,
            })
        })
    }

    /// Gives a kept log its size and finds out whether it is incomplete, unless that is done. Returns it with both.
    pub fn measure_kept<'a>(&'a self, log: &'a KeptLog) -> LocalBoxFuture<'a, KeptLog> {
        Box::pin(async move {
            let (mut log, dir) = (log.clone(), self.path_of(log));
            if log.bytes.is_none() {
                let files = self.files_in(&dir).await.unwrap_or_default();
                log.bytes = Some(files.iter().map(|it| it.len).sum());
                let note = Note::read(&self.rt, &dir).await;
                log.is_incomplete = note.is_ok_and(|it| it.is_none_or(|it| it.is_of_incomplete()));
                if let Some(listed) = self.contents.kept.lists().logs.get_mut(&log.key()) {
                    listed.clone_from(&log);
                }
            }
            log
        })
    }

    /// Removes a kept log, unless another task has taken it. With `is_urgent` its space is free when this returns.
    /// Otherwise the files go in steps, like those of any deleted partition.
    ///
    /// # Errors
    /// Any file system error. The log then stays in the list, for another attempt.
    pub fn remove_kept<'a>(
        &'a self,
        log: &'a KeptLog,
        is_urgent: bool,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let Some(log) = self.contents.kept.take(log) else { return Ok(()) };
            let dir = self.path_of(&log);
            let removing = async {
                match forget_note(&self.rt, &dir).await {
                    Err(LogError::Io { kind: io::ErrorKind::NotFound, .. }) => return Ok(()),
                    forgotten => forgotten?,
                }
                if !is_urgent {
                    self.delete_later(vec![dir.clone()], Duration::ZERO);
                    return Ok(());
                }
                let removed = deleted::remove(&self.rt, &dir).await;
                removed.map_err(|error| LogError::io("remove", &dir, &error))?;
                // A file system frees the blocks only with its next commit.
                drop(self.rt.sync_dir(self.path()).await);
                Ok(())
            };
            let removed = removing.await;
            removed.inspect_err(|_| self.contents.kept.insert(log))
        })
    }

    async fn list_kept(&self, name: &str) {
        let log = KeptLog::named(name).expect("a topic's name is not empty");
        self.contents.kept.insert(log.clone());
        self.measure_kept(&log).await;
    }

    async fn write_note(&self, dir: &Path, note: &Note) -> Result<(), LogError> {
        let path = dir.join(Note::FILE);
        let written = self.rt.replace_file(&path, &note.encode()).await;
        written.map_err(|error| LogError::io("write", &path, &error))
    }

    async fn sync_names(&self) -> Result<(), LogError> {
        let synced = self.rt.sync_dir(self.path()).await;
        synced.map_err(|error| LogError::io("sync", self.path(), &error))
    }

    async fn files_in(&self, dir: &Path) -> Result<Vec<DirEntry>, LogError> {
        self.rt.list_dir(dir).await.map_err(|error| LogError::io("list", dir, &error))
    }

    fn path_of(&self, log: &KeptLog) -> PathBuf {
        self.path().join(&log.name)
    }
}

/// The base offset of the first segment. A directory without segments counts as no replica.
fn local_start(files: &[DirEntry]) -> Option<i64> {
    let kinds = files.iter().filter_map(|it| FileKind::parse(it.name.to_str()?));
    kinds.filter(|it| it.0 == FileKind::Log).map(|it| it.1).min()
}
