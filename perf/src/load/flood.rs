//! Equal producers whose pace can change while they run, and that note each acknowledgement.
//!
//! A raw load with a `rate` gives a request to any connection that has room, which would hide a
//! broker that serves some connections less. Here each connection is offered the same share.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Result;

use super::produce::{RawPlan, RawProduce, Sender, read_response};
use super::{Books, Cx, Load};
use crate::control::code_name;
use crate::link::Flight;

/// How fast the producers send.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Pace {
    /// Requests per second over all connections; `None` for a closed loop.
    pub(crate) rate: Option<f64>,
    /// The most requests in flight on each connection.
    pub(crate) depth: usize,
}

/// A request that succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ack {
    pub(crate) connection: u32,
    /// When the request was due or, if it had to wait for room on its connection, was sent.
    pub(crate) due_ns: u64,
    pub(crate) at_ns: u64,
}

/// What the load's threads share with the thread that steers them.
#[derive(Debug, Default)]
pub(crate) struct Steering {
    pace: Mutex<Pace>,
    acks: Mutex<Vec<Ack>>,
}

impl Steering {
    /// The threads notice within [`TICK_MAX_NS`], and drop the requests that they have not sent.
    pub(crate) fn set_pace(&self, pace: Pace) {
        *lock(&self.pace) = pace;
    }

    /// Removes and returns the acknowledgements so far.
    pub(crate) fn take_acks(&self) -> Vec<Ack> {
        std::mem::take(&mut lock(&self.acks))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The part of the load that runs on one thread.
pub(crate) struct Flood {
    raw: RawProduce,
    version: i16,
    steering: Arc<Steering>,
    /// Each connection's index among those of all threads.
    connections: Vec<u32>,
    /// This thread's share of the rate.
    share: f64,
    pace: Pace,
    /// When the pace was set, and how many requests have become due since.
    since_ns: u64,
    offered: u64,
    /// For each connection, the requests that are due and wait for room.
    backlog: Vec<u64>,
    next_tick_ns: u64,
}

impl Flood {
    /// Creates the part with these senders, of `total` on all threads.
    pub(crate) fn new(
        plan: Arc<RawPlan>,
        senders: Vec<Sender>,
        total: usize,
        steering: Arc<Steering>,
    ) -> Self {
        Self {
            version: plan.version,
            steering,
            connections: senders.iter().map(|sender| sender.link).collect(),
            share: senders.len() as f64 / total as f64,
            pace: Pace::default(),
            since_ns: 0,
            offered: 0,
            backlog: vec![0; senders.len()],
            next_tick_ns: 0,
            raw: RawProduce::new(plan, senders, (0, 1)),
        }
    }

    /// Sends as much of a connection's backlog as it has room for.
    fn fill(&mut self, cx: &mut Cx<'_>, number: usize, due_ns: u64) {
        while self.backlog[number] > 0
            && cx.links[number].in_flight.len() < self.pace.depth
            && !cx.links[number].buried
        {
            self.backlog[number] -= 1;
            self.raw.send(cx, number, due_ns);
        }
    }

    /// Offers the requests that are due to the connections in turn. Returns when the next is due.
    fn offer(&mut self, cx: &mut Cx<'_>, rate: f64, now: u64) -> u64 {
        let gap_ns = 1e9 / (rate * self.share);
        loop {
            let due_ns = self.since_ns.saturating_add((self.offered as f64 * gap_ns) as u64);
            if due_ns > now {
                return due_ns;
            }
            let number = (self.offered % self.backlog.len() as u64) as usize;
            self.offered += 1;
            self.backlog[number] += 1;
            self.fill(cx, number, due_ns);
        }
    }
}

impl Load for Flood {
    fn begin(&mut self, _: &mut Cx<'_>, _: u64) {}

    fn due(&self) -> Option<u64> {
        Some(self.next_tick_ns)
    }

    fn tick(&mut self, cx: &mut Cx<'_>, now: u64) {
        self.next_tick_ns = now + TICK_MAX_NS;
        if now >= cx.window.end_ns {
            return;
        }
        let pace = *lock(&self.steering.pace);
        if pace != self.pace {
            (self.pace, self.since_ns, self.offered) = (pace, now, 0);
            self.backlog.fill(if pace.rate.is_some() { 0 } else { u64::MAX });
            (0..self.backlog.len()).for_each(|number| self.fill(cx, number, now));
        }
        if let Some(rate) = pace.rate {
            self.next_tick_ns = self.offer(cx, rate, now).clamp(now + TICK_NS, now + TICK_MAX_NS);
        }
    }

    fn on_response(
        &mut self,
        cx: &mut Cx<'_>,
        link: usize,
        flight: Flight,
        response: &[u8],
        now: u64,
    ) -> Result<()> {
        let mut outcome = None;
        read_response(response, self.version, |_, code| outcome = Some(code))?;
        match outcome {
            Some(0) => {
                let (connection, due_ns) = (self.connections[link], flight.intended_ns);
                lock(&self.steering.acks).push(Ack { connection, due_ns, at_ns: now });
            }
            Some(code) => cx.errors.add(code_name(code)),
            None => cx.errors.add("a response without a partition"),
        }
        if now < cx.window.end_ns {
            self.fill(cx, link, now);
        }
        Ok(())
    }

    fn is_done(&self, cx: &Cx<'_>, now: u64) -> bool {
        now >= cx.window.end_ns
    }

    fn through(&mut self, _: &Cx<'_>) {}

    fn on_no_response(&mut self, _: usize, _: Flight) {}

    fn close(self: Box<Self>) -> Books {
        Books::default()
    }
}

/// The shortest time between two ticks. Without it, a high rate would keep the thread spinning,
/// on a CPU that the brokers need.
const TICK_NS: u64 = 1_000_000;
const TICK_MAX_NS: u64 = 10_000_000;
