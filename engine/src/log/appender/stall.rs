//! Steps that find the disk full when the log can no longer reject them.
//!
//! An append gets its space before it is accepted. But a file system that copies on write, such as btrfs, needs
//! more to write the block, and any file system may need some to rename a file. Such a step waits for space.
//! Tasks that could free some must not wait for it in turn, so they get `DiskFull` meanwhile.

use std::cell::Cell;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::{LocalBoxFuture, select};

use super::{Appender, REJECT_AFTER_FAILURE};
use crate::error::{LogError, is_full};
use crate::log::{FileKind, Log};
use crate::rt::{DmaBuf, File, Wait};

/// The steps of one appender's log that wait for space.
#[derive(Default)]
pub(super) struct Stall {
    writes: Cell<u8>,
    /// Changes of the files, which hold the log's locks.
    changes: Cell<u8>,
    /// Whether the log is about to be deleted, for which a waiting append must release its lock.
    is_abandoned: Cell<bool>,
}

/// Counts a step while it waits.
struct Counted<'a>(&'a Cell<u8>);

impl Appender {
    /// Repeats a write that has found the disk full, until it has space. The buffer has all bytes of its
    /// blocks, so it does not matter which of them an earlier attempt has written.
    pub(in crate::log) fn write_with_room<'a>(
        &'a self,
        file: &'a File,
        (buf, len): (Rc<DmaBuf>, usize),
        start: u64,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let mut wait = self.cx.rt.wait_in(&self.segment.path(FileKind::Log));
            let mut counted = None;
            loop {
                let error = match file.write_at(Rc::clone(&buf), len, start).await {
                    Err(error) if is_full(&error) => error,
                    done => return done,
                };
                if counted.is_none() {
                    counted = Some(Counted::new(&self.stall.writes));
                    self.cx.metrics.disk_full.inc();
                    self.moved.wake_all();
                }
                let until = self.cx.rt.now() + Wait::PAUSE_MAX + REJECT_AFTER_FAILURE;
                self.state.borrow_mut().rejection = Some(Box::new((until, self.disk_full())));
                // A deleted log must close its file, which frees its space.
                if self.failure().is_some() || !wait.pause(&error).await {
                    return Err(error);
                }
            }
        })
    }

    /// Ends the wait of an append for earlier writes, which may be waiting for the space that the log occupies.
    pub(in crate::log) fn abandon(&self) {
        self.stall.is_abandoned.set(true);
        self.moved.wake_all();
    }

    /// Waits until the file and the core's memory have room for `bytes` more, unless the log is abandoned.
    pub(super) fn wait_for_room(&self, bytes: u64) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            let room = pin!(async {
                let in_file = || self.room_for(bytes).map(|has| has.then_some(())).transpose();
                self.moved.until(0, in_file).await?;
                self.cx.dirty.room().await;
                // The appender may have failed while this call waited for memory.
                self.failure().map_or(Ok(()), Err)
            });
            let closed = || self.stall.is_abandoned.get().then_some(Err(LogError::Closed));
            select(room, pin!(self.moved.until(0, closed))).await.factor_first().0
        })
    }

    /// Whether a write waits for space.
    pub(crate) fn is_stalled(&self) -> bool {
        self.stall.writes.get() > 0
    }

    pub(super) fn disk_full(&self) -> LogError {
        LogError::DiskFull { log: Arc::clone(&self.log) }
    }
}

impl Log {
    /// Repeats a step in the middle of a change of the files, as long as it finds the disk full and the log is
    /// open. The step must not sync what it cannot write again.
    pub(in crate::log) fn with_room<'a, 'b>(
        &'a self,
        step: &'a dyn Fn() -> LocalBoxFuture<'b, Result<(), LogError>>,
    ) -> LocalBoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let (appender, mut wait) =
                (self.appender(), self.site.cx.rt.wait_in(&self.site.path()));
            let mut counted = None;
            loop {
                match step().await {
                    Err(error) if error.lacks_room() && self.check_open().is_ok() => {
                        counted.get_or_insert_with(|| Counted::new(&appender.stall.changes));
                        if !wait.pause(&io::Error::other(error.clone())).await {
                            return Err(error);
                        }
                    }
                    done => return done,
                }
            }
        })
    }

    /// Cancels the log's journal entries. The caller holds the append lock, and has synced the log.
    ///
    /// # Errors
    /// If the journal has failed. `DiskFull` if the log is closed while its directory is stalled: the journal
    /// may be waiting for the space that the log's deletion frees.
    pub(in crate::log) fn cancel_journal_entries(
        &self,
    ) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            let (appender, rt) = (self.appender(), &self.site.cx.rt);
            let _counted = Counted::new(&appender.stall.changes);
            let gives_up = pin!(async {
                while self.check_open().is_ok() || !rt.is_stalled(self.site.dir().path()) {
                    rt.sleep(Wait::PAUSE_MAX).await;
                }
                Err(appender.disk_full())
            });
            select(pin!(appender.leave_journal()), gives_up).await.factor_first().0
        })
    }

    /// Whether a change of the files waits for space, and keeps the log's locks meanwhile.
    pub(crate) fn is_locked_by_stall(&self) -> bool {
        self.appender().stall.changes.get() > 0
    }
}

impl<'a> Counted<'a> {
    fn new(count: &'a Cell<u8>) -> Self {
        count.set(count.get() + 1);
        Self(count)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}
