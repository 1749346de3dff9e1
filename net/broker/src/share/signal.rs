//! Waiting for a condition that another task of this core makes true.

use std::cell::RefCell;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

/// The tasks that wait for one kind of change.
#[derive(Default)]
pub(super) struct Signal(RefCell<Vec<Waker>>);

impl Signal {
    /// Makes the next [`Self::notify`] wake the current task.
    pub(super) fn register(&self, task: &Context<'_>) {
        let mut wakers = self.0.borrow_mut();
        if !wakers.iter().any(|known| known.will_wake(task.waker())) {
            wakers.push(task.waker().clone());
        }
    }

    pub(super) fn notify(&self) {
        // Waking a task does not run it, so the list does not change meanwhile.
        self.0.borrow_mut().drain(..).for_each(Waker::wake);
    }

    /// Waits until `check` returns a value.
    pub(super) async fn until<T>(&self, check: impl Fn() -> Option<T>) -> T {
        poll_fn(|task| match check() {
            Some(value) => Poll::Ready(value),
            None => {
                self.register(task);
                Poll::Pending
            }
        })
        .await
    }
}
