//! Creates and initializes a journal's file.
//!
//! The file is usable as soon as it has its length. But the first write to a block also changes the
//! file system's metadata, and waits for that. So the unused half is filled with zeros, little by
//! little, and then the other one. If the process is killed before that is done, the next one
//! starts the filling again.

use std::io;
use std::rc::Rc;

use super::format::{HEAD_BYTES, Head};
use super::{FRAME_BYTES, Journal, Stage};
use crate::rt::{File, OpenMode};

/// A journal file that is ready for use.
struct Made {
    file: File,
    /// The highest generation in either half.
    generation: u64,
    /// A second handle without `O_DSYNC`, for filling the file with zeros. `None` if it is already
    /// filled.
    unfilled: Option<File>,
}

/// Tracks which blocks of a new journal file have never been written.
#[derive(Default)]
pub(super) struct Fresh {
    /// For each half of the file, how many bytes have been written at least once.
    written: [u64; 2],
    /// The half of the file that is being filled with zeros right now, if any.
    filling: Option<usize>,
    /// Whether a task is filling the unwritten blocks.
    has_fill_task: bool,
    /// Whether unwritten blocks remain.
    remain: bool,
}

/// The part of a journal file that was never written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Gap {
    None,
    /// The rest of the given half, from the given position on.
    At(usize, u64),
    /// Part of the active half, which cannot be filled while frames are written to it.
    InUse,
}

impl Journal {
    /// Creates the file, or opens the existing one. The first frames wait for this.
    pub(super) fn make(self: &Rc<Self>) {
        self.state.borrow_mut().stage = Stage::Making;
        let journal = Rc::clone(self);
        let making = async move {
            let unfilled = match journal.open_file().await {
                Ok(made) => journal.ready(made),
                Err(error) => {
                    // The journal is still empty, so it can simply be closed.
                    let path = journal.path.display();
                    tracing::warn!(%path, "failed to create the commit journal, appends continue without it: {error}");
                    journal.leave(Stage::Closed);
                    None
                }
            };
            if let Some(file) = unfilled {
                if let Err(error) = journal.fill(file).await {
                    // Only log this: frame writes report their own errors.
                    let path = journal.path.display();
                    tracing::warn!(%path, "failed to prefill the commit journal with zeros, so its first writes will be slower: {error}");
                }
                journal.state.borrow_mut().fresh.has_fill_task = false;
                journal.moved.wake_all();
            }
        };
        self.rt.spawn("journal making", making).detach();
    }

    fn ready(self: &Rc<Self>, made: Made) -> Option<File> {
        let mut state = self.state.borrow_mut();
        if state.stage != Stage::Making {
            // The journal was closed or failed meanwhile.
            return None;
        }
        (state.file, state.generation) = (Some(made.file), made.generation);
        state.stage = Stage::Ready;
        state.fresh.has_fill_task = made.unfilled.is_some();
        drop(state);
        self.moved.wake_all();
        self.start();
        made.unfilled
    }

    async fn open_file(&self) -> io::Result<Made> {
        let half = self.half_bytes();
        let file = self.rt.open(&self.path, OpenMode::Create).await?;
        let (mut generation, mut is_filled) = (0, false);
        if file.len().await? == 2 * half {
            for at in [0, half] {
                let block = file.read_at(at, HEAD_BYTES).await?;
                let Ok(head) = Head::decode(&block) else { continue };
                generation = generation.max(head.generation);
                is_filled |= head.is_filled;
            }
        } else {
            self.allocate(&file, 2 * half).await?;
        }
        let written = [HEAD_BYTES as u64; 2];
        self.state.borrow_mut().fresh = Fresh { written, remain: !is_filled, ..Fresh::default() };
        // The process that created the file may have been killed before the file's length and directory entry
        // were durable.
        file.truncate(2 * half).await?;
        for start in [0, half] {
            self.write_head(&file, start, generation, false).await?;
        }
        file.sync().await?;
        self.rt.sync_dir(self.path.parent().unwrap_or(&self.path)).await?;
        let unfilled = match is_filled {
            true => {
                file.close().await?;
                None
            }
            false => Some(file),
        };
        let file = self.rt.open(&self.path, OpenMode::WriteThrough).await?;
        Ok(Made { file, generation, unfilled })
    }

    /// Allocates the file's blocks without writing them.
    async fn allocate(&self, file: &File, bytes: u64) -> io::Result<()> {
        let space = self.rt.space(self.path.parent().unwrap_or(&self.path)).await?;
        if space.free_bytes < bytes * SPACE_FACTOR {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full"));
        }
        // An existing file has the wrong size. Its content was replayed at startup, so it can be
        // dropped.
        file.truncate(0).await?;
        file.allocate(bytes).await
    }

    /// Writes zeros to the unwritten part, until nothing is left or the journal ends.
    async fn fill(&self, file: File) -> io::Result<()> {
        let half_bytes = self.half_bytes();
        let mut zeros = self.rt.alloc(FRAME_BYTES);
        zeros.fill(0);
        let zeros = Rc::new(zeros);
        loop {
            // Wait until there is a region to fill. This is woken when a half of the journal becomes free,
            // and when the journal closes or fails.
            let gap = self.moved.until(0, || match self.next_gap(half_bytes) {
                Gap::InUse => {
                    self.clean_soon();
                    None
                }
                Gap::At(half, at) => Some(Some((half, at))),
                Gap::None => Some(None),
            });
            let Some((half, at)) = gap.await else { break };
            let count = usize::try_from(half_bytes - at).unwrap_or(FRAME_BYTES).min(FRAME_BYTES);
            let (start, began) = (half as u64 * half_bytes + at, self.rt.now());
            self.state.borrow_mut().fresh.filling = Some(half);
            let written = file.write_at(Rc::clone(&zeros), count, start).await;
            self.state.borrow_mut().fresh.filled(half, at + count as u64);
            self.moved.wake_all();
            written?;
            // Pause between writes, because other syncs have to wait for these zeros.
            self.rt.sleep(FILL_PAUSES * (self.rt.now() - began)).await;
        }
        file.sync().await?;
        file.close().await?;
        let mut state = self.state.borrow_mut();
        state.fresh.remain = state.fresh.written.iter().any(|written| *written < half_bytes);
        Ok(())
    }

    /// The next unwritten region to fill with zeros.
    fn next_gap(&self, half_bytes: u64) -> Gap {
        let state = self.state.borrow();
        if state.closing || state.stage != Stage::Ready {
            return Gap::None;
        }
        let mut next = Gap::None;
        for (half, at) in state.fresh.written.into_iter().enumerate() {
            let in_use = half == state.active && state.halves[half].end > 0;
            match at < half_bytes {
                true if in_use => next = Gap::InUse,
                true => return Gap::At(half, at),
                false => {}
            }
        }
        next
    }
}

impl Fresh {
    fn filled(&mut self, half: usize, end: u64) {
        self.written[half] = end;
        self.filling = None;
    }

    /// Notes that frames were written to a half, up to `end`.
    pub(super) fn used(&mut self, half: usize, end: u64) {
        self.written[half] = self.written[half].max(end);
    }

    /// Whether a write of zeros to this half is in flight. Frames must wait for it.
    pub(super) fn is_filling(&self, half: usize) -> bool {
        self.filling == Some(half)
    }

    /// Whether the filling task has ended, so that only frames are written.
    pub(super) fn is_settled(&self) -> bool {
        !self.has_fill_task
    }

    /// Whether every block is known to have been written.
    pub(super) fn is_filled(&self) -> bool {
        !self.remain
    }
}

/// The pause after each write of zeros, as a multiple of the write's duration.
const FILL_PAUSES: u32 = 2;
/// The journal is created only if the free disk space is at least this multiple of its size.
const SPACE_FACTOR: u64 = 4;
