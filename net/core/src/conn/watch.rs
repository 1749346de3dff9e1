//! Connection timeouts: records what each connection is doing, so that its core's sweep can close
//! those that stall.
//!
//! Connections have no timers. Once per [`TICK`] the core visits all of them and counts the ticks
//! without progress; any progress resets the count. So ten thousand idle connections cost one pass
//! per second, and the timeouts below are accurate to a tick.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use config::Settings;

use super::budget::{BudgetSet, Holdings};
use super::close::CloseReason;
use super::misdirected::Referrals;
use crate::core::budgets::BudgetId;

/// What the receiving side of a connection waits for. Each state has its own timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// Waits for the connection's handlers, or for the peer to read its responses. Receives nothing
    /// meanwhile.
    Paused,
    /// Waits for a request to begin.
    Idle,
    /// Waits for the rest of a frame that fits into the connection's inline buffer, and holds no
    /// shared memory.
    Inline,
    /// Waits for the rest of a small frame, in a pooled buffer.
    Filling,
    /// Waits for the first 64 KiB of a large frame, or the byte after them.
    Probing,
    /// Waits for the rest of a large frame, with memory reserved for its full size.
    Large,
    /// Waits for the memory of a large frame.
    InLine,
}

/// The connection timeouts of one core, in ticks.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// `connections.max.idle.ms`; `None` means no limit.
    pub(crate) idle_ticks: Option<u32>,
    /// `odradek.request.progress.timeout.ms`.
    pub(crate) request_ticks: u32,
    /// `odradek.response.progress.timeout.ms`.
    pub(crate) response_ticks: u32,
}

impl Timeouts {
    /// The timeouts from the configuration.
    pub fn new(settings: &Settings) -> Self {
        Self {
            idle_ticks: settings.connections_max_idle_ms.map(ticks),
            request_ticks: ticks(settings.odradek_request_progress_timeout_ms),
            response_ticks: ticks(settings.odradek_response_progress_timeout_ms),
        }
    }
}

/// Milliseconds in ticks, at least one.
fn ticks(ms: i64) -> u32 {
    let tick_ms = i64::try_from(TICK.as_millis()).expect("a second or so");
    u32::try_from(ms.div_euclid(tick_ms).max(1)).unwrap_or(u32::MAX)
}

/// The timeout state of one connection, shared by its task and the core's periodic timeout check (`sweep`).
#[derive(Debug)]
pub struct Watch {
    activity: Cell<Activity>,
    /// Ticks since bytes last arrived or a response was sent.
    quiet_ticks: Cell<u32>,
    /// Bytes of the current frame received since the sweep last checked its rate.
    window_bytes: Cell<usize>,
    window_ticks: Cell<u32>,
    /// Whether the current frame has been arriving at a tick.
    is_slow: Cell<bool>,
    /// Ticks for which the current large frame has kept memory that others wait for.
    frame_wanted_ticks: Cell<u32>,
    /// While a response is being sent: the ticks since the peer last read a piece.
    sending: Cell<Option<u32>>,
    /// Ticks spent sending while other tasks waited for memory that this connection holds.
    wanted_ticks: Cell<u32>,
    /// Long polls must end early, because a later request holds memory or other tasks wait for
    /// memory.
    hurried: Cell<bool>,
    requests_in_flight: Cell<usize>,
    /// Whether the connection holds memory to release once it is idle. If not, it is not woken for that.
    has_spare_memory: Cell<bool>,
    /// The peer has disconnected, so tasks that only wait on its behalf may stop.
    gone: Cell<bool>,
    /// Cancels a receive that waits on an idle connection, so that the task gets the reader back.
    interrupted: Cell<bool>,
    verdict: RefCell<Option<CloseReason>>,
    task: RefCell<Option<Waker>>,
    holdings: Rc<Holdings>,
    /// A connection also stalls if the client keeps sending it the requests for another broker.
    pub referrals: Cell<Referrals>,
}

impl Watch {
    pub(crate) fn new() -> Self {
        Self {
            activity: Cell::new(Activity::Paused),
            quiet_ticks: Cell::new(0),
            window_bytes: Cell::new(0),
            window_ticks: Cell::new(0),
            is_slow: Cell::new(false),
            frame_wanted_ticks: Cell::new(0),
            sending: Cell::new(None),
            wanted_ticks: Cell::new(0),
            hurried: Cell::new(false),
            requests_in_flight: Cell::new(0),
            has_spare_memory: Cell::new(false),
            gone: Cell::new(false),
            interrupted: Cell::new(false),
            verdict: RefCell::default(),
            task: RefCell::default(),
            holdings: Rc::default(),
            referrals: Cell::default(),
        }
    }

    /// What the connection holds of each budget.
    #[inline]
    pub fn holdings(&self) -> &Rc<Holdings> {
        &self.holdings
    }

    /// Records the new activity of the receiving side.
    pub fn enter(&self, activity: Activity) {
        let before = self.activity.replace(activity);
        // Time spent queued for memory does not count against the peer.
        if before != activity && before == Activity::InLine {
            self.quiet_ticks.set(0);
            self.begin_window();
        }
    }

    /// Records that `bytes` have arrived, which counts as progress.
    pub(crate) fn received(&self, bytes: usize) {
        self.quiet_ticks.set(0);
        self.window_bytes.set(self.window_bytes.get().saturating_add(bytes));
    }

    /// Records that the current frame has arrived in full.
    pub(crate) fn frame_ended(&self) {
        self.begin_window();
        self.is_slow.set(false);
        self.frame_wanted_ticks.set(0);
    }

    /// Whether a receive must return whatever has arrived. Bytes that wait in the socket until there are
    /// enough for a wake-up would not count as progress.
    pub(crate) fn counts_each_byte(&self) -> bool {
        self.is_slow.get()
    }

    /// Records that responses are being sent, or that the peer has read a piece of them.
    pub(crate) fn begin_sending(&self) {
        self.sending.set(Some(0));
    }

    /// Records that the response was sent.
    pub(crate) fn end_sending(&self) {
        self.sending.set(None);
        self.quiet_ticks.set(0);
    }

    fn begin_window(&self) {
        self.window_bytes.set(0);
        self.window_ticks.set(0);
    }

    /// Records how many of the connection's requests are in flight.
    pub(crate) fn set_in_flight(&self, requests: usize) {
        self.requests_in_flight.set(requests);
        match requests {
            // With no request in flight, the connection holds no memory that others could be waiting for.
            0 => self.wanted_ticks.set(0),
            1 => {}
            // The requests' futures are kept for later requests.
            _ => self.note_spare_memory(),
        }
    }

    /// Whether a request runs, or its response is being sent.
    pub(super) fn is_busy(&self) -> bool {
        self.requests_in_flight.get() > 0
    }

    /// Records that the connection holds memory which it does not need while it is idle.
    pub(crate) fn note_spare_memory(&self) {
        self.has_spare_memory.set(true);
    }

    /// Whether the peer has sent nothing for so long that its fetch watches are not worth their memory. To
    /// start them again is expensive, so a client that is only slow must keep them.
    pub(crate) fn is_long_idle(&self) -> bool {
        self.quiet_ticks.get() >= LONG_IDLE_TICKS
    }

    /// Makes the connection's long polls end when they are next polled.
    pub(crate) fn hurry(&self) {
        self.hurried.set(true);
    }

    /// Lets long polls wait again; called when a new request starts.
    pub(crate) fn calm(&self) {
        self.hurried.set(false);
    }

    /// Whether long polls must end early.
    pub fn is_hurried(&self) -> bool {
        self.hurried.get()
    }

    /// Records that the peer has disconnected.
    pub(crate) fn set_gone(&self) {
        self.gone.set(true);
    }

    /// Whether the peer is gone.
    pub fn is_gone(&self) -> bool {
        self.gone.get()
    }

    /// Cancels a receive that waits on an idle connection, so that the task gets the reader back.
    pub fn interrupt(&self) {
        self.interrupted.set(true);
        self.wake();
    }

    /// Makes the connection's task close the connection at once.
    pub fn kill(&self, reason: CloseReason) {
        self.verdict.borrow_mut().get_or_insert(reason);
        self.wake();
    }

    /// Takes the reason for closing, if the connection was killed.
    #[inline]
    pub(crate) fn killed(&self) -> Option<CloseReason> {
        self.verdict.borrow_mut().take()
    }

    /// Notes the task to wake; called whenever the connection's task is polled.
    #[inline]
    pub(crate) fn attend(&self, waker: &Waker) {
        match &mut *self.task.borrow_mut() {
            Some(known) => known.clone_from(waker),
            none => *none = Some(waker.clone()),
        }
    }

    /// Wakes the connection's task.
    pub fn wake(&self) {
        let task = self.task.borrow().clone();
        if let Some(task) = task {
            task.wake();
        }
    }

    /// Whether the connection was interrupted since the last call.
    pub(crate) fn take_interrupt(&self) -> bool {
        self.interrupted.take()
    }

    /// Runs `f` to its end unless the connection is killed first.
    pub(crate) async fn unless_killed<T>(
        &self,
        f: impl Future<Output = T>,
    ) -> Result<T, CloseReason> {
        let mut f = pin!(f);
        poll_fn(|cx| {
            self.attend(cx.waker());
            match self.killed() {
                Some(reason) => Poll::Ready(Err(reason)),
                None => f.as_mut().poll(cx).map(Ok),
            }
        })
        .await
    }

    /// Called once per tick: checks the connection's timeouts. Others wait for the budgets in `wanted`.
    pub(crate) fn tick(&self, timeouts: Timeouts, wanted: BudgetSet) {
        // No task waits for a buffer. Their shortage only shortens the time for a frame that is in one.
        let lacks_buffers = wanted.has(BudgetId::Buffers);
        let is_wanted = self.holdings.has_any(wanted.without(BudgetId::Buffers));
        if let Some(quiet_ticks) = self.sending.get() {
            // Nothing is received while a response is being sent, so only the send timeout applies.
            return self.judge_sending(quiet_ticks, timeouts, is_wanted);
        }
        if wanted.has(BudgetId::Polls) && self.holdings.of(BudgetId::Polls) > 0 {
            self.hurry();
            self.wake();
        }
        let activity = self.activity.get();
        if matches!(activity, Activity::Paused | Activity::InLine) {
            return;
        }
        if matches!(activity, Activity::Probing | Activity::Large) && !self.is_slow.replace(true) {
            self.wake();
        }
        let quiet = self.quiet_ticks.get().saturating_add(1);
        self.quiet_ticks.set(quiet);
        let idle = timeouts.idle_ticks.is_some_and(|limit| quiet >= limit);
        match activity {
            Activity::Paused | Activity::InLine => {}
            // A connection that waits for a response is not idle.
            Activity::Idle if idle && self.requests_in_flight.get() == 0 => {
                self.kill(CloseReason::Idle);
            }
            Activity::Idle if quiet == REST_TICKS && self.has_spare_memory.take() => {
                self.interrupt()
            }
            Activity::Idle => {}
            _ if idle => self.kill(CloseReason::StalledFrame),
            Activity::Inline => self.judge_frame(timeouts, None),
            Activity::Filling => {
                self.judge_frame(timeouts, lacks_buffers.then_some(FILLING_WINDOW_BYTES));
            }
            Activity::Probing => {
                self.judge_frame(
                    timeouts,
                    (lacks_buffers || is_wanted).then_some(PROBING_WINDOW_BYTES),
                );
            }
            Activity::Large => self.judge_large_frame(timeouts, is_wanted),
        }
    }

    fn judge_large_frame(&self, timeouts: Timeouts, is_wanted: bool) {
        self.judge_frame(timeouts, Some(if is_wanted { LARGE_WINDOW_BYTES } else { 1 }));
        if !is_wanted {
            return;
        }
        // The budgets of other frames than Produce's are so small that a few slow senders fill them.
        let is_scarce = self.holdings.of(BudgetId::ProduceFrames) == 0;
        self.frame_wanted_ticks.update(|ticks| ticks + u32::from(is_scarce));
        if self.quiet_ticks.get() > timeouts.request_ticks.div_ceil(4)
            || self.frame_wanted_ticks.get() > timeouts.request_ticks
        {
            self.kill(CloseReason::StalledFrame);
        }
    }

    /// Closes a connection whose current frame arrives too slowly. While other connections wait for
    /// its memory, the frame must complete or deliver `least` bytes per request progress timeout.
    /// Otherwise it must deliver [`CALM_WINDOW_BYTES`] per idle timeout.
    fn judge_frame(&self, timeouts: Timeouts, least: Option<usize>) {
        let (least, window) = match least {
            Some(least) => (least, timeouts.request_ticks),
            None => (CALM_WINDOW_BYTES, timeouts.idle_ticks.unwrap_or(u32::MAX)),
        };
        let ticks = self.window_ticks.get().saturating_add(1);
        if ticks < window {
            return self.window_ticks.set(ticks);
        }
        let brought = self.window_bytes.get();
        self.begin_window();
        if brought < least {
            self.kill(CloseReason::StalledFrame);
        }
    }

    /// Closes a connection whose peer does not read its responses, and sooner if other connections
    /// wait for memory that it holds. In that case the peer must read everything within the timeout
    /// that otherwise applies to each 256 KiB. Without that, a slow reader could hold large
    /// responses and later requests in memory for hours.
    fn judge_sending(&self, quiet_ticks: u32, timeouts: Timeouts, is_wanted: bool) {
        let quiet_ticks = quiet_ticks.saturating_add(1);
        self.sending.set(Some(quiet_ticks));
        let limit = match is_wanted {
            true => timeouts.response_ticks.div_ceil(WANTED_HASTE).max(2),
            false => timeouts.response_ticks,
        };
        self.wanted_ticks.set(self.wanted_ticks.get() + u32::from(is_wanted));
        if quiet_ticks >= limit || self.wanted_ticks.get() >= timeouts.response_ticks.max(2) {
            self.kill(CloseReason::SlowReader);
        }
    }
}

/// How often `sweep` checks the timeouts of all connections.
pub(crate) const TICK: Duration = Duration::from_secs(1);
/// Ticks after which an idle connection gives its buffer back.
const REST_TICKS: u32 = 2;
const LONG_IDLE_TICKS: u32 = 60;
/// Bytes that a small frame in a pooled buffer must deliver per
/// `odradek.request.progress.timeout.ms` while such buffers are short: 400 bytes/s with the
/// default of 10 s.
const FILLING_WINDOW_BYTES: usize = 4 << 10;
/// Bytes that the first 64 KiB of a large frame must deliver per request progress timeout while
/// others wait: 1.6 KiB/s.
const PROBING_WINDOW_BYTES: usize = 16 << 10;
/// Bytes that a large frame must deliver per request progress timeout while others wait: 6.4 KiB/s,
/// slower than any link on which large frames make sense.
const LARGE_WINDOW_BYTES: usize = 64 << 10;
/// Bytes that any incomplete frame must deliver per `connections.max.idle.ms`.
const CALM_WINDOW_BYTES: usize = 4 << 10;
/// The response timeout is divided by this while others wait for the connection's memory. With the
/// default of 30 s, the peer must then read 256 KiB in 3 s.
const WANTED_HASTE: u32 = 10;

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const TIMEOUTS: Timeouts =
        Timeouts { idle_ticks: Some(600), request_ticks: 10, response_ticks: 30 };
    const CALM: BudgetSet = BudgetSet::NONE;
    const TIGHT: BudgetSet = CALM
        .with(BudgetId::Buffers)
        .with(BudgetId::ProduceFrames)
        .with(BudgetId::Reads)
        .with(BudgetId::Polls)
        .with(BudgetId::Responses);

    /// A connection in `activity` that holds a byte of each of these budgets.
    fn holding(activity: Activity, budgets: &[BudgetId]) -> Watch {
        let watch = Watch::new();
        watch.enter(activity);
        budgets.iter().for_each(|id| watch.holdings.add(*id, 1));
        match activity {
            Activity::Filling | Activity::Probing => watch.holdings.add(BudgetId::Buffers, 1),
            Activity::Large => watch.holdings.add(BudgetId::ProduceFrames, 1),
            _ => {}
        }
        watch
    }

    fn after(activity: Activity, ticks: u32, pressure: BudgetSet) -> Option<CloseReason> {
        let watch = holding(activity, &[]);
        (0..ticks).for_each(|_| watch.tick(TIMEOUTS, pressure));
        watch.killed()
    }

    /// Simulates a frame that delivers `bytes` per tick. Returns whether the connection is closed
    /// as too slow.
    fn trickle(activity: Activity, bytes: usize, ticks: u32, pressure: BudgetSet) -> bool {
        let watch = holding(activity, &[]);
        for _ in 0..ticks {
            watch.enter(activity);
            watch.received(bytes);
            watch.enter(Activity::Paused);
            watch.enter(activity);
            watch.tick(TIMEOUTS, pressure);
        }
        watch.killed().is_some()
    }

    #[test]
    fn every_activity_has_its_timeout() {
        assert!(after(Activity::Idle, 599, TIGHT).is_none());
        assert_matches!(after(Activity::Idle, 600, CALM), Some(CloseReason::Idle));
        assert!(after(Activity::Inline, 599, TIGHT).is_none());
        assert_matches!(after(Activity::Inline, 600, CALM), Some(CloseReason::StalledFrame));
        for begun in [Activity::Filling, Activity::Probing] {
            assert!(after(begun, 599, CALM).is_none());
            assert!(after(begun, 9, TIGHT).is_none());
            assert_matches!(after(begun, 10, TIGHT), Some(CloseReason::StalledFrame));
        }
        assert!(after(Activity::InLine, 10_000, TIGHT).is_none());
        assert!(after(Activity::Large, 9, CALM).is_none());
        assert_matches!(after(Activity::Large, 10, CALM), Some(CloseReason::StalledFrame));
        assert_matches!(after(Activity::Large, 4, TIGHT), Some(CloseReason::StalledFrame));
        assert!(after(Activity::Paused, 10_000, TIGHT).is_none());
    }

    #[test]
    fn an_idle_connection_is_woken_only_to_release_memory() {
        let watch = Watch::new();
        let is_woken = || {
            watch.received(1);
            watch.enter(Activity::Idle);
            (0..10).for_each(|_| watch.tick(TIMEOUTS, CALM));
            watch.interrupted.take()
        };
        watch.set_in_flight(1);
        assert!(!is_woken());
        watch.set_in_flight(2);
        assert!(is_woken() && !is_woken());
        watch.note_spare_memory();
        assert!(is_woken() && !is_woken());
    }

    #[test]
    fn each_kind_of_memory_has_its_own_pressure() {
        let (buffers, frames) = (CALM.with(BudgetId::Buffers), CALM.with(BudgetId::ProduceFrames));
        assert!(after(Activity::Filling, 20, frames).is_none());
        assert!(after(Activity::Filling, 10, buffers).is_some());
        assert!(after(Activity::Large, 4, buffers.with(BudgetId::ReadFrames)).is_none());
        assert!(after(Activity::Large, 4, frames).is_some());
    }

    #[test]
    fn a_large_frame_that_takes_long_counts_each_byte() {
        let watch = holding(Activity::Large, &[]);
        assert!(!watch.counts_each_byte());
        watch.tick(TIMEOUTS, CALM);
        assert!(watch.counts_each_byte());
        watch.frame_ended();
        assert!(!watch.counts_each_byte());
    }

    #[test]
    fn a_trickle_keeps_memory_only_while_nobody_waits() {
        for (activity, slow, fair) in [
            (Activity::Filling, 100, 410),
            (Activity::Probing, 1000, 1700),
            (Activity::Large, 5000, 7000),
        ] {
            assert!(!trickle(activity, slow, 20, CALM), "{activity:?}");
            assert!(trickle(activity, slow, 20, TIGHT), "{activity:?}");
            assert!(!trickle(activity, fair, 100, TIGHT), "{activity:?}");
        }
    }

    #[test]
    fn a_slow_frame_of_a_small_budget_must_end_soon_while_others_wait() {
        for (wanted, ticks, is_closed) in
            [(CALM, 100, false), (TIGHT, 10, false), (TIGHT, 11, true)]
        {
            let watch = holding(Activity::Paused, &[BudgetId::Reads]);
            watch.enter(Activity::Large);
            for _ in 0..ticks {
                watch.received(10_000);
                watch.tick(TIMEOUTS, wanted);
            }
            assert_eq!(watch.killed().is_some(), is_closed, "after {ticks} ticks");
        }
    }

    #[test]
    fn a_trickle_does_not_last_for_ever() {
        assert!(!trickle(Activity::Inline, 1, 599, CALM));
        assert!(trickle(Activity::Inline, 1, 600, CALM));
        assert!(!trickle(Activity::Inline, 10, 2000, CALM));
    }

    #[test]
    fn frames_that_end_are_no_trickle() {
        let watch = Watch::new();
        for _ in 0..2000 {
            watch.enter(Activity::Filling);
            watch.received(100);
            watch.frame_ended();
            watch.tick(TIMEOUTS, TIGHT);
        }
        assert!(watch.killed().is_none());
    }

    #[test]
    fn requests_in_flight_excuse_idleness_and_nothing_else() {
        for (activity, killed) in
            [(Activity::Idle, false), (Activity::Filling, true), (Activity::Large, true)]
        {
            let watch = holding(activity, &[]);
            watch.set_in_flight(1);
            (0..1000).for_each(|_| watch.tick(TIMEOUTS, TIGHT));
            assert_eq!(watch.killed().is_some(), killed, "{activity:?}");
        }
    }

    #[test]
    fn a_reader_is_hurried_for_the_memory_it_keeps() {
        let (pinned, only_pinned) = (&[BudgetId::Responses][..], CALM.with(BudgetId::Responses));
        let buffer = &[BudgetId::Buffers][..];
        let cases =
            [(pinned, CALM, 30), (buffer, TIGHT, 30), (pinned, TIGHT, 3), (pinned, only_pinned, 3)];
        for (keeps, wanted, ticks) in cases {
            let watch = holding(Activity::Paused, keeps);
            watch.begin_sending();
            (1..ticks).for_each(|_| watch.tick(TIMEOUTS, wanted));
            assert!(watch.killed().is_none(), "{keeps:?} {wanted:?}");
            watch.begin_sending();
            (1..ticks).for_each(|_| watch.tick(TIMEOUTS, wanted));
            assert!(watch.killed().is_none(), "{keeps:?} {wanted:?}");
            watch.tick(TIMEOUTS, wanted);
            assert_matches!(watch.killed(), Some(CloseReason::SlowReader));
        }
    }

    /// Whether a peer that reads one piece per tick, response after response, is closed within
    /// `ticks`.
    fn trickled(keeps: &[BudgetId], activity: Activity, wanted: BudgetId, ticks: u32) -> bool {
        let watch = holding(activity, keeps);
        watch.set_in_flight(2);
        for tick in 0..ticks {
            if tick % 7 == 0 {
                watch.end_sending();
            }
            watch.begin_sending();
            watch.tick(TIMEOUTS, CALM.with(wanted));
        }
        watch.killed().is_some()
    }

    #[test]
    fn a_reader_that_trickles_keeps_memory_only_while_nobody_waits() {
        let large = BudgetId::ProduceFrames;
        for keeps in [large, BudgetId::Reads] {
            assert!(!trickled(&[keeps], Activity::Paused, BudgetId::Admin, 1000));
            assert!(!trickled(&[keeps], Activity::Paused, keeps, 29));
            assert!(trickled(&[keeps], Activity::Paused, keeps, 30));
        }
        // Memory held by a partly received request also counts while the responses before it are being sent.
        assert!(trickled(&[], Activity::Large, large, 30));
        assert!(!trickled(&[], Activity::Idle, large, 1000));
    }

    #[test]
    fn long_polls_are_hurried_while_others_lack_their_memory() {
        let small = holding(Activity::Idle, &[BudgetId::Connections]);
        small.tick(TIMEOUTS, TIGHT);
        assert!(!small.is_hurried(), "it uses the connection's own amount");
        let watch = holding(Activity::Idle, &[BudgetId::Polls]);
        watch.tick(TIMEOUTS, TIGHT.without(BudgetId::Polls));
        assert!(!watch.is_hurried(), "they keep nothing of that");
        watch.tick(TIMEOUTS, TIGHT);
        assert!(watch.is_hurried());
        watch.calm();
        assert!(!watch.is_hurried());
    }
}
