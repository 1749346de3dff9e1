//! Keeps the old segments of a compacted log while a follower copies it again, in case the leader is lost first.
//!
//! They are set aside as `<segment>.outdated-<end>-<epoch>.aside.odradek`, with the old log's end offset and last
//! leader epoch. They are deleted as soon as the new copy is complete: they hold
//! records that users have deleted. If an unclean election lets an unfinished copy lead, they may have the only
//! records of some keys, and stay like other files that are set aside, as
//! `<segment>.truncated-<end>-<epoch>.aside.odradek`.

use std::rc::Rc;
use std::time::Duration;

use super::super::{Log, aside};
use crate::error::LogError;
use crate::rt::{DirEntry, Space};

impl Log {
    /// Removes all records. They are set aside if the disk has room for a second copy; the result says whether.
    /// The caller holds the segments and append locks.
    pub(crate) async fn truncate_outdated(self: &Rc<Self>) -> Result<bool, LogError> {
        let (start, end) = (self.log_start(), self.log_end());
        let bytes: u64 = self.segments.all().iter().map(|segment| segment.size()).sum();
        let space = self.space().await?;
        if start < end && space.free_bytes >= 2 * bytes + reserve(&space) {
            let epoch = self.epochs(|epochs| epochs.at(end - 1)).unwrap_or(0).max(0);
            self.compaction.set_has_outdated(true);
            match self.truncate_aside_as(start, &format!("{LABEL}{end}-{epoch}")).await {
                Err(error) if error.lacks_room() => {}
                truncated => return truncated.map(|()| true),
            }
        }
        self.truncate_to(start).await.map(|()| false)
    }

    /// Deletes the outdated segments whose offsets are committed in this log again. While the log `is_copied` from a
    /// leader that has those offsets, they also go if the disk is nearly full.
    pub(crate) async fn delete_outdated(&self, is_copied: bool) -> Result<(), LogError> {
        if !self.compaction.has_outdated() {
            return Ok(());
        }
        // A truncation may be setting more aside.
        let Some(_segments) = self.segments.lock.try_lock() else { return Ok(()) };
        // An election may lower the bounds while this waits.
        let bounds = self.compaction.bounds();
        if bounds.is_unfinished_copy() {
            self.rename_outdated().await?;
        }
        let (dir, space) = (self.site.path(), self.space().await?);
        let listed = self.site.cx.rt.list_dir(&dir).await;
        let listed = listed.map_err(|error| LogError::io("list", &dir, &error))?;
        let needs_room = is_copied && space.free_bytes < reserve(&space);
        let complete_at = bounds.compacted_below.0;
        let (mut gone, mut waits) = (Vec::new(), false);
        for entry in &listed {
            let Some((end, epoch)) = label_of(entry) else { continue };
            if self.epochs(|epochs| epochs.at(end.min(self.log_end()) - 1)) > Some(epoch) {
                // An unclean election has given these offsets to other records, so this may be the only copy.
            } else if needs_room || self.high_watermark.get() >= end.max(complete_at) {
                gone.push(dir.join(&entry.name));
            } else {
                waits = true;
            }
        }
        self.compaction.set_has_outdated(waits);
        if !gone.is_empty() {
            self.site.dir().delete_later(gone, Duration::ZERO);
        }
        Ok(())
    }

    /// How many bytes can be written to the disk before outdated segments have to go.
    pub(crate) async fn spare_bytes(&self) -> Result<u64, LogError> {
        let space = self.space().await?;
        Ok(space.free_bytes.saturating_sub(reserve(&space)))
    }

    /// Keeps the outdated segments for an operator, because the records that would replace them will never come.
    pub(crate) async fn keep_outdated(&self) -> Result<(), LogError> {
        if !self.compaction.has_outdated() {
            return Ok(());
        }
        let _segments = self.segments.lock.lock().await;
        self.rename_outdated().await
    }

    /// The caller holds the segments lock, which keeps the log in its directory.
    async fn rename_outdated(&self) -> Result<(), LogError> {
        self.check_open()?;
        let (rt, dir) = (&self.site.cx.rt, self.site.path());
        let listed = rt.list_dir(&dir).await.map_err(|error| LogError::io("list", &dir, &error))?;
        let mut is_renamed = false;
        for entry in listed.iter().filter(|entry| label_of(entry).is_some()) {
            let kept =
                entry.name.to_string_lossy().replace(LABEL, &format!("{}-", aside::TRUNCATED));
            // Until such a leader gets a record, a follower copies its log at each start. One set is enough.
            if listed.iter().all(|other| other.name != *kept) {
                let path = dir.join(&entry.name);
                let renamed = rt.rename(&path, &dir.join(kept)).await;
                renamed.map_err(|error| LogError::io("rename", &path, &error))?;
                is_renamed = true;
            }
        }
        if is_renamed {
            tracing::error!(
                partition = &*self.site.name,
                "the leader had not finished its copy of the compacted log when it was elected, so it may lack keys. \
                 This replica's earlier records are kept in {}/*.truncated*.aside.odradek: read them with \
                 `odradek log dump`, and produce again what you need",
                dir.display()
            );
            rt.sync_dir(&dir).await.map_err(|error| LogError::io("sync", &dir, &error))?;
        }
        Ok(())
    }

    async fn space(&self) -> Result<Space, LogError> {
        let dir = self.site.path();
        self.site.cx.rt.space(&dir).await.map_err(|error| LogError::io("inspect", &dir, &error))
    }
}

/// Whether a log's directory has outdated segments.
pub(in crate::log) fn has_outdated(entries: &[DirEntry]) -> bool {
    entries.iter().any(|entry| label_of(entry).is_some())
}

/// The end offset and the last leader epoch of the log from which a file was set aside as outdated.
fn label_of(entry: &DirEntry) -> Option<(i64, i32)> {
    let label = entry.name.to_str()?.strip_suffix(".aside.odradek")?.split_once(".log.")?.1;
    let mut parts = label.strip_prefix(LABEL)?.split('-');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// The free space that outdated segments leave to others.
fn reserve(space: &Space) -> u64 {
    space.total_bytes / 10
}

const LABEL: &str = "outdated-";
