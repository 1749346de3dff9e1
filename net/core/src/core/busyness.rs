//! How busy each core is, so that connections do not all follow a hot partition onto its core.
//!
//! A connection on another core does the network's share of the work there, at the cost of two
//! messages per request. That is the better deal once the partition's core runs out of time.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::time::Duration;

use engine::ids::CoreId;
use engine::rt::{Instant, Rt};

/// The recent use of CPU of all cores of a node. Each core measures its own.
#[derive(Debug)]
pub struct CpuUsage(Box<[Gauge]>);

#[derive(Debug, Default)]
struct Gauge {
    /// The core's use of CPU between its last two measurements.
    percent: AtomicU64,
    /// Connections admitted since the last measurement, whose work it does not show yet.
    arrivals: AtomicU32,
    /// The time of the last measurement, and the CPU time used until then.
    at_nanos: AtomicU64,
    busy_nanos: AtomicU64,
    is_closed: AtomicBool,
}

impl CpuUsage {
    pub fn new(cores: usize) -> Self {
        Self((0..cores).map(|_| Gauge::default()).collect())
    }

    /// Measures the calling core, which is `own`, unless that was done very recently.
    pub(crate) fn measure(&self, own: CoreId, rt: &Rt) {
        if self.0.len() > 1 {
            self.record(own, rt.now().since(Instant::ZERO), || rt.busy());
        }
    }

    fn record(&self, own: CoreId, now: Duration, busy: impl FnOnce() -> Duration) {
        let gauge = &self.0[own.index()];
        let passed = nanos(now).saturating_sub(gauge.at_nanos.load(Relaxed));
        if passed < nanos(PERIOD_MIN) {
            return;
        }
        let busy = nanos(busy());
        let used = busy.saturating_sub(gauge.busy_nanos.swap(busy, Relaxed));
        gauge.at_nanos.store(nanos(now), Relaxed);
        gauge.percent.store(used.saturating_mul(100) / passed, Relaxed);
        gauge.arrivals.store(0, Relaxed);
    }

    /// Keeps connections from moving to a core on which topics are gathered. Once the topics are spread again,
    /// a connection that uses many partitions has no better core, so all of them would stay on this one.
    pub fn set_closed(&self, core: CoreId, is_closed: bool) {
        self.0[core.index()].is_closed.store(is_closed, Relaxed);
    }

    /// Whether a connection may move between these cores now. If so, it is counted.
    pub fn admits(&self, from: CoreId, to: CoreId) -> bool {
        let (from, to) = (&self.0[from.index()], &self.0[to.index()]);
        let limit = ROOMY_PERCENT.max(from.percent.load(Relaxed) + MARGIN_PERCENT);
        let one_more = |arrivals| (arrivals < ARRIVALS_MAX).then_some(arrivals + 1);
        !to.is_closed.load(Relaxed)
            && to.percent.load(Relaxed) <= limit
            && to.arrivals.try_update(Relaxed, Relaxed, one_more).is_ok()
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// The shortest time between two measurements of a core.
const PERIOD_MIN: Duration = Duration::from_millis(50);
/// A core that is at most this busy takes connections from any core.
const ROOMY_PERCENT: u64 = 50;
/// A busier core takes connections from cores that are about as busy, since a move saves work on both.
const MARGIN_PERCENT: u64 = 15;
/// Connections that a core takes between two measurements.
const ARRIVALS_MAX: u32 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn after_a_second(percents: [u32; 2]) -> CpuUsage {
        let busyness = CpuUsage::new(2);
        for (core, percent) in (0..).map(CoreId).zip(percents) {
            busyness.record(core, SECOND, || SECOND * percent / 100);
        }
        busyness
    }

    #[test]
    fn a_core_takes_connections_if_it_has_room_or_theirs_is_as_busy() {
        for (percents, admits) in
            [([0, 50], true), ([10, 60], false), ([70, 100], false), ([90, 100], true)]
        {
            let busyness = after_a_second(percents);
            assert_eq!(busyness.admits(CoreId(0), CoreId(1)), admits, "{percents:?}");
        }
    }

    #[test]
    fn a_closed_core_takes_no_connections() {
        let busyness = after_a_second([0, 0]);
        for is_closed in [true, false] {
            busyness.set_closed(CoreId(1), is_closed);
            assert_eq!(busyness.admits(CoreId(0), CoreId(1)), !is_closed);
        }
    }

    #[test]
    fn a_crowd_follows_only_until_the_core_is_busy() {
        // Each of 20 connections costs a tenth of a core, and all want to move at once.
        let busyness = after_a_second([0, 0]);
        let (mut now, mut busy, mut arrived) = (SECOND, Duration::ZERO, 0);
        for _ in 0..100 {
            let admitted = (arrived..20).filter(|_| busyness.admits(CoreId(0), CoreId(1)));
            arrived += u32::try_from(admitted.count()).unwrap();
            now += PERIOD_MIN;
            busy += PERIOD_MIN * arrived / 10;
            busyness.record(CoreId(1), now, || busy);
        }
        assert_eq!(arrived, 6);
    }
}
