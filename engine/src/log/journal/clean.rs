//! "Cleans" a half of the journal file that gets no more frames: each core syncs its logs with data in it, so
//! that it can be reused.

use std::rc::Rc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::flush::FailOnPanic;
use super::shared::Request;
use super::{Appender, FRAME_BYTES, HALF_AGE, HALF_BYTES_MIN, Half, Journal, Stage, State};
use crate::error::LogError;
use crate::rt::{File, Instant};

impl Journal {
    /// Requests a switch of halves if this core's bytes in the active one are old, or hold memory that is
    /// needed. Otherwise returns when they will be old.
    #[inline(always)]
    pub(super) fn switch_if_due(self: &Rc<Self>) -> Option<Instant> {
        let state = &mut *self.state.borrow_mut();
        if state.is_cleaning() {
            return None;
        }
        let half = state.halves.iter_mut().find(|half| half.since.is_some())?;
        let is_alone = state.clean_now && self.shared.cores() == 1;
        // A switch would make all cores sync their logs. Writing its own is enough to free this core's memory.
        if state.clean_now && !is_alone && !state.is_writing_out {
            // A failed log writes nothing more, so it would be picked again at once.
            let owners = half.owners.iter().filter(|(owner, _)| owner.failure().is_none());
            let owners = owners.filter(|(owner, end)| owner.written_end() < *end);
            let owners: Vec<_> = owners.cloned().collect();
            if !owners.is_empty() {
                (state.clean_now, state.is_writing_out) = (false, true);
                self.rt.spawn("journal cleaning", write_out(Rc::clone(self), owners)).detach();
            }
        }
        if !is_alone {
            // The age is checked again when the frames have landed.
            let due = half.since.filter(|_| state.in_flight.is_empty())? + HALF_AGE;
            if self.rt.now() < due {
                return Some(due);
            }
        }
        half.since = None;
        self.shared.send(Request::Switch { generation: half.generation }, &mut state.writer);
        None
    }

    /// Starts syncing this core's logs in a half that holds `bytes` from `cores` cores.
    pub(super) fn begin_cleaning(self: &Rc<Self>, index: usize, bytes: u64, cores: usize) {
        let mut state = self.state.borrow_mut();
        // A core that leaves has synced everything.
        if !state.is_leaving {
            (state.clean_now, state.halves[index].cleaning) = (false, true);
            self.rt.spawn("journal cleaning", clean(Rc::clone(self), index, bytes, cores)).detach();
        }
    }

    /// Writes and syncs every log of this core that has bytes in a half, so that the half can be reused.
    pub(super) async fn clean_half(
        &self,
        index: usize,
        bytes: u64,
        cores: usize,
    ) -> Result<(), LogError> {
        let owners = self.state.borrow().halves[index].owners.clone();
        let began = self.rt.now();
        for (number, part) in owners.chunks(WRITES_MAX).enumerate() {
            let written = number * WRITES_MAX;
            while !self.is_due((index, bytes), written, &owners, self.rt.now() - began) {
                // Polls, because the pace depends on the time and on every append.
                self.rt.sleep(PAUSE).await;
            }
            write_through(part).await;
        }
        // A sync of the file system also waits for the writes of all other cores, and each of them would
        // repeat it.
        if owners.len() >= TOGETHER_MIN * cores.max(1) {
            let files_max = owners[0].0.cx.open_files.max();
            for part in owners.chunks(files_max.max(TOGETHER_MIN)) {
                self.sync_together(part).await;
            }
        }
        sync_each(&owners).await
    }

    /// Has the appends of all cores bypass the journal, because a failed log has records only here. The sooner,
    /// the more room is left for cancelling entries.
    pub(in crate::log) fn stop_appends(&self, error: &LogError) {
        if self.shared.stage() == Stage::Ready && self.shared.block() {
            let path = self.path.display();
            tracing::error!(%path, %error, "a partition failed with records that are synced only in the commit journal; the journal keeps them, and the other partitions sync their own files until this node restarts");
            self.work.raise();
        }
    }

    /// Keeps a half for the next start to replay.
    fn block(self: &Rc<Self>, index: usize, error: &LogError) {
        self.stop_appends(error);
        self.state.borrow_mut().halves[index].cleaning = false;
        self.request(Request::Blocked { half: index });
    }

    /// Once the journal is blocked, syncs this core's logs in their own files. No cleaning would do that.
    pub(super) fn notice_blocked(&self) {
        if !self.shared.is_blocked() || self.state.borrow().is_blocked {
            return;
        }
        let owners: Vec<_> = {
            let mut state = self.state.borrow_mut();
            state.is_blocked = true;
            state.halves.iter().flat_map(|half| half.owners.iter().cloned()).collect()
        };
        owners.iter().for_each(|(owner, _)| owner.without_journal());
    }

    /// Whether it is time to write more of the logs that have data in a journal half, `written` of which are
    /// done. These writes delay appends, so they are spread out: over three quarters of the time that the other
    /// half takes to fill equally, or over [`CLEANING`] if that is shorter.
    fn is_due(
        &self,
        (index, bytes): (usize, u64),
        written: usize,
        owners: &[(Rc<Appender>, u64)],
        elapsed: Duration,
    ) -> bool {
        let state = self.state.borrow();
        let is_short = owners.first().is_some_and(|(owner, _)| owner.cx.dirty.is_nearly_full());
        if is_short || state.closing || state.stage != Stage::Ready {
            return true;
        }
        let taken = self.shared.used_since(index);
        let (written, logs) = (written as u64, owners.len() as u64);
        // A half is full once the next frame does not fit. All writes must be due by then, or appends would wait.
        const { assert!(HALF_BYTES_MIN * 3 <= (HALF_BYTES_MIN - FRAME_BYTES as u64) * 4) };
        written * bytes * 3 <= taken * logs * 4
            || u128::from(written) * CLEANING.as_micros() <= u128::from(logs) * elapsed.as_micros()
    }

    /// Syncs many logs at once.
    async fn sync_together(&self, owners: &[(Rc<Appender>, u64)]) {
        let owners: Vec<_> = owners.iter().filter(|(it, end)| it.needs_journal(*end)).collect();
        if owners.is_empty() {
            return;
        }
        let mut files: Vec<File> = Vec::with_capacity(owners.len());
        for (owner, _) in &owners {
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
}

impl State {
    /// Whether logs of this core are being synced so that a half can be reused.
    pub(super) fn is_cleaning(&self) -> bool {
        self.halves.iter().any(|half| half.cleaning)
    }

    /// Checks for a memory shortage after logs were written. Appends that already wait for memory will not
    /// request again that the journal's logs be flushed.
    fn check_memory(&mut self) {
        let mut owners = self.halves.iter().flat_map(|half| &half.owners);
        self.clean_now |= owners.next().is_some_and(|(owner, _)| owner.cx.dirty.is_half_full());
    }
}

async fn clean(journal: Rc<Journal>, index: usize, bytes: u64, cores: usize) {
    // Without this core's report, all cores would wait for the half forever.
    let _guard = FailOnPanic(Rc::clone(&journal));
    match journal.clean_half(index, bytes, cores).await {
        Ok(()) => {
            journal.state.borrow_mut().halves[index] = Half::default();
            journal.state.borrow_mut().check_memory();
            journal.request(Request::Cleaned { from: journal.member().mailbox.id, half: index });
        }
        // The half may hold the only copy of some records, so it must not be reused.
        Err(error) => journal.block(index, &error),
    }
    journal.moved.wake_all();
}

/// Writes logs without syncing them, to free their memory.
async fn write_out(journal: Rc<Journal>, owners: Vec<(Rc<Appender>, u64)>) {
    write_through(&owners).await;
    journal.state.borrow_mut().is_writing_out = false;
    journal.state.borrow_mut().check_memory();
    journal.work.raise();
}

/// Syncs each log up to its position. A log that is deleted meanwhile, or fails afterwards, is no error.
async fn sync_each(owners: &[(Rc<Appender>, u64)]) -> Result<(), LogError> {
    let syncs = owners.iter().map(async |(owner, end)| match owner.sync_with_room(*end).await {
        Err(error) if owner.needs_journal(*end) => Err(error),
        _ => Ok(()),
    });
    stream::iter(syncs).buffer_unordered(SYNCS_MAX).try_collect().await
}

async fn write_through(owners: &[(Rc<Appender>, u64)]) {
    let writes = owners.iter().map(|(owner, end)| owner.write_through(*end));
    stream::iter(writes).buffer_unordered(WRITES_MAX).collect::<()>().await;
}

/// With at least this many logs for each core that has some in a half, one sync of the file system is
/// cheaper than one sync per log.
const TOGETHER_MIN: usize = 8;
/// The longest time over which the segment writes for one journal half are spread.
const CLEANING: Duration = Duration::from_secs(2);
/// How often to check whether more logs of a half are due to be written.
const PAUSE: Duration = Duration::from_millis(5);
/// Logs that are written to at a time.
const WRITES_MAX: usize = 16;
/// Logs that are synced at a time.
const SYNCS_MAX: usize = 4;
