//! Repeats requests for a limited time, because brokers do not notify clients of a change.

use std::thread;
use std::time::{Duration, Instant};

/// When to try again, and until when.
#[derive(Debug, Clone, Copy)]
pub struct Retries {
    deadline: Instant,
    pub(crate) interval: Duration,
}

impl Retries {
    pub fn within(limit: Duration, interval: Duration) -> Self {
        Self { deadline: Instant::now() + limit, interval }
    }

    /// Pauses before the next attempt. Returns false instead if the time is over.
    pub fn pause(self) -> bool {
        let has_time = Instant::now() < self.deadline;
        if has_time {
            thread::sleep(self.interval);
        }
        has_time
    }
}
