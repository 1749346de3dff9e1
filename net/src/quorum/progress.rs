//! Tells who waits that the metadata log has moved on: there is more of it, more of it is committed, or
//! another node leads.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::{Poll, Waker};

/// Counts the log's moves.
#[derive(Default)]
pub(crate) struct Progress {
    turn: Cell<u64>,
    waiting: RefCell<Vec<Waker>>,
}

impl Progress {
    /// Number of moves until now.
    pub(crate) fn turn(&self) -> u64 {
        self.turn.get()
    }

    /// The log has moved on.
    pub(crate) fn note(&self) {
        self.turn.set(self.turn.get() + 1);
        self.waiting.take().into_iter().for_each(Waker::wake);
    }

    /// Resolves when the log has moved on since `turn`.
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
