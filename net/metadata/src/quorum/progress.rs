//! Wakes waiting tasks when the metadata log changes: it has grown, more of it is committed, or the
//! leader has changed.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::{Poll, Waker};

/// A change counter that tasks can wait on.
#[derive(Default)]
pub(crate) struct Progress {
    turn: Cell<u64>,
    waiting: RefCell<Vec<Waker>>,
}

impl Progress {
    /// The number of changes so far.
    pub(crate) fn turn(&self) -> u64 {
        self.turn.get()
    }

    /// Counts a change, and wakes the waiting tasks.
    pub(crate) fn note(&self) {
        self.turn.set(self.turn.get() + 1);
        self.waiting.take().into_iter().for_each(Waker::wake);
    }

    /// Resolves once the counter differs from the given value.
    pub(crate) async fn since(&self, turn: u64) {
        poll_fn(|cx| {
            if self.turn.get() != turn {
                return Poll::Ready(());
            }
            let mut waiting = self.waiting.borrow_mut();
            if !waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
                waiting.push(cx.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }
}
