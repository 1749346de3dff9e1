//! Handles damage found when a log is opened: holes followed by intact batches.
//!
//! A crash tears only what was not synced, and a torn write leaves zeros from a batch's start to the end of a
//! sector. Recovery truncates there. Other faults are damage, and the log keeps the batches after them.

use std::ops::Range;
use std::rc::Rc;

use lean::SortedMap;

use super::super::epochs::EpochCache;
use super::super::segment::Segment;
use super::super::site::Site;
use super::raw::RawReader;
use super::walk::{Step, Walk};
use crate::batch::header::{BatchHeader, HEADER_BYTES};
use crate::error::LogError;
use crate::formats::sidecar::Sidecar;

/// Where recovery has stopped in a segment.
pub(in crate::log) struct Stop<'a> {
    /// The length of the file.
    pub(in crate::log) len: u64,
    /// The offset after the last intact batch.
    pub(in crate::log) next: i64,
    /// The base offset of the next segment, if the segment in which recovery stopped was synced before the next
    /// one began.
    pub(in crate::log) successor: Option<i64>,
    /// Whether the file was fully synced, so that no crash can have torn it.
    pub(in crate::log) is_synced: bool,
    /// The topic's `max.message.bytes`.
    pub(in crate::log) batch_bytes_max: u64,
    pub(in crate::log) why: &'a str,
}

/// Records a hole at the current end of `segment`, if the log continues after it. Returns the
/// offset at which it continues, and sets the segment's size to that position.
pub(in crate::log) async fn skip_hole(
    site: &Site,
    segment: &Segment,
    stop: Stop<'_>,
) -> Result<Option<i64>, LogError> {
    let Stop { len, next, successor, is_synced, batch_bytes_max, why } = stop;
    let position = segment.size();
    if site.is_metadata() || successor.is_some_and(|base| base <= next) {
        return Ok(None);
    }
    let reader = RawReader::open(&site.cx, segment, len, Sidecar::default(), None).await?;
    let end = successor.unwrap_or(segment.base + i64::from(i32::MAX) + 1);
    let mut walk = Walk::new(reader, EpochCache::default(), position, next..end);
    // Each header begins with zeros, which are no sign of a tear even if a sector ends with them.
    let telling = position + u64::from(next.leading_zeros() / 8);
    if !is_synced {
        // These batches are recent, so the limit has applied to them, unless it was just lowered.
        walk.batch_bytes_max = batch_bytes_max.max(BATCH_BYTES_DEFAULT);
        if is_batch_torn(&mut walk, position, telling).await? {
            return Ok(None);
        }
    }
    let hole = walk.skip_hole(why).await?;
    let goes_on = hole.bytes.end < len || successor.is_some();
    if !goes_on
        || hole.offsets.is_empty()
        || !is_synced && is_torn(&mut walk.reader, telling..hole.bytes.end).await?
    {
        return Ok(None);
    }
    site.report_hole(segment, &hole);
    segment.end_sidecar(position);
    segment.set_size(hole.bytes.end);
    segment.index_next_batch();
    let next = hole.offsets.end;
    segment.health.push_hole(hole);
    Ok(Some(next))
}

/// Whether an unfinished write explains the invalid batch at `position`. What follows may then be the rest of
/// its records, which the producer chose. Zeros count from position `telling` on.
async fn is_batch_torn(walk: &mut Walk<'_>, position: u64, telling: u64) -> Result<bool, LogError> {
    if is_torn(&mut walk.reader, telling..position + HEADER_BYTES as u64).await? {
        return Ok(true);
    }
    let Some(claim) = walk.claim_at(position).await? else { return Ok(true) };
    let looks_torn = claim.size() <= walk.batch_bytes_max
        && (claim.end() > walk.reader.len()
            || is_torn(&mut walk.reader, telling..claim.end()).await?);
    // A damaged length looks the same. Only the lengths of uncompressed records tell the two apart.
    Ok(looks_torn && (claim.is_compressed() || walk.corrected_end(&claim).await?.is_none()))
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

/// Whether the base offset or leader epoch in `header` is damaged: it is higher than the expected
/// `next` or `epoch`, but the following batch, `after`, continues from the expected values.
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

/// Whether recovery takes a last batch at `base` for damaged, if it expected offset `next`.
///
/// A follower may copy a gap from a compacted log. It then writes a checkpoint, so the batch is not
/// reread, but earlier releases did not. A mirror's copy lists its gaps, but may have lost the list. So in a log that `has_gaps`, only a gap that one flipped bit
/// explains is doubtful.
pub(in crate::log) fn is_doubtful_gap(has_gaps: bool, next: i64, base: i64) -> bool {
    !has_gaps || (base ^ next).count_ones() == 1
}

/// Recovers the leader epochs that began after the `old` ones and before `read_from`, where
/// recovery began to read. Only the core's checkpoint is certain to have them. A leader without
/// them would make its followers truncate endlessly.
pub(in crate::log) async fn relearn_epochs(
    site: &Site,
    segments: &SortedMap<i64, Rc<Segment>>,
    read_from: i64,
    mut old: EpochCache,
    epochs: &mut EpochCache,
) -> Result<(), LogError> {
    let (known, known_from) = old.entries().last().copied().unwrap_or((-1, i64::MIN));
    let Some(newest) = epochs.at(read_from).filter(|epoch| *epoch > known) else { return Ok(()) };
    let ends = segments.keys().skip(1);
    for (segment, &end) in segments.values().zip(ends) {
        if end <= known_from || end > read_from {
            continue;
        }
        let (cx, len) = (&site.cx, segment.size());
        let reader = RawReader::open(cx, segment, len, Sidecar::default(), None).await?;
        // The reader has its own handle, so only one of these files is open at a time.
        segment.close_file();
        let mut walk = Walk::new(reader, EpochCache::default(), 0, segment.base..end);
        loop {
            let header = match walk.next().await? {
                Step::Batch(found) => found.header,
                Step::Hole(_) => {
                    // An epoch may begin in the hole, so the log must count as damaged from its start.
                    segment.health.suspect();
                    continue;
                }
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

/// The unit that a disk writes atomically.
const SECTOR: u64 = 512;
/// The default of `max.message.bytes`.
const BATCH_BYTES_DEFAULT: u64 = 1_048_588;
