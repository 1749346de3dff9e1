//! Writes a core's [checkpoint file](crate::log::checkpoint).
//!
//! Changed entries are appended. Once the file has doubled, a background task writes a new one beside it, piece by
//! piece, while appends to the old one go on. The first write of a run, and the one after a failure, also make a
//! new file, because the end of the old one is in doubt.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use lean::SortedSet;

use super::LogDir;
use super::ledger::Key;
use crate::error::LogError;
use crate::log::checkpoint::{Amendment, Checkpoint, Head};
use crate::rt::{File, OpenMode};
use crate::waiters::FifoLock;

/// One core's checkpoint file in one log directory.
#[derive(Default)]
pub(super) struct LedgerFile {
    /// `None` while nothing may be appended.
    end: Cell<Option<End>>,
    /// The length at which the file is replaced.
    replace_at: Cell<u64>,
    /// While a new file is written: the logs whose entries have been appended to the old one since it began.
    meanwhile: RefCell<Option<SortedSet<Key>>>,
    /// Whether the node shuts down.
    is_last: Cell<bool>,
    /// Held while a new file is written; taken before `appending`.
    replacing: FifoLock,
    appending: FifoLock,
}

/// Where the next amendment goes.
#[derive(Clone, Copy)]
struct End {
    id: u64,
    position: u64,
}

/// What a write is about to make durable.
struct Due {
    logs: SortedSet<Key>,
    missing_cores: Vec<u16>,
}

impl LedgerFile {
    /// Makes the next write replace the file, so that no damage after a clean shutdown looks like a torn write.
    pub(super) fn end(&self) {
        self.is_last.set(true);
    }
}

impl LogDir {
    /// Makes the entries durable as they are now.
    ///
    /// # Errors
    /// Any file system error. The file may then have some of the changes.
    pub(super) async fn write_ledger(self: &Rc<Self>) -> Result<(), LogError> {
        let file = &self.ledger_file;
        let written = match self.append_changes().await {
            Some(appended) => appended,
            None => {
                let _replacing = file.replacing.lock().await;
                match self.append_changes().await {
                    Some(appended) => appended,
                    None => self.replace_ledger_file().await,
                }
            }
        };
        if file.end.get().is_some_and(|end| end.position >= file.replace_at.get()) {
            // After a failure too, the next attempt waits until the file has grown again.
            file.replace_at.update(|len| 2 * len);
            self.rt.spawn("checkpoint compaction", Rc::clone(self).compact_ledger()).detach();
        }
        written.map_err(|error| LogError::io("write", &self.ledger_path(), &error))
    }

    async fn compact_ledger(self: Rc<Self>) {
        let _replacing = self.ledger_file.replacing.lock().await;
        if !self.ledger_file.is_last.get()
            && let Err(error) = self.replace_ledger_file().await
        {
            let path = self.ledger_path();
            tracing::warn!(path = %path.display(), %error, "failed to compact a checkpoint file, will retry once it has grown");
        }
    }

    /// `None` if there is no file to append to.
    async fn append_changes(&self) -> Option<io::Result<()>> {
        let state = &self.ledger_file;
        let _appending = state.appending.lock().await;
        let mut end = state.end.get().filter(|_| !state.is_last.get())?;
        if self.ledger.unwritten.borrow().is_empty()
            && self.ledger.missing_cores.borrow().is_empty()
        {
            return Some(Ok(()));
        }
        let file = match self.rt.open(&self.ledger_path(), OpenMode::ReadWrite).await {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(error) => return Some(Err(error)),
        };
        state.end.set(None);
        let due = self.take_due();
        if let Some(meanwhile) = &mut *state.meanwhile.borrow_mut() {
            meanwhile.extend(due.logs.iter().copied());
        }
        let appended = async {
            let mut logs = due.logs.iter().copied().peekable();
            while logs.peek().is_some() {
                self.write_amendment(&file, &mut end, &mut logs).await?;
                file.sync().await?;
            }
            state.end.set(Some(end));
            Ok(())
        };
        let appended = appended.await;
        drop(file);
        Some(self.conclude(due, appended).await)
    }

    /// Writes all entries to a new file, which replaces the old one. The caller holds `replacing`.
    async fn replace_ledger_file(&self) -> io::Result<()> {
        let temporary = self.ledger_path().with_extension("checkpoint.tmp");
        self.ledger_file.meanwhile.replace(Some(SortedSet::new()));
        let replaced = self.replace_through(&temporary).await;
        self.ledger_file.meanwhile.take();
        if replaced.is_err() {
            // On a full disk, the part that was written would keep the last free space.
            drop(self.rt.remove_file(&temporary).await);
        }
        replaced
    }

    async fn replace_through(&self, temporary: &Path) -> io::Result<()> {
        let (state, rt) = (&self.ledger_file, &self.rt);
        let file = rt.open(temporary, OpenMode::Create).await?;
        if file.len().await? > 0 {
            file.truncate(0).await?;
        }
        let head = Head { generation: self.contents.generation, id: rt.random_u64() };
        let mut end = End { id: head.id, position: 0 };
        self.write_part(&file, &mut end, &head.encode()).await?;
        let mut logs = self.ledger.keys().into_iter().peekable();
        while logs.peek().is_some() {
            self.write_amendment(&file, &mut end, &mut logs).await?;
        }
        if end.position > AMENDMENT_BYTES as u64 {
            // Events do not wait for this part.
            file.sync().await?;
        }
        let _appending = state.appending.lock().await;
        let (due, meanwhile) = (self.take_due(), state.meanwhile.take().unwrap_or_default());
        let replaced = async {
            let mut logs = meanwhile.iter().chain(due.logs.iter()).copied().peekable();
            while logs.peek().is_some() {
                self.write_amendment(&file, &mut end, &mut logs).await?;
            }
            // Otherwise damage to the last entries would look like a torn write.
            self.write_amendment(&file, &mut end, &mut logs).await?;
            file.sync().await?;
            file.close().await?;
            state.end.set(None);
            rt.rename(temporary, &self.ledger_path()).await?;
            rt.sync_dir(self.path()).await?;
            state.end.set(Some(end));
            state.replace_at.set(end.position + end.position.max(GROWTH_MIN));
            Ok(())
        };
        let replaced = replaced.await;
        self.conclude(due, replaced).await
    }

    /// Writes the current entries of the next `logs`, as many as one amendment takes.
    async fn write_amendment(
        &self,
        file: &File,
        end: &mut End,
        logs: &mut dyn Iterator<Item = Key>,
    ) -> io::Result<()> {
        let mut amendment =
            Amendment { id: end.id, position: end.position, ..Amendment::default() };
        let mut weight = 0;
        while weight < AMENDMENT_BYTES
            && let Some(key) = logs.next()
        {
            match self.ledger.entry(key) {
                Some(entry) => {
                    weight += entry.weight();
                    amendment.entries.push(entry);
                }
                None => {
                    weight += size_of::<Key>();
                    amendment.dropped.push((key.0.0, key.1));
                }
            }
        }
        self.write_part(file, end, &amendment.encode()).await
    }

    async fn write_part(&self, file: &File, end: &mut End, part: &[u8]) -> io::Result<()> {
        let (buf, len) = self.rt.copied(part);
        file.write_at(buf, len, end.position).await?;
        end.position += len as u64;
        Ok(())
    }

    fn take_due(&self) -> Due {
        Due { logs: self.ledger.unwritten.take(), missing_cores: self.ledger.missing_cores.take() }
    }

    async fn conclude(&self, due: Due, written: io::Result<()>) -> io::Result<()> {
        if written.is_ok() {
            // An entry that has changed again may not be durable yet.
            let unwritten = &self.ledger.unwritten;
            let logs = due.logs.into_iter().filter(|key| !unwritten.borrow().contains(key));
            self.supersede(logs.collect(), due.missing_cores).await;
        } else {
            self.ledger.unwritten.borrow_mut().extend(due.logs);
            self.ledger.missing_cores.borrow_mut().extend(due.missing_cores);
        }
        written
    }

    fn ledger_path(&self) -> PathBuf {
        self.path().join(Checkpoint::file_name(self.rt.core().0))
    }
}

/// An amendment ends with the entry that takes it to this weight. Encoding it takes less than a millisecond.
const AMENDMENT_BYTES: usize = 256 << 10;
/// A file is replaced no sooner than after this many appended bytes, which are 256 events.
const GROWTH_MIN: u64 = 1 << 20;
