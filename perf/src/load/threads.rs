//! Starts the threads of a run, releases them at the same moment, and joins them.

use std::sync::mpsc::Sender;
use std::sync::{Arc, Barrier, Mutex};
use std::thread::{self, JoinHandle};

use anyhow::{Result, anyhow};

use super::Shared;
use super::worker::{Outcome, Part, Start, run};
use crate::clock::Clock;
use crate::measure::{Interval, Window};

/// The worker threads of a run. A thread is started only if it has a part of some load to run.
#[derive(Debug)]
pub(crate) struct Threads {
    start: Arc<Start>,
    handles: Vec<JoinHandle<Result<Outcome>>>,
}

impl Threads {
    /// Spawns the threads, which wait for [`Threads::begin`].
    pub(crate) fn spawn(
        parts: Vec<Vec<Part>>,
        clock: Clock,
        shared: Shared,
        sender: &Sender<Interval>,
    ) -> Self {
        let parts: Vec<_> = parts.into_iter().filter(|parts| !parts.is_empty()).collect();
        let barrier = Barrier::new(parts.len() + 1);
        let window = Mutex::new(Window::default());
        let start = Arc::new(Start { clock, barrier, window, shared });
        let threads = parts.into_iter().map(|parts| {
            let (start, sender) = (start.clone(), sender.clone());
            thread::spawn(move || run(parts, &start, &sender))
        });
        let handles = threads.collect();
        Self { start, handles }
    }

    /// Releases the threads once all are ready. `window` builds the measurement window from that
    /// time.
    pub(crate) fn begin(&self, window: impl FnOnce(u64) -> Window) -> Window {
        self.start.barrier.wait();
        let window = window(self.start.clock.now());
        self.start.set_window(window);
        self.start.barrier.wait();
        window
    }

    /// Moves the window. Once it has started, only its end may move. The threads notice within
    /// [`worker::TURN_NS`](super::worker::TURN_NS).
    pub(crate) fn set_window(&self, window: Window) {
        self.start.set_window(window);
    }

    /// When the readers ran out of records, if they did.
    pub(crate) fn ran_out(&self) -> Option<u64> {
        self.start.shared.ran_out()
    }

    /// Waits for all threads and returns their outcomes.
    pub(crate) fn join(self) -> Result<Vec<Outcome>> {
        let threads = self.handles.into_iter();
        threads
            .map(|thread| thread.join().map_err(|_| anyhow!("a load thread panicked"))?)
            .collect()
    }
}
