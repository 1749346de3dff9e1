//! Limits failed logins, so that a port cannot be used to guess passwords.

use std::collections::VecDeque;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use lean::SortedMap;

#[derive(Default)]
pub struct Attempts(Mutex<State>);

/// The attempt must not be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockedOut;

#[derive(Default)]
struct State {
    /// The attempts of the last minute that have failed or not ended, the oldest first.
    failed: VecDeque<(Instant, IpAddr, String)>,
    /// The last login of each user at each address.
    accepted: SortedMap<(IpAddr, String), Instant>,
    is_for_programs: bool,
}

impl Attempts {
    /// For users that run on many machines at once. Those with an outdated password do not lock out the
    /// machines from which the user has logged in.
    #[must_use]
    pub fn for_programs() -> Self {
        Self(Mutex::new(State { is_for_programs: true, ..State::default() }))
    }

    /// Counts an attempt before it is made, so that parallel ones count too.
    pub fn begin(&self, peer: IpAddr, user: &str) -> Result<(), LockedOut> {
        self.begin_at(Instant::now(), peer, user)
    }

    fn begin_at(&self, now: Instant, peer: IpAddr, user: &str) -> Result<(), LockedOut> {
        let mut state = self.lock();
        within_limits(&mut state, now, peer, user)?;
        state.failed.push_back((now, peer, user.to_owned()));
        Ok(())
    }

    /// Fails if an attempt would be rejected.
    pub fn check(&self, peer: IpAddr, user: &str) -> Result<(), LockedOut> {
        within_limits(&mut self.lock(), Instant::now(), peer, user)
    }

    /// Takes back an attempt whose password was not wrong.
    pub fn excuse(&self, peer: IpAddr, user: &str) {
        let mut state = self.lock();
        if let Some(at) = state.failed.iter().rposition(|it| it.1 == peer && it.2 == user) {
            state.failed.remove(at);
        }
    }

    /// Records a login that the cluster has accepted.
    pub fn succeed(&self, peer: IpAddr, user: &str) {
        let mut state = self.lock();
        state.accepted.insert((peer, user.to_owned()), Instant::now());
        let most = if state.is_for_programs { ACCEPTED_PROGRAMS_MAX } else { ACCEPTED_MAX };
        if state.accepted.len() > most {
            let oldest = state.accepted.values().min().copied();
            state.accepted.retain(|_, at| Some(*at) != oldest);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for LockedOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Too many logins have failed; try again in a minute")
    }
}

fn within_limits(
    state: &mut State,
    now: Instant,
    peer: IpAddr,
    user: &str,
) -> Result<(), LockedOut> {
    let State { failed: all, accepted, is_for_programs } = state;
    while all.front().is_some_and(|it| now - it.0 >= WINDOW) {
        all.pop_front();
    }
    if all.is_empty() {
        return Ok(());
    }
    // Behind a proxy or a tunnel all users have one address, and other names must not lock them out.
    let is_known = accepted.get(&(peer, user.to_owned())).is_some_and(|at| now - *at < KNOWN);
    let is_spared = is_known && *is_for_programs;
    let of_peer = all.iter().filter(|it| it.1 == peer);
    // One address must not be able to lock a user out from all others.
    if of_peer.clone().filter(|it| it.2 == user).count() >= OF_USER_AT_ADDRESS_MAX
        || !is_spared && all.iter().filter(|it| it.2 == user).count() >= OF_USER_MAX
        || !is_known && (of_peer.count() >= OF_ADDRESS_MAX || all.len() >= ALL_MAX)
    {
        return Err(LockedOut);
    }
    Ok(())
}

const WINDOW: Duration = Duration::from_secs(60);
const OF_USER_AT_ADDRESS_MAX: usize = 10;
const OF_ADDRESS_MAX: usize = 30;
const OF_USER_MAX: usize = 60;
const ALL_MAX: usize = 1_000;
/// Longer than a weekend.
const KNOWN: Duration = Duration::from_hours(7 * 24);
const ACCEPTED_MAX: usize = 256;
const ACCEPTED_PROGRAMS_MAX: usize = 4_096;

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
    fn other_machines_do_not_lock_out_a_program_that_has_logged_in() {
        let machine = |last: u8| IpAddr::from([10, 0, 0, last]);
        for (attempts, passes) in [(Attempts::default(), false), (Attempts::for_programs(), true)] {
            attempts.succeed(machine(0), "a");
            let failed = (1..100).filter(|it| attempts.begin(machine(*it), "a").is_ok());
            assert_eq!(failed.count(), OF_USER_MAX);
            assert_eq!(attempts.check(machine(0), "a").is_ok(), passes);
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
