//! Closes the journal. Each core syncs its logs and leaves, and after the last one the file is marked as empty,
//! and wiped.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use super::format::{Content, HEAD_BYTES};
use super::shared::Request;
use super::wipe::{Wiping, write_zeros};
use super::writer::Writer;
use super::{Journal, Stage, State};
use crate::error::LogError;
use crate::rt::File;

impl Journal {
    /// Syncs this core's logs that have bytes in the journal, and adds no more. The journal is empty and closed
    /// once this has succeeded on every core.
    ///
    /// # Errors
    /// Fails if the journal holds data that could not be synced to its log, or if it cannot be
    /// written.
    pub(crate) async fn close(self: &Rc<Self>) -> Result<(), LogError> {
        self.state.borrow_mut().closing = true;
        self.moved.wake_all();
        // Appends bypass the journal by now, but a log that is truncated meanwhile adds an entry that cancels
        // its earlier ones, and the writer may switch halves.
        while self.wait_for(State::may_leave).await? && !self.state.borrow().is_leaving {
            for index in 0..2 {
                self.clean_half(index, 0, self.shared.cores()).await?;
            }
            let mut state = self.state.borrow_mut();
            if state.may_leave() {
                (state.halves, state.is_leaving) = (Default::default(), true);
                drop(state);
                self.request(Request::Leave(Arc::clone(&self.member().mailbox)));
            }
        }
        self.wait_for(|state| state.has_left).await?;
        match self.shared.stage() {
            Stage::Failed => Err(LogError::Closed),
            _ => Ok(()),
        }
    }

    /// Waits until `is_done` and returns true, or returns false if this core does not use the journal.
    async fn wait_for(&self, is_done: impl Fn(&State) -> bool) -> Result<bool, LogError> {
        let done = self.moved.until(0, || {
            let state = self.state.borrow();
            match state.stage {
                Stage::Unused | Stage::Closed => Some(Ok(false)),
                Stage::Failed => Some(Err(LogError::Closed)),
                Stage::Making => None,
                Stage::Ready => is_done(&state).then_some(Ok(true)),
            }
        });
        done.await
    }

    /// Takes the writer for good, if this core has it and all cores have left.
    pub(super) fn take_closing_writer(&self) -> Option<Box<Writer>> {
        self.state.borrow_mut().writer.take_if(|writer| writer.is_closing())
    }

    /// Marks both halves as unused, wipes them, and closes the file.
    pub(super) async fn retire(&self, writer: &Writer) {
        let (file, is_filled) = (self.state.borrow_mut().file.take(), writer.fresh.is_filled());
        let retired = async {
            let file = file.expect("a journal that is used has a file");
            self.write_heads(&file, writer, Content::Unused).await?;
            let is_wiped = is_filled && self.wipe_all(&file, writer).await.is_ok();
            file.close().await?;
            match is_wiped {
                true => Ok(()),
                // The file is empty, but was never fully initialized or still has old records. The next start
                // creates a new one.
                false => self.rt.remove_file(&self.path).await,
            }
        };
        match retired.await {
            Ok(()) => {
                self.shared.stop(Stage::Closed);
                self.leave(Stage::Closed);
            }
            // The file may still be marked as in use, so the directory must not count as cleanly shut down.
            Err(error) => self.fail(&format!("cannot close it: {error}")),
        }
    }

    async fn wipe_all(&self, file: &File, writer: &Writer) -> io::Result<()> {
        for bytes in writer.used_ranges() {
            write_zeros(&self.rt, file, bytes).await?;
        }
        self.write_heads(file, writer, Content::Zeros).await
    }

    async fn write_heads(&self, file: &File, writer: &Writer, content: Content) -> io::Result<()> {
        // If a crash left only the older half in use, the next start would replay entries that the newer
        // half cancels.
        for start in writer.halves_by_age() {
            let head =
                self.head(writer.half_bytes, writer.generation, content, writer.fresh.is_filled());
            file.write_at(Rc::new(head), HEAD_BYTES, start).await?;
        }
        Ok(())
    }
}

impl State {
    fn may_leave(&self) -> bool {
        self.is_settled()
            && self.wiping == Wiping::Paused
            && self.writer.as_ref().is_none_or(|writer| writer.fresh.is_settled())
    }
}
