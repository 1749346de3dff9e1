//! Switches between the two halves of the journal file. The full half is then "cleaned": all logs with data
//! in it are synced, so that it can be reused.

use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream;

use super::format::HEAD_BYTES;
use super::{Appender, Half, Journal, Stage};
use crate::error::LogError;
use crate::rt::File;

impl Journal {
    /// Switches to the other half of the journal once that half is free, and starts syncing the logs of this
    /// one. Returns false if the journal has failed; the other half then keeps its contents.
    pub(super) async fn switch(self: &Rc<Self>) -> bool {
        let other = {
            let mut state = self.state.borrow_mut();
            state.clean_now = false;
            let old = state.active;
            let end = state.halves[old].end;
            state.fresh.used(old, end);
            if state.halves[old].frames > 0 {
                state.halves[old].cleaning = true;
                let cleaning = clean(Rc::clone(self), old);
                self.rt.spawn("journal cleaning", cleaning).detach();
            }
            1 - old
        };
        self.moved
            .until(0, || {
                let state = self.state.borrow();
                let is_free = !state.halves[other].cleaning && !state.fresh.is_filling(other);
                (is_free || state.stage == Stage::Failed).then_some(())
            })
            .await;
        let mut state = self.state.borrow_mut();
        if state.stage == Stage::Failed {
            return false;
        }
        state.generation += 1;
        state.active = other;
        state.halves[other] = Half { end: HEAD_BYTES as u64, ..Half::default() };
        true
    }

    /// Writes and syncs every log that has bytes in a half, so that the half can be reused.
    async fn clean_half(&self, index: usize) -> Result<(), LogError> {
        let owners = self.state.borrow().halves[index].owners.clone();
        let began = self.rt.now();
        for (number, part) in owners.chunks(WRITES_MAX).enumerate() {
            let written = number * WRITES_MAX;
            while !self.is_due(index, written, &owners, self.rt.now() - began) {
                self.rt.sleep(PAUSE).await;
            }
            let writes = part.iter().map(|(owner, end)| owner.write_through(*end));
            stream::iter(writes).buffer_unordered(WRITES_MAX).collect::<()>().await;
        }
        if owners.len() >= TOGETHER_MIN {
            let files_max = owners[0].0.cx.open_files.max();
            for part in owners.chunks(files_max.max(TOGETHER_MIN)) {
                self.sync_together(part).await;
            }
        }
        let syncs = owners.iter().map(|(owner, end)| owner.sync_through(*end));
        let mut syncs = stream::iter(syncs).buffer_unordered(SYNCS_MAX);
        while let Some(synced) = syncs.next().await {
            synced?;
        }
        Ok(())
    }

    /// Whether it is time to write more of the logs that have data in a journal half, `written` of which are
    /// done. These writes delay appends, so they are spread out: over four fifths of the time that the other
    /// half takes to fill equally, or over [`CLEANING`] if that is shorter.
    fn is_due(
        &self,
        index: usize,
        written: usize,
        owners: &[(Rc<Appender>, u64)],
        elapsed: Duration,
    ) -> bool {
        let state = self.state.borrow();
        let is_short = owners.first().is_some_and(|(owner, _)| owner.cx.dirty.is_nearly_full());
        if is_short || state.closing || state.stage != Stage::Ready {
            return true;
        }
        let (half, other) = (&state.halves[index], &state.halves[1 - index]);
        let taken = if state.active == index { 0 } else { other.end };
        let (written, logs) = (written as u64, owners.len() as u64);
        written * half.end * 4 <= taken * logs * 5
            || u128::from(written) * CLEANING.as_micros() <= u128::from(logs) * elapsed.as_micros()
    }

    /// Syncs many logs at once.
    async fn sync_together(&self, owners: &[(Rc<Appender>, u64)]) {
        let mut files: Vec<File> = Vec::with_capacity(owners.len());
        for (owner, _) in owners {
            match owner.file().await {
                Ok(file) => files.push(file),
                // Fall back to one sync per log, which also reports the error.
                Err(_) => return,
            }
        }
        let covered: Vec<u64> = owners.iter().map(|(owner, _)| owner.written_end()).collect();
        let dir = self.path.parent().unwrap_or(&self.path);
        let result = self.rt.sync_files(dir, &files).await;
        for ((owner, _), covered) in owners.iter().zip(covered) {
            owner.synced_with_others(covered, &result);
        }
        if let Some((owner, _)) = owners.first() {
            owner.cx.metrics.syncs.inc();
        }
    }

    /// Syncs all logs with bytes in the journal, and marks the journal file as empty.
    pub(super) async fn empty(self: &Rc<Self>) -> Result<(), LogError> {
        let (file, generation, is_filled) = loop {
            self.moved
                .until(0, || {
                    let state = self.state.borrow();
                    let settled = state.stage != Stage::Making
                        && state.fresh.is_settled()
                        && state.is_settled();
                    (settled || state.stage == Stage::Failed).then_some(())
                })
                .await;
            if self.state.borrow().stage == Stage::Failed {
                return Err(LogError::Closed);
            }
            for index in 0..2 {
                self.clean_half(index).await?;
            }
            let mut state = self.state.borrow_mut();
            // Appends bypass the journal by now, but a log that was truncated meanwhile may have added an
            // entry that cancels its earlier ones.
            if state.is_settled() {
                state.stage = Stage::Closed;
                state.halves = <[Half; 2]>::default();
                break (state.file.take(), state.generation, state.fresh.is_filled());
            }
        };
        self.work.raise();
        let Some(file) = file else { return Ok(()) };
        let retired = self.retire(file, generation, is_filled).await;
        if retired.is_err() {
            // The file may still be marked as in use, so the directory must not count as cleanly
            // shut down.
            self.state.borrow_mut().stage = Stage::Failed;
        }
        retired
    }

    /// Marks both halves as unused, and closes the file.
    async fn retire(&self, file: File, generation: u64, is_filled: bool) -> Result<(), LogError> {
        let failed = |error| LogError::io("close", &self.path, &error);
        for start in [0, self.half_bytes()] {
            self.write_head(&file, start, generation, false).await.map_err(failed)?;
        }
        file.close().await.map_err(failed)?;
        if !is_filled {
            // The file is empty and was never fully initialized, and the next start creates a new
            // one.
            self.rt.remove_file(&self.path).await.map_err(failed)?;
        }
        Ok(())
    }
}

async fn clean(journal: Rc<Journal>, index: usize) {
    match journal.clean_half(index).await {
        Ok(()) => {
            let mut state = journal.state.borrow_mut();
            state.halves[index] = Half::default();
            // Appends that already wait for memory will not request again that the journal's logs be flushed,
            // so check for a memory shortage here.
            let mut owners = state.half().owners.iter();
            let is_short = owners.next().is_some_and(|(owner, _)| owner.cx.dirty.is_half_full());
            state.clean_now |= is_short;
        }
        // The half may hold the only copy of some records, so it must not be reused.
        Err(error) => journal.fail(&error.to_string()),
    }
    journal.moved.wake_all();
    journal.work.raise();
}

/// With at least this many logs, one sync of the file system is cheaper than one sync per log.
const TOGETHER_MIN: usize = 8;
/// The longest time over which the segment writes for one journal half are spread.
const CLEANING: Duration = Duration::from_secs(2);
/// How often to check whether more logs of a half are due to be written.
const PAUSE: Duration = Duration::from_millis(5);
/// Logs that are written to at a time.
const WRITES_MAX: usize = 16;
/// Logs that are synced at a time.
const SYNCS_MAX: usize = 4;
