//! The journal's writes in flight. They are few, so each is polled whenever the flush task is. Unlike
//! `FuturesOrdered`, that takes no allocation, waker and extra wake-up for each write.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

/// Futures that run concurrently, and return their results in order.
pub(super) struct Writes<F: Future> {
    running: VecDeque<Running<F>>,
    /// The allocation of the last finished write.
    spare: Option<Pin<Box<Option<F>>>>,
}

/// Has either a future or its result. `MaybeDone` would move the future's memory to return the result.
struct Running<F: Future> {
    place: Pin<Box<Option<F>>>,
    result: Option<F::Output>,
}

impl<F: Future> Writes<F> {
    pub(super) fn new() -> Self {
        Self { running: VecDeque::new(), spare: None }
    }

    /// Calls `start` only when its place is ready, which saves a move of the future.
    pub(super) fn push_back(&mut self, start: impl FnOnce() -> F) {
        let mut place = self.spare.take().unwrap_or_else(|| Box::pin(None));
        assert!(place.is_none(), "a spare allocation is empty");
        place.set(Some(start()));
        self.running.push_back(Running { place, result: None });
    }

    /// Polls all writes. Returns the result of the oldest, if that has finished.
    pub(super) fn poll_oldest(&mut self, cx: &mut Context<'_>) -> Option<F::Output> {
        for write in &mut self.running {
            let polled = write.place.as_mut().as_pin_mut().map(|future| future.poll(cx));
            if let Some(Poll::Ready(result)) = polled {
                write.place.set(None);
                write.result = Some(result);
            }
        }
        let result = self.running.front_mut()?.result.take()?;
        self.spare = self.running.pop_front().map(|write| write.place);
        Some(result)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::poll_fn;
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_write_lands_only_after_all_earlier_ones() {
        let finishing = &Cell::new(1);
        let write = |number: i32| {
            poll_fn(
                move |_| {
                    if finishing.get() == number { Poll::Ready(number) } else { Poll::Pending }
                },
            )
        };
        let cx = &mut Context::from_waker(Waker::noop());
        let mut writes = Writes::new();
        writes.push_back(|| write(0));
        writes.push_back(|| write(1));
        assert_eq!(writes.poll_oldest(cx), None);
        finishing.set(0);
        for expected in [Some(0), Some(1), None] {
            assert_eq!(writes.poll_oldest(cx), expected);
        }
        assert!(writes.is_empty() && writes.spare.is_some());
        writes.push_back(|| write(0));
        assert!(writes.spare.is_none());
        assert_eq!(writes.poll_oldest(cx), Some(0));
    }
}
