//! Reserves the memory that a connection's next request needs to start.
//!
//! The connection's only request uses the connection's own amount, or else queues in the budget of its class.
//! A further one queues in the budget `pipelined`, until that has room or the earlier ones are done. So a
//! full budget makes every connection send one request at a time, and a connection whose requests wait for a
//! hung follower holds nothing that another needs for its first request.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use super::budget::{Budget, BudgetWait, Holdings, Ticket};
use super::memory::{Memory, OWN_REQUEST_BYTES};
use super::service::Request;
use crate::core::budgets::BudgetId;

#[derive(Default)]
pub(super) struct Admission {
    queued: Option<Box<BudgetWait>>,
    /// The share of `pipelined` that a large frame got before it was read.
    early: Option<Ticket>,
    /// What is left of a turn in `pipelined`, for the further requests that have arrived.
    turn: Option<Ticket>,
}

impl Admission {
    /// Ready with the reservation of `request`. `is_only` says that the connection has no other in flight.
    #[inline]
    pub(super) fn poll(
        &mut self,
        cx: &mut Context<'_>,
        (memory, holder): (&Memory, &Rc<Holdings>),
        request: &impl Request,
        is_only: bool,
    ) -> Poll<Ticket> {
        let bytes = request.start_bytes();
        if let Some(mut early) = self.early.take().filter(|_| !is_only && !memory.is_shared) {
            early.resize(early.bytes() + bytes);
            return Poll::Ready(early);
        }
        if is_only && bytes <= OWN_REQUEST_BYTES && !memory.is_shared {
            self.queued = None;
            return Poll::Ready(memory.budget(BudgetId::Connections).force(bytes, holder));
        }
        if is_only || memory.is_shared {
            return self.poll_budget(cx, memory.requests(request.class()), (bytes, bytes), holder);
        }
        if let Some(ticket) = self.turn.as_mut().and_then(|turn| turn.split_off(bytes)) {
            return Poll::Ready(ticket);
        }
        // With one request for each turn in a full budget, each response would be sent alone.
        let budget = memory.budget(BudgetId::Pipelined);
        let of_turn = TURN_BYTES.min(budget.usual_bytes_max() / 4).max(bytes);
        let mut turn = ready!(self.poll_budget(cx, budget, (bytes, of_turn), holder));
        if turn.bytes() == bytes {
            return Poll::Ready(turn);
        }
        let ticket = turn.split_off(bytes).expect("the turn is at least as large");
        self.turn = Some(turn);
        Poll::Ready(ticket)
    }

    /// Called when no further request can start.
    #[inline]
    pub(super) fn end_turn(&mut self) {
        self.turn = None;
    }

    /// Ready once a large frame of `bytes` may be read, because its request can then start at once. Otherwise
    /// it would hold the memory of large frames for as long as the earlier requests wait.
    pub(super) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
        (memory, holder): (&Memory, &Rc<Holdings>),
        bytes: usize,
        is_only: bool,
    ) -> Poll<()> {
        if is_only {
            self.queued = None;
            return Poll::Ready(());
        }
        // The frame has its own reservation. This one limits the records that wait for the followers, because
        // every further one makes all writes to its partition slower.
        let budget = memory.budget(BudgetId::Pipelined);
        let share = (bytes / RECORD_BYTES_PER_BYTE).min(budget.usual_bytes_max());
        self.early = Some(ready!(self.poll_budget(cx, budget, (share, share), holder)));
        Poll::Ready(())
    }

    /// Reserves `bytes` if they are free, and otherwise queues for `queued_bytes`.
    #[inline]
    fn poll_budget(
        &mut self,
        cx: &mut Context<'_>,
        budget: &Rc<Budget>,
        (bytes, queued_bytes): (usize, usize),
        holder: &Rc<Holdings>,
    ) -> Poll<Ticket> {
        self.queued.take_if(|wait| wait.budget() != budget.id());
        if self.queued.is_none()
            && let Some(ticket) = budget.try_acquire(bytes, holder)
        {
            return Poll::Ready(ticket);
        }
        let wait =
            self.queued.get_or_insert_with(|| Box::new(budget.acquire(queued_bytes, holder)));
        let ticket = ready!(Pin::new(wait).poll(cx));
        self.queued = None;
        Poll::Ready(ticket)
    }
}

/// The records of a large frame count as this fraction of their size.
const RECORD_BYTES_PER_BYTE: usize = 4;
/// What a connection gets for one wait in `pipelined`: about a dozen small Produce requests.
const TURN_BYTES: usize = 56 << 10;
