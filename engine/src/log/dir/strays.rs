//! Stray partition directories: those that belong to no topic of the cluster.

use std::path::PathBuf;

use futures_util::future::LocalBoxFuture;
use wire::primitives::Uuid;

use super::super::names::stray_dir;
use super::super::open::METADATA_FILE;
use super::LogDir;
use crate::error::LogError;
use crate::ids::TopicId;
use crate::rt::DirEntry;

impl LogDir {
    /// Whether the partition's directory has records, but nothing shows that they are of topic `id`:
    /// `partition.metadata` is missing, and no checkpoint lists the log. They may be those of a deleted
    /// topic with the same name. A directory that Apache Kafka used last has no checkpoints to ask.
    pub fn is_unidentified<'a>(
        &'a self,
        topic: &'a str,
        id: TopicId,
        partition: i32,
    ) -> LocalBoxFuture<'a, bool> {
        Box::pin(async move {
            let was_there = self.is_ours() && self.contents().holds(topic, partition);
            if !was_there || self.contents().entries_of(id, partition).next().is_some() {
                return false;
            }
            let files = self.rt.list_dir(&self.partition_path(topic, partition)).await;
            files.is_ok_and(|files| {
                let is_segment = |file: &DirEntry| file.name.to_string_lossy().ends_with(".log");
                files.iter().all(|file| file.name != METADATA_FILE)
                    && files.iter().any(|file| is_segment(file) && file.len > 0)
            })
        })
    }

    /// Renames a stray partition's directory as Kafka does, which frees its name without deleting anything.
    /// Returns the new path.
    ///
    /// # Errors
    /// Fails if the directory cannot be renamed, or the rename cannot be synced.
    pub fn set_aside<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
    ) -> LocalBoxFuture<'a, Result<PathBuf, LogError>> {
        self.set_aside_because(topic, partition, "it belongs to no topic of this cluster")
    }

    /// Like [`LogDir::set_aside`], with another reason in the log.
    ///
    /// # Errors
    /// As [`LogDir::set_aside`].
    pub fn set_aside_because<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
        why: &'a str,
    ) -> LocalBoxFuture<'a, Result<PathBuf, LogError>> {
        Box::pin(async move {
            let mut unique = [0; 16];
            self.rt.fill_random(&mut unique);
            let from = self.partition_path(topic, partition);
            let to = self.path().join(stray_dir(topic, partition, Uuid(unique)));
            let renamed = self.rt.rename(&from, &to).await;
            renamed.map_err(|error| LogError::io("rename", &from, &error))?;
            let synced = self.rt.sync_dir(self.path()).await;
            synced.map_err(|error| LogError::io("sync", self.path(), &error))?;
            tracing::warn!(
                from = %from.display(),
                to = %to.display(),
                "partition directory was set aside: {why}"
            );
            Ok(to)
        })
    }
}
