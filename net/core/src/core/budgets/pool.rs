//! The bytes of one budget, which all cores of a node share.
//!
//! A core that cannot borrow joins the pool's queue. Bytes that come back are credited to the cores in that
//! order, and each core collects its credit. The queue's lock is taken only while the budget is full.

use std::collections::VecDeque;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};

use engine::ids::CoreId;

/// A limit, and how much of it the cores have borrowed. The counters guard no other memory, so they need
/// no ordering.
#[derive(Debug)]
pub struct Pool {
    limit: usize,
    lent: AtomicUsize,
    /// The cores that wait, each at most once.
    queue: Mutex<VecDeque<Want>>,
    /// The length of `queue`, for readers without the lock.
    queued: AtomicUsize,
    /// For each core, the bytes that were lent to it from the queue and that it has not collected.
    credits: Box<[AtomicUsize]>,
}

#[derive(Clone, Copy, Debug)]
struct Want {
    core: CoreId,
    least: usize,
    most: usize,
}

impl Pool {
    pub fn new(limit: usize, cores: usize) -> Self {
        Self {
            limit,
            lent: AtomicUsize::new(0),
            queue: Mutex::default(),
            queued: AtomicUsize::new(0),
            credits: (0..cores.max(1)).map(|_| AtomicUsize::new(0)).collect(),
        }
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    pub fn cores(&self) -> usize {
        self.credits.len()
    }

    /// The bytes that all cores have borrowed, whether they use them or not.
    pub fn lent(&self) -> usize {
        self.lent.load(Relaxed)
    }

    /// Borrows up to `most` bytes, and returns how many. Returns `None` unless `least` are free.
    pub fn try_borrow(&self, least: usize, most: usize) -> Option<usize> {
        let share = |lent: usize| most.max(least).min(self.limit.saturating_sub(lent));
        let more = |lent: usize| (share(lent) >= least).then(|| lent + share(lent));
        self.lent.try_update(Relaxed, Relaxed, more).ok().map(share)
    }

    /// Borrows even beyond the limit, for memory that is in use already.
    pub fn borrow(&self, bytes: usize) {
        self.lent.fetch_add(bytes, Relaxed);
    }

    pub fn give_back(&self, bytes: usize) {
        let before = self.lent.fetch_sub(bytes, Relaxed);
        assert!(before >= bytes, "a core gives back only what it has borrowed");
        // If another core has the lock, the waiting cores' next `request` credits these bytes.
        if self.has_queue()
            && let Ok(mut queue) = self.queue.try_lock()
        {
            self.credit(&mut queue);
        }
    }

    /// Whether any core waits.
    #[inline]
    pub(crate) fn has_queue(&self) -> bool {
        self.queued.load(Relaxed) > 0
    }

    /// Joins the queue, or changes the core's amounts in it. More than the limit is lent when nothing else is.
    pub(crate) fn request(&self, core: CoreId, least: usize, most: usize) {
        let (mut queue, want) = (self.lock(), Want { core, least, most });
        match queue.iter_mut().find(|it| it.core == core) {
            Some(known) => *known = want,
            // A credit that has just arrived is the response to this request.
            None if self.credits[core.index()].load(Relaxed) > 0 => {}
            None => queue.push_back(want),
        }
        self.credit(&mut queue);
    }

    /// Leaves the queue. A credit may have arrived meanwhile.
    pub(crate) fn cancel(&self, core: CoreId) {
        let mut queue = self.lock();
        queue.retain(|want| want.core != core);
        self.credit(&mut queue);
    }

    /// Takes the bytes that were lent to the core from the queue.
    pub(crate) fn collect(&self, core: CoreId) -> usize {
        let credit = &self.credits[core.index()];
        if credit.load(Relaxed) == 0 { 0 } else { credit.swap(0, Relaxed) }
    }

    fn credit(&self, queue: &mut VecDeque<Want>) {
        while let Some(&Want { core, least, most }) = queue.front() {
            let alone =
                || self.lent.compare_exchange(0, least, Relaxed, Relaxed).ok().map(|_| least);
            let Some(bytes) = self.try_borrow(least, most).or_else(alone) else { break };
            self.credits[core.index()].fetch_add(bytes, Relaxed);
            queue.pop_front();
        }
        self.queued.store(queue.len(), Relaxed);
        debug_assert!(
            queue
                .back()
                .is_none_or(|last| queue.iter().filter(|it| it.core == last.core).count() == 1),
            "a core has one place in the queue"
        );
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Want>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_gets_its_step_or_what_is_left() {
        let pool = Pool::new(100, 2);
        assert_eq!(pool.try_borrow(10, 60), Some(60));
        assert_eq!(pool.try_borrow(41, 60), None);
        assert_eq!(pool.try_borrow(10, 60), Some(40));
        pool.borrow(5);
        pool.give_back(10);
        assert_eq!(
            (pool.lent(), pool.try_borrow(6, 6), pool.try_borrow(5, 0)),
            (95, None, Some(5))
        );
    }

    #[test]
    fn cores_are_credited_in_the_order_of_their_requests() {
        let pool = Pool::new(100, 3);
        let credits = || [0, 1, 2].map(|core| pool.collect(CoreId(core)));
        pool.borrow(100);
        pool.request(CoreId(2), 30, 30);
        pool.request(CoreId(1), 10, 20);
        pool.give_back(20);
        assert_eq!(credits(), [0, 0, 0], "the second would fit, but is behind the first");
        pool.give_back(25);
        assert_eq!((credits(), pool.has_queue()), ([0, 15, 30], false));
    }

    #[test]
    fn more_than_the_limit_is_lent_to_one_core_at_a_time() {
        let pool = Pool::new(0, 2);
        pool.request(CoreId(0), 500, 500);
        pool.request(CoreId(1), 700, 700);
        assert_eq!([0, 1].map(|core| pool.collect(CoreId(core))), [500, 0]);
        pool.give_back(500);
        assert_eq!(pool.collect(CoreId(1)), 700);
    }
}
