//! Finds the closed segments whose files are lost or emptied, when a log is opened.
//!
//! A lost first segment would otherwise pass for retention, and followers would delete their copies.
//! Two traces show a loss, and one bad disk may destroy either: a log start offset below the first
//! segment, and an index without its segment. A compacted log also has a [list of its segments](listed).

use std::path::PathBuf;

use lean::{SortedMap, SortedSet};

use super::super::open::LogSpec;
use super::super::recovery::{EPOCHS_FILE, read_epochs};
use super::super::segment::read_index_file;
use super::super::site::Site;
use super::super::{FileKind, names, start_file};
use super::{Repair, listed};
use crate::batch::legacy::stored_header;
use crate::buf::BLOCK;
use crate::error::LogError;
use crate::formats::index::OffsetIndex;
use crate::rt::{DirEntry, DirFiles, OpenMode};

/// Creates an empty file for each lost segment, and adds those and the emptied segments to the marks of `repair`.
/// `local_start` is where a tiered log has noted that its segments begin.
pub(in crate::log) async fn create_lost_segments(
    site: &Site,
    spec: &LogSpec,
    files: &mut DirFiles,
    repair: &Repair,
    local_start: Option<i64>,
) -> Result<(), LogError> {
    if site.is_metadata() {
        return Ok(());
    }
    let mut found = Bases::of(&files.entries);
    let is_ours = spec.dir.is_ours();
    if !is_ours {
        // Apache Kafka may have run here, and a crash can leave its indexes behind.
        found.indexes.retain(|base| found.sidecars.contains(base));
    }
    let contents = spec.dir.contents();
    let in_kafka_file = contents.log_starts.get(&(spec.topic.clone(), spec.partition)).copied();
    let start = spec.entries.iter().map(|entry| entry.log_start).max();
    // After a crash, Kafka's file may lag behind retention.
    let start = start.or(in_kafka_file.filter(|_| contents.clean.is_some())).filter(|_| is_ours);
    // In a compacted log, a segment may end before the next one begins.
    let has_no_gaps = !spec.config.cleanup_policy.compact && spec.cleaned_through.is_none();
    let may_lag = contents.clean.is_none() && spec.config.cleanup_policy.delete;
    if start.is_some() && !has_no_gaps && !may_lag {
        // Retention has deleted nothing from `start` on, so a segment there that is renamed for deletion is one that
        // compaction has replaced.
        found.deleted_logs.clear();
    }
    let has_only_epochs =
        start.or(local_start).is_none() && is_ours && found.deleted_logs.is_empty();
    let in_epochs = has_only_epochs.then(|| start_of_epochs(files)).flatten();
    let start = start.or(in_epochs);
    let start = match local_start {
        Some(local_start) => start.map(|start| start.max(local_start)),
        // The log's first segments may be remote.
        None => start.filter(|_| !spec.config.remote_storage_enable),
    };
    let (listed, lowest) = (listed::decode(site, files.file(listed::FILE)), found.lowest_base());
    let may_follow = |end: &i64| has_no_gaps || listed.iter().any(|it| (*end..lowest).contains(it));
    let deleted_end = match found.last_deleted() {
        Some((base, len)) if may_follow(&(base + 1)) && start.is_some_and(|it| it < lowest) => {
            let path = |kind: FileKind| names::deleted(&kind.path(&spec.path, base));
            end_of(site, &path, len).await.filter(may_follow)
        }
        // The log start offset from the leader epoch file is a segment's base offset, unless a start file records it.
        // Only in that case can it lie inside a segment.
        _ => {
            in_epochs.filter(|it| start_file::Found::among(site, &files.entries).offset < Some(*it))
        }
    };
    let mut lost = found.lost(start, in_kafka_file.max(local_start).unwrap_or(0), deleted_end);
    lost.extend(lost_of_listed(site, spec, &found, &listed, start.unwrap_or(0)).await);
    // Apache Kafka rolls without a sync, so a power loss can leave a closed segment empty. Odradek writes
    // block checksums only for records.
    let may_be_unsynced = !spec.ours && has_no_gaps && contents.clean.is_none();
    let emptied = found
        .empty_closed()
        .filter(|base| may_be_unsynced || is_ours && found.sidecars.contains(base));
    lost.iter().copied().chain(emptied).for_each(|base| repair.marks.insert(base));
    create_empty(site, spec, files, repair, &lost).await
}

async fn create_empty(
    site: &Site,
    spec: &LogSpec,
    files: &mut DirFiles,
    repair: &Repair,
    lost: &[i64],
) -> Result<(), LogError> {
    // Save the marks first: without one, the next start would take an empty file for a segment that
    // Kafka's compaction has emptied.
    let saved = repair.marks.save(&site.cx.rt, &spec.path).await;
    if !lost.is_empty() {
        saved?;
    }
    for &base in lost {
        let path = FileKind::Log.path(&spec.path, base);
        let created = site.cx.rt.open(&path, OpenMode::Create).await;
        created.map_err(|error| LogError::io("create", &path, &error))?;
        let name = FileKind::Log.name(base).into();
        files.entries.push(DirEntry { name, is_dir: false, len: 0 });
    }
    Ok(())
}

/// The log start offset according to the leader epoch file, which is rewritten right after retention.
fn start_of_epochs(files: &DirFiles) -> Option<i64> {
    let epochs = read_epochs(files.file(EPOCHS_FILE)?).ok()?;
    epochs.entries().first().map(|(_, start)| *start)
}

/// Returns the `listed` segments that are lost, together with their indexes, between two existing segments. `start` is
/// the log start offset.
///
/// A listed segment can also be gone because compaction has merged it into its predecessor, or because the log was
/// truncated. Compaction keeps the last batch of what it merges, and after a truncation a segment ends where the next
/// one begins. In both cases the predecessor ends after the listed base offset, so the segment counts as lost only if
/// the predecessor does not.
async fn lost_of_listed(
    site: &Site,
    spec: &LogSpec,
    found: &Bases,
    listed: &[i64],
    start: i64,
) -> Vec<i64> {
    let (mut lost, mut known_end) = (Vec::new(), (-1, None));
    for &base in listed {
        let has_trace = found.logs.contains(&base)
            || found.indexes.contains(&base)
            || found.deleted_logs.contains_key(&base);
        if has_trace || found.logs.range(base..).next().is_none_or(|next| *next <= start) {
            continue;
        }
        let Some((&before, &len)) = found.lengths.range(..base).next_back() else { continue };
        if known_end.0 != before {
            let path = |kind: FileKind| kind.path(&spec.path, before);
            known_end =
                (before, if len == 0 { Some(before) } else { end_of(site, &path, len).await });
        }
        lost.extend(known_end.1.filter(|end| *end <= base).map(|_| base));
    }
    lost
}

/// The offset after the last batch of the segment whose files are at `path`, if it can be read.
async fn end_of(site: &Site, path: &dyn Fn(FileKind) -> PathBuf, len: u64) -> Option<i64> {
    let index = read_index_file(&site.cx, &path(FileKind::Index)).await.ok().flatten();
    let index = index.and_then(|bytes| OffsetIndex::decode(&bytes, len).ok());
    let mut position = index.map_or(0, |index| u64::from(index.last_position()));
    let file = site.cx.rt.open(&path(FileKind::Log), OpenMode::Read).await.ok()?;
    let mut end = None;
    for _ in 0..TAIL_BATCHES_MAX {
        let skip = position % BLOCK as u64;
        let blocks = file.read_at(position - skip, 2 * BLOCK).await.ok()?;
        let bytes = blocks.get(skip as usize..).unwrap_or_default();
        // The file may end in the zeros of its preallocation.
        if bytes.iter().all(|byte| *byte == 0) {
            return end;
        }
        let header = stored_header(bytes).ok()?;
        (end, position) = (Some(header.next_offset().0), position + header.size() as u64);
        if position >= len {
            return end;
        }
    }
    None
}

/// Bounds the search for a segment's last batch where its index is missing.
const TAIL_BATCHES_MAX: usize = 10_000;

/// The base offsets of the files in a log's directory.
#[derive(Default)]
struct Bases {
    logs: SortedSet<i64>,
    /// The length of each of `logs`.
    lengths: SortedMap<i64, u64>,
    indexes: SortedSet<i64>,
    sidecars: SortedSet<i64>,
    /// With the length of each file.
    deleted_logs: SortedMap<i64, u64>,
    deleted_indexes: SortedSet<i64>,
}

impl Bases {
    fn of(entries: &[DirEntry]) -> Self {
        let mut all = Self::default();
        for entry in entries {
            let name = entry.name.to_string_lossy();
            let deleted = name.strip_suffix(names::DELETED_SUFFIX);
            let Some((kind, base)) = FileKind::parse(deleted.unwrap_or(&name)) else { continue };
            let bases = match (kind, deleted.is_some()) {
                (FileKind::Log, false) => {
                    all.lengths.insert(base, entry.len);
                    &mut all.logs
                }
                (FileKind::Log, true) => {
                    all.deleted_logs.insert(base, entry.len);
                    continue;
                }
                (FileKind::Index, false) => &mut all.indexes,
                (FileKind::Index, true) => &mut all.deleted_indexes,
                (FileKind::Sidecar, false) => &mut all.sidecars,
                _ => continue,
            };
            bases.insert(base);
        }
        all
    }

    /// The indexes whose segments are missing.
    fn orphans(&self) -> SortedSet<i64> {
        // Retention renames a segment first and its index last. Compaction leaves both renamed, beside
        // the index of the new segment.
        let is_half_deleted = |base: &i64| {
            self.deleted_logs.contains_key(base) && !self.deleted_indexes.contains(base)
        };
        self.indexes.difference(&self.logs).copied().filter(|it| !is_half_deleted(it)).collect()
    }

    /// The base offset of the first segment, even if only its index is left.
    fn lowest_base(&self) -> i64 {
        self.logs.first().into_iter().chain(self.orphans().first()).copied().min().unwrap_or(0)
    }

    /// The base offset and length of the last segment that retention has deleted, if its file is
    /// still there.
    fn last_deleted(&self) -> Option<(i64, u64)> {
        self.deleted_logs.range(..self.lowest_base()).next_back().map(|(base, len)| (*base, *len))
    }

    /// The lost segments of a log whose start offset was `start`, and is at least `start_min`.
    /// `deleted_end` is where [`Self::last_deleted`] ends, if that is known.
    fn lost(&self, start: Option<i64>, start_min: i64, deleted_end: Option<i64>) -> Vec<i64> {
        let (Some(&first), Some(&last)) = (self.logs.first(), self.logs.last()) else {
            return Vec::new();
        };
        let (orphans, lowest_base) = (self.orphans(), self.lowest_base());
        let start = match start {
            // Retention may have gone further than the checkpoint says: a crash may come between the
            // two, and earlier releases wrote no checkpoint after it.
            Some(start) if self.last_deleted().is_some() => {
                start.max(deleted_end.map_or(lowest_base, |end| end.min(lowest_base)))
            }
            start => start.unwrap_or(lowest_base),
        };
        let start = start.max(start_min);
        // Without its index and checksums, the segment's base offset is unknown. The log start offset may lie inside
        // a batch, so take the lowest base offset that the segment can have had.
        let lowest_possible = (first - i64::from(i32::MAX)).max(deleted_end.unwrap_or(0));
        let from = match start < first {
            true => (orphans.range(..=start).next_back().copied())
                .or(self.sidecars.range(lowest_possible.min(start)..=start).next_back().copied())
                .unwrap_or(lowest_possible.min(start)),
            false => first,
        };
        let later = orphans.iter().copied().filter(|base| (from + 1..last).contains(base));
        later.chain((from < first).then_some(from)).collect()
    }

    /// The closed segments whose files are empty.
    fn empty_closed(&self) -> impl Iterator<Item = i64> {
        let empty = self.lengths.iter().filter(|(_, len)| **len == 0).map(|(base, _)| *base);
        empty.filter(|base| Some(base) != self.logs.last())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Segments 20 and 30 are intact.
    fn lost(start: Option<i64>, names: &[(i64, &str)]) -> Vec<i64> {
        let names = names.iter().chain(&[(20, "log"), (20, "index"), (30, "log")]);
        let entry = |(base, suffix): &(i64, &str)| DirEntry {
            name: format!("{base:020}.{suffix}").into(),
            is_dir: false,
            len: 1,
        };
        Bases::of(&names.map(entry).collect::<Vec<_>>()).lost(start, 0, None)
    }

    #[test]
    fn either_trace_shows_a_lost_first_segment() {
        assert_eq!(lost(Some(10), &[]), [0]);
        assert_eq!(lost(None, &[(10, "index")]), [10]);
        assert_eq!(lost(Some(15), &[(10, "index")]), [10]);
        assert_eq!(lost(Some(15), &[(10, "blocks.odradek")]), [10]);
    }

    #[test]
    fn files_that_wait_for_deletion_do_not_hide_a_lost_segment() {
        let retained = [(0, "log.deleted"), (0, "index.deleted"), (10, "index")];
        assert_eq!(lost(Some(0), &retained), [10]);
        assert_eq!(lost(Some(10), &retained), [10]);
        let compacted =
            [(0, "log.deleted"), (0, "index.deleted"), (10, "log.deleted"), (0, "index")];
        assert_eq!(lost(Some(0), &compacted), [0]);
    }

    #[test]
    fn retention_is_no_loss_even_if_it_was_interrupted() {
        assert!(lost(None, &[]).is_empty());
        assert!(lost(Some(10), &[(10, "log.deleted"), (10, "index.deleted")]).is_empty());
        assert!(lost(Some(10), &[(10, "log.deleted"), (10, "index")]).is_empty());
        assert!(lost(Some(20), &[(10, "index")]).is_empty());
        assert!(lost(Some(20), &[(0, "log.deleted"), (10, "index")]).is_empty());
    }
}
