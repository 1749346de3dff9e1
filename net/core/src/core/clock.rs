//! The time by which data expires. One wrong clock must not delete anything, so a node believes its wall
//! clock only while that agrees with a time that it has checked, carried on by the monotonic clock.
//!
//! All times here are *origins*: the Unix time in milliseconds at which the monotonic clock was zero. An origin
//! changes only when a wall clock is set, so readings of different moments can be compared.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use engine::rt::{Instant, Rt};

use super::Core;

/// The checked time, which core 0 sets and all cores read.
#[derive(Debug)]
pub struct Clock {
    origin_ms: AtomicI64,
}

impl Default for Clock {
    fn default() -> Self {
        Self { origin_ms: AtomicI64::new(UNSET) }
    }
}

impl Clock {
    pub fn set(&self, origin_ms: i64) {
        self.origin_ms.store(origin_ms, Ordering::Relaxed);
    }

    /// The time up to which data may expire: the earlier of the wall clock and the checked time.
    pub fn expiry_ms(&self, rt: &Rt) -> i64 {
        let wall_ms = rt.wall_ms();
        wall_ms.min(self.checked_ms(rt.now(), wall_ms))
    }

    /// The time from which a retention counts: the later of the two. An earlier one would end the retention
    /// too soon, once the clock is corrected.
    pub fn stamp_ms(&self, now: Instant, wall_ms: i64) -> i64 {
        wall_ms.max(self.checked_ms(now, wall_ms))
    }

    fn checked_ms(&self, now: Instant, wall_ms: i64) -> i64 {
        let checked_ms = match self.origin_ms.load(Ordering::Relaxed) {
            UNSET => wall_ms,
            origin_ms => origin_ms.saturating_add(monotonic_ms(now)),
        };
        if agree(checked_ms, wall_ms) { wall_ms } else { checked_ms }
    }
}

impl Core {
    /// See [`Clock::expiry_ms`].
    pub fn expiry_ms(&self) -> i64 {
        self.node.checks.clock.expiry_ms(&self.rt)
    }

    /// How much longer retention and compaction are on hold, or `None` if they are not. A recovery of the quorum may
    /// have lost a config change, and the outdated config could delete records that should be kept.
    pub fn retention_hold_ms(&self) -> Option<i64> {
        let until_ms = self.config().odradek_retention_hold_until_ms;
        (until_ms > 0).then(|| until_ms.saturating_sub(self.expiry_ms())).filter(|it| *it > 0)
    }

    /// See [`Clock::stamp_ms`].
    pub fn stamp_ms(&self) -> i64 {
        self.node.checks.clock.stamp_ms(self.rt.now(), self.rt.wall_ms())
    }
}

/// The origin of a clock that shows `clock_ms` now.
pub fn origin_of(now: Instant, clock_ms: i64) -> i64 {
    clock_ms.saturating_sub(monotonic_ms(now))
}

fn monotonic_ms(now: Instant) -> i64 {
    i64::try_from(now.since(Instant::ZERO).as_millis()).unwrap_or(i64::MAX)
}

fn agree(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= SKEW_MAX_MS
}

/// Decides which time is the checked one.
#[derive(Debug)]
pub struct ClockChecker {
    checked: i64,
    /// `None` once the node's clock is believed.
    doubt: Option<Doubt>,
}

#[derive(Clone, Copy, Debug)]
struct Doubt {
    own: i64,
    /// When the clock was set to `own`, or when another node last contradicted it.
    since: Instant,
}

impl ClockChecker {
    /// A starting node knows only that the time of its newest metadata record, if it has one, has come.
    pub fn new(now: Instant, own: i64, newest_record: Option<i64>) -> Self {
        let checked = newest_record.map_or(own, |it| it.min(own));
        Self { checked, doubt: Some(Doubt { own, since: now }) }
    }

    pub fn checked(&self) -> i64 {
        self.checked
    }

    /// Whether the clocks of other nodes are needed.
    pub fn is_in_doubt(&self) -> bool {
        self.doubt.is_some()
    }

    /// How far the node's clock is ahead of the time by which data expires, if it is.
    pub fn held_back_ms(&self) -> Option<i64> {
        let own = self.doubt?.own;
        (own > self.checked && !agree(own, self.checked)).then(|| own.saturating_sub(self.checked))
    }

    /// Judges the node's `own` clock by those that `others` have shown since the last call, one for each
    /// node. A clock that no other node confirms or contradicts for the time `wait` is believed, or a single
    /// node would never delete again.
    pub fn judge(&mut self, now: Instant, own: i64, others: &[i64], wait: Duration) {
        let mut doubt = match self.doubt {
            None if agree(own, self.checked) => return,
            Some(doubt) if agree(own, doubt.own) => doubt,
            _ => Doubt { own, since: now },
        };
        if let Some(latest) = others.iter().copied().max() {
            doubt.since = now;
            if !others.iter().any(|it| agree(*it, self.checked)) {
                // The second latest of all clocks is not ahead if only one is wrong.
                let earlier = others.iter().copied().filter(|it| *it < latest).max();
                let is_shared = others.iter().filter(|it| **it == latest).count() > 1;
                let second = if is_shared { latest } else { earlier.unwrap_or(i64::MIN) };
                self.checked = own.clamp(second, latest);
            }
        }
        let is_believed = others.iter().any(|it| agree(*it, own)) || now.since(doubt.since) >= wait;
        if is_believed {
            self.checked = own;
        }
        self.doubt = (!is_believed).then_some(doubt);
    }
}

const UNSET: i64 = i64::MIN;
/// Clocks that differ by no more than this agree. It is far above the delay of a reading.
const SKEW_MAX_MS: u64 = 60_000;

#[cfg(test)]
mod tests {
    use super::*;

    const MONTH: i64 = 30 * 86_400_000;
    const WAIT: Duration = Duration::from_secs(3600);

    fn minute(nth: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(60 * nth)
    }

    /// The checked origin after each step of minute, own origin and the others' origins. The true one is 0.
    fn checked(own: i64, newest_record: Option<i64>, steps: &[(u64, i64, &[i64])]) -> Vec<i64> {
        let mut judge = ClockChecker::new(minute(0), own, newest_record);
        let step = |&(at, own, others): &(u64, i64, &[i64])| {
            judge.judge(minute(at), own, others, WAIT);
            judge.checked()
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn a_jump_counts_once_another_node_confirms_it() {
        let steps = [(1, 0, &[5][..]), (2, MONTH, &[]), (3, MONTH, &[0]), (4, MONTH, &[0, MONTH])];
        assert_eq!(checked(0, None, &steps), [0, 0, 0, MONTH]);
    }

    #[test]
    fn a_contradicted_clock_is_never_believed() {
        let steps = [(1, MONTH, &[0][..]), (60, MONTH, &[0]), (119, MONTH, &[])];
        assert_eq!(checked(MONTH, Some(MONTH), &steps), [0; 3]);
    }

    #[test]
    fn a_single_node_believes_a_jump_or_a_long_downtime_after_the_wait() {
        let steps = [(59, 0, &[][..]), (60, 0, &[]), (61, MONTH, &[]), (121, MONTH, &[])];
        assert_eq!(checked(0, Some(-MONTH), &steps), [-MONTH, 0, 0, MONTH]);
        let late_jump = [(59, MONTH, &[][..]), (60, MONTH, &[]), (61, 0, &[])];
        assert_eq!(checked(0, Some(0), &late_jump), [0; 3]);
    }

    #[test]
    fn only_two_other_nodes_move_the_time_beyond_the_own_clock() {
        assert_eq!(checked(0, None, &[(1, 0, &[MONTH])]), [0]);
        assert_eq!(checked(-MONTH, None, &[(1, -MONTH, &[0, 7])]), [0]);
        assert_eq!(checked(-MONTH, None, &[(1, -MONTH, &[0, 0])]), [0]);
    }

    #[test]
    fn another_nodes_wrong_clock_does_not_stop_the_expiry_of_a_confirmed_one() {
        assert_eq!(checked(0, None, &[(1, 0, &[-MONTH, 0]), (2, 0, &[-MONTH])]), [0, 0]);
    }
}
