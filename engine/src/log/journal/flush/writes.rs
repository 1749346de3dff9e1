//! The journal's writes in flight. They are few, so each is polled whenever the flush task is. Unlike
//! `FuturesOrdered`, that takes no allocation, waker and extra wake-up for each write.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::Context;

use futures_util::future::MaybeDone;

/// Futures that run concurrently, and return their results in order.
pub(super) struct Writes<F: Future> {
    running: VecDeque<Pin<Box<MaybeDone<F>>>>,
    /// The allocation of the last finished write.
    spare: Option<Pin<Box<MaybeDone<F>>>>,
}

impl<F: Future> Writes<F> {
    pub(super) fn new() -> Self {
        Self { running: VecDeque::new(), spare: None }
    }

    pub(super) fn push_back(&mut self, write: F) {
        let mut place = self.spare.take().unwrap_or_else(|| Box::pin(MaybeDone::Gone));
        place.set(MaybeDone::Future(write));
        self.running.push_back(place);
    }

    /// Polls all writes. Returns the result of the oldest, if that has finished.
    pub(super) fn poll_oldest(&mut self, cx: &mut Context<'_>) -> Option<F::Output> {
        for write in &mut self.running {
            let _ = write.as_mut().poll(cx);
        }
        let result = self.running.front_mut()?.as_mut().take_output()?;
        self.spare = self.running.pop_front();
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
    use std::task::{Poll, Waker};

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
        writes.push_back(write(0));
        writes.push_back(write(1));
        assert_eq!(writes.poll_oldest(cx), None);
        finishing.set(0);
        for expected in [Some(0), Some(1), None] {
            assert_eq!(writes.poll_oldest(cx), expected);
        }
        assert!(writes.is_empty() && writes.spare.is_some());
        writes.push_back(write(0));
        assert!(writes.spare.is_none());
        assert_eq!(writes.poll_oldest(cx), Some(0));
    }
}
