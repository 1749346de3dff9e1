//! Moves a partition to another log directory of its core.

use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use super::Partition;
use crate::error::LogError;
use crate::ids::Offset;
use crate::log::Throttle;
use crate::log::dir::LogDir;
use crate::log::dir_move::{DirMoveState, Ended, forget_note};

/// A move that has begun. Its holder must call [`DirMove::run`].
#[must_use]
pub struct DirMove {
    partition: Rc<Partition>,
    to: Rc<DirMoveState>,
}

/// The future replica: the copy of a partition in the target directory of a move.
#[derive(Clone)]
pub struct FutureReplica {
    /// The target log directory.
    pub log_dir: Rc<LogDir>,
    /// The bytes copied so far.
    pub size_bytes: u64,
    /// The offset up to which the copy is complete.
    pub log_end: Offset,
}

/// How a move ended.
#[derive(Clone)]
pub enum DirMoveOutcome {
    /// The partition is in the target directory. Its entries in the old directory must be
    /// [removed](LogDir::forget) once the controller knows.
    Moved {
        /// The old log directory.
        from: Rc<LogDir>,
    },
    /// The move was cancelled.
    Cancelled,
    /// The partition was closed first. The next start finds the partial copy.
    Interrupted,
}

impl Partition {
    /// The future replica, if a move is in progress.
    #[must_use]
    pub fn future(&self) -> Option<FutureReplica> {
        let to = self.log.dir_move.get()?;
        let (log_dir, log_end) = (to.target(), Offset(to.end()));
        Some(FutureReplica { log_dir, size_bytes: to.size_bytes(), log_end })
    }

    /// Begins to move the partition to `target`, and cancels any other move. On return the move is
    /// recorded on disk, so a restart resumes it. Returns `None` if the partition is already in
    /// `target` or moving there.
    ///
    /// # Errors
    /// When the copy cannot be made, or the log is closed.
    pub fn begin_move<'a>(
        self: &'a Rc<Self>,
        target: &'a Rc<LogDir>,
    ) -> LocalBoxFuture<'a, Result<Option<DirMove>, LogError>> {
        Box::pin(async move {
            self.check_open()?;
            if self.log.dir_move.get().is_some_and(|to| Rc::ptr_eq(&to.target(), target)) {
                return Ok(None);
            }
            self.call_off_move().await;
            if Rc::ptr_eq(&self.log_dir(), target) {
                return Ok(None);
            }
            let to = DirMoveState::begin(&self.log, target).await?;
            if Rc::ptr_eq(&self.log_dir(), target) {
                // An earlier move to the same directory has finished meanwhile.
                discard(&to).await;
                return Ok(None);
            }
            // Another move may have been requested meanwhile: the last request wins.
            self.call_off_move().await;
            self.log.dir_move.begin(&to);
            Ok(Some(DirMove { partition: Rc::clone(self), to }))
        })
    }

    /// Cancels the current move, if there is one, so that a restart does not resume it. A move in
    /// its last step finishes first.
    pub fn call_off_move(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(to) = self.log.dir_move.cancel() else { return };
            drop(self.log.append_lock.lock().await);
            discard(&to).await;
        })
    }

    /// Stops the current move, if there is one, without waiting. The copy is deleted if possible;
    /// otherwise the next start finds it.
    pub fn interrupt_move(&self) {
        drop(self.log.dir_move.cancel());
    }
}

impl DirMove {
    /// The partition that moves.
    #[must_use]
    pub fn partition(&self) -> &Rc<Partition> {
        &self.partition
    }

    /// Moves the partition at the rate of `throttle`, while it keeps serving.
    ///
    /// # Errors
    /// The partition stays in its old directory and keeps serving, except after
    /// [`LogError::Failed`].
    pub fn run(self, throttle: &Throttle) -> LocalBoxFuture<'_, Result<DirMoveOutcome, LogError>> {
        Box::pin(async move {
            let Self { partition, to } = self;
            let from = partition.log_dir();
            let ended = to.run(&partition.log, throttle).await;
            partition.log.dir_move.end(&to);
            match ended {
                Ok(Ended::Moved) => {
                    if !to.has_left_old_copy() {
                        keep(&partition).await;
                    }
                    Ok(DirMoveOutcome::Moved { from })
                }
                Ok(Ended::Cancelled) => {
                    discard(&to).await;
                    Ok(DirMoveOutcome::Cancelled)
                }
                Err(LogError::Closed) => Ok(DirMoveOutcome::Interrupted),
                // If the log failed, keep the copy: the next start resumes the move.
                Err(error @ LogError::Failed { .. }) => Err(error),
                Err(error) => {
                    discard(&to).await;
                    Err(error)
                }
            }
        })
    }
}

/// Writes a checkpoint of the new log directory, then deletes `moved.odradek`, which is no longer needed.
pub(super) async fn keep(partition: &Partition) {
    let place = partition.log.site.path();
    let kept = match partition.log.checkpoint().await {
        Ok(()) => forget_note(&partition.cx.rt, &place).await,
        Err(error) => Err(error),
    };
    match kept {
        Ok(()) | Err(LogError::Closed) => {}
        Err(error) => {
            let name = &*partition.name();
            tracing::warn!(
                partition = name,
                "failed to checkpoint the moved partition and delete its moved.odradek file: {error}"
            );
        }
    }
}

pub(super) async fn discard(to: &DirMoveState) {
    if let Err(error) = to.discard().await {
        tracing::warn!(
            "failed to delete the future replica of a move that did not complete: {error}"
        );
    }
}
