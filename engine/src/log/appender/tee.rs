//! Copies small appends to the journal in addition to the segment file.

use std::rc::Rc;

use super::{Appender, write_cache};
use crate::error::LogError;
use crate::log::journal::JournalSlot;

impl Appender {
    /// Decides whether the next `bytes` also go to the journal. The journal makes an append durable
    /// only if everything before it is synced or in the journal. So bytes that were written
    /// straight to the file, and are not synced yet, go to the journal as well.
    pub(super) fn choose_journal_or_file(&self, bytes: u64) {
        let Some(slot) = &self.slot else { return };
        let mut state = self.state.borrow_mut();
        let (limits, sync_at_once) = (slot.journal.limits(), self.policy.get().sync_at_once);
        let durable = state.positions.synced().max(state.positions.journaled());
        // A small append that follows large ones, such as a transaction's marker, is quicker in the journal.
        let is_small = bytes <= limits.append_bytes_max;
        let waiting = if is_small { state.positions.end() + bytes - durable } else { 0 };
        let threshold = if sync_at_once { limits.bypass_bytes } else { 0 };
        state.bypass.note_append(durable, waiting, threshold);
        let from = state.positions.journaling().max(state.positions.synced());
        let tee = |logs_min| {
            state.positions.committed() == state.positions.end()
                && slot.begin(self, from, state.positions.end() - from, bytes, logs_min)
                && self.catch_up(slot, from, state.positions.end())
        };
        if sync_at_once {
            state.tees = !state.bypass.is_on() && tee(1);
            return;
        }
        let now = self.cx.rt.now();
        state.tees = slot.journal.commit_times.are_short(now) && tee(write_cache::LOGS_MIN);
        if state.tees {
            state.waits_for_journal_since.get_or_insert(now);
        }
    }

    /// Copies the appended bytes `from..to` into the open journal entry. Returns false if some of them are no
    /// longer in memory.
    fn catch_up(&self, slot: &JournalSlot, from: u64, to: u64) -> bool {
        let mut at = from;
        while at < to {
            let Some(chunk) = self.tail.find(self.uid, at) else { return false };
            let bytes = chunk.bytes_from(at);
            slot.extend(bytes);
            at += bytes.len() as u64;
        }
        true
    }

    /// Records that everything below `end` is durable in the journal.
    pub(in crate::log) fn journaled(&self, end: u64) {
        let step = {
            let mut state = self.state.borrow_mut();
            if state.failed.is_some() || end <= state.positions.journaled() {
                return;
            }
            if let Some(began) = state.waits_for_journal_since.take()
                && let Some(slot) = &self.slot
            {
                slot.journal.commit_times.note(began, self.cx.rt.now());
            }
            state.positions.note_journaled(end)
        };
        self.advanced(step);
    }

    /// Falls back to syncing the segment file, for all appended bytes, because the journal accepts
    /// no more writes.
    pub(in crate::log) fn without_journal(self: &Rc<Self>) {
        {
            let mut state = self.state.borrow_mut();
            state.positions.cancel_journaling();
            state.sync_to = state.positions.end();
        }
        self.go_on();
        self.work.raise();
    }

    /// Whether the journal must keep this segment's bytes below `end`: they are not synced in the file, and
    /// the log is not [deleted](Appender::discard).
    pub(in crate::log) fn needs_journal(&self, end: u64) -> bool {
        let state = self.state.borrow();
        state.positions.synced() < end && state.failed.as_deref() != Some(&LogError::Closed)
    }

    /// Cancels this log's journal entries, so that they are not replayed after a crash. The caller must have
    /// synced all appended data.
    pub(in crate::log) async fn leave_journal(&self) -> Result<(), LogError> {
        match &self.slot {
            Some(slot) => slot.journal.void(slot).await,
            None => Ok(()),
        }
    }
}
