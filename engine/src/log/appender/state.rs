//! An appender's state: its [positions](super::positions), and the writes and syncs that are requested.

use std::collections::VecDeque;
use std::rc::Rc;

use smallvec::SmallVec;

use super::bypass::Bypass;
use super::positions::{Disorder, Positions};
use super::{AppenderSpec, CHUNK_MAX, WRITES_MAX};
use crate::buf::{BLOCK, Chunk};
use crate::error::LogError;
use crate::rt::Instant;

/// Fields are ordered by use for cache locality, as in [`Log`](crate::log::Log).
#[repr(C)]
pub(in crate::log) struct State {
    pub(in crate::log) failed: Option<Box<LogError>>,
    /// After an append found no disk space, all appends are rejected with this error until this instant.
    /// Otherwise a later, smaller batch could overtake the retry of the rejected one.
    pub(super) rejection: Option<Box<(Instant, LogError)>>,
    pub(super) positions: Positions,
    /// Sync up to this position regardless of the flush policy.
    pub(super) sync_to: u64,
    /// Write up to this position without holding anything back.
    pub(super) write_to: u64,
    /// The running average of the bytes per device write, used to size new chunks.
    pub(super) stride: u64,
    /// The chunk that appends are copied into.
    pub(in crate::log) open: Option<Rc<Chunk>>,
    /// Whether the append in progress is also copied to the journal.
    pub(super) tees: bool,
    pub(in crate::log) running: bool,
    pub(in crate::log) closing: bool,
    pub(super) bypass: Bypass,
    pub(super) space: Space,
    pub(super) last_append: Option<Instant>,
    pub(super) unsynced: Unsynced,
    /// When the oldest append that needs no sync and still waits for the journal began.
    pub(super) waits_for_journal_since: Option<Instant>,
    /// Sealed chunks that have not been submitted to the device yet. Only their whole blocks are written: the
    /// next chunk has the rest.
    pub(super) ready: VecDeque<Rc<Chunk>>,
    /// While no chunk is open, the file's incomplete last block. It is copied to the start of the next chunk.
    pub(super) last: Option<Last>,
    /// Writes that were submitted to the device, in file order.
    pub(super) in_flight: SmallVec<WriteInFlight, WRITES_MAX>,
    pub(super) through: Through,
}

/// Where the last bytes of the file are.
pub(super) enum Last {
    /// In a chunk that the cache has too.
    Cached(Rc<Chunk>),
    /// The cache has evicted that chunk, and this is a copy of its incomplete last block.
    Block(Box<[u8]>),
}

impl Last {
    /// The bytes from `start`, at which the last block or the chunk begins.
    pub(super) fn bytes_from(&self, start: u64) -> &[u8] {
        match self {
            Self::Cached(chunk) => chunk.bytes_from(start),
            Self::Block(bytes) => bytes,
        }
    }
}

/// How the file's length follows its data.
#[derive(Default)]
pub(super) struct Space {
    /// The file length that a waiting append needs.
    pub(super) grow_to: u64,
    pub(super) growing: Growing,
    /// Whether records were appended since the last close, which allows the file to grow ahead of
    /// them. A file that was truncated to its data must not grow just because it is synced.
    pub(super) continues: bool,
    /// The file was truncated but not synced, so a crash may restore the zeros after its data.
    pub(super) cut_unsynced: bool,
    /// The file does not grow ahead of its data until this instant, because the last attempt found
    /// the disk full.
    pub(super) no_growth_ahead_until: Option<Instant>,
}

/// The state of the file's growth.
#[derive(Default)]
pub(super) enum Growing {
    #[default]
    Idle,
    InFlight,
    /// There was no room. The file does not grow until an append has received this error.
    Failed(Box<LogError>),
}

/// The appends that the flush policy has yet to sync.
#[derive(Default)]
pub(super) struct Unsynced {
    pub(super) records: u64,
    /// When the oldest unsynced byte was appended.
    pub(super) since: Option<Instant>,
    /// When the sync in flight began.
    pub(super) sync_began: Option<Instant>,
}

/// Which writes use `O_DSYNC`, so that they need no separate sync.
pub(super) struct Through {
    /// Everything between `synced` and this position is durable once the writes in flight complete.
    pub(super) submitted: u64,
    /// Writes that start below this position are part of a large amount of pending data.
    pub(super) wanted: u64,
}

pub(super) struct WriteInFlight {
    pub(super) start: u64,
    /// The file positions at which the data ends, and at which the write ends after padding to whole blocks.
    pub(super) end: u64,
    pub(super) padded_end: u64,
    pub(super) chunk: Rc<Chunk>,
    /// After this write, the bytes of `chunk` below this position are in the file or in the next chunk.
    pub(super) evictable_end: u64,
    pub(super) done: bool,
    /// Whether the write uses `O_DSYNC`, so that it is durable when it completes.
    pub(super) through: bool,
}

impl Growing {
    pub(super) fn is_in_flight(&self) -> bool {
        matches!(self, Self::InFlight)
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self, Self::Failed(_))
    }

    /// Takes the error of a failed growth, after which the file may grow again.
    pub(super) fn take_error(&mut self) -> Option<Box<LogError>> {
        match std::mem::take(self) {
            Self::Failed(error) => Some(error),
            other => {
                *self = other;
                None
            }
        }
    }
}

impl State {
    /// The state for a fully synced file. `last` holds its incomplete last block.
    pub(super) fn new(spec: &AppenderSpec, last: Option<Rc<Chunk>>) -> Self {
        Self {
            open: None,
            ready: VecDeque::new(),
            last: last.map(Last::Cached),
            in_flight: SmallVec::new(),
            positions: Positions::synced_at(spec.end, spec.end_offset, spec.allocated),
            through: Through { submitted: spec.end, wanted: 0 },
            tees: false,
            bypass: Bypass::default(),
            space: Space::default(),
            rejection: None,
            write_to: 0,
            sync_to: 0,
            last_append: None,
            unsynced: Unsynced::default(),
            waits_for_journal_since: None,
            stride: 0,
            failed: None,
            running: false,
            closing: false,
        }
    }

    /// Whether everything is synced and no write or growth is pending.
    pub(in crate::log) fn is_quiet(&self) -> bool {
        let at = &self.positions;
        at.synced() == at.end() && self.in_flight.is_empty() && self.space.grow_to <= at.allocated()
    }

    /// The bytes of the file's incomplete last block.
    pub(super) fn last_block(&self) -> Option<&[u8]> {
        let end = self.positions.end();
        let inside = usize::try_from(end % BLOCK as u64).expect("less than a block");
        if inside == 0 {
            return Some(&[]);
        }
        let start = end - inside as u64;
        let bytes = match &self.open {
            Some(open) => open.bytes_from(start),
            None => self.last.as_ref()?.bytes_from(start),
        };
        Some(&bytes[..inside])
    }

    /// The chunk with the file's last bytes, if the appender still holds it for the next append.
    #[inline]
    pub(super) fn newest_chunk(&self) -> Option<&Rc<Chunk>> {
        match (&self.open, &self.last) {
            (Some(chunk), _) | (None, Some(Last::Cached(chunk))) => Some(chunk),
            (None, _) => None,
        }
    }

    pub(super) fn wanted_growth(&self) -> Option<Growth> {
        let (end, allocated) = (self.positions.end(), self.positions.allocated());
        let is_fast = end > GROWTH_MAX && self.stride >= CHUNK_MAX as u64 / 8;
        let step_max = if is_fast { GROWTH_FAST_MAX } else { GROWTH_MAX };
        let step = (end / 2).next_multiple_of(GROWTH_MIN).clamp(GROWTH_MIN, step_max);
        let need = self.space.grow_to;
        if need > allocated {
            let wish = need.max(allocated.next_multiple_of(BLOCK as u64) + step);
            return Some(Growth { need, wish });
        }
        // Grow ahead of the data so that appends rarely wait: all partitions of a topic may need
        // room at about the same time. Use a larger margin for a stream of large appends.
        let ahead = allocated.saturating_sub(end);
        let margin = if is_fast { step / 2 } else { step / 4 };
        let soon = self.space.continues && ahead < margin;
        soon.then(|| Growth { need: 0, wish: allocated.next_multiple_of(BLOCK as u64) + step })
    }

    /// Records that an `O_DSYNC` write, or a sync shared with other logs, has synced the file up to `covered`.
    /// If everything is synced now, it also resets the age and count of unsynced records.
    pub(super) fn note_synced_alone(&mut self, covered: u64) -> Result<(), Disorder> {
        self.positions.note_synced(covered)?;
        if self.positions.end() <= covered {
            (self.unsynced.since, self.unsynced.records) = (None, 0);
        }
        Ok(())
    }

    /// The file length needed to append `bytes` more.
    pub(super) fn need(&self, bytes: u64) -> u64 {
        (self.positions.end() + bytes).next_multiple_of(BLOCK as u64)
    }

    /// Whether the file has room for `bytes` more, and the backlog of unwritten bytes is below its
    /// limit.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        let at = &self.positions;
        self.need(bytes) <= at.allocated() && at.end() - at.written() < UNWRITTEN_MAX
    }

    /// Whether written bytes need a sync of the file to become durable. Journaled bytes do not: for
    /// them the file is synced only when the journal needs its space.
    pub(super) fn needs_sync(&self) -> bool {
        let at = &self.positions;
        at.written() > at.synced().max(at.journaling())
    }

    /// Whether submitted bytes become durable only by a separate sync of the file.
    pub(super) fn awaits_separate_sync(&self) -> bool {
        let at = &self.positions;
        at.submitted() > at.synced().max(at.journaling()).max(self.through.submitted)
    }

    /// Whether there is something to do for the flush task after an append.
    pub(super) fn has_work(&self) -> bool {
        !self.is_held_back() || self.needs_sync() || self.wanted_growth().is_some()
    }

    /// Whether all unwritten bytes are in the journal, so that their write can wait and be merged
    /// with later appends.
    pub(super) fn is_held_back(&self) -> bool {
        let at = &self.positions;
        at.journaling() >= at.committed()
            && self.sync_to.max(self.write_to) <= at.submitted()
            && at.committed() - at.submitted() < HELD_BACK_MAX
    }
}

/// A request to grow the file: `need` is the required length, and `wish` the length that spares
/// later appends a wait.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Growth {
    pub(in crate::log) need: u64,
    pub(in crate::log) wish: u64,
}

/// Journaled bytes are written to the segment file once this many have accumulated, which makes one
/// efficient write.
const HELD_BACK_MAX: u64 = 256 << 10;
/// Maximum unwritten bytes of one log. Beyond this, appends wait.
const UNWRITTEN_MAX: u64 = 8 << 20;
/// Steps in which the file grows: small at first, since many partitions stay small.
const GROWTH_MIN: u64 = 64 * 1024;
const GROWTH_MAX: u64 = 8 << 20;
/// The largest step for a stream of large appends. Each step commits the file system's own log, which all cores
/// of a drive share.
const GROWTH_FAST_MAX: u64 = 32 << 20;
