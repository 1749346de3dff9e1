//! Finishes the records that wait for their dead letters.

use coordinator::share_partition::DeadLetter;

use super::owner::Owner;

/// Runs in the share partition's task, which drops it when the share partition is closed.
pub(super) async fn run(owner: &Owner) {
    // Another leader has left them, and this one has no dead-letter topic for the group.
    while let Some(letters) = owner.dead_letters().await {
        for letter in letters {
            owner.archive_dead_letters(letter.first, letter.last);
        }
    }
}

impl Owner {
    /// Waits for ranges that are stored in state 3. `None` once the share partition is closed.
    async fn dead_letters(&self) -> Option<Vec<DeadLetter>> {
        loop {
            let due = || match self.with(|state| state.tally().archiving > 0) {
                Some(true) => self.with(|state| state.dead_letters().collect::<Vec<_>>()),
                _ => self.is_closed().then(Vec::new),
            };
            let letters = self.task.until(|| due().filter(|it| !it.is_empty() || self.is_closed()));
            let letters = letters.await;
            // They may be in the write that is under way.
            let outcome = self.committed(self.commit()).await;
            if self.is_closed() {
                return None;
            }
            if outcome.is_ok() {
                return Some(letters);
            }
        }
    }

    /// Moves the offsets `first..=last` from state 3 to state 4.
    fn archive_dead_letters(&self, first: i64, last: i64) {
        self.with(|state| state.archive_dead_letters(first, last));
        self.task.notify();
    }
}
