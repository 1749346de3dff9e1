//! One core's checkpoint of its logs in one directory: `odradek-core-<n>.checkpoint`.
//!
//! It records how far each log was synced and the log's state at that point, so that startup reads
//! only later records. An entry describes a *prefix* of the log. It is valid as
//! long as the batch that ends at `position` is the one it names, which startup checks; at position 0 it
//! compares the leader epoch of the batch before. So a later truncation, another core's stale file, or a
//! Kafka run in between does no harm.
//!
//! ```text
//! [ head ][ amendment ][ amendment ] ...   each padded to whole blocks
//! ```
//!
//! Each part has the [common header](own). An amendment replaces or drops the entries of some logs, and is synced
//! before the next one is written. So a crash can tear only the last, which nobody was told about. That is version 2.
//! Version 1 has all entries in one part. Releases up to 0.3 left it at a clean shutdown, so it is still read.

use lean::SortedMap;
use rkyv::rancor;
use rkyv::{Archive, Deserialize, Serialize};
use wire::primitives::Uuid;

use crate::buf::BLOCK;
use crate::formats::own::{self, Kind, OwnFileError};
use crate::producer::ProducerImage;

/// What a file says, and the payload of version 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Deserialize)]
pub(crate) struct Checkpoint {
    /// The log directory's generation when the checkpoint was written. It changes when another program, such
    /// as Kafka, has used the directory.
    pub(crate) generation: u64,
    pub(crate) entries: Vec<Entry>,
}

/// The first part of a file of version 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(crate) struct Head {
    /// As [`Checkpoint::generation`].
    pub(crate) generation: u64,
    /// A random number that the file's amendments repeat, so that old bytes in reused disk space do not count.
    pub(crate) id: u64,
}

/// A later part of a file of version 2.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(crate) struct Amendment {
    /// The [`Head::id`] of the amendment's file.
    pub(crate) id: u64,
    /// Where in the file the amendment begins.
    pub(crate) position: u64,
    pub(crate) entries: Vec<Entry>,
    /// The topic ids and partitions of the logs that have no entry any more.
    pub(crate) dropped: Vec<([u8; 16], i32)>,
}

/// The checkpointed state of one log.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) topic_id: [u8; 16],
    pub(crate) partition: i32,
    /// The log start offset. DeleteRecords advances it only after this entry is written.
    pub(crate) log_start: i64,
    /// The high watermark at the time of the checkpoint. It is only a hint.
    pub(crate) high_watermark: i64,
    /// The active segment's base offset, and in `position` how many of its synced bytes this entry
    /// covers. [`Entry::NO_SEGMENT`] if only the log start offset could be recorded.
    pub(crate) segment: i64,
    pub(crate) position: u64,
    /// The offset of the next record at `position`.
    pub(crate) offset: i64,
    /// Batch that ends at `position`; `None` in an empty segment.
    pub(crate) last_batch: Option<LastBatch>,
    /// Largest timestamp of the segment and the last offset of its batch, or −1.
    pub(crate) newest_ms: i64,
    pub(crate) newest_offset: i64,
    /// Timestamp of the segment's first batch.
    pub(crate) first_ms: Option<i64>,
    /// The number of synced index entries for data before `position`.
    pub(crate) index_entries: u32,
    pub(crate) time_index_entries: u32,
    /// The number of synced entries in the aborted transaction index.
    pub(crate) txn_entries: u32,
    /// Leader epochs and where each starts.
    pub(crate) epochs: Vec<(i32, i64)>,
    /// The producer state as of `offset`.
    pub(crate) producers: Vec<ProducerImage>,
}

/// Identifies a batch by its position, base offset and CRC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(crate) struct LastBatch {
    pub(crate) position: u64,
    pub(crate) base_offset: i64,
    pub(crate) crc: u32,
}

impl Entry {
    /// Marks an entry without a segment. No segment has this base offset.
    pub(crate) const NO_SEGMENT: i64 = -1;

    /// An entry that says only where the log starts.
    pub(crate) fn bare((topic_id, partition): (Uuid, i32), log_start: i64) -> Self {
        Self {
            topic_id: topic_id.0,
            partition,
            log_start,
            high_watermark: log_start,
            segment: Self::NO_SEGMENT,
            position: 0,
            offset: log_start,
            last_batch: None,
            newest_ms: -1,
            newest_offset: -1,
            first_ms: None,
            index_entries: 0,
            time_index_entries: 0,
            txn_entries: 0,
            epochs: Vec::new(),
            producers: Vec::new(),
        }
    }

    /// The log's topic id and partition.
    pub(crate) fn key(&self) -> (Uuid, i32) {
        (Uuid(self.topic_id), self.partition)
    }

    /// Roughly the bytes that the entry takes in a file.
    pub(crate) fn weight(&self) -> usize {
        160 + 16 * self.epochs.len() + 160 * self.producers.len()
    }
}

impl Head {
    pub(crate) fn encode(&self) -> Vec<u8> {
        own::encode(KIND, &rkyv::to_bytes::<rancor::Error>(self).expect(ONLY_MEMORY))
    }
}

impl Amendment {
    pub(crate) fn encode(&self) -> Vec<u8> {
        own::encode(AMENDMENT, &rkyv::to_bytes::<rancor::Error>(self).expect(ONLY_MEMORY))
    }

    /// The amendment at `position` of the file with this `head`, and the position of the next.
    fn at(file: &[u8], head: Head, position: usize) -> Option<(Self, usize)> {
        let rest = file.get(position..)?;
        let found: Self = own::restore(AMENDMENT, rest).ok()?;
        let next = position + own::len(rest)?.next_multiple_of(BLOCK);
        ((found.id, found.position) == (head.id, position as u64)).then_some((found, next))
    }
}

impl Checkpoint {
    /// The name of a core's file.
    pub(crate) fn file_name(core: u16) -> String {
        format!("{PREFIX}{core}{SUFFIX}")
    }

    /// The core that a file of this name belongs to.
    pub(crate) fn parse_name(name: &str) -> Option<u16> {
        name.strip_circumfix(PREFIX, SUFFIX)?.parse().ok()
    }

    /// Reads a file of either version.
    pub(crate) fn decode(file: &[u8]) -> Result<Self, OwnFileError> {
        match own::restore(WHOLE, file) {
            Err(OwnFileError::Newer { .. }) => Self::replay(own::restore(KIND, file)?, file),
            whole => whole,
        }
    }

    fn replay(head: Head, file: &[u8]) -> Result<Self, OwnFileError> {
        let (mut entries, mut position) = (SortedMap::new(), BLOCK);
        while let Some((amendment, next)) = Amendment::at(file, head, position) {
            for (topic_id, partition) in amendment.dropped {
                entries.remove(&(Uuid(topic_id), partition));
            }
            entries.extend(amendment.entries.into_iter().map(|entry| (entry.key(), entry)));
            position = next;
        }
        let mut later = (position..file.len()).step_by(BLOCK).skip(1);
        match later.any(|position| Amendment::at(file, head, position).is_some()) {
            // No crash explains that.
            true => Err(OwnFileError::Damaged),
            false => {
                Ok(Self { generation: head.generation, entries: entries.into_values().collect() })
            }
        }
    }
}

const KIND: Kind = Kind { name: *b"CKPT", version: 2 };
const WHOLE: Kind = Kind { version: 1, ..KIND };
const AMENDMENT: Kind = Kind { name: *b"CKPA", version: 1 };
const ONLY_MEMORY: &str = "memory is the only thing that can fail";
const PREFIX: &str = "odradek-core-";
const SUFFIX: &str = ".checkpoint";

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::formats::own::tests::check_damage;

    /// A sample entry for tests.
    pub(in crate::log) fn a_log() -> Entry {
        let last_batch = Some(LastBatch { position: 7, base_offset: 98, crc: 0xabcd });
        Entry {
            topic_id: [5; 16],
            partition: 3,
            log_start: 1,
            high_watermark: 90,
            segment: 40,
            position: 4_711,
            offset: 99,
            last_batch,
            newest_ms: 1_700_000_000_000,
            newest_offset: 97,
            first_ms: Some(1_600_000_000_000),
            index_entries: 12,
            time_index_entries: 8,
            txn_entries: 2,
            epochs: vec![(0, 0), (4, 50)],
            producers: Vec::new(),
        }
    }

    fn sample() -> Checkpoint {
        Checkpoint { generation: 77, entries: vec![a_log()] }
    }

    /// A file whose three amendments add two logs, change one, and drop the other.
    fn amended() -> Vec<u8> {
        let (head, other) = (Head { generation: 77, id: 5 }, Entry { partition: 4, ..a_log() });
        let changes = [
            (vec![Entry { log_start: 0, ..a_log() }, other.clone()], vec![]),
            (vec![a_log()], vec![]),
            (vec![], vec![(other.topic_id, other.partition)]),
        ];
        let mut file = head.encode();
        for (entries, dropped) in changes {
            file.resize(file.len().next_multiple_of(BLOCK), 0);
            let position = file.len() as u64;
            file.extend(Amendment { id: head.id, position, entries, dropped }.encode());
        }
        file
    }

    #[test]
    fn amendments_replace_and_drop_entries() {
        assert_eq!(Checkpoint::decode(&amended()), Ok(sample()));
    }

    #[test]
    fn only_the_last_amendment_may_be_torn() {
        let logs = |file: &[u8]| Checkpoint::decode(file).map(|found| found.entries.len());
        let damaged = |block: usize| {
            let mut file = amended();
            file[block * BLOCK + 33] ^= 1;
            logs(&file)
        };
        assert_eq!([0, 1, 2].map(damaged), [Err(OwnFileError::Damaged); 3]);
        assert_eq!((damaged(3), logs(&amended()[..3 * BLOCK + 9])), (Ok(2), Ok(2)));
    }

    #[test]
    fn an_amendment_of_another_file_or_position_is_ignored() {
        for (id, position) in [(6, 4 * BLOCK as u64), (5, BLOCK as u64)] {
            let (mut file, dropped) = (amended(), vec![(a_log().topic_id, a_log().partition)]);
            file.resize(4 * BLOCK, 0);
            file.extend(Amendment { id, position, entries: Vec::new(), dropped }.encode());
            assert_eq!(Checkpoint::decode(&file), Ok(sample()));
        }
    }

    #[test]
    fn names() {
        assert_eq!(Checkpoint::file_name(3), "odradek-core-3.checkpoint");
        assert_eq!(Checkpoint::parse_name("odradek-core-3.checkpoint"), Some(3));
        assert_eq!(Checkpoint::parse_name("odradek-core-x.checkpoint"), None);
    }

    #[test]
    fn version_1_is_still_read_and_its_damage_is_found() {
        let released = include_bytes!("fixtures/checkpoint-v1.bin");
        assert_eq!(Checkpoint::decode(released), Ok(sample()));
        check_damage(released, |bad| Checkpoint::decode(bad).is_ok());
    }
}
