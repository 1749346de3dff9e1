//! The tasks that download layouts and ranges into the cache, and the one that sweeps it.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::arrival::{DownloadWait, Promise};
use super::cache::{Cache, CachedLayout, CachedRange, IDLE, Load, RangeKey, SegmentKey};
use super::indexes::{ATTEMPTS, expected_bytes, naming};
use super::layout::Layout;
use super::walk::Part;
use super::{Limits, size};
use crate::buf::Slice;
use crate::rt::store::{StoreError, StoreErrorKind};
use crate::tier::names::ObjectNames;
use crate::tier::record::RemoteSegment;
use crate::tier::{Purpose, Reservation, Tier};

/// A download of one range.
pub(super) struct RangeJob {
    pub(super) segment: SegmentKey,
    pub(super) layout: Arc<Layout>,
    /// The bytes that the cache lacks.
    pub(super) kept: Range<u64>,
    /// The whole blocks or chunks around the lacking bytes.
    pub(super) range: Range<u64>,
    /// Where the object has these blocks or chunks.
    pub(super) stored: Range<u64>,
}

/// What a download has been granted when it starts. It waits for the rest.
#[derive(Default)]
pub(super) struct Granted {
    pub(super) memory: Option<Reservation>,
    pub(super) is_charged: bool,
}

impl RangeJob {
    /// The download that begins with the first byte of `wanted`, which must not be cached.
    pub(super) fn new(
        cache: &Cache,
        segment: SegmentKey,
        layout: &Arc<Layout>,
        wanted: Range<u64>,
    ) -> Self {
        let (range, stored) = layout.covering(cache.gap(segment, wanted.start, &wanted));
        let kept = cache.gap(segment, wanted.start, &range);
        Self { segment, layout: Arc::clone(layout), kept, range, stored }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.layout.download_bytes(&self.range, &self.stored)
    }

    pub(super) fn stored_bytes(&self) -> usize {
        size(self.stored.end - self.stored.start)
    }

    fn key(&self) -> RangeKey {
        (self.segment, self.kept.start)
    }
}

impl Tier {
    /// Reserves memory if it is free, or is held only by ranges that their readers have passed.
    pub(super) fn try_reserve(&self, cache: &mut Cache, bytes: usize) -> Option<Reservation> {
        let bytes = bytes.min(Limits::of(self).reservation);
        let reserve = |cache: &Cache| match cache.waiting {
            0 => self.memory.try_reserve(Purpose::Read, bytes),
            _ => None,
        };
        let memory = reserve(cache).or_else(|| {
            cache.evict_passed(0);
            reserve(cache)
        });
        cache.is_short |= memory.is_none();
        memory
    }

    pub(super) fn start_range(
        self: &Rc<Self>,
        cache: &mut Cache,
        job: RangeJob,
        granted: Granted,
        is_of_search: bool,
    ) -> DownloadWait {
        let promise = Promise::default();
        let (arrival, load) = (promise.arrival(), Load::Running(promise));
        let (end, used) = (job.kept.end, self.rt.now());
        cache.insert_range(
            job.key(),
            CachedRange { load, end, used, is_passed: false, is_of_search },
        );
        cache.waiting += usize::from(granted.memory.is_none());
        self.rt.spawn("remote read", Rc::clone(self).load_range(job, granted)).detach();
        arrival
    }

    async fn load_range(self: Rc<Self>, job: RangeJob, granted: Granted) {
        let mut memory = match granted.memory {
            Some(memory) => memory,
            None => self.wait_for_memory(job.memory_bytes()).await,
        };
        let is_wanted = || {
            let mut cache = self.reader.cache.borrow_mut();
            let range = cache.range_at(job.segment, job.kept.start);
            range.is_some_and(|(_, range)| self.rt.now().since(range.used) < IDLE)
        };
        let outcome = match granted.is_charged || self.charge(job.stored_bytes(), is_wanted).await {
            true => Some(self.download_range(&job).await),
            false => None,
        };
        let mut cache = self.reader.cache.borrow_mut();
        let Some((range, outcome)) = cache.remove_range(job.key()).zip(outcome) else { return };
        let load = match outcome {
            Ok(bytes) => {
                memory.shrink_to(bytes.len());
                let skipped = job.range.start;
                let bytes =
                    bytes.slice(size(job.kept.start - skipped)..size(job.kept.end - skipped));
                let checked = job.layout.checked(&job.range);
                Load::Done(Part { start: job.kept.start, bytes, checked }, memory)
            }
            Err(error) => {
                if error.kind == StoreErrorKind::Damaged
                    && let Some(layout) = cache.layouts.get_mut(&job.segment)
                    && !overlap(&layout.suspect, &job.kept)
                {
                    layout.suspect = job.kept;
                    return;
                }
                self.metrics.read_errors.inc();
                Load::Failed(error, Promise::default())
            }
        };
        cache.insert_range(job.key(), CachedRange { load, used: self.rt.now(), ..range });
    }

    /// Repeats the download once after damage, which may have happened on the way.
    async fn download_range(&self, job: &RangeJob) -> Result<Slice, StoreError> {
        let is_page = job.layout.txn_page(&job.range).is_some();
        let key = if is_page { &job.layout.indexes_key } else { &job.layout.key };
        let download = || {
            self.retry(ATTEMPTS, async |store| {
                let (layout, range) = (Arc::clone(&job.layout), job.range.clone());
                let check = move |stored| layout.unpack_and_check(&range, stored);
                store.get_then(key, job.stored.clone(), check).await
            })
        };
        let outcome = match download().await {
            Err(error) if error.kind == StoreErrorKind::Damaged => download().await,
            outcome => outcome,
        };
        outcome.map_err(|error| {
            at(job.layout.first_offset, job.layout.last_offset, naming(key, error))
        })
    }

    pub(super) fn start_layout(
        self: &Rc<Self>,
        cache: &mut Cache,
        (key, segment, names): (SegmentKey, RemoteSegment, ObjectNames),
        memory: Option<Reservation>,
    ) -> DownloadWait {
        let (promise, now) = (Promise::default(), self.rt.now());
        let (arrival, load) = (promise.arrival(), Load::Running(promise));
        let bytes = layout_estimate(&segment);
        let layout = CachedLayout {
            load,
            bytes,
            since: now,
            used: now,
            suspect: 0..0,
            is_stale: false,
            lacks_memory: memory.is_none(),
        };
        cache.layouts.insert(key, layout);
        cache.layout_bytes += bytes;
        cache.waiting += usize::from(memory.is_none());
        let load = Rc::clone(self).load_layout(key, segment, names, memory);
        self.rt.spawn("remote indexes", load).detach();
        arrival
    }

    async fn load_layout(
        self: Rc<Self>,
        key: SegmentKey,
        segment: RemoteSegment,
        names: ObjectNames,
        memory: Option<Reservation>,
    ) {
        let expected = expected_bytes(segment.size);
        let mut memory = match memory {
            Some(memory) => memory,
            None => self.wait_for_memory(expected).await,
        };
        if let Some(cached) = self.reader.cache.borrow_mut().layouts.get_mut(&key) {
            cached.lacks_memory = false;
        }
        let indexes = self.download_indexes(&names, expected).await;
        let txn_page = Limits::of(&self).txn_page;
        let layout = indexes.and_then(|indexes| Layout::new(&segment, names, indexes, txn_page));
        let layout = layout.map_err(|error| at(segment.start, segment.end, error));
        let (cache, now) = (&mut *self.reader.cache.borrow_mut(), self.rt.now());
        let (bytes, load) = match layout {
            Ok(layout) => {
                let room = cache.layout_room(key, Limits::of(&self).layouts);
                memory.shrink_to(layout.bytes().min(room));
                (layout.bytes(), Load::Done(Arc::new(layout), memory))
            }
            Err(error) => {
                self.metrics.read_errors.inc();
                (0, Load::Failed(error, Promise::default()))
            }
        };
        if let Some(cached) = cache.layouts.get_mut(&key) {
            cache.layout_bytes = cache.layout_bytes - cached.bytes + bytes;
            (cached.load, cached.bytes, cached.since, cached.used) = (load, bytes, now, now);
        }
    }

    /// The caller has counted itself in [`Cache::waiting`].
    async fn wait_for_memory(&self, bytes: usize) -> Reservation {
        let bytes = bytes.min(Limits::of(self).reservation);
        let memory = self.memory.reserve(Purpose::Read, bytes).await;
        self.reader.cache.borrow_mut().waiting -= 1;
        memory
    }

    /// Waits for the quota and charges it. Returns false if the reader has left meanwhile.
    async fn charge(&self, bytes: usize, is_wanted: impl Fn() -> bool) -> bool {
        let _turn = self.reader.quota_turn.lock().await;
        while is_wanted() {
            match self.reader.admit(bytes) {
                Duration::ZERO => return true,
                // The quota may be raised meanwhile.
                wait => self.rt.sleep(wait.min(SWEEP_INTERVAL)).await,
            }
        }
        false
    }

    /// Starts the task that sweeps the cache until it is empty. Returns the next sweep.
    pub(super) fn keep_swept(self: &Rc<Self>, cache: &mut Cache) -> DownloadWait {
        let next = cache.next_sweep.get_or_insert_with(|| {
            self.rt.spawn("remote cache", Rc::clone(self).sweep()).detach();
            Promise::default()
        });
        next.arrival()
    }

    async fn sweep(self: Rc<Self>) {
        loop {
            self.rt.sleep(SWEEP_INTERVAL).await;
            let mut cache = self.reader.cache.borrow_mut();
            cache.is_short |= self.memory.is_held_up_by(Purpose::Read);
            let is_empty = cache.sweep(self.rt.now());
            cache.next_sweep = (!is_empty).then(Promise::default);
            if is_empty {
                return;
            }
        }
    }
}

/// Adds the offsets of its segment to a fault of an object, because the remedy needs them.
fn at(first: i64, last: i64, mut error: StoreError) -> StoreError {
    if error.kind.is_of_object() {
        error.message = format!("offsets {first} to {last}: {}", error.message);
    }
    error
}

/// About the size of the segment's [`Layout`].
pub(super) fn layout_estimate(segment: &RemoteSegment) -> usize {
    segment.size as usize / 2048 + 1024
}

pub(super) fn overlap(a: &Range<u64>, b: &Range<u64>) -> bool {
    a.start < b.end && b.start < a.end
}

const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
