//! Batches that this node's controller has appended and that are not committed yet. They are
//! applied to the image in order once committed, because records that only a minority has may still
//! be lost.

use std::cell::RefCell;
use std::collections::VecDeque;

use engine::ids::{LeaderEpoch, Offset};
use replication::image::BatchInfo;
use replication::record::MetadataRecord;

/// A proposed change, identified by its end offset in the log and the epoch in which it was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct Proposal {
    pub(super) epoch: LeaderEpoch,
    pub(super) end: Offset,
}

/// The uncommitted batches, in log order.
#[derive(Default)]
pub(super) struct Uncommitted(RefCell<VecDeque<Batch>>);

/// One batch, as it was decided or read.
pub(super) struct Batch {
    pub(super) info: BatchInfo,
    pub(super) end: Offset,
    pub(super) bytes: usize,
    /// The batch's records; `None` for control records, which the image does not include.
    pub(super) records: Option<Vec<MetadataRecord>>,
}

impl Uncommitted {
    pub(super) fn push(&self, batch: Batch) {
        self.0.borrow_mut().push_back(batch);
    }

    /// Takes the first batch, if it begins at `from` and all of it is committed.
    pub(super) fn take(&self, from: Offset, committed: Offset) -> Option<Batch> {
        let next = |batch: &mut Batch| batch.info.base == from && batch.end <= committed;
        self.0.borrow_mut().pop_front_if(next)
    }

    /// Drops all uncommitted batches.
    pub(super) fn clear(&self) {
        self.0.borrow_mut().clear();
    }
}
