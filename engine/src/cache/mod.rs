//! A core's in-memory cache of its partitions' files.
//!
//! There are two independent budgets. The *tail* cache holds the chunks that appends filled and the device
//! wrote. The *cold* cache holds windows that were read for consumers of older data. So a consumer that
//! starts from the beginning does not evict the recent records that other consumers need.

mod cold;
mod tail;

pub(crate) use cold::{Cold, WINDOW};
pub(crate) use tail::{Filler, Tail, TailBudget};

/// Identifies one segment file on one core for the life of the process. It is never reused, so
/// cached data cannot be mistaken for that of a new file with the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentUid(pub(crate) u64);
