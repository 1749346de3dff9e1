//! The open files of one core's active segments.
//!
//! A file is opened on first use and stays open until the core exceeds its share of file
//! descriptors. Then the file that was opened first is closed, and its next use reopens it. So a
//! core can serve more partitions than the process may open files.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use super::segment::Segment;

/// Active segments with an open file, in the order in which they were opened.
pub(crate) struct OpenFiles {
    max: usize,
    opened: RefCell<VecDeque<Weak<Segment>>>,
    /// Has one more reference for each second handle.
    second_handles: Rc<()>,
}

impl OpenFiles {
    pub(crate) fn new(max: usize) -> Self {
        Self { max: max.max(1), opened: RefCell::default(), second_handles: Rc::default() }
    }

    /// The maximum number of open files.
    pub(crate) fn max(&self) -> usize {
        self.max
    }

    /// The most files that one task may keep open besides. It must not take all descriptors, and then wait
    /// for another.
    pub(crate) fn extra_max(&self) -> usize {
        (self.max / 8).max(2)
    }

    /// The permission to open a segment a second time, until it is dropped.
    pub(crate) fn second_handle(&self) -> Option<Rc<()>> {
        let taken = Rc::strong_count(&self.second_handles) - 1;
        (taken < self.extra_max()).then(|| Rc::clone(&self.second_handles))
    }

    /// The number of files that are open now.
    pub(crate) fn count(&self) -> usize {
        let opened = self.opened.borrow();
        opened.iter().filter_map(Weak::upgrade).filter(|it| it.open_file().is_some()).count()
    }

    /// Records that a segment's file was opened, and closes the oldest files above the limit.
    pub(crate) fn note(&self, segment: &Segment) {
        self.opened.borrow_mut().push_back(segment.weak());
        self.keep(self.max);
    }

    /// Closes half of the files, after the process failed to open another one.
    pub(crate) fn make_room(&self) {
        let open = self.opened.borrow().len();
        self.keep(open / 2);
    }

    fn keep(&self, count: usize) {
        loop {
            let first = {
                let mut opened = self.opened.borrow_mut();
                if opened.len() <= count { None } else { opened.pop_front() }
            };
            let Some(first) = first else { return };
            if let Some(segment) = first.upgrade() {
                segment.close_file_unless_pinned();
            }
        }
    }
}
