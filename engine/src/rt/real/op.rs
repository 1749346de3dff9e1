//! File operations that always run to completion, even if their future is dropped.
//!
//! A dropped future of a file operation does not stop the kernel, and glommio's cancelling would
//! lose the descriptor that an open is about to return. So an operation that has begun is never
//! cancelled: if its future is dropped, a task of the core finishes it. A core waits for its
//! operations before it ends ([`Core::settle`]), because the kernel still writes into the memory of
//! a read.

use std::{
    cell::Cell,
    future::Future,
    mem,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll},
};

use super::Core;

/// Counts the operations of a core that have not ended.
#[derive(Default)]
pub(super) struct InFlight {
    count: Cell<usize>,
    /// Whether the executor is shutting down and runs no more tasks.
    ending: Cell<bool>,
}

/// A guard that counts one operation as in flight.
pub(super) struct Counted(Rc<Core>);

/// A future that hands its operation to a background task if it is dropped early.
struct Finishing<F: Future + 'static> {
    core: Rc<Core>,
    /// The operation, boxed so that it can move to another task. `None` once it has ended.
    op: Option<Pin<Box<F>>>,
    /// `Some` once the operation has begun. A future around `op` that held it would need twice the memory.
    counted: Option<Counted>,
}

impl InFlight {
    pub(super) fn count(&self) -> usize {
        self.count.get()
    }

    pub(super) fn end(&self) {
        self.ending.set(true);
    }
}

impl Counted {
    pub(super) fn new(core: &Rc<Core>) -> Self {
        let count = &core.in_flight().count;
        count.set(count.get() + 1);
        Self(Rc::clone(core))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let count = &self.0.in_flight().count;
        count.set(count.get() - 1);
    }
}

impl Core {
    /// Runs `op`. Once it has begun, it completes even if the returned future is dropped.
    pub(super) fn finish<F>(self: &Rc<Self>, op: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future + 'static,
    {
        Finishing { core: Rc::clone(self), op: Some(Box::pin(op)), counted: None }
    }
}

impl<F: Future + 'static> Future for Finishing<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let counted = self.counted.take().unwrap_or_else(|| Counted::new(&self.core));
        // Take the operation out while polling, so that after a panic there is nothing to finish.
        let mut op = self.op.take().expect("an operation that has ended is not polled again");
        let polled = op.as_mut().poll(cx);
        if polled.is_pending() {
            self.op = Some(op);
            self.counted = Some(counted);
        }
        polled
    }
}

impl<F: Future + 'static> Drop for Finishing<F> {
    fn drop(&mut self) {
        let (Some(op), Some(counted)) = (self.op.take(), self.counted.take()) else { return };
        if self.core.in_flight().ending.get() {
            // No task can finish it any more, and the kernel may still use its memory, so leak it.
            return mem::forget((op, counted));
        }
        self.core.spawn(async move {
            drop(op.await);
            drop(counted);
        });
    }
}
