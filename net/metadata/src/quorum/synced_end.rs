//! `odradek-metadata-end`: how far this node has synced the metadata log, and how much of that is
//! committed.
//!
//! A log that lost its tail looks like one that a crash interrupted, and a voter that trusted it
//! could help elect a leader that lacks committed records. So the synced end is recorded outside
//! the log, after the log's sync and before any other node may rely on it. The file is never ahead
//! of the log, so a crash never looks like damage.
//!
//! The committed offset goes with those writes, so it costs no sync, and lags by one. A broker has no
//! vote, so it writes the file only every few seconds, with the committed offset as the end.
//!
//! ```text
//! two blocks of 4096 bytes, written in turn; each holds eight copies of one record, 512 bytes apart
//!  0 version u8 = 1 · 1 has other voters u8 · 2 sequence u64 · 10 end offset i64 · 18 epoch i32, -1 for any
//! 22 CRC-32C of the bytes before, u32
//! 26 committed offset i64 · 34 CRC-32C of the bytes before, u32
//! ```
//!
//! A torn write leaves the other block, and a flipped bit leaves seven copies. Earlier releases write
//! zeros from byte 26 on and do not read them, so the version is the same, and a downgrade keeps the log.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use engine::checksum::crc32c;
use engine::ids::{LeaderEpoch, Offset};
use engine::rt::{File, Instant, OpenMode, Rt};

use super::files::{MetaFiles, read_if_there};
use crate::boot_error::BootError;

/// The record that the file stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SyncedEnd {
    pub end: Offset,
    /// The epoch of the last record. `None` while the log is being truncated to `end`.
    pub epoch: Option<LeaderEpoch>,
    /// Whether the log can be refetched from another voter. It is stored here because a damaged log may no
    /// longer show the voter set.
    pub(crate) has_other_voters: bool,
}

/// The file, which need not exist.
pub(crate) struct SyncedEndFile {
    rt: Rt,
    pub path: PathBuf,
    /// The open file; `None` until the first write of this run, and after a failed one.
    open: Option<File>,
    newest: Option<SyncedEnd>,
    committed: Offset,
    /// When the last write of this run began.
    written_at: Option<Instant>,
    sequence: u64,
    is_damaged: bool,
    /// Whether the last write failed.
    is_failing: bool,
}

impl SyncedEnd {
    /// Whether a log that ends at `end`, with a record of `epoch`, still has all that was synced.
    pub(crate) fn is_reached_by(self, end: Offset, epoch: LeaderEpoch) -> bool {
        match self.epoch {
            None => end >= self.end,
            Some(synced) if end == self.end => epoch == synced,
            // A shorter log with a later epoch is fine too: Apache Kafka or an earlier release may have
            // truncated it for a new leader, without updating this file.
            Some(synced) => end > self.end || epoch > synced,
        }
    }

    fn encode(self, sequence: u64, committed: Offset) -> Vec<u8> {
        let mut record = vec![VERSION, u8::from(self.has_other_voters)];
        record.extend(sequence.to_be_bytes());
        record.extend(self.end.0.to_be_bytes());
        record.extend(self.epoch.map_or(-1, |epoch| epoch.0).to_be_bytes());
        record.extend(crc32c(&record).to_be_bytes());
        record.extend(committed.0.to_be_bytes());
        record.extend(crc32c(&record).to_be_bytes());
        record.resize(COPY_BYTES, 0);
        record.repeat(BLOCK_BYTES / COPY_BYTES)
    }

    fn decode(copy: &[u8]) -> Option<(u64, Self)> {
        let (record, rest) = copy.split_first_chunk::<22>()?;
        if *rest.first_chunk()? != crc32c(record).to_be_bytes() || record[0] != VERSION {
            return None;
        }
        let sequence = u64::from_be_bytes(*record[2..].first_chunk()?);
        let end = Offset(i64::from_be_bytes(*record[10..].first_chunk()?));
        let epoch = i32::from_be_bytes(*record[18..].first_chunk()?);
        let epoch = (epoch >= 0).then_some(LeaderEpoch(epoch));
        Some((sequence, Self { end, epoch, has_other_voters: record[1] != 0 }))
    }
}

impl SyncedEndFile {
    /// Reads the file, and changes nothing.
    pub(crate) async fn read(files: &MetaFiles) -> Result<Self, BootError> {
        let (rt, path) = (files.rt.clone(), files.root().join(NAME));
        let bytes = read_if_there(&rt, &path, FILE_BYTES_MAX).await?;
        let found = bytes.as_deref().and_then(newest_in);
        Ok(Self {
            rt,
            path,
            open: None,
            newest: found.map(|(_, newest)| newest),
            committed: bytes.as_deref().and_then(committed_in).unwrap_or(Offset::ZERO),
            written_at: None,
            sequence: found.map_or(0, |(sequence, _)| sequence),
            is_damaged: bytes.is_some_and(|it| found.is_none() || it.len() != 2 * BLOCK_BYTES),
            is_failing: false,
        })
    }

    /// The newest record that could be read.
    pub(crate) fn newest(&self) -> Option<SyncedEnd> {
        self.newest
    }

    /// The offset below which the log is known to be committed.
    pub(crate) fn committed(&self) -> Offset {
        self.committed
    }

    /// Whether `committed` is worth a write of its own, because no other has carried it for a while.
    pub(crate) fn is_due(&self, committed: Offset) -> bool {
        committed != self.committed
            && self.written_at.is_none_or(|at| self.rt.now() >= at + COMMITTED_INTERVAL)
    }

    /// Whether the file is damaged, so that its newest record may be lost.
    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// Records that the log is synced up to here. If that fails, the file has an older value that
    /// is still true, so the node continues.
    pub(crate) async fn advance(&mut self, synced: SyncedEnd, committed: Offset) {
        if self.newest == Some(synced) && !self.is_damaged && !self.is_due(committed) {
            return;
        }
        self.committed = committed;
        let was_failing = self.is_failing;
        if let Err(error) = self.write(synced).await
            && !was_failing
        {
            let path = self.path.display();
            logging::warn!(
                "cannot write {path}: {error}; until that works again, a restart cannot detect records \
                 missing from the end of the metadata log"
            );
        }
    }

    /// Lowers the recorded offset to `end`. This must succeed before the log is truncated to `end`, or the
    /// next start mistakes the truncation for damage.
    pub(crate) async fn retreat(&mut self, end: Offset) -> io::Result<()> {
        match self.newest {
            Some(newest) => {
                self.write(SyncedEnd { end: end.min(newest.end), epoch: None, ..newest }).await
            }
            None => Ok(()),
        }
    }

    /// Replaces the record, durably.
    pub(crate) async fn write(&mut self, synced: SyncedEnd) -> io::Result<()> {
        self.sequence += 1;
        // A write that reports an error may still have reached the disk.
        self.newest = Some(synced);
        self.committed = self.committed.min(synced.end);
        self.written_at = Some(self.rt.now());
        let written = self.write_block(&synced.encode(self.sequence, self.committed)).await;
        self.is_failing = written.is_err();
        self.is_damaged = written.is_err();
        if written.is_err() {
            self.close().await;
        }
        written
    }

    async fn write_block(&mut self, block: &[u8]) -> io::Result<()> {
        if let Some(file) = &self.open {
            let (buffer, len) = self.rt.copied(block);
            return file.write_at(buffer, len, self.sequence % 2 * BLOCK_BYTES as u64).await;
        }
        self.rt.replace_file(&self.path, &block.repeat(2)).await?;
        self.open = Some(self.rt.open(&self.path, OpenMode::WriteThrough).await?);
        Ok(())
    }

    pub(crate) async fn close(&mut self) {
        if let Some(file) = self.open.take() {
            // Ignore an error from closing: every write was already durable when it returned.
            drop(file.close().await);
        }
    }
}

fn newest_in(bytes: &[u8]) -> Option<(u64, SyncedEnd)> {
    bytes.chunks(COPY_BYTES).filter_map(SyncedEnd::decode).max_by_key(|(sequence, _)| *sequence)
}

/// The committed offset of the newest record that has one.
fn committed_in(bytes: &[u8]) -> Option<Offset> {
    let decode = |copy: &[u8]| {
        let (sequence, _) = SyncedEnd::decode(copy)?;
        let (record, rest) = copy.split_first_chunk::<34>()?;
        let committed = Offset(i64::from_be_bytes(*record.last_chunk()?));
        (*rest.first_chunk()? == crc32c(record).to_be_bytes()).then_some((sequence, committed))
    };
    bytes.chunks(COPY_BYTES).filter_map(decode).max().map(|(_, committed)| committed)
}

/// The least time before a write that only records the committed offset.
const COMMITTED_INTERVAL: Duration = Duration::from_secs(5);
const NAME: &str = "odradek-metadata-end";
const VERSION: u8 = 1;
/// The unit of direct I/O.
const BLOCK_BYTES: usize = 4096;
/// The distance between two copies of the record: the smallest disk sector.
const COPY_BYTES: usize = 512;
/// The read limit: far above the file's two blocks, so that a file that has grown reads as damaged.
const FILE_BYTES_MAX: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn synced(end: i64, epoch: Option<i32>) -> SyncedEnd {
        SyncedEnd { end: Offset(end), epoch: epoch.map(LeaderEpoch), has_other_voters: true }
    }

    #[test]
    fn a_flipped_bit_changes_nothing_and_a_torn_block_leaves_the_record_before() {
        let (older, newer) = (synced(9, Some(2)), synced(7, None));
        let file = [newer.encode(4, Offset(5)), older.encode(3, Offset(6))].concat();
        for at in 0..file.len() {
            let mut flipped = file.clone();
            flipped[at] ^= 1;
            assert_eq!(newest_in(&flipped), Some((4, newer)), "byte {at}");
            assert_eq!(committed_in(&flipped), Some(Offset(5)), "byte {at}");
        }
        let torn = [vec![0xa5; BLOCK_BYTES], older.encode(3, Offset(6))].concat();
        assert_eq!(newest_in(&torn), Some((3, older)));
    }

    #[test]
    fn the_record_of_an_earlier_release_has_no_committed_offset() {
        let mut copy = vec![1, 1];
        copy.extend([3_u64.to_be_bytes(), 9_u64.to_be_bytes()].concat());
        copy.extend(2_i32.to_be_bytes());
        copy.extend(crc32c(&copy).to_be_bytes());
        assert!(synced(9, Some(2)).encode(3, Offset(6)).starts_with(&copy), "it reads ours");
        copy.resize(COPY_BYTES, 0);
        assert_eq!((newest_in(&copy), committed_in(&copy)), (Some((3, synced(9, Some(2)))), None));
    }

    #[test]
    fn only_a_later_leader_may_have_made_the_log_shorter() {
        let reaches =
            |end, epoch| synced(9, Some(2)).is_reached_by(Offset(end), LeaderEpoch(epoch));
        assert!(reaches(9, 2) && reaches(10, 2) && reaches(8, 3));
        assert!(!reaches(8, 2) && !reaches(0, 0) && !reaches(9, 3));
        assert!(synced(9, None).is_reached_by(Offset(9), LeaderEpoch(1)));
    }
}
