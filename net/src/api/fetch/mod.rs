//! Fetch (1), v4–18: records from the cores that own their partitions.
//!
//! ```text
//! plan: from the request, or the session ── look: what is there, on every owner, no I/O
//!        ┌───────────────────────────────────────▶ │
//!        │ less than min_bytes                     │ enough, an error, or no time left
//!        └─ wait: on the owners, for what is missing, the deadline, or the client to go
//!                                                  ▼
//!      answer ◀── say: what is news to the session ◀── read: what each partition was granted
//! ```
//!
//! Bytes are granted in the request's order, within each partition's limit and the one over all;
//! the first batch of the first partition that has one may exceed both, so that a reader always
//! gets on. When one core owns all partitions, looking and reading are one call. While a fetch
//! waits it holds no records and no request buffer: its plan, a registration with each partition,
//! and one timer.
//!
//! Differently from Kafka, which leaves a connection's later requests in the socket, a long poll
//! ends, with what there is, when a request that may not pass it has arrived behind it, or when
//! others wait for memory of the core; and after five minutes whatever its `max_wait_ms`
//! (`plan::MAX_WAIT`).
//!
//! A replica (an id from 0 on) reads up to the log's end. Where it reads from is what it has on disk: that
//! moves the high watermark, and lets it join the in-sync set (`broker::replicas`). Its answers have memory
//! of their own.

mod owner;
mod plan;
mod quorum;
mod response;
pub(crate) mod session;
mod wait;

use self::plan::Plan;
pub(super) use self::quorum::METADATA_TOPIC;
use super::Cx;
use crate::calls::fetch::Fetched;
use crate::conn::budget::Ticket;
use crate::conn::read::Frame;
use crate::conn::reply::Reply;

pub(super) async fn handle(cx: &Cx, frame: Frame) -> Reply {
    if cx.conn.for_controllers {
        return quorum::handle(cx, frame).await;
    }
    let request = match plan::Request::read(cx, &frame).await {
        Ok(request) => request,
        Err(refusal) => return Reply::Close(refusal),
    };
    drop(frame);
    match Plan::make(cx, request).await {
        Ok(mut plan) => {
            let (found, memory) = plan.fetch(cx).await;
            plan.answer(cx, found, memory).await
        }
        Err(code) => response::error_response(cx, code),
    }
}

impl Plan {
    /// Looks until there is enough, then reads. Cached memory that is read is charged to the core
    /// before: at once for what the request may take now, or else in line for what was seen.
    async fn fetch(&mut self, cx: &Cx) -> (Fetched, Option<Ticket>) {
        let deadline = cx.core.rt.now() + self.max_wait;
        loop {
            let over = cx.core.rt.now() >= deadline || cx.is_hurried();
            let charge = self.pinned(cx).try_acquire(self.max_bytes);
            let found = self.locate(cx, over, charge.as_ref().map(Ticket::bytes)).await;
            if over || self.is_enough(&found) {
                return self.read(cx, found, charge).await;
            }
            drop(charge);
            if let Some(replica) = &mut self.replica {
                replica.is_news = false;
            }
            self.wait(cx, &found, deadline).await;
        }
    }
}

#[cfg(test)]
mod tests;
