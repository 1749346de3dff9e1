//! Measures how long requests wait for one core's part of a budget.

use std::cell::Cell;
use std::time::Duration;

use engine::rt::Instant;

use crate::core::budgets::Usage;

#[derive(Default)]
pub(super) struct Waits {
    /// The reservations that wait for their grant.
    count: Cell<usize>,
    /// When `count` was last set.
    since: Cell<Option<Instant>>,
    /// The sum of all waits so far.
    waited: Cell<Duration>,
    /// For how long since the last tick any reservation has waited.
    queued_for: Cell<Duration>,
    /// Whether a request was turned away since the last tick.
    has_rejected: Cell<bool>,
    full_for: Cell<Duration>,
}

impl Waits {
    #[inline]
    pub(super) fn count(&self) -> usize {
        self.count.get()
    }

    pub(super) fn set_count(&self, now: Instant, count: usize) {
        let (before, since) = (self.count.replace(count), self.since.replace(Some(now)));
        if let Some(passed) = since.filter(|_| before > 0).map(|since| now.since(since)) {
            let waiters = u32::try_from(before).unwrap_or(u32::MAX);
            self.waited.update(|sum| sum.saturating_add(passed.saturating_mul(waiters)));
            self.queued_for.update(|sum| sum + passed);
        }
    }

    pub(super) fn note_rejection(&self) {
        self.has_rejected.set(true);
    }

    pub(super) fn has_rejected(&self) -> bool {
        self.has_rejected.get()
    }

    /// Ends an interval. The budget counts as full in it if requests have waited for half of it.
    pub(super) fn tick(&self, now: Instant, interval: Duration) -> Usage {
        self.set_count(now, self.count());
        let was_full = self.has_rejected.take() | (self.queued_for.take() >= interval / 2);
        self.full_for.update(|time| if was_full { time + interval } else { Duration::ZERO });
        let (waited, full_for) = (self.waited.get(), self.full_for.get());
        Usage { waiting: self.count() as u64, waited, full_for, ..Usage::default() }
    }
}
