//! Reads records from the object store.
//!
//! A lookup never waits. It either finds its batches in the core's cache, or starts the downloads
//! that it lacks and returns a [`DownloadWait`], after which the caller repeats it. So a download
//! outlives the request that started it, and readers of the same bytes share it.
//!
//! ```text
//! offset ── catalog ──▶ segment ── manifest and indexes ──▶ position ── range of `.log` ──▶ batches
//!                                  (first round trip)                   (second round trip)
//! ```
//!
//! Everything in the cache is reserved from the tier's memory. Ranges that no reader has passed yet
//! are not evicted for new ones, which wait in order of arrival. They expire if their reader stops.

mod ahead;
mod arrival;
mod cache;
mod cursor;
mod download;
mod indexes;
mod layout;
mod lookup;
mod single;
#[cfg(test)]
mod tests;
mod txn_pages;
mod walk;

use std::cell::RefCell;
use std::time::Duration;

pub use arrival::DownloadWait;
pub use indexes::{SegmentIndexes, append_indexes_checksum};
pub(crate) use lookup::{Lookup, Outcome, RemoteBatches, Search};

use super::Tier;
use super::names::ObjectNames;
use super::record::RemoteSegment;
use crate::ids::TopicId;
use crate::producer::txn_index::ENTRY_BYTES;
use crate::rt::store::StoreError;
use crate::waiters::FifoLock;
use cache::Cache;

/// The remote reads of one core.
#[derive(Default)]
pub(crate) struct Reader {
    cache: RefCell<Cache>,
    quota: RefCell<Option<Quota>>,
    /// Orders the downloads that wait for the quota.
    quota_turn: FifoLock,
    /// Allows only one download at a time of an `.indexes` object that is far larger than its reserved memory.
    large_turn: FifoLock,
}

type Quota = Box<dyn Fn(usize) -> Duration>;

/// What a lookup needs to know of a partition.
pub(crate) trait RemoteLog {
    /// The topic and the partition's number.
    fn key(&self) -> LogKey;
    /// The first offset on the local disk, where remote reads end.
    fn remote_end(&self) -> i64;
    /// The finished segment that contains `offset`.
    fn segment_at(&self, offset: i64) -> Option<RemoteSegment>;
    fn names(&self, segment: &RemoteSegment) -> ObjectNames;
}

pub(crate) type LogKey = (TopicId, i32);

/// Why a lookup has no result.
pub(crate) enum Miss {
    /// Repeat the lookup after this arrival.
    Download(DownloadWait),
    /// The catalog has no segment for this offset.
    Segment(i64),
    /// An object is missing or damaged, or the store rejects the request.
    Failed(StoreError),
}

impl Tier {
    /// Limits the rate of downloads. `admit` either charges the bytes and returns zero, or returns
    /// how long to wait before the next attempt.
    pub fn set_download_quota(&self, admit: impl Fn(usize) -> Duration + 'static) {
        self.reader.quota.replace(Some(Box::new(admit)));
    }
}

impl Reader {
    fn admit(&self, bytes: usize) -> Duration {
        self.quota.borrow().as_ref().map_or(Duration::ZERO, |admit| admit(bytes))
    }
}

/// The sizes that follow from the tier's memory. The comments give them for the default of 64 MiB.
#[derive(Clone, Copy)]
struct Limits {
    /// The largest range, unless a batch or a compressed chunk is larger: 4 MiB.
    range: u64,
    /// The read-ahead of one reader: 32 MiB.
    distance: u64,
    /// Read-ahead stops when all ranges together have this size: 36 MiB. The rest is for ranges
    /// that a fetch waits for, and for uploads.
    ahead: u64,
    /// All layouts: 16 MiB.
    layouts: usize,
    /// The largest reservation: 32 MiB. A larger one could wait for ever beside the layouts.
    reservation: usize,
    /// The entries in a page of a long index of aborted transactions: 256 KiB of them.
    txn_page: usize,
}

impl Limits {
    fn of(tier: &Tier) -> Self {
        let memory = tier.config.memory_bytes;
        Self {
            range: (memory as u64 / 16).clamp(RANGE_MIN, 4 << 20),
            distance: (memory as u64 / 2).min(32 << 20),
            ahead: memory as u64 / 16 * 9,
            layouts: memory / 4,
            reservation: memory / 2,
            txn_page: ((memory / 256).min(256 << 10) / ENTRY_BYTES).max(256),
        }
    }
}

/// Smaller ranges would cost more in requests than they save in bytes.
const RANGE_MIN: u64 = 64 << 10;

/// A size within one segment, which has less than 4 GiB.
fn size(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a segment's size fits")
}
