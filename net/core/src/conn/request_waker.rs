//! A waker for one of the requests that a connection's task runs, which shows whether that request can continue.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Wake, Waker};

/// Wakes the task, and remembers that it has done so.
pub(super) struct RequestWaker {
    shared: Arc<Shared>,
    waker: Waker,
}

struct Shared {
    is_woken: AtomicBool,
    task: Waker,
}

impl RequestWaker {
    pub(super) fn new(task: &Waker) -> Self {
        let shared = Arc::new(Shared { is_woken: AtomicBool::new(false), task: task.clone() });
        Self { waker: Waker::from(Arc::clone(&shared)), shared }
    }

    #[inline]
    pub(super) fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Whether the request was woken since the last call.
    #[inline]
    pub(super) fn take_woken(&self) -> bool {
        // Most requests are not woken, and a load is cheaper than a swap.
        let is_woken = &self.shared.is_woken;
        is_woken.load(Ordering::Relaxed) && is_woken.swap(false, Ordering::Acquire)
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}
