//! The last steps of moving a log to another log directory, during which appends are blocked.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use futures_util::{FutureExt, TryFutureExt};
use lean::SortedMap;
use wire::primitives::Uuid;

use super::super::appender::AppenderSpec;
use super::super::dir::LogDir;
use super::super::recovery::EPOCHS_FILE;
use super::super::segment::{CurrentPath, Segment};
use super::super::{Log, text};
use super::copy::Copies;
use super::{DirMoveState, Note, SWITCH_BYTES};
use crate::error::{LogError, is_full};

/// The switch of a log to its copy.
pub(super) struct Switch<'a> {
    pub(super) log: &'a Rc<Log>,
    pub(super) to: &'a DirMoveState,
}

impl Switch<'_> {
    /// Copies the remainder and switches the log to the copy. Returns false if too much was
    /// appended to do that now.
    ///
    /// # Errors
    /// The log stays in its old directory. After `Failed`, it is unknown which directory has the
    /// log.
    pub(super) async fn run(&self, copies: &mut Copies<'_>) -> Result<bool, LogError> {
        let _segments = self.log.segments.lock.lock().await;
        let _appends = self.log.append_lock.lock().await;
        self.log.check_open()?;
        copies.reconcile(self.log).await?;
        if copies.behind(self.log) > 2 * SWITCH_BYTES {
            return Ok(false);
        }
        self.log.clear_leftover().await?;
        self.log.appender().drain().await?;
        copies.advance(self.log, None).await?;
        // Wait for tasks that are writing side files.
        let _files = self.log.side_files_lock.lock().await;
        let (fresh, segments) = copies.close_active(self.log).await?;
        copies.beside.advance(self.log, self.to, None).await?;
        self.write_epochs().await?;
        self.log.cancel_journal_entries().await?;
        self.leave_note(&fresh).await?;
        let mut spec =
            self.to.site.appender_spec(&fresh, self.log.log_end(), &self.log.config()).await?;
        spec.tail = Rc::clone(&self.log.site.tail);
        self.log.check_open()?;
        self.to.check()?;
        if self.to.is_cancelled() {
            return Ok(false);
        }
        let committing = Committing(self.log);
        let committed = self.commit_move().await;
        if committed.is_ok() {
            let (dir, place) = self.go_on(&fresh, segments, spec);
            std::mem::forget(committing);
            self.log.check_segments("a move to another log directory")?;
            self.retire(&dir, &place).await;
        } else {
            std::mem::forget(committing);
        }
        committed.map(|()| true)
    }

    async fn write_epochs(&self) -> Result<(), LogError> {
        let (rt, place) = (&self.log.site.cx.rt, self.to.site.path());
        let lines = self.log.epochs(|epochs| {
            let lines = epochs.entries().iter().map(|(epoch, start)| format!("{epoch} {start}"));
            lines.collect::<Vec<_>>()
        });
        let (path, text) = (place.join(EPOCHS_FILE), text::encode(lines.into_iter()));
        let written = rt.write_file(&path, text.as_bytes()).await;
        written.map_err(|error| LogError::io("write", &path, &error))
    }

    /// Durably writes `moved.odradek` with the log's state. This also syncs the copy's directory.
    async fn leave_note(&self, fresh: &Segment) -> Result<(), LogError> {
        let mut entry = self.log.entry_now();
        let (offsets, times) = fresh.index_counts();
        entry.index_entries = u32::try_from(offsets).unwrap_or(0);
        entry.time_index_entries = u32::try_from(times).unwrap_or(0);
        entry.txn_entries = u32::try_from(fresh.txn_count()).unwrap_or(0);
        let from = self.log.site.dir().contents().meta.directory_id.unwrap_or(Uuid::ZERO).0;
        let note = Note { from, id: self.to.id.0, entry };
        let path = self.to.site.path().join(Note::FILE);
        let written = self.log.site.cx.rt.replace_file(&path, &note.encode()).await;
        written.map_err(|error| LogError::io("write", &path, &error))
    }

    /// Renames the copy to the partition's directory name, which makes it the log.
    async fn commit_move(&self) -> Result<(), LogError> {
        let (rt, from, target) = (&self.log.site.cx.rt, self.to.site.path(), self.to.target());
        let path = target.partition_path(&self.log.site.topic, self.log.site.partition);
        let renamed = rt.rename(&from, &path).await;
        let is_renamed = renamed.is_ok();
        let error = match renamed {
            Ok(()) => match rt.sync_dir(target.path()).await {
                Ok(()) => {
                    self.to.site.place().moved_to(path);
                    return Ok(());
                }
                Err(error) => LogError::io("sync", target.path(), &error),
            },
            // Nothing has happened, so there is nothing to undo.
            Err(error) if is_full(&error) => return Err(LogError::io("rename", &from, &error)),
            Err(error) => LogError::io("rename", &from, &error),
        };
        // The rename may or may not be durable. This marker makes the next start discard the copy;
        // without it, records appended from now on could be lost.
        let stayed = self.log.site.path().join(Note::stayed(self.to.id));
        let failed = |error| LogError::io("write", &stayed, &error);
        let mark = || rt.replace_file(&stayed, b"").map_err(failed).boxed_local();
        if let Err(second) = self.log.create_with_room(&mark).await {
            return Err(self.log.fail(&format!("failed both to complete and to undo the move to another log directory: {error}; {second}")));
        }
        if is_renamed {
            // Rename the copy back so that it is discarded. If that fails too, the next start
            // discards it.
            drop(rt.rename(&path, &from).await);
        }
        Err(error)
    }

    /// Switches the in-memory log to the copy. Returns the old log directory and path.
    fn go_on(
        &self,
        fresh: &Rc<Segment>,
        segments: SortedMap<i64, Rc<Segment>>,
        spec: AppenderSpec,
    ) -> (Rc<LogDir>, Rc<CurrentPath>) {
        let (old, appender) = (self.log.segments.all(), self.log.appender());
        for segment in old.iter().rev() {
            self.log.forget(segment);
        }
        let next = self.log.appender_of(spec);
        if let Some(error) = appender.failure() {
            next.fail(error);
        }
        appender.rest();
        let dir = self.log.site.dir();
        let place = self.log.site.move_to(&self.to.site);
        dir.leave(self.log);
        self.log.segments.replace_all(segments);
        let closed = {
            let mut state = self.log.state.borrow_mut();
            state.active = Rc::clone(fresh);
            state.appender = next;
            state.epochs_file = None;
            state.closed
        };
        if !closed {
            self.log.site.dir().register(self.log);
            self.log.checkpoint_soon();
        }
        self.log.segments.forget_ends();
        // The copy may have outdated segments whose deletion is only scheduled in the old directory.
        self.log.compaction.set_has_outdated(true);
        // Count this as a truncation, so that compaction drops what it read from the old segments.
        self.log.truncations.set(self.log.truncations.get() + 1);
        self.log.note_change();
        for segment in &old {
            segment.unpin(&self.log.site.cx);
        }
        self.log.progressed();
        (dir, place)
    }

    /// Renames the log's old directory for deletion. If that fails, the next start recognizes it as outdated
    /// from `moved.odradek`.
    async fn retire(&self, dir: &Rc<LogDir>, place: &CurrentPath) {
        let rt = &self.log.site.cx.rt;
        let from = place.get();
        let to = dir.deleted_path(&self.log.site.topic, self.log.site.partition);
        let retired: io::Result<()> = async {
            place.set_moving(true);
            let renamed = dir.rename_or_remove(&from, &to).await;
            if renamed.is_ok() {
                place.moved_to(to.clone());
            }
            place.set_moving(false);
            renamed?;
            rt.sync_dir(dir.path()).await
        }
        .await;
        self.to.has_left_old_copy.set(retired.is_err());
        match retired {
            Ok(()) => {
                let delay = u64::try_from(self.log.config().file_delete_delay_ms).unwrap_or(0);
                dir.delete_later(vec![to], Duration::from_millis(delay));
            }
            Err(error) => tracing::error!(
                path = %from.display(), %error, "failed to remove the old directory of a moved partition, will retry at the next start"
            ),
        }
    }
}

/// Fails the log on a panic while the copy is being renamed, because it is then unknown which one
/// is the log.
struct Committing<'a>(&'a Log);

impl Drop for Committing<'_> {
    fn drop(&mut self) {
        // `fail` already logs the error.
        let _ = self.0.fail("a move was interrupted");
    }
}
