//! Ends a session with its credential. Pages may come from a cache or do without a part, so no page is sure to
//! notice that the cluster rejects the login.

use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hyper::StatusCode;

use crate::cache::{lock, spawn};
use crate::failure::{status_of, unauthorized};

/// When a login was last tried at the cluster, and whether it was rejected.
pub(crate) struct Recheck(Mutex<(Instant, bool)>);

impl Recheck {
    /// For a login that the cluster has just accepted.
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new((Instant::now(), false))))
    }

    /// Runs `log_in` if that is due, and fails once it was rejected. A cluster that is down or hangs ends no
    /// session, because the console is needed most then.
    pub(crate) fn confirm(
        self: &Arc<Self>,
        log_in: Box<dyn FnOnce() -> Result<()> + Send>,
    ) -> Result<()> {
        let mut state = lock(&self.0);
        let is_due = state.0.elapsed() >= BETWEEN_CHECKS;
        if is_due {
            state.0 = Instant::now();
        }
        drop(state);
        if is_due {
            let (this, (running, done)) = (Arc::clone(self), mpsc::channel::<()>());
            spawn(Box::new(move || {
                let is_rejected =
                    log_in().is_err_and(|error| status_of(&error) == StatusCode::UNAUTHORIZED);
                lock(&this.0).1 |= is_rejected;
                drop(running);
            }))?;
            // A later rejection ends the session with the next request.
            let _ = done.recv_timeout(WAIT_MAX);
        }
        ensure!(!lock(&self.0).1, unauthorized("The cluster no longer accepts this login"));
        Ok(())
    }
}

/// As often as a live page refreshes.
const BETWEEN_CHECKS: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::unavailable;
    use crate::oidc::mock::eventually;

    #[test]
    fn only_a_rejection_ends_a_session() {
        let check = Recheck::new();
        let after = |error: anyhow::Error| {
            lock(&check.0).0 = Instant::now().checked_sub(BETWEEN_CHECKS).expect("an old clock");
            check.confirm(Box::new(|| Err(error)))
        };
        assert!(after(unavailable("down")).is_ok());
        drop(after(unauthorized("removed")));
        eventually("the session ends", &|| {
            let confirmed = check.confirm(Box::new(|| Ok(())));
            confirmed.is_err_and(|error| status_of(&error) == StatusCode::UNAUTHORIZED)
        });
    }
}
