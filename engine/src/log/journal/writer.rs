//! Decides what is written to the journal file next, and where. It does no I/O.
//!
//! A journal has one [`Writer`]. It moves to whichever core has something to write, and stays there until no
//! write is in flight and no entry waits.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use lean::{SortedMap, SortedSet};
use smallvec::SmallVec;

use super::format::{FRAME_HEAD_BYTES, FramePosition, HEAD_BYTES};
use super::make::Fresh;
use super::shared::{Event, Mailbox, Piece, Request, Sender, Shared};
use super::wipe::{Stale, Step};
use super::{FLYING_MIN, FRAME_BYTES, FULL_BYTES};

/// The state of the journal file.
pub(super) struct Writer {
    pub(super) half_bytes: u64,
    /// The most writes in flight.
    writes_max: usize,
    halves: [Half; 2],
    /// Which of the file's two halves new frames are written to: 0 or 1.
    active: usize,
    /// The generation of the active half. It increases whenever a half is reused.
    pub(super) generation: u64,
    pub(super) fresh: Fresh,
    stale: Stale,
    /// Entries that are in no frame yet, in order of arrival.
    pieces: VecDeque<Piece>,
    piece_bytes: usize,
    /// For each write in flight, in order: the cores to notify. A half's head has none.
    in_flight: VecDeque<Senders>,
    /// The cores that must leave before the file can be marked as empty.
    members: SortedSet<usize>,
    /// Whether to switch halves although the active one still has room.
    pub(super) wants_switch: bool,
    /// Whether to switch halves even if the active one has no frame. It gets its head first.
    wants_turn: bool,
}

/// The cores that have entries in a frame, once for each of their own frames.
pub(super) type Senders = SmallVec<Sender, 1>;

/// One half of the journal file. The halves are used in turn, so that one can be freed while the other is
/// written.
#[derive(Default)]
struct Half {
    frames: u64,
    /// The position within this half at which the next frame is written, or 0 while the half is not in use.
    end: u64,
    /// Whether the head with this half's generation is durable.
    has_head: bool,
    /// Whether the half gets no more frames.
    is_sealed: bool,
    /// Whether one of the cores will never have synced its logs.
    is_blocked: bool,
    /// The cores whose logs have bytes here that may be nowhere else.
    cores: SortedMap<usize, Arc<Mailbox>>,
}

/// What may be written for the next frame.
pub(super) enum Next {
    /// Nothing, until a write completes or the other half is free.
    Wait,
    /// The head of the half at this position. A new frame under the old head would look like damage.
    Head(u64),
    Frame,
}

impl Writer {
    /// The writer of an empty file, which the core `maker` has created.
    pub(super) fn new(
        half_bytes: u64,
        writes_max: usize,
        generation: u64,
        fresh: Fresh,
        maker: usize,
    ) -> Box<Self> {
        Box::new(Self {
            half_bytes,
            writes_max,
            halves: Default::default(),
            active: 0,
            generation,
            fresh,
            stale: Stale::default(),
            pieces: VecDeque::new(),
            piece_bytes: 0,
            in_flight: VecDeque::new(),
            members: SortedSet::from([maker]),
            wants_switch: false,
            wants_turn: false,
        })
    }

    /// Applies the queued requests, and switches halves if that is due. `holder` is the calling core.
    #[inline(always)]
    pub(super) fn receive(&mut self, shared: &Shared, holder: usize) {
        if shared.has_requests() {
            self.apply_requests(shared, holder);
        }
        let half = &self.halves[self.active];
        let is_due = half.is_sealed
            || (self.wants_switch && half.frames > 0)
            || (self.wants_turn && half.has_head);
        if is_due && self.in_flight.is_empty() && self.is_other_free() {
            self.switch(holder);
        }
        let used = |index: usize| {
            let half = &self.halves[index];
            if index == self.active || !half.cores.is_empty() { half.end } else { 0 }
        };
        shared.set_used([used(0), used(1)], self.active);
    }

    #[inline(never)]
    fn apply_requests(&mut self, shared: &Shared, holder: usize) {
        // Once all cores have left, any other cores learn from the journal's stage that it is closed.
        while !self.members.is_empty()
            && let Some(request) = shared.next_request()
        {
            match request {
                Request::Write(piece) => {
                    self.piece_bytes += piece.frame.payload().len();
                    self.pieces.push_back(piece);
                }
                Request::Switch { generation } => {
                    self.wants_switch |= generation == self.generation;
                }
                Request::Cleaned { from, half } => drop(self.halves[half].cores.remove(&from)),
                Request::Blocked { half } => self.halves[half].is_blocked = true,
                Request::Leave(mailbox) => {
                    self.halves.iter_mut().for_each(|half| drop(half.cores.remove(&mailbox.id)));
                    self.members.remove(&mailbox.id);
                    if !self.members.is_empty() {
                        mailbox.deliver(Event::Left, holder);
                    }
                }
                Request::Wipe { from, begins_round } => {
                    from.deliver(Event::Wipe(self.wiping_step(begins_round)), holder);
                }
                Request::Wiped { is_zeroed } => self.stale.take_back(is_zeroed),
            }
        }
    }

    fn wiping_step(&mut self, begins_round: bool) -> Step {
        if begins_round {
            self.stale.begin_round();
        }
        if let Some(step) = self.stale.finish_round() {
            return step;
        }
        let (active, other) = (&self.halves[self.active], 1 - self.active);
        // Frames must not wait for zeros, so none are begun when the other half may soon be needed.
        if active.end <= self.half_bytes / 2
            && let Some(bytes) = self.stale.lend(other, self.halves[other].end)
        {
            let start = other as u64 * self.half_bytes;
            return Step::Zeros(start + bytes.start, start + bytes.end);
        }
        // A half with records is switched within seconds anyway, and an earlier switch would cost syncs.
        self.wants_turn |= active.cores.is_empty();
        Step::Later
    }

    /// The bytes behind the heads that may be other than zero.
    pub(super) fn used_ranges(&self) -> [Range<u64>; 2] {
        [0, 1].map(|half| {
            let start = half as u64 * self.half_bytes;
            start + HEAD_BYTES as u64..start + self.stale.end(half).max(self.halves[half].end)
        })
    }

    /// Whether all cores have left, so that nothing more is written.
    pub(super) fn is_closing(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether no frame can ever be written again: one half is full, and the other is blocked.
    pub(super) fn is_exhausted(&self) -> bool {
        self.halves[self.active].is_sealed && self.halves[1 - self.active].is_blocked
    }

    /// Whether the writer may be parked, provided that its core has no frame to write.
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
            && self.pieces.is_empty()
            && self.fresh.is_settled()
            && !self.is_closing()
    }

    pub(super) fn has_pieces(&self) -> bool {
        !self.pieces.is_empty()
    }

    /// The most writes in flight, including one for the pieces. A small amount waits for all others, so that
    /// more cores share the next sync.
    pub(super) fn window_for_pieces(&self) -> usize {
        if self.piece_bytes >= FULL_BYTES { self.writes_max } else { 1 }
    }

    /// The same for a frame of the core that has the writer. More small frames would only cost more syncs.
    pub(super) fn window_for_own(&self, is_full: bool) -> usize {
        if is_full { self.writes_max } else { FLYING_MIN }
    }

    /// The number of pieces that fit into the next frame, and that frame's length.
    pub(super) fn next_pieces(&self) -> (usize, usize) {
        let mut len = FRAME_HEAD_BYTES;
        let fitting = self.pieces.iter().take_while(|piece| {
            let fits = len + piece.frame.payload().len() <= FRAME_BYTES;
            len += if fits { piece.frame.payload().len() } else { 0 };
            fits
        });
        (fitting.count(), len)
    }

    pub(super) fn take_piece(&mut self) -> Option<Piece> {
        self.pieces.pop_front().inspect(|piece| self.piece_bytes -= piece.frame.payload().len())
    }

    /// Makes room for a frame of `bytes`. It waits until fewer than `window` writes are in flight, or
    /// none if it needs the other half.
    #[inline(always)]
    pub(super) fn prepare(&mut self, bytes: u64, window: usize, holder: usize) -> Next {
        let half = &self.halves[self.active];
        let fits = half.end > 0 && !half.is_sealed && half.end + bytes <= self.half_bytes;
        if !self.in_flight.is_empty() {
            let may_go = fits && half.has_head && self.in_flight.len() < window;
            return if may_go { Next::Frame } else { Next::Wait };
        }
        if !fits {
            if !self.is_other_free() {
                self.seal(holder);
                return Next::Wait;
            }
            self.switch(holder);
        }
        if self.halves[self.active].has_head {
            return Next::Frame;
        }
        self.begin_head()
    }

    /// What may be written while no frame waits.
    #[inline(always)]
    pub(super) fn prepare_without_frame(&mut self) -> Next {
        match self.wants_turn && !self.halves[self.active].has_head && self.in_flight.is_empty() {
            true => self.begin_head(),
            false => Next::Wait,
        }
    }

    fn begin_head(&mut self) -> Next {
        self.in_flight.push_back(Senders::new());
        Next::Head(self.active as u64 * self.half_bytes)
    }

    /// Assigns a [prepared](Self::prepare) frame its number and its position in the file.
    pub(super) fn place(&mut self, bytes: u64, senders: Senders) -> (FramePosition, u64) {
        let half = &mut self.halves[self.active];
        let (generation, under_way) = (self.generation, self.in_flight.len());
        let position = FramePosition { generation, number: half.frames, under_way };
        let at = self.active as u64 * self.half_bytes + half.end;
        half.frames += 1;
        half.end += bytes;
        for Sender { mailbox, .. } in senders.iter().filter(|sender| sender.has_logs) {
            half.cores.entry(mailbox.id).or_insert_with(|| {
                self.members.insert(mailbox.id);
                Arc::clone(mailbox)
            });
        }
        self.in_flight.push_back(senders);
        (position, at)
    }

    /// Marks the oldest write in flight as durable, and notifies the cores that have entries in it.
    #[inline(always)]
    pub(super) fn landed(&mut self, holder: usize) {
        // Halves are switched only while no write is in flight.
        self.halves[self.active].has_head = true;
        let event = Event::Durable { half: self.active, generation: self.generation };
        for sender in &self.in_flight.pop_front().unwrap_or_default() {
            sender.mailbox.deliver(event, holder);
        }
    }

    /// Whether frames are written to this half, or may be at any time.
    pub(super) fn is_in_use(&self, half: usize) -> bool {
        half == self.active && self.halves[half].end > 0
    }

    /// The positions of the halves, first the one whose head in the file is older.
    pub(super) fn halves_by_age(&self) -> [u64; 2] {
        let newer = if self.halves[self.active].has_head { self.active } else { 1 - self.active };
        [1 - newer, newer].map(|half| half as u64 * self.half_bytes)
    }

    fn is_other_free(&self) -> bool {
        let other = 1 - self.active;
        self.halves[other].cores.is_empty()
            && !self.fresh.is_filling(other)
            && !self.stale.is_lent(other)
    }

    /// Ends the active half, and has its cores sync their logs.
    fn seal(&mut self, holder: usize) {
        let half = &mut self.halves[self.active];
        if std::mem::replace(&mut half.is_sealed, true) {
            return;
        }
        self.fresh.used(self.active, half.end);
        self.stale.used(self.active, half.end);
        if let Some(first) = half.cores.values().next()
            && self.stale.claim_task()
        {
            first.deliver(Event::BeginWiping, holder);
        }
        let event = Event::Clean { half: self.active, bytes: half.end, cores: half.cores.len() };
        half.cores.values().for_each(|mailbox| mailbox.deliver(event, holder));
    }

    /// Switches to the other half, which must be free.
    #[cold]
    fn switch(&mut self, holder: usize) {
        self.seal(holder);
        (self.wants_switch, self.wants_turn) = (false, false);
        self.generation += 1;
        self.active = 1 - self.active;
        self.halves[self.active] = Half { end: HEAD_BYTES as u64, ..Half::default() };
    }
}
