//! Runs one core's tasks, and sleeps in epoll when none is ready.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    io, mem, ptr,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering, fence},
    },
    task::Waker,
    time::{Duration, Instant},
};

use async_task::Runnable;
use crossbeam_queue::SegQueue;
use slab::Slab;

use super::poller::{Notifier, Poller, Wait};
use crate::rt::real::{pool::Pools, timer::Timers};

/// One core's executor.
pub(in crate::rt::real) struct Executor {
    pub(super) poller: Poller,
    pub(super) pools: Pools,
    pub(in crate::rt::real) timers: Rc<Timers>,
    shared: Arc<Shared>,
    /// A waker for each task, because async-task drops a task that nothing can wake.
    tasks: RefCell<Slab<Waker>>,
    /// How long to poll for work before sleeping.
    spin: Duration,
    has_polled: Cell<bool>,
}

/// The part of an executor that other threads use to wake its tasks.
struct Shared {
    /// A task is queued at most once, so the number of tasks bounds this queue.
    woken: SegQueue<Runnable>,
    is_asleep: AtomicBool,
    notifier: Notifier,
}

thread_local! {
    /// Identifies the executor that runs on this thread. It is only compared.
    static CURRENT: Cell<*const Shared> = const { Cell::new(ptr::null()) };
    /// That executor's ready tasks, in the order in which they were woken.
    static READY: RefCell<VecDeque<Runnable>> = const { RefCell::new(VecDeque::new()) };
}

impl Executor {
    /// Call this before the thread is pinned: the pools' threads get the CPUs that it has now.
    pub(in crate::rt::real) fn new(spin: Duration) -> io::Result<Rc<Self>> {
        let (poller, notifier) = Poller::new()?;
        let shared = Shared { woken: SegQueue::new(), is_asleep: AtomicBool::new(false), notifier };
        Ok(Rc::new(Self {
            poller,
            pools: Pools::new(),
            timers: Rc::default(),
            shared: Arc::new(shared),
            tasks: RefCell::default(),
            spin,
            has_polled: Cell::new(false),
        }))
    }

    /// Runs tasks until `main` ends. The remaining tasks are leaked, as glommio leaks them, so that no
    /// destructor needs an executor that has stopped.
    pub(in crate::rt::real) fn run<T: 'static>(
        self: &Rc<Self>,
        main: impl Future<Output = T> + 'static,
    ) -> T {
        CURRENT.set(Arc::as_ptr(&self.shared));
        let output = Rc::new(Cell::new(None));
        let slot = Rc::clone(&output);
        self.spawn(async move { slot.set(Some(main.await)) });
        let (mut now, mut wakers) = (Instant::now(), Vec::new());
        let mut last_work = now;
        loop {
            let has_worked = run_ready(now + RUN_MAX);
            if let Some(output) = output.take() {
                CURRENT.set(ptr::null());
                mem::forget(READY.take());
                return output;
            }
            now = Instant::now();
            if has_worked {
                last_work = now;
            }
            self.poll(now, now >= last_work + self.spin, &mut wakers);
            now = Instant::now();
            self.timers.expire(now, &mut wakers);
            wakers.drain(..).for_each(Waker::wake);
        }
    }

    /// Collects the events of sockets and other threads. If `may_sleep` and there is nothing to do, it
    /// waits for one, or for the next timer.
    fn poll(&self, now: Instant, may_sleep: bool, wakers: &mut Vec<Waker>) {
        let deadline = self.timers.next();
        let mut wait = Wait::No;
        if may_sleep && deadline.is_none_or(|it| it > now) && READY.with_borrow(VecDeque::is_empty)
        {
            self.shared.is_asleep.store(true, Ordering::Relaxed);
            // Pairs with the fence in `schedule`: either we see its task, or it sees that we sleep.
            fence(Ordering::SeqCst);
            if self.shared.woken.is_empty() {
                wait = deadline.map_or(Wait::Forever, Wait::Until);
            }
        }
        self.poller.poll(wait, wakers);
        self.shared.is_asleep.store(false, Ordering::Relaxed);
        READY.with_borrow_mut(|ready| ready.extend(std::iter::from_fn(|| self.shared.woken.pop())));
        self.has_polled.set(true);
    }

    /// Spawns a task that starts after those that are ready now.
    pub(in crate::rt::real) fn spawn(self: &Rc<Self>, task: impl Future<Output = ()> + 'static) {
        // Erase the type, so that async-task is compiled once and not for each kind of task.
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(self: &Rc<Self>, task: crate::rt::task::Body<()>) {
        let key = self.tasks.borrow().vacant_key();
        let (executor, shared) = (Rc::clone(self), Arc::clone(&self.shared));
        let task = async move {
            task.await;
            executor.tasks.borrow_mut().remove(key);
        };
        let (runnable, handle) = async_task::spawn_local(task, move |it| shared.schedule(it));
        self.tasks.borrow_mut().insert(runnable.waker());
        handle.detach();
        runnable.schedule();
    }

    /// Whether the executor has polled its sockets since the last call.
    pub(in crate::rt::real) fn take_has_polled(&self) -> bool {
        self.has_polled.take()
    }

    /// Runs `work` on a thread where blocking is allowed. It must not panic.
    pub(in crate::rt::real) async fn blocking(&self, work: Box<dyn FnOnce() + Send>) {
        self.pools.blocking.run(work).await;
    }
}

impl Shared {
    /// Queues a task that was woken, on any thread.
    fn schedule(&self, task: Runnable) {
        if ptr::eq(CURRENT.get(), self) {
            return READY.with_borrow_mut(|ready| ready.push_back(task));
        }
        self.woken.push(task);
        fence(Ordering::SeqCst);
        if self.is_asleep.swap(false, Ordering::Relaxed) {
            self.notifier.notify();
        }
    }
}

/// Runs tasks until none is ready or `deadline` has passed. Returns whether any task ran.
fn run_ready(deadline: Instant) -> bool {
    let mut polls = 0_u64;
    while let Some(task) = READY.with_borrow_mut(VecDeque::pop_front) {
        task.run();
        polls += 1;
        if polls.is_multiple_of(POLLS_PER_CLOCK_READ) && Instant::now() > deadline {
            break;
        }
    }
    polls > 0
}

/// Tasks that keep waking each other delay sockets and timers by at most this long.
const RUN_MAX: Duration = Duration::from_millis(2);

const POLLS_PER_CLOCK_READ: u64 = 32;
