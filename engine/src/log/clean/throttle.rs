//! Limits the memory, disk bandwidth and CPU time that compaction uses on a core.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use crate::batch::compact::Sieve;
use crate::rt::{Instant, Rt};

/// The resource limits of one core's compaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerLimits {
    /// Memory for the offset map of one compaction pass. A log with more keys than fit needs several passes.
    pub map_bytes: u64,
    /// Bytes read and written per second.
    pub bytes_per_second: f64,
}

/// The log cleaner of one core. It compacts one log at a time.
pub struct Cleaner {
    map_bytes: Cell<u64>,
    pub(super) throttle: Throttle,
    pub(super) sieve: RefCell<Sieve>,
}

/// Limits the I/O rate and CPU time of a core's background work.
pub struct Throttle {
    rt: Rt,
    bytes_per_second: Cell<f64>,
    /// The allowed share of the core's time.
    share: Cell<f64>,
    /// The earliest instant at which more I/O may start without exceeding the rate limit.
    paid_at: Cell<Instant>,
    worked: Cell<Duration>,
}

impl Cleaner {
    /// Creates the cleaner for the core of `rt`.
    #[must_use]
    pub fn new(rt: &Rt, limits: CleanerLimits) -> Self {
        Self {
            map_bytes: Cell::new(limits.map_bytes),
            throttle: Throttle::new(rt, limits.bytes_per_second),
            sieve: RefCell::default(),
        }
    }

    /// Changes the limits. A compaction pass in progress keeps its memory limit.
    pub fn set_limits(&self, limits: CleanerLimits) {
        self.map_bytes.set(limits.map_bytes);
        self.throttle.set_rate(limits.bytes_per_second);
    }

    pub(super) fn map_bytes(&self) -> u64 {
        self.map_bytes.get()
    }
}

impl Throttle {
    /// Creates a throttle for the core of `rt`.
    #[must_use]
    pub fn new(rt: &Rt, bytes_per_second: f64) -> Self {
        Self {
            rt: rt.clone(),
            bytes_per_second: Cell::new(bytes_per_second),
            share: Cell::new(SHARE_MAX),
            paid_at: Cell::new(rt.now()),
            worked: Cell::default(),
        }
    }

    /// Changes the rate.
    pub fn set_rate(&self, bytes_per_second: f64) {
        self.bytes_per_second.set(bytes_per_second);
    }

    /// Sets the allowed share of the core's time, which is at most one half.
    pub(in crate::log) fn set_share(&self, share: f64) {
        self.share.set(share.clamp(SHARE_MIN, SHARE_MAX));
    }

    /// Pauses after `bytes` of I/O and the work done since `began`, long enough to keep within the
    /// rate and the time share. Work runs in slices that are too short to delay other tasks
    /// noticeably.
    pub(in crate::log) async fn pause(&self, bytes: usize, began: Instant) {
        let now = self.rt.now();
        let price = Duration::try_from_secs_f64(bytes as f64 / self.bytes_per_second.get());
        let paid_at = self.paid_at.get().max(now) + price.unwrap_or(PRICE_MAX).min(PRICE_MAX);
        self.paid_at.set(paid_at);
        let worked = self.worked.get() + now.since(began);
        self.worked.set(worked);
        if worked >= SLICE || paid_at > now + SLICE {
            self.worked.set(Duration::ZERO);
            let rest = worked.mul_f64(1.0 / self.share.get() - 1.0);
            self.rt.sleep_until(paid_at.max(now + rest)).await;
        } else {
            self.rt.yield_now().await;
        }
    }
}

/// The share of a core's time for urgent work, and the default.
pub(super) const SHARE_MAX: f64 = 0.5;
/// The share of a core's time for work that is not urgent.
pub(super) const SHARE_MIN: f64 = 0.125;
/// How long to work before a pause.
const SLICE: Duration = Duration::from_micros(100);
/// Longest pause for one batch, so that a rate near zero still makes progress.
const PRICE_MAX: Duration = Duration::from_secs(60);
