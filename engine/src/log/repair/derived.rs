//! Checks the files that are derived from a segment's records against those records. They have no checksums.

use lean::{SortedMap, SortedSet};

use super::super::scan::Found;
use crate::batch::control::EndTxnMarker;
use crate::batch::header::BatchView;
use crate::formats::index::Indexes;
use crate::ids::ProducerId;
use crate::producer::ProducerStates;
use crate::producer::txn_index::AbortedTxn;

/// Verifies a segment's offset index and time index against its batches.
pub(super) struct IndexCheck {
    stored: Indexes,
    base: i64,
    /// The number of confirmed entries in each index.
    offsets: usize,
    times: usize,
    newest_ms: i64,
}

impl IndexCheck {
    pub(super) fn new(stored: Indexes, base: i64) -> Self {
        Self { stored, base, offsets: 0, times: 0, newest_ms: -1 }
    }

    /// Checks the next batch. A wrong entry is never confirmed, and neither is any entry after it.
    pub(super) fn see(&mut self, found: &Found) {
        let (first, last) = (found.header.base_offset.0, found.header.last_offset().0);
        if let Some((relative, position)) = self.stored.offsets.get(self.offsets)
            && (self.base + i64::from(relative), u64::from(position)) == (last, found.position)
        {
            self.offsets += 1;
        }
        self.newest_ms = self.newest_ms.max(found.header.max_timestamp);
        if let Some((timestamp_ms, relative)) = self.stored.times.get(self.times)
            && (first..=last).contains(&(self.base + i64::from(relative)))
            && timestamp_ms == self.newest_ms
        {
            self.times += 1;
        }
    }

    /// The indexes, if they are right. Retention relies on the last entry of a closed segment's time index.
    pub(super) fn finish(self, is_closed: bool) -> Option<Indexes> {
        let last_ms = self.stored.times.last().map_or(-1, |(timestamp_ms, _)| timestamp_ms);
        let is_right = self.offsets == self.stored.offsets.len()
            && self.times == self.stored.times.len()
            && (!is_closed || last_ms == self.newest_ms);
        is_right.then_some(self.stored)
    }
}

/// Verifies a segment's aborted transaction index against its batches. It accepts any first offset
/// that lies in an earlier segment, which it cannot see.
pub(super) struct TxnCheck {
    stored: std::vec::IntoIter<AbortedTxn>,
    /// From this offset on the segment has every batch.
    complete_from: i64,
    log_start: i64,
    /// The first offset that was seen of each open transaction.
    open: SortedMap<ProducerId, i64>,
    /// The producers whose transactions have records in earlier segments, as far as that is known.
    begun: SortedSet<ProducerId>,
    is_right: bool,
}

impl TxnCheck {
    pub(super) fn new(stored: Vec<AbortedTxn>, complete_from: i64, log_start: i64) -> Self {
        let (stored, open) = (stored.into_iter(), SortedMap::new());
        Self { stored, complete_from, log_start, open, begun: SortedSet::new(), is_right: true }
    }

    /// Takes the producer state at the segment's start. If a transaction that is open there is aborted in this segment,
    /// the index must have an entry for it.
    pub(super) fn continue_from(&mut self, producers: &ProducerStates) {
        let log_start = self.log_start;
        let open = producers
            .active()
            .filter(|it| it.current_txn_first.is_some_and(|at| at.0 >= log_start));
        self.begun.extend(open.map(|it| it.producer_id));
    }

    pub(super) fn see(&mut self, found: &Found) {
        let (producer, offset) = (found.header.producer_id, found.header.base_offset.0);
        if !found.header.attributes.is_control() {
            if found.header.attributes.is_transactional() && offset >= self.log_start {
                self.open.entry(producer).or_insert(offset);
            }
            return;
        }
        let view = found.control.as_ref().and_then(|bytes| BatchView::decode(bytes).ok());
        let Some(Ok(Some(marker))) = view.map(|view| EndTxnMarker::of_batch(&view)) else { return };
        let (first_seen, has_begun) = (self.open.remove(&producer), self.begun.remove(&producer));
        if marker.commit {
            return;
        }
        let Some(&entry) = self.stored.as_slice().first().filter(|it| it.last.0 == offset) else {
            self.is_right &= first_seen.is_none() && !has_begun;
            return;
        };
        self.stored.next();
        let is_before = entry.first.0 < self.complete_from.max(self.log_start);
        let last_stable = self.open.values().copied().fold(offset + 1, i64::min);
        self.is_right &= entry.producer_id == producer
            && entry.first.0 <= first_seen.unwrap_or(offset)
            && (is_before || Some(entry.first.0) == first_seen)
            && entry.last_stable.0 <= last_stable;
    }

    pub(super) fn finish(self) -> bool {
        self.is_right && self.stored.len() == 0
    }
}
