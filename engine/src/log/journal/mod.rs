//! A core's commit journal in one log directory: many small durable appends, one sync.
//!
//! An append of a few kilobytes costs a write and a sync of its log's file, and a hundred logs cannot share
//! that cost. So small appends also go to the journal. Everything that the core's logs append while one frame
//! is being written forms the next frame, whose write acknowledges those appends. The file has two halves
//! that are used in turn. Cleaning a half means syncing all logs with data in it, so that it can be reused. A
//! frame is one `O_DSYNC` write, because an fdatasync after each write would need a kernel thread and twice
//! the CPU. The logs' own files get the same bytes later, in larger writes, and are synced when the journal
//! needs its space again. The journal file is created once and never grows. Once all its blocks have been
//! written ([`make`]), its writes wait for no file system metadata, which pays off even for a single log.
//!
//! ```text
//! append ─┬─▶ the log's chunk ─────────────── written when large, or when the half is cleaned ─▶ file
//!         └─▶ frame ─▶ half in use ─────────▶ durable
//!                          │ full, or old: the other half is used
//!                          └─ every log in it synced ─▶ may be used again
//! ```
//!
//! After a crash, the journal is replayed into the segment files before any log is opened
//! ([`replay`]). A clean shutdown leaves it empty. Large appends go directly to their files, since
//! the journal would only write them twice. No append waits for space in the journal: while it is
//! full, appends go directly to their files too.
//!
//! [`replay`]: mod@replay

mod clean;
mod flush;
mod format;
mod make;
mod replay;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use wire::primitives::Uuid;

use self::format::{FRAME_HEAD_BYTES, FrameSum, HEAD_BYTES, Head, Target};
use self::make::Fresh;
pub use self::replay::OnDamage;
pub(crate) use self::replay::{check, replay};
use super::appender::Appender;
use crate::buf::BLOCK;
use crate::error::LogError;
use crate::rt::{DmaBuf, File, Instant, Rt};
use crate::waiters::{Signal, Waiters};

/// The journal's size, and the conditions for using it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalLimits {
    /// The size of each core's journal file in each log directory. 0 disables the journal.
    pub bytes: u64,
    /// The largest append that goes to the journal. It is capped at half of `FRAME_BYTES`, because writing a
    /// larger append twice costs more than syncing its segment file.
    pub append_bytes_max: u64,
    /// The journal is used only if at least this many logs are appended to at about the same time.
    pub logs_min: usize,
}

impl JournalLimits {
    /// No journal.
    pub const OFF: Self = Self { bytes: 0, append_bytes_max: 0, logs_min: 0 };
}

/// Whether a file of this name in a log directory is a core's journal.
#[must_use]
pub fn is_journal(name: &str) -> bool {
    core_of(name).is_some()
}

/// The core that a journal file with this name belongs to.
fn core_of(name: &str) -> Option<u16> {
    name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.parse().ok()
}

/// Whether a core's journal may hold records that their logs do not have, as after a crash.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn may_hold_records(mut file: impl Read + Seek) -> io::Result<bool> {
    let half = file.seek(SeekFrom::End(0))? / 2;
    for start in [0, half] {
        let mut block = Vec::with_capacity(HEAD_BYTES);
        file.seek(SeekFrom::Start(start))?;
        file.by_ref().take(HEAD_BYTES as u64).read_to_end(&mut block)?;
        if Head::decode(&block).is_ok_and(|head| head.in_use) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The journal of one core in one log directory.
pub(crate) struct Journal {
    rt: Rt,
    path: PathBuf,
    directory: Uuid,
    limits: Cell<JournalLimits>,
    state: RefCell<State>,
    /// Signalled to wake the flush task when it has work.
    work: Signal,
    /// Woken when the file has been created, a write has completed, a half of the file has become reusable,
    /// or the journal fails or starts closing.
    moved: Waiters,
}

/// A log's handle to its core's journal, for one of its segments.
pub(crate) struct JournalSlot {
    pub(crate) journal: Rc<Journal>,
    /// The name of the partition's directory.
    pub(crate) name: Arc<str>,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
    /// Base offset of the segment.
    pub(crate) base: i64,
    /// The last time window in which this log was counted as active, so that it counts once per window.
    window: Cell<u64>,
    /// Caches this log's index in `Half::owners`, with the generation of the half for which the index is
    /// valid.
    owner_index: Cell<Option<(u64, usize)>>,
}

#[derive(Default)]
struct State {
    stage: Stage,
    file: Option<File>,
    /// The frame (a group of entries that is written at once) that new entries are added to.
    open: Option<Frame>,
    /// Full frames that wait to be written, in order.
    ready: VecDeque<Frame>,
    /// For each frame in flight, in order: the appenders to notify and their end positions.
    in_flight: VecDeque<Vec<(Rc<Appender>, u64)>>,
    halves: [Half; 2],
    /// Which of the file's two halves new frames are written to: 0 or 1.
    active: usize,
    fresh: Fresh,
    /// The generation of the active half. It increases whenever a half is reused.
    generation: u64,
    /// The number of frames begun, and of frames written.
    begun: u64,
    written: u64,
    /// Whether to switch halves now and sync the active half's logs, even though that half still has room.
    clean_now: bool,
    running: bool,
    active_logs: ActiveLogs,
    /// The number of appends that qualified for the journal before it was created.
    unused: u64,
    /// Whether a caller is waiting for the journal to close.
    closing: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// No append has used the journal since startup.
    #[default]
    Unused,
    /// The file is being created, and frames wait for that.
    Making,
    Ready,
    /// Empty and closed.
    Closed,
    /// A write failed: the journal is not written any more, and its contents stay.
    Failed,
}

/// One half of the journal file. The halves are used in turn, so that one can be freed while the other is
/// written.
#[derive(Default)]
struct Half {
    frames: u64,
    /// The position within this half at which the next frame is written, or 0 while the half is not in use.
    end: u64,
    /// When the first frame was written to this half.
    since: Option<Instant>,
    /// The appenders that have bytes in this half, each with the segment position at which those bytes end.
    owners: Vec<(Rc<Appender>, u64)>,
    /// Whether the logs with data in this half are being synced, so that the half can be reused.
    cleaning: bool,
}

/// Entries that are written and synced together.
struct Frame {
    buf: DmaBuf,
    /// Bytes filled, including the space for the frame's head.
    len: usize,
    entries: u32,
    /// The running checksum of all entries but the last.
    sum: FrameSum,
    /// The start of an entry that is not complete yet.
    unfinished: Option<usize>,
    /// The appenders to notify when the frame is durable, with their end positions.
    owners: Vec<(Rc<Appender>, u64)>,
}

/// Counts the logs that were appended to recently.
#[derive(Default)]
struct ActiveLogs {
    window: u64,
    ends: Option<Instant>,
    before: usize,
    now: usize,
}

impl Journal {
    /// Creates the journal of `rt`'s core. The file at `path` is not created until it is needed.
    pub(crate) fn new(rt: &Rt, path: PathBuf, directory: Uuid) -> Rc<Self> {
        Rc::new(Self {
            rt: rt.clone(),
            path,
            directory,
            limits: Cell::new(JournalLimits::OFF),
            state: RefCell::default(),
            work: Signal::default(),
            moved: Waiters::default(),
        })
    }

    pub(crate) fn set_limits(&self, limits: JournalLimits) {
        self.limits.set(limits);
    }

    /// The name of a core's file.
    pub(crate) fn file_name(core: u16) -> String {
        format!("{PREFIX}{core}{SUFFIX}")
    }

    /// The size of each of the two halves of the journal file.
    fn half_bytes(&self) -> u64 {
        let half = self.limits.get().bytes / 2;
        (half - half % FRAME_BYTES as u64).max(HALF_BYTES_MIN)
    }

    /// Bytes in use. The segment files may not have these bytes yet.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.state.borrow().halves.iter().map(|half| half.end).sum()
    }

    /// Drops all references to logs, because nothing more will be written.
    pub(crate) fn forget(&self) {
        let mut state = self.state.borrow_mut();
        let (ready, open) = (std::mem::take(&mut state.ready), state.open.take());
        let halves = std::mem::take(&mut state.halves);
        let in_flight: Vec<_> = state.in_flight.iter_mut().map(std::mem::take).collect();
        state.stage = Stage::Closed;
        drop(state);
        drop((ready, open, halves, in_flight));
        self.moved.wake_all();
    }

    /// Requests that the logs with data in the journal be written to their segment files early, because
    /// memory for unwritten data is running short.
    pub(crate) fn clean_soon(&self) {
        let mut state = self.state.borrow_mut();
        // If the logs of a half are already being written, that frees memory too.
        let cleaning = state.halves.iter().any(|half| half.cleaning);
        if state.stage == Stage::Ready && !state.clean_now && !cleaning {
            state.clean_now = true;
            drop(state);
            self.work.raise();
        }
    }

    /// Ensures that none of this log's current entries is replayed, because the log is about to be
    /// truncated. The caller has synced the whole log.
    ///
    /// # Errors
    /// Fails if the entry that cancels the earlier ones cannot be written. The log must then not be
    /// truncated.
    pub(crate) async fn void(self: &Rc<Self>, slot: &JournalSlot) -> Result<(), LogError> {
        match self.state.borrow().stage {
            Stage::Unused | Stage::Closed => return Ok(()),
            // Write nothing more: at replay, a valid frame after the failed one would be taken as a sign of
            // damage.
            Stage::Failed => return Err(LogError::Closed),
            Stage::Making | Stage::Ready => {}
        }
        let frame = self.begin(slot, 0, 0, true);
        self.state.borrow_mut().finish_entry();
        self.start();
        self.moved
            .until(0, || {
                let state = self.state.borrow();
                match state.stage {
                    Stage::Failed => Some(Err(LogError::Closed)),
                    _ => (state.written >= frame).then_some(Ok(())),
                }
            })
            .await
    }

    /// Empties and closes the journal. Its logs must be closed.
    ///
    /// # Errors
    /// Fails if the journal holds data that could not be synced to its log, or if it cannot be
    /// written.
    pub(crate) async fn close(self: &Rc<Self>) -> Result<(), LogError> {
        match self.state.borrow().stage {
            Stage::Unused | Stage::Closed => return Ok(()),
            Stage::Failed => return Err(LogError::Closed),
            Stage::Making | Stage::Ready => {}
        }
        self.state.borrow_mut().closing = true;
        self.moved.wake_all();
        self.empty().await
    }

    /// Begins an entry and returns the number of its frame.
    fn begin(&self, slot: &JournalSlot, position: u64, bytes: usize, is_void: bool) -> u64 {
        let mut state = self.state.borrow_mut();
        let need = format::entry_bytes(&slot.name) + bytes;
        let frame = state.frame_for(&self.rt, need);
        let at = frame.len;
        let target = Target {
            name: &slot.name,
            topic_id: slot.topic_id,
            partition: slot.partition,
            base: slot.base,
            position,
        };
        target.encode(is_void, &mut frame.buf[at..]);
        frame.unfinished = Some(at);
        frame.len += format::entry_bytes(&slot.name);
        state.begun
    }
}

impl JournalSlot {
    pub(crate) fn new(
        journal: &Rc<Journal>,
        name: &Arc<str>,
        topic_id: Uuid,
        partition: i32,
        base: i64,
    ) -> Self {
        let (journal, name) = (Rc::clone(journal), Arc::clone(name));
        let (window, owner_index) = (Cell::new(0), Cell::new(None));
        Self { journal, name, topic_id, partition, base, window, owner_index }
    }

    /// Decides whether an append of `bytes` also goes to the journal, and if so begins its entry at segment
    /// `position`. The entry also covers the `before` bytes that precede the append and are not durable yet,
    /// because a replay must not leave a gap in the segment.
    pub(crate) fn begin(&self, position: u64, before: u64, bytes: u64) -> bool {
        let journal = &self.journal;
        let limits = journal.limits.get();
        if limits.bytes == 0 || bytes > limits.append_bytes_max.min(FRAME_BYTES as u64 / 2) {
            return false;
        }
        {
            let mut state = journal.state.borrow_mut();
            let has_company = limits.logs_min <= 1
                || state.active_logs.count(journal.rt.now(), &self.window) >= limits.logs_min;
            let is_full = state.ready.len() >= READY_MAX;
            match state.stage {
                Stage::Making | Stage::Ready
                    if has_company && !is_full && !state.closing && before <= CATCH_UP_MAX => {}
                Stage::Unused if has_company => {
                    state.unused += 1;
                    if state.unused > limits.bytes / BYTES_PER_UNUSED {
                        drop(state);
                        journal.make();
                    }
                    return false;
                }
                _ => return false,
            }
        }
        let need = usize::try_from(before + bytes).expect("checked above");
        journal.begin(self, position, need, false);
        true
    }

    /// Appends bytes to the open entry.
    pub(crate) fn extend(&self, bytes: &[u8]) {
        let mut state = self.journal.state.borrow_mut();
        let frame = state.open.as_mut().expect("an entry is begun");
        frame.buf[frame.len..][..bytes.len()].copy_from_slice(bytes);
        frame.len += bytes.len();
    }

    /// Completes the open entry, which ends at position `end` of `owner`'s segment. `owner` is notified when
    /// the entry is durable.
    pub(crate) fn finish(&self, owner: &Rc<Appender>, end: u64) {
        let mut state = self.journal.state.borrow_mut();
        state.finish_entry();
        let frame = state.open.as_mut().expect("an entry was finished");
        match frame.owners.last_mut() {
            Some((last, at)) if Rc::ptr_eq(last, owner) => *at = end,
            _ => frame.owners.push((Rc::clone(owner), end)),
        }
        drop(state);
        self.journal.start();
    }
}

impl State {
    /// The frame to add an entry of `need` bytes to. Starts a new frame if the open one has no room.
    fn frame_for(&mut self, rt: &Rt, need: usize) -> &mut Frame {
        self.drop_unfinished();
        if let Some(full) = self.open.take_if(|open| open.len + need > FRAME_BYTES) {
            self.ready.push_back(full);
        }
        match &mut self.open {
            Some(Frame { buf, len, sum, .. }) => sum.follow(&buf[FRAME_HEAD_BYTES..*len]),
            None => self.begun += 1,
        }
        self.open.get_or_insert_with(|| Frame {
            buf: rt.alloc_once(FRAME_BYTES),
            len: FRAME_HEAD_BYTES,
            entries: 0,
            sum: FrameSum::default(),
            unfinished: None,
            owners: Vec::new(),
        })
    }

    fn finish_entry(&mut self) {
        let frame = self.open.as_mut().expect("an entry is begun");
        let at = frame.unfinished.take().expect("an entry is begun");
        let name_bytes = usize::from(frame.buf[at + 1]);
        let count = frame.len - at - format::ENTRY_HEAD_BYTES - name_bytes;
        format::set_data_bytes(&mut frame.buf[at..], count);
        frame.entries += 1;
    }

    /// The next frame to write, if it may be written now. A frame that needs a switch to the file's other
    /// half waits until no write is in flight.
    fn next_frame(&mut self, half_bytes: u64) -> Option<Frame> {
        self.drop_unfinished();
        if self.stage == Stage::Making {
            return None;
        }
        let next = self.ready.front().or(self.open.as_ref()).filter(|next| next.entries > 0)?;
        let fits = || self.half().takes(next.whole_len() as u64, half_bytes);
        let may_go = self.in_flight.is_empty() || (self.in_flight.len() < FLYING_MAX && fits());
        if !may_go {
            return None;
        }
        self.ready.pop_front().or_else(|| self.open.take())
    }

    /// The half of the journal file that new frames are written to.
    fn half(&self) -> &Half {
        &self.halves[self.active]
    }

    fn file(&self) -> File {
        self.file.clone().expect("a journal that is used has a file")
    }

    /// Drops the entry of a cancelled append. Appends run one at a time, so such an entry will
    /// never be completed.
    fn drop_unfinished(&mut self) {
        if let Some(open) = &mut self.open
            && let Some(at) = open.unfinished.take()
        {
            open.len = at;
        }
    }
}

impl Half {
    /// Whether this half is in use and has room for a frame of `bytes`.
    fn takes(&self, bytes: u64, half_bytes: u64) -> bool {
        self.end > 0 && self.end + bytes <= half_bytes
    }

    /// Records that this half holds a log's bytes up to position `end`. This runs for every append, so the
    /// log's index in `owners` is cached in its `JournalSlot`.
    fn note(&mut self, generation: u64, owner: &Rc<Appender>, end: u64) {
        let slot = owner.slot.as_ref().expect("its log has a place in the journal");
        match slot.owner_index.get() {
            Some((of, at)) if of == generation => self.owners[at].1 = end,
            _ => {
                slot.owner_index.set(Some((generation, self.owners.len())));
                self.owners.push((Rc::clone(owner), end));
            }
        }
    }
}

impl Frame {
    /// The frame's size on disk, padded to whole blocks.
    fn whole_len(&self) -> usize {
        self.len.next_multiple_of(BLOCK)
    }
}

impl ActiveLogs {
    /// Counts this log as active, and returns the number of active logs.
    fn count(&mut self, now: Instant, window: &Cell<u64>) -> usize {
        if self.ends.is_none_or(|ends| now >= ends) {
            let recent = self.ends.is_some_and(|ends| now < ends + WINDOW);
            self.before = if recent { self.now } else { 0 };
            (self.now, self.ends) = (0, Some(now + WINDOW));
            self.window += 1;
        }
        if window.replace(self.window) != self.window {
            self.now += 1;
        }
        self.now.max(self.before)
    }
}

const PREFIX: &str = "odradek-core-";
const SUFFIX: &str = ".journal";
/// Maximum frame size. A frame usually holds the appends that arrive during one sync.
const FRAME_BYTES: usize = 256 << 10;
/// Maximum frames in flight, so that one can be written while the responses for the previous one
/// are sent.
const FLYING_MAX: usize = 4;
/// Maximum unsynced bytes that a log may have when it switches from direct writes to the journal.
/// These bytes are written a second time.
const CATCH_UP_MAX: u64 = FRAME_BYTES as u64 * 7 / 16;
/// Maximum full frames that wait for the device. Further appends go directly to their files.
const READY_MAX: usize = 8;
/// The journal file is created only after `size / BYTES_PER_UNUSED` appends could have used it, so a core
/// that writes little never gets one.
const BYTES_PER_UNUSED: u64 = 2 << 20;
/// The minimum size of each half of the journal file: room for a few frames.
const HALF_BYTES_MIN: u64 = HEAD_BYTES as u64 + 4 * FRAME_BYTES as u64;
/// Appends within this window count as concurrent for `logs_min`.
const WINDOW: Duration = Duration::from_millis(100);
/// After this time the logs of a journal half are synced even if the half is not full, so that little is
/// replayed after a crash, and logs without further appends can become idle.
const HALF_AGE: Duration = Duration::from_secs(10);
