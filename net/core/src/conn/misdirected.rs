//! Recognizes a client that takes this broker for another one.
//!
//! A broker that starts may have the former address of another. A client whose DNS is late then connects to it
//! under the other's name. Only the newest clients say whom they expect (KIP-1242). The others get
//! NOT_LEADER_OR_FOLLOWER, fetch metadata that names the same leader again, and keep the connection for ever.
//! Closing it makes them resolve the name again.

use std::time::Duration;

use engine::rt::Instant;

/// A connection's responses that refer the client to another broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct Referrals {
    /// The times of the first and of the last one in the latest series.
    times: Option<(Instant, Instant)>,
    in_series: u32,
    in_all: u64,
}

impl Referrals {
    /// Counts one more.
    #[must_use]
    pub fn and_one_at(self, now: Instant) -> Self {
        let in_all = self.in_all + 1;
        match self.times.filter(|(_, last)| now.since(*last) <= GAP_MAX) {
            Some((first, _)) => Self {
                times: Some((first, now)),
                in_series: self.in_series.saturating_add(1),
                in_all,
            },
            None => Self { times: Some((now, now)), in_series: 1, in_all },
        }
    }

    /// Whether a client that had only outdated metadata would have gone to the other broker by now, and little
    /// else is among the connection's `requests`. A connection that serves its client is never closed, because
    /// the client would repeat the writes that are in flight.
    pub fn are_ignored(self, requests: u64) -> bool {
        self.in_series >= SERIES_MIN
            && self.times.is_some_and(|(first, last)| last.since(first) >= SPAN_MIN)
            && requests <= self.in_all * REQUESTS_PER_REFERRAL
    }
}

/// How long after a node's start a name may still lead to it by mistake. That allows for several caches in a row.
pub const NAMES_LATE_MAX: Duration = Duration::from_mins(5);
const SERIES_MIN: u32 = 3;
/// The client also sends its login and its requests for metadata over the wrong connection.
const REQUESTS_PER_REFERRAL: u64 = 4;
const SPAN_MIN: Duration = Duration::from_secs(2);
/// Clients retry at least once a second by default.
const GAP_MAX: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_series_counts() {
        let are_ignored = |times_ms: &[u64]| {
            let times = times_ms.iter().map(|ms| Instant::ZERO + Duration::from_millis(*ms));
            times
                .fold(Referrals::default(), Referrals::and_one_at)
                .are_ignored(times_ms.len() as u64)
        };
        assert!(are_ignored(&[0, 1_000, 2_000]));
        assert!(!are_ignored(&[0, 1, 2, 3, 4, 1_500]), "pipelined requests during one failover");
        assert!(!are_ignored(&[0, 3_000]));
        assert!(!are_ignored(&[0, 100, 60_000, 60_100]), "two failovers");
    }

    #[test]
    fn a_connection_that_serves_its_client_stays_while_leaders_keep_moving() {
        let times = (0..20).map(|second| Instant::ZERO + Duration::from_secs(second));
        let referrals = times.fold(Referrals::default(), Referrals::and_one_at);
        assert_eq!([60, 100].map(|requests| referrals.are_ignored(requests)), [true, false]);
    }
}
