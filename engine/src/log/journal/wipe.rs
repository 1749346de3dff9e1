//! Overwrites old frames with zeros, so that a record which has left its log does not stay readable here.
//!
//! Time passes in rounds. What a half holds, and no frame has overwritten for a whole round, is *stale*. So a busy
//! journal has next to nothing to wipe, and an idle one is wiped once.
//!
//! Zeros go only where a replay expects no frame: into the half that gets no frames, behind the last frame that
//! belongs to its durable head. To reach the frames themselves, an idle writer begins their half again, with a new
//! head and no frame. Those are the ordinary steps of a switch, so a crash at any point needs no special care.
//!
//! At a clean shutdown and at a start the whole file is wiped, once its heads say that it is empty.

use std::io;
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use super::flush::FailOnPanic;
use super::format::HEAD_BYTES;
use super::shared::Request;
use super::{FRAME_BYTES, Journal, Stage};
use crate::rt::{File, Rt};

/// The writer's record of which bytes are stale. Positions count from the start of a half.
pub(super) struct Stale {
    /// The end of the bytes that may be other than zero.
    end: [u64; 2],
    /// The bytes below this were written in this round or the last.
    recent: [u64; 2],
    /// The bytes below this were written in this round.
    newest: [u64; 2],
    /// The half that gets zeros now, and their start. No frame may go there meanwhile.
    lent: Option<(usize, u64)>,
    /// Whether a core runs [`run`].
    has_task: bool,
}

/// What the writer tells the task to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Write zeros from the first position in the file to the second.
    Zeros(u64, u64),
    /// The stale bytes cannot be reached yet.
    Later,
    /// Nothing is stale in this round.
    NextRound,
    /// Nothing is left that could become stale.
    End,
}

/// How far the task of this core is with a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Wiping {
    #[default]
    Paused,
    Requested,
    Running(Step),
}

impl Default for Stale {
    fn default() -> Self {
        let none = [HEAD_BYTES as u64; 2];
        Self { end: none, recent: none, newest: none, lent: None, has_task: false }
    }
}

impl Stale {
    /// Notes that frames were written to a half, up to `end`.
    pub(super) fn used(&mut self, half: usize, end: u64) {
        for known in [&mut self.end, &mut self.recent, &mut self.newest] {
            known[half] = known[half].max(end);
        }
    }

    /// Returns whether the caller must have the task started.
    pub(super) fn claim_task(&mut self) -> bool {
        !std::mem::replace(&mut self.has_task, true)
    }

    pub(super) fn end(&self, half: usize) -> u64 {
        self.end[half]
    }

    pub(super) fn begin_round(&mut self) {
        self.recent = std::mem::replace(&mut self.newest, [HEAD_BYTES as u64; 2]);
    }

    /// The step that ends a round, unless something is stale.
    pub(super) fn finish_round(&mut self) -> Option<Step> {
        if (0..2).any(|half| self.recent[half] < self.end[half]) {
            return None;
        }
        self.has_task = self.end != [HEAD_BYTES as u64; 2];
        Some(if self.has_task { Step::NextRound } else { Step::End })
    }

    /// Reserves the last stale bytes of a half, if they lie behind `frames_end`.
    pub(super) fn lend(&mut self, half: usize, frames_end: u64) -> Option<Range<u64>> {
        let end = self.end[half];
        let start = end.saturating_sub(FRAME_BYTES as u64).max(self.recent[half]).max(frames_end);
        self.lent = (start < end).then_some((half, start));
        self.lent.map(|_| start..end)
    }

    pub(super) fn take_back(&mut self, is_zeroed: bool) {
        if let Some((half, start)) = self.lent.take().filter(|_| is_zeroed) {
            self.end[half] = start;
        }
    }

    pub(super) fn is_lent(&self, half: usize) -> bool {
        self.lent.is_some_and(|(lent, _)| lent == half)
    }
}

/// Wipes stale bytes until the file has only zeros behind its heads, or the journal ends.
pub(super) async fn run(journal: Weak<Journal>, rt: Rt) {
    loop {
        rt.sleep(ROUND).await;
        let Some(journal) = journal.upgrade() else { return };
        // The writer would wait for the half forever.
        let _guard = FailOnPanic(Rc::clone(&journal));
        if !journal.wipe_round().await {
            return;
        }
    }
}

impl Journal {
    /// Returns whether another round is needed.
    async fn wipe_round(self: &Rc<Self>) -> bool {
        let mut begins_round = true;
        while let Some(step) = self.request_step(std::mem::take(&mut begins_round)).await {
            let (began, mut written) = (self.rt.now(), Ok(()));
            if let Step::Zeros(start, end) = step {
                let file = self.state.borrow().file();
                written = write_zeros(&self.rt, &file, start..end).await;
                self.request(Request::Wiped { is_zeroed: written.is_ok() });
            }
            self.state.borrow_mut().wiping = Wiping::Paused;
            self.moved.wake_all();
            match (step, written) {
                (_, Err(error)) => {
                    let path = self.path.display();
                    tracing::warn!(%path, "failed to overwrite old records in the commit journal, will retry: {error}");
                    return true;
                }
                // Other syncs have to wait for these zeros.
                (Step::Zeros(..), _) => self.rt.sleep(PAUSES * (self.rt.now() - began)).await,
                (Step::Later, _) => self.rt.sleep(RETRY).await,
                (Step::NextRound, _) => return true,
                (Step::End, _) => return false,
            }
        }
        false
    }

    /// `None` if the journal is closing, has failed or is blocked. In the last two cases it may have the only copy of
    /// some records, and the next start wipes it after the replay.
    async fn request_step(self: &Rc<Self>, begins_round: bool) -> Option<Step> {
        {
            let mut state = self.state.borrow_mut();
            if state.stage != Stage::Ready || state.closing || self.shared.is_blocked() {
                return None;
            }
            state.wiping = Wiping::Requested;
        }
        self.request(Request::Wipe { from: Arc::clone(&self.member().mailbox), begins_round });
        let step = self.moved.until(0, || {
            let state = self.state.borrow();
            match (state.stage, state.wiping) {
                (Stage::Ready, Wiping::Running(step)) => Some(Some(step)),
                (Stage::Ready, _) => None,
                _ => Some(None),
            }
        });
        step.await
    }
}

/// Overwrites whole blocks of a journal. Unlike a hole, that keeps them written, so later frames stay fast.
pub(super) async fn write_zeros(rt: &Rt, file: &File, bytes: Range<u64>) -> io::Result<()> {
    let count_at = |at: u64| usize::try_from(bytes.end - at).unwrap_or(STEP_BYTES).min(STEP_BYTES);
    if bytes.is_empty() {
        return Ok(());
    }
    let mut zeros = rt.alloc(count_at(bytes.start));
    zeros.fill(0);
    let zeros = Rc::new(zeros);
    for at in bytes.clone().step_by(STEP_BYTES) {
        file.write_at(Rc::clone(&zeros), count_at(at), at).await?;
    }
    Ok(())
}

/// A frame is overwritten at most two rounds after its half was last in use. Longer rounds would only save the
/// zeros of a load that comes and goes.
const ROUND: Duration = Duration::from_secs(60);
/// The pause after each write of zeros, as a multiple of the write's duration.
const PAUSES: u32 = 2;
/// How long to wait for a switch of halves.
const RETRY: Duration = Duration::from_millis(100);
/// The largest write of zeros.
const STEP_BYTES: usize = 4 * FRAME_BYTES;
