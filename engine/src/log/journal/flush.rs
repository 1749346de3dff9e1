//! The task that makes a core's frames durable. A frame is a group of appends that is written at once.
//!
//! The task writes them itself if it can take the journal's writer, and then also writes what other cores hand
//! over. Otherwise it hands its own frames over.

mod writes;

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::format::{Content, FRAME_HEAD_BYTES, HEAD_BYTES, Head};
use super::frame::Blocks;
use super::shared::{Event, Mailbox, Piece, Request, Sender};
use super::wipe::{self, Wiping};
use super::writer::{Next, Senders, Writer};
use super::{FULL_BYTES, Frame, HALF_AGE, HANDED_MAX, Journal, Sent, Stage, State};
use crate::buf::BLOCK;
use crate::error::is_full;
use crate::rt::{DmaBuf, File, Instant, Timer};

impl Journal {
    /// Starts the flush task unless it runs.
    pub(super) fn start(self: &Rc<Self>) {
        if !self.state.borrow_mut().running {
            self.state.borrow_mut().running = true;
            self.rt.spawn("journal", run(Guard(FailOnPanic(Rc::clone(self))))).detach();
        }
        self.work.raise();
    }

    /// Sends a request to the writer, from outside the flush task.
    pub(super) fn request(self: &Rc<Self>, request: Request) {
        if self.state.borrow().stage == Stage::Ready {
            self.shared.send(request, &mut self.state.borrow_mut().writer);
            self.start();
        }
    }

    /// The next write to the journal file, if this core has the writer and one may start now.
    fn next_write(&self) -> Option<(File, Blocks, u64)> {
        let (state, me) = (&mut *self.state.borrow_mut(), self.member().mailbox.id);
        let has_frame = state.next_frame().is_some();
        if has_frame && state.writer.is_none() {
            state.writer = self.shared.take();
        }
        // Receive first: this core's earlier frames may be among the requests.
        state.writer.iter_mut().for_each(|writer| writer.receive(&self.shared, me));
        if has_frame && state.writer.as_ref().is_none_or(|writer| writer.has_pieces()) {
            self.hand_over(state);
            state.writer.iter_mut().for_each(|writer| writer.receive(&self.shared, me));
        }
        let own = state.next_frame().map(Frame::whole_len);
        let writer = state.writer.as_mut().filter(|writer| !writer.is_closing())?;
        let (pieces, len) = writer.next_pieces();
        let next = match (pieces, own) {
            (0, None) => writer.prepare_without_frame(),
            (0, Some(own)) => {
                let is_full = !state.ready.is_empty() || own >= FULL_BYTES;
                writer.prepare(own as u64, writer.window_for_own(is_full), me)
            }
            _ => writer.prepare(len.next_multiple_of(BLOCK) as u64, writer.window_for_pieces(), me),
        };
        let (blocks, at) = match next {
            Next::Wait => return None,
            Next::Head(at) => {
                let head = self.head(
                    writer.half_bytes,
                    writer.generation,
                    Content::Frames,
                    writer.fresh.is_filled(),
                );
                (Blocks { front: None, rest: Rc::new(head) }, at)
            }
            Next::Frame if pieces > 0 => {
                let (frame, senders) = self.merge(writer, pieces);
                self.seal(writer, frame, senders)
            }
            Next::Frame => {
                let (frame, sender) = state.send_frame(&self.member().mailbox)?;
                self.seal(state.writer.as_mut()?, frame, [sender].into())
            }
        };
        Some((state.file(), blocks, at))
    }

    async fn write_blocks(&self, file: File, blocks: Blocks, at: u64) -> io::Result<()> {
        let Blocks { front, rest } = &blocks;
        let mut wait = None;
        loop {
            let written = match front {
                // Boxed, so that the future of every other write stays small.
                Some(front) => Box::pin(file.write_gathered(front, rest, at)).await,
                None => file.write_at(Rc::clone(rest), rest.len(), at).await,
            };
            match written {
                // A file system that copies on write needs space even for blocks that the file has.
                Err(error) if is_full(&error) => {
                    let wait = wait.get_or_insert_with(|| Box::new(self.rt.wait_in(&self.path)));
                    if !wait.pause(&error).await {
                        return Err(error);
                    }
                }
                written => return written,
            }
        }
    }

    /// Queues this core's frames, to be written with those of other cores.
    #[inline(never)]
    fn hand_over(&self, state: &mut State) {
        let member = self.member();
        while state.sent_bytes < HANDED_MAX
            && let Some((frame, from)) = state.send_frame(&member.mailbox)
        {
            let piece = Piece { from, frame: frame.into_handed() };
            self.shared.send(Request::Write(piece), &mut state.writer);
            member.metrics.journal_handovers.add(u64::from(state.writer.is_none()));
        }
    }

    /// Makes one frame of the writer's first `count` pieces.
    #[inline(never)]
    fn merge(&self, writer: &mut Writer, count: usize) -> (Frame, Senders) {
        let first = writer.take_piece().expect("a frame has a piece");
        let mut frame = Frame::starting_with(&self.rt, first.frame);
        let mut senders = Senders::with_capacity(count);
        senders.push(first.from);
        for piece in std::iter::from_fn(|| writer.take_piece()).take(count - 1) {
            frame.merge(&piece.frame);
            senders.push(piece.from);
        }
        self.shared.framed(frame.len - FRAME_HEAD_BYTES);
        (frame, senders)
    }

    /// Completes a frame, and returns its bytes with their position in the file.
    #[inline(always)]
    fn seal(&self, writer: &mut Writer, frame: Frame, senders: Senders) -> (Blocks, u64) {
        let len = frame.whole_len();
        let (position, at) = writer.place(len as u64, senders);
        let metrics = &self.member().metrics;
        metrics.device_writes.inc();
        metrics.device_bytes.add(len as u64);
        metrics.syncs.inc();
        (frame.seal(&self.rt, position, &mut self.spare.borrow_mut()), at)
    }

    /// The head of a half.
    pub(super) fn head(
        &self,
        half_bytes: u64,
        generation: u64,
        content: Content,
        is_filled: bool,
    ) -> DmaBuf {
        let directory = self.directory;
        let mut block = self.rt.alloc(HEAD_BYTES);
        Head { content, is_filled, generation, directory, half_bytes }.encode(&mut block);
        block
    }

    /// Handles the writer's events, and the end of the journal.
    fn receive(self: &Rc<Self>) {
        while self.state.borrow().stage == Stage::Ready
            && let Some(event) = self.member().mailbox.next_event()
        {
            match event {
                Event::Durable { half, generation } => self.landed(half, generation),
                Event::Clean { half, bytes, cores } => self.begin_cleaning(half, bytes, cores),
                Event::Left => self.state.borrow_mut().has_left = true,
                Event::BeginWiping => {
                    let wiping = wipe::run(Rc::downgrade(self), self.rt.clone());
                    self.rt.spawn("journal wiping", wiping).detach();
                }
                Event::Wipe(step) => self.state.borrow_mut().wiping = Wiping::Running(step),
            }
            self.moved.wake_all();
        }
        self.notice_blocked();
        if let stage @ (Stage::Closed | Stage::Failed) = self.shared.stage() {
            self.leave(stage);
        }
    }

    /// Marks this core's oldest frame in flight as durable, and notifies its appenders.
    fn landed(&self, half: usize, generation: u64) {
        let owners = {
            let mut state = self.state.borrow_mut();
            let sent = state.in_flight.pop_front().expect("a frame lands once");
            state.written += 1;
            state.sent_bytes -= sent.bytes;
            let half = &mut state.halves[half];
            if half.owners.is_empty() && !sent.owners.is_empty() {
                (half.generation, half.since) = (generation, Some(self.rt.now()));
            }
            sent.owners.iter().for_each(|(owner, end)| half.note(owner, *end));
            sent.owners
        };
        let is_blocked = self.state.borrow().is_blocked;
        for (owner, end) in &owners {
            owner.cx.metrics.journal_commits.inc();
            owner.journaled(*end);
            if is_blocked {
                owner.without_journal();
            }
        }
    }

    /// Wakes the task that fills the file if the writer has switched halves since `generation`.
    fn wake_filling(&self, generation: &mut u64) {
        let now = self.state.borrow().writer.as_ref().map(|writer| writer.generation);
        if now.is_some_and(|now| std::mem::replace(generation, now) != now) {
            self.moved.wake_all();
        }
    }

    /// The alarm for `due`, when a half will be old. That time is the same for many frames, so `alarm` is
    /// kept while they are written. The caller has just seen that `due` has not come yet.
    fn set_alarm<'a>(
        &self,
        alarm: &'a mut Option<Alarm>,
        due: Option<Instant>,
    ) -> Option<&'a mut Alarm> {
        let since = self.state.borrow().halves.iter().find_map(|half| half.since);
        let kept = due.or(since.map(|since| since + HALF_AGE));
        if alarm.as_ref().is_some_and(|alarm| Some(alarm.due) != kept) {
            *alarm = None;
        }
        let due = due?;
        let alarm = alarm.get_or_insert_with(|| Alarm {
            due,
            timer: self.rt.sleep_until(due),
            has_waker: false,
            is_early: true,
        });
        alarm.is_early = true;
        Some(alarm)
    }

    /// Parks the writer if this core has no more use for it.
    #[inline(always)]
    fn park(&self) {
        let state = &mut *self.state.borrow_mut();
        if state.next_frame().is_none()
            && let Some(writer) = state.writer.take_if(|writer| writer.is_idle())
        {
            state.writer = self.shared.park(writer);
        }
    }

    /// Whether the writer or another core has something for the flush task. If not, they will wake it.
    #[inline(always)]
    fn poll_others(&self, cx: &Context<'_>, is_writing: bool) -> bool {
        let serves = self.state.borrow().writer.as_ref().is_some_and(|it| !it.is_closing());
        self.member().mailbox.poll_events(cx)
            || self.shared.stage() != Stage::Ready
            || (serves && self.shared.poll_requests(cx, is_writing))
    }

    /// Stops the journal on all cores. Waiting appends go straight to their files; the journal's contents
    /// stay.
    pub(super) fn fail(&self, reason: &str) {
        if self.shared.stop(Stage::Failed) {
            let path = self.path.display();
            tracing::error!(%path, reason, "the commit journal failed, appends continue without it");
        }
        self.leave(Stage::Failed);
    }

    /// Stops using the journal on this core, in state `stage`. Appends that wait for it are synced in their
    /// segment files instead.
    pub(super) fn leave(&self, stage: Stage) {
        let (waiting, halves) = {
            let mut state = self.state.borrow_mut();
            if matches!(state.stage, Stage::Closed | Stage::Failed) {
                return;
            }
            (state.stage, state.writer, state.file) = (stage, None, None);
            let mut waiting: Vec<_> = state.in_flight.drain(..).flat_map(|it| it.owners).collect();
            waiting.extend(state.ready.drain(..).flat_map(|frame| frame.owners));
            waiting.extend(state.open.take().into_iter().flat_map(|frame| frame.owners));
            state.written = state.begun;
            let owners = state.halves.iter().flat_map(|half| half.owners.iter().cloned());
            (waiting, owners.collect::<Vec<_>>())
        };
        for (owner, _) in waiting.into_iter().chain(halves) {
            owner.without_journal();
        }
        self.moved.wake_all();
        self.work.raise();
    }
}

/// Runs until this core has no frames to write, no logs in the journal, and does not have the writer.
async fn run(guard: Guard) {
    let Guard(FailOnPanic(journal)) = &guard;
    let (mut writes, mut generation) = (writes::Writes::new(), 0);
    let mut alarm = None;
    loop {
        journal.receive();
        if journal.state.borrow().stage != Stage::Ready {
            return;
        }
        let due = journal.switch_if_due();
        while let Some((file, blocks, at)) = journal.next_write() {
            writes.push_back(|| journal.write_blocks(file, blocks, at));
        }
        journal.wake_filling(&mut generation);
        if writes.is_empty() {
            if journal.state.borrow().writer.as_ref().is_some_and(|writer| writer.is_exhausted()) {
                return journal.fail("it is full, and keeps the records of a failed partition");
            }
            if let Some(writer) = journal.take_closing_writer() {
                return journal.retire(&writer).await;
            }
            journal.park();
            if !journal.state.borrow_mut().needs_task() {
                return;
            }
        }
        let mut timer = journal.set_alarm(&mut alarm, due.filter(|_| writes.is_empty()));
        let landed = poll_fn(|cx| {
            if let Some(landed) = writes.poll_oldest(cx) {
                return Poll::Ready(Some(landed));
            }
            let has_work = journal.work.poll_raised(cx).is_ready()
                || journal.poll_others(cx, !writes.is_empty())
                || timer.as_deref_mut().is_some_and(|alarm| alarm.has_fired(cx));
            if has_work { Poll::Ready(None) } else { Poll::Pending }
        })
        .await;
        match landed {
            Some(Ok(())) => {
                let me = journal.member().mailbox.id;
                journal.state.borrow_mut().writer.iter_mut().for_each(|writer| writer.landed(me));
            }
            Some(Err(error)) => return journal.fail(&error.to_string()),
            None => {}
        }
    }
}

impl State {
    /// This core's next frame to write.
    #[inline]
    fn next_frame(&mut self) -> Option<&Frame> {
        self.drop_unfinished();
        self.ready.front().or(self.open.as_ref()).filter(|next| next.entries > 0)
    }

    /// Takes this core's next frame, which counts as in flight from now on.
    #[inline(always)]
    fn send_frame(&mut self, mailbox: &Arc<Mailbox>) -> Option<(Frame, Sender)> {
        self.next_frame()?;
        let mut frame = self.ready.pop_front().or_else(|| self.open.take())?;
        let owners = std::mem::take(&mut frame.owners);
        let sender = Sender { mailbox: Arc::clone(mailbox), has_logs: !owners.is_empty() };
        self.sent_bytes += frame.len;
        self.last_sent_bytes = frame.len;
        self.in_flight.push_back(Sent { owners, bytes: frame.len });
        Some((frame, sender))
    }

    /// Whether the flush task has work left, or expects an event.
    fn needs_task(&mut self) -> bool {
        self.writer.is_some()
            || self.halves.iter().any(|half| !half.owners.is_empty())
            || !self.in_flight.is_empty()
            || self.next_frame().is_some()
            || self.is_leaving != self.has_left
            || self.wiping == Wiping::Requested
    }

    /// Whether all of this core's frames are written, and none of its logs is being synced for the journal.
    pub(super) fn is_settled(&self) -> bool {
        let unused = self.open.as_ref().is_some_and(|open| open.entries == 0);
        self.written + u64::from(unused) == self.begun && !self.is_cleaning()
    }
}

/// The flush task's timer.
struct Alarm {
    due: Instant,
    timer: Timer,
    has_waker: bool,
    /// Whether the task has read a time before `due` since it last waited.
    is_early: bool,
}

impl Alarm {
    fn has_fired(&mut self, cx: &mut Context<'_>) -> bool {
        // A poll would only read the clock again, and search for the waker.
        if std::mem::take(&mut self.is_early) && self.has_waker {
            return false;
        }
        self.has_waker = true;
        Pin::new(&mut self.timer).poll(cx).is_ready()
    }
}

/// Marks the flush task as ended.
struct Guard(FailOnPanic);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.0.state.borrow_mut().running = false;
        *self.0.0.spare.borrow_mut() = None;
    }
}

/// Fails the journal with an error if the task that holds this panics.
pub(super) struct FailOnPanic(pub(super) Rc<Journal>);

impl Drop for FailOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail("its task panicked");
        }
    }
}
