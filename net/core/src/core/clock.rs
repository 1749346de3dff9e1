//! The time by which data expires. No wall clock may delete anything, however many agree with it. So a node has a
//! *checked time*, which the monotonic clock carries on, and uses its wall clock only while the two agree.
//!
//! The checked time outlives a process in the timestamps of the metadata records, and a starting node takes it from
//! the nodes that kept running. Only a downtime that no node has measured is taken from the wall clock, after a wait.
//!
//! All times here are *origins*: the Unix time in milliseconds at which the monotonic clock was zero. An origin
//! changes only when a wall clock is set, so readings of different moments can be compared.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use engine::rt::{Instant, Rt};

use super::Core;

/// The checked time, which core 0 sets and all cores read.
#[derive(Debug)]
pub struct Clock {
    origin_ms: AtomicI64,
    /// See [`ClockChecker::latest`].
    latest_ms: AtomicI64,
    is_after_downtime: AtomicBool,
    is_unchecked: AtomicBool,
}

impl Default for Clock {
    fn default() -> Self {
        let (is_after_downtime, is_unchecked) = (AtomicBool::new(false), AtomicBool::new(true));
        let (origin_ms, latest_ms) = (AtomicI64::new(UNSET), AtomicI64::new(UNSET));
        Self { origin_ms, latest_ms, is_after_downtime, is_unchecked }
    }
}

impl Clock {
    pub fn set(&self, checker: &ClockChecker) {
        self.origin_ms.store(checker.checked, Ordering::Relaxed);
        self.latest_ms.store(checker.latest, Ordering::Relaxed);
        self.is_after_downtime.store(checker.is_after_downtime(), Ordering::Relaxed);
        self.is_unchecked.store(checker.is_unchecked(), Ordering::Relaxed);
    }

    /// How far the wall clock is ahead of the time by which data expires, or −1 if the node has nothing but that clock.
    pub fn ahead_ms(&self, now: Instant, wall_ms: i64) -> i64 {
        let least = if self.is_unchecked.load(Ordering::Relaxed) { -1 } else { 0 };
        Some(wall_ms.saturating_sub(self.checked_ms(now, wall_ms)))
            .filter(|it| *it > 0)
            .unwrap_or(least)
    }

    /// How far `dated_ms` is ahead of the time that this node [dates](Self::stamp_ms) by, or 0 if the two agree.
    pub fn excess_ms(&self, now: Instant, wall_ms: i64, dated_ms: i64) -> i64 {
        let stamp_ms = self.stamp_ms(now, wall_ms);
        if is_ahead(dated_ms, stamp_ms) { dated_ms.saturating_sub(stamp_ms) } else { 0 }
    }

    /// Whether the wall clock is ahead, and no downtime explains that.
    pub fn has_jumped(&self, now: Instant, wall_ms: i64) -> bool {
        self.ahead_ms(now, wall_ms) > 0 && !self.is_after_downtime.load(Ordering::Relaxed)
    }

    /// The time up to which data may expire: the earlier of the wall clock and the checked time.
    pub fn expiry_ms(&self, rt: &Rt) -> i64 {
        let wall_ms = rt.wall_ms();
        wall_ms.min(self.checked_ms(rt.now(), wall_ms))
    }

    /// The time from which a retention counts: the latest that the node knows. An earlier one would end the retention
    /// too soon, once the clock is corrected.
    pub fn stamp_ms(&self, now: Instant, wall_ms: i64) -> i64 {
        let stamp_ms = wall_ms.max(self.checked_ms(now, wall_ms));
        let latest_ms = self.latest_ms.load(Ordering::Relaxed).saturating_add(monotonic_ms(now));
        if is_ahead(latest_ms, stamp_ms) { latest_ms } else { stamp_ms }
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

    /// The checked time, with which the metadata records are dated.
    pub fn checked_ms(&self) -> i64 {
        self.node.checks.clock.checked_ms(self.rt.now(), self.rt.wall_ms())
    }

    /// How much longer retention and compaction are on hold, or `None` if they are not.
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
    /// The latest time that is known to have come. Unlike `checked`, a clock that is behind does not lower it: the
    /// other nodes would end at once what this one dates by that clock.
    latest: i64,
    /// `None` while the node's clock is believed.
    doubt: Option<Doubt>,
}

#[derive(Clone, Copy, Debug)]
struct Doubt {
    own: i64,
    /// When the clock was set to `own`, or when another node last contradicted it.
    since: Instant,
    /// Whether the clock has not been believed since the start.
    is_first: bool,
    /// Whether the node has started without a metadata record.
    is_unchecked: bool,
    /// Whether time may have passed that no node has measured.
    is_after_downtime: bool,
}

/// What another node has shown of its time.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// That time has come. A node that has nothing but its clock knows no such time.
    pub checked: Option<i64>,
    /// The node's wall clock, or `None` for the reading of a metadata record.
    pub clock: Option<i64>,
    /// The node knows that no downtime explains why its clock is ahead.
    pub has_jumped: bool,
}

impl ClockChecker {
    /// A starting node knows only that the time of its newest metadata record, if it has one, has come.
    pub fn new(now: Instant, own: i64, newest_record: Option<i64>) -> Self {
        let checked = newest_record.map_or(own, |it| it.min(own));
        let is_after_downtime = newest_record.is_some_and(|it| !agree(it, own));
        let is_unchecked = newest_record.is_none();
        let doubt = Doubt { own, since: now, is_first: true, is_unchecked, is_after_downtime };
        Self { checked, latest: newest_record.unwrap_or(UNSET), doubt: Some(doubt) }
    }

    /// Whether the node has nothing but its own clock.
    pub fn is_unchecked(&self) -> bool {
        self.doubt.is_some_and(|it| it.is_unchecked)
    }

    /// Whether the times of other nodes are needed.
    pub fn is_in_doubt(&self) -> bool {
        self.doubt.is_some()
    }

    /// Whether the node will believe its clock after the wait, unless another node contradicts it.
    pub fn is_after_downtime(&self) -> bool {
        self.doubt.is_some_and(|it| it.is_after_downtime)
    }

    /// How far the node's clock is ahead of the time by which data expires, if it is.
    pub fn held_back_ms(&self) -> Option<i64> {
        let own = self.doubt?.own;
        is_ahead(own, self.checked).then(|| own.saturating_sub(self.checked))
    }

    /// Judges the node's `own` clock by what `others` have shown since the last call, one reading for each node.
    /// A `wait` of zero is the operator's word that the clock is right.
    pub fn judge(&mut self, now: Instant, own: i64, others: &[Reading], wait: Duration) {
        let known = others.iter().filter_map(|it| it.checked).fold(self.latest, i64::max);
        let believed = if self.is_unchecked() { UNSET } else { self.checked };
        self.latest = if wait.is_zero() { own } else { known.max(believed) };
        let mut doubt = match self.doubt {
            None if agree(own, self.checked) => {
                // Small corrections of a drifting clock must not add up to a jump.
                self.checked += (own - self.checked).clamp(-DRIFT_MS, DRIFT_MS);
                return;
            }
            None => Doubt {
                own,
                since: now,
                is_first: false,
                is_unchecked: false,
                is_after_downtime: false,
            },
            Some(doubt) if agree(own, doubt.own) => doubt,
            Some(doubt) => Doubt { own, since: now, ..doubt },
        };
        let claimed = |it: &Reading| if it.has_jumped { it.checked } else { it.clock };
        // A new node has only its own clock, and a node of 0.3 dates the records by its own.
        if let Some(latest) = others.iter().filter_map(claimed).max().filter(|_| doubt.is_first)
            && is_ahead(self.checked, latest)
        {
            self.checked = latest;
        }
        for other in others {
            self.checked = other.checked.map_or(self.checked, |it| self.checked.max(it.min(own)));
            if claimed(other).is_some_and(|it| is_ahead(own, it)) {
                doubt.since = now;
                doubt.is_after_downtime &= !other.has_jumped;
            }
        }
        let is_confirmed = others.iter().filter_map(|it| it.checked).any(|it| agree(it, own));
        let is_back = !doubt.is_first && agree(own, self.checked);
        // A clock that is behind deletes nothing, and a single node must be able to delete again after a downtime.
        let may_be_right = doubt.is_after_downtime || !is_ahead(own, self.checked);
        let is_believed = wait.is_zero()
            || is_confirmed
            || is_back
            || may_be_right && now.since(doubt.since) >= wait;
        if is_believed && !is_back {
            self.checked = own;
        }
        self.doubt = (!is_believed).then_some(doubt);
    }
}

fn is_ahead(one_ms: i64, other_ms: i64) -> bool {
    one_ms > other_ms && !agree(one_ms, other_ms)
}

const UNSET: i64 = i64::MIN;
/// Clocks that differ by no more than this agree. It is far above the delay of a reading.
const SKEW_MAX_MS: u64 = 60_000;
/// How far the checked time follows an agreeing clock in one judgement. That is a thousandth of the time between two.
const DRIFT_MS: i64 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    const MONTH: i64 = 30 * 86_400_000;
    const WAIT: Duration = Duration::from_hours(1);

    fn minute(nth: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(60 * nth)
    }

    /// A node whose clock is believed.
    fn at(origin: i64) -> Reading {
        Reading { checked: Some(origin), clock: Some(origin), has_jumped: false }
    }

    const JUMPED: Reading = Reading { checked: Some(0), clock: Some(MONTH), has_jumped: true };
    const WAS_DOWN: Reading = Reading { checked: Some(-MONTH), clock: Some(0), has_jumped: false };

    /// The checked origin after each step of minute, own origin and the others' readings. The true one is 0.
    fn checked(own: i64, newest_record: Option<i64>, steps: &[(u64, i64, &[Reading])]) -> Vec<i64> {
        let mut judge = ClockChecker::new(minute(0), own, newest_record);
        let step = |&(at, own, others): &(u64, i64, &[Reading])| {
            judge.judge(minute(at), own, others, WAIT);
            judge.checked
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn a_jump_never_counts_however_many_clocks_share_it() {
        let steps = [
            (1, 0, &[at(5)][..]),
            (2, MONTH, &[JUMPED; 2]),
            (999, MONTH, &[]),
            (9_999, MONTH, &[]),
        ];
        assert_eq!(checked(0, None, &steps), [0, 0, 0, 0]);
        assert_eq!(checked(0, Some(0), &[(1, MONTH, &[]), (999, MONTH, &[])]), [0, 0]);
    }

    #[test]
    fn a_clock_that_is_behind_dates_nothing_even_when_it_is_believed() {
        for (first, record, others) in
            [(-MONTH, Some(0), None), (-MONTH, None, Some(at(0))), (0, None, Some(at(0)))]
        {
            let (mut judge, clock) =
                (ClockChecker::new(minute(0), first, record), Clock::default());
            judge.judge(minute(1), first, others.as_slice(), WAIT);
            for nth in [2, 99] {
                judge.judge(minute(nth), -MONTH, &[], WAIT);
                clock.set(&judge);
                let now_ms = monotonic_ms(minute(nth));
                assert_eq!(clock.stamp_ms(minute(nth), now_ms - MONTH), now_ms);
            }
        }
    }

    #[test]
    fn a_new_node_confirms_no_jump() {
        let new = Reading { checked: None, clock: Some(MONTH), has_jumped: false };
        assert_eq!(checked(0, None, &[(1, 0, &[at(0)]), (2, MONTH, &[new])]), [0, 0]);
    }

    #[test]
    fn a_restart_does_not_turn_a_jump_into_a_downtime() {
        let steps = [(1, MONTH, &[JUMPED][..]), (999, MONTH, &[])];
        assert_eq!(checked(MONTH, Some(-5), &steps), [0; 2]);
    }

    #[test]
    fn a_contradicted_clock_is_never_believed() {
        let steps = [(1, MONTH, &[at(0)][..]), (60, MONTH, &[at(0)]), (119, MONTH, &[])];
        for newest_record in [None, Some(0), Some(MONTH)] {
            assert_eq!(checked(MONTH, newest_record, &steps), [0; 3]);
        }
    }

    #[test]
    fn a_downtime_counts_when_another_node_has_measured_it_or_after_the_wait() {
        assert_eq!(checked(0, Some(-MONTH), &[(1, 0, &[WAS_DOWN, at(0)])]), [0]);
        let steps =
            [(59, 0, &[WAS_DOWN][..]), (60, 0, &[WAS_DOWN]), (61, MONTH, &[]), (999, MONTH, &[])];
        assert_eq!(checked(0, Some(-MONTH), &steps), [-MONTH, 0, 0, 0]);
    }

    #[test]
    fn no_other_node_moves_the_time_beyond_the_own_clock() {
        assert_eq!(checked(0, None, &[(1, 0, &[at(MONTH); 2])]), [0]);
    }

    #[test]
    fn a_corrected_clock_counts_once_another_node_has_that_time() {
        let steps = [(1, -MONTH, &[][..]), (60, -MONTH, &[]), (61, 0, &[]), (62, 0, &[at(0)])];
        assert_eq!(checked(-MONTH, None, &steps), [-MONTH, -MONTH, -MONTH, 0]);
    }

    #[test]
    fn another_nodes_wrong_clock_does_not_stop_the_expiry_of_a_confirmed_one() {
        let steps = [(1, 0, &[at(-MONTH), at(0)][..]), (2, 0, &[at(-MONTH)])];
        assert_eq!(checked(0, None, &steps), [0, 0]);
    }
}
