//! An LRU list of the closed segments that hold state in memory.
//!
//! Their open files, indexes and checksums can be reloaded, and a core with a hundred thousand
//! segments must not hold them all. Active and pinned segments are not in the list.

use std::cell::{Cell, RefCell};
use std::rc::Weak;

use cold::BTreeMap;

use super::segment::Segment;

/// What one core's closed segments may hold in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShelfLimits {
    /// The maximum number of closed segments with an open file.
    pub segments: usize,
    /// The maximum memory for the indexes and checksums of closed segments. A full 1 GiB segment needs 5 MiB.
    pub bytes: usize,
}

impl Default for ShelfLimits {
    /// A thousand files are about 2 % of a typical open file limit. 64 MiB hold the indexes of twelve full
    /// segments that are read at the same time.
    fn default() -> Self {
        Self { segments: 1_000, bytes: 64 << 20 }
    }
}

/// One core's closed segments that have something in memory.
pub(crate) struct Shelf {
    limits: ShelfLimits,
    /// The segments, ordered by last use.
    entries: RefCell<BTreeMap<u64, Entry>>,
    bytes: Cell<usize>,
    uses: Cell<u64>,
}

struct Entry {
    segment: Weak<Segment>,
    bytes: usize,
}

impl Shelf {
    pub(crate) fn new(limits: ShelfLimits) -> Self {
        Self { limits, entries: RefCell::default(), bytes: Cell::new(0), uses: Cell::new(0) }
    }

    /// The number of listed segments, and their memory in bytes.
    pub(crate) fn usage(&self) -> (usize, usize) {
        (self.entries.borrow().len(), self.bytes.get())
    }

    /// Marks a segment as most recently used, and releases the least recently used ones above the
    /// limits.
    pub(crate) fn touch(&self, segment: &Segment) {
        self.remove(segment);
        if segment.is_pinned() {
            return;
        }
        let use_number = self.uses.get() + 1;
        self.uses.set(use_number);
        segment.shelved.set(use_number);
        let entry = Entry { segment: segment.weak(), bytes: segment.memory_bytes() };
        self.bytes.set(self.bytes.get() + entry.bytes);
        self.entries.borrow_mut().insert(use_number, entry);
        self.shrink();
    }

    /// Removes a segment from the list without releasing its state.
    pub(crate) fn remove(&self, segment: &Segment) {
        if let Some(entry) = self.entries.borrow_mut().remove(&segment.shelved.replace(0)) {
            self.bytes.set(self.bytes.get() - entry.bytes);
        }
    }

    fn shrink(&self) {
        loop {
            let oldest = {
                let mut entries = self.entries.borrow_mut();
                let over = entries.len() > self.limits.segments.max(1)
                    || (entries.len() > 1 && self.bytes.get() > self.limits.bytes);
                if over { entries.pop_first() } else { None }
            };
            let Some((_, entry)) = oldest else { return };
            self.bytes.set(self.bytes.get() - entry.bytes);
            if let Some(segment) = entry.segment.upgrade() {
                segment.shelved.set(0);
                segment.rest();
            }
        }
    }
}
