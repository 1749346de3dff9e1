//! One core's timers.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

/// The timers that tasks wait for, by deadline and a number that makes the key unique.
#[derive(Default)]
pub(super) struct Timers {
    waiting: RefCell<BTreeMap<(Instant, u64), Waker>>,
    created: Cell<u64>,
}

/// Resolves at the executor's first poll after its deadline. Dropping it cancels it.
pub(in crate::rt) struct Timer {
    timers: Rc<Timers>,
    key: (Instant, u64),
    state: State,
}

#[derive(PartialEq, Eq)]
enum State {
    New,
    Waiting,
    Expired,
}

impl Timers {
    pub(super) fn next(&self) -> Option<Instant> {
        self.waiting.borrow().first_key_value().map(|((deadline, _), _)| *deadline)
    }

    /// Removes the timers that are due, and adds their tasks to `wakers` in order.
    pub(super) fn expire(&self, now: Instant, wakers: &mut Vec<Waker>) {
        let mut waiting = self.waiting.borrow_mut();
        while let Some(first) = waiting.first_entry().filter(|first| first.key().0 <= now) {
            wakers.push(first.remove());
        }
    }
}

impl Timer {
    pub(super) fn after(timers: &Rc<Timers>, duration: Duration) -> Self {
        let number = timers.created.replace(timers.created.get() + 1);
        let state = if duration.is_zero() { State::Expired } else { State::New };
        Self { timers: Rc::clone(timers), key: (Instant::now() + duration, number), state }
    }
}

impl Future for Timer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { timers, key, state } = self.get_mut();
        let mut waiting = timers.waiting.borrow_mut();
        if *state == State::New {
            waiting.insert(*key, cx.waker().clone());
            *state = State::Waiting;
        } else if let Some(waker) = waiting.get_mut(key) {
            waker.clone_from(cx.waker());
        } else {
            *state = State::Expired;
            return Poll::Ready(());
        }
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        if self.state == State::Waiting {
            self.timers.waiting.borrow_mut().remove(&self.key);
        }
    }
}
