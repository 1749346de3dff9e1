//! Limits the requests that read records at once.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;

use crate::cache::lock;
use crate::failure::unavailable;

/// The number of requests that read records now. Each may hold tens of megabytes.
#[derive(Default)]
pub(super) struct Readers {
    count: Mutex<usize>,
    left: Condvar,
}

/// The right to read records, until it is dropped.
pub(super) struct Turn(Arc<Readers>);

impl Turn {
    pub(super) fn take(readers: Arc<Readers>) -> Result<Self> {
        let is_full = |count: &mut usize| *count >= READERS_MAX;
        let waited = readers.left.wait_timeout_while(lock(&readers.count), TURN_WAIT, is_full);
        let mut count = waited.unwrap_or_else(PoisonError::into_inner).0;
        if *count >= READERS_MAX {
            return Err(unavailable(format!(
                "The console reads records for {READERS_MAX} requests already, which is its \
                 limit. Try again in a moment"
            )));
        }
        *count += 1;
        drop(count);
        Ok(Self(readers))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *lock(&self.0.count) -= 1;
        self.0.left.notify_one();
    }
}

const READERS_MAX: usize = 4;
const TURN_WAIT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use hyper::StatusCode;

    use super::*;
    use crate::failure::status_of;

    #[test]
    fn a_reader_beyond_the_limit_is_rejected_until_another_ends() {
        let readers = Arc::<Readers>::default();
        let take = || Turn::take(Arc::clone(&readers));
        let mut turns: Vec<_> = (0..READERS_MAX).map(|_| take().expect("a turn")).collect();
        assert_eq!(take().err().as_ref().map(status_of), Some(StatusCode::SERVICE_UNAVAILABLE));
        turns.pop();
        assert!(take().is_ok());
    }
}
