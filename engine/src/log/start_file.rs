//! `log-start-<offset>.odradek`: an empty file whose name is a lower bound of a log's start offset.
//!
//! The checkpoint has that offset too, but a full disk has no room for a checkpoint, and deleting must work
//! there. If a tiered log's offset went back in a crash, it would point at records that are neither on disk nor
//! in the store. A rename needs no space.
//!
//! An untiered log starts no earlier than its first segment. Its file keeps the deleted records of that segment
//! from returning if the checkpoint is damaged.

use std::cell::Cell;
use std::io;
use std::path::Path;

use futures_util::future::LocalBoxFuture;

use super::Log;
use super::site::Site;
use crate::error::LogError;
use crate::rt::{DirEntry, OpenMode, Rt};

/// What a log knows of its start file, so that it need not write it again.
#[derive(Clone, Default)]
pub(super) struct StartFile {
    /// The file's offset, if it is known to be durable.
    durable: Cell<Option<i64>>,
}

/// The offset of the file among the `entries` of a log's directory.
pub(super) fn offset_in(entries: &[DirEntry]) -> Option<i64> {
    let offset = |entry: &DirEntry| {
        let text = entry.name.to_str()?.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?;
        text.parse().ok().filter(|offset| *name(*offset) == *entry.name)
    };
    entries.iter().filter_map(offset).max()
}

/// Removes the file from a partition's directory, durably. A directory that cannot be listed fails later,
/// when its log is opened.
pub(super) async fn remove(rt: &Rt, dir: &Path) -> io::Result<()> {
    let Some(offset) = offset_in(&rt.list_dir(dir).await.unwrap_or_default()) else {
        return Ok(());
    };
    rt.remove_file(&dir.join(name(offset))).await?;
    rt.sync_dir(dir).await
}

async fn find(site: &Site) -> Result<Option<i64>, LogError> {
    let dir = site.path();
    let listed = site.cx.rt.list_dir(&dir).await;
    Ok(offset_in(&listed.map_err(|error| LogError::io("list", &dir, &error))?))
}

fn name(offset: i64) -> String {
    format!("{PREFIX}{offset}{SUFFIX}")
}

impl Log {
    /// Makes the log start offset durable on a full disk.
    pub(crate) async fn keep_log_start(&self) -> Result<(), LogError> {
        let _segments = self.segments.lock.lock().await;
        self.check_open()?;
        self.start_file.raise(&self.site, self.log_start()).await
    }

    /// Gives a raised log start offset a copy outside the checkpoint. A tiered log's retention does that too,
    /// and the metadata log starts at a snapshot.
    pub(crate) async fn copy_log_start(&self) {
        let start = self.log_start();
        let is_safe =
            start <= self.segments.first_base() || self.start_file.durable.get() == Some(start);
        if is_safe || self.is_tiered() || self.site.is_metadata() {
            return;
        }
        if let Err(error) = self.keep_log_start().await
            && self.check_open().is_ok()
        {
            tracing::warn!(log = &*self.site.name, %error, "failed to store a second copy of the log start offset; check the disk");
        }
    }
}

impl StartFile {
    /// Gives the file this `offset`, and creates it if there is room. The caller holds the segments lock.
    pub(super) fn raise<'a>(
        &'a self,
        site: &'a Site,
        offset: i64,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            if self.durable.get() == Some(offset) {
                return Ok(());
            }
            match self.set_offset(site, find(site).await?, offset).await {
                Err(error) if error.lacks_room() => {
                    tracing::debug!(log = &*site.name, %error, "the log start offset is not durable yet");
                    Ok(())
                }
                named => named,
            }
        })
    }

    /// Lowers the file's offset before the log starts earlier, or a crash would hide the records in between.
    /// The caller holds the segments lock, or is opening the log.
    pub(super) async fn lower(&self, site: &Site, offset: i64) -> Result<(), LogError> {
        match find(site).await? {
            Some(old) if old > offset => self.set_offset(site, Some(old), offset).await,
            _ => Ok(()),
        }
    }

    async fn set_offset(&self, site: &Site, old: Option<i64>, offset: i64) -> Result<(), LogError> {
        let (rt, dir) = (&site.cx.rt, site.path());
        let path = dir.join(name(offset));
        self.durable.set(None);
        let named = match old {
            Some(old) if old == offset => Ok(()),
            Some(old) => rt.rename(&dir.join(name(old)), &path).await,
            None => rt.open(&path, OpenMode::Create).await.map(drop),
        };
        named.map_err(|error| LogError::io("create", &path, &error))?;
        rt.sync_dir(&dir).await.map_err(|error| LogError::io("sync", &dir, &error))?;
        self.durable.set(Some(offset));
        Ok(())
    }
}

const PREFIX: &str = "log-start-";
const SUFFIX: &str = ".odradek";
