//! Log directories that the system cannot read or write at start.
//!
//! The node starts without them, as Kafka does. It does not register their ids, so the controller counts their
//! replicas as offline. Only I/O errors have this effect: a directory that is locked, foreign or from a newer
//! release is the operator's mistake, and stops the start.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::error::DirError;

use crate::boot_error::BootError;

/// The directories that have failed so far, each with its error.
#[derive(Default)]
pub(super) struct Offline(Vec<(PathBuf, DirError)>);

impl Offline {
    /// Passes on the result of a step on the directory at `path`. After an I/O error, marks the
    /// directory offline and returns `None`.
    pub(super) fn unless_failed<T>(
        &mut self,
        path: &Path,
        outcome: Result<T, BootError>,
    ) -> Result<Option<T>, BootError> {
        match outcome {
            Err(BootError::Dir(error @ DirError::Io { .. })) => {
                self.0.push((path.to_owned(), error));
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }

    /// Fails with the first directory's error, if any. For a startup that needs every directory.
    pub(super) fn reject(&mut self) -> Result<(), DirError> {
        self.0.drain(..).next().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Fails with this directory's error, if it is offline.
    pub(super) fn require(&self, path: &Path) -> Result<(), DirError> {
        self.0.iter().find(|(failed, _)| failed == path).map_or(Ok(()), |(_, it)| Err(it.clone()))
    }

    /// Logs each directory, and returns its path and error as text.
    pub(super) fn report(&self) -> Vec<(String, Arc<str>)> {
        for (path, error) in &self.0 {
            logging::error!(
                "log directory {} is offline: {error}. The broker starts without it, and does not serve its \
                 partitions. Repair or replace the disk, or remove it from log.dirs, and restart the broker",
                path.display()
            );
        }
        self.0
            .iter()
            .map(|(path, error)| (path.display().to_string(), error.to_string().into()))
            .collect()
    }
}
