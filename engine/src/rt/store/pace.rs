//! Lets a store thread take turns with the cores on a drive. A directory may share its disk with the logs.

use std::sync::Arc;
use std::time::Duration;

use crate::rt::{Instant, Rt};

/// When a write may go on after each of its pieces. Cheap to clone.
#[derive(Clone)]
pub struct Pace {
    /// One moment by the cores' clock and by the system's, since a store thread has no [`Rt`].
    made: (Instant, std::time::Instant),
    book_turn: Arc<dyn Fn(Instant, Duration) -> Instant + Send + Sync>,
}

impl Pace {
    /// `book_turn` gets the time and how long the last piece took, and returns when the next may begin.
    #[must_use]
    pub fn new(
        rt: &Rt,
        book_turn: impl Fn(Instant, Duration) -> Instant + Send + Sync + 'static,
    ) -> Self {
        Self { made: (rt.now(), std::time::Instant::now()), book_turn: Arc::new(book_turn) }
    }

    /// How long to pause after a piece that `took` this long.
    #[must_use]
    pub fn pause_after(&self, took: Duration) -> Duration {
        let now = self.made.0 + self.made.1.elapsed();
        (self.book_turn)(now, took).since(now)
    }
}
