//! Stray partition directories: those that belong to no topic of the cluster.

use std::path::PathBuf;

use wire::primitives::Uuid;

use super::super::names::stray_dir;
use super::LogDir;
use crate::error::LogError;

impl LogDir {
    /// Renames a stray partition's directory as Kafka does, which frees its name without deleting anything.
    /// Returns the new path.
    ///
    /// # Errors
    /// Fails if the directory cannot be renamed, or the rename cannot be synced.
    pub async fn set_aside(&self, topic: &str, partition: i32) -> Result<PathBuf, LogError> {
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
            "partition directory was set aside: it belongs to no topic of this cluster"
        );
        Ok(to)
    }
}
