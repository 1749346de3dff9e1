//! Limits failed logins, so that the console cannot be used to guess passwords.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use hyper::StatusCode;

use crate::cache::lock;
use crate::failure::Failure;

#[derive(Default)]
pub(crate) struct Attempts(Mutex<State>);

#[derive(Default)]
struct State {
    /// The attempts of the last minute that have failed or not ended.
    failed: Logins,
    /// The last login of each user at each address.
    accepted: Logins,
}

/// The oldest first.
type Logins = VecDeque<(Instant, IpAddr, String)>;

impl Attempts {
    /// Counts an attempt before it is made, so that parallel ones count too.
    pub(crate) fn begin(&self, peer: IpAddr, user: &str) -> Result<(), Failure> {
        self.begin_at(Instant::now(), peer, user)
    }

    fn begin_at(&self, now: Instant, peer: IpAddr, user: &str) -> Result<(), Failure> {
        let mut state = lock(&self.0);
        within_limits(&mut state, now, peer, user)?;
        state.failed.push_back((now, peer, user.to_owned()));
        Ok(())
    }

    /// Fails if an attempt would be rejected.
    pub(crate) fn check(&self, peer: IpAddr, user: &str) -> Result<(), Failure> {
        within_limits(&mut lock(&self.0), Instant::now(), peer, user)
    }

    /// Takes back an attempt whose password was not wrong.
    pub(crate) fn excuse(&self, peer: IpAddr, user: &str) {
        let mut state = lock(&self.0);
        if let Some(at) = state.failed.iter().rposition(|it| it.1 == peer && it.2 == user) {
            state.failed.remove(at);
        }
    }

    /// Records a login that the cluster has accepted.
    pub(crate) fn succeed(&self, peer: IpAddr, user: &str) {
        let mut state = lock(&self.0);
        state.accepted.retain(|it| it.1 != peer || it.2 != user);
        if state.accepted.len() >= ACCEPTED_MAX {
            state.accepted.pop_front();
        }
        state.accepted.push_back((Instant::now(), peer, user.to_owned()));
    }
}

fn within_limits(state: &mut State, now: Instant, peer: IpAddr, user: &str) -> Result<(), Failure> {
    let State { failed: all, accepted } = state;
    // Behind a proxy or a tunnel all users have one address, and other names must not lock them out.
    let is_known = accepted.iter().any(|it| it.1 == peer && it.2 == user && now - it.0 < KNOWN);
    all.retain(|it| now - it.0 < WINDOW);
    let of_peer = all.iter().filter(|it| it.1 == peer);
    // One address must not be able to lock a user out from all others.
    if of_peer.clone().filter(|it| it.2 == user).count() >= OF_USER_AT_ADDRESS_MAX
        || all.iter().filter(|it| it.2 == user).count() >= OF_USER_MAX
        || !is_known && (of_peer.count() >= OF_ADDRESS_MAX || all.len() >= ALL_MAX)
    {
        let text = "Too many logins have failed; try again in a minute".to_owned();
        return Err(Failure(StatusCode::TOO_MANY_REQUESTS, text));
    }
    Ok(())
}

const WINDOW: Duration = Duration::from_secs(60);
const OF_USER_AT_ADDRESS_MAX: usize = 10;
const OF_ADDRESS_MAX: usize = 30;
const OF_USER_MAX: usize = 60;
const ALL_MAX: usize = 1_000;
/// Longer than a weekend.
const KNOWN: Duration = Duration::from_secs(7 * 24 * 3_600);
const ACCEPTED_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_lock_out_one_user_at_one_address_for_a_minute() {
        let (attempts, now) = (Attempts::default(), Instant::now());
        let (here, there) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let passed = (0..100).filter(|_| attempts.begin_at(now, here, "a").is_ok()).count();
        assert_eq!(passed, OF_USER_AT_ADDRESS_MAX);
        assert!(attempts.begin_at(now, there, "a").is_ok());
        let others = (0..100).filter(|it| attempts.begin_at(now, here, &it.to_string()).is_ok());
        assert_eq!(passed + others.count(), OF_ADDRESS_MAX);
        for _ in 0..100 {
            assert!(attempts.begin_at(now + WINDOW, here, "a").is_ok());
            attempts.excuse(here, "a");
        }
    }

    #[test]
    fn other_names_do_not_lock_out_a_user_who_has_logged_in() {
        let (attempts, here) = (Attempts::default(), IpAddr::from([10, 0, 0, 1]));
        attempts.succeed(here, "a");
        let start = Instant::now();
        for (now, allowed) in [(start, OF_USER_AT_ADDRESS_MAX), (start + KNOWN, 0)] {
            let passes = |user: &str| attempts.begin_at(now, here, user).is_ok();
            assert_eq!((0..100).filter(|it| passes(&it.to_string())).count(), OF_ADDRESS_MAX);
            assert_eq!((0..100).filter(|_| passes("a")).count(), allowed);
        }
    }
}
