//! Wakes waiting tasks when the metadata log changes: it has grown, more of it is committed, the leader
//! or its high watermark has changed, or a fetch has failed.

use std::cell::Cell;

use engine::waiters::Waiters;

/// A change counter that tasks can wait on.
#[derive(Default)]
pub(crate) struct Progress {
    turn: Cell<u64>,
    waiting: Waiters,
}

impl Progress {
    /// The number of changes so far.
    pub(crate) fn turn(&self) -> u64 {
        self.turn.get()
    }

    /// Counts a change, and wakes the waiting tasks.
    pub(crate) fn note(&self) {
        self.turn.set(self.turn.get() + 1);
        self.waiting.wake_all();
    }

    /// Resolves once the counter differs from the given value.
    pub(crate) async fn since(&self, turn: u64) {
        self.until(|| self.turn.get() != turn).await;
    }

    /// Waits for a condition that only a counted change can make true.
    pub(crate) fn until(&self, holds: impl Fn() -> bool) -> impl Future<Output = ()> {
        self.waiting.until_true(holds)
    }
}
