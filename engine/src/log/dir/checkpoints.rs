//! Decides when the checkpoint entries of a core's logs are renewed.
//!
//! An event, such as a new log, a roll or a new log start offset, renews only the entry of its own log. The
//! logs that were merely appended to follow together, once there is enough for a start to reread. Work that
//! somebody waits for has a task of its own, so it never queues behind these logs.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use lean::SortedSet;

use super::LogDir;
use super::ledger::Key;
use crate::error::LogError;
use crate::log::Log;
use crate::log::capture::capture_together;
use crate::log::checkpoint::Entry;
use crate::rt::Instant;
use crate::waiters::{TaskSlot, TaskSlotGuard, Waiters};

/// The checkpoints of one core in one log directory.
#[derive(Default)]
pub(super) struct Checkpoints {
    /// The logs that have changed since their last capture.
    changed: RefCell<SortedSet<Key>>,
    /// Bytes appended since all changed logs were last made due.
    appended: Cell<u64>,
    /// The weight of the entries that the background task has captured since then.
    weight: Cell<u64>,
    /// The bytes after which the changed logs are due again.
    due_after: Cell<u64>,
    /// When the checkpoints were last made due.
    last_due: Cell<Instant>,
    /// Whether the next run of the background task takes all changed logs.
    are_all_due: Cell<bool>,
    queues: [Queue; 2],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Urgency {
    Awaited,
    Background,
}

/// The work of one task.
#[derive(Default)]
struct Queue {
    logs: RefCell<SortedSet<Key>>,
    /// Counters of requested and completed checkpoints. One run serves all requests made before it began.
    requested: Cell<i64>,
    ended: Cell<i64>,
    task: TaskSlot,
    failure: RefCell<Option<LogError>>,
    done: Waiters,
}

impl Checkpoints {
    fn queue(&self, urgency: Urgency) -> &Queue {
        &self.queues[urgency as usize]
    }

    /// Forgets a log that is closed or deleted.
    pub(super) fn forget(&self, key: Key) {
        self.changed.borrow_mut().remove(&key);
        for queue in &self.queues {
            queue.logs.borrow_mut().remove(&key);
        }
    }
}

impl LogDir {
    /// Notes the first change of a log since its last capture.
    #[cold]
    pub(crate) fn note_changed(&self, log: &Log) {
        self.checkpoints.changed.borrow_mut().insert(log.key());
    }

    /// Counts bytes that a start would have to reread, and checkpoints the changed logs once there are enough.
    #[inline]
    pub(crate) fn note_appended(self: &Rc<Self>, bytes: u64) {
        let state = &self.checkpoints;
        state.appended.set(state.appended.get() + bytes);
        if state.appended.get() >= state.due_after.get() {
            self.checkpoint_if_due();
        }
    }

    /// Checkpoints less often if there are many producers or logs, so that a checkpoint costs only a fraction of
    /// the recovery work that it saves.
    #[cold]
    fn checkpoint_if_due(self: &Rc<Self>) {
        let state = &self.checkpoints;
        let logs = state.changed.borrow().len() as u64;
        let of_logs = (logs * CHECKPOINT_BYTES_PER_LOG).min(CHECKPOINT_BYTES_MAX);
        let due_after = CHECKPOINT_BYTES.max(state.weight.get() * 8).max(of_logs);
        state.due_after.set(due_after);
        if state.appended.get() >= due_after {
            self.request_all();
        }
    }

    /// Checkpoints the changed logs if that was last done long ago. Without an entry, a start cannot notice that
    /// a quiet log has lost its end. Called by the core's housekeeping.
    pub fn checkpoint_if_old(self: &Rc<Self>) {
        let state = &self.checkpoints;
        let is_current =
            || state.changed.borrow().is_empty() && self.ledger.unwritten.borrow().is_empty();
        if self.rt.now().since(state.last_due.get()) >= AGE_MAX && !is_current() {
            self.request_all();
        }
    }

    fn request_all(self: &Rc<Self>) -> i64 {
        let state = &self.checkpoints;
        state.last_due.set(self.rt.now());
        state.appended.set(0);
        state.weight.set(0);
        state.due_after.set(CHECKPOINT_BYTES);
        state.are_all_due.set(true);
        self.request(Urgency::Background)
    }

    /// Has the next awaited checkpoint list a log.
    pub(super) fn list_next(&self, log: &Log) {
        self.checkpoints.queue(Urgency::Awaited).logs.borrow_mut().insert(log.key());
    }

    /// Starts a checkpoint of one log in the background.
    pub(crate) fn checkpoint_soon(self: &Rc<Self>, log: &Log) {
        self.checkpoints.queue(Urgency::Background).logs.borrow_mut().insert(log.key());
        self.request(Urgency::Background);
    }

    /// Starts to write the entries that were dropped.
    pub(super) fn write_ledger_soon(self: &Rc<Self>) {
        self.request(Urgency::Background);
    }

    /// Writes a checkpoint of one log that covers everything up to now.
    ///
    /// # Errors
    /// Fails if the checkpoint cannot be written.
    pub(crate) fn checkpoint_of(
        self: &Rc<Self>,
        log: &Log,
    ) -> LocalBoxFuture<'_, Result<(), LogError>> {
        self.list_next(log);
        self.checkpoint_new()
    }

    /// Writes a checkpoint of the logs that were created on this core or have moved here.
    ///
    /// # Errors
    /// Fails if the checkpoint cannot be written.
    pub fn checkpoint_new(self: &Rc<Self>) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move { self.served(Urgency::Awaited, self.request(Urgency::Awaited)).await })
    }

    /// Writes a checkpoint of all logs that covers everything up to now.
    ///
    /// # Errors
    /// Fails if the checkpoint cannot be written.
    pub fn checkpoint(self: &Rc<Self>) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move { self.served(Urgency::Background, self.request_all()).await })
    }

    /// Writes the queued files of closed logs, and then this core's final checkpoint, which omits
    /// logs that the core never opened.
    ///
    /// # Errors
    /// Fails if the checkpoint cannot be written. The previous one is then unchanged.
    pub fn checkpoint_last(self: &Rc<Self>) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            self.write_left_behind().await?;
            self.ledger.drop_inherited();
            self.ledger_file.end();
            self.checkpoint().await
        })
    }

    /// Returns a ticket to wait for.
    fn request(self: &Rc<Self>, urgency: Urgency) -> i64 {
        let queue = self.checkpoints.queue(urgency);
        queue.requested.update(|count| count + 1);
        if let Some(guard) = queue.task.try_take() {
            self.rt.spawn("checkpoint", run(FailOnPanic(Rc::clone(self), urgency), guard)).detach();
        }
        queue.requested.get()
    }

    async fn served(&self, urgency: Urgency, ticket: i64) -> Result<(), LogError> {
        let queue = self.checkpoints.queue(urgency);
        queue.done.until(ticket - 1, || (queue.ended.get() >= ticket).then_some(())).await;
        queue.failure.borrow().clone().map_or(Ok(()), Err)
    }

    /// Captures the queue's logs, and writes their entries.
    async fn serve(self: &Rc<Self>, urgency: Urgency) -> Result<(), LogError> {
        let (state, mut weight, mut written) = (&self.checkpoints, 0, Ok(()));
        let mut keys = state.queue(urgency).logs.take();
        if urgency == Urgency::Background && state.are_all_due.take() {
            let requested = std::mem::replace(&mut keys, state.changed.take());
            keys.extend(requested);
            self.forget_outdated();
        }
        let mut keys = keys.into_iter().peekable();
        while keys.peek().is_some() {
            let group = keys.by_ref().take(GROUP).filter_map(|key| self.ledger.open_log(key));
            let (unsynced, logs): (Vec<_>, Vec<_>) =
                group.partition(|log| self.may_vanish(&log.site.path()));
            unsynced.iter().for_each(|log| self.list_next(log));
            weight += self.capture(&logs, urgency).await;
            // Little stays unwritten, because the next event would have to write it.
            if weight >= UNWRITTEN_BYTES[urgency as usize] && written.is_ok() {
                (weight, written) = (0, self.write_ledger().await);
            }
            self.rt.yield_now().await;
        }
        written?;
        self.write_ledger().await
    }

    /// Renews the entries of these logs, and returns their weight.
    async fn capture(&self, logs: &[Rc<Log>], urgency: Urgency) -> usize {
        let (state, weight) = (&self.checkpoints, Cell::new(0));
        let note = |log: &Log, captured: Option<_>| {
            weight.update(|sum| sum + captured.as_ref().map_or(0, Entry::weight));
            self.ledger.note(log, captured);
            // Another log of the same partition may have been opened meanwhile.
            if self.ledger.open_log(log.key()).is_some_and(|it| it.changes.any_uncaptured()) {
                self.note_changed(log);
            } else {
                state.changed.borrow_mut().remove(&log.key());
            }
        };
        // A sync of the file system also waits for other programs' data, which no event may do.
        let shares_sync = urgency == Urgency::Background && logs.len() >= SHARED_SYNC_MIN;
        capture_together(self, logs, shares_sync, &note).await;
        if urgency == Urgency::Background {
            state.weight.update(|sum| sum + weight.get() as u64);
        }
        weight.get()
    }
}

async fn run(task: FailOnPanic, _guard: TaskSlotGuard) {
    let FailOnPanic(dir, urgency) = &task;
    let queue = dir.checkpoints.queue(*urgency);
    while queue.ended.get() < queue.requested.get() {
        let serves = queue.requested.get();
        let result = dir.serve(*urgency).await;
        if let Err(error) = &result {
            tracing::warn!(%error, "failed to write a checkpoint of the logs, so recovery after a crash would take longer");
        }
        *queue.failure.borrow_mut() = result.err();
        queue.ended.set(serves);
        queue.done.wake_below(serves);
    }
}

/// Fails the requests that wait for a checkpoint task if that task panics.
struct FailOnPanic(Rc<LogDir>, Urgency);

impl Drop for FailOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let queue = self.0.checkpoints.queue(self.1);
            *queue.failure.borrow_mut() = Some(LogError::Closed);
            queue.ended.set(queue.requested.get());
            queue.done.wake_all();
        }
    }
}

/// A core checkpoints its changed logs after this many appended bytes, which bounds what startup must reread.
const CHECKPOINT_BYTES: u64 = 64 << 20;
/// Each changed log raises the number of bytes between checkpoints by this much, because each has files to
/// write and sync. `CHECKPOINT_BYTES_MAX` caps the total.
const CHECKPOINT_BYTES_PER_LOG: u64 = 1 << 20;
const CHECKPOINT_BYTES_MAX: u64 = 1 << 30;
const AGE_MAX: Duration = Duration::from_mins(5);
/// The most logs whose side files share a sync.
const GROUP: usize = 256;
/// For fewer logs, a sync of each side file is cheaper than one of the file system.
const SHARED_SYNC_MIN: usize = 16;
/// A task writes its entries once they have this weight, by [`Urgency`].
const UNWRITTEN_BYTES: [usize; 2] = [1 << 20, 32 << 10];
