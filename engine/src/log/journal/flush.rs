//! The task that writes the journal's frames. A frame is a group of appends that is written at once.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;

use super::format::{self, HEAD_BYTES, Head};
use super::{Frame, HALF_AGE, Journal, Stage, State};
use crate::rt::{File, Instant};

impl Journal {
    /// Starts the flush task unless it runs.
    pub(super) fn start(self: &Rc<Self>) {
        if !self.state.borrow_mut().running {
            self.state.borrow_mut().running = true;
            self.rt.spawn("journal", run(Guard(Rc::clone(self)))).detach();
        }
        self.work.raise();
    }

    /// Ensures that the journal has room for a frame of `bytes`, switching to its other half if the active
    /// one is full. No write may be in flight.
    async fn make_place(self: &Rc<Self>, bytes: u64) -> io::Result<()> {
        let half_bytes = self.half_bytes();
        if !self.state.borrow().half().takes(bytes, half_bytes) && !self.switch().await {
            return Err(io::Error::other("the other half could not be cleaned"));
        }
        let (file, start, generation) = {
            let state = self.state.borrow();
            if state.half().frames > 0 {
                return Ok(());
            }
            (state.file(), state.active as u64 * half_bytes, state.generation)
        };
        // Write the half's new header before any frame: a new frame under the old header would look like
        // damage.
        self.write_head(&file, start, generation, true).await?;
        // The journal may have failed meanwhile, while syncing the logs of a half. That failure did not reach
        // the frame that the caller holds, so report it here.
        match self.state.borrow().stage {
            Stage::Failed => Err(io::Error::other("the journal had already failed")),
            _ => Ok(()),
        }
    }

    /// Assigns a frame its position in the journal, and returns its write.
    fn send(&self, mut frame: Frame) -> impl Future<Output = io::Result<()>> + use<> {
        let (len, payload) = (frame.whole_len(), frame.len - format::FRAME_HEAD_BYTES);
        let mut state = self.state.borrow_mut();
        let (file, active, now) = (state.file(), state.active, self.rt.now());
        let (generation, under_way) = (state.generation, state.in_flight.len());
        let half = &mut state.halves[active];
        let position = format::FramePosition { generation, number: half.frames, under_way };
        format::seal(&mut frame.buf, position, payload, frame.entries, frame.sum);
        frame.buf[frame.len..len].fill(0);
        frame.buf.truncate(len);
        let at = active as u64 * self.half_bytes() + half.end;
        half.frames += 1;
        half.end += len as u64;
        half.since.get_or_insert(now);
        for (owner, end) in &frame.owners {
            half.note(generation, owner, *end);
        }
        if let Some((owner, _)) = frame.owners.first() {
            let metrics = &owner.cx.metrics;
            metrics.device_writes.inc();
            metrics.device_bytes.add(len as u64);
            metrics.syncs.inc();
        }
        state.in_flight.push_back(frame.owners);
        async move { file.write_at(Rc::new(frame.buf), len, at).await }
    }

    /// Marks the oldest frame in flight as durable, and notifies its appenders.
    fn landed(&self) {
        let owners = {
            let mut state = self.state.borrow_mut();
            state.written += 1;
            state.in_flight.pop_front().unwrap_or_default()
        };
        for (owner, end) in owners {
            owner.cx.metrics.journal_commits.inc();
            owner.journaled(end);
        }
        self.moved.wake_all();
    }

    pub(super) async fn write_head(
        &self,
        file: &File,
        start: u64,
        generation: u64,
        in_use: bool,
    ) -> io::Result<()> {
        let (directory, half_bytes) = (self.directory, self.half_bytes());
        let mut block = self.rt.alloc(HEAD_BYTES);
        let is_filled = self.state.borrow().fresh.is_filled();
        Head { in_use, is_filled, generation, directory, half_bytes }.encode(&mut block);
        file.write_at(Rc::new(block), HEAD_BYTES, start).await
    }

    /// Stops using the journal. Waiting appends go straight to their files; the journal's contents
    /// stay.
    pub(super) fn fail(&self, reason: &str) {
        if self.state.borrow().stage != Stage::Failed {
            let path = self.path.display();
            tracing::error!(%path, reason, "the commit journal failed, appends continue without it");
            self.leave(Stage::Failed);
        }
    }

    /// Stops the journal in state `stage`. Appends that wait for it are synced in their segment files
    /// instead.
    pub(super) fn leave(&self, stage: Stage) {
        let (waiting, halves) = {
            let mut state = self.state.borrow_mut();
            state.stage = stage;
            let mut waiting: Vec<_> = state.in_flight.drain(..).flatten().collect();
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
    }
}

/// Runs until there are no more frames to write and no logs to sync for the journal.
async fn run(guard: Guard) {
    let journal = &guard.0;
    let mut writes = FuturesOrdered::new();
    loop {
        loop {
            let Some(frame) = journal.state.borrow_mut().next_frame(journal.half_bytes()) else {
                break;
            };
            if writes.is_empty()
                && let Err(error) = journal.make_place(frame.whole_len() as u64).await
            {
                journal.fail(&error.to_string());
                // If the journal had already failed, `fail` could not notify this frame's appenders, so make
                // them sync their own files here.
                frame.owners.iter().for_each(|(owner, _)| owner.without_journal());
                return;
            }
            writes.push_back(journal.send(frame));
        }
        let mut alarm = None;
        if writes.is_empty() {
            match journal.state.borrow().wait() {
                None => return,
                Some(Wait::ForWork) => {}
                Some(Wait::Until(due)) => alarm = Some(due),
            }
        }
        if alarm.is_some_and(|due| due <= journal.rt.now()) {
            // If the switch fails, the next iteration sees the failed state and exits.
            let _ = journal.switch().await;
            continue;
        }
        let mut alarm = pin!(alarm.map(|due| journal.rt.sleep_until(due)));
        let landed = poll_fn(|cx| {
            if let Poll::Ready(Some(landed)) = writes.poll_next_unpin(cx) {
                return Poll::Ready(Some(landed));
            }
            let rang = match alarm.as_mut().as_pin_mut() {
                Some(alarm) => alarm.poll(cx).is_ready(),
                None => false,
            };
            if rang || journal.work.poll_raised(cx).is_ready() {
                return Poll::Ready(None);
            }
            Poll::Pending
        })
        .await;
        match landed {
            Some(Ok(())) => journal.landed(),
            Some(Err(error)) => return journal.fail(&error.to_string()),
            None => {}
        }
    }
}

/// What the flush task waits for when there is no frame to write.
#[derive(Clone, Copy)]
enum Wait {
    ForWork,
    /// Wait until this instant, then sync the logs of the journal's active half, so that the half can be
    /// reused.
    Until(Instant),
}

impl State {
    /// What to wait for, or `None` if the task may exit.
    fn wait(&self) -> Option<Wait> {
        let cleaning = self.halves.iter().any(|half| half.cleaning);
        let over = matches!(self.stage, Stage::Closed | Stage::Failed);
        match self.halves[self.active].since {
            _ if over => None,
            None if !cleaning => None,
            // The logs of the journal's other half are still being synced, so it cannot be reused yet.
            _ if cleaning => Some(Wait::ForWork),
            Some(since) if self.clean_now => Some(Wait::Until(since)),
            Some(since) => Some(Wait::Until(since + HALF_AGE)),
            None => Some(Wait::ForWork),
        }
    }

    /// Whether all frames are written, and no half of the journal is still having its logs synced.
    pub(super) fn is_settled(&self) -> bool {
        let unused = self.open.as_ref().is_some_and(|open| open.entries == 0);
        self.written + u64::from(unused) == self.begun
            && !self.halves.iter().any(|half| half.cleaning)
    }
}

/// Marks the flush task as ended. If it panicked, fails the journal with an error.
struct Guard(Rc<Journal>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.state.borrow_mut().running = false;
        if std::thread::panicking() {
            self.0.fail("its task panicked");
        }
    }
}
