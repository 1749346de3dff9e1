//! The bytes of one budget, which all cores of a node share.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

/// A limit, and how much of it the cores have borrowed. The counters guard no other memory, so they need
/// no ordering.
#[derive(Debug)]
pub struct Pool {
    limit: usize,
    cores: usize,
    lent: AtomicUsize,
    /// Whether one core has borrowed beyond the limit.
    is_overdrawn: AtomicBool,
    queues: Queues,
}

/// The number of cores on which requests wait for the pool. Every release of memory reads it, so it must
/// not share a cache line with the counters that change often.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Queues(AtomicUsize);

impl Pool {
    pub fn new(limit: usize, cores: usize) -> Self {
        Self {
            limit,
            cores: cores.max(1),
            lent: AtomicUsize::new(0),
            is_overdrawn: AtomicBool::new(false),
            queues: Queues::default(),
        }
    }

    pub fn limit(&self) -> usize {
        self.limit
    }

    pub fn cores(&self) -> usize {
        self.cores
    }

    /// The bytes that all cores have borrowed, whether they use them or not.
    pub fn lent(&self) -> usize {
        self.lent.load(Relaxed)
    }

    /// Borrows up to `most` bytes, and returns how many. Returns `None` unless `least` are free.
    pub fn try_borrow(&self, least: usize, most: usize) -> Option<usize> {
        let share = |lent: usize| most.max(least).min(self.limit.saturating_sub(lent));
        let more = |lent: usize| (share(lent) >= least).then(|| lent + share(lent));
        self.lent.fetch_update(Relaxed, Relaxed, more).ok().map(share)
    }

    /// Borrows even beyond the limit, for memory that is in use already.
    pub fn borrow(&self, bytes: usize) {
        self.lent.fetch_add(bytes, Relaxed);
    }

    pub fn give_back(&self, bytes: usize) {
        let before = self.lent.fetch_sub(bytes, Relaxed);
        assert!(before >= bytes, "a core gives back only what it has borrowed");
    }

    /// Takes the right to exceed the limit by one reservation. Only one core has it at a time.
    pub(crate) fn try_begin_overdraft(&self) -> bool {
        !self.is_overdrawn.swap(true, Relaxed)
    }

    pub(crate) fn end_overdraft(&self) {
        self.is_overdrawn.store(false, Relaxed);
    }

    /// The number of cores on which requests wait for this pool.
    #[inline]
    pub(crate) fn queues(&self) -> usize {
        self.queues.0.load(Relaxed)
    }

    /// Counts or discounts the calling core in [`Pool::queues`].
    pub(crate) fn count_queue(&self, has_queue: bool) {
        match has_queue {
            true => self.queues.0.fetch_add(1, Relaxed),
            false => self.queues.0.fetch_sub(1, Relaxed),
        };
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
}
