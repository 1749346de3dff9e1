//! The state of one share partition, and its records.

use std::sync::Arc;

use wire::record::share_state::{
    ShareSnapshotKey, ShareSnapshotValue, ShareStateChange, ShareStateRecord, ShareUpdateValue,
    StateBatch,
};

use super::merge::{merged, normalized};
use super::{
    DeliveryState, InitializeState, StateError, StateRange, StoredShareState, TopicPartition,
};
use crate::host::Entry;

/// A share partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The share group.
    pub group: Arc<str>,
    /// The partition that the group reads.
    pub of: TopicPartition,
}

/// The result of a share partition's records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) stored: StoredShareState,
    pub(super) snapshot_epoch: i32,
    /// Updates since the last snapshot.
    pub(super) updates: u32,
    /// When a request last caused a snapshot, Unix ms.
    pub(super) created_ms: i64,
    /// The start offset that this state epoch began with. A snapshot that Kafka wrote lacks it, and its
    /// own start offset then stands in.
    pub(super) initial_start: i64,
}

/// A change whose fields are final, as an update record has it.
pub(super) struct Update {
    pub(super) leader_epoch: i32,
    pub(super) start_offset: i64,
    pub(super) delivery_complete_count: i32,
    /// Sorted and disjoint.
    pub(super) ranges: Vec<StateRange>,
}

impl Key {
    pub(super) fn entry(&self, change: ShareStateChange) -> Result<Entry, StateError> {
        let TopicPartition { topic, partition } = self.of;
        let key = ShareSnapshotKey { group_id: self.group.to_string(), topic_id: topic, partition };
        let record = ShareStateRecord { key, change };
        let too_long = |_| StateError::Invalid("the group id is longer than 32767 bytes");
        let (mut both, value) =
            (record.key().map_err(too_long)?, record.value().map_err(too_long)?);
        let key_len = both.len();
        both.extend_from_slice(value.as_deref().unwrap_or_default());
        Ok(Entry::new(both, key_len, value.is_some()))
    }

    /// An estimate of the memory that the key takes with this state.
    pub(super) fn bytes(&self, state: Option<&State>) -> usize {
        let ranges = |state: &State| size_of_val(state.stored.ranges.as_slice());
        state.map_or(0, |state| KEY_BYTES + self.group.len() + ranges(state))
    }
}

impl State {
    pub(super) fn initialized(request: InitializeState, snapshot_epoch: i32, now_ms: i64) -> Self {
        let InitializeState { state_epoch, start_offset } = request;
        let delivery_complete_count = if start_offset < 0 { -1 } else { 0 };
        let stored = StoredShareState {
            state_epoch,
            start_offset,
            delivery_complete_count,
            ..StoredShareState::default()
        };
        Self { stored, snapshot_epoch, updates: 0, created_ms: now_ms, initial_start: start_offset }
    }

    pub(super) fn of_snapshot(value: &ShareSnapshotValue) -> Result<Self, String> {
        let stored = StoredShareState {
            state_epoch: value.state_epoch,
            leader_epoch: value.leader_epoch,
            start_offset: value.start_offset,
            delivery_complete_count: value.delivery_complete_count,
            ranges: ranges(&value.state_batches, value.start_offset)?,
            is_moved: false,
        };
        let (snapshot_epoch, created_ms) = (value.snapshot_epoch, value.create_timestamp);
        Ok(Self {
            stored,
            snapshot_epoch,
            updates: 0,
            created_ms,
            initial_start: match value.initial_start_offset {
                UNMOVED => value.start_offset,
                offset => offset,
            },
        })
    }

    /// The state after an update.
    pub(super) fn with(&self, update: &Update) -> Self {
        let old = &self.stored;
        let start_offset =
            if update.start_offset == -1 { old.start_offset } else { update.start_offset };
        let stored = StoredShareState {
            state_epoch: old.state_epoch,
            leader_epoch: old.leader_epoch.max(update.leader_epoch),
            start_offset,
            delivery_complete_count: update.delivery_complete_count,
            ranges: merged(&old.ranges, &update.ranges, start_offset),
            is_moved: false,
        };
        Self { stored, updates: self.updates.saturating_add(1), ..*self }
    }

    /// Whether the ranges are sorted and disjoint, and none lies below the start offset.
    pub(super) fn has_orderly_ranges(&self) -> bool {
        let StoredShareState { start_offset, ranges, .. } = &self.stored;
        ranges.iter().all(|range| (*start_offset..=range.last).contains(&range.first))
            && ranges.array_windows().all(|[one, next]| one.last < next.first)
    }

    /// The same state, as of a new snapshot.
    pub(super) fn in_next_snapshot(self) -> Self {
        Self { snapshot_epoch: self.snapshot_epoch.wrapping_add(1), updates: 0, ..self }
    }

    pub(super) fn snapshot(&self, now_ms: i64) -> ShareStateChange {
        ShareStateChange::Snapshot(ShareSnapshotValue {
            snapshot_epoch: self.snapshot_epoch,
            state_epoch: self.stored.state_epoch,
            leader_epoch: self.stored.leader_epoch,
            start_offset: self.stored.start_offset,
            delivery_complete_count: self.stored.delivery_complete_count,
            create_timestamp: self.created_ms,
            write_timestamp: now_ms,
            state_batches: batches(&self.stored.ranges),
            initial_start_offset: match self.initial_start {
                offset if offset == self.stored.start_offset => UNMOVED,
                offset => offset,
            },
        })
    }
}

impl Update {
    pub(super) fn of_record(value: &ShareUpdateValue) -> Result<Self, String> {
        Ok(Self {
            leader_epoch: value.leader_epoch,
            start_offset: value.start_offset,
            delivery_complete_count: value.delivery_complete_count,
            ranges: ranges(&value.state_batches, value.start_offset)?,
        })
    }

    pub(super) fn record(&self, snapshot_epoch: i32) -> ShareStateChange {
        ShareStateChange::Update(ShareUpdateValue {
            snapshot_epoch,
            leader_epoch: self.leader_epoch,
            start_offset: self.start_offset,
            delivery_complete_count: self.delivery_complete_count,
            state_batches: batches(&self.ranges),
        })
    }
}

fn batches(ranges: &[StateRange]) -> Vec<StateBatch> {
    let batch = |range: &StateRange| StateBatch {
        first_offset: range.first,
        last_offset: range.last,
        delivery_state: range.state.id(),
        delivery_count: range.delivery_count,
    };
    ranges.iter().map(batch).collect()
}

fn ranges(batches: &[StateBatch], start: i64) -> Result<Vec<StateRange>, String> {
    let range = |batch: &StateBatch| {
        let id = batch.delivery_state;
        let state = DeliveryState::from_id(id).ok_or_else(|| {
            format!("delivery state {id} is unknown; start the release that wrote it")
        })?;
        let (first, last) = (batch.first_offset, batch.last_offset);
        Ok(StateRange { first, last, state, delivery_count: batch.delivery_count })
    };
    let ranges: Result<Vec<_>, String> = batches.iter().map(range).collect();
    Ok(normalized(&ranges?, start))
}

/// A key and a state without ranges, with their share of the map's nodes.
const KEY_BYTES: usize = 192;
/// The default of a snapshot's `initial_start_offset`, which is not written.
const UNMOVED: i64 = -2;
