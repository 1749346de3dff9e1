//! The logs that a core has open in a directory, and their checkpoint entries.
//!
//! `checkpoints` decides when entries are renewed, and `ledger_file` writes them.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use lean::{SortedMap, SortedSet};
use wire::primitives::Uuid;

use super::kafka::TopicPartition;
use super::{CheckpointOffsets, LogDir};
use crate::ids::{Offset, PartitionId, TopicId};
use crate::log::Log;
use crate::log::checkpoint::Entry;

/// A log's topic id and partition.
pub(super) type Key = (Uuid, i32);

/// One core's open logs and checkpoint entries in one log directory.
#[derive(Default)]
pub(super) struct Ledger {
    open: RefCell<SortedMap<Key, Weak<Log>>>,
    entries: RefCell<SortedMap<Key, Known>>,
    /// The logs whose entries were changed or dropped since the file was last written.
    pub(super) unwritten: RefCell<SortedSet<Key>>,
    /// The offsets of logs that were closed cleanly or were not opened.
    closed: RefCell<SortedMap<TopicPartition, CheckpointOffsets>>,
    /// Logs that could not be opened.
    unopened: RefCell<SortedSet<Key>>,
    /// The cores that no longer exist, and whose files can go once this core's has their entries.
    pub(super) missing_cores: RefCell<Vec<u16>>,
}

struct Known {
    entry: Entry,
    /// Whether the entry comes from an earlier run and has not been updated by this one, or its log has moved
    /// to another core.
    inherited: bool,
}

impl Ledger {
    /// Removes a log from the open logs but keeps its checkpoint entry.
    pub(super) fn leave(&self, key: Key) {
        self.open.borrow_mut().remove(&key);
    }

    /// Removes the checkpoint entry of a log that is not open here. Returns whether there was one.
    pub(super) fn forget(&self, key: Key) -> bool {
        if self.open.borrow().contains_key(&key) {
            return false;
        }
        self.unopened.borrow_mut().remove(&key);
        self.drop_entry(key)
    }

    fn drop_entry(&self, key: Key) -> bool {
        let is_dropped = self.entries.borrow_mut().remove(&key).is_some();
        self.unwritten.borrow_mut().extend(is_dropped.then_some(key));
        is_dropped
    }

    fn set_entry(&self, entry: Entry, inherited: bool) {
        self.unwritten.borrow_mut().insert(entry.key());
        self.entries.borrow_mut().insert(entry.key(), Known { entry, inherited });
    }

    pub(super) fn open_log(&self, key: Key) -> Option<Rc<Log>> {
        self.open.borrow().get(&key).and_then(Weak::upgrade)
    }

    pub(super) fn entry(&self, key: Key) -> Option<Entry> {
        self.entries.borrow().get(&key).map(|known| known.entry.clone())
    }

    /// The logs that have an entry, in order.
    pub(super) fn keys(&self) -> Vec<Key> {
        self.entries.borrow().keys().copied().collect()
    }

    /// Whether this run has described the log's end in its entry.
    pub(super) fn has_own_entry(&self, key: Key) -> bool {
        let is_own = |it: &Known| !it.inherited && it.entry.segment != Entry::NO_SEGMENT;
        self.entries.borrow().get(&key).is_some_and(is_own)
    }

    /// Drops the entries of the logs that this core has never opened, or that have moved to another core.
    pub(super) fn drop_inherited(&self) {
        self.entries.borrow_mut().retain(|_, known| !known.inherited);
    }

    /// Updates an open log's entry. Without a new capture, the previous entry is kept.
    pub(super) fn note(&self, log: &Log, captured: Option<Entry>) {
        let key = log.key();
        if !self.open.borrow().get(&key).is_some_and(|open| std::ptr::eq(open.as_ptr(), log)) {
            // The log was closed or deleted meanwhile.
            return;
        }
        let is_known = self.entries.borrow().contains_key(&key);
        // The log start offset is valid even if the rest could not be captured, or was captured a while ago.
        let log_start = log.noted_log_start();
        if let Some(entry) = captured.or_else(|| (!is_known).then(|| log.bare_entry())) {
            return self.set_entry(Entry { log_start, ..entry }, false);
        }
        let mut entries = self.entries.borrow_mut();
        if let Some(known) = entries.get_mut(&key).filter(|it| it.entry.log_start != log_start) {
            known.entry.log_start = log_start;
            self.unwritten.borrow_mut().insert(key);
        }
    }

    /// Lowers the high watermark of a log's entry to `to`, if the entry shows committed records from offset `end`
    /// on. Returns whether it did.
    fn lower_committed(&self, key: Key, end: i64, to: i64) -> bool {
        let mut entries = self.entries.borrow_mut();
        let entry = entries.get_mut(&key).map(|known| &mut known.entry);
        let Some(entry) = entry.filter(|it| it.offset.min(it.high_watermark) > end) else {
            return false;
        };
        entry.high_watermark = to;
        self.unwritten.borrow_mut().insert(key);
        true
    }

    /// Like `forget`, but keeps an entry that this run has written.
    pub(super) fn forget_inherited(&self, key: Key) -> bool {
        let is_inherited = self.entries.borrow().get(&key).is_some_and(|known| known.inherited);
        is_inherited && self.forget(key)
    }
}

impl LogDir {
    /// Makes a log part of the checkpoint.
    pub(crate) fn register(&self, log: &Rc<Log>) {
        self.ledger.open.borrow_mut().insert(log.key(), Rc::downgrade(log));
        self.ledger.unopened.borrow_mut().remove(&log.key());
        self.note_changed(log);
    }

    /// Registers a log that was just opened, and starts a checkpoint if that lets another core drop its entry.
    pub(crate) fn register_opened(self: &Rc<Self>, log: &Rc<Log>) {
        self.register(log);
        if self.has_foreign_entry(log.key()) {
            self.checkpoint_soon(log);
        }
    }

    /// Unregisters a log. `last` is the final checkpoint entry of a closed log; a deleted log has none.
    pub(crate) fn unregister(&self, log: &Log, last: Option<Entry>) {
        let key = log.key();
        self.ledger.open.borrow_mut().remove(&key);
        self.checkpoints.forget(key);
        match last {
            Some(entry) => {
                self.ledger.set_entry(entry, false);
                self.ledger.closed.borrow_mut().insert(log.topic_partition(), log.positions());
            }
            None => drop(self.ledger.drop_entry(key)),
        }
    }

    /// Unregisters a log that moves to another core, and returns its checkpoint entry. The entry stays here
    /// too, until it is [forgotten](LogDir::forget) or the node shuts down cleanly.
    pub(crate) fn begin_core_move(&self, log: &Log) -> Option<Entry> {
        self.ledger.leave(log.key());
        self.forget_new_owner(log.key());
        self.ledger.closed.borrow_mut().remove(&log.topic_partition());
        let mut entries = self.ledger.entries.borrow_mut();
        let known = entries.get_mut(&log.key())?;
        known.inherited = true;
        Some(known.entry.clone())
    }

    /// Registers a log that comes from another core, with its checkpoint entry from there.
    pub(crate) fn finish_core_move(&self, log: &Rc<Log>, entry: Option<Entry>) {
        self.register(log);
        entry.into_iter().for_each(|entry| self.ledger.set_entry(entry, false));
        self.list_next(log);
    }

    /// Keeps the earlier checkpoint entries of a log that cannot be opened. The directory is then
    /// not marked as cleanly shut down.
    pub fn leave_unopened(&self, topic: &str, topic_id: TopicId, partition: PartitionId) {
        self.ledger.unopened.borrow_mut().insert((topic_id.0, partition.0));
        self.keep_notes(topic, topic_id, partition);
    }

    /// Leaves a log that Odradek does not serve unchanged, and keeps its checkpoint entries. If the directory
    /// was marked as cleanly shut down at startup, it can be marked so again.
    pub fn leave_untouched(&self, topic: &str, topic_id: TopicId, partition: PartitionId) {
        if self.contents.clean.is_none() {
            self.ledger.unopened.borrow_mut().insert((topic_id.0, partition.0));
        }
        self.keep_notes(topic, topic_id, partition);
    }

    fn keep_notes(&self, topic: &str, topic_id: TopicId, partition: PartitionId) {
        let (ledger, contents) = (&self.ledger, &self.contents);
        if let Some(entry) = contents.best_entry(topic_id, partition.0) {
            ledger.set_entry(entry, false);
        }
        let name = (topic.to_owned(), partition.0);
        let noted = |offsets: &SortedMap<TopicPartition, i64>| offsets.get(&name).copied();
        let positions = CheckpointOffsets {
            recovery_point: noted(&contents.recovery_points).unwrap_or(0),
            high_watermark: noted(&contents.high_watermarks).unwrap_or(0),
            log_start: noted(&contents.log_starts).unwrap_or(0),
            cleaned_through: noted(&contents.cleaned_through),
        };
        ledger.closed.borrow_mut().insert(name, positions);
    }

    /// The offset up to which an earlier run had a log synced and committed in this directory. Records above the
    /// high watermark may have been truncated since.
    #[must_use]
    pub fn committed_end(&self, topic_id: TopicId, partition: PartitionId) -> Option<Offset> {
        let entries = self.contents.entries_of(topic_id, partition.0);
        entries.map(|entry| Offset(entry.offset.min(entry.high_watermark))).max()
    }

    /// Durably lowers a log's [committed end](LogDir::committed_end) to `to`, if it is above `end`. This only edits the
    /// existing entry and does not capture the log's state, so the caller may hold the log's locks.
    pub(in crate::log) async fn lower_committed_end(self: &Rc<Self>, log: &Log, end: i64, to: i64) {
        // A failed write is only logged, because a full disk must not keep a follower from truncating.
        if self.ledger.lower_committed(log.key(), end, to)
            && let Err(error) = Box::pin(self.write_ledger()).await
        {
            tracing::warn!(log = &*log.site.name, %error, "failed to write a checkpoint before a truncation, so a start after a crash may report the truncated records as lost");
        }
    }

    /// Whether this core could open all of its logs in this directory.
    #[must_use]
    pub fn opened_all(&self) -> bool {
        self.ledger.unopened.borrow().is_empty()
    }

    /// The logs that this core has open here.
    pub(crate) fn open_logs(&self) -> Vec<Rc<Log>> {
        self.ledger.open.borrow().values().filter_map(Weak::upgrade).collect()
    }

    /// Loads the entries of this core's checkpoint from the last run. They are kept until their
    /// logs are opened.
    pub(super) fn inherit(&self, entries: impl Iterator<Item = Entry>) {
        entries.for_each(|entry| self.ledger.set_entry(entry, true));
    }

    /// Offsets of all logs that this core has or had open, for the files that Kafka reads.
    #[must_use]
    pub fn positions(&self) -> SortedMap<TopicPartition, CheckpointOffsets> {
        self.each_position().collect()
    }

    /// The same for a loop that waits between logs. Of two entries with one name, the later counts.
    pub fn each_position(
        &self,
    ) -> impl Iterator<Item = (TopicPartition, CheckpointOffsets)> + use<> {
        let open: Vec<_> = self.ledger.open.borrow().values().cloned().collect();
        let open = open.into_iter().filter_map(|log| log.upgrade());
        let closed = self.ledger.closed.borrow().clone();
        closed.into_iter().chain(open.map(|log| (log.topic_partition(), log.positions())))
    }
}
