//! `compacted-v1-<offset>-<offset>-<offset>-<checksum>.odradek`: an empty file whose name has a log's [`Progress`].
//! A leader epoch follows the offsets if the log [lacks keys](CompactionBounds::lacks_keys_since).
//!
//! A gap in the offsets does not show what compaction has removed. So the file is durable before anything is
//! removed, and before a follower appends such a gap. A rename needs no space, and is atomic.
//!
//! Apache Kafka compacts without updating the file, as releases before 0.3 did. `cleaner-offset-checkpoint` then shows a later
//! offset, as it does if the file is lost, and everything below that offset counts as removed.
//!
//! A pass may skip only the offsets that both files call clean. `cleaner-offset-checkpoint` alone is not believed:
//! it is written once a minute and knows a topic only by name, so after a crash it can describe records that have
//! been truncated or deleted since. A pass that skipped their successors would remove a tombstone among those,
//! and keep the record that the tombstone deletes.

use std::rc::Rc;

use wire::primitives::Uuid;

use super::super::Log;
use super::super::site::Site;
use super::super::truncate::remove_if_there;
use crate::error::LogError;
use crate::ids::{LeaderEpoch, Offset};
use crate::rt::{DirEntry, Instant, OpenMode};

/// Upper bounds of what compaction has done to a log, on this replica or on the replicas from which it was copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionBounds {
    /// Only records and markers below this offset have made compaction remove others. A log that ends earlier may lack both
    /// a key's old record and its new one.
    pub compacted_below: Offset,
    /// Only tombstones and markers below this offset were removed. A replica whose log ends earlier may have
    /// records that they have deleted or aborted.
    pub removed_below: Offset,
    /// The last leader epoch in which a replica became leader before it had finished copying the log. A replica whose
    /// log is older than that epoch may have the only remaining records of some keys.
    pub lacks_keys_since: Option<LeaderEpoch>,
}

impl CompactionBounds {
    /// The bounds of a log of which only this is known: nothing from `offset` on was compacted.
    #[must_use]
    pub fn anything_below(offset: Offset) -> Self {
        Self { compacted_below: offset, removed_below: offset, lacks_keys_since: None }
    }

    /// Whether these are the bounds of a replica that began to lead before its copy was complete. The replica
    /// has them until it is compacted further.
    #[must_use]
    pub fn is_unfinished_copy(self) -> bool {
        self.removed_below > self.compacted_below
    }

    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            compacted_below: self.compacted_below.max(other.compacted_below),
            removed_below: self.removed_below.max(other.removed_below),
            lacks_keys_since: self.lacks_keys_since.max(other.lacks_keys_since),
        }
    }

    pub(crate) fn at_most(self, end: Offset) -> Self {
        Self {
            compacted_below: self.compacted_below.min(end),
            removed_below: self.removed_below.min(end),
            ..self
        }
    }
}

/// The state of a replica's compaction, which it sends to the followers and repairs that fetch from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionReport {
    /// How far compaction has changed the log.
    pub bounds: CompactionBounds,
    /// When the replica last removed a tombstone or a marker, by its own clock. Other nodes only check whether
    /// the value has changed.
    pub last_removal: Instant,
}

/// What the file records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::log) struct Progress {
    pub(super) bounds: CompactionBounds,
    /// The records below this offset have been compared with all earlier ones.
    pub(super) clean_below: i64,
}

impl Progress {
    /// What the files in a log's directory record. A crash can leave several, of which the worst case counts.
    pub(in crate::log) fn among(site: &Site, entries: &[DirEntry]) -> Self {
        let checked = |found: &str| parse(found).filter(|it| name(site, *it) == found);
        let worst = |one: Self, other: Self| Self {
            bounds: one.bounds.max(other.bounds),
            clean_below: one.clean_below.min(other.clean_below),
        };
        names_in(entries).filter_map(checked).reduce(worst).unwrap_or_default()
    }
}

impl Log {
    /// Raises the bounds durably.
    ///
    /// # Errors
    /// `Retry` if the log's truncation count is no longer `truncations`.
    pub(crate) async fn raise_compacted(
        self: &Rc<Self>,
        to: CompactionBounds,
        truncations: u64,
    ) -> Result<(), LogError> {
        if self.compaction.has_saved(to) {
            return Ok(());
        }
        let _segments = self.segments.lock.lock().await;
        if truncations != self.truncations.get() {
            return Err(LogError::Retry);
        }
        self.compaction.set_bounds(self.compaction.bounds().max(to));
        self.write_compacted().await
    }

    /// Makes the progress in memory durable.
    pub(crate) async fn save_compacted(self: &Rc<Self>) -> Result<(), LogError> {
        let _segments = self.segments.lock.lock().await;
        self.write_compacted().await
    }

    /// Makes compaction look at the offsets from `offset` on again, also after a crash. Call this before other
    /// records can get those offsets. The caller holds the segments lock.
    pub(in crate::log) async fn mark_dirty_from(&self, offset: i64) -> Result<(), LogError> {
        self.compaction.note_dirty_from(offset);
        if self.compaction.may_record_clean(offset) { self.write_compacted().await } else { Ok(()) }
    }

    /// The number of truncations so far.
    pub(crate) fn truncation_count(&self) -> u64 {
        self.truncations.get()
    }

    /// Leaves one file. The caller holds the segments lock, which keeps the log in its directory.
    async fn write_compacted(&self) -> Result<(), LogError> {
        self.check_open()?;
        let progress = self.compaction.progress();
        if self.compaction.saved() == Some(progress) {
            return Ok(());
        }
        let (rt, dir, new) = (&self.site.cx.rt, self.site.path(), name(&self.site, progress));
        let listed = rt.list_dir(&dir).await.map_err(|error| LogError::io("list", &dir, &error))?;
        let mut others: Vec<_> = names_in(&listed).filter(|it| *it != new).collect();
        let path = dir.join(&new);
        self.compaction.begin_save(progress);
        let named = match others.pop() {
            Some(old) => rt.rename(&dir.join(old), &path).await,
            None => rt.open(&path, OpenMode::Create).await.map(drop),
        };
        named.map_err(|error| LogError::io("create", &path, &error))?;
        rt.sync_dir(&dir).await.map_err(|error| LogError::io("sync", &dir, &error))?;
        for other in others {
            remove_if_there(rt, &dir.join(other)).await?;
        }
        self.compaction.end_save(progress);
        Ok(())
    }
}

fn names_in(entries: &[DirEntry]) -> impl Iterator<Item = &str> {
    let names = entries.iter().filter(|it| !it.is_dir).filter_map(|it| it.name.to_str());
    names.filter(|name| name.starts_with(PREFIX) && name.ends_with(SUFFIX))
}

/// The progress in a file's name, whatever its checksum.
fn parse(name: &str) -> Option<Progress> {
    let (numbers, _checksum) = name.strip_circumfix(PREFIX, SUFFIX)?.rsplit_once('-')?;
    let mut parts = numbers.split('-');
    let mut next = || parts.next()?.parse().ok();
    let (compacted_below, removed_below, clean_below) = (Offset(next()?), Offset(next()?), next()?);
    let lacks_keys_since = parts.next().and_then(|epoch| epoch.parse().ok()).map(LeaderEpoch);
    let bounds = CompactionBounds { compacted_below, removed_below, lacks_keys_since };
    Some(Progress { bounds, clean_below })
}

impl Progress {
    /// The name that the file `found` of the log `from` has in the log `to`, if it is this module's file.
    pub(in crate::log) fn renamed(
        found: &str,
        from: (Uuid, i32),
        to: (Uuid, i32),
    ) -> Option<String> {
        parse(found).filter(|it| name_in(from, *it) == found).map(|it| name_in(to, it))
    }
}

fn name(site: &Site, progress: Progress) -> String {
    name_in((site.topic_id.0, site.partition), progress)
}

fn name_in(
    (topic_id, partition): (Uuid, i32),
    Progress { bounds, clean_below }: Progress,
) -> String {
    let (compacted, removed) = (bounds.compacted_below.0, bounds.removed_below.0);
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&topic_id.0);
    hasher.update(&partition.to_be_bytes());
    for offset in [compacted, removed, clean_below] {
        hasher.update(&offset.to_be_bytes());
    }
    let epoch = bounds.lacks_keys_since.map_or_else(String::new, |it| format!("-{}", it.0));
    hasher.update(epoch.as_bytes());
    format!("{PREFIX}{compacted}-{removed}-{clean_below}{epoch}-{:08x}{SUFFIX}", hasher.finalize())
}

const PREFIX: &str = "compacted-v1-";
const SUFFIX: &str = ".odradek";
