//! `mirrored-v1-<offset>-<offset>-<number>-<checksum>.odradek`: an empty file whose name has a log's [`Mirrored`].
//!
//! Only a log that was copied from another cluster has the file, and only once it has needed it. Recovery reads it
//! without any metadata. It is durable before what it describes is written, except that a cut comes before its
//! record. A rename needs no space, and is atomic. Apache Kafka ignores the file.
//!
//! A copy's gaps lie only before a batch, and never at the end of a segment, because a segment begins at the log end
//! offset. So records that are missing at the end of a segment still count as lost.

use std::rc::Rc;

use wire::plant::PlantedBug;

use super::Log;
use super::scan::Found;
use super::site::Site;
use super::truncate::remove_if_there;
use crate::error::{LogError, OpenError};
use crate::rt::{DirEntry, OpenMode};

/// What a log must remember of having been a mirror's copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mirrored {
    /// Whether the file exists. A first batch without a leader epoch then counts as one of epoch 0, so that the
    /// replicas can be compared, and the segments uploaded.
    pub(crate) is_saved: bool,
    /// A batch below this offset may follow a gap.
    pub(crate) gaps_below: i64,
    /// The offset at which the log last began again without records.
    pub(crate) restarted_at: i64,
    /// The cuts of all leader epochs below this one are applied.
    pub(crate) cut_below: i64,
}

impl Mirrored {
    /// What the files in a log's directory record. A crash can leave several, of which the latest values count.
    ///
    /// # Errors
    /// If a newer release has written such a file.
    pub(super) fn among(site: &Site, entries: &[DirEntry]) -> Result<Self, OpenError> {
        if let Some(newer) = names_in(entries).find(|name| version(name) > Some(VERSION)) {
            let reason = "written by a newer release of Odradek; use that release".to_owned();
            return Err(OpenError::Unreadable { path: site.path().join(newer), reason });
        }
        let latest = |one: Self, other: Self| Self {
            is_saved: true,
            gaps_below: one.gaps_below.max(other.gaps_below),
            restarted_at: one.restarted_at.max(other.restarted_at),
            cut_below: one.cut_below.max(other.cut_below),
        };
        Ok(names_in(entries).filter_map(Self::parse).fold(Self::default(), latest))
    }

    /// Whether the source may have left a gap before the batch at offset `base`.
    pub(crate) fn allows_gap_before(self, base: i64) -> bool {
        base < self.gaps_below
    }

    /// The epoch under which a batch of `epoch` is listed in the log's leader epochs.
    pub(super) fn listed_epoch(self, epoch: i32) -> i32 {
        if self.is_saved { epoch.max(0) } else { epoch }
    }

    fn parse(name: &str) -> Option<Self> {
        let mut parts = name.strip_prefix(PREFIX)?.split('-').skip(1);
        let mut next = || parts.next()?.parse().ok();
        let (gaps_below, restarted_at, cut_below) = (next()?, next()?, next()?);
        Some(Self { is_saved: true, gaps_below, restarted_at, cut_below })
            .filter(|it| it.name() == name)
    }

    /// The checksum leaves the topic out, so that the file stays valid wherever the directory is adopted.
    fn name(self) -> String {
        let Self { gaps_below, restarted_at, cut_below, .. } = self;
        let stem = format!("{PREFIX}{VERSION}-{gaps_below}-{restarted_at}-{cut_below}");
        format!("{stem}-{:08x}{SUFFIX}", crc32fast::hash(stem.as_bytes()))
    }
}

impl Log {
    pub(crate) fn mirrored(&self) -> Mirrored {
        self.state.borrow().mirrored
    }

    /// Records `new` durably. The caller holds the append lock, which keeps the log in its directory.
    pub(crate) async fn save_mirrored(&self, new: Mirrored) -> Result<(), LogError> {
        let new = Mirrored { is_saved: true, ..new };
        if new == self.mirrored() {
            return Ok(());
        }
        self.check_open()?;
        let (rt, dir, name) = (&self.site.cx.rt, self.site.path(), new.name());
        let listed = rt.list_dir(&dir).await.map_err(|error| LogError::io("list", &dir, &error))?;
        let mut others: Vec<_> = names_in(&listed).filter(|it| *it != name).collect();
        let path = dir.join(&name);
        let named = match others.pop() {
            Some(old) => rt.rename(&dir.join(old), &path).await,
            None => rt.open(&path, OpenMode::Create).await.map(drop),
        };
        named.map_err(|error| LogError::io("create", &path, &error))?;
        rt.sync_dir(&dir).await.map_err(|error| LogError::io("sync", &dir, &error))?;
        self.state.borrow_mut().mirrored = new;
        for other in others {
            remove_if_there(rt, &dir.join(other)).await?;
        }
        Ok(())
    }

    /// Notes a batch without a leader epoch that was appended at offset `base`.
    #[cold]
    pub(crate) fn note_epochless(&self, base: i64) {
        self.start_epoch(self.mirrored().listed_epoch(-1), base);
    }

    /// Lowers the high watermark that checkpoints record, before committed records are cut at `end`. The log may
    /// then end anywhere in that segment, because `end` can lie in a batch or in a gap.
    pub(crate) fn lower_high_watermark(&self, end: i64) {
        let lowest = self.segments.at(end).map_or(0, |segment| segment.base.min(end));
        self.high_watermark.update(|it| it.min(lowest.max(self.local_start())));
        self.note_change();
    }

    /// Sets aside the records from `end` on, for the cut of leader epoch `epoch`. The caller holds the segments and
    /// append locks.
    pub(crate) async fn truncate_for_cut(
        self: &Rc<Self>,
        end: i64,
        epoch: i32,
    ) -> Result<(), LogError> {
        let old_end = self.log_end();
        match self.site.cx.rt.planted(PlantedBug::DiscardedTail) {
            true => self.truncate_to(end).await?,
            false => self.truncate_aside_as(end, &format!("cut-{epoch}")).await?,
        }
        self.drop_trailing_gap(old_end, true).await
    }

    /// After a truncation from `old_end` into a gap of the source, lowers the log end offset to the end of the last batch. No
    /// follower could reach a higher one, and recovery would take the difference for lost records.
    ///
    /// A compacted follower keeps such an end, because its leader has reached it. After a cut, no replica need have.
    pub(crate) async fn drop_trailing_gap(
        self: &Rc<Self>,
        old_end: i64,
        is_cut: bool,
    ) -> Result<(), LogError> {
        let (active, end) = (self.active(), self.log_end());
        if end >= old_end
            || !self.mirrored().allows_gap_before(end)
            || !is_cut && self.may_lack(end)
        {
            return Ok(());
        }
        let from = active.last_batch().map_or(0, |last| last.position);
        let mut filled = active.base;
        let note = |found: &Found| filled = found.header.next_offset().0;
        let holes = self.visit_intact_batches(&active, from.min(active.size()), end, note).await?;
        let filled = filled.max(self.local_start());
        // Other replicas may still have the records that this one has compacted.
        let is_compacted = self.compaction.has_cleaned(filled);
        if filled >= end || is_compacted || !holes.is_empty() || active.health.has_holes() {
            return Ok(());
        }
        let cut = self.cut_files(&active, active.size(), filled).await;
        cut.map_err(|error| self.fail(&format!("cannot truncate: {error}")))
    }
}

/// The name that the file `name` gets when another cluster adopts the log, if it is this module's file. The cuts are
/// left out, because their leader epochs are those of the old cluster.
#[must_use]
pub fn adopted_mirrored_file(name: &str) -> Option<String> {
    Mirrored::parse(name).map(|it| Mirrored { cut_below: 0, ..it }.name())
}

fn names_in(entries: &[DirEntry]) -> impl Iterator<Item = &str> {
    let names = entries.iter().filter(|it| !it.is_dir).filter_map(|it| it.name.to_str());
    names.filter(|name| name.starts_with(PREFIX) && name.ends_with(SUFFIX))
}

fn version(name: &str) -> Option<u32> {
    name.strip_prefix(PREFIX)?.split('-').next()?.parse().ok()
}

const PREFIX: &str = "mirrored-v";
const VERSION: u32 = 1;
const SUFFIX: &str = ".odradek";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_is_as_released_and_checked() {
        let saved =
            Mirrored { is_saved: true, gaps_below: 1_048_600, restarted_at: 7, cut_below: 100_003 };
        let name = "mirrored-v1-1048600-7-100003-5a429088.odradek";
        assert_eq!((saved.name(), Mirrored::parse(name)), (name.to_owned(), Some(saved)));
        assert_eq!(Mirrored::parse(&name.replace("-7-", "-8-")), None);
        let adopted = adopted_mirrored_file(name).and_then(|it| Mirrored::parse(&it));
        assert_eq!(adopted, Some(Mirrored { cut_below: 0, ..saved }));
    }
}
