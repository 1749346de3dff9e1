//! Wait queues, a FIFO lock, a signal and a task slot, for the tasks of one core.
//!
//! Use [`Waiters`] for a condition, and wake them wherever one of its inputs is written. Use a [`Signal`] to
//! notify one background task of new work. Between threads, use a channel.
//!
//! Nothing here is shared between cores or holds a borrow while it wakes. A waiting future owns
//! one entry and takes it out again when it is dropped, so a disconnect costs nothing later.

mod queue;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::num::NonZeroU64;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use self::queue::Queue;

/// Futures that each wait until a growing number passes their threshold. They are woken in
/// threshold order.
///
/// Usually there are no waiters, and with thousands of partitions, checking the queue would cost each append
/// a CPU cache miss. So the field `lowest` alone shows whether any waiter must be woken.
pub struct Waiters {
    /// The lowest threshold of any waiter; `i64::MAX` if there is none.
    lowest: Cell<i64>,
    queue: OnceCell<Box<RefCell<Queue>>>,
}

/// One registration: the threshold, and a counter that orders equal thresholds by arrival.
pub type Ticket = (i64, u64);

impl Default for Waiters {
    fn default() -> Self {
        Self { lowest: Cell::new(i64::MAX), queue: OnceCell::new() }
    }
}

impl Waiters {
    /// Registers the caller, or renews its waker when `ticket` says it is registered already.
    pub fn wait(&self, ticket: &mut Option<Ticket>, passes: i64, cx: &Context<'_>) {
        let mut queue = self.queue.get_or_init(Box::default).borrow_mut();
        if let Some(key) = *ticket {
            queue.renew(key, cx.waker());
        }
        let key = *ticket.get_or_insert_with(|| queue.add(passes, cx.waker()));
        self.lowest.set(self.lowest.get().min(key.0));
    }

    /// Removes a registration.
    #[inline]
    pub(crate) fn forget(&self, ticket: &mut Option<Ticket>) {
        // A waiter below the lowest threshold was removed when it was woken.
        let key = ticket.take().filter(|(passes, _)| *passes >= self.lowest.get());
        if let (Some(key), Some(queue)) = (key, self.queue.get()) {
            let waker = {
                let mut queue = queue.borrow_mut();
                let waker = queue.remove(key);
                self.lowest.set(queue.lowest());
                waker
            };
            drop(waker);
        }
    }

    /// Wakes all waiters whose threshold is below `reached`.
    #[inline]
    pub(crate) fn wake_below(&self, reached: i64) {
        if self.lowest.get() < reached {
            self.wake_due(reached);
        }
    }

    /// The requests of a connection wait side by side, and their task needs only one wake-up.
    #[inline(never)]
    fn wake_due(&self, reached: i64) {
        let mut woken: Option<Waker> = None;
        while self.lowest.get() < reached {
            let waker = {
                let mut queue = self.queue.get().expect("somebody waits").borrow_mut();
                let first = queue.pop_first();
                self.lowest.set(queue.lowest());
                first
            };
            if let Some(waker) = waker
                && !woken.as_ref().is_some_and(|it| it.will_wake(&waker))
            {
                waker.wake_by_ref();
                woken = Some(waker);
            }
        }
    }

    /// Wakes all waiters regardless of their thresholds, because something other than the watched number
    /// changed.
    pub fn wake_all(&self) {
        self.wake_below(i64::MAX);
    }

    /// Waits until `done` returns a value. `done` is called again after each wake-up: when the watched number
    /// exceeds the threshold `passes`, or when all waiters are woken.
    pub async fn until<T>(&self, passes: i64, mut done: impl FnMut() -> Option<T>) -> T {
        let mut entry = Entry { waiters: self, ticket: None };
        poll_fn(|cx| match done() {
            Some(value) => Poll::Ready(value),
            None => {
                entry.waiters.wait(&mut entry.ticket, passes, cx);
                Poll::Pending
            }
        })
        .await
    }

    /// Waits for a condition without a threshold. Each of its writers must call [`Self::wake_all`].
    pub fn until_true(&self, holds: impl Fn() -> bool) -> impl Future<Output = ()> {
        self.until(0, move || holds().then_some(()))
    }

    /// The number of waiters.
    pub(crate) fn len(&self) -> usize {
        self.queue.get().map_or(0, |queue| queue.borrow().len())
    }
}

struct Entry<'a> {
    waiters: &'a Waiters,
    ticket: Option<Ticket>,
}

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        self.waiters.forget(&mut self.ticket);
    }
}

/// A lock that is granted strictly in request order.
#[derive(Default)]
pub struct FifoLock {
    /// Ticket of the holder.
    holder: Cell<Option<NonZeroU64>>,
    /// The number of tickets issued.
    tickets: Cell<u64>,
    /// Allocated when a task first has to wait.
    queue: OnceCell<Box<LockQueue>>,
}

/// The tasks that wait for a lock, in order.
type LockQueue = RefCell<VecDeque<(NonZeroU64, Waker)>>;

/// Holds a [`FifoLock`] until dropped.
pub struct FifoGuard<'a>(&'a FifoLock);

/// Like [`FifoGuard`], but keeps the lock alive through an `Rc`.
pub(crate) struct OwnedFifoGuard(Rc<FifoLock>);

impl FifoLock {
    /// Waits until the lock is free. The place in the queue is taken at the first poll.
    pub fn lock(&self) -> FifoWait<'_> {
        FifoWait { lock: self, ticket: None }
    }

    /// Acquires the lock if no task holds or awaits it.
    pub(crate) fn try_lock(&self) -> Option<FifoGuard<'_>> {
        if self.holder.get().is_some() {
            return None;
        }
        self.holder.set(Some(self.take_ticket()));
        Some(FifoGuard(self))
    }

    /// Like [`FifoLock::lock`], for a guard that outlives the caller.
    pub(crate) async fn lock_owned(self: &Rc<Self>) -> OwnedFifoGuard {
        std::mem::forget(self.lock().await);
        OwnedFifoGuard(Rc::clone(self))
    }

    fn take_ticket(&self) -> NonZeroU64 {
        let ticket = NonZeroU64::MIN.saturating_add(self.tickets.get());
        self.tickets.set(ticket.get());
        ticket
    }

    fn queue(&self) -> &LockQueue {
        self.queue.get_or_init(Box::default)
    }

    fn pass_on(&self) {
        let next = self.queue.get().and_then(|queue| queue.borrow_mut().pop_front());
        self.holder.set(next.as_ref().map(|(ticket, _)| *ticket));
        if let Some((_, waker)) = next {
            waker.wake();
        }
    }
}

/// A place in a [`FifoLock`]'s queue.
pub struct FifoWait<'a> {
    lock: &'a FifoLock,
    ticket: Option<NonZeroU64>,
}

impl<'a> Future for FifoWait<'a> {
    type Output = FifoGuard<'a>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let lock = self.lock;
        let Some(ticket) = self.ticket else {
            if let Some(guard) = lock.try_lock() {
                return Poll::Ready(guard);
            }
            let ticket = lock.take_ticket();
            lock.queue().borrow_mut().push_back((ticket, cx.waker().clone()));
            self.ticket = Some(ticket);
            return Poll::Pending;
        };
        if lock.holder.get() == Some(ticket) {
            self.ticket = None;
            return Poll::Ready(FifoGuard(lock));
        }
        let mut queue = lock.queue().borrow_mut();
        if let Some((_, waker)) = queue.iter_mut().find(|(place, _)| *place == ticket) {
            waker.clone_from(cx.waker());
        }
        Poll::Pending
    }
}

impl Drop for FifoWait<'_> {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        if self.lock.holder.get() == Some(ticket) {
            self.lock.pass_on();
        } else {
            self.lock.queue().borrow_mut().retain(|(place, _)| *place != ticket);
        }
    }
}

impl Drop for FifoGuard<'_> {
    fn drop(&mut self) {
        self.0.pass_on();
    }
}

impl Drop for OwnedFifoGuard {
    fn drop(&mut self) {
        self.0.pass_on();
    }
}

/// Lets only one task of a kind run at a time.
#[derive(Default)]
pub struct TaskSlot {
    is_taken: Rc<Cell<bool>>,
}

/// Occupies a [`TaskSlot`] until its task ends, even by a panic.
pub struct TaskSlotGuard(Rc<Cell<bool>>);

impl TaskSlot {
    /// Returns the guard that a new task must hold, or `None` if a task runs already.
    #[inline]
    #[must_use]
    pub fn try_take(&self) -> Option<TaskSlotGuard> {
        (!self.is_taken.replace(true)).then(|| TaskSlotGuard(Rc::clone(&self.is_taken)))
    }
}

impl Drop for TaskSlotGuard {
    fn drop(&mut self) {
        self.0.set(false);
    }
}

/// Wakes a single background task. A signal raised before the task waits is not lost.
#[derive(Default)]
pub struct Signal {
    raised: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

impl Signal {
    /// Wakes the task, or lets its next wait return at once.
    #[inline]
    pub fn raise(&self) {
        self.raised.set(true);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Discards the signals so far, and the registration of [`Self::poll_raised`].
    #[inline]
    pub fn reset(&self) {
        self.raised.set(false);
        self.waker.set(None);
    }

    /// Waits for a signal, and consumes it. Cancel-safe. Only one such wait may be pending at a time.
    pub async fn raised(&self) {
        let _registration = Registration(self);
        poll_fn(|cx| self.poll_raised(cx)).await;
    }

    /// Ready once after one or more calls of [`Signal::raise`].
    #[inline(always)]
    pub fn poll_raised(&self, cx: &Context<'_>) -> Poll<()> {
        if self.raised.replace(false) {
            return Poll::Ready(());
        }
        match self.waker.take() {
            Some(known) if known.will_wake(cx.waker()) => self.waker.set(Some(known)),
            _ => self.waker.set(Some(cx.waker().clone())),
        }
        Poll::Pending
    }
}

/// Keeps a [`Signal`] from waking a task that no longer waits for it.
struct Registration<'a>(&'a Signal);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.waker.set(None);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use futures_util::task::noop_waker;

    use super::*;

    #[test]
    fn lock_is_granted_in_order_and_skips_dropped_waiters() {
        let waker = noop_waker();
        let mut cx = Context::from_waker(&waker);
        let lock = FifoLock::default();
        let first = lock.try_lock().expect("free");
        let mut second = Box::pin(lock.lock());
        let mut third = Box::pin(lock.lock());
        let mut fourth = Box::pin(lock.lock());
        assert!(second.as_mut().poll(&mut cx).is_pending());
        assert!(third.as_mut().poll(&mut cx).is_pending());
        assert!(fourth.as_mut().poll(&mut cx).is_pending());
        drop(third);
        drop(first);
        assert!(lock.try_lock().is_none(), "the lock belongs to the second");
        assert!(fourth.as_mut().poll(&mut cx).is_pending());
        drop(second);
        assert!(fourth.as_mut().poll(&mut cx).is_ready());
        assert!(lock.try_lock().is_some());
    }

    #[test]
    fn an_owned_lock_is_one_place_in_the_queue_and_passes_on() {
        let waker = noop_waker();
        let mut cx = Context::from_waker(&waker);
        let lock = Rc::new(FifoLock::default());
        let first = lock.try_lock().expect("free");
        let mut second = Box::pin(lock.lock_owned());
        let mut third = Box::pin(lock.lock());
        assert!(second.as_mut().poll(&mut cx).is_pending());
        assert!(third.as_mut().poll(&mut cx).is_pending());
        drop(first);
        let Poll::Ready(held) = second.as_mut().poll(&mut cx) else { panic!("its turn") };
        // The guard outlives the future it came from.
        drop(second);
        assert!(third.as_mut().poll(&mut cx).is_pending());
        assert!(lock.try_lock().is_none());
        drop(held);
        assert!(third.as_mut().poll(&mut cx).is_ready());
        assert!(lock.try_lock().is_some());
    }

    #[test]
    fn a_wait_for_an_owned_lock_that_is_given_up_leaves_no_trace() {
        let waker = noop_waker();
        let mut cx = Context::from_waker(&waker);
        let lock = Rc::new(FifoLock::default());
        let first = lock.try_lock().expect("free");
        let mut second = Box::pin(lock.lock_owned());
        assert!(second.as_mut().poll(&mut cx).is_pending());
        drop(first);
        // The lock was granted to `second`, which is dropped without taking it.
        drop(second);
        assert!(lock.try_lock().is_some());
    }

    #[test]
    fn waiters_leave_no_trace() {
        let waker = noop_waker();
        let mut cx = Context::from_waker(&waker);
        let waiters = Waiters::default();
        let reached = Cell::new(0);
        let at = |want: i64| {
            let reached = &reached;
            waiters.until(want, move || (reached.get() > want).then_some(want))
        };
        let (mut low, mut high) = (Box::pin(at(3)), Box::pin(at(9)));
        assert!(low.as_mut().poll(&mut cx).is_pending());
        assert!(high.as_mut().poll(&mut cx).is_pending());
        reached.set(4);
        waiters.wake_below(4);
        assert_eq!(waiters.len(), 1);
        assert_matches!(low.as_mut().poll(&mut cx), Poll::Ready(3));
        drop(high);
        assert_eq!(waiters.len(), 0);
    }

    /// Counts its wake-ups.
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_cancelled_wait_loses_no_signal_and_is_not_woken() {
        let task = Arc::new(Task(AtomicUsize::new(0)));
        let waker = Waker::from(Arc::clone(&task));
        let mut cx = Context::from_waker(&waker);
        let signal = Signal::default();
        for is_cancelled_first in [false, true] {
            let mut wait = Box::pin(signal.raised());
            assert!(wait.as_mut().poll(&mut cx).is_pending());
            let wait = (!is_cancelled_first).then_some(wait);
            signal.raise();
            drop(wait);
            assert_eq!(task.0.load(Ordering::Relaxed), 1);
            assert!(signal.poll_raised(&cx).is_ready());
        }
        signal.raise();
        signal.reset();
        assert!(signal.poll_raised(&cx).is_pending());
    }

    #[test]
    fn adjacent_waiters_of_one_task_wake_it_once() {
        let tasks = [0, 0].map(|count| Arc::new(Task(AtomicUsize::new(count))));
        let wakers = tasks.clone().map(Waker::from);
        let wakeups = || tasks.each_ref().map(|task| task.0.load(Ordering::Relaxed));
        let waiters = Waiters::default();
        for (passes, task) in [(0, 0), (1, 0), (2, 1), (3, 1), (4, 1)] {
            waiters.wait(&mut None, passes, &Context::from_waker(&wakers[task]));
        }
        waiters.wake_below(4);
        assert_eq!((wakeups(), waiters.len()), ([1, 1], 1));
        waiters.wake_all();
        assert_eq!(wakeups(), [1, 2]);
    }

    #[test]
    fn a_signal_before_the_wait_is_seen() {
        let waker = noop_waker();
        let cx = Context::from_waker(&waker);
        let signal = Signal::default();
        signal.raise();
        assert!(signal.poll_raised(&cx).is_ready());
        assert!(signal.poll_raised(&cx).is_pending());
    }
}
