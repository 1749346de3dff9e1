//! Cheap deadlines for timeouts that hardly ever expire.
//!
//! Every acks=all request waits with one. A runtime timer for each would be set and cancelled tens
//! of thousands of times a second. Instead a request puts its waker in a list, and one task checks
//! the list every [`TICK`] while it is not empty. So a deadline fires up to a tick late, and never
//! early.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use engine::rt::{Instant, Rt};
use futures_util::future::{Either, select};
use slab::Slab;

/// The deadlines of one core.
#[derive(Debug, Default)]
pub struct Deadlines {
    waiting: RefCell<Slab<Waiting>>,
    /// The waker of the checking task, while it is parked on an empty list.
    parked: RefCell<Option<Waker>>,
}

#[derive(Debug)]
struct Waiting {
    at: Instant,
    waker: Option<Waker>,
}

/// A future that resolves at its deadline, at most one tick late.
#[derive(Debug)]
pub struct Deadline {
    of: Rc<Deadlines>,
    at: Instant,
    /// The index in the list; `None` before the first poll and after expiry.
    place: Option<usize>,
    over: bool,
}

impl Deadlines {
    /// A deadline; it costs nothing before it is first polled.
    pub fn at(self: &Rc<Self>, at: Instant) -> Deadline {
        Deadline { of: Rc::clone(self), at, place: None, over: false }
    }

    /// The number of pending deadlines.
    pub fn waiting(&self) -> usize {
        self.waiting.borrow().len()
    }

    /// Wakes the tasks whose deadline has expired, forever.
    pub async fn watch(self: Rc<Self>, rt: Rt) {
        loop {
            poll_fn(|cx| match self.waiting.borrow().is_empty() {
                true => {
                    self.parked.replace(Some(cx.waker().clone()));
                    Poll::Pending
                }
                false => Poll::Ready(()),
            })
            .await;
            rt.sleep(TICK).await;
            let now = rt.now();
            // Waking a task does not run it, so the list does not change during the loop.
            for (_, waiting) in self.waiting.borrow_mut().iter_mut() {
                if waiting.at <= now
                    && let Some(waker) = waiting.waker.take()
                {
                    waker.wake();
                }
            }
        }
    }
}

impl Future for Deadline {
    type Output = ();

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        if this.over {
            return Poll::Ready(());
        }
        let of = &*this.of;
        let mut list = of.waiting.borrow_mut();
        match this.place {
            None => {
                let waiting = Waiting { at: this.at, waker: Some(cx.waker().clone()) };
                this.place = Some(list.insert(waiting));
                drop(list);
                if let Some(watcher) = of.parked.take() {
                    watcher.wake();
                }
                Poll::Pending
            }
            Some(place) => match &mut list[place].waker {
                Some(waker) => {
                    waker.clone_from(cx.waker());
                    Poll::Pending
                }
                // The checking task took the waker, so the deadline has expired.
                None => {
                    list.remove(place);
                    this.place = None;
                    this.over = true;
                    Poll::Ready(())
                }
            },
        }
    }
}

impl Drop for Deadline {
    #[inline]
    fn drop(&mut self) {
        if let Some(place) = self.place {
            self.of.waiting.borrow_mut().remove(place);
        }
    }
}

/// The output of `task`; `None` if it times out. It sets a timer of the runtime, unlike a [`Deadline`].
pub(crate) async fn within<T>(
    rt: &Rt,
    timeout: Duration,
    task: impl Future<Output = T>,
) -> Option<T> {
    match select(pin!(task), pin!(rt.sleep(timeout))).await {
        Either::Left((outcome, _)) => Some(outcome),
        Either::Right(_) => None,
    }
}

/// A setting in milliseconds as a duration.
pub fn millis(setting: i64) -> Duration {
    Duration::from_millis(u64::try_from(setting).unwrap_or(0))
}

/// How late a deadline may be noticed.
const TICK: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use engine::rt::sim;

    use super::*;

    #[test]
    fn deadlines_are_kept_to_a_tick_and_never_early() {
        sim::run(1, |rt| async move {
            let deadlines = Rc::new(Deadlines::default());
            rt.spawn("deadlines", Rc::clone(&deadlines).watch(rt.clone())).detach();
            for ms in [0, 1, 19, 20, 21, 1000] {
                let at = rt.now() + Duration::from_millis(ms);
                deadlines.at(at).await;
                assert!(rt.now() >= at && rt.now().since(at) <= 2 * TICK, "{ms} ms");
            }
            let early = deadlines.at(rt.now() + Duration::from_secs(60));
            let late = deadlines.at(rt.now() + Duration::from_secs(1));
            let started = rt.now();
            futures_util::future::select(early, late).await;
            assert!(rt.now().since(started) < Duration::from_secs(2));
            assert!(deadlines.waiting.borrow().is_empty());
        });
    }
}
