//! One core's memory for uploads and remote reads.
//!
//! Each purpose may use three quarters, so a quarter is always left for the other. Requests of one purpose
//! are granted in order, and a purpose that has less than half is not overtaken by the other.

use std::cell::Cell;
use std::rc::Rc;

use super::TierMetrics;
use crate::waiters::{FifoLock, Waiters};

/// What memory is reserved for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Upload,
    Read,
}

/// The budget of `odradek.tier.memory.bytes`.
pub struct Memory(Rc<Budget>);

/// Bytes of the budget, which are released on drop.
pub struct Reservation {
    budget: Rc<Budget>,
    purpose: Purpose,
    bytes: usize,
}

struct Budget {
    limit: usize,
    /// By purpose.
    shares: [Share; 2],
    tickets: Cell<u64>,
    waiters: Waiters,
    metrics: Rc<TierMetrics>,
}

#[derive(Default)]
struct Share {
    used: Cell<usize>,
    turn: FifoLock,
    /// The ticket and the bytes of the request whose turn it is.
    first: Cell<Option<(u64, usize)>>,
}

/// Withdraws a share's first request on drop.
struct Waiting<'a>(&'a Budget, Purpose);

impl Memory {
    pub(super) fn new(limit: usize, metrics: Rc<TierMetrics>) -> Self {
        let (shares, tickets, waiters) = Default::default();
        Self(Rc::new(Budget { limit, shares, tickets, waiters, metrics }))
    }

    /// Waits for `bytes`, or for [`Memory::purpose_max`] if that is less. Cancel-safe.
    pub async fn reserve(&self, purpose: Purpose, bytes: usize) -> Reservation {
        let (budget, bytes) = (&*self.0, bytes.min(self.purpose_max()));
        let share = budget.share(purpose);
        let _turn = share.turn.lock().await;
        let ticket = budget.tickets.replace(budget.tickets.get() + 1);
        share.first.set(Some((ticket, bytes)));
        let _waiting = Waiting(budget, purpose);
        budget.waiters.until(0, || self.grant(purpose, bytes, ticket)).await
    }

    /// Like [`Memory::reserve`], if it would not have to wait.
    #[must_use]
    pub fn try_reserve(&self, purpose: Purpose, bytes: usize) -> Option<Reservation> {
        let _turn = self.0.share(purpose).turn.try_lock()?;
        self.grant(purpose, bytes.min(self.purpose_max()), u64::MAX)
    }

    /// A reservation of no bytes, for memory that has a limit of its own.
    pub(super) fn nothing(&self, purpose: Purpose) -> Reservation {
        Reservation { budget: Rc::clone(&self.0), purpose, bytes: 0 }
    }

    /// The most that one purpose can hold.
    #[must_use]
    pub fn purpose_max(&self) -> usize {
        self.0.limit - self.0.limit / 4
    }

    /// The bytes that are reserved for a purpose now.
    #[must_use]
    pub fn used(&self, purpose: Purpose) -> usize {
        self.0.share(purpose).used.get()
    }

    /// Whether a task waits for memory for this purpose.
    #[must_use]
    pub fn is_awaited(&self, purpose: Purpose) -> bool {
        self.0.share(purpose).first.get().is_some()
    }

    /// Whether a task of either purpose waits for memory that this purpose could release.
    pub(super) fn is_held_up_by(&self, purpose: Purpose) -> bool {
        let other = &self.0.shares[1 - purpose as usize];
        self.is_awaited(purpose)
            || other.first.get().is_some() && self.used(purpose) > self.0.limit / 4
    }

    fn grant(&self, purpose: Purpose, bytes: usize, ticket: u64) -> Option<Reservation> {
        let budget = &self.0;
        let (own, other) = (budget.share(purpose), &budget.shares[1 - purpose as usize]);
        let goes_first =
            |(its, _): &(u64, usize)| *its < ticket && other.used.get() < budget.limit / 2;
        let claimed = other.used.get() + other.first.get().filter(goes_first).map_or(0, |it| it.1);
        let room = budget.limit.saturating_sub(claimed).clamp(budget.limit / 4, self.purpose_max());
        (own.used.get() + bytes <= room).then(|| {
            own.used.set(own.used.get() + bytes);
            budget.changed();
            Reservation { budget: Rc::clone(budget), purpose, bytes }
        })
    }
}

impl Budget {
    fn share(&self, purpose: Purpose) -> &Share {
        &self.shares[purpose as usize]
    }

    fn changed(&self) {
        let used: usize = self.shares.iter().map(|it| it.used.get()).sum();
        self.metrics.memory_bytes.set(i64::try_from(used).unwrap_or(i64::MAX));
    }
}

impl Reservation {
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Releases all but `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        let released = self.bytes.saturating_sub(bytes);
        self.bytes -= released;
        self.budget.share(self.purpose).used.update(|used| used - released);
        self.budget.changed();
        self.budget.waiters.wake_all();
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.share(self.1).first.set(None);
        self.0.waiters.wake_all();
    }
}

impl std::fmt::Debug for Reservation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Reservation({} bytes for {:?})", self.bytes, self.purpose)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::Purpose::{Read, Upload};
    use super::*;

    #[test]
    fn each_purpose_keeps_a_quarter_and_a_large_request_gets_its_turn() {
        let memory = Memory::new(100, Rc::default());
        let mut reads = memory.try_reserve(Read, 1_000).expect("clamped");
        assert_eq!(reads.bytes(), 75);
        assert!(memory.try_reserve(Read, 1).is_none() && memory.try_reserve(Upload, 26).is_none());
        assert!(memory.try_reserve(Upload, 25).is_some());

        let mut large = Box::pin(memory.reserve(Upload, 60));
        assert!(large.as_mut().now_or_never().is_none());
        assert!(memory.try_reserve(Upload, 1).is_none(), "in order");
        reads.shrink_to(50);
        assert!(memory.try_reserve(Read, 1).is_none(), "the upload is not overtaken");
        reads.shrink_to(40);
        let large = large.now_or_never().expect("there is room");
        assert_eq!(memory.0.metrics.memory_bytes.get(), 100);

        assert!(memory.reserve(Upload, 1).now_or_never().is_none());
        drop((large, reads));
        assert!(!memory.is_awaited(Upload) && memory.try_reserve(Read, 75).is_some());
    }
}
