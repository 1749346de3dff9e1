//! Delayed removal of the files of deleted partitions.
//!
//! A delete becomes durable by renaming the directory. Readers that still hold its files can
//! finish. The files are removed after `file.delete.delay.ms`, or after a restart, which finds the
//! renamed directories.
//!
//! While clients use the drive, the removal goes in steps, which take turns with their syncs. A step cuts a piece off a
//! large file, or removes one segment or one directory of small files.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use wire::primitives::Uuid;

use super::super::Work;
use super::super::dir_move::{Note, forget_note};
use super::super::names::deleted_dir_name;
use super::super::open::{METADATA_FILE, topic_id};
use super::LogDir;
use crate::error::{LogError, is_full};
use crate::ids::{PartitionId, TopicId};
use crate::rt::{Instant, Rt};
use crate::waiters::TaskSlot;

/// An unused path in the log directory `root` for a partition directory that awaits removal.
pub(super) fn deleted_path(rt: &Rt, root: &Path, topic: &str, partition: i32) -> PathBuf {
    let mut unique = [0; 16];
    rt.fill_random(&mut unique);
    root.join(deleted_dir_name(topic, partition, Uuid(unique)))
}

/// Paths that await removal, ordered by due time.
#[derive(Default)]
pub(super) struct PendingDeletes {
    queue: VecDeque<(Instant, Vec<PathBuf>)>,
    task: TaskSlot,
}

impl LogDir {
    /// Removes `paths` (files, or one directory) once `delay` has passed and
    /// [`LogDir::remove_due`] is called.
    pub fn delete_later(&self, paths: Vec<PathBuf>, delay: Duration) {
        let due = self.rt.now() + delay;
        let mut deleted = self.deleted.borrow_mut();
        let at = deleted.queue.partition_point(|(other, _)| *other <= due);
        deleted.queue.insert(at, (due, paths));
    }

    /// Schedules the removal of directories that the previous process had marked as deleted. Call
    /// it on one core only.
    pub fn delete_leftovers(&self) {
        let left = &self.contents.deleted;
        left.iter().for_each(|path| self.delete_later(vec![path.clone()], Duration::ZERO));
    }

    /// Deletes the directory of a partition that is not open, as deleting an open one does: it is
    /// renamed, and removed later.
    ///
    /// # Errors
    /// Fails if the directory cannot be renamed, or the rename cannot be synced.
    pub fn discard<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let from = self.partition_path(topic, partition);
            let renamed = self.put_away(&from, &self.deleted_path(topic, partition)).await;
            renamed.map_err(|error| LogError::io("rename", &from, &error))
        })
    }

    /// Forgets how far a log had reached whose segments are gone, so that it can begin empty.
    ///
    /// # Errors
    /// Fails if the note of a move or of an undelete cannot be removed from its directory.
    pub async fn forget_missing(
        &self,
        (topic, id): (&str, TopicId),
        partition: PartitionId,
    ) -> Result<(), LogError> {
        self.contents().forget(id, partition);
        match forget_note(&self.rt, &self.partition_path(topic, partition.0)).await {
            Err(LogError::Io { kind: io::ErrorKind::NotFound, .. }) => Ok(()),
            forgotten => forgotten,
        }
    }

    /// Renames a directory and schedules its removal.
    pub(super) async fn put_away(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.rename_or_remove(from, to).await?;
        self.rt.sync_dir(self.path()).await?;
        self.delete_later(vec![to.to_owned()], Duration::ZERO);
        Ok(())
    }

    /// As [`rename_or_remove`].
    pub(in crate::log) async fn rename_or_remove(&self, from: &Path, to: &Path) -> io::Result<()> {
        rename_or_remove(&self.rt, from, to).await
    }

    /// As [`deleted_path`], in this directory.
    pub(crate) fn deleted_path(&self, topic: &str, partition: i32) -> PathBuf {
        deleted_path(&self.rt, self.path(), topic, partition)
    }

    /// The topic id in a partition's directory, if there is one.
    pub fn topic_of<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
    ) -> LocalBoxFuture<'a, Option<TopicId>> {
        Box::pin(async move { topic_id(&self.rt, &self.partition_path(topic, partition)).await })
    }

    /// Whether the partition's directory exists but is empty, as after a creation that failed on a
    /// full disk.
    pub async fn is_bare(&self, topic: &str, partition: i32) -> bool {
        let listed = self.rt.list_dir(&self.partition_path(topic, partition)).await;
        let is_unfinished = |name: &str| name.ends_with(".tmp");
        listed.is_ok_and(|listed| {
            listed.iter().all(|entry| is_unfinished(&entry.name.to_string_lossy()))
        })
    }

    /// Starts [`LogDir::remove_due`] in the background, if it has work. Called by the core's housekeeping.
    pub fn remove_due_soon(self: &Rc<Self>) {
        let deleted = self.deleted.borrow();
        let is_due = deleted.queue.front().is_some_and(|(at, _)| *at <= self.rt.now());
        if is_due && let Some(guard) = deleted.task.try_take() {
            let dir = Rc::clone(self);
            let removal = async move {
                let _guard = guard;
                dir.remove_due().await
            };
            self.rt.spawn("file removal", removal).detach();
        }
    }

    /// Removes the files and directories whose delay has passed.
    pub fn remove_due(self: &Rc<Self>) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            loop {
                let due = {
                    let mut deleted = self.deleted.borrow_mut();
                    match deleted.queue.front() {
                        Some((at, _)) if *at <= self.rt.now() => deleted.queue.pop_front(),
                        _ => None,
                    }
                };
                let Some((due_at, paths)) = due else { return };
                // The directory whose renames are known to be durable.
                let mut synced = None;
                for path in &paths {
                    if let Err(error) = self.remove_in_steps(path, due_at, &mut synced).await {
                        tracing::warn!(path = %path.display(), %error, "failed to remove the files of a deleted partition or segment");
                    }
                }
                self.rt.yield_now().await;
            }
        })
    }

    /// Removes a directory, or one file of a segment.
    async fn remove_in_steps<'a>(
        &self,
        path: &'a Path,
        due_at: Instant,
        synced: &mut Option<&'a Path>,
    ) -> io::Result<()> {
        let (name, parent) = (path.to_string_lossy(), path.parent().unwrap_or(path));
        let is_segment = name.ends_with(".log.deleted");
        let is_side_file = !is_segment && name.ends_with(".deleted");
        if is_side_file || !self.goes_in_steps(due_at) {
            return remove(&self.rt, path).await;
        }
        if !is_segment {
            self.shorten_segments(path, due_at).await;
        } else if *synced == Some(parent) || self.rt.sync_dir(parent).await.is_ok() {
            // Without that sync, a power loss could bring a shortened file back under its old name.
            *synced = Some(parent);
            self.shorten(path, due_at).await;
        }
        let began = self.rt.now();
        remove(&self.rt, path).await?;
        // The file system would otherwise collect many removals, and free all their blocks with its next commit.
        drop(self.rt.sync_dir(parent).await);
        self.let_clients_in(began).await;
        Ok(())
    }

    /// Shortens the large files in the directory of a deleted partition. Its removal reports any errors.
    async fn shorten_segments(&self, dir: &Path, due_at: Instant) {
        let files = self.rt.list_dir(dir).await.unwrap_or_default();
        for file in files.iter().filter(|file| file.len > SMALL_BYTES) {
            let file = dir.join(&file.name);
            if self.shorten(&file, due_at).await {
                // Removing the rests of all shortened files at once would stall the drive too.
                drop(self.rt.remove_file(&file).await);
            }
        }
    }

    /// Returns whether this call has cut anything.
    async fn shorten(&self, path: &Path, due_at: Instant) -> bool {
        let mut has_cut = false;
        while self.goes_in_steps(due_at) {
            let began = self.rt.now();
            if !self.rt.shorten_unused(path, STEP_BYTES, SMALL_BYTES).await.unwrap_or(false) {
                break;
            }
            has_cut = true;
            self.let_clients_in(began).await;
        }
        has_cut
    }

    /// Leaves the drive to the clients for as long as the step has taken that `began` then.
    async fn let_clients_in(&self, began: Instant) {
        let (drive, now) = (&self.contents.drive, self.rt.now());
        let took = now.since(began);
        let turn_at = drive.book_turn(Work::Deletion, now, took) + took.min(PAUSE_MAX);
        self.rt.sleep_until(turn_at.min(drive.clients_until())).await;
    }

    /// Whether files that became due at `due_at` are removed in steps. That helps only clients, and must not let
    /// the disk fill up.
    fn goes_in_steps(&self, due_at: Instant) -> bool {
        let now = self.rt.now();
        now < self.contents.drive.clients_until()
            && now < due_at + BACKLOG_MAX
            && !self.rt.is_stalled(self.path())
    }
}

/// Renames a directory for its removal. The longer name may need space, which only this deletion may free, so on
/// a full disk the directory is removed at once.
pub(super) async fn rename_or_remove(rt: &Rt, from: &Path, to: &Path) -> io::Result<()> {
    match rt.rename(from, to).await {
        Err(error) if is_full(&error) => {}
        renamed => return renamed,
    }
    // A crash leaves the oldest segments, and the files by which the next start goes on.
    let mut names: Vec<_> = rt.list_dir(from).await?.into_iter().map(|it| it.name).collect();
    names.retain(|name| name != METADATA_FILE && name != Note::FILE);
    names.sort();
    for name in names.iter().rev() {
        remove(rt, &from.join(name)).await?;
    }
    rt.sync_dir(from).await?;
    rt.remove_dir_all(from).await
}

pub(super) async fn remove(rt: &Rt, path: &Path) -> io::Result<()> {
    let result = match rt.list_dir(path).await {
        Ok(_) => rt.remove_dir_all(path).await,
        Err(_) => rt.remove_file(path).await,
    };
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// The bytes that one step frees.
const STEP_BYTES: u64 = 16 << 20;
/// A file of this size is removed without being shortened.
const SMALL_BYTES: u64 = 1 << 20;
/// A step that took longer was delayed by something else.
const PAUSE_MAX: Duration = Duration::from_millis(20);
/// Files that have been due for this long are removed at once. It is the default of `log.retention.check.interval.ms`,
/// so the deletions of one check may take until the next.
const BACKLOG_MAX: Duration = Duration::from_mins(5);
