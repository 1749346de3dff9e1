//! Rate limits for log lines that any client can cause, so that clients cannot fill the disk with
//! them.

use std::cell::Cell;
use std::time::Duration;

use engine::rt::Instant;

/// The rate limit of one kind of log line on one core.
#[derive(Debug, Default)]
pub struct LogLimit {
    window_start: Cell<Instant>,
    logged: Cell<u32>,
    suppressed: Cell<u64>,
}

/// The kinds of line that are limited.
#[derive(Debug, Default)]
pub struct LogLimits {
    /// Connections that were closed because the peer misbehaved.
    pub rejections: LogLimit,
    /// Connections that were not accepted.
    pub limits: LogLimit,
    /// Failures of the accept loop.
    pub accepts: LogLimit,
    /// Responses that cannot be encoded in the requested version.
    pub responses: LogLimit,
    /// Requests that the authorizer denied.
    pub denials: LogLimit,
    /// Requests that change the cluster.
    pub changes: LogLimit,
    /// Clients that exceed a quota.
    pub throttles: LogLimit,
    /// Records that were rejected for their timestamps.
    pub timestamps: LogLimit,
    /// Failures to serve a partition.
    pub storage: LogLimit,
    /// Failures between leaders and followers.
    pub replicas: LogLimit,
    /// Failures to create or delete the state of share partitions.
    pub share_states: LogLimit,
}

impl LogLimit {
    /// Whether to log the line now. If so, returns how many lines were suppressed since the last
    /// one. That is `None` instead of 0, so that the line has no such field.
    pub fn pass(&self, now: Instant) -> Option<Option<u64>> {
        if now.since(self.window_start.get()) >= WINDOW || self.window_start.get() == Instant::ZERO
        {
            self.window_start.set(now);
            self.logged.set(0);
        }
        if self.logged.get() == LINES_PER_WINDOW {
            self.suppressed.set(self.suppressed.get() + 1);
            return None;
        }
        self.logged.set(self.logged.get() + 1);
        Some(Some(self.suppressed.take()).filter(|lines| *lines > 0))
    }
}

const WINDOW: Duration = Duration::from_secs(10);
/// Lines allowed per window: enough to identify the client, and few enough to read.
const LINES_PER_WINDOW: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_becomes_a_few_lines_and_a_count() {
        let limit = LogLimit::default();
        let at = |s: u64| Instant::from_nanos(1 + s * 1_000_000_000);
        let logged = (0..1000).filter(|_| limit.pass(at(0)).is_some()).count();
        assert_eq!(logged, 10);
        assert_eq!(limit.pass(at(9)), None);
        assert_eq!(limit.pass(at(10)), Some(Some(991)));
        assert_eq!(limit.pass(at(10)), Some(None));
    }
}
