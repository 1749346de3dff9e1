//! Fails a log if a change to it is interrupted halfway.

use crate::log::Log;

/// A guard that is held while the log is half changed. After an interrupted change nothing may be
/// appended or acknowledged. So dropping the guard before [`Unfinished::done`], in a panic or
/// because the task was cancelled, fails the log.
#[must_use]
pub(super) struct Unfinished<'a> {
    log: &'a Log,
    what: &'static str,
    done: bool,
}

impl<'a> Unfinished<'a> {
    /// Begins a change. `what` names it in the error message.
    pub(super) fn begin(log: &'a Log, what: &'static str) -> Self {
        Self { log, what, done: false }
    }

    /// Marks the change as complete.
    pub(super) fn done(mut self) {
        self.done = true;
    }
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if !self.done {
            // `fail` reports the error itself.
            let _ = self.log.fail(&format!("{} was interrupted", self.what));
        }
    }
}
