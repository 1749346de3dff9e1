//! Limits failed logins, so that the console cannot be used to guess passwords.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use hyper::StatusCode;

use crate::cache::lock;
use crate::failure::Failure;

/// The attempts of the last minute that have failed or not ended, the oldest first.
#[derive(Default)]
pub(crate) struct Attempts(Mutex<All>);

type All = VecDeque<(Instant, IpAddr, String)>;

impl Attempts {
    /// Counts an attempt before it is made, so that parallel ones count too.
    pub(crate) fn begin(&self, peer: IpAddr, user: &str) -> Result<(), Failure> {
        self.begin_at(Instant::now(), peer, user)
    }

    fn begin_at(&self, now: Instant, peer: IpAddr, user: &str) -> Result<(), Failure> {
        let mut all = lock(&self.0);
        within_limits(&mut all, now, peer, user)?;
        all.push_back((now, peer, user.to_owned()));
        Ok(())
    }

    /// Fails if an attempt would be rejected.
    pub(crate) fn check(&self, peer: IpAddr, user: &str) -> Result<(), Failure> {
        within_limits(&mut lock(&self.0), Instant::now(), peer, user)
    }

    /// Takes back an attempt whose password was not wrong.
    pub(crate) fn excuse(&self, peer: IpAddr, user: &str) {
        let mut all = lock(&self.0);
        if let Some(at) = all.iter().rposition(|it| it.1 == peer && it.2 == user) {
            all.remove(at);
        }
    }
}

fn within_limits(all: &mut All, now: Instant, peer: IpAddr, user: &str) -> Result<(), Failure> {
    all.retain(|it| now - it.0 < WINDOW);
    let of_peer = all.iter().filter(|it| it.1 == peer);
    // One address must not be able to lock a user out from all others.
    if of_peer.clone().filter(|it| it.2 == user).count() >= OF_USER_AT_ADDRESS_MAX
        || of_peer.count() >= OF_ADDRESS_MAX
        || all.iter().filter(|it| it.2 == user).count() >= OF_USER_MAX
        || all.len() >= ALL_MAX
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
}
