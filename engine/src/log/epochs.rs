//! Leader epochs of a log and where each begins (`leader-epoch-checkpoint`, KIP-101).
//!
//! Every batch carries its epoch, so epochs after the checkpoint are recovered from the log. An
//! epoch without batches exists only in the file.

use std::ops::{Range, RangeInclusive};

use crate::ids::{LeaderEpoch, Offset};

/// Epochs and start offsets, both strictly rising.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EpochCache {
    entries: Vec<(i32, i64)>,
}

/// The end of a leader epoch, as a leader returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest epoch at or below the requested one.
    pub epoch: LeaderEpoch,
    /// The offset after the epoch's last record.
    pub end: Offset,
}

impl EpochCache {
    /// Builds the cache from the entries of a file or checkpoint, skipping those that are out of
    /// order.
    pub(crate) fn from_entries(entries: impl IntoIterator<Item = (i32, i64)>) -> Self {
        let mut cache = Self::default();
        for (epoch, start) in entries {
            cache.assign(epoch, start);
        }
        cache
    }

    pub(crate) fn entries(&self) -> &[(i32, i64)] {
        &self.entries
    }

    pub(crate) fn latest(&self) -> Option<i32> {
        self.entries.last().map(|&(epoch, _)| epoch)
    }

    /// Records that `epoch` starts at offset `start`, unless this or a later epoch is already known. Empty
    /// epochs that start at or after `start` are removed. Returns whether anything changed.
    pub(crate) fn assign(&mut self, epoch: i32, start: i64) -> bool {
        if epoch < 0 || self.latest().is_some_and(|latest| latest >= epoch) {
            return false;
        }
        self.entries.retain(|&(_, at)| at < start);
        self.entries.push((epoch, start));
        true
    }

    /// Epoch of the record at `offset`.
    pub(crate) fn at(&self, offset: i64) -> Option<i32> {
        let after = self.entries.partition_point(|&(_, start)| start <= offset);
        after.checked_sub(1).map(|at| self.entries[at].0)
    }

    /// The epochs that a batch with these offsets can have, given those of the records around it.
    pub(crate) fn around(&self, offsets: Range<i64>) -> RangeInclusive<i32> {
        let after = self.at(offsets.end).or(self.entries.first().map(|&(epoch, _)| epoch));
        self.at(offsets.start - 1).unwrap_or(0)..=after.unwrap_or(i32::MAX)
    }

    /// Gives the batch with these `offsets` another `epoch`, which must be [in order](Self::around).
    pub(crate) fn correct(&mut self, offsets: Range<i64>, epoch: i32, log_end: i64) {
        let next = self.at(offsets.end).filter(|_| offsets.end < log_end);
        let before = self.entries.iter().copied().filter(|(_, start)| *start < offsets.start);
        let after = self.entries.iter().copied().filter(|(_, start)| *start >= offsets.end);
        let changed = [(epoch, offsets.start)].into_iter().chain(next.zip(Some(offsets.end)));
        *self = Self::from_entries(before.chain(changed).chain(after));
    }

    /// The first offset at or after `from` to which `other` gives another epoch.
    pub(crate) fn first_contradicted(&self, other: &Self, from: i64) -> Option<i64> {
        let starts = self.entries.iter().chain(&other.entries).map(|(_, start)| from.max(*start));
        starts.filter(|at| other.at(*at).is_some_and(|it| Some(it) != self.at(*at))).min()
    }

    /// The end of epoch `requested` in a log that ends at `log_end`. `None` if the epoch is negative or
    /// newer than the latest.
    pub(crate) fn end_of(&self, requested: i32, log_end: i64) -> Option<EpochEnd> {
        let latest = self.latest()?;
        if requested < 0 || requested > latest {
            return None;
        }
        if requested == latest {
            return Some(EpochEnd { epoch: LeaderEpoch(latest), end: Offset(log_end) });
        }
        let after = self.entries.partition_point(|&(epoch, _)| epoch <= requested);
        let end = self.entries[after].1;
        // For an epoch before the first known one, return the start of that first epoch.
        let epoch = after.checked_sub(1).map_or(requested, |at| self.entries[at].0);
        Some(EpochEnd { epoch: LeaderEpoch(epoch), end: Offset(end) })
    }

    /// Removes epochs that start at or after `log_end`. Returns whether anything changed.
    pub(crate) fn truncate_end(&mut self, log_end: i64) -> bool {
        let before = self.entries.len();
        self.entries.retain(|&(_, start)| start < log_end);
        self.entries.len() != before
    }

    /// Removes epochs that end at or before `log_start`, and moves the start of the next one up to
    /// it. Returns whether anything changed.
    pub(crate) fn truncate_start(&mut self, log_start: i64) -> bool {
        let after = self.entries.partition_point(|&(_, start)| start <= log_start);
        let Some(in_force) = after.checked_sub(1) else { return false };
        let moved = in_force > 0 || self.entries[in_force].1 < log_start;
        self.entries.drain(..in_force);
        if let Some(first) = self.entries.first_mut() {
            first.1 = first.1.max(log_start);
        }
        moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(epoch: i32, end: i64) -> Option<EpochEnd> {
        Some(EpochEnd { epoch: LeaderEpoch(epoch), end: Offset(end) })
    }

    #[test]
    fn epoch_end_offsets_match_kafka() {
        let cache = EpochCache::from_entries([(2, 10), (4, 30), (7, 50)]);
        assert_eq!(cache.end_of(7, 80), end(7, 80));
        assert_eq!(cache.end_of(8, 80), None);
        assert_eq!(cache.end_of(5, 80), end(4, 50));
        assert_eq!(cache.end_of(2, 80), end(2, 30));
        assert_eq!(cache.end_of(1, 80), end(1, 10));
        assert_eq!(cache.end_of(-1, 80), None);
        assert_eq!(EpochCache::default().end_of(0, 80), None);
        assert_eq!((cache.at(9), cache.at(10), cache.at(49)), (None, Some(2), Some(4)));
    }

    #[test]
    fn the_records_around_a_batch_bound_its_epoch() {
        let cache = EpochCache::from_entries([(2, 10), (4, 30)]);
        let bounds = [0..5, 15..20, 25..30, 40..45].map(|offsets| cache.around(offsets));
        assert_eq!(bounds, [0..=2, 2..=2, 2..=4, 4..=4]);
        assert_eq!(EpochCache::default().around(0..5), 0..=i32::MAX);
    }

    #[test]
    fn an_epoch_without_records_is_superseded() {
        let mut cache = EpochCache::from_entries([(1, 0), (2, 5)]);
        assert!(cache.assign(3, 5));
        assert_eq!(cache.entries(), &[(1, 0), (3, 5)]);
        assert!(!cache.assign(3, 9));
        assert!(!cache.assign(2, 9));
    }

    #[test]
    fn truncation_from_both_ends() {
        let mut cache = EpochCache::from_entries([(1, 0), (2, 5), (3, 9)]);
        assert!(cache.truncate_end(9));
        assert_eq!(cache.entries(), &[(1, 0), (2, 5)]);
        assert!(cache.truncate_start(7));
        assert_eq!(cache.entries(), &[(2, 7)]);
        assert!(!cache.truncate_start(7));
    }
}
