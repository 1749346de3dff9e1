//! `log-start-<offset>-<checksum>.odradek`: an empty file whose name is a lower bound of a log's start offset.
//!
//! The checkpoint has that offset too, but a full disk has no room for a checkpoint, and deleting must work
//! there. If a tiered log's offset went back in a crash, it would point at records that are neither on disk nor
//! in the store. A rename needs no space.
//!
//! An untiered log starts no earlier than its first segment. Its file keeps the deleted records of that segment
//! from returning if the checkpoint is damaged.
//!
//! Retention deletes the records below the offset, so a name counts only if its checksum shows that this
//! partition wrote it. Older builds wrote names without a checksum, which cannot be told from a renamed file.

use std::cell::Cell;
use std::io;
use std::path::Path;

use futures_util::future::LocalBoxFuture;
use wire::primitives::Uuid;

use super::Log;
use super::site::Site;
use super::truncate::remove_if_there;
use crate::error::LogError;
use crate::rt::{DirEntry, OpenMode, Rt};

/// What a log knows of its start file, so that it need not write it again.
#[derive(Clone, Default)]
pub(super) struct StartFile {
    /// The file's offset, if it is known to be durable.
    durable: Cell<Option<i64>>,
}

/// The start files in a log's directory. The log itself writes only one.
pub(super) struct Found {
    names: Vec<String>,
    /// The lowest offset that has the right checksum.
    pub(super) offset: Option<i64>,
}

impl Found {
    pub(super) fn among(site: &Site, entries: &[DirEntry]) -> Self {
        Self::of_log((site.topic_id.0, site.partition), entries)
    }

    /// The same for the log with this topic id and partition, which need not be open.
    pub(super) fn of_log(log: (Uuid, i32), entries: &[DirEntry]) -> Self {
        let names = names_in(entries);
        let checked = |found: &String| offset_in(found).filter(|it| name_in(log, *it) == *found);
        let offset = names.iter().filter_map(checked).min();
        Self { names, offset }
    }
}

/// Removes the file from a partition's directory, durably. A directory that cannot be listed fails later,
/// when its log is opened.
pub(super) async fn remove(rt: &Rt, dir: &Path) -> io::Result<()> {
    for name in names_in(&rt.list_dir(dir).await.unwrap_or_default()) {
        rt.remove_file(&dir.join(name)).await?;
        rt.sync_dir(dir).await?;
    }
    Ok(())
}

async fn find(site: &Site) -> Result<Found, LogError> {
    let dir = site.path();
    let listed = site.cx.rt.list_dir(&dir).await;
    Ok(Found::among(site, &listed.map_err(|error| LogError::io("list", &dir, &error))?))
}

fn names_in(entries: &[DirEntry]) -> Vec<String> {
    let names = entries.iter().filter(|it| !it.is_dir).filter_map(|it| it.name.to_str());
    names.filter(|name| offset_in(name).is_some()).map(str::to_owned).collect()
}

/// The offset in a start file's name, whatever its checksum.
fn offset_in(name: &str) -> Option<i64> {
    name.strip_circumfix(PREFIX, SUFFIX)?.split('-').next()?.parse().ok()
}

fn name(site: &Site, offset: i64) -> String {
    name_in((site.topic_id.0, site.partition), offset)
}

fn name_in((topic_id, partition): (Uuid, i32), offset: i64) -> String {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&topic_id.0);
    hasher.update(&partition.to_be_bytes());
    hasher.update(&offset.to_be_bytes());
    format!("{PREFIX}{offset}-{:08x}{SUFFIX}", hasher.finalize())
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
            match self.set_offset(site, &find(site).await?, offset).await {
                Err(error) if error.lacks_room() => {
                    tracing::debug!(log = &*site.name, %error, "the log start offset is not durable yet");
                    Ok(())
                }
                named => named,
            }
        })
    }

    /// Lowers the file's offset before the log starts earlier, or a crash would hide the records in between.
    /// The caller holds the segments lock.
    pub(super) async fn lower(&self, site: &Site, offset: i64) -> Result<(), LogError> {
        let found = find(site).await?;
        match found.offset > Some(offset) {
            true => self.set_offset(site, &found, offset).await,
            false => Ok(()),
        }
    }

    /// Replaces the files that were `found` when the log was opened, unless they agree with its `log_start`.
    pub(super) async fn correct(
        &self,
        site: &Site,
        found: &Found,
        log_start: i64,
    ) -> Result<(), LogError> {
        let trusted = found.offset.map(|offset| name(site, offset));
        let mut has_others = false;
        for file in found.names.iter().filter(|it| Some(*it) != trusted.as_ref()) {
            has_others = true;
            if let Some(offset) = offset_in(file).filter(|offset| *offset > log_start) {
                site.cx.metrics.damage_found.inc();
                tracing::warn!(
                    log = &*site.name,
                    %file,
                    "ignoring a log start offset that nothing confirms: the partition starts at {log_start}, not at \
                     {offset}. If the records in between were deleted, delete them again with kafka-delete-records"
                );
            }
        }
        if found.offset > Some(log_start) {
            return self.set_offset(site, found, log_start).await;
        }
        // The next start ignores the other start files too, so the log can open in any case.
        if has_others && let Err(error) = self.set_offset(site, found, log_start).await {
            tracing::warn!(log = &*site.name, %error, "failed to replace the file with the log start offset; check the disk");
        }
        Ok(())
    }

    /// Leaves one file, with this `offset`. After a crash at any step, the trusted file has its old name or the new one.
    async fn set_offset(&self, site: &Site, found: &Found, offset: i64) -> Result<(), LogError> {
        let (rt, dir, new) = (&site.cx.rt, site.path(), name(site, offset));
        let old = found.offset.map(|old| name(site, old)).or_else(|| found.names.first().cloned());
        let path = dir.join(&new);
        self.durable.set(None);
        let named = match &old {
            Some(old) if *old == new => Ok(()),
            Some(old) => rt.rename(&dir.join(old), &path).await,
            None => rt.open(&path, OpenMode::Create).await.map(drop),
        };
        named.map_err(|error| LogError::io("create", &path, &error))?;
        for other in &found.names {
            if *other != new && Some(other) != old.as_ref() {
                remove_if_there(rt, &dir.join(other)).await?;
            }
        }
        rt.sync_dir(&dir).await.map_err(|error| LogError::io("sync", &dir, &error))?;
        self.durable.set(Some(offset));
        Ok(())
    }
}

const PREFIX: &str = "log-start-";
const SUFFIX: &str = ".odradek";
