//! Delayed removal of the files of deleted partitions.
//!
//! A delete becomes durable by renaming the directory. Readers that still hold its files can
//! finish. The files are removed after `file.delete.delay.ms`, or after a restart, which finds the
//! renamed directories.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use cold::Sort;
use futures_util::future::LocalBoxFuture;
use wire::primitives::Uuid;

use super::super::names::deleted_dir_name;
use super::super::open::{METADATA_FILE, topic_id};
use super::super::relocate::Note;
use super::LogDir;
use crate::error::{LogError, is_full};
use crate::ids::TopicId;
use crate::rt::{Instant, Rt};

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

    /// Removes directories whose delay has passed. Called by the core's housekeeping.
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
                let Some((_, paths)) = due else { return };
                for path in paths {
                    if let Err(error) = remove(&self.rt, &path).await {
                        tracing::warn!(path = %path.display(), %error, "failed to remove the files of a deleted partition or segment");
                    }
                }
                self.rt.yield_now().await;
            }
        })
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
    names.cold_sort();
    for name in names.iter().rev() {
        remove(rt, &from.join(name)).await?;
    }
    rt.sync_dir(from).await?;
    rt.remove_dir_all(from).await
}

async fn remove(rt: &Rt, path: &Path) -> io::Result<()> {
    let result = match rt.list_dir(path).await {
        Ok(_) => rt.remove_dir_all(path).await,
        Err(_) => rt.remove_file(path).await,
    };
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
