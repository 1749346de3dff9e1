//! A segment's in-memory state as plain data, for a log that [moves to another core](crate::log::handover).

use std::cell::RefCell;
use std::rc::Rc;

use super::{Indexes, Segment, TimestampOffset};
use crate::cx::EngineCx;
use crate::formats::sidecar::Sidecar;
use crate::log::checkpoint::LastBatch;
use crate::log::repair::health::Verified;
use crate::log::site::Site;
use crate::producer::txn_index::TxnIndex;

/// Everything that a core knows of a segment, including what is not saved in its side files yet.
pub(in crate::log) struct SegmentHandover {
    base: i64,
    size: u64,
    bytes_since_index: u64,
    newest: TimestampOffset,
    first_timestamp_ms: Option<i64>,
    last_batch: Option<LastBatch>,
    created_ms: i64,
    sidecar: Option<Sidecar>,
    indexes: Option<Indexes>,
    saved: (usize, usize),
    txns: Option<TxnIndex>,
    txns_changed: bool,
    verified: Verified,
}

impl Segment {
    /// Moves the state out of this segment, and closes its file. All its bytes must be synced.
    pub(in crate::log) fn hand_over(&self, cx: &EngineCx) -> SegmentHandover {
        self.pin(cx);
        self.close_file();
        SegmentHandover {
            base: self.base,
            size: self.size.get(),
            bytes_since_index: self.bytes_since_index.get(),
            newest: self.newest.get(),
            first_timestamp_ms: self.first_timestamp_ms.get(),
            last_batch: self.last_batch.get(),
            created_ms: self.created_ms.get(),
            sidecar: self.sidecar.take(),
            indexes: self.indexes.take(),
            saved: self.saved.get(),
            txns: self.txns.take().map(|txns| txns.take()),
            txns_changed: self.txns_changed.take(),
            verified: self.health.verified(),
        }
    }
}

impl SegmentHandover {
    /// Rebuilds the segment on the core of `site`.
    pub(in crate::log) fn take_over(self, site: &Site) -> Rc<Segment> {
        let segment = site.segment(self.base, self.size);
        segment.bytes_since_index.set(self.bytes_since_index);
        segment.newest.set(self.newest);
        segment.first_timestamp_ms.set(self.first_timestamp_ms);
        segment.last_batch.set(self.last_batch);
        segment.created_ms.set(self.created_ms);
        segment.sidecar.replace(self.sidecar);
        segment.indexes.replace(self.indexes);
        segment.saved.set(self.saved);
        segment.txns.replace(self.txns.map(|txns| Rc::new(RefCell::new(txns))));
        segment.txns_changed.set(self.txns_changed);
        segment.health.set_verified(self.verified);
        segment
    }
}
