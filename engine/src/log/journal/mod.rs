//! The commit journal of a log directory: many small durable appends, one sync.
//!
//! An append of a few kilobytes costs a write and a sync of its log's file, and a hundred logs cannot share
//! that cost. So small appends also go to the journal. Everything that the logs append while one frame
//! is being written forms the next frame, whose write acknowledges those appends. The file has two halves
//! that are used in turn. Cleaning a half means syncing all logs with data in it, so that it can be reused. A
//! frame is one `O_DSYNC` write, because an fdatasync after each write would need a kernel thread and twice
//! the CPU. The logs' own files get the same bytes later, in larger writes, and are synced when the journal
//! needs its space again. The journal file gets its [`size`] while it is empty, and never grows in use. Once all
//! its blocks have been written ([`make`]), its writes wait for no file system metadata, which pays off even for a
//! single log.
//!
//! ```text
//! append ─┬─▶ the log's chunk ─────────────── written when large, or when the half is cleaned ─▶ file
//!         └─▶ frame ─▶ half in use ─────────▶ durable
//!                          │ full, or old: the other half is used
//!                          └─ every log in it synced ─▶ may be used again
//! ```
//!
//! All cores share the journal, and so its syncs. Each collects its own frames in a [`Journal`]. A core that
//! finds the file's one [`Writer`] parked takes it and writes its frame, without involving another core. Cores
//! that come meanwhile queue their entries ([`shared`]), and the first core writes them all as the
//! next frame. It notifies them only when that write has completed. Each core cleans its own logs, and a half
//! is reused when all have done so.
//!
//! After a crash, the journal is replayed into the segment files before any log is opened
//! ([`replay`]). A clean shutdown leaves it empty, and old frames are overwritten within minutes ([`wipe`]).
//! Large appends go directly to their files, since
//! the journal would only write them twice, and so do the small ones of a log that has many waiting for each sync.
//! While the journal is full, a few frames of each core wait for space, and further appends go directly to their
//! files too.
//!
//! If a log cannot be synced, its half is never reused, and the journal is *blocked*: appends go directly to their
//! files, and the rest of the other half is left for the entries that let logs be truncated or compacted.
//!
//! [`replay`]: mod@replay

mod cancel;
mod clean;
mod close;
mod flush;
mod format;
mod frame;
mod make;
mod replay;
mod shared;
mod size;
mod wipe;
mod writer;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;
use wire::primitives::Uuid;

use self::format::{HEAD_BYTES, Head, Target};
use self::frame::{Buffer, Frame};
pub use self::replay::{DamagePolicy, LeftoverJournal, ReplayTotals};
pub(super) use self::replay::{
    replay_after_move, replay_before_open, set_unreplayed_aside, unreplayed_log,
};
use self::shared::Mailbox;
pub(crate) use self::shared::Shared;
use self::wipe::Wiping;
use self::writer::Writer;
use super::appender::{Appender, CommitTimes};
use crate::buf::BLOCK;
use crate::cx::LogMetrics;
use crate::rt::{File, Instant, Rt};
use crate::waiters::{Signal, Waiters};

/// The journal's size, and the conditions for using it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalLimits {
    /// The size of the journal file in each log directory. 0 disables the journal.
    pub bytes: u64,
    /// The size up to which the file is doubled on a fast drive.
    pub bytes_max: u64,
    /// The most writes in flight on a fast drive. Every drive may have `FLYING_MIN`.
    pub writes_max: usize,
    /// The largest append that goes to the journal. It is capped at half of `FRAME_BYTES`, because writing a
    /// larger append twice costs more than syncing its segment file.
    pub append_bytes_max: u64,
    /// The journal is used only if at least this many logs are appended to at about the same time.
    pub logs_min: usize,
    /// A log bypasses the journal while about this many of its bytes wait for each sync. With 0 it never does.
    pub bypass_bytes: u64,
}

impl JournalLimits {
    /// No journal.
    pub const OFF: Self = Self {
        bytes: 0,
        bytes_max: 0,
        writes_max: 0,
        append_bytes_max: 0,
        logs_min: 0,
        bypass_bytes: 0,
    };
}

/// Whether a file of this name in a log directory is a journal. Earlier releases had one for each core.
#[must_use]
pub fn is_journal(name: &str) -> bool {
    let core = name.strip_circumfix("odradek-core-", ".journal");
    core.is_some_and(|core| core.parse::<u16>().is_ok()) || replay::is_unreplayed(name)
}

/// Whether a journal may hold records that their logs do not have, as after a crash or damage.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn may_hold_records(mut file: impl Read + Seek) -> io::Result<bool> {
    let half = file.seek(SeekFrom::End(0))? / 2;
    for start in [0, half] {
        let mut blocks = Vec::new();
        file.seek(SeekFrom::Start(start))?;
        file.by_ref().take((HEAD_BYTES + BLOCK) as u64).read_to_end(&mut blocks)?;
        let is_empty = match Head::decode(&blocks) {
            Ok(head) => !head.is_in_use() && head.half_bytes == half,
            Err(_) => blocks.iter().all(|byte| *byte == 0),
        };
        if !is_empty {
            return Ok(true);
        }
    }
    Ok(false)
}

/// One core's part of a log directory's journal.
pub(crate) struct Journal {
    rt: Rt,
    path: PathBuf,
    directory: Uuid,
    limits: Cell<JournalLimits>,
    shared: Arc<Shared>,
    pub(super) commit_times: CommitTimes,
    /// Set when this core starts using the journal.
    member: OnceCell<Member>,
    state: RefCell<State>,
    /// The block of the last short frame, while the flush task runs.
    spare: RefCell<Option<Buffer>>,
    /// Signalled to wake the flush task when it has work.
    work: Signal,
    /// Woken when the file has been created, a write has completed, a half of the file has become reusable,
    /// or the journal fails or starts closing.
    moved: Waiters,
}

struct Member {
    mailbox: Arc<Mailbox>,
    metrics: Rc<LogMetrics>,
}

/// A log's handle to the journal, for one of its segments.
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
    /// Whether the log's entries were cancelled in a blocked journal, which gets no new ones.
    is_cancelled: Cell<bool>,
}

#[derive(Default)]
struct State {
    stage: Stage,
    file: Option<File>,
    /// The frame (a group of entries that is written at once) that new entries are added to.
    open: Option<Frame>,
    /// Full frames that wait to be written, in order.
    ready: VecDeque<Frame>,
    /// The frames that are being written or were handed over, in order, and their total length.
    in_flight: VecDeque<Sent>,
    sent_bytes: usize,
    /// The length of the last frame sent, which predicts the next frame's length.
    last_sent_bytes: usize,
    halves: [Half; 2],
    /// The writer, while this core has it.
    writer: Option<Box<Writer>>,
    /// The number of frames begun, and of frames written.
    begun: u64,
    written: u64,
    /// Whether memory is short, so that the logs in the active half should be written now.
    clean_now: bool,
    /// Whether the logs of the active half are being written for that reason, without a switch of halves.
    is_writing_out: bool,
    running: bool,
    active_logs: ActiveLogs,
    /// Whether a caller has begun to close the journal.
    closing: bool,
    /// Whether this core has noticed that the journal is blocked.
    is_blocked: bool,
    /// Whether this core has requested to leave the journal, and whether the writer has confirmed that. It
    /// still cancels entries afterwards, until the file is marked as empty.
    is_leaving: bool,
    has_left: bool,
    wiping: Wiping,
}

/// The state of the journal file, or of one core's use of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// No append has used the journal since startup.
    #[default]
    Unused,
    /// The file is being created or opened, and frames wait for that.
    Making,
    Ready,
    /// Empty and closed.
    Closed,
    /// A write failed: the journal is not written any more, and its contents stay.
    Failed,
}

/// What one core has in one half of the journal file.
#[derive(Default)]
struct Half {
    generation: u64,
    /// When the core's first bytes became durable here. `None` once it has requested a switch of halves.
    since: Option<Instant>,
    /// The appenders that have bytes in this half, each with the segment position at which those bytes end.
    owners: Vec<(Rc<Appender>, u64)>,
    /// Whether the logs with data in this half are being synced, so that the half can be reused.
    cleaning: bool,
}

/// Under light load a frame has one append, which then needs no allocation.
type FrameOwners = SmallVec<(Rc<Appender>, u64), 1>;

/// A frame in flight.
struct Sent {
    owners: FrameOwners,
    bytes: usize,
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
    /// Creates `rt`'s core's part of the journal in `root`. The file is not created until it is needed.
    pub(crate) fn new(rt: &Rt, root: &Path, directory: Uuid, shared: &Arc<Shared>) -> Rc<Self> {
        Rc::new(Self {
            rt: rt.clone(),
            path: root.join(FILE),
            shared: Arc::clone(shared),
            commit_times: CommitTimes::default(),
            member: OnceCell::new(),
            directory,
            limits: Cell::new(JournalLimits::OFF),
            state: RefCell::default(),
            spare: RefCell::default(),
            work: Signal::default(),
            moved: Waiters::default(),
        })
    }

    pub(crate) fn set_limits(&self, limits: JournalLimits) {
        self.limits.set(limits);
    }

    pub(super) fn limits(&self) -> JournalLimits {
        self.limits.get()
    }

    fn member(&self) -> &Member {
        self.member.get().expect("a core joins the journal before it uses it")
    }

    /// Bytes that all cores have in use. The segment files may not have these bytes yet.
    pub(crate) fn used_bytes(&self) -> u64 {
        if self.shared.stage() == Stage::Closed { 0 } else { self.shared.used_bytes() }
    }

    /// Drops all references to logs, because nothing more will be written.
    pub(crate) fn forget(&self) {
        let mut state = self.state.borrow_mut();
        if matches!(state.stage, Stage::Making | Stage::Ready) && !state.has_left {
            // Other cores must not wait for this core.
            self.shared.stop(Stage::Failed);
        }
        let (ready, open) = (std::mem::take(&mut state.ready), state.open.take());
        let halves = std::mem::take(&mut state.halves);
        let in_flight = std::mem::take(&mut state.in_flight);
        (state.stage, state.writer) = (Stage::Closed, None);
        drop(state);
        drop((ready, open, halves, in_flight));
        self.moved.wake_all();
    }

    /// Requests that the logs with data in the journal be written to their segment files early, because
    /// memory for unwritten data is running short.
    pub(crate) fn clean_soon(&self) {
        let mut state = self.state.borrow_mut();
        // If the logs of a half are already being written, that frees memory too.
        if state.stage == Stage::Ready && !state.clean_now && !state.is_cleaning() {
            state.clean_now = true;
            drop(state);
            self.work.raise();
        }
    }

    /// Begins an entry and returns the number of its frame.
    fn begin(&self, slot: &JournalSlot, position: u64, bytes: usize, is_void: bool) -> u64 {
        let mut state = self.state.borrow_mut();
        let need = format::entry_bytes(&slot.name) + bytes;
        let target = Target {
            name: &slot.name,
            topic_id: slot.topic_id,
            partition: slot.partition,
            base: slot.base,
            position,
        };
        state.frame_for(self, need).begin_entry(target, is_void);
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
        let (window, owner_index, is_cancelled) = Default::default();
        Self { journal, name, topic_id, partition, base, window, owner_index, is_cancelled }
    }

    /// Decides whether an append of `bytes` also goes to the journal, and if so begins its entry at segment
    /// `position`. The entry also covers the `before` bytes that precede the append and are not durable yet,
    /// because a replay must not leave a gap in the segment. At least `logs_min` logs must be active.
    pub(crate) fn begin(
        &self,
        owner: &Appender,
        position: u64,
        before: u64,
        bytes: u64,
        logs_min: usize,
    ) -> bool {
        let journal = &self.journal;
        let limits = journal.limits.get();
        if limits.bytes == 0 || bytes > limits.append_bytes_max.min(FRAME_BYTES as u64 / 2) {
            return false;
        }
        {
            let mut state = journal.state.borrow_mut();
            let logs_min = logs_min.max(limits.logs_min);
            let has_company = logs_min <= 1
                || state.active_logs.count(journal.rt.now(), &self.window) >= logs_min;
            let is_full = state.ready.len() >= READY_MAX || state.is_blocked;
            match state.stage {
                Stage::Making | Stage::Ready
                    if has_company && !is_full && !state.closing && before <= CATCH_UP_MAX => {}
                Stage::Unused if has_company && !state.closing => {
                    drop(state);
                    journal.join(&owner.cx.metrics);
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
        frame.reserve(&self.journal.rt, bytes.len());
        frame.extend(bytes);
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
    fn frame_for(&mut self, journal: &Journal, need: usize) -> &mut Frame {
        self.drop_unfinished();
        if let Some(full) = self.open.take_if(|open| open.len + need > FRAME_BYTES) {
            self.ready.push_back(full);
        }
        if self.open.is_none() {
            self.begun += 1;
            self.open = Some(match self.expects_handover(&journal.shared) {
                true => Frame::for_handover(need.max(self.last_sent_bytes)),
                false => {
                    let bytes = (format::FRAME_HEAD_BYTES + need).max(self.last_sent_bytes);
                    Frame::sized(&journal.rt, bytes, &mut journal.spare.borrow_mut())
                }
            });
        }
        let frame = self.open.as_mut().expect("a frame is open");
        frame.reserve(&journal.rt, need);
        frame
    }

    /// Whether a frame that begins now will probably be written together with those of other cores.
    fn expects_handover(&self, shared: &Shared) -> bool {
        shared.cores() > 1
            && match &self.writer {
                Some(writer) => writer.has_pieces() || shared.has_requests(),
                None => !shared.is_parked(),
            }
    }

    #[inline(always)]
    fn finish_entry(&mut self) {
        self.open.as_mut().expect("an entry is begun").finish_entry();
    }

    fn file(&self) -> File {
        self.file.clone().expect("a journal that is used has a file")
    }

    /// Drops the entry of a cancelled append. Appends run one at a time, so such an entry will
    /// never be completed.
    fn drop_unfinished(&mut self) {
        if let Some(open) = &mut self.open {
            open.drop_unfinished();
        }
    }
}

impl Half {
    /// Records that this half holds a log's bytes up to position `end`. This runs for every append, so the
    /// log's index in `owners` is cached in its `JournalSlot`.
    fn note(&mut self, owner: &Rc<Appender>, end: u64) {
        let slot = owner.slot.as_ref().expect("its log has a place in the journal");
        match slot.owner_index.get() {
            Some((of, at)) if of == self.generation => self.owners[at].1 = end,
            _ => {
                slot.owner_index.set(Some((self.generation, self.owners.len())));
                self.owners.push((Rc::clone(owner), end));
            }
        }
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

/// The name dates from when each core had a journal. It stays, because stored directories have it.
const FILE: &str = "odradek-core-0.journal";
/// Maximum frame size. A frame usually holds the appends that arrive during one sync.
const FRAME_BYTES: usize = 256 << 10;
/// The frames that may be in flight on any drive, so that one can be written while the responses for the previous
/// one are sent. A fast drive gets more, but only full ones.
const FLYING_MIN: usize = 4;
/// Entries that cores have handed over wait for the writes in flight, until there are this many bytes of them.
const FULL_BYTES: usize = FRAME_BYTES / 2;
/// A core hands over no more frames while this many of its bytes are in flight.
const HANDED_MAX: usize = FLYING_MIN * FRAME_BYTES;
/// Maximum unsynced bytes that a log may have when it switches from direct writes to the journal.
/// These bytes are written a second time.
const CATCH_UP_MAX: u64 = FRAME_BYTES as u64 * 7 / 16;
/// Maximum full frames that wait for the device. Further appends go directly to their files.
const READY_MAX: usize = 8;
/// The journal file is created only after `size / BYTES_PER_UNUSED` appends could have used it, so a directory
/// with few writes never gets one.
const BYTES_PER_UNUSED: u64 = 2 << 20;
/// The minimum size of each half of the journal file: room for a few frames.
const HALF_BYTES_MIN: u64 = HEAD_BYTES as u64 + 4 * FRAME_BYTES as u64;
/// Appends within this window count as concurrent for `logs_min`.
const WINDOW: Duration = Duration::from_millis(100);
/// After this time the logs of a journal half are synced even if the half is not full, so that little is
/// replayed after a crash, and logs without further appends can become idle.
const HALF_AGE: Duration = Duration::from_secs(10);
