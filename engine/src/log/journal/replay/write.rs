//! Writes a journal's bytes to their segments, also on a full disk.

use std::cell::Cell;
use std::io;
use std::path::Path;

use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};

use super::file::SegmentFile;
use super::{LOGS_MAX, Patch, Stretch};
use crate::error::{LogError, OpenError, is_full};
use crate::log::FileKind;
use crate::log::dir::Reserve;
use crate::rt::{OpenMode, Rt};

/// The space in a log directory during a replay. Where blocks are copied on write, even a rewrite needs some.
pub(super) struct Room<'a> {
    rt: &'a Rt,
    root: &'a Path,
    reserve: Reserve,
    /// Whether a write has found the disk full. Bytes that a file has are then not written again.
    is_full: Cell<bool>,
}

impl<'a> Room<'a> {
    pub(super) fn of(rt: &'a Rt, root: &'a Path) -> Self {
        Self { rt, root, reserve: Reserve::for_replay(rt, root), is_full: Cell::new(false) }
    }

    pub(super) fn rt(&self) -> &Rt {
        self.rt
    }

    /// Writes and syncs the patches. Returns those that could not be written, and those of a partition that is also in
    /// another log directory.
    pub(super) fn write_all(&self, patches: Vec<Patch>) -> LocalBoxFuture<'_, Vec<Patch>> {
        Box::pin(async move {
            let writes = patches.into_iter().map(async |mut patch| {
                if patch.obstacle.is_none() {
                    patch.obstacle = self.write(&patch).await.err();
                }
                patch.is_left().then_some(patch)
            });
            let written = stream::iter(writes).buffer_unordered(LOGS_MAX);
            let mut left: Vec<Patch> = written.filter_map(std::future::ready).collect().await;
            // One log at a time, so that no more of the reserve is released than is needed.
            for patch in &mut left {
                let mut releases = 0;
                while patch.last.is_some()
                    && patch.obstacle.as_ref().is_some_and(OpenError::lacks_room)
                {
                    patch.obstacle = self.write(patch).await.err();
                    let lacks_room = patch.obstacle.as_ref().is_some_and(OpenError::lacks_room);
                    if lacks_room && !self.reserve.release(&mut releases).await {
                        break;
                    }
                }
            }
            left.retain(Patch::is_left);
            left
        })
    }

    /// Replaces a file durably, with space from the reserve if need be.
    pub(super) async fn replace_file(&self, path: &Path, contents: &[u8]) -> io::Result<()> {
        let mut releases = 0;
        loop {
            let written = self.note(self.rt.replace_file(path, contents).await);
            if !(written.as_ref().is_err_and(is_full) && self.reserve.release(&mut releases).await)
            {
                return written;
            }
        }
    }

    /// Makes room for the rest of the start again, if the replay has used it up.
    pub(super) async fn leave_for_start(&self) {
        if self.is_full.get() {
            Reserve::for_replay(self.rt, self.root).release_for_start().await;
        }
    }

    async fn write(&self, patch: &Patch) -> Result<(), OpenError> {
        for (base, stretches) in &patch.stretches {
            let path = FileKind::Log.path(&self.root.join(&patch.name), *base);
            let written = self.write_segment(&path, stretches, Some(*base) == patch.last).await;
            written.map_err(|error| LogError::io("write", &path, &error))?;
        }
        Ok(())
    }

    async fn write_segment(
        &self,
        path: &Path,
        stretches: &[Stretch],
        may_grow: bool,
    ) -> io::Result<()> {
        let mut file = SegmentFile::open(self.rt, path, OpenMode::ReadWrite).await?;
        let len = file.len;
        for Stretch { position, bytes, present } in stretches {
            // After a failed sync, bytes that the file seems to have may exist only in memory, and a later
            // sync would skip them. If there is no room to write them again, the log's recovery does that.
            let from = if self.is_full.get() { *present } else { 0 };
            self.note(file.write(self.rt, position + from as u64, &bytes[from..]).await)?;
        }
        // After a failed sync, the file's length may also exist only in memory, so set it again.
        file.file.truncate(if may_grow { file.len } else { len }).await?;
        file.file.sync().await?;
        file.file.close().await
    }

    fn note(&self, written: io::Result<()>) -> io::Result<()> {
        self.is_full.set(self.is_full.get() || written.as_ref().is_err_and(is_full));
        written
    }
}
