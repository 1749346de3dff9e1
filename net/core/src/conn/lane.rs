//! The requests of one connection that are being served, in the order in which they arrived.
//!
//! Responses are sent in this order. Pipelined requests (Produce, OffsetCommit) run concurrently,
//! together with at most one serial request (Fetch). Any other request starts once all earlier ones
//! have their responses, and runs alone.
//!
//! Requests are first polled in arrival order, so two appends to one partition on one connection
//! keep their order. For the same reason, none gets its first poll while an earlier one waits for memory.
//! A request's future is never dropped halfway: if the connection closes, another
//! task runs the lane to its end ([`Lane::drain`]).
//!
//! A pipelined request that starts behind another is polled only when its own waker was used. Otherwise each
//! response of a deep pipeline would cost a poll of all its other requests.

use std::any::Any;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use crate::conn::budget::Holdings;
use crate::conn::reply::Reply;
use crate::conn::request_waker::RequestWaker;

/// Whether requests of one connection may run concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Runs concurrently with other pipelined requests. Responses are sent in request order.
    Pipelined,
    /// Runs concurrently with pipelined requests, but only one serial request at a time. So a
    /// client that stops reading pins cache memory for just one response, and the requests of a
    /// fetch session stay in order.
    Serial,
    /// The request runs alone: it starts when all earlier requests have their responses, and later ones wait for it.
    Ordered,
}

/// The in-flight requests of one connection, in arrival order. `F` is the future that serves a request.
pub(crate) struct Lane<F> {
    slots: VecDeque<(Order, Slot<F>)>,
    /// The last request in the lane must get its response before another starts.
    barrier: bool,
    /// The number of requests at the end that [`Lane::poll_again`] must not skip.
    unpolled: usize,
    /// The number of requests at the end that have never been polled.
    unstarted: usize,
    holdings: Rc<Holdings>,
    /// Allocations to reuse for the futures of later requests.
    spare: Vec<Pin<Box<Option<F>>>>,
    spare_wakers: Vec<RequestWaker>,
    limit: usize,
}

enum Slot<F> {
    /// A request without a waker of its own uses the task's.
    Running(Pin<Box<Option<F>>>, Option<RequestWaker>),
    Done(Reply),
}

impl<F: Future<Output = Reply>> Lane<F> {
    /// A lane for at most `limit` requests at a time.
    pub(crate) fn new(limit: usize, holdings: &Rc<Holdings>) -> Self {
        Self {
            slots: VecDeque::new(),
            barrier: false,
            unpolled: 0,
            unstarted: 0,
            holdings: Rc::clone(holdings),
            spare: Vec::new(),
            spare_wakers: Vec::new(),
            limit,
        }
    }

    /// Nothing is being served and nothing waits to be sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// The number of in-flight requests.
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Whether a request of this order may start now.
    pub(crate) fn admits(&self, order: Order) -> bool {
        match order {
            Order::Pipelined => !self.barrier && self.slots.len() < self.limit,
            Order::Serial => {
                self.admits(Order::Pipelined)
                    && self.slots.iter().all(|(known, _)| *known != Order::Serial)
            }
            Order::Ordered => self.slots.is_empty(),
        }
    }

    /// Adds a request; it starts with the next [`Lane::poll`]. Its future is large, so it is made
    /// only once its memory is there.
    #[inline]
    pub(crate) fn push(&mut self, order: Order, request: impl FnOnce() -> F) {
        assert!(self.admits(order), "the caller checked that the lane admits it");
        self.barrier = order == Order::Ordered;
        let mut future = self.spare.pop().unwrap_or_else(|| Box::pin(None));
        assert!(future.is_none(), "a spare allocation is empty");
        future.set(Some(request()));
        self.unpolled += 1;
        self.unstarted += 1;
        self.slots.push_back((order, Slot::Running(future, None)));
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
    }

    /// Polls the requests that may be able to continue, in order. Ready when the response to the oldest request
    /// can be sent. All calls must come from the same task.
    pub(crate) fn poll(&mut self, cx: &Context<'_>) -> Poll<()> {
        self.unpolled = self.slots.len();
        self.poll_again(cx)
    }

    /// Like [`Lane::poll`], later in the same poll of the task. It skips the pipelined requests that were
    /// polled already, because they wake the task when they can continue.
    pub(crate) fn poll_again(&mut self, cx: &Context<'_>) -> Poll<()> {
        let polled = self.slots.len() - std::mem::take(&mut self.unpolled);
        let started = self.slots.len() - self.unstarted;
        for (index, (order, slot)) in self.slots.iter_mut().enumerate() {
            let is_new = index >= started;
            if is_new {
                if self.holdings.is_queued() {
                    self.unpolled = self.unstarted;
                    break;
                }
                self.unstarted -= 1;
            }
            let Slot::Running(future, own) = slot else { continue };
            if *order == Order::Pipelined {
                if index < polled || own.as_ref().is_some_and(|own| !own.take_woken()) {
                    continue;
                }
                if is_new && index > 0 {
                    let spare = self.spare_wakers.pop();
                    *own = Some(spare.unwrap_or_else(|| RequestWaker::new(cx.waker())));
                }
            }
            let waker = own.as_ref().map_or(cx.waker(), RequestWaker::waker);
            let Poll::Ready(reply) = step(future, &mut Context::from_waker(waker)) else {
                continue;
            };
            let Slot::Running(mut empty, own) = std::mem::replace(slot, Slot::Done(reply)) else {
                unreachable!("it was running just now")
            };
            empty.set(None);
            self.spare.push(empty);
            if let Some(own) = own {
                self.spare_wakers.push(own);
            }
        }
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
        if self.head().is_some() { Poll::Ready(()) } else { Poll::Pending }
    }

    fn check_invariants(&self) {
        let (len, mut serial, mut ordered) = (self.slots.len(), 0, 0);
        for (order, _) in &self.slots {
            serial += usize::from(*order == Order::Serial);
            ordered += usize::from(*order == Order::Ordered);
        }
        assert!(len <= self.limit, "a connection has a limited number of requests in flight");
        assert!(serial <= 1, "at most one serial request runs");
        assert!(
            self.barrier == (ordered > 0) && (ordered == 0 || len == 1),
            "an ordered request runs alone"
        );
        assert!(
            (self.unstarted..=len).contains(&self.unpolled),
            "no poll skips a request that has not started"
        );
    }

    /// The response to the oldest request, if it is ready, without removing it.
    pub(crate) fn head(&self) -> Option<&Reply> {
        match self.slots.front() {
            Some((_, Slot::Done(reply))) => Some(reply),
            _ => None,
        }
    }

    /// Removes and returns the response to the oldest request, if it is ready.
    pub(crate) fn pop(&mut self) -> Option<Reply> {
        self.head()?;
        let Some((_, Slot::Done(reply))) = self.slots.pop_front() else {
            unreachable!("checked just above")
        };
        if self.slots.is_empty() {
            self.barrier = false;
        }
        Some(reply)
    }

    /// Frees the spare allocations of an idle connection.
    pub(crate) fn rest(&mut self) {
        self.spare.truncate(SPARE_AT_REST);
        self.spare.shrink_to_fit();
        self.spare_wakers = Vec::new();
    }

    /// Runs the remaining requests to completion in another task, and discards their responses.
    pub(crate) async fn drain(mut self) {
        // The requests' own wakers would wake the connection's task, which ends.
        self.spare_wakers.clear();
        for (_, slot) in &mut self.slots {
            if let Slot::Running(_, own) = slot {
                *own = None;
            }
        }
        while !self.is_empty() {
            poll_fn(|cx| self.poll(cx)).await;
            while self.pop().is_some() {}
        }
    }
}

/// Polls one request once. A panic closes the connection, but does not abort its other requests.
fn step<F: Future<Output = Reply>>(
    future: &mut Pin<Box<Option<F>>>,
    cx: &mut Context<'_>,
) -> Poll<Reply> {
    let running = future.as_mut().as_pin_mut().expect("a running slot holds its future");
    catch_unwind(AssertUnwindSafe(|| running.poll(cx)))
        .unwrap_or_else(|payload| Poll::Ready(Reply::Panicked(message(payload.as_ref()))))
}

fn message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&'static str>().copied();
    text.or_else(|| payload.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("a panic without a message")
        .to_owned()
}

/// Spare allocations that an idle connection keeps for its next request.
const SPARE_AT_REST: usize = 1;

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::cell::{Cell, RefCell};
    use std::pin::pin;
    use std::task::Waker;

    use engine::waiters::Signal;

    use super::*;

    type Job = Pin<Box<dyn Future<Output = Reply>>>;

    fn poll(lane: &mut Lane<Job>) -> Poll<()> {
        lane.poll(&Context::from_waker(Waker::noop()))
    }

    fn at_once() -> Job {
        Box::pin(async { Reply::Silent })
    }

    fn when(gate: &Rc<Cell<bool>>) -> Job {
        let gate = Rc::clone(gate);
        Box::pin(poll_fn(
            move |_| if gate.get() { Poll::Ready(Reply::Silent) } else { Poll::Pending },
        ))
    }

    #[test]
    fn responses_are_sent_in_request_order() {
        let gate = Rc::new(Cell::new(false));
        let mut lane = Lane::new(8, &Rc::default());
        lane.push(Order::Pipelined, || when(&gate));
        lane.push(Order::Pipelined, at_once);
        assert!(poll(&mut lane).is_pending(), "the second one is done, but waits behind the first");
        assert!(lane.pop().is_none());
        gate.set(true);
        assert!(poll(&mut lane).is_ready());
        assert!(lane.pop().is_some() && lane.pop().is_some() && lane.pop().is_none());
    }

    #[test]
    fn an_ordered_request_waits_and_makes_wait() {
        let mut lane = Lane::new(8, &Rc::default());
        lane.push(Order::Pipelined, at_once);
        assert!(lane.admits(Order::Pipelined) && !lane.admits(Order::Ordered));
        assert!(poll(&mut lane).is_ready());
        assert!(!lane.admits(Order::Ordered), "its response is not sent yet");
        drop(lane.pop());
        lane.push(Order::Ordered, at_once);
        assert!(!lane.admits(Order::Pipelined));
        assert!(poll(&mut lane).is_ready());
        drop(lane.pop());
        assert!(lane.admits(Order::Pipelined));
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "an ordered request runs alone")]
    fn a_request_beside_an_ordered_one_is_noticed() {
        let mut lane = Lane::new(8, &Rc::default());
        lane.push(Order::Ordered, at_once);
        lane.barrier = false;
        lane.push(Order::Pipelined, at_once);
    }

    #[test]
    fn one_serial_request_runs_beside_pipelined_ones() {
        let gate = Rc::new(Cell::new(false));
        let mut lane = Lane::new(8, &Rc::default());
        lane.push(Order::Serial, || when(&gate));
        assert!(lane.admits(Order::Pipelined) && !lane.admits(Order::Serial));
        lane.push(Order::Pipelined, || when(&gate));
        gate.set(true);
        assert!(poll(&mut lane).is_ready());
        assert!(!lane.admits(Order::Serial), "its response is not sent yet");
        drop(lane.pop());
        assert!(lane.admits(Order::Serial));
    }

    #[test]
    fn the_lane_is_bounded() {
        let gate = Rc::new(Cell::new(false));
        let mut lane = Lane::new(2, &Rc::default());
        lane.push(Order::Pipelined, || when(&gate));
        lane.push(Order::Pipelined, || when(&gate));
        assert!(!lane.admits(Order::Pipelined));
    }

    #[test]
    fn requests_start_in_order() {
        let seen = Rc::new(RefCell::new(Vec::new()));
        let mut lane: Lane<Job> = Lane::new(8, &Rc::default());
        for n in 0..5 {
            let seen = Rc::clone(&seen);
            lane.push(Order::Pipelined, || {
                Box::pin(async move {
                    seen.borrow_mut().push(n);
                    Reply::Silent
                })
            });
        }
        assert!(poll(&mut lane).is_ready());
        assert_eq!(*seen.borrow(), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn a_waiting_pipelined_request_is_polled_at_most_once_for_each_poll_of_the_task() {
        let polls = Rc::new(Cell::new(0));
        let counted = || -> Job {
            let polls = Rc::clone(&polls);
            Box::pin(poll_fn(move |_| {
                polls.set(polls.get() + 1);
                Poll::Pending
            }))
        };
        let mut lane = Lane::new(8, &Rc::default());
        let mut polls_after = |order| {
            lane.push(order, counted);
            assert!(lane.poll_again(&Context::from_waker(Waker::noop())).is_pending());
            polls.take()
        };
        let orders = [Order::Pipelined, Order::Pipelined, Order::Serial, Order::Pipelined];
        assert_eq!(orders.map(&mut polls_after), [1, 1, 1, 2], "a long poll may have to end");
        assert!(poll(&mut lane).is_pending());
        assert_eq!(polls.get(), 2, "only the first and the long poll use the task's waker");
    }

    /// A request that counts its polls, and ends once `ended` is raised.
    fn until(ended: &Rc<Signal>, polls: &Rc<Cell<usize>>) -> Job {
        let (ended, polls) = (Rc::clone(ended), Rc::clone(polls));
        Box::pin(async move {
            let mut raised = pin!(ended.raised());
            poll_fn(|cx| {
                polls.update(|polls| polls + 1);
                raised.as_mut().poll(cx)
            })
            .await;
            Reply::Silent
        })
    }

    #[test]
    fn a_response_costs_no_polls_of_the_requests_that_still_wait() {
        for depth in [3, 300] {
            let (mut lane, polls) = (Lane::new(depth, &Rc::default()), Rc::default());
            let ends: Vec<Rc<Signal>> = (0..depth).map(|_| Rc::default()).collect();
            // The second pass reuses the wakers of the first.
            for _ in 0..2 {
                ends.iter().for_each(|end| lane.push(Order::Pipelined, || until(end, &polls)));
                assert!(poll(&mut lane).is_pending());
                for end in &ends {
                    end.raise();
                    assert!(poll(&mut lane).is_ready() && lane.pop().is_some());
                }
                assert_eq!(polls.take(), 2 * depth);
            }
        }
    }

    #[test]
    fn the_requests_of_a_closed_connection_wake_the_task_that_drains_them() {
        let (mut lane, polls) = (Lane::new(8, &Rc::default()), Rc::default());
        let ends: [Rc<Signal>; 3] = Default::default();
        ends.iter().for_each(|end| lane.push(Order::Pipelined, || until(end, &polls)));
        assert!(poll(&mut lane).is_pending());
        let (task, mut drain) = (RequestWaker::new(Waker::noop()), pin!(lane.drain()));
        for end in &ends {
            assert!(drain.as_mut().poll(&mut Context::from_waker(task.waker())).is_pending());
            end.raise();
            assert!(task.take_woken());
        }
        assert!(drain.poll(&mut Context::from_waker(task.waker())).is_ready());
    }

    #[test]
    fn no_request_starts_while_an_earlier_one_waits_for_memory() {
        let (holdings, has_memory) = (Rc::new(Holdings::default()), Rc::new(Cell::new(false)));
        let mut lane: Lane<Job> = Lane::new(8, &holdings);
        let (granted, started) = (Rc::clone(&has_memory), Rc::new(Cell::new(false)));
        let first = poll_fn(move |_| {
            match (granted.get(), holdings.is_queued()) {
                (false, false) => holdings.join_queue(),
                (true, true) => holdings.leave_queue(),
                _ => {}
            }
            Poll::Pending
        });
        let seen = Rc::clone(&started);
        let second = poll_fn(move |_| {
            seen.set(true);
            Poll::Pending
        });
        lane.push(Order::Pipelined, || Box::pin(first));
        lane.push(Order::Pipelined, || Box::pin(second));
        assert!(poll(&mut lane).is_pending() && poll(&mut lane).is_pending() && !started.get());
        has_memory.set(true);
        assert!(poll(&mut lane).is_pending() && started.get());
    }

    #[test]
    fn a_panic_stays_in_its_slot() {
        let mut lane: Lane<Job> = Lane::new(8, &Rc::default());
        lane.push(Order::Pipelined, || Box::pin(async { panic!("on purpose") }));
        lane.push(Order::Pipelined, at_once);
        assert!(poll(&mut lane).is_ready());
        assert_matches!(lane.pop(), Some(Reply::Panicked(text)) if text == "on purpose");
        assert_matches!(lane.pop(), Some(Reply::Silent));
    }
}
