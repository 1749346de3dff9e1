//! The load generators. Each runs on a worker thread with its own connections.
//!
//! ```text
//! worker (a thread): epoll ── links ─ responses ┐
//!                      │                        ▼
//!                      └── due times ──▶ a Load: produce | flood | client | java | fetch | member | queue | transact ── requests ─▶ links
//! ```
//!
//! A load never blocks and never reads the clock itself: the worker passes it the time.

pub(crate) mod arrivals;
pub(crate) mod client;
mod events;
pub(crate) mod fetch;
pub(crate) mod flood;
pub(crate) mod java;
pub(crate) mod leaders;
pub(crate) mod member;
pub(crate) mod produce;
pub(crate) mod queue;
mod resend;
pub(crate) mod session;
pub(crate) mod template;
pub(crate) mod threads;
pub(crate) mod transact;
pub(crate) mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};

use anyhow::Result;
use wire::error_code::ErrorCode;

use self::leaders::{Leaders, Spares};
use crate::link::{Flight, Link};
use crate::measure::{Recorder, Window};
use crate::verify::{Lanes, Resent, Tally};

/// The part of a load that runs on one thread.
pub(crate) trait Load: Send {
    /// Starts the load. A closed loop sends its first requests here.
    fn begin(&mut self, cx: &mut Cx<'_>, now: u64);

    /// When [`Load::tick`] should be called next; `None` to wait only for responses.
    fn due(&self) -> Option<u64>;

    /// Sends the requests that are due. After the window ends, it is called on every loop
    /// iteration.
    fn tick(&mut self, cx: &mut Cx<'_>, now: u64);

    /// Handles a response on one of the load's connections.
    fn on_response(
        &mut self,
        cx: &mut Cx<'_>,
        link: usize,
        flight: Flight,
        response: &[u8],
        now: u64,
    ) -> Result<()>;

    /// Whether no more requests will be sent. Responses may still be outstanding.
    fn is_done(&self, cx: &Cx<'_>, now: u64) -> bool;

    /// Called once, when the load is done and all its responses have arrived.
    fn through(&mut self, cx: &Cx<'_>);

    /// Records a request that never got a response.
    fn on_no_response(&mut self, link: usize, flight: Flight);

    /// For a load that can retry: how long a connection with requests in flight may be silent.
    fn timeout_ns(&self) -> Option<u64> {
        None
    }

    /// Takes back the requests that were in flight on a broken connection, to send them again. It is
    /// called only if the load has a [`Load::timeout_ns`], and the run allows retries.
    fn on_broken(&mut self, _cx: &mut Cx<'_>, _link: usize, _flights: Vec<Flight>, _now: u64) {}

    /// Gives up what is still being retried at the end of the run. Returns how many requests that is.
    fn abandon(&mut self, _cx: &mut Cx<'_>, _now: u64) -> u64 {
        0
    }

    /// Ends the load and returns its record of what it wrote and read.
    fn close(self: Box<Self>) -> Books;
}

/// The context that the worker passes to each call of a load.
pub(crate) struct Cx<'a> {
    /// The load's connections, numbered from 0. Those that it opens for retries follow the initial connections.
    pub(crate) links: &'a mut Vec<Link>,
    pub(crate) recorder: &'a mut Recorder,
    pub(crate) window: Window,
    pub(crate) errors: &'a mut Errors,
    pub(crate) setbacks: &'a mut Setbacks,
    pub(crate) shared: &'a Shared,
    spares: &'a mut Spares,
    /// The connections to flush when the load returns.
    dirty: &'a mut Vec<usize>,
}

impl Cx<'_> {
    /// A connection to queue a request on. It is flushed when the load returns.
    pub(crate) fn link(&mut self, number: usize) -> &mut Link {
        let link = &mut self.links[number];
        if !std::mem::replace(&mut link.dirty, true) {
            self.dirty.push(number);
        }
        link
    }

    /// Whether the run allows retries.
    pub(crate) fn may_retry(&self) -> bool {
        self.shared.leaders.is_some()
    }

    /// Whether all of the load's connections are broken, and it may open no others.
    pub(crate) fn is_cut_off(&self) -> bool {
        !self.may_retry() && self.links.iter().all(|link| link.buried)
    }

    /// Has the leaders of a topic looked up again.
    fn doubt_leaders(&self, topic: &str) {
        self.shared.leaders.iter().for_each(|leaders| leaders.doubt(topic));
    }

    /// The number of `owner`'s own connection to a partition's leader; `None` until there is one.
    /// Only [`Load::tick`] may call this, because it can replace a broken connection.
    fn link_to_leader(
        &mut self,
        owner: usize,
        topic: &str,
        partition: u32,
        now: u64,
    ) -> Option<usize> {
        let leaders = self.shared.leaders.as_ref()?;
        let address = leaders.of(topic, partition);
        let link = address.and_then(|at| self.spares.open(leaders, self.links, (owner, at), now));
        match link {
            // The worker begins to poll a new connection when it flushes it.
            Some(number) => _ = self.link(number),
            None => leaders.doubt(topic),
        }
        link
    }

    /// Records that a producer's connection has responded to a request that was due at `intended_ns`.
    fn responded(&mut self, link: usize, intended_ns: u64, now: u64) {
        let before = std::mem::replace(&mut self.links[link].responded_ns, now);
        self.pause(before.max(intended_ns), now);
    }

    /// Records that something has waited from `since_ns` until `now` without any progress.
    fn pause(&mut self, since_ns: u64, now: u64) {
        let length_ns = now.saturating_sub(since_ns);
        if length_ns > self.setbacks.pause_ns && now >= self.window.start_ns {
            (self.setbacks.pause_ns, self.setbacks.pause_began_ns) = (length_ns, since_ns);
        }
    }
}

/// What delayed a load without failing it.
#[derive(Debug, Default)]
pub(crate) struct Setbacks {
    /// The errors after which the load tried again.
    pub(crate) retries: Errors,
    /// The load's longest pause, and when that began.
    pub(crate) pause_ns: u64,
    pub(crate) pause_began_ns: u64,
}

/// Whether a load tries again after an error. Clients also repeat a batch that arrived damaged, but
/// here that is a finding.
fn is_retriable(code: i16) -> bool {
    ErrorCode(code).is_retriable() && ErrorCode(code) != ErrorCode::CORRUPT_MESSAGE
}

/// What a load wrote and read, for the verification after the run.
#[derive(Debug, Default)]
pub(crate) struct Books {
    /// The batches written, by lane (one connection's stream to one partition).
    pub(crate) lanes: Lanes,
    /// Records read and checked.
    pub(crate) tally: Tally,
}

/// The state shared by the loads of all threads.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// Records acknowledged to producers of the run.
    pub(crate) acked: AtomicU64,
    /// The number of producing loads, counted per thread, that still send or wait for responses.
    pub(crate) producing: AtomicUsize,
    /// For each consuming load, how many of this run's produced records it received.
    pub(crate) received: Vec<AtomicU64>,
    /// For each consume load, the next offset that it reads in each partition. It is empty unless a group
    /// commits them.
    positions: Vec<Vec<AtomicI64>>,
    /// When the first reader of a finite log reached its end; 0 until then.
    ran_out_ns: AtomicU64,
    /// Set if the run allows retries.
    pub(crate) leaders: Option<Leaders>,
    pub(crate) resent: Arc<Resent>,
}

/// Error counts by error name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Errors(pub(crate) BTreeMap<String, u64>);

impl Errors {
    /// Counts a failure.
    pub(crate) fn add(&mut self, what: &str) {
        match self.0.get_mut(what) {
            Some(count) => *count += 1,
            None => {
                self.0.insert(what.to_owned(), 1);
            }
        }
    }

    /// Adds the error counts of another thread.
    pub(crate) fn merge(&mut self, other: Self) {
        for (what, count) in other.0 {
            *self.0.entry(what).or_default() += count;
        }
    }
}

impl Shared {
    /// The shared state for a run with `consuming` consuming loads.
    pub(crate) fn new(consuming: usize) -> Self {
        Self { received: (0..consuming).map(|_| AtomicU64::new(0)).collect(), ..Self::default() }
    }

    /// Keeps the positions of the consume load with this index, which begin at `offsets`.
    pub(crate) fn keep_positions(&mut self, load: usize, offsets: &[i64]) {
        self.positions.resize_with(self.positions.len().max(load + 1), Vec::new);
        self.positions[load] = offsets.iter().copied().map(AtomicI64::new).collect();
    }

    /// The position of a consume load in a partition, if it is kept.
    pub(crate) fn position(&self, load: usize, partition: u32) -> Option<&AtomicI64> {
        self.positions.get(load)?.get(partition as usize)
    }

    /// When a reader first ran out of records. From then on the broker is asked for less than
    /// planned.
    pub(crate) fn ran_out(&self) -> Option<u64> {
        Some(self.ran_out_ns.load(Ordering::Acquire)).filter(|at| *at > 0)
    }

    /// Records that a reader ran out of records at `now`.
    pub(crate) fn run_out(&self, now: u64) {
        // Only the first call counts.
        let _ = self.ran_out_ns.compare_exchange(0, now, Ordering::AcqRel, Ordering::Acquire);
    }

    /// Whether the producers have finished and a consuming load has received all their records.
    pub(crate) fn has_all(&self, consuming: usize, copies: u64) -> bool {
        self.producing.load(Ordering::Acquire) == 0
            && self.received[consuming].load(Ordering::Relaxed)
                >= copies * self.acked.load(Ordering::Relaxed)
    }
}

/// The connections that `thread` gets when `count` of them are spread round-robin over `threads` threads.
pub(crate) fn share(count: usize, thread: usize, threads: usize) -> impl Iterator<Item = usize> {
    (thread..count).step_by(threads)
}
