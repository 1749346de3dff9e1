//! Finds the closed segments whose files are lost or emptied, when a log is opened.
//!
//! A lost first segment would otherwise pass for retention, and followers would delete their copies.
//! Two traces show a loss, and one bad disk may destroy either: a log start offset below the first
//! segment, and an index without its segment.

use std::collections::BTreeSet;

use super::super::open::LogSpec;
use super::super::site::Site;
use super::super::{FileKind, names};
use crate::error::LogError;
use crate::rt::{DirEntry, DirFiles, OpenMode};

/// Creates an empty file for each lost segment. Returns their base offsets, and those of emptied
/// segments.
pub(in crate::log) async fn create_lost_segments(
    site: &Site,
    spec: &LogSpec,
    files: &mut DirFiles,
) -> Result<Vec<i64>, LogError> {
    if site.is_metadata() {
        return Ok(Vec::new());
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
    // Retention may have gone further than the checkpoint knows: earlier releases wrote none after it.
    let mut lost = found.lost(start, in_kafka_file.unwrap_or(0));
    for &base in &lost {
        let path = FileKind::Log.path(&spec.path, base);
        let created = site.cx.rt.open(&path, OpenMode::Create).await;
        created.map_err(|error| LogError::io("create", &path, &error))?;
        let name = FileKind::Log.name(base).into();
        files.entries.push(DirEntry { name, is_dir: false, len: 0 });
    }
    lost.extend(found.emptied().filter(|_| is_ours));
    Ok(lost)
}

/// The base offsets of the files in a log's directory.
#[derive(Default)]
struct Bases {
    logs: BTreeSet<i64>,
    empty_logs: BTreeSet<i64>,
    indexes: BTreeSet<i64>,
    sidecars: BTreeSet<i64>,
    deleted_logs: BTreeSet<i64>,
    deleted_indexes: BTreeSet<i64>,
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
                    all.empty_logs.extend((entry.len == 0).then_some(base));
                    &mut all.logs
                }
                (FileKind::Log, true) => &mut all.deleted_logs,
                (FileKind::Index, false) => &mut all.indexes,
                (FileKind::Index, true) => &mut all.deleted_indexes,
                (FileKind::Sidecar, false) => &mut all.sidecars,
                _ => continue,
            };
            bases.insert(base);
        }
        all
    }

    /// The lost segments of a log whose start offset was `start`, and is at least `start_min`.
    fn lost(&self, start: Option<i64>, start_min: i64) -> Vec<i64> {
        let (Some(&first), Some(&last)) = (self.logs.first(), self.logs.last()) else {
            return Vec::new();
        };
        // Retention renames a segment first and its index last. Compaction leaves both renamed, beside
        // the index of the new segment.
        let is_half_deleted =
            |base: &i64| self.deleted_logs.contains(base) && !self.deleted_indexes.contains(base);
        let orphans: BTreeSet<i64> = self
            .indexes
            .difference(&self.logs)
            .copied()
            .filter(|it| !is_half_deleted(it))
            .collect();
        let lowest_base = orphans.first().map_or(first, |orphan| first.min(*orphan));
        // A crash may have come between retention and its checkpoint.
        let has_retention = self.deleted_logs.range(..lowest_base).next().is_some();
        let start = match start {
            Some(start) if has_retention => start.max(lowest_base),
            start => start.unwrap_or(lowest_base),
        };
        let start = start.max(start_min);
        let from = match start < first {
            true => orphans.range(..=start).next_back().copied().unwrap_or(start),
            false => first,
        };
        let later = orphans.iter().copied().filter(|base| (from + 1..last).contains(base));
        later.chain((from < first).then_some(from)).collect()
    }

    /// Closed segments that are empty but have block checksums, which are written only for records.
    fn emptied(&self) -> impl Iterator<Item = i64> {
        let emptied = self.empty_logs.intersection(&self.sidecars).copied();
        emptied.filter(|base| Some(base) != self.logs.last())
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
        Bases::of(&names.map(entry).collect::<Vec<_>>()).lost(start, 0)
    }

    #[test]
    fn either_trace_shows_a_lost_first_segment() {
        assert_eq!(lost(Some(10), &[]), [10]);
        assert_eq!(lost(None, &[(10, "index")]), [10]);
        assert_eq!(lost(Some(15), &[(10, "index")]), [10]);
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
