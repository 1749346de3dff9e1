//! Core 0's state for the replicas of deleted topics.

use std::cell::{Cell, RefCell};

use lean::SortedSet;

#[derive(Default)]
pub(crate) struct KeptState {
    /// The indices of the log directories whose kept logs a task watches.
    pub(super) watched: RefCell<SortedSet<usize>>,
    /// The end of the metadata whose deletions the disks have followed.
    pub(crate) settled_to: Cell<i64>,
}
