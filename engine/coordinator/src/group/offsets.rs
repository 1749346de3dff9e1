//! A group's committed offsets, by topic and partition.
//!
//! An offset takes effect when its record is acknowledged. Until then the partition has a slot that
//! counts its records in flight, so that a deletion in between covers it too: records take effect
//! in log order.
//!
//! A transactional offset stays pending, beside the committed one, until its transaction ends.

use std::rc::Rc;

use lean::SortedMap;
use wire::error::EncodeError;
use wire::primitives::Uuid;
use wire::record::group::{OffsetCommitKey, OffsetCommitValue};
use wire::writer::Writer;

use super::Memory;
use crate::host::Entry;
use crate::memory::Charge;

/// An offset that a group has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last record read; −1 if unknown.
    pub leader_epoch: i32,
    /// Free-form metadata from the client.
    pub metadata: Box<str>,
    /// The commit time, in Unix ms.
    pub commit_ms: i64,
    /// The expiry time, in Unix ms; −1 if the broker's retention applies.
    pub expire_ms: i64,
    /// The topic's id at commit time; zero if unknown.
    pub topic_id: Uuid,
    /// Whether a mirror has written the offset, and not a client of this cluster.
    pub is_copy: bool,
}

impl CommittedOffset {
    /// Converts the offset to the value of its record.
    fn value(&self) -> OffsetCommitValue {
        OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.to_string(),
            commit_timestamp: self.commit_ms,
            expire_timestamp: self.expire_ms,
            topic_id: self.topic_id,
            is_copy: self.is_copy,
        }
    }

    fn bytes(&self) -> usize {
        self.metadata.len()
    }
}

impl From<OffsetCommitValue> for CommittedOffset {
    fn from(value: OffsetCommitValue) -> Self {
        Self {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.into(),
            commit_ms: value.commit_timestamp,
            expire_ms: value.expire_timestamp,
            topic_id: value.topic_id,
            is_copy: value.is_copy,
        }
    }
}

/// Encodes changes to a group's offsets as records. A change without an offset becomes a tombstone.
pub(super) fn entries(group: &str, changes: &[Change]) -> Result<Vec<Entry>, EncodeError> {
    let mut key = OffsetCommitKey { group: group.to_owned(), ..OffsetCommitKey::default() };
    let entry = |change: &Change| {
        if *key.topic != *change.topic {
            key.topic = change.topic.to_string();
        }
        key.partition = change.partition;
        let mut w = Writer::new();
        w.reserve(USUAL_BYTES);
        key.write(&mut w)?;
        let key_len = w.head().len();
        if let Some(offset) = &change.offset {
            offset.value().write(&mut w)?;
        }
        Ok(Entry::new(w.into_bytes(), key_len, change.offset.is_some()))
    };
    changes.iter().map(entry).collect()
}

/// A pending change to the offset of one partition.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) topic: Rc<str>,
    pub(super) partition: i32,
    /// The new offset; `None` deletes the offset.
    pub(super) offset: Option<CommittedOffset>,
}

type Topics = SortedMap<Rc<str>, SortedMap<i32, Slot>>;

/// The offsets of one group.
#[derive(Debug)]
pub(super) struct Offsets {
    topics: Topics,
    charge: Charge,
    totals: Totals,
}

/// The number and the sum of the committed offsets. They are sampled every few seconds, and a walk would cost
/// an idle coordinator as much as it has offsets.
#[derive(Debug, Default)]
struct Totals {
    count: i64,
    sum: i128,
}

#[derive(Debug, Default)]
struct Slot {
    committed: Option<CommittedOffset>,
    /// The number of records appended but not yet acknowledged.
    under_way: u32,
    /// The topic id in the newest of those records; zero if unknown.
    newest_id: Uuid,
    /// Pending transactional offsets in log order, at most one per producer.
    in_txns: Vec<InTxn>,
}

#[derive(Debug)]
struct InTxn {
    producer_id: i64,
    offset: CommittedOffset,
}

impl Offsets {
    pub(super) fn new(memory: &Rc<Memory>) -> Self {
        Self { topics: SortedMap::new(), charge: Charge::new(memory, 0), totals: Totals::default() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.charge.bytes()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// The number of committed offsets, and their sum.
    pub(super) fn totals(&self) -> [i64; 2] {
        let Totals { count, sum } = self.totals;
        [count, i64::try_from(sum).unwrap_or(if sum < 0 { i64::MIN } else { i64::MAX })]
    }

    /// The committed offset.
    pub(super) fn get(&self, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.topics.get(topic)?.get(&partition)?.committed.as_ref()
    }

    /// All committed offsets, except the [hidden](super::kept) ones of deleted topics.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Rc<str>, i32, &CommittedOffset)> {
        self.with_hidden().filter(|(topic, ..)| !super::kept::is_hidden(topic))
    }

    /// All committed offsets.
    pub(super) fn with_hidden(&self) -> impl Iterator<Item = (&Rc<str>, i32, &CommittedOffset)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            let committed = partitions.iter();
            committed.filter_map(move |(id, slot)| Some((topic, *id, slot.committed.as_ref()?)))
        })
    }

    /// Every partition that has a committed or a pending offset.
    pub(super) fn places(&self) -> impl Iterator<Item = (&Rc<str>, i32)> {
        self.topics
            .iter()
            .flat_map(|(topic, partitions)| partitions.keys().map(move |id| (topic, *id)))
    }

    /// The partitions of `topic` that have a committed or a pending offset, each with the topic id
    /// of its newest record.
    pub(super) fn in_topic(&self, topic: &str) -> impl Iterator<Item = (&Rc<str>, i32, Uuid)> {
        self.topics.get_key_value(topic).into_iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(id, slot)| {
                let is_settled = slot.under_way == 0 && slot.in_txns.is_empty();
                let committed = slot.committed.as_ref().filter(|_| is_settled);
                (topic, *id, committed.map_or(slot.newest_id, |offset| offset.topic_id))
            })
        })
    }

    /// Whether the partition has an offset record in flight, or one that waits for its transaction
    /// to end.
    pub(super) fn is_moving(&self, topic: &str, partition: i32) -> bool {
        let slot = self.topics.get(topic).and_then(|partitions| partitions.get(&partition));
        slot.is_some_and(|slot| slot.under_way > 0 || !slot.in_txns.is_empty())
    }

    /// Whether an open transaction has a pending offset for the partition.
    pub(super) fn is_in_txn(&self, topic: &str, partition: i32) -> bool {
        let slot = self.topics.get(topic).and_then(|partitions| partitions.get(&partition));
        slot.is_some_and(|slot| !slot.in_txns.is_empty())
    }

    /// The length of the committed offset's metadata; `None` if the partition has neither a
    /// committed nor a pending offset.
    pub(super) fn note_len(&self, topic: &str, partition: i32) -> Option<usize> {
        let slot = self.topics.get(topic)?.get(&partition)?;
        Some(slot.committed.as_ref().map_or(0, CommittedOffset::bytes))
    }

    /// The most memory that the first offset of a partition can use.
    pub(super) fn bytes_of_new(topic: &str, note_len: usize) -> usize {
        SLOT_BYTES + topic.len() + note_len
    }

    /// Notes that a change's record is being appended. Returns the shared copy of the topic name.
    pub(super) fn begin(&mut self, change: &Change) -> Rc<str> {
        let (name, slot) =
            obtain(&mut self.topics, &mut self.charge, &change.topic, change.partition);
        slot.under_way += 1;
        slot.newest_id = change.offset.as_ref().map_or(Uuid::ZERO, |offset| offset.topic_id);
        name
    }

    /// Applies a change whose record was acknowledged, or discards one that was not `written`.
    pub(super) fn settle(&mut self, change: Change, written: bool) {
        let Change { topic, partition, offset } = change;
        let partitions = self.topics.get_mut(&topic);
        let Some(slot) = partitions.and_then(|partitions| partitions.get_mut(&partition)) else {
            // The group was removed while the record was in flight.
            if written {
                self.put(&topic, partition, offset);
            }
            return;
        };
        slot.under_way = slot.under_way.saturating_sub(1);
        if written {
            slot.forget_in_txns(slot.in_txns.len(), &mut self.charge);
            slot.keep(offset, &mut self.charge, &mut self.totals);
        }
        if !slot.is_held() {
            self.remove(&topic, partition);
        }
    }

    /// Like [`Offsets::settle`], for a transactional offset. Returns whether the offset is now
    /// pending until its transaction ends.
    pub(super) fn settle_in_txn(
        &mut self,
        change: Change,
        producer_id: i64,
        written: bool,
    ) -> bool {
        let Change { topic, partition, offset } = change;
        let (_, slot) = obtain(&mut self.topics, &mut self.charge, &topic, partition);
        slot.under_way = slot.under_way.saturating_sub(1);
        let offset = offset.filter(|_| written);
        let waits = offset.is_some();
        if let Some(offset) = offset {
            slot.keep_in_txn(producer_id, offset, &mut self.charge);
        } else if !slot.is_held() {
            self.remove(&topic, partition);
        }
        waits
    }

    /// Applies a transactional offset record from the log.
    pub(super) fn put_in_txn(
        &mut self,
        topic: &str,
        partition: i32,
        producer_id: i64,
        offset: CommittedOffset,
    ) {
        let (_, slot) = obtain(&mut self.topics, &mut self.charge, topic, partition);
        slot.newest_id = offset.topic_id;
        slot.keep_in_txn(producer_id, offset, &mut self.charge);
    }

    /// Ends a transaction for one partition. A commit applies its offset, unless a later record has
    /// replaced it. An abort drops it.
    pub(super) fn end_txn(&mut self, topic: &str, partition: i32, producer_id: i64, commit: bool) {
        let partitions = self.topics.get_mut(topic);
        let slot = partitions.and_then(|partitions| partitions.get_mut(&partition));
        let Some(slot) = slot else { return };
        let at = slot.in_txns.iter().position(|it| it.producer_id == producer_id);
        let Some(at) = at else { return };
        let offset = slot.in_txns.remove(at).offset;
        self.charge.sub(SLOT_BYTES + offset.bytes());
        if commit {
            // Offsets that other transactions wrote earlier are superseded, whenever those end.
            slot.forget_in_txns(at, &mut self.charge);
            slot.keep(Some(offset), &mut self.charge, &mut self.totals);
        }
        if !slot.is_held() {
            self.remove(topic, partition);
        }
    }

    /// Applies an offset record or a tombstone from the log.
    pub(super) fn put(&mut self, topic: &str, partition: i32, offset: Option<CommittedOffset>) {
        let (_, slot) = obtain(&mut self.topics, &mut self.charge, topic, partition);
        slot.forget_in_txns(slot.in_txns.len(), &mut self.charge);
        slot.keep(offset, &mut self.charge, &mut self.totals);
        if !slot.is_held() {
            self.remove(topic, partition);
        }
    }

    /// Removes an empty slot.
    fn remove(&mut self, topic: &str, partition: i32) {
        let Some(partitions) = self.topics.get_mut(topic) else { return };
        if partitions.remove(&partition).is_some() {
            self.charge.sub(SLOT_BYTES);
        }
        if partitions.is_empty() {
            self.topics.remove(topic);
            self.charge.sub(SLOT_BYTES + topic.len());
        }
    }
}

impl Slot {
    fn keep(&mut self, offset: Option<CommittedOffset>, charge: &mut Charge, totals: &mut Totals) {
        let value = |offset: &Option<CommittedOffset>| {
            i128::from(offset.as_ref().map_or(0, |it| it.offset))
        };
        totals.count += i64::from(offset.is_some()) - i64::from(self.committed.is_some());
        totals.sum += value(&offset) - value(&self.committed);
        let bytes = |offset: &Option<CommittedOffset>| offset.as_ref().map_or(0, |it| it.bytes());
        charge.add(bytes(&offset));
        charge.sub(bytes(&self.committed));
        self.committed = offset;
    }

    fn keep_in_txn(&mut self, producer_id: i64, offset: CommittedOffset, charge: &mut Charge) {
        if let Some(at) = self.in_txns.iter().position(|it| it.producer_id == producer_id) {
            charge.sub(SLOT_BYTES + self.in_txns.remove(at).offset.bytes());
        }
        charge.add(SLOT_BYTES + offset.bytes());
        self.in_txns.push(InTxn { producer_id, offset });
    }

    /// Drops the first `count` pending transactional offsets, which a later record has superseded.
    fn forget_in_txns(&mut self, count: usize, charge: &mut Charge) {
        for replaced in self.in_txns.drain(..count) {
            charge.sub(SLOT_BYTES + replaced.offset.bytes());
        }
    }

    fn is_held(&self) -> bool {
        self.committed.is_some() || self.under_way > 0 || !self.in_txns.is_empty()
    }
}

/// Returns the shared copy of the topic name and the partition's slot, creating them if needed.
fn obtain<'a>(
    topics: &'a mut Topics,
    charge: &mut Charge,
    topic: &str,
    partition: i32,
) -> (Rc<str>, &'a mut Slot) {
    let name = match topics.get_key_value(topic) {
        Some((name, _)) => Rc::clone(name),
        None => {
            charge.add(SLOT_BYTES + topic.len());
            Rc::from(topic)
        }
    };
    let slot = topics.entry(Rc::clone(&name)).or_default().entry(partition).or_insert_with(|| {
        charge.add(SLOT_BYTES);
        Slot::default()
    });
    (name, slot)
}

/// A size that the key and value of an offset record seldom exceed.
const USUAL_BYTES: usize = 128;

/// Memory overhead of an offset, in addition to its metadata.
const SLOT_BYTES: usize = 160;
