//! What a leader knows of one follower, from the fetches of that.

use std::time::Duration;

use engine::ids::{BrokerId, Offset};

/// What a follower says when it fetches. Only for a fetch whose epoch is the leader's and whose log does
/// not leave the leader's: before that is known its offsets mean nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The follower.
    pub replica: BrokerId,
    /// The registration under which it fetches; −1 if it does not say.
    pub broker_epoch: i64,
    /// Where it reads.
    pub read: Offset,
    /// Everything below is on its disk. A Kafka broker does not say that: what it reads from counts.
    pub synced: Option<Offset>,
    /// Its first offset.
    pub log_start: Offset,
}

/// A follower under the present leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The registration under which it fetched last; −1 if it did not say.
    pub broker_epoch: i64,
    /// Where it read last.
    pub read: Offset,
    /// What it has on disk; none until it has fetched.
    pub synced: Option<Offset>,
    /// Its first offset.
    pub log_start: Offset,
    /// When it fetched last, or when the leader began to expect it.
    pub(super) heard: Duration,
    /// When it last had all that the leader had; none if it never did.
    pub caught_up: Option<Duration>,
    /// Where the leader's log ended at some fetch, and when that was: once the follower has all below on
    /// disk, it was caught up then. Under load it never has the end of this moment.
    mark: (Duration, Offset),
    /// How long it took to get to the mark before.
    lap: Option<Duration>,
    /// It is as near to the end of a growing log as it gets.
    pub(super) is_near: bool,
}

impl Follower {
    /// One that has not fetched yet.
    pub(super) fn unheard(now: Duration, in_sync: bool) -> Self {
        Self {
            broker_epoch: -1,
            read: Offset::ZERO,
            synced: None,
            log_start: Offset::ZERO,
            heard: now,
            caught_up: in_sync.then_some(now),
            mark: (now, Offset(i64::MAX)),
            lap: None,
            is_near: false,
        }
    }

    /// Takes in a fetch, when the leader's log ends at `log_end`.
    pub(super) fn fetched(&mut self, now: Duration, fetch: &FollowerFetch, log_end: Offset) {
        // What is not read yet cannot be known to be the leader's.
        let synced = fetch.synced.unwrap_or(fetch.read).min(fetch.read);
        let first = self.synced.is_none();
        (self.broker_epoch, self.heard) = (fetch.broker_epoch, now);
        (self.read, self.synced, self.log_start) = (fetch.read, Some(synced), fetch.log_start);
        let (then, end_then) = self.mark;
        if synced >= log_end {
            (self.caught_up, self.is_near) = (Some(now), true);
        } else if synced >= end_then {
            self.caught_up = self.caught_up.max(Some(then));
            // Who catches up needs less time for each lap than for the one before.
            let lap = now - then;
            self.is_near |= lap <= NEAR || self.lap.is_some_and(|before| lap >= before * 7 / 8);
            self.lap = Some(lap);
        } else if !first {
            return;
        }
        self.mark = (now, log_end);
    }

    /// Whether it has all of a log that ends at `log_end`, or had so less than `lag_max` ago.
    pub(super) fn is_caught_up(&self, now: Duration, lag_max: Duration, log_end: Offset) -> bool {
        self.synced.is_some_and(|synced| synced >= log_end)
            || self.caught_up.is_some_and(|at| now.saturating_sub(at) <= lag_max)
    }
}

/// A lap that costs clients nothing worth to mention if they wait for it once.
const NEAR: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Duration = Duration::from_secs(30);

    fn fetch(read: i64, synced: i64) -> FollowerFetch {
        FollowerFetch {
            replica: BrokerId(2),
            broker_epoch: 5,
            read: Offset(read),
            synced: Some(Offset(synced)),
            log_start: Offset(0),
        }
    }

    #[test]
    fn a_follower_that_syncs_behind_a_steady_stream_is_caught_up() {
        let mut follower = Follower::unheard(Duration::ZERO, false);
        // A record each millisecond; read at once, and synced five milliseconds later.
        for ms in 0..100_000_i64 {
            let now = Duration::from_millis(ms as u64);
            follower.fetched(now, &fetch(ms, (ms - 5).max(0)), Offset(ms + 1));
        }
        let now = Duration::from_millis(100_000);
        let since = now - follower.caught_up.expect("it follows");
        assert!(since < Duration::from_millis(20), "{since:?}");
        assert!(follower.is_caught_up(now, LAG, Offset(200_000)));
    }

    #[test]
    fn reading_without_syncing_is_lag() {
        let mut follower = Follower::unheard(Duration::ZERO, true);
        for second in 0..40 {
            let now = Duration::from_secs(second);
            follower.fetched(now, &fetch(1_000, 10), Offset(1_000));
        }
        assert!(follower.is_caught_up(LAG, LAG, Offset(1_000)));
        assert!(!follower.is_caught_up(Duration::from_secs(40), LAG, Offset(1_000)));
        assert!(follower.is_caught_up(Duration::from_secs(40), LAG, Offset(10)), "it has all");
    }

    #[test]
    fn what_is_synced_counts_up_to_what_was_read() {
        let mut follower = Follower::unheard(Duration::ZERO, false);
        follower.fetched(Duration::ZERO, &fetch(7, 90), Offset(50));
        assert_eq!(follower.synced, Some(Offset(7)));
        let kafka = FollowerFetch { synced: None, ..fetch(50, 0) };
        follower.fetched(Duration::ZERO, &kafka, Offset(50));
        assert_eq!(follower.synced, Some(Offset(50)));
    }
}
