//! Handles damage found when a log is opened: holes followed by intact batches, and missing segment
//! files.
//!
//! A crash tears only what was not synced, and a torn write leaves zeros from a batch's start to the end of a
//! sector. Recovery truncates there. Other faults are damage, and the log keeps the batches after them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use super::super::epochs::EpochCache;
use super::super::open::LogSpec;
use super::super::segment::Segment;
use super::super::sidecar::Sidecar;
use super::super::site::Site;
use super::super::{FileKind, names};
use super::raw::RawReader;
use super::walk::{Step, Walk};
use crate::batch::header::BatchHeader;
use crate::error::LogError;
use crate::rt::{DirEntry, DirFiles, OpenMode};

/// Where recovery has stopped in a segment.
pub(in crate::log) struct Stop<'a> {
    /// The length of the file.
    pub(in crate::log) len: u64,
    /// The offset after the last intact batch.
    pub(in crate::log) next: i64,
    /// The base offset of the next segment, if this one was synced before that began.
    pub(in crate::log) successor: Option<i64>,
    /// Whether the file was fully synced, so that no crash can have torn it.
    pub(in crate::log) is_synced: bool,
    pub(in crate::log) why: &'a str,
}

/// Records a hole at the current end of `segment`, if the log continues after it. Returns the
/// offset at which it continues, and sets the segment's size to that position.
pub(in crate::log) async fn skip_hole(
    site: &Site,
    segment: &Segment,
    stop: Stop<'_>,
) -> Result<Option<i64>, LogError> {
    let Stop { len, next, successor, is_synced, why } = stop;
    let position = segment.size();
    if site.is_metadata() || successor.is_some_and(|base| base <= next) {
        return Ok(None);
    }
    let mut reader = RawReader::open(&site.cx, segment, len, Sidecar::default(), None).await?;
    if !is_synced && is_torn(&mut reader, position..position + SECTOR).await? {
        return Ok(None);
    }
    let end = successor.unwrap_or(segment.base + i64::from(i32::MAX) + 1);
    let mut walk = Walk::new(reader, EpochCache::default(), position, next..end);
    let hole = walk.skip_hole(why).await?;
    let goes_on = hole.bytes.end < len || successor.is_some();
    if !goes_on
        || hole.offsets.is_empty()
        || !is_synced && is_torn(&mut walk.reader, hole.bytes.clone()).await?
    {
        return Ok(None);
    }
    site.report_hole(segment, &hole);
    segment.end_sidecar(position);
    segment.set_size(hole.bytes.end);
    let next = hole.offsets.end;
    segment.health.push_hole(hole);
    Ok(Some(next))
}

/// Whether `bytes` look like a torn write: some sector is zero from its start, or from the start of
/// `bytes`, to its end.
async fn is_torn(reader: &mut RawReader<'_>, bytes: Range<u64>) -> Result<bool, LogError> {
    let mut at = bytes.start;
    while at < bytes.end {
        let end = (at / SECTOR + 1) * SECTOR;
        let mut is_zero = true;
        reader.visit(at..end, |bytes| is_zero &= bytes.iter().all(|byte| *byte == 0)).await?;
        if is_zero {
            return Ok(true);
        }
        at = end;
    }
    Ok(false)
}

/// Whether a batch that jumps ahead of offset `next` or of `epoch` is damaged in that field,
/// because the batch `after` it continues as if there were no jump.
pub(in crate::log) fn is_contradicted(
    header: &BatchHeader,
    after: &BatchHeader,
    next: i64,
    epoch: i32,
) -> bool {
    let continues = after.base_offset.0 == next + i64::from(header.last_offset_delta) + 1;
    continues
        && (header.base_offset.0 > next
            || (epoch..header.leader_epoch.0).contains(&after.leader_epoch.0))
}

/// Recovers the leader epochs that began after the `old` ones and before `read_from`, where
/// recovery began to read. Only the core's checkpoint is certain to have them. A leader without
/// them would make its followers truncate endlessly.
pub(in crate::log) async fn relearn_epochs(
    site: &Site,
    segments: &BTreeMap<i64, Rc<Segment>>,
    read_from: i64,
    mut old: EpochCache,
    epochs: &mut EpochCache,
) -> Result<(), LogError> {
    let (known, known_from) = old.entries().last().copied().unwrap_or((0, i64::MIN));
    let Some(newest) = epochs.at(read_from).filter(|epoch| *epoch > known) else { return Ok(()) };
    let ends = segments.keys().skip(1);
    for (segment, &end) in segments.values().zip(ends) {
        if end <= known_from || end > read_from {
            continue;
        }
        let (cx, len) = (&site.cx, segment.size());
        let reader = RawReader::open(cx, segment, len, Sidecar::default(), None).await?;
        let mut walk = Walk::new(reader, EpochCache::default(), 0, segment.base..end);
        loop {
            let header = match walk.next().await? {
                Step::Batch(found) => found.header,
                Step::Hole(_) => continue,
                Step::End => break,
            };
            let (epoch, base) = (header.leader_epoch.0, header.base_offset.0);
            // No checksum covers a batch's epoch. If a later batch has a lower epoch, the higher
            // one was damaged.
            if let Some(&(latest, start)) = old.entries().last()
                && start > known_from
                && (known..latest).contains(&epoch)
                && old.at(start - 1).is_none_or(|before| before <= epoch)
            {
                old.truncate_end(start);
            }
            if epoch <= newest {
                old.assign(epoch, base);
            }
        }
    }
    for &(epoch, start) in epochs.entries().iter().filter(|(_, start)| *start >= read_from) {
        old.assign(epoch, start);
    }
    *epochs = old;
    Ok(())
}

/// Creates an empty file for each closed segment that is known to be missing. Returns their base
/// offsets, along with those of segments that lost their content. Otherwise a lost first segment
/// would look like retention, and followers would delete their copies.
pub(in crate::log) async fn create_lost_segments(
    site: &Site,
    spec: &LogSpec,
    files: &mut DirFiles,
) -> Result<Vec<i64>, LogError> {
    let names: Vec<_> = files.entries.iter().map(|it| it.name.to_string_lossy()).collect();
    let of_kind = |wanted: FileKind, suffix: &'static str| {
        let parsed = names.iter().filter_map(move |it| FileKind::parse(it.strip_suffix(suffix)?));
        parsed.filter(move |(kind, _)| *kind == wanted).map(|(_, base)| base)
    };
    let logs: BTreeSet<i64> = of_kind(FileKind::Log, "").collect();
    let (Some(&first), Some(&last)) = (logs.first(), logs.last()) else { return Ok(Vec::new()) };
    if !spec.ours || site.is_metadata() {
        return Ok(Vec::new());
    }
    let orphans = || of_kind(FileKind::Index, "").filter(|base| !logs.contains(base));
    // If the checkpoint is lost too, the indexes are the only trace of a lost segment.
    let noted_start = spec.entries.iter().map(|entry| entry.log_start).max();
    let start = noted_start.or_else(|| orphans().min()).unwrap_or(first);
    // Retention may have advanced beyond the checkpoint, because earlier releases wrote no
    // checkpoint after it.
    let starts = &spec.dir.contents().log_starts;
    let start =
        starts.get(&(spec.topic.clone(), spec.partition)).map_or(start, |it| start.max(*it));
    // Compaction leaves `.deleted` files too, but beside the index of the segment that replaced them.
    let was_replaced =
        |base| spec.config.cleanup_policy.compact && orphans().any(|index| index <= base);
    let was_deleted = of_kind(FileKind::Log, names::DELETED_SUFFIX)
        .any(|base| base < first && !was_replaced(base));
    let from = match start < first && !was_deleted {
        true => orphans().filter(|base| *base <= start).max().unwrap_or(start),
        false => first,
    };
    let mut lost: Vec<i64> = orphans().filter(|base| (from + 1..last).contains(base)).collect();
    lost.extend((from < first).then_some(from));
    // An empty segment with block checksums once had records.
    let summed: BTreeSet<i64> = of_kind(FileKind::Sidecar, "").filter(|it| *it < last).collect();
    let empty = names.iter().zip(&files.entries).filter(|(_, entry)| entry.len == 0);
    let empty = empty.filter_map(|(name, _)| FileKind::parse(name));
    let emptied = empty.filter(|(kind, base)| *kind == FileKind::Log && summed.contains(base));
    let emptied: Vec<i64> = emptied.map(|(_, base)| base).collect();
    for &base in &lost {
        let path = FileKind::Log.path(&spec.path, base);
        let created = site.cx.rt.open(&path, OpenMode::Create).await;
        created.map_err(|error| LogError::io("create", &path, &error))?;
        files.entries.push(DirEntry {
            name: FileKind::Log.name(base).into(),
            is_dir: false,
            len: 0,
        });
    }
    Ok([lost, emptied].concat())
}

/// The unit that a disk writes atomically.
const SECTOR: u64 = 512;
