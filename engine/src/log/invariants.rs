//! What must hold between the parts of a log, checked after each step that changes its segments.
//!
//! A violation is a bug, after which any response could be wrong. It fails this log like a failed write, and
//! the node goes on. The appender checks [its positions](super::appender), and the partition its offsets.

use std::fmt::Display;
use std::rc::Rc;

use super::{Log, Segment};
use crate::error::LogError;

impl Log {
    /// Stops the log for good, because `what` violates an invariant.
    #[cold]
    pub(crate) fn violated(&self, what: &dyn Display) -> LogError {
        self.appender().violated(what)
    }

    /// Checks that the segments, the appender and the offsets agree after `step`.
    pub(crate) fn check_segments(&self, step: &str) -> Result<(), LogError> {
        let (active, appender) = (self.active(), self.appender());
        let (start, end, base, size) =
            (self.log_start(), self.log_end(), active.base, active.size());
        let what = if !self.segments.contains(&active) || self.segments.next_base(&active).is_some()
        {
            format!("the active segment {base} is not the last one")
        } else if !Rc::ptr_eq(&appender.segment, &active) || appender.end() != size {
            let (other, position) = (appender.segment.base, appender.end());
            format!(
                "appends go to byte {position} of segment {other}, but the log ends at byte {size} of \
                 segment {base}"
            )
        } else if start > end || base > end {
            format!(
                "the log starts at offset {start} and its last segment at {base}, but it ends at {end}"
            )
        } else {
            return Ok(());
        };
        Err(self.violated(&format_args!("after {step}, {what}")))
    }

    /// Checks that retention may remove `segment`: any other than the oldest closed one would leave a gap.
    pub(super) fn check_removable(&self, segment: &Segment) -> Result<(), LogError> {
        let (base, first) = (segment.base, self.segments.first_base());
        if base == first && self.segments.next_base(segment).is_some() {
            return Ok(());
        }
        Err(self.violated(&format_args!(
            "retention would delete segment {base}, which is the active one or not the oldest ({first})"
        )))
    }
}
