//! A core's executor on either backend: tasks, timers and blocking calls.

use std::{fmt, rc::Rc, time::Duration};

use glommio::TaskQueueHandle;

use super::{epoll, pool::Queue, timer::Timers};
use crate::rt::Timer;

/// The kernel interface through which the cores do their I/O.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// io_uring, through glommio.
    IoUring,
    /// epoll for sockets, and threads for files.
    Epoll,
}

#[derive(Clone)]
pub(super) enum Driver {
    /// glommio finds its executor through the thread.
    IoUring,
    Epoll(Rc<epoll::Executor>),
}

impl Backend {
    /// The backend's value of `odradek.io`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::IoUring => config::IoMode::IoUring.name(),
            Self::Epoll => config::IoMode::Epoll.name(),
        }
    }
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Driver {
    pub(super) fn backend(&self) -> Backend {
        match self {
            Self::IoUring => Backend::IoUring,
            Self::Epoll(_) => Backend::Epoll,
        }
    }

    /// Spawns a task that starts once the current one waits. glommio's plain spawn polls the new task
    /// immediately, inside the spawner, which could hit borrows that a simulated run would not.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        match self {
            Self::IoUring => {
                glommio::spawn_local_into(task, TaskQueueHandle::default())
                    .expect("the default queue exists as long as its executor")
                    // Always detach, because glommio leaks a cancelled task.
                    .detach();
            }
            Self::Epoll(executor) => executor.spawn(task),
        }
    }

    /// Starts the queue for the timers of a core's tasks. `spins` says whether it spins before it sleeps.
    pub(super) fn start_timers(&self, spins: bool) -> Rc<Timers> {
        match self {
            Self::IoUring => {
                let (timers, task) = Timers::with_alarm(spins);
                self.spawn(task);
                timers
            }
            Self::Epoll(executor) => Rc::clone(&executor.timers),
        }
    }

    /// A timer that the executor itself fires, so it depends on no other task.
    pub(super) fn sleep(&self, duration: Duration) -> Timer {
        match self {
            Self::IoUring => Timer::io_uring(glommio::timer::Timer::new(duration)),
            Self::Epoll(executor) => Timer::queued(executor.timers.after(duration)),
        }
    }

    /// Suspends this task until the executor has polled sockets and disks. A yield is not enough, because
    /// they are polled when no task is runnable. The shortest possible sleep makes this task non-runnable, so
    /// the poll happens once all tasks do the same.
    pub(super) fn end_run(&self) -> Timer {
        self.sleep(Duration::from_micros(1))
    }

    /// Runs `work` on a thread where blocking is allowed. It must not panic.
    pub(super) async fn blocking(self, queue: Option<Queue>, work: Box<dyn FnOnce() + Send>) {
        match (queue, self) {
            (Some(queue), _) => queue.run(work).await,
            (None, Self::IoUring) => glommio::executor().spawn_blocking(work).await,
            (None, Self::Epoll(executor)) => executor.blocking(work).await,
        }
    }
}
