//! Sparse indexes of a segment, in Kafka's format.
//!
//! Their files have big-endian entries of 8 (offset) and 12 (time) bytes. Of a large index, only the newest
//! entries are in memory (`paged_index`).
//! The active segment's index files lag behind the log. They are written at each checkpoint, on
//! roll and on close, and are rebuilt from the segment if they do not match it.

/// Offset to file position, one entry for every `index.interval.bytes` of log. An entry names the
/// last offset of a batch and the position where that batch starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsetIndex {
    /// (offset relative to the segment's base, position); both strictly rising.
    entries: Vec<(u32, u32)>,
}

/// Timestamp to offset: "no batch up to `offset` is later than `timestamp`".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TimeIndex {
    /// (milliseconds, offset relative to the segment's base); timestamps strictly rising.
    entries: Vec<(i64, u32)>,
}

/// The offset index and the time index of a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Indexes {
    pub(crate) offsets: OffsetIndex,
    pub(crate) times: TimeIndex,
}

impl Indexes {
    pub(super) fn shrink_to_fit(&mut self) {
        self.offsets.entries.shrink_to_fit();
        self.times.entries.shrink_to_fit();
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.offsets.entries.capacity() * size_of::<(u32, u32)>()
            + self.times.entries.capacity() * size_of::<(i64, u32)>()
    }
}

/// An index file that does not match its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("index entry {entry} is out of order or outside of the segment")]
pub(crate) struct BadIndex {
    pub(crate) entry: usize,
}

impl OffsetIndex {
    /// Bytes of one entry.
    pub(crate) const ENTRY: usize = 8;

    /// Adds an entry, unless it would not come after the last one. Readers take position 0 for the end of the file.
    pub(crate) fn push(&mut self, relative: u32, position: u32) {
        let last = self.entries.last();
        if last.map_or(position > 0, |&(offset, at)| relative > offset && position > at) {
            self.entries.push((relative, position));
        }
    }

    /// The file position from which to scan for relative offset `target`.
    pub(crate) fn floor(&self, target: u32) -> u32 {
        let after = self.entries.partition_point(|&(offset, _)| offset <= target);
        after.checked_sub(1).map_or(0, |at| self.entries[at].1)
    }

    /// The position of the last indexed batch that starts at or before `position`.
    pub(crate) fn floor_position(&self, position: u64) -> u32 {
        let after = self.entries.partition_point(|&(_, at)| u64::from(at) <= position);
        after.checked_sub(1).map_or(0, |at| self.entries[at].1)
    }

    /// The file position in the last entry, or 0 if the index is empty.
    pub(crate) fn last_position(&self) -> u32 {
        self.entries.last().map_or(0, |&(_, at)| at)
    }

    pub(crate) fn get(&self, entry: usize) -> Option<(u32, u32)> {
        self.entries.get(entry).copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Drops the entries at or after `position`.
    pub(crate) fn truncate(&mut self, position: u64) {
        let keep = self.entries.partition_point(|&(_, at)| u64::from(at) < position);
        self.entries.truncate(keep);
    }

    /// The file's bytes from entry `from` on.
    pub(crate) fn encode(&self, from: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity((self.entries.len() - from) * Self::ENTRY);
        for (offset, position) in &self.entries[from..] {
            bytes.extend_from_slice(&offset.to_be_bytes());
            bytes.extend_from_slice(&position.to_be_bytes());
        }
        bytes
    }

    /// Removes the first `count` entries, and returns their bytes.
    pub(super) fn take_first(&mut self, count: usize) -> Vec<u8> {
        let rest = Self { entries: self.entries.split_off(count) };
        std::mem::replace(self, rest).encode(0)
    }

    /// Parses the index file of a segment with `log_bytes` of data. Kafka leaves zeros after the
    /// last entry of an active index.
    pub(crate) fn decode(bytes: &[u8], log_bytes: u64) -> Result<Self, BadIndex> {
        let mut index = Self::default();
        for (entry, raw) in bytes.as_chunks::<{ Self::ENTRY }>().0.iter().enumerate() {
            let (offset, position) = (be_u32(raw, 0), be_u32(raw, 4));
            // The first batch of a segment is never indexed: a position of 0 is padding.
            if position == 0 {
                break;
            }
            let rises = index.entries.last().is_none_or(|&(o, p)| offset > o && position > p);
            if !rises || u64::from(position) >= log_bytes {
                return Err(BadIndex { entry });
            }
            index.entries.push((offset, position));
        }
        Ok(index)
    }
}

impl TimeIndex {
    /// Bytes of one entry.
    pub(crate) const ENTRY: usize = 12;

    /// Adds an entry; one whose timestamp does not rise is left out.
    pub(crate) fn push(&mut self, timestamp_ms: i64, relative: u32) {
        let rises = self
            .entries
            .last()
            .is_none_or(|&(last, offset)| timestamp_ms > last && relative >= offset);
        if rises {
            self.entries.push((timestamp_ms, relative));
        }
    }

    /// Relative offset from which to look for the first record at or after `timestamp_ms`.
    pub(crate) fn floor(&self, timestamp_ms: i64) -> u32 {
        let after = self.entries.partition_point(|&(at, _)| at < timestamp_ms);
        after.checked_sub(1).map_or(0, |at| self.entries[at].1)
    }

    /// The largest indexed timestamp up to relative offset `relative`.
    pub(crate) fn newest_at(&self, relative: u32) -> Option<i64> {
        let after = self.entries.partition_point(|&(_, offset)| offset <= relative);
        after.checked_sub(1).map(|at| self.entries[at].0)
    }

    /// The last entry: the largest timestamp of the indexed part and its relative offset.
    pub(crate) fn last(&self) -> Option<(i64, u32)> {
        self.entries.last().copied()
    }

    pub(crate) fn get(&self, entry: usize) -> Option<(i64, u32)> {
        self.entries.get(entry).copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Drops the entries for offsets at or after `relative`.
    pub(crate) fn truncate(&mut self, relative: u32) {
        let keep = self.entries.partition_point(|&(_, offset)| offset < relative);
        self.entries.truncate(keep);
    }

    /// The file's bytes from entry `from` on.
    pub(crate) fn encode(&self, from: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity((self.entries.len() - from) * Self::ENTRY);
        for (timestamp_ms, offset) in &self.entries[from..] {
            bytes.extend_from_slice(&timestamp_ms.to_be_bytes());
            bytes.extend_from_slice(&offset.to_be_bytes());
        }
        bytes
    }

    /// Removes the first `count` entries, and returns their bytes.
    pub(super) fn take_first(&mut self, count: usize) -> Vec<u8> {
        let rest = Self { entries: self.entries.split_off(count) };
        std::mem::replace(self, rest).encode(0)
    }

    /// Reads a file of a segment whose last offset is `last_relative`.
    pub(crate) fn decode(bytes: &[u8], last_relative: u32) -> Result<Self, BadIndex> {
        let mut index = Self::default();
        for (entry, raw) in bytes.as_chunks::<{ Self::ENTRY }>().0.iter().enumerate() {
            let timestamp_ms = i64::from_be_bytes(raw[..8].try_into().expect("8 bytes"));
            let offset = be_u32(raw, 8);
            // Zeros are preallocated, unless they are the first entry of several.
            let is_first_of_more =
                || entry == 0 && bytes.iter().take(2 * Self::ENTRY).any(|it| *it != 0);
            if timestamp_ms == 0 && offset == 0 && !is_first_of_more() {
                break;
            }
            if offset > last_relative
                || index.last().is_some_and(|(last, at)| timestamp_ms <= last || offset < at)
            {
                return Err(BadIndex { entry });
            }
            index.entries.push((timestamp_ms, offset));
        }
        Ok(index)
    }
}

fn be_u32(raw: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(raw[at..at + 4].try_into().expect("4 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_index_finds_and_round_trips() {
        let mut index = OffsetIndex::default();
        assert_eq!(index.floor(5), 0);
        for (offset, position) in [(0, 0), (9, 100), (19, 5000), (19, 6000), (40, 9000)] {
            index.push(offset, position);
        }
        assert_eq!(index.len(), 3);
        assert_eq!((index.floor(8), index.floor(9), index.floor(39)), (0, 100, 5000));
        assert_eq!((index.floor_position(99), index.floor_position(8999)), (0, 5000));
        let mut bytes = index.encode(0);
        bytes.extend_from_slice(&[0; 64]);
        assert_eq!(OffsetIndex::decode(&bytes, 10_000), Ok(index.clone()));
        assert_eq!(OffsetIndex::decode(&bytes, 9000), Err(BadIndex { entry: 2 }));
        bytes[0] = 1;
        assert_eq!(OffsetIndex::decode(&bytes, 10_000), Err(BadIndex { entry: 1 }));
        assert_eq!(OffsetIndex::decode(&[0; 80], 10_000), Ok(OffsetIndex::default()));
        index.truncate(5000);
        assert_eq!(index.len(), 1);
    }

    #[test]
    fn time_index_finds_and_round_trips() {
        let mut index = TimeIndex::default();
        for (timestamp, offset) in [(1000, 3), (900, 5), (1500, 9)] {
            index.push(timestamp, offset);
        }
        assert_eq!(index.last(), Some((1500, 9)));
        assert_eq!((index.floor(1000), index.floor(1001), index.floor(9999)), (0, 3, 9));
        let newest = [2, 3, 8, 9].map(|relative| index.newest_at(relative));
        assert_eq!(newest, [None, Some(1000), Some(1000), Some(1500)]);
        let bytes = index.encode(0);
        assert_eq!(TimeIndex::decode(&bytes, 9), Ok(index.clone()));
        assert_eq!(TimeIndex::decode(&bytes, 8), Err(BadIndex { entry: 1 }));
        index.truncate(9);
        assert_eq!(index.len(), 1);
    }
}
