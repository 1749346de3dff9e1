//! How long the syncs in one directory typically take.
//!
//! The figure is the median of the last few seconds in which a sync has ended. So neither a burst of
//! writes nor a pause of the process raises it, and a disk that stays slow does.

use std::collections::VecDeque;
use std::time::Duration;

use super::Instant;

/// The recent syncs of all cores in one directory.
#[derive(Default)]
pub(super) struct SyncTimes(VecDeque<Period>);

/// The syncs that ended within one [`PERIOD`].
struct Period {
    began: Instant,
    total: Duration,
    count: u32,
}

impl SyncTimes {
    /// Adds a sync that has just ended.
    pub(super) fn note(&mut self, now: Instant, took: Duration) {
        if let Some(last) = self.0.back_mut().filter(|last| now < last.began + PERIOD) {
            (last.total, last.count) = (last.total + took, last.count + 1);
            return;
        }
        if self.0.len() == PERIODS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Period { began: now, total: took, count: 1 });
    }

    /// `None` if there have been too few syncs lately.
    pub(super) fn typical(&self, now: Instant) -> Option<Duration> {
        let recent = self.0.iter().filter(|it| now < it.began + AGE_MAX);
        let mut means: Vec<_> = recent.map(|it| it.total / it.count).collect();
        means.sort();
        (means.len() > PERIODS_MAX / 2).then(|| means[(means.len() - 1) / 2])
    }
}

const PERIOD: Duration = Duration::from_secs(1);
const PERIODS_MAX: usize = 9;
/// Enough for five syncs that each take nearly the default of `log.dir.failure.timeout.ms`.
const AGE_MAX: Duration = Duration::from_secs(180);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_that_stays_slow_has_a_long_typical_time() {
        let (mut times, mut now) = (SyncTimes::default(), Instant::ZERO);
        let mut sync = |ms, count| {
            now += Duration::from_millis(ms).max(PERIOD);
            (0..count).for_each(|_| times.note(now, Duration::from_millis(ms)));
            times.typical(now).map(|it| it.as_millis())
        };
        assert_eq!([(); 5].map(|()| sync(2, 1)), [None, None, None, None, Some(2)]);
        assert_eq!(sync(15_000, 100), Some(2), "a pause delays many syncs, but only once");
        assert_eq!([(); 4].map(|()| sync(3_000, 1)), [2, 2, 2, 3_000].map(Some));
        assert_eq!(times.typical(now + AGE_MAX), None);
    }
}
