//! One core's part of a memory budget of the node. Reservations ("tickets") are granted first come, first
//! served.
//!
//! A task requests a [`Ticket`] for the full size it needs, and waits in a queue. Dropping a ticket, even one
//! that still waits, returns its bytes. The queue is strictly ordered, so small requests cannot starve a
//! larger one. A reservation above a quarter of the node's limit would stop that queue until nearly all
//! holders are done. So it waits in a second queue, which the whole node serves one at a time.
//!
//! A core has borrowed from the node all that its tickets hold, and waits in the node's queue only while one
//! of its reservations does. `invariants` checks that, and the order of the grants.
//!
//! [`super::memory`] has the budgets of a core, and says which request takes which.

mod holdings;
mod invariants;
mod pinned;
mod supply;
#[cfg(test)]
mod tests;
mod waits;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use engine::rt::Rt;
use smallvec::SmallVec;

pub use self::holdings::{BudgetSet, Holdings};
pub use self::pinned::{PRESSED_BYTES, PinnedMemory};
use self::supply::Supply;
use self::waits::Waits;
use crate::core::budgets::{BudgetId, Pool, Usage};

/// A number of bytes that the tasks of one core share.
pub struct Budget {
    id: BudgetId,
    used: Cell<usize>,
    supply: Supply,
    size: Size,
    next_turn: Cell<u64>,
    line: RefCell<VecDeque<Waiting>>,
    waits: Waits,
    /// Whether a task checks the pool for this core's credit.
    is_polled: Cell<bool>,
    rt: Rt,
}

/// Which reservations a budget takes. Each of the two refers to the other.
enum Size {
    Usual { bytes_max: usize, oversized: Rc<Budget> },
    Oversized { usual: Weak<Budget> },
}

/// A reservation of bytes from a budget. Dropping it returns the bytes.
pub struct Ticket {
    budget: Rc<Budget>,
    bytes: u32,
    /// The part of `bytes` with which a request was admitted. It is kept here because a request with one more
    /// word would be moved by a call of `memcpy`.
    pub(super) start_bytes: u32,
    holder: Rc<Holdings>,
}

/// A future that resolves to a ticket once it is first in the queue and the bytes are free.
pub struct BudgetWait {
    budget: Rc<Budget>,
    bytes: usize,
    holder: Rc<Holdings>,
    /// The position in the queue; `None` before the first poll and after the grant.
    turn: Option<u64>,
}

struct Waiting {
    turn: u64,
    bytes: usize,
    holder: Rc<Holdings>,
    /// `None` once the reservation is granted. It then counts as used, although its task has not collected it.
    waker: Option<Waker>,
}

impl Budget {
    /// This core's part of `pool`. `oversized` is a pool without bytes.
    pub(super) fn new(rt: &Rt, id: BudgetId, pool: &Arc<Pool>, oversized: &Arc<Pool>) -> Rc<Self> {
        let part = |pool: &Arc<Pool>, size| Self {
            id,
            used: Cell::new(0),
            supply: Supply::new(pool, rt.core()),
            size,
            next_turn: Cell::new(0),
            line: RefCell::default(),
            waits: Waits::default(),
            is_polled: Cell::new(false),
            rt: rt.clone(),
        };
        Rc::new_cyclic(|usual| {
            let oversized = Rc::new(part(oversized, Size::Oversized { usual: usual.clone() }));
            part(pool, Size::Usual { bytes_max: pool.limit() / 4, oversized })
        })
    }

    pub fn id(&self) -> BudgetId {
        self.id
    }

    /// The largest reservation that is not oversized.
    pub fn usual_bytes_max(&self) -> usize {
        self.supply.pool().limit() / 4
    }

    /// Joins the queue to reserve `bytes`.
    pub fn acquire(self: &Rc<Self>, bytes: usize, holder: &Rc<Holdings>) -> BudgetWait {
        let budget = Rc::clone(self.for_size(bytes));
        BudgetWait { budget, bytes, holder: Rc::clone(holder), turn: None }
    }

    /// Reserves `bytes` without waiting; `None` if they are not free, or other tasks are queued. It never
    /// exceeds the limit, so an oversized reservation needs [`Budget::acquire`].
    #[inline]
    pub fn try_acquire(self: &Rc<Self>, bytes: usize, holder: &Rc<Holdings>) -> Option<Ticket> {
        let fits = self.line.borrow().is_empty() && self.supply.covers(self.used.get() + bytes);
        fits.then(|| self.ticket(bytes, holder))
    }

    /// Reserves `bytes` even beyond the limit, for memory that has another bound.
    #[inline]
    pub fn force(self: &Rc<Self>, bytes: usize, holder: &Rc<Holdings>) -> Ticket {
        self.supply.force(self.used.get() + bytes);
        self.ticket(bytes, holder)
    }

    /// Bytes held now on this core.
    pub fn used(&self) -> usize {
        self.used.get() + self.oversized().map_or(0, |it| it.used.get())
    }

    /// Records that a request had to do without this budget, instead of waiting for it.
    pub fn note_rejection(&self) {
        self.waits.note_rejection();
    }

    /// Whether others want the memory, on any core. Holders that make no progress must then release it.
    pub(crate) fn is_wanted(&self) -> bool {
        let pool = self.supply.pool();
        pool.has_queue()
            || self.waits.has_rejected()
            || self.oversized().is_some_and(|it| it.is_wanted() || pool.lent() > pool.limit())
    }

    /// Called once a second. Returns unused bytes to the node, and what to report.
    pub(crate) fn tick(&self, interval: Duration) -> Usage {
        self.supply.release_idle(self.used.get());
        let mut usage = self.waits.tick(self.rt.now(), interval);
        usage.used = self.used.get() as u64;
        if let Some(more) = self.oversized().map(|it| it.tick(interval)) {
            usage.used += more.used;
            usage.waiting += more.waiting;
            usage.waited += more.waited;
            usage.full_for = usage.full_for.max(more.full_for);
        }
        usage
    }

    fn oversized(&self) -> Option<&Rc<Self>> {
        match &self.size {
            Size::Usual { oversized, .. } => Some(oversized),
            Size::Oversized { .. } => None,
        }
    }

    fn for_size(self: &Rc<Self>, bytes: usize) -> &Rc<Self> {
        match &self.size {
            Size::Usual { bytes_max, oversized } if bytes > *bytes_max => oversized,
            _ => self,
        }
    }

    #[inline]
    fn ticket(self: &Rc<Self>, bytes: usize, holder: &Rc<Holdings>) -> Ticket {
        self.take(bytes, holder);
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
        Ticket {
            budget: Rc::clone(self),
            bytes: narrow(bytes),
            start_bytes: 0,
            holder: Rc::clone(holder),
        }
    }

    #[inline]
    fn take(&self, bytes: usize, holder: &Holdings) {
        self.used.set(self.used.get() + bytes);
        holder.add(self.id, bytes);
    }

    #[inline]
    fn give_back(&self, bytes: usize, holder: &Holdings) {
        let used = self.used.get().checked_sub(bytes).expect("a ticket is given back once");
        self.used.set(used);
        holder.subtract(self.id, bytes);
        self.supply.release(used);
        if self.waits.count() > 0 {
            self.grant();
        }
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
    }

    /// Grants the waiting reservations in order, for as long as the node has the bytes.
    #[inline(never)]
    fn grant(&self) {
        let mut woken = SmallVec::<Waker, 4>::new();
        let mut line = self.line.borrow_mut();
        let first = line.len() - self.waits.count();
        for at in first..line.len() {
            let (used, bytes) = (self.used.get(), line[at].bytes);
            if !self.supply.covers_in_turn(used, line.range(at..).map(|it| it.bytes)) {
                break;
            }
            self.take(bytes, &line[at].holder);
            woken.extend(line[at].waker.take());
        }
        drop(line);
        if !woken.is_empty() {
            self.waits.set_count(self.rt.now(), self.waits.count() - woken.len());
        }
        if self.waits.count() == 0 {
            self.supply.leave_queue(self.used.get());
        }
        if cfg!(debug_assertions) {
            self.check_invariants();
        }
        woken.into_iter().for_each(Waker::wake);
    }

    /// Other cores do not wake this one when they return bytes, so a task collects them while requests wait.
    fn poll_pool(self: &Rc<Self>) {
        if self.supply.pool().cores() == 1 || self.is_polled.replace(true) {
            return;
        }
        let budget = Rc::clone(self);
        let task = async move {
            let mut pause = POLL_MIN;
            loop {
                budget.rt.sleep(pause).await;
                let before = budget.waits.count();
                if before == 0 {
                    return budget.is_polled.set(false);
                }
                budget.grant();
                let has_granted = budget.waits.count() < before;
                pause = if has_granted { POLL_MIN } else { (pause * 2).min(POLL_MAX) };
            }
        };
        self.rt.spawn("budget", task).detach();
    }
}

impl Ticket {
    /// Bytes held.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    pub fn budget(&self) -> BudgetId {
        self.budget.id
    }

    /// Changes the reservation to `bytes`. Growing never waits, because the memory is already in
    /// use; later reservations wait longer instead.
    #[inline]
    pub fn resize(&mut self, bytes: usize) {
        let budget = &self.budget;
        if let Some(more) = bytes.checked_sub(self.bytes()) {
            budget.supply.force(budget.used.get() + more);
            budget.take(more, &self.holder);
            if cfg!(debug_assertions) {
                budget.check_invariants();
            }
        } else if let Size::Oversized { usual } = &budget.size {
            return self.shrink_oversized(usual.upgrade(), bytes);
        } else {
            budget.give_back(self.bytes() - bytes, &self.holder);
        }
        self.bytes = narrow(bytes);
    }

    /// Moves `bytes` of the reservation to a ticket of their own, if it has so many.
    pub(super) fn split_off(&mut self, bytes: usize) -> Option<Self> {
        self.bytes = self.bytes.checked_sub(narrow(bytes))?;
        let (budget, holder) = (Rc::clone(&self.budget), Rc::clone(&self.holder));
        Some(Self { budget, bytes: narrow(bytes), start_bytes: 0, holder })
    }

    /// Like [`Ticket::resize`], but grows only into bytes that are free.
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        let budget = &self.budget;
        (bytes <= self.bytes() || Rc::ptr_eq(budget.for_size(bytes), budget))
            && self.try_grow(bytes)
    }

    /// Like [`Ticket::try_resize`], but the reservation may grow beyond a quarter of the budget.
    #[inline]
    pub(super) fn try_grow(&mut self, bytes: usize) -> bool {
        let budget = &self.budget;
        let can =
            bytes <= self.bytes() || budget.supply.covers(budget.used.get() + bytes - self.bytes());
        if can {
            self.resize(bytes);
        }
        can
    }

    /// Makes way for the next oversized reservation, if the rest is small enough for the usual ones.
    #[cold]
    fn shrink_oversized(&mut self, usual: Option<Rc<Budget>>, bytes: usize) {
        match usual.filter(|usual| bytes <= usual.usual_bytes_max()) {
            Some(usual) => {
                let start_bytes = self.start_bytes;
                *self = usual.force(bytes, &self.holder);
                self.start_bytes = start_bytes;
            }
            None => {
                let less = std::mem::replace(&mut self.bytes, narrow(bytes)) as usize - bytes;
                self.budget.give_back(less, &self.holder);
            }
        }
    }
}

impl Drop for Ticket {
    #[inline]
    fn drop(&mut self) {
        self.budget.give_back(self.bytes(), &self.holder);
    }
}

impl std::fmt::Debug for Ticket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes of {}", self.bytes, self.budget.id.name())
    }
}

impl BudgetWait {
    pub fn budget(&self) -> BudgetId {
        self.budget.id
    }

    fn join_line(&mut self, waker: &Waker) -> u64 {
        let budget = &self.budget;
        let turn = budget.next_turn.replace(budget.next_turn.get() + 1);
        let (bytes, holder, waker) = (self.bytes, Rc::clone(&self.holder), Some(waker.clone()));
        budget.line.borrow_mut().push_back(Waiting { turn, bytes, holder, waker });
        budget.waits.set_count(budget.rt.now(), budget.waits.count() + 1);
        if budget.waits.count() == 1 {
            budget.grant();
        }
        if cfg!(debug_assertions) {
            budget.check_invariants();
        }
        *self.turn.insert(turn)
    }
}

impl Future for BudgetWait {
    type Output = Ticket;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Ticket> {
        let this = &mut *self;
        let turn = match this.turn {
            Some(turn) => turn,
            None => match this.budget.try_acquire(this.bytes, &this.holder) {
                Some(ticket) => return Poll::Ready(ticket),
                None => this.join_line(cx.waker()),
            },
        };
        let mut line = this.budget.line.borrow_mut();
        let index = index_of(&line, turn);
        if let Some(waker) = &mut line[index].waker {
            waker.clone_from(cx.waker());
            drop(line);
            this.budget.poll_pool();
            return Poll::Pending;
        }
        let Waiting { bytes, holder, .. } = line.remove(index).expect("it was just found");
        this.turn = None;
        Poll::Ready(Ticket {
            budget: Rc::clone(&this.budget),
            bytes: narrow(bytes),
            start_bytes: 0,
            holder,
        })
    }
}

impl Drop for BudgetWait {
    fn drop(&mut self) {
        let Some(turn) = self.turn else { return };
        let budget = &self.budget;
        let left = {
            let mut line = budget.line.borrow_mut();
            let index = index_of(&line, turn);
            line.remove(index).expect("it was just found")
        };
        if left.waker.is_none() {
            return budget.give_back(left.bytes, &left.holder);
        }
        budget.waits.set_count(budget.rt.now(), budget.waits.count() - 1);
        // The next waiter may fit where this waiter did not.
        budget.grant();
    }
}

/// The queue position of the waiter numbered `turn`. Waiters are appended with rising numbers, so the queue is
/// sorted. The waiters with a grant are at its front.
fn index_of(line: &VecDeque<Waiting>, turn: u64) -> usize {
    line.binary_search_by_key(&turn, |waiting| waiting.turn)
        .expect("in line until taken or dropped")
}

#[inline]
pub(super) fn narrow(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a frame's length has 31 bits, and a claim is limited likewise")
}

/// The range of pauses between two checks of the pool.
const POLL_MIN: Duration = Duration::from_millis(1);
const POLL_MAX: Duration = Duration::from_millis(8);
