//! The limits of background work that belong to the node: a core that works alone gets all of each.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::rt::{Instant, Rt};

/// A rate of I/O that several [`Throttle`](super::Throttle)s keep together.
#[derive(Debug, Default)]
pub struct SharedRate {
    /// The earliest instant at which more I/O may start without exceeding the rate, in nanoseconds.
    paid_at: AtomicU64,
    /// The bytes per second at which the last I/O was booked, as the bits of an `f64`.
    booked_rate: AtomicU64,
}

impl SharedRate {
    /// Notes the rate of the next booking. If it was raised, the time that was booked at the old rate is free
    /// again, and those who wait for it book anew.
    pub(super) fn note_rate(&self, bytes_per_second: f64) {
        let before = f64::from_bits(self.booked_rate.swap(bytes_per_second.to_bits(), Relaxed));
        if bytes_per_second > before {
            self.paid_at.store(0, Relaxed);
        }
    }

    /// Books I/O that the rate allows in the time `price`, and returns when that time ends.
    pub(super) fn book(&self, now: Instant, price: Duration) -> Instant {
        if price.is_zero() {
            return now;
        }
        let end = |paid_at: u64| Instant::from_nanos(paid_at).max(now) + price;
        let before = self.paid_at.try_update(Relaxed, Relaxed, |at| Some(end(at).as_nanos()));
        end(before.unwrap_or_else(|at| at))
    }
}

/// The rate and the memory for offset maps that the cleaners of a node share.
///
/// A pass begins with an even share of the memory, and grows into what is free. While a cleaner waits for its
/// share, no other one grows, so it waits at most for the passes that are running.
#[derive(Debug)]
pub struct CleanerBudget {
    pub(super) rate: Arc<SharedRate>,
    cleaners: u64,
    maps: Mutex<Maps>,
}

#[derive(Debug, Default)]
struct Maps {
    bytes: u64,
    waiting: usize,
}

/// One cleaner's part of the memory for offset maps, which is released on drop.
#[derive(Debug)]
pub(super) struct MapMemory {
    shared: Arc<CleanerBudget>,
    bytes: u64,
}

/// Counts a cleaner as waiting until it is dropped.
struct Waiting<'a>(&'a CleanerBudget);

impl CleanerBudget {
    /// For a node with that many cores.
    #[must_use]
    pub fn new(cores: usize) -> Self {
        Self { rate: Arc::default(), cleaners: cores.max(1) as u64, maps: Mutex::default() }
    }

    /// An even share of `limit`, if that is free.
    pub(super) fn try_share(self: &Arc<Self>, limit: u64) -> Option<MapMemory> {
        let (bytes, mut maps) = (limit / self.cleaners, self.maps());
        (maps.bytes + bytes <= limit).then(|| {
            maps.bytes += bytes;
            MapMemory { shared: Arc::clone(self), bytes }
        })
    }

    /// Waits for an even share of `limit`.
    pub(super) async fn share(self: &Arc<Self>, rt: &Rt, limit: u64) -> MapMemory {
        self.maps().waiting += 1;
        let _waiting = Waiting(self);
        loop {
            match self.try_share(limit) {
                Some(memory) => return memory,
                None => rt.sleep(CHECK_INTERVAL).await,
            }
        }
    }

    fn maps(&self) -> MutexGuard<'_, Maps> {
        self.maps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl MapMemory {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Doubles the memory, or adds what is left of `limit`. Returns whether it has grown.
    pub(super) fn grow(&mut self, limit: u64) -> bool {
        let mut maps = self.shared.maps();
        let free = if maps.waiting > 0 { 0 } else { limit.saturating_sub(maps.bytes) };
        let more = free.min(self.bytes);
        maps.bytes += more;
        self.bytes += more;
        more > 0
    }
}

impl Drop for MapMemory {
    fn drop(&mut self) {
        self.shared.maps().bytes -= self.bytes;
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.maps().waiting -= 1;
    }
}

/// How often a waiting cleaner checks for free memory. A pass that needs more than its share takes seconds.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;
    use crate::log::Throttle;
    use crate::rt::sim;

    #[test]
    fn a_lone_cleaner_gets_all_memory_and_does_not_keep_another_waiting_twice() {
        sim::run(1, async |rt| {
            let shared = Arc::new(CleanerBudget::new(64));
            let mut first = shared.try_share(6_400).expect("all is free");
            while first.grow(6_400) {}
            assert_eq!(first.bytes(), 6_400);
            let mut second = Box::pin(shared.share(&rt, 6_400));
            assert!(second.as_mut().now_or_never().is_none());
            drop(first);
            let mut first = shared.try_share(6_400).expect("all is free");
            assert!(!first.grow(6_400), "the other one waits");
            let second = second.await;
            while first.grow(6_400) {}
            assert_eq!((first.bytes(), second.bytes()), (6_300, 100));
        });
    }

    #[test]
    fn one_worker_and_many_get_the_same_rate_in_all() {
        for workers in [1, 8] {
            sim::run(1, async move |rt| {
                let (rate, began) = (Arc::default(), rt.now());
                let work = async |_| {
                    let throttle = Throttle::sharing(&rt, 1_000.0, &rate);
                    for _ in 0..80 / workers {
                        throttle.pause(100, rt.now()).await;
                    }
                };
                join_all((0..workers).map(work)).await;
                assert_eq!(rt.now().since(began).as_secs(), 8, "{workers} workers");
            });
        }
    }
}
