//! Exponential backoff between retries.

use std::time::Duration;

/// The pause before a retry. It doubles up to a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    pause: Duration,
}

impl Backoff {
    /// The pause starts at `first`, even if that exceeds `max`.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, pause: first }
    }

    /// The current pause.
    #[must_use]
    pub fn pause(self) -> Duration {
        self.pause
    }

    /// Doubles the pause, up to the limit.
    pub fn grow(&mut self) {
        self.pause = (self.pause * 2).min(self.max);
    }

    /// Adds a quarter to the pause, and at least the first pause, up to the limit.
    pub fn grow_slowly(&mut self) {
        self.pause = (self.pause + (self.pause / 4).max(self.first)).min(self.max);
    }

    /// Goes to the limit at once.
    pub fn saturate(&mut self) {
        self.pause = self.max;
    }

    /// Goes back to the first pause.
    pub fn reset(&mut self) {
        self.pause = self.first;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_up_to_its_limit_until_it_is_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        for seconds in [1, 2, 4, 5, 5] {
            assert_eq!(backoff.pause().as_secs(), seconds);
            backoff.grow();
        }
        backoff.reset();
        assert_eq!(backoff.pause().as_secs(), 1);
        backoff.saturate();
        assert_eq!(backoff.pause().as_secs(), 5);
    }
}
