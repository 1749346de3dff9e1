//! Fetch (1), v4–18: records from the cores that own their partitions.
//!
//! ```text
//! plan: from the request, or the session ── locate: find records on each owner core, no I/O
//!        ┌───────────────────────────────────────▶ │
//!        │ less than min_bytes                     │ enough, an error, or no time left
//!        └─ wait: for the missing bytes, the deadline, or a disconnect
//!                                                  ▼
//!    response ◀── session: omit unchanged partitions ◀── read: each partition up to its limit
//! ```
//!
//! The byte budget is handed out in request order, within the per-partition and total limits. The
//! first batch of the first non-empty partition may exceed both, so that a reader always makes
//! progress. If one core owns all partitions, checking for records and reading them take one call.
//! If that is the connection's core, the same functions run in place.
//! A waiting fetch holds no records and no request buffer, only its plan, a registration with each
//! partition, and one timer. On a node with several cores, or with many idle partitions, a connection keeps those registrations
//! between its long polls (`watch`), so that only cores with something new are called. A fetch session
//! leaves its idle partitions out of the plan (`rest`). A plan of thousands of partitions goes in steps (`wide`).
//!
//! Kafka leaves a connection's later requests in the socket during a long poll. Here a long poll
//! returns early, with what it has, when a request that must not overtake it arrives, or when the
//! memory for long polls is full. It also ends after five minutes, whatever its `max_wait_ms`
//! (`plan::MAX_WAIT`).
//!
//! A follower (replica id 0 or higher) reads up to the log end offset. Its fetch offset shows what
//! it has on disk, which advances the high watermark and lets it join the ISR (`broker::replicas`).
//! Responses to followers have their own memory budget. Below the local start, a consumer is
//! served from the object store (`tier`), and a follower gets OFFSET_MOVED_TO_TIERED_STORAGE.

mod cores;
mod fast_path;
mod owner;
pub mod plan;
mod quorum;
mod response;
pub mod rest;
pub mod session;
mod tier;
mod wait;
pub mod watch;
mod wide;

use net_core::calls::fetch::FetchedParts;
use net_core::conn::budget::Ticket;
use net_core::conn::fetch_watches::LastFetch;
use net_core::conn::read::Frame;
use net_core::conn::reply::Reply;

use self::plan::Plan;
pub use self::quorum::METADATA_TOPIC;
use super::Cx;

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    if cx.conn.for_controllers {
        return quorum::handle(cx, frame).await;
    }
    let authorized = cx.core.authorizer.generation();
    let mut plan = Plan::empty();
    if cx.conn.last_fetch.get() == LastFetch::TurnedAway {
        Box::pin(plan.reserve_first(cx, &frame)).await;
    }
    // The request's lists are freed before the long poll.
    {
        let mut request = plan::Request::default();
        if let Err(error) = request.read(cx, &frame, &mut plan).await {
            return Reply::Close(error);
        }
        drop(frame);
        if let Err(code) = request.use_session(cx, &mut plan).await {
            return response::error_response(cx, code);
        }
        plan.add_partitions(cx, &request).await;
    }
    let mut found = FetchedParts::new();
    let memory = match cx.core.cores() > 1 || plan.is_wide_and_idle(cx) {
        true => plan.fetch_from_cores(cx, &mut found).await,
        false => {
            drop(cx.conn.fetch_watches.take());
            plan.fetch(cx, &mut found).await
        }
    };
    if !cx.may_still_read(authorized, || plan.is_permitted(cx, &found)) {
        withhold(&mut found);
    }
    let is_idle = plan.slots.len() > 1 && !plan::has_records(&found);
    cx.conn.last_fetch.update(|last| match last {
        LastFetch::TurnedAway => last,
        _ if is_idle => LastFetch::Idle,
        _ => LastFetch::Usual,
    });
    plan.build_response(cx, &mut found, memory).await
}

/// Drops the records. The client's next request gets the error, unless it has logged in again by then.
#[cold]
fn withhold(found: &mut FetchedParts) {
    for found in found.iter_mut().flatten() {
        found.slices.clear();
        found.aborted.clear();
        found.bytes = 0;
    }
}

impl Plan {
    /// Whether the current ACLs allow reading the records that were found.
    #[cold]
    fn is_permitted(&self, cx: &Cx, found: &FetchedParts) -> bool {
        let read = self.parts().filter(|(at, ..)| found[*at].as_ref().is_ok_and(|it| it.bytes > 0));
        match self.is_node {
            true => cx.is_node(),
            false => cx.may_read_all(&mut read.map(|(_, _, part)| part.key.topic)),
        }
    }

    /// Waits until enough records are available, then reads them. Before the read it reserves the
    /// cache memory that the response will hold: up to `max_bytes` if memory is free now, or else
    /// only the size of the records found, for which it may have to wait.
    async fn fetch(&mut self, cx: &Cx, found: &mut FetchedParts) -> Option<Ticket> {
        let mut now = cx.core.rt.now();
        let deadline = now + self.max_wait;
        loop {
            let over = now >= deadline || cx.is_hurried();
            let charge = self.try_reserve(cx);
            self.locate(cx, found, over, self.limit_of(charge.as_ref())).await;
            let Some(until) = self.wait_until(cx, found, deadline, over) else {
                if plan::has_records(found) {
                    return charge;
                }
                return self.read(cx, found, charge).await;
            };
            drop(charge);
            self.note_reported();
            self.wait(cx, found, None, until).await;
            if self.woken.is_some() {
                Box::pin(self.add_woken(cx)).await;
            }
            now = cx.core.rt.now();
        }
    }

    /// Notes that the owner cores have recorded a follower's offsets.
    fn note_reported(&mut self) {
        if let Some(replica) = &mut self.replica {
            replica.is_news = false;
        }
    }
}
