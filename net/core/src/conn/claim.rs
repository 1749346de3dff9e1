//! The memory of a request that has started, from its admission until its response is sent.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use wire::plant::Plant;

use super::budget::Ticket;
use super::memory::{Class, OWN_REQUEST_BYTES};
use super::{Conn, ConnCore};
use crate::core::budgets::BudgetId;

/// The reservation of one request. It grows once the request is decoded, and again for a large response.
#[derive(Default)]
pub struct Claim {
    ticket: Cell<Option<Ticket>>,
    /// The bytes with which the request was admitted.
    start_bytes: Cell<usize>,
    /// The share of `pipelined`, once the request has outgrown it. It keeps further requests from following.
    outgrown: Cell<Option<Box<Ticket>>>,
}

impl Claim {
    /// Takes the reservation with which the request was admitted.
    #[inline]
    pub fn begin(&self, ticket: Ticket) {
        self.start_bytes.set(ticket.bytes());
        self.ticket.set(Some(ticket));
    }

    /// Takes the reservation out, for the response or to release it.
    #[inline]
    pub fn take(&self) -> Option<Ticket> {
        self.ticket.take()
    }

    /// Reserves `bytes` beyond those of the admission, instead of any earlier such amount. Returns false if
    /// that needs [`Claim::wait`].
    #[inline]
    pub fn try_set(&self, core: &ConnCore, conn: &Conn, bytes: usize) -> bool {
        let total = self.start_bytes.get() + bytes;
        let own = || core.memory.budget(BudgetId::Connections).force(0, conn.watch.holdings());
        let mut ticket = self.ticket.take().unwrap_or_else(own);
        let is_small = match ticket.budget() {
            // A follower's fetch is as large as the number of its partitions, which bounds it.
            BudgetId::Connections => total <= OWN_REQUEST_BYTES || conn.of_registered.get(),
            BudgetId::Pipelined => bytes <= OWN_REQUEST_BYTES,
            _ => return self.keep_if(ticket.try_resize(total), ticket),
        };
        if is_small {
            ticket.resize(total);
        }
        self.keep_if(is_small, ticket)
    }

    #[inline]
    fn keep_if(&self, outcome: bool, ticket: Ticket) -> bool {
        self.ticket.set(Some(ticket));
        outcome
    }

    /// Like [`Claim::try_set`], in the budget of `class`. Meanwhile no later request of the connection starts.
    pub async fn wait(&self, core: &ConnCore, conn: &Conn, class: Class, bytes: usize) {
        let (memory, holder) = (&core.memory, conn.watch.holdings());
        // A request in the queue must not hold memory that those before it wait for.
        if let Some(mut share) = self.take().filter(|it| it.budget() == BudgetId::Pipelined) {
            let most = memory.budget(BudgetId::Pipelined).usual_bytes_max();
            share.resize(share.bytes() + bytes.min(most));
            self.outgrown.set(Some(Box::new(share)));
        }
        let start_bytes = self.start_bytes.get().min(OWN_REQUEST_BYTES);
        let _frame = memory.budget(BudgetId::Connections).force(start_bytes, holder);
        let _queued = Queued::begin(conn, !core.rt.planted(Plant::OvertakenRequests));
        let total = self.start_bytes.get() + bytes;
        self.ticket.set(Some(memory.requests(class).acquire(total, holder).await));
    }

    /// Moves the reservation to the memory for long polls, so that the request may wait for records. Returns
    /// false if that memory is full.
    #[inline]
    pub fn try_begin_long_poll(&self, core: &ConnCore, conn: &Conn) -> bool {
        let Some(ticket) = self.take() else { return true };
        match ticket.budget() {
            BudgetId::Connections | BudgetId::Polls => self.keep_if(true, ticket),
            _ => self.move_to_polls(core, conn, ticket),
        }
    }

    #[inline(never)]
    fn move_to_polls(&self, core: &ConnCore, conn: &Conn, ticket: Ticket) -> bool {
        let (memory, holder, bytes) = (&core.memory, conn.watch.holdings(), ticket.bytes());
        let polls = memory.budget(BudgetId::Polls);
        let moved = match bytes <= OWN_REQUEST_BYTES || conn.of_registered.get() {
            _ if memory.is_shared => return self.keep_if(true, ticket),
            true => Some(memory.budget(BudgetId::Connections).force(bytes, holder)),
            false => polls.try_acquire(bytes, holder),
        };
        let Some(moved) = moved else {
            polls.note_rejection();
            return self.keep_if(false, ticket);
        };
        self.outgrown.set(None);
        self.keep_if(true, moved)
    }
}

/// Marks the connection as waiting for memory, until it is dropped.
struct Queued(Rc<super::budget::Holdings>);

impl Queued {
    fn begin(conn: &Conn, holds_back: bool) -> Self {
        conn.watch.holdings().set_queued(holds_back);
        Self(Rc::clone(conn.watch.holdings()))
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.0.set_queued(false);
    }
}

/// A long poll that has no memory to wait in is answered at once. Its connection then pauses for the rest of
/// the poll's time, up to this limit, because the client would repeat the request at once.
pub const POLL_PAUSE_MAX: Duration = Duration::from_millis(500);
