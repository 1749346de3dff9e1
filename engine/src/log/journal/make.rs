//! Creates and initializes a journal's file, or opens the one that another core has created.
//!
//! The file is usable as soon as it has its length. But the first write to a block also changes the
//! file system's metadata, and waits for that. So the unused half is filled with zeros, little by
//! little, and then the other one. If the process is killed before that is done, the next one
//! starts the filling again.

use std::io;
use std::rc::Rc;

use super::format::{self, Content, HEAD_BYTES, Head};
use super::writer::Writer;
use super::{BYTES_PER_UNUSED, FLYING_MIN, FRAME_BYTES, Journal, Member, Stage, size};
use crate::cx::LogMetrics;
use crate::error::is_full;
use crate::rt::{File, OpenMode};

/// A journal file that is ready for use.
struct Made {
    file: File,
    /// The file's writer, if this core has created the file.
    writer: Option<Box<Writer>>,
    /// A second handle without `O_DSYNC`, for filling the file with zeros. `None` if it is already
    /// filled.
    unfilled: Option<File>,
}

/// An empty journal file.
#[derive(Clone, Copy)]
struct Layout {
    half_bytes: u64,
    /// Whether every block has been written.
    is_filled: bool,
}

/// Tracks which blocks of a new journal file have never been written.
pub(super) struct Fresh {
    /// For each half of the file, how many bytes have been written at least once.
    written: [u64; 2],
    /// The half of the file that is being filled with zeros right now, if any.
    filling: Option<usize>,
    /// Whether a task is filling the unwritten blocks. The writer stays on its core until it ends.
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
    /// Starts using the journal on this core, if it exists or enough appends could have used it. The first
    /// frames wait for this.
    pub(super) fn join(self: &Rc<Self>, metrics: &Rc<LogMetrics>) {
        let shared = &self.shared;
        let creates = shared.stage() == Stage::Unused
            && shared.count_unused() > self.limits.get().bytes / BYTES_PER_UNUSED
            && shared.advance(Stage::Unused, Stage::Making);
        if !creates && shared.stage() != Stage::Ready {
            return;
        }
        self.member.get_or_init(|| Member { mailbox: shared.join(), metrics: Rc::clone(metrics) });
        self.state.borrow_mut().stage = Stage::Making;
        self.rt.spawn("journal making", Rc::clone(self).make(creates)).detach();
    }

    async fn make(self: Rc<Self>, creates: bool) {
        let path = self.path.display();
        let made = match creates {
            true => self.create_file().await,
            false => self.open_file(None, None).await,
        };
        let unfilled = match made {
            Ok(made) => self.ready(made),
            Err(error) => {
                tracing::warn!(%path, "failed to create the commit journal, appends continue without it: {error}");
                // This core has no entries in the journal, so it can simply do without.
                if creates {
                    self.shared.stop(Stage::Closed);
                }
                return self.leave(Stage::Closed);
            }
        };
        if let Some(file) = unfilled {
            if let Err(error) = self.fill(file).await {
                // Only log this: frame writes report their own errors.
                tracing::warn!(%path, "failed to prefill the commit journal with zeros, so its first writes will be slower: {error}");
            }
            self.change_fresh(|fresh| fresh.has_fill_task = false);
            self.moved.wake_all();
        }
    }

    fn ready(self: &Rc<Self>, made: Made) -> Option<File> {
        let mut state = self.state.borrow_mut();
        if state.stage != Stage::Making {
            // The journal was closed or failed meanwhile.
            return None;
        }
        self.shared.advance(Stage::Making, Stage::Ready);
        (state.stage, state.file, state.writer) = (Stage::Ready, Some(made.file), made.writer);
        drop(state);
        self.moved.wake_all();
        self.start();
        made.unfilled
    }

    async fn open_file(
        &self,
        writer: Option<Box<Writer>>,
        unfilled: Option<File>,
    ) -> io::Result<Made> {
        let file = self.rt.open(&self.path, OpenMode::WriteThrough).await?;
        Ok(Made { file, writer, unfilled })
    }

    /// Creates the file, or reuses that of an earlier run.
    async fn create_file(&self) -> io::Result<Made> {
        let limits = self.limits.get();
        let file = self.rt.open(&self.path, OpenMode::Create).await?;
        let generation = format::new_generation(&self.rt);
        let len = file.len().await?;
        // A file that has grown keeps its size, because one slow measurement may only mean a busy drive.
        let half = limits.halves().find(|half| 2 * half == len).unwrap_or(limits.half_bytes_min());
        let mut layout = self.lay_out(&file, len, half, generation).await?;
        let mut writes_max = FLYING_MIN;
        if limits.follows_drive() {
            (layout, writes_max) = self.fit_to_drive(&file, layout, generation).await?;
        }
        let Layout { half_bytes, is_filled } = layout;
        let unfilled = match is_filled {
            true => {
                file.close().await?;
                None
            }
            false => Some(file),
        };
        let (written, remain) = ([HEAD_BYTES as u64; 2], !is_filled);
        let fresh = Fresh { written, filling: None, has_fill_task: remain, remain };
        let maker = self.member().mailbox.id;
        let writer = Writer::new(half_bytes, writes_max, generation, fresh, maker);
        self.open_file(Some(writer), unfilled).await
    }

    /// Turns a file of `len` bytes without records into a durable, empty journal with halves of `half` bytes.
    async fn lay_out(
        &self,
        file: &File,
        len: u64,
        half: u64,
        generation: u64,
    ) -> io::Result<Layout> {
        let mut is_filled = false;
        if len == 2 * half {
            for at in [0, half] {
                let block = file.read_at(at, HEAD_BYTES).await?;
                is_filled |= Head::decode(&block).is_ok_and(|head| head.is_filled);
            }
        } else {
            self.allocate(file, len, 2 * half).await?;
        }
        // The process that created the file may have been killed before the file's length and directory entry
        // were durable. The length goes first: a head in a shorter file means that the file was cut.
        file.truncate(2 * half).await?;
        file.sync().await?;
        for start in [0, half] {
            let head = self.head(half, generation, Content::Unused, is_filled);
            file.write_at(Rc::new(head), HEAD_BYTES, start).await?;
        }
        file.sync().await?;
        self.rt.sync_dir(self.path.parent().unwrap_or(&self.path)).await?;
        Ok(Layout { half_bytes: half, is_filled })
    }

    /// Measures the drive, and enlarges the empty journal if the drive is fast. Also returns the most writes in
    /// flight.
    async fn fit_to_drive(
        &self,
        file: &File,
        mut layout: Layout,
        generation: u64,
    ) -> io::Result<(Layout, usize)> {
        let (limits, old) = (self.limits.get(), layout.half_bytes);
        let synced = self.rt.open(&self.path, OpenMode::WriteThrough).await?;
        let bytes_per_second = size::measure(&self.rt, &synced, old).await?;
        synced.close().await?;
        let space = self.rt.space(self.path.parent().unwrap_or(&self.path)).await?;
        let half = limits.half_bytes_for(bytes_per_second, space.free_bytes);
        if half > old {
            layout = match self.lay_out(file, 2 * old, half, generation).await {
                // A quota or another writer can withhold space that the file system reports as free.
                Err(error) if is_full(&error) => {
                    self.lay_out(file, file.len().await?, old, generation).await?
                }
                grown => grown?,
            };
        }
        let (path, bytes) = (self.path.display(), 2 * layout.half_bytes);
        let writes_max = limits.writes_for(bytes_per_second);
        tracing::info!(%path, bytes_per_second, bytes, writes_max, "sized the commit journal by its drive's rate");
        Ok((layout, writes_max))
    }

    /// Allocates the blocks of a file that has `len` bytes now, without writing them.
    async fn allocate(&self, file: &File, len: u64, bytes: u64) -> io::Result<()> {
        let space = self.rt.space(self.path.parent().unwrap_or(&self.path)).await?;
        if space.free_bytes < bytes * SPACE_FACTOR {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full"));
        }
        // An existing file has the wrong size. Its content was replayed at startup, so it can be
        // dropped.
        file.truncate(0).await?;
        if len > 0 {
            // An old head in a file of the new length would look like damage.
            file.sync().await?;
        }
        file.allocate(bytes).await
    }

    /// Writes zeros to the unwritten part, until nothing is left or the journal ends.
    async fn fill(&self, file: File) -> io::Result<()> {
        let half_bytes = self.state.borrow().writer.as_ref().map_or(0, |it| it.half_bytes);
        let mut zeros = self.rt.alloc(FRAME_BYTES);
        zeros.fill(0);
        let zeros = Rc::new(zeros);
        loop {
            // Wait until there is a region to fill. This is woken when the journal switches halves, closes or
            // fails.
            let gap = self.moved.until(0, || match self.next_gap(half_bytes) {
                Gap::InUse => {
                    self.state.borrow_mut().writer.iter_mut().for_each(|it| it.wants_switch = true);
                    self.work.raise();
                    None
                }
                Gap::At(half, at) => Some(Some((half, at))),
                Gap::None => Some(None),
            });
            let Some((half, at)) = gap.await else { break };
            let count = usize::try_from(half_bytes - at).unwrap_or(FRAME_BYTES).min(FRAME_BYTES);
            let (start, began) = (half as u64 * half_bytes + at, self.rt.now());
            self.change_fresh(|fresh| fresh.filling = Some(half));
            let written = file.write_at(Rc::clone(&zeros), count, start).await;
            self.change_fresh(|fresh| fresh.filled(half, at + count as u64));
            written?;
            // Pause between writes, because other syncs have to wait for these zeros.
            self.rt.sleep(FILL_PAUSES * (self.rt.now() - began)).await;
        }
        file.sync().await?;
        file.close().await?;
        self.change_fresh(|fresh| fresh.remain = fresh.written.iter().any(|at| *at < half_bytes));
        Ok(())
    }

    /// Records the progress of the filling, unless the journal has ended. The flush task may wait for it.
    fn change_fresh(&self, change: impl FnOnce(&mut Fresh)) {
        if let Some(writer) = &mut self.state.borrow_mut().writer {
            change(&mut writer.fresh);
            self.work.raise();
        }
    }

    /// The next unwritten region to fill with zeros.
    fn next_gap(&self, half_bytes: u64) -> Gap {
        let state = self.state.borrow();
        let Some(writer) = state.writer.as_ref().filter(|_| !state.closing) else {
            return Gap::None;
        };
        let mut next = Gap::None;
        for (half, at) in writer.fresh.written.into_iter().enumerate() {
            match at < half_bytes {
                true if writer.is_in_use(half) => next = Gap::InUse,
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
