//! Wakes other cores once for all the messages that the tasks which are ready now send them.
//!
//! A core that is woken by the first message finishes it before the next arrives, and sleeps again. It then
//! pays for a wake-up, and for a write to the journal, with each request instead of each group of requests.

use std::cell::RefCell;
use std::task::Waker;

use engine::ids::CoreId;
use engine::rt::MeshPort;

/// The wake-ups that one core owes.
#[derive(Default)]
pub(super) struct Wakeups {
    owed: RefCell<Vec<CoreId>>,
    /// The task that calls [`Wakeups::flush`], while it runs.
    task: RefCell<Option<Waker>>,
}

impl Wakeups {
    /// Wakes core `to` after the tasks that are ready now have run.
    pub(super) fn owe<M: Send>(&self, port: &MeshPort<M>, to: CoreId) {
        let Some(task) = &*self.task.borrow() else { return port.wake(to) };
        let mut owed = self.owed.borrow_mut();
        if owed.is_empty() {
            task.wake_by_ref();
        }
        if !owed.contains(&to) {
            owed.push(to);
        }
    }

    /// Wakes the cores now. `next` is woken to call this again; without it, later wake-ups do not wait.
    pub(super) fn flush<M: Send>(&self, port: &MeshPort<M>, next: Option<&Waker>) {
        self.owed.borrow_mut().drain(..).for_each(|to| port.wake(to));
        match (&mut *self.task.borrow_mut(), next) {
            (Some(task), Some(next)) => task.clone_from(next),
            (task, next) => *task = next.cloned(),
        }
    }
}
