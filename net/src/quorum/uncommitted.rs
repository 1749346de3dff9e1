//! What this node's controller has decided and is not committed yet. It reaches the image when it is, in
//! order: what a minority has may still be given up.

use std::cell::RefCell;
use std::collections::VecDeque;

use engine::ids::{LeaderEpoch, Offset};
use replication::image::BatchInfo;
use replication::record::MetadataRecord;

/// The log up to `end`, as the leader of `epoch` wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) struct Proposal {
    pub(super) epoch: LeaderEpoch,
    pub(super) end: Offset,
}

/// In order of the log.
#[derive(Default)]
pub(super) struct Uncommitted(RefCell<VecDeque<Batch>>);

/// One batch, as it was decided or read.
pub(super) struct Batch {
    pub(super) info: BatchInfo,
    pub(super) end: Offset,
    pub(super) bytes: usize,
    /// None for control records, which the image does not have.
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

    /// Forgets them.
    pub(super) fn clear(&self) {
        self.0.borrow_mut().clear();
    }
}
