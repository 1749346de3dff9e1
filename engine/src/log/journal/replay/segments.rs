//! Compares a journal's bytes with the segments of their log, and writes them there.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use wire::primitives::Uuid;

use super::{STEP_BYTES, Stretches};
use crate::batch::header::{BatchHeader, BatchView, HEADER_BYTES};
use crate::buf::BLOCK;
use crate::error::DirError;
use crate::log::FileKind;
use crate::log::open::try_topic_id;
use crate::rt::{File, OpenMode, Rt};

/// The bytes to write to the last segment of a log. A segment with a successor was fully synced before the
/// roll, so it must already have its bytes.
#[derive(Default)]
pub(super) struct Patch {
    path: PathBuf,
    stretches: Vec<(u64, Vec<u8>)>,
}

impl Patch {
    pub(super) fn bytes(&self) -> u64 {
        self.stretches.iter().map(|(_, bytes)| bytes.len() as u64).sum()
    }

    /// Checks that journaled bytes fit the log in `place`, if it still exists, and returns their number. After
    /// an error, the patch has those before the first conflict.
    pub(super) async fn compare(
        &mut self,
        rt: &Rt,
        place: &Path,
        topic: Uuid,
        stretches: Stretches,
        journal: &Path,
    ) -> Result<u64, DirError> {
        if try_topic_id(rt, place).await?.is_none_or(|found| found.0 != topic) {
            // The topic was deleted, and possibly created again.
            return Ok(0);
        }
        let bases = bases(rt, place).await?;
        let mut count = 0;
        for (base, stretches) in stretches.into_iter().filter(|(base, _)| bases.contains(base)) {
            self.path = FileKind::Log.path(place, base);
            let failed = |error: io::Error| DirError::io("read", &self.path, &error);
            let file = SegmentFile::open(rt, &self.path, OpenMode::Read).await.map_err(failed)?;
            let is_last = bases.last() == Some(&base);
            for (position, mut bytes) in stretches {
                let fits = match is_last {
                    true => file.has_another(position, &bytes).await.map(|another| !another),
                    false => file.has(position, &bytes).await,
                };
                if !fits.map_err(failed)? {
                    return Err(conflict(journal, &self.path, position));
                }
                count += bytes.len() as u64;
                if is_last {
                    bytes.shrink_to_fit();
                    self.stretches.push((position, bytes));
                }
            }
            file.file.close().await.map_err(failed)?;
        }
        Ok(count)
    }

    /// Writes and syncs the bytes, even if the file seems to have them: after a failed sync they may exist
    /// only in memory, and a later sync would skip them.
    pub(super) async fn write(self, rt: &Rt) -> Result<(), DirError> {
        let written: io::Result<()> = async {
            let mut file = SegmentFile::open(rt, &self.path, OpenMode::ReadWrite).await?;
            for (position, bytes) in &self.stretches {
                file.write(rt, *position, bytes).await?;
            }
            // After a failed sync, the file's length may also exist only in memory, so set it again.
            file.file.truncate(file.len).await?;
            file.file.sync().await?;
            file.file.close().await
        }
        .await;
        written.map_err(|error| DirError::io("write", &self.path, &error))
    }
}

/// The base offsets of a log's segments, in order.
async fn bases(rt: &Rt, place: &Path) -> Result<Vec<i64>, DirError> {
    let listed = rt.list_dir(place).await.map_err(|error| DirError::io("list", place, &error))?;
    let bases =
        listed.iter().filter_map(|entry| match FileKind::parse(&entry.name.to_string_lossy()) {
            Some((FileKind::Log, base)) => Some(base),
            _ => None,
        });
    let mut bases: Vec<i64> = bases.collect();
    bases.sort_unstable();
    Ok(bases)
}

fn conflict(journal: &Path, segment: &Path, position: u64) -> DirError {
    DirError::unreadable(
        journal,
        format!(
            "holds records that were acknowledged before a crash, but {} has others in their \
             place at position {position}: another program wrote there; move the journal away to \
             continue with the records that the log has",
            segment.display()
        ),
    )
}

struct SegmentFile {
    file: File,
    len: u64,
}

impl SegmentFile {
    async fn open(rt: &Rt, path: &Path, mode: OpenMode) -> io::Result<Self> {
        let file = rt.open(path, mode).await?;
        Ok(Self { len: file.len().await?, file })
    }

    /// Whether the file has `bytes` at `position`.
    async fn has(&self, position: u64, bytes: &[u8]) -> io::Result<bool> {
        for (at, part) in (position..).step_by(STEP_BYTES).zip(bytes.chunks(STEP_BYTES)) {
            if at + part.len() as u64 > self.len || self.read(at, part.len()).await? != part {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the file has a complete batch at `position` that differs from the journal's (`ours`). Base
    /// offsets are not compared: no checksum covers them, and a torn write can leave zeros there.
    async fn has_another(&self, position: u64, ours: &[u8]) -> io::Result<bool> {
        let header = self.read(position, HEADER_BYTES).await?;
        let (Ok(found), Ok(wanted)) = (BatchHeader::decode(&header), BatchHeader::decode(ours))
        else {
            return Ok(false);
        };
        // A torn header may have any size, so read no further than the replay would write.
        let reach = (position + ours.len() as u64).next_multiple_of(BLOCK as u64) - position;
        if (found.crc, found.size()) == (wanted.crc, wanted.size()) || found.size() as u64 > reach {
            return Ok(false);
        }
        let whole = self.read(position, found.size()).await?;
        Ok(BatchView::decode(&whole).is_ok_and(|batch| batch.checksum_holds()))
    }

    /// Writes `bytes` at `position`, and keeps the other bytes of their first and last block.
    async fn write(&mut self, rt: &Rt, mut position: u64, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let (start, inside) = block_of(position);
            let (part, rest) = bytes.split_at(bytes.len().min(STEP_BYTES - inside));
            let (filled, end) = (inside + part.len(), position + part.len() as u64);
            let whole = filled.next_multiple_of(BLOCK);
            let mut buf = rt.alloc(whole.next_power_of_two());
            buf[..inside].copy_from_slice(&self.read(start, inside).await?);
            buf[inside..filled].copy_from_slice(part);
            buf[filled..whole].copy_from_slice(&self.read(end, whole - filled).await?);
            self.file.write_at(Rc::new(buf), whole, start).await?;
            self.len = self.len.max(start + whole as u64);
            (position, bytes) = (end, rest);
        }
        Ok(())
    }

    /// The `count` bytes at `position`, with zeros for those beyond the end of the file.
    async fn read(&self, position: u64, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(count);
        while bytes.len() < count && position + (bytes.len() as u64) < self.len {
            let (start, inside) = block_of(position + bytes.len() as u64);
            let blocks = (inside + count - bytes.len()).next_multiple_of(BLOCK).min(STEP_BYTES);
            let read = self.file.read_at(start, blocks).await?;
            let Some(read) = read.get(inside..).filter(|read| !read.is_empty()) else { break };
            bytes.extend_from_slice(&read[..read.len().min(count - bytes.len())]);
        }
        bytes.resize(count, 0);
        Ok(bytes)
    }
}

/// The start of the block that holds `position`, and the distance from there.
fn block_of(position: u64) -> (u64, usize) {
    let inside = position % BLOCK as u64;
    (position - inside, usize::try_from(inside).expect("less than a block"))
}
