//! What callers send to the share coordinator, and what it returns.

use wire::primitives::Uuid;

/// A partition that a share group reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic's id.
    pub topic: Uuid,
    /// The partition's index.
    pub partition: i32,
}

/// The state of a record in a share partition, in the order of Kafka's ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DeliveryState {
    /// The record waits for a consumer.
    Available = 0,
    /// A consumer holds the record's lock. Leaders do not store this state.
    Acquired = 1,
    /// A consumer has accepted the record.
    Acknowledged = 2,
    /// The record's dead letter has yet to be written.
    Archiving = 3,
    /// The record was not accepted, and is not delivered again.
    Archived = 4,
}

impl DeliveryState {
    /// The state that has this id in requests and records.
    #[must_use]
    pub fn from_id(id: i8) -> Option<Self> {
        [Self::Available, Self::Acquired, Self::Acknowledged, Self::Archiving, Self::Archived]
            .into_iter()
            .find(|state| state.id() == id)
    }

    /// The id in requests and records.
    #[must_use]
    pub fn id(self) -> i8 {
        self as i8
    }

    /// Whether the start offset may move past a record in this state.
    #[must_use]
    pub fn is_finished(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// Consecutive offsets with one state and one delivery count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateRange {
    /// The first offset.
    pub first: i64,
    /// The last offset, inclusive.
    pub last: i64,
    /// The state of each offset.
    pub state: DeliveryState,
    /// How often each offset has been delivered.
    pub delivery_count: i16,
}

/// Replaces the state of a share partition with an empty one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Initialize {
    /// The group's epoch. It fences the writes of leaders that loaded an earlier state.
    pub state_epoch: i32,
    /// With −1 the leader chooses the start by `share.auto.offset.reset`.
    pub start_offset: i64,
}

/// A leader's change to the state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The state epoch that the leader has read.
    pub state_epoch: i32,
    /// The leader's epoch in the data partition.
    pub leader_epoch: i32,
    /// The new start offset; −1 keeps the stored one.
    pub start_offset: i64,
    /// The number of finished offsets at or above the start; −1 if unknown.
    pub delivery_complete_count: i32,
    /// The changed ranges, which are merged with the stored ones.
    pub ranges: Vec<StateRange>,
}

/// The stored state of a share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The epoch of the latest initialization.
    pub state_epoch: i32,
    /// The epoch of the latest leader that has read or written the state.
    pub leader_epoch: i32,
    /// All lower offsets are finished; −1 if no leader has chosen a start yet.
    pub start_offset: i64,
    /// The number of finished offsets at or above the start; −1 if unknown.
    pub delivery_complete_count: i32,
    /// Sorted, disjoint, and not below the start. Offsets between them were never delivered.
    pub ranges: Vec<StateRange>,
}

/// The summary of a share partition that has no state.
impl Default for Stored {
    fn default() -> Self {
        Self {
            state_epoch: 0,
            leader_epoch: 0,
            start_offset: -1,
            delivery_complete_count: -1,
            ranges: Vec::new(),
        }
    }
}
