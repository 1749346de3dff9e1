//! Memory budgets of one core for requests and responses. Reservations ("tickets") are granted
//! first come, first served.
//!
//! A [`Budget`] is a number of bytes. A task requests a [`Ticket`] for the full size it needs, and
//! waits in a queue. Dropping a ticket, even one that still waits, returns its bytes. The queue is
//! strictly ordered, so small frames cannot starve a large one.
//!
//! A core has one budget per kind of memory, so that a task stuck holding one kind does not block
//! tasks that need another:
//!
//! ```text
//! filling    buffers that small frames arrive in          ┐
//! probing    the first 64 KiB of larger ones              ├ super::read::Memory
//! large      frames above 64 KiB, until they are served   │
//! serving    small frames while they are served           ┘
//! working    decoded requests, and responses until they are sent (small, large)
//! pinned     cache memory held by the records of unsent responses (small, large)
//! ```
//!
//! A task that holds one kind of memory and waits for another must acquire them in this order, top
//! to bottom. Memory held while waiting for the peer is reclaimed when others need it
//! ([`super::watch`]).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use smallvec::SmallVec;

/// A number of bytes that tasks share. Lives on one core.
#[derive(Debug)]
pub struct Budget {
    total: usize,
    used: Cell<usize>,
    next_turn: Cell<u64>,
    line: RefCell<VecDeque<Waiting>>,
}

/// A reservation of bytes from a budget. Dropping it returns the bytes.
#[derive(Debug)]
pub struct Ticket {
    budget: Rc<Budget>,
    bytes: usize,
}

/// The budget for cache memory that unsent responses pin on one core.
///
/// While memory is plentiful, a response may reserve up to a quarter of the free part, within its
/// connection's limit, so that no consumer uses it all. When memory is short, responses queue and
/// get one batch each. Small responses have their own reserve, so a consumer of a quiet topic never
/// waits behind consumers of busy ones. A client that does not read its response while others wait
/// for the memory is disconnected ([`super::watch`]).
#[derive(Debug)]
pub struct Pinned {
    large: Rc<Budget>,
    small: Rc<Budget>,
    by_connection: usize,
}

/// The budget for memory that requests need on one core beyond their frames, and for their
/// responses until sent. Small requests have a reserve, as with [`Pinned`].
#[derive(Debug)]
pub struct Working {
    large: Rc<Budget>,
    small: Rc<Budget>,
}

/// A future that resolves to a ticket once it is first in the queue and the bytes are free.
#[derive(Debug)]
pub struct BudgetWait {
    budget: Rc<Budget>,
    bytes: usize,
    /// The position in the queue; `None` before the first poll and after the grant.
    turn: Option<u64>,
}

#[derive(Debug)]
struct Waiting {
    turn: u64,
    bytes: usize,
    state: State,
}

#[derive(Debug)]
enum State {
    Waiting(Waker),
    /// The reservation is granted and counts as used, although the waiting task has not collected it yet.
    Granted,
}

impl Budget {
    /// A budget of `total` bytes. A reservation larger than `total` is granted once all others are
    /// released, so an oversized request is served alone rather than rejected.
    pub fn new(total: usize) -> Rc<Self> {
        assert!(total > 0, "a budget must not be empty");
        Rc::new(Self {
            total,
            used: Cell::new(0),
            next_turn: Cell::new(0),
            line: RefCell::default(),
        })
    }

    /// Joins the queue to reserve `bytes`.
    pub fn acquire(self: &Rc<Self>, bytes: usize) -> BudgetWait {
        BudgetWait { budget: Rc::clone(self), bytes, turn: None }
    }

    /// Reserves `bytes` without waiting; `None` if they are not free or other tasks are queued.
    #[inline]
    pub fn try_acquire(self: &Rc<Self>, bytes: usize) -> Option<Ticket> {
        (self.line.borrow().is_empty() && self.fits(bytes)).then(|| {
            self.take(bytes);
            Ticket { budget: Rc::clone(self), bytes }
        })
    }

    /// Bytes held now.
    pub fn used(&self) -> usize {
        self.used.get()
    }

    /// Whether a task is queued. Holders that make no progress must then release their memory.
    pub(crate) fn contended(&self) -> bool {
        self.line.borrow().iter().any(|waiting| matches!(waiting.state, State::Waiting(_)))
    }

    #[inline]
    fn fits(&self, bytes: usize) -> bool {
        self.used.get() == 0 || self.used.get() + bytes <= self.total
    }

    #[inline]
    fn take(&self, bytes: usize) {
        self.used.set(self.used.get() + bytes);
    }

    #[inline]
    fn give_back(&self, bytes: usize) {
        self.used.set(self.used.get().checked_sub(bytes).expect("a ticket is given back once"));
        if !self.line.borrow().is_empty() {
            self.grant();
        }
    }

    /// Grants the waiting reservations, in order, for as long as enough bytes are free.
    fn grant(&self) {
        let mut woken = SmallVec::<[Waker; 4]>::new();
        for waiting in self.line.borrow_mut().iter_mut() {
            let State::Waiting(waker) = &waiting.state else { continue };
            if !self.fits(waiting.bytes) {
                break;
            }
            woken.push(waker.clone());
            self.take(waiting.bytes);
            waiting.state = State::Granted;
        }
        woken.into_iter().for_each(Waker::wake);
    }
}

impl Pinned {
    /// A budget of `total` bytes, of which one connection may reserve `by_connection`.
    pub fn new(total: usize, by_connection: usize) -> Self {
        let small = (total / PINNED_RESERVE).max(1);
        Self {
            large: Budget::new((total - small).max(1)),
            small: Budget::new(small),
            by_connection,
        }
    }

    /// The bytes that one connection may pin.
    pub fn by_connection(&self) -> usize {
        self.by_connection
    }

    /// Reserves memory for a response of up to `bytes_max`, without waiting. Reserves less when
    /// memory runs low, and returns `None` when it is exhausted.
    pub fn try_acquire(&self, bytes_max: usize) -> Option<Ticket> {
        let free = self.large.total.saturating_sub(self.large.used());
        let share = (free / PINNED_SHARE).max(PRESSED_BYTES);
        self.large.try_acquire(bytes_max.min(share))
    }

    /// Queues for the memory of a response whose size is known.
    pub fn acquire(&self, bytes: usize) -> BudgetWait {
        if bytes <= SMALL_RESPONSE { self.small.acquire(bytes) } else { self.large.acquire(bytes) }
    }

    /// Bytes held now.
    pub fn used(&self) -> usize {
        self.large.used() + self.small.used()
    }

    /// Whether responses are waiting for other responses to be sent.
    pub(crate) fn contended(&self) -> bool {
        self.large.contended() || self.small.contended()
    }
}

impl Working {
    /// A budget of `total` bytes.
    pub fn new(total: usize) -> Self {
        let small = (total / WORKING_RESERVE).max(1);
        Self { large: Budget::new((total - small).max(1)), small: Budget::new(small) }
    }

    /// Queues for the working memory of a request.
    pub fn acquire(&self, bytes: usize) -> BudgetWait {
        self.budget_for(bytes).acquire(bytes)
    }

    /// As [`Budget::try_acquire`].
    #[inline]
    pub fn try_acquire(&self, bytes: usize) -> Option<Ticket> {
        self.budget_for(bytes).try_acquire(bytes)
    }

    #[inline]
    fn budget_for(&self, bytes: usize) -> &Rc<Budget> {
        if bytes <= SMALL_WORK { &self.small } else { &self.large }
    }

    /// Bytes held now.
    pub fn used(&self) -> usize {
        self.large.used() + self.small.used()
    }

    /// Whether requests are waiting for other requests to finish.
    pub(crate) fn contended(&self) -> bool {
        self.large.contended() || self.small.contended()
    }
}

impl Ticket {
    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the reservation to `bytes`. Growing never waits, because the memory is already in
    /// use; later reservations wait longer instead.
    #[inline]
    pub fn resize(&mut self, bytes: usize) {
        self.budget.take(bytes);
        self.budget.give_back(std::mem::replace(&mut self.bytes, bytes));
    }
}

impl Drop for Ticket {
    #[inline]
    fn drop(&mut self) {
        self.budget.give_back(self.bytes);
    }
}

impl Future for BudgetWait {
    type Output = Ticket;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Ticket> {
        let this = &mut *self;
        let Some(turn) = this.turn else {
            if let Some(ticket) = this.budget.try_acquire(this.bytes) {
                return Poll::Ready(ticket);
            }
            let turn = this.budget.next_turn.get();
            this.budget.next_turn.set(turn + 1);
            let state = State::Waiting(cx.waker().clone());
            this.budget.line.borrow_mut().push_back(Waiting { turn, bytes: this.bytes, state });
            this.turn = Some(turn);
            return Poll::Pending;
        };
        let mut line = this.budget.line.borrow_mut();
        let place = index_of(&line, turn);
        match &mut line[place].state {
            State::Waiting(waker) => {
                waker.clone_from(cx.waker());
                Poll::Pending
            }
            State::Granted => {
                line.remove(place);
                this.turn = None;
                Poll::Ready(Ticket { budget: Rc::clone(&this.budget), bytes: this.bytes })
            }
        }
    }
}

impl Drop for BudgetWait {
    fn drop(&mut self) {
        let Some(turn) = self.turn else { return };
        let left = {
            let mut line = self.budget.line.borrow_mut();
            let place = index_of(&line, turn);
            line.remove(place).expect("the place was just found")
        };
        match left.state {
            State::Granted => self.budget.give_back(left.bytes),
            // The next waiter may fit where this one did not.
            State::Waiting(_) => self.budget.grant(),
        }
    }
}

/// The queue position of the waiter numbered `turn`. Waiters are appended with rising numbers, so
/// the queue is sorted.
fn index_of(line: &VecDeque<Waiting>, turn: u64) -> usize {
    line.binary_search_by_key(&turn, |waiting| waiting.turn)
        .expect("in line until taken or dropped")
}

/// The size limit of a response while memory is short, unless its first batch is larger. Equals the
/// default of `message.max.bytes`.
pub const PRESSED_BYTES: usize = 1 << 20;
/// Responses up to this size, typical for a quiet topic, use the memory set aside for small responses.
const SMALL_RESPONSE: usize = 64 << 10;
/// Requests that need up to this much (about 100 partitions) use the memory set aside for small requests.
const SMALL_WORK: usize = 64 << 10;
/// The reserve for small requests is the total divided by this.
const WORKING_RESERVE: usize = 2;
/// The reserve for small responses is the total divided by this.
const PINNED_RESERVE: usize = 8;
/// One response may reserve at most the free memory divided by this.
const PINNED_SHARE: usize = 4;

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn bytes_come_back_when_a_ticket_is_dropped() {
        let budget = Budget::new(100);
        let first = budget.try_acquire(60).expect("free");
        assert!(budget.try_acquire(60).is_none());
        drop(first);
        assert_eq!(budget.used(), 0);
        assert!(budget.try_acquire(60).is_some());
    }

    #[test]
    fn the_line_is_strict() {
        let budget = Budget::new(100);
        let held = budget.try_acquire(50).expect("free");
        let mut large = budget.acquire(80);
        assert!((&mut large).now_or_never().is_none());
        let mut small = budget.acquire(10);
        assert!((&mut small).now_or_never().is_none(), "would fit, but is behind the large one");
        assert!(budget.try_acquire(1).is_none(), "nobody overtakes the line");
        assert!(budget.contended());
        drop(held);
        let large = (&mut large).now_or_never().expect("granted");
        let small = (&mut small).now_or_never().expect("granted");
        assert!(!budget.contended());
        assert_eq!(budget.used(), 90);
        drop((large, small));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn leaving_the_line_lets_the_next_one_in() {
        let budget = Budget::new(100);
        let _held = budget.try_acquire(50).expect("free");
        let mut large = budget.acquire(80);
        let mut small = budget.acquire(10);
        assert!((&mut large).now_or_never().is_none());
        assert!((&mut small).now_or_never().is_none());
        drop(large);
        assert!((&mut small).now_or_never().is_some());
    }

    #[test]
    fn a_grant_that_nobody_took_is_given_back() {
        let budget = Budget::new(100);
        let held = budget.try_acquire(100).expect("free");
        let mut waiting = budget.acquire(100);
        assert!((&mut waiting).now_or_never().is_none());
        drop(held);
        assert_eq!(budget.used(), 100, "granted, not yet taken");
        drop(waiting);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_ticket_follows_what_is_really_held() {
        let budget = Budget::new(100);
        let mut ticket = budget.try_acquire(80).expect("free");
        let mut waiting = budget.acquire(60);
        assert!((&mut waiting).now_or_never().is_none());
        ticket.resize(30);
        assert!((&mut waiting).now_or_never().is_some());
        ticket.resize(200);
        assert_eq!(budget.used(), 200);
        drop(ticket);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn more_than_the_budget_is_granted_alone() {
        let budget = Budget::new(100);
        let held = budget.try_acquire(1).expect("free");
        assert!(budget.try_acquire(1000).is_none());
        drop(held);
        let _whole = budget.try_acquire(1000).expect("alone");
        assert!(budget.try_acquire(1).is_none());
    }
}
