//! Makes file operations wait out a shortage, so that their callers never see it.
//!
//! | the lack of | what happens |
//! |---|---|
//! | descriptors or kernel memory | every operation of [`Rt`] and [`File`](super::File) waits, and is repeated |
//! | space or inodes | the caller gets the error, because it may be the task that would free them. It rejects its work, or [waits](Wait) if it cannot go back |
//!
//! A sync that has failed is never repeated: the kernel has dropped what it could not write. The pauses are no
//! [hang](super::hangs). They end with the shortage, or with the [shutdown](Rt::end_waits).

use std::future::Future;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use super::Rt;
use super::hangs::Operations;
use crate::error::{is_out_of_files, is_short, words};

/// The pauses between the attempts of one operation. After a second of them, its directory is
/// [stalled](Rt::is_stalled) until this is dropped.
pub struct Wait {
    rt: Rt,
    operations: Option<Rc<Operations>>,
    /// The sum of the pauses so far.
    waited: Duration,
}

impl Wait {
    /// The longest pause.
    pub const PAUSE_MAX: Duration = Duration::from_millis(250);

    pub(super) fn new(rt: Rt, operations: Option<Rc<Operations>>) -> Self {
        Self { rt, operations, waited: Duration::ZERO }
    }

    /// Pauses after an attempt that failed with `error`. Returns whether to make another.
    pub fn pause<'a>(&'a mut self, error: &io::Error) -> LocalBoxFuture<'a, bool> {
        let was_stalled = self.is_stalled();
        if was_stalled && self.rt.watch().has_ended_waits.get() {
            return Box::pin(async { false });
        }
        let pause = self.waited.clamp(PAUSE_MIN, Self::PAUSE_MAX);
        self.waited += pause;
        if !was_stalled
            && self.is_stalled()
            && let Some(Operations { dir, .. }) = self.operations.as_deref()
            && dir.stalled.fetch_add(1, Ordering::Relaxed) == 0
        {
            let (path, error) = (dir.path().display(), words(error));
            tracing::warn!(%path, "file operations wait until a shortage ends: {error}");
        }
        Box::pin(async move {
            self.rt.sleep(pause).await;
            true
        })
    }

    fn is_stalled(&self) -> bool {
        self.waited > STALL
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        if self.is_stalled()
            && let Some(Operations { dir, .. }) = self.operations.as_deref()
            && dir.stalled.fetch_sub(1, Ordering::Relaxed) == 1
        {
            tracing::info!(path = %dir.path().display(), "file operations no longer wait");
        }
    }
}

impl Rt {
    /// Begins the wait of an operation on `path`.
    #[must_use]
    pub fn wait_in(&self, path: &Path) -> Wait {
        Wait::new(self.clone(), self.watch().of(path))
    }

    /// Whether an operation of any core has waited for more than a second in the
    /// [watched](Rt::watch_dirs) directory that holds `path`.
    #[must_use]
    pub fn is_stalled(&self, path: &Path) -> bool {
        self.watch().of(path).is_some_and(|it| it.dir.stalled.load(Ordering::Relaxed) > 0)
    }

    /// Lets this core's operations fail once they are stalled, so that a shutdown ends.
    pub fn end_waits(&self) {
        self.watch().has_ended_waits.set(true);
    }

    /// Runs an operation on `path` under the watch, as often as it lacks a descriptor or memory.
    pub(super) fn repeated<'a, T: 'a, F: Future<Output = io::Result<T>> + 'a>(
        &'a self,
        path: &'a Path,
        operation: impl Fn() -> F + 'a,
    ) -> LocalBoxFuture<'a, io::Result<T>> {
        self.repeated_if(path, is_short, Box::new(move || self.watched(path, operation())))
    }

    /// Like [`Rt::repeated`], for an operation that opens something in order to sync it. Only the lack of a
    /// descriptor shows that the sync has not begun.
    pub(super) fn repeated_sync<'a, F: Future<Output = io::Result<()>> + 'a>(
        &'a self,
        path: &'a Path,
        operation: impl Fn() -> F + 'a,
    ) -> LocalBoxFuture<'a, io::Result<()>> {
        self.repeated_if(path, is_out_of_files, Box::new(move || self.watched(path, operation())))
    }

    fn repeated_if<'a, T: 'a>(
        &'a self,
        path: &'a Path,
        may_repeat: fn(&io::Error) -> bool,
        operation: Box<dyn Fn() -> LocalBoxFuture<'a, io::Result<T>> + 'a>,
    ) -> LocalBoxFuture<'a, io::Result<T>> {
        Box::pin(async move {
            let mut wait = None;
            loop {
                match operation().await {
                    Err(error)
                        if may_repeat(&error)
                            && wait
                                .get_or_insert_with(|| self.wait_in(path))
                                .pause(&error)
                                .await => {}
                    done => return done,
                }
            }
        })
    }
}

const PAUSE_MIN: Duration = Duration::from_millis(2);
/// Shorter waits are common with a low limit on open files, and are no reason to move a leader.
const STALL: Duration = Duration::from_secs(1);
