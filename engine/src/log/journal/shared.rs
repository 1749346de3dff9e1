//! What the cores that use one journal share: the parked [`Writer`], and their queues to and from it.
//!
//! No append takes a lock here, though a queue spins while another core is in the middle of a push or a pop. A
//! core that finds the writer parked takes it, and so needs no other core. Otherwise it queues a [`Request`]
//! for the core that has the writer, and goes on with other work.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, fence};
use std::task::Context;

use crossbeam_queue::{ArrayQueue, SegQueue};
use futures_util::task::AtomicWaker;

use super::cancel::Cancelling;
use super::frame::Handed;
use super::replay::Outcome;
use super::wipe::Step;
use super::writer::Writer;
use super::{FULL_BYTES, Stage};

/// The part of a log directory's journal that all cores share.
pub(crate) struct Shared {
    /// The file's [`Stage`].
    stage: AtomicU8,
    /// Whether a half can never be reused, because a log with bytes in it has failed.
    is_blocked: AtomicBool,
    /// The number of appends that qualified for the journal before it was created.
    unused: AtomicU64,
    /// The writer, while no core has it.
    parked: ArrayQueue<Box<Writer>>,
    /// This queue is bounded, because each core limits the bytes that it has handed over.
    requests: SegQueue<Request>,
    /// The bytes of pieces that are in no frame yet.
    waiting_bytes: AtomicUsize,
    /// Whether the writer waits for the device, and so will check `requests` without being woken.
    is_writing: AtomicBool,
    /// The task that has the writer.
    holder: AtomicWaker,
    /// The cores to wake when the journal stops.
    mailboxes: SegQueue<Arc<Mailbox>>,
    /// The number of cores that have joined.
    cores: AtomicUsize,
    /// The bytes in use in each half, and which half is active. They only pace and report.
    used: [AtomicU64; 2],
    active: AtomicUsize,
    /// What the start's replay has left to the logs.
    pub(crate) replayed: Outcome,
    pub(super) cancelling: Cancelling,
}

/// A core's queue of events from the writer.
pub(super) struct Mailbox {
    /// Distinguishes the cores of one journal.
    pub(super) id: usize,
    /// Bounded: one event for each frame in flight and for each half.
    events: SegQueue<Event>,
    task: AtomicWaker,
}

/// From a core to the writer.
pub(super) enum Request {
    Write(Piece),
    /// Switch halves, if the active one still has this generation.
    Switch {
        generation: u64,
    },
    /// The core has synced all its logs that have bytes in this half.
    Cleaned {
        from: usize,
        half: usize,
    },
    /// A log that has bytes in this half cannot be synced.
    Blocked {
        half: usize,
    },
    /// The core has synced all its logs, and will add no more of their bytes.
    Leave(Arc<Mailbox>),
    /// The core that wipes old frames needs its next step.
    Wipe {
        from: Arc<Mailbox>,
        begins_round: bool,
    },
    /// The write of [`Step::Zeros`] has ended.
    Wiped {
        is_zeroed: bool,
    },
}

/// The entries of one core's frame, to be written with those of other cores.
pub(super) struct Piece {
    pub(super) from: Sender,
    pub(super) frame: Handed,
}

/// A core that has entries in a frame.
pub(super) struct Sender {
    pub(super) mailbox: Arc<Mailbox>,
    /// Whether the entries have bytes of logs, which the core must sync before the half is reused.
    pub(super) has_logs: bool,
}

/// From the writer to a core.
#[derive(Clone, Copy)]
pub(super) enum Event {
    /// The core's oldest frame in flight is durable in this half.
    Durable { half: usize, generation: u64 },
    /// The half gets no more frames, so the core must sync its logs there. The half holds `bytes` from
    /// `cores` cores.
    Clean { half: usize, bytes: u64, cores: usize },
    /// The response to [`Request::Leave`], if other cores still use the journal.
    Left,
    /// The core must wipe old frames from now on.
    BeginWiping,
    /// The response to [`Request::Wipe`].
    Wipe(Step),
}

impl Default for Shared {
    fn default() -> Self {
        Self {
            stage: AtomicU8::new(Stage::Unused as u8),
            is_blocked: AtomicBool::new(false),
            unused: AtomicU64::new(0),
            parked: ArrayQueue::new(1),
            requests: SegQueue::new(),
            waiting_bytes: AtomicUsize::new(0),
            is_writing: AtomicBool::new(false),
            holder: AtomicWaker::new(),
            mailboxes: SegQueue::new(),
            cores: AtomicUsize::new(0),
            used: Default::default(),
            active: AtomicUsize::new(0),
            replayed: Outcome::default(),
            cancelling: Cancelling::default(),
        }
    }
}

impl Shared {
    pub(super) fn stage(&self) -> Stage {
        const ALL: [Stage; 5] =
            [Stage::Unused, Stage::Making, Stage::Ready, Stage::Closed, Stage::Failed];
        ALL[usize::from(self.stage.load(Acquire))]
    }

    /// Changes the stage if it is `from`, and returns whether it was.
    pub(super) fn advance(&self, from: Stage, to: Stage) -> bool {
        self.stage.compare_exchange(from as u8, to as u8, AcqRel, Acquire).is_ok()
    }

    /// Ends the journal for all cores, as `Closed` or `Failed`. Returns false if it had already ended.
    pub(super) fn stop(&self, stage: Stage) -> bool {
        let stopped = self.advance(Stage::Making, stage) || self.advance(Stage::Ready, stage);
        // This fence ensures that a core that joins now either sees the stage, or is woken below.
        fence(SeqCst);
        while let Some(mailbox) = self.mailboxes.pop() {
            mailbox.task.wake();
        }
        stopped
    }

    /// Marks the journal as blocked. Returns false if it already was.
    pub(super) fn block(&self) -> bool {
        !self.is_blocked.swap(true, Relaxed)
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked.load(Relaxed)
    }

    /// Counts an append that could have used the journal, and returns their number.
    pub(super) fn count_unused(&self) -> u64 {
        self.unused.fetch_add(1, Relaxed) + 1
    }

    /// Adds a core.
    pub(super) fn join(&self) -> Arc<Mailbox> {
        let id = self.cores.fetch_add(1, Relaxed);
        let mailbox = Arc::new(Mailbox { id, events: SegQueue::new(), task: AtomicWaker::new() });
        self.mailboxes.push(Arc::clone(&mailbox));
        fence(SeqCst);
        mailbox
    }

    pub(super) fn cores(&self) -> usize {
        self.cores.load(Relaxed)
    }

    /// Takes the writer if it is parked. The caller must serve the requests until it parks the writer again.
    pub(super) fn take(&self) -> Option<Box<Writer>> {
        self.parked.pop()
    }

    /// Parks the writer. Returns it again if a request has arrived that no other core will serve.
    pub(super) fn park(&self, writer: Box<Writer>) -> Option<Box<Writer>> {
        assert!(self.parked.push(writer).is_ok(), "a journal has one writer");
        // This fence and the one in `send` ensure that either the sender finds the writer, or we find its
        // request.
        fence(SeqCst);
        self.has_requests().then(|| self.take()).flatten()
    }

    /// Queues a request. `writer` is where the calling core has the writer, and gets it if it is parked.
    pub(super) fn send(&self, request: Request, writer: &mut Option<Box<Writer>>) {
        let bytes = match &request {
            Request::Write(piece) => piece.frame.payload().len(),
            _ => 0,
        };
        let fills_a_frame = self.waiting_bytes.fetch_add(bytes, Relaxed) + bytes >= FULL_BYTES;
        self.requests.push(request);
        if writer.is_some() {
            return;
        }
        fence(SeqCst);
        *writer = self.take();
        if writer.is_none() && (fills_a_frame || !self.is_writing.load(Relaxed)) {
            self.holder.wake();
        }
    }

    pub(super) fn next_request(&self) -> Option<Request> {
        self.requests.pop()
    }

    pub(super) fn is_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Notes that pieces of `bytes` were put into a frame.
    pub(super) fn framed(&self, bytes: usize) {
        self.waiting_bytes.fetch_sub(bytes, Relaxed);
    }

    /// Whether there are requests. If not, the task that has the writer is woken for the next one, unless it
    /// `is_writing` and that request can wait for the write.
    pub(super) fn poll_requests(&self, cx: &Context<'_>, is_writing: bool) -> bool {
        self.holder.register(cx.waker());
        self.is_writing.store(is_writing, Relaxed);
        // This fence and the one in `send` ensure that either the sender sees that it must wake us, or we find
        // its request.
        fence(SeqCst);
        self.has_requests()
    }

    pub(super) fn set_used(&self, used: [u64; 2], active: usize) {
        self.used[0].store(used[0], Relaxed);
        self.used[1].store(used[1], Relaxed);
        self.active.store(active, Relaxed);
    }

    /// The bytes in use in both halves.
    pub(super) fn used_bytes(&self) -> u64 {
        self.used.iter().map(|used| used.load(Relaxed)).sum()
    }

    /// The bytes that were written since `half` was last active.
    pub(super) fn used_since(&self, half: usize) -> u64 {
        if self.active.load(Relaxed) == half { 0 } else { self.used[1 - half].load(Relaxed) }
    }
}

impl Mailbox {
    /// Delivers an event from the writer, which is on core `holder`. That core's task is already running.
    pub(super) fn deliver(&self, event: Event, holder: usize) {
        self.events.push(event);
        if self.id != holder {
            self.task.wake();
        }
    }

    pub(super) fn next_event(&self) -> Option<Event> {
        // A pop from an empty queue costs a fence.
        if self.events.is_empty() { None } else { self.events.pop() }
    }

    /// Whether there are events. The task is woken for the next one, and when the journal stops.
    pub(super) fn poll_events(&self, cx: &Context<'_>) -> bool {
        self.task.register(cx.waker());
        !self.events.is_empty()
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Journal({:?})", self.stage())
    }
}
