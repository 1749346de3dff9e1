//! Loading a share partition from its stored state, and the changes to store.

use std::time::Duration;

use super::inspect::Cause;
use super::ranges::{Range, Ranges, State};
use super::{Settings, SharePartition};
use crate::share_state::{DeliveryState, StateRange};

/// The contents of one write to the share coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The start offset after the changes. Acknowledgements in order move only this.
    pub start_offset: i64,
    /// The number of finished offsets at or above the start offset.
    pub delivery_complete_count: i32,
    /// The changed ranges at or above the start offset.
    pub ranges: Vec<StateRange>,
}

impl SharePartition {
    /// A share partition that begins at `start`, which has yet to be stored.
    #[must_use]
    pub fn begin(settings: Settings, start: i64) -> Self {
        Self { settings, ranges: Ranges::new(start), stored_start: None }
    }

    /// A share partition with the stored state. The end of a backoff is not stored, so it is over. If it
    /// began again, consumers that live for a shorter time would never get the record.
    #[must_use]
    pub fn load(settings: Settings, now: Duration, start: i64, stored: &[StateRange]) -> Self {
        let mut ranges = Ranges::new(start);
        for it in stored {
            let (first, last) = (it.first.max(ranges.end()), it.last.min(i64::MAX - 1));
            if first > last {
                continue;
            }
            if first > ranges.end() {
                ranges.push(Range::new(ranges.end(), first - 1, State::Available, 0, now));
            }
            let delivery_count = it.delivery_count.max(0);
            let state = match it.state {
                DeliveryState::Available | DeliveryState::Acquired => State::Available,
                DeliveryState::Acknowledged => State::Acknowledged,
                DeliveryState::Archiving => State::Archiving(Cause::Unknown),
                DeliveryState::Archived => State::Archived,
            };
            ranges.push(Range::new(first, last, state, delivery_count, now));
        }
        Self { settings, ranges, stored_start: Some(start) }
    }

    /// Whether [`Self::take_changes`] has something to store.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        self.ranges.has_changes() || self.stored_start != Some(self.start())
    }

    /// Returns all changes since the last call, merged into one write.
    pub fn take_changes(&mut self) -> Changes {
        self.ranges.fold();
        let mut ranges: Vec<StateRange> = Vec::new();
        for range in self.ranges.take_changed().filter_map(stored) {
            match ranges.last_mut() {
                Some(before)
                    if (before.last + 1, before.state, before.delivery_count)
                        == (range.first, range.state, range.delivery_count) =>
                {
                    before.last = range.last;
                }
                _ => ranges.push(range),
            }
        }
        self.stored_start = Some(self.start());
        let delivery_complete_count = i32::try_from(self.tally().finished).unwrap_or(i32::MAX);
        Changes { start_offset: self.start(), delivery_complete_count, ranges }
    }

    /// Makes the next write repeat the whole state, because the last one may not have been committed.
    pub fn write_failed(&mut self) {
        self.stored_start = None;
        self.ranges.update_all(|range| range.is_changed = true);
    }
}

/// The stored form of a range; `None` if it has never been delivered.
fn stored(range: Range) -> Option<StateRange> {
    let (state, delivery_count) = match range.state {
        State::Available | State::Delayed { .. } => {
            (DeliveryState::Available, range.delivery_count)
        }
        // The running delivery may yet be given back, and a stored count can never fall.
        State::Acquired { .. } => (DeliveryState::Available, range.delivery_count - 1),
        State::Acknowledged => (DeliveryState::Acknowledged, range.delivery_count),
        State::Archiving(_) => (DeliveryState::Archiving, range.delivery_count),
        State::Archived => (DeliveryState::Archived, range.delivery_count),
    };
    let is_new = (state, delivery_count) == (DeliveryState::Available, 0);
    (!is_new).then_some(StateRange { first: range.first, last: range.last, state, delivery_count })
}
