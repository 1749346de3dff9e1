//! `gaps-v1.odradek`: the offsets of the recent batches next to a gap, in a log that is a mirror's copy.
//!
//! A batch's checksum does not cover its offset. Elsewhere its neighbours show a flipped bit, but next to a gap it
//! fits at several offsets. So an append that has gaps first lists those batches here, with one write and one sync, and
//! a start corrects them. An entry is needed until a checkpoint has saved the block checksum of its batch.
//!
//! An entry counts only for a batch with its position and checksum, so a truncation or a rewrite leaves the file alone.
//! The file also repeats the latest cut, which would otherwise be applied again if [`Mirrored`]'s file were lost.

use std::io;
use std::rc::Rc;

use lean::SortedMap;

use super::checkpoint::LastBatch;
use super::site::Site;
use super::{FileKind, Load, Log, LogSpec, Mirrored};
use crate::batch::header::{BatchHeader, HEADER_BYTES};
use crate::buf::BLOCK;
use crate::error::{LogError, OpenError, is_bad_sector};
use crate::formats::sidecar::BLOCK_BYTES;
use crate::rt::{DirEntry, File, OpenMode, Rt};

/// A batch in the segment with this base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    segment: i64,
    batch: LastBatch,
}

impl Entry {
    /// The entry that repeats [`Mirrored::cut_below`].
    fn of_cut(cut_below: i64) -> Self {
        Self { segment: CUT, batch: LastBatch { position: 0, base_offset: cut_below, crc: 0 } }
    }

    fn place(&self) -> (i64, u64) {
        (self.segment, self.batch.position)
    }

    fn encode(&self, to: &mut Vec<u8>) {
        let start = to.len();
        to.extend(self.segment.to_be_bytes());
        to.extend(self.batch.position.to_be_bytes());
        to.extend(self.batch.base_offset.to_be_bytes());
        to.extend(self.batch.crc.to_be_bytes());
        let checksum = crc32fast::hash(&to[start..]);
        to.extend(checksum.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (fields, checksum) = bytes.split_last_chunk()?;
        let long = |at: usize| fields.get(at..)?.first_chunk().copied();
        let batch = LastBatch {
            position: u64::from_be_bytes(long(8)?),
            base_offset: i64::from_be_bytes(long(16)?),
            crc: u32::from_be_bytes(*fields.last_chunk()?),
        };
        let segment = i64::from_be_bytes(long(0)?);
        (crc32fast::hash(fields) == u32::from_be_bytes(*checksum))
            .then_some(Self { segment, batch })
    }
}

impl Log {
    /// Lists those of `batches`, and the batch before them, that are next to a gap. The caller holds the append lock,
    /// and the log is prepared for their `load` before and after. Returns whether [`Log::trim_gaps`] is due.
    pub(crate) async fn list_gaps(
        self: &Rc<Self>,
        batches: &[BatchHeader],
        load: Load,
    ) -> Result<bool, LogError> {
        loop {
            let (active, mut entries) = (self.active(), Vec::new());
            let (mut position, mut next) = (active.size(), self.log_end());
            let mut unlisted = active.last_batch();
            for header in batches {
                let own =
                    LastBatch { position, base_offset: header.base_offset.0, crc: header.crc };
                let before = unlisted.replace(own);
                if own.base_offset > next {
                    let both = before.into_iter().chain(unlisted.take());
                    entries.extend(both.map(|batch| Entry { segment: active.base, batch }));
                }
                (position, next) = (position + header.size() as u64, header.next_offset().0);
            }
            if entries.is_empty() {
                return Ok(false);
            }
            let len = self.add_entries(&entries).await.inspect_err(|it| self.note_rejection(it))?;
            self.prepare(load).await?;
            // The log may have rolled by time meanwhile.
            if Rc::ptr_eq(&active, &self.active()) {
                return Ok(len > TRIM_BYTES);
            }
        }
    }

    /// Records durably that the cuts of all leader epochs below `cut_below` are applied. The caller holds the append
    /// lock.
    pub(crate) async fn save_cut(&self, cut_below: i64) -> Result<(), LogError> {
        self.check_open()?;
        self.add_entries(&[Entry::of_cut(cut_below)]).await?;
        self.save_mirrored(Mirrored { cut_below, ..self.mirrored() }).await
    }

    /// Returns the new length of the file.
    async fn add_entries(&self, entries: &[Entry]) -> Result<u64, LogError> {
        let (rt, dir) = (&self.site.cx.rt, self.site.path());
        let path = dir.join(FILE);
        let added = async {
            let file = rt.open(&path, OpenMode::Create).await?;
            let len = file.len().await?;
            let at = block_of(len.saturating_sub(1));
            let mut bytes = match len {
                0 => rt.sync_dir(&dir).await.map(|()| Vec::new())?,
                _ => file.read_at(at, BLOCK).await?.to_vec(),
            };
            let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            bytes.resize(used.next_multiple_of(ENTRY_BYTES), 0);
            entries.iter().for_each(|entry| entry.encode(&mut bytes));
            write_blocks(rt, &file, at, &bytes).await?;
            file.sync().await.map(|()| at + bytes.len() as u64)
        };
        added.await.map_err(|error| LogError::io("write", &path, &error))
    }

    /// Writes a checkpoint, and removes the entries that it has made needless.
    pub(crate) async fn trim_gaps(&self) -> Result<(), LogError> {
        let (active, truncations) = (self.active(), self.truncations.get());
        let from = unsummed_from(active.base, active.size());
        self.checkpoint_all_changes().await?;
        let _appends = self.append_lock.lock().await;
        self.check_open()?;
        if truncations != self.truncations.get() {
            return Err(LogError::Retry);
        }
        let mut kept = Vec::new();
        let is_needed = |entry: &&Entry| entry.segment == CUT || entry.place() >= from;
        read(&self.site).await?.values().filter(is_needed).for_each(|it| it.encode(&mut kept));
        let path = self.site.path().join(FILE);
        let replaced = self.site.cx.rt.replace_file(&path, &kept).await;
        replaced.map_err(|error| LogError::io("write", &path, &error))
    }
}

/// Corrects the listed batches that no block checksum covers, before recovery reads them. Returns what the log's
/// `files` say about its mirror, and the base offsets that the list confirms.
pub(super) async fn restore(
    site: &Site,
    spec: &LogSpec,
    files: &[DirEntry],
) -> Result<(Mirrored, Vec<i64>), OpenError> {
    let (mut mirrored, mut confirmed) = (Mirrored::among(site, files)?, Vec::new());
    if !files.iter().any(|it| it.name == FILE) {
        return Ok((mirrored, confirmed));
    }
    let checkpointed = spec.entries.iter().map(|it| unsummed_from(it.segment, it.position));
    let from = checkpointed.min().unwrap_or_default();
    let mut by_segment: SortedMap<i64, Vec<LastBatch>> = SortedMap::new();
    for entry in read(site).await?.values() {
        mirrored.is_saved = true;
        if entry.segment == CUT {
            mirrored.cut_below = mirrored.cut_below.max(entry.batch.base_offset);
        } else if entry.place() >= from {
            by_segment.entry(entry.segment).or_default().push(entry.batch);
        }
    }
    for (base, batches) in &by_segment {
        let path = FileKind::Log.path(&site.path(), *base);
        match Box::pin(correct(site, &path, batches, &mut confirmed)).await {
            // Recovery finds what is missing or unreadable.
            Err(error) if error.kind() == io::ErrorKind::NotFound || is_bad_sector(&error) => {}
            done => done.map_err(|error| LogError::io("correct", &path, &error))?,
        }
    }
    Ok((mirrored, confirmed))
}

/// Compares `batches`, which are in order, with the segment file at `path`.
async fn correct(
    site: &Site,
    path: &std::path::Path,
    batches: &[LastBatch],
    confirmed: &mut Vec<i64>,
) -> io::Result<()> {
    let rt = &site.cx.rt;
    let mut segment = Headers { file: rt.open(path, OpenMode::ReadWrite).await?, read: None };
    for &LastBatch { position, base_offset, crc } in batches {
        let Some(found) = segment.at(position).await?.filter(|it| it.crc == crc) else { continue };
        let flipped = found.base_offset.0 ^ base_offset;
        if flipped != 0 {
            // After a truncation, an equal batch may have got this position.
            let after = segment.at(position + found.size() as u64).await?;
            let last = base_offset.saturating_add(found.last_offset_delta.into());
            if flipped.count_ones() > 1 || after.is_some_and(|it| it.base_offset.0 <= last) {
                continue;
            }
            let (file, byte) = (&segment.file, position + u64::from(flipped.leading_zeros() / 8));
            let (len, at) = (file.len().await?, block_of(byte));
            let mut block = file.read_at(at, BLOCK).await?.to_vec();
            let Some(damaged) = block.get_mut(in_block(byte)) else { continue };
            *damaged ^= 1 << (flipped.trailing_zeros() % 8);
            write_blocks(rt, file, at, &block).await?;
            file.truncate(len).await?;
            file.sync().await?;
            site.cx.metrics.damage_found.inc();
            site.cx.metrics.segments_repaired.inc();
            tracing::warn!(
                partition = &*site.name,
                "repaired the batch at offset {base_offset}: it had offset {}; check this broker's disk",
                found.base_offset
            );
        }
        confirmed.push(base_offset);
    }
    Ok(())
}

/// Reads batch headers. Those in one block cost one read.
struct Headers {
    file: File,
    /// The position of the last read, and its bytes.
    read: Option<(u64, Vec<u8>)>,
}

impl Headers {
    async fn at(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        let at = block_of(position);
        if self.read.as_ref().is_none_or(|(known, _)| *known != at) {
            // A header may reach into the next block.
            self.read = Some((at, self.file.read_at(at, 2 * BLOCK).await?.to_vec()));
        }
        let start = in_block(position);
        let head = self.read.as_ref().and_then(|(_, bytes)| bytes.get(start..start + HEADER_BYTES));
        Ok(head.and_then(|head| BatchHeader::decode(head).ok()))
    }
}

/// The latest intact entry for each place.
async fn read(site: &Site) -> Result<SortedMap<(i64, u64), Entry>, LogError> {
    let path = site.path().join(FILE);
    let bytes = match site.cx.rt.read_file(&path, FILE_MAX).await {
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge || is_bad_sector(&error) => {
            tracing::warn!(path = %path.display(), %error, "ignoring a list of gaps that cannot be read");
            Vec::new()
        }
        read => read.map_err(|error| LogError::io("read", &path, &error))?,
    };
    let mut entries = SortedMap::new();
    for entry in bytes.as_chunks::<ENTRY_BYTES>().0.iter().filter_map(|it| Entry::decode(it)) {
        entries.insert(entry.place(), entry);
    }
    Ok(entries)
}

/// Writes `bytes`, and zeros to the end of their last block.
async fn write_blocks(rt: &Rt, file: &File, at: u64, bytes: &[u8]) -> io::Result<()> {
    let len = bytes.len().next_multiple_of(BLOCK);
    let mut blocks = rt.alloc(len);
    blocks.fill(0);
    blocks[..bytes.len()].copy_from_slice(bytes);
    file.write_at(Rc::new(blocks), len, at).await
}

/// The first place whose offset a checkpoint at `position` of `segment` may leave without a block checksum.
fn unsummed_from(segment: i64, position: u64) -> (i64, u64) {
    (segment, (position - position % BLOCK_BYTES).saturating_sub(HEADER_BYTES as u64))
}

fn block_of(position: u64) -> u64 {
    position - position % BLOCK as u64
}

fn in_block(position: u64) -> usize {
    usize::try_from(position % BLOCK as u64).expect("less than a block")
}

const FILE: &str = "gaps-v1.odradek";
/// A divisor of a sector, so that a torn write harms no earlier entry.
const ENTRY_BYTES: usize = 32;
/// Stands for the segment in the entry of a cut.
const CUT: i64 = -2;
/// A file of this size is trimmed. So a checkpoint pays for about a thousand gaps.
const TRIM_BYTES: u64 = 64 << 10;
/// More than the gaps of the largest fetch response take.
const FILE_MAX: usize = 64 << 20;
