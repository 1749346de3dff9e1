//! Steps that find the disk full when the log can no longer reject them.
//!
//! An append gets its space before it is accepted. But a file system that copies on write, such as btrfs, needs
//! more to write the block, and any file system may need some to rename a file. Such a step waits for space.
//! Tasks that could free some must not wait for it in turn, so they get `DiskFull` meanwhile.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;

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
