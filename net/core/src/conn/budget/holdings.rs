//! What one connection holds of each budget.

use std::cell::Cell;

use crate::core::budgets::BudgetId;

/// The bytes of a connection's tickets, by budget. They decide which connections must release memory that
/// others wait for, and name the largest users of a full budget.
#[derive(Debug, Default)]
pub struct Holdings {
    bytes: [Cell<usize>; BudgetId::Connections as usize + 1],
    /// The requests that have started and wait for memory. No later one may start meanwhile.
    queued: Cell<u32>,
}

/// A set of the budgets that connections use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BudgetSet(u32);

impl Holdings {
    pub fn of(&self, id: BudgetId) -> usize {
        self.bytes[id as usize].get()
    }

    /// Whether the connection holds any of these budgets.
    pub(crate) fn has_any(&self, budgets: BudgetSet) -> bool {
        let is_held =
            |(index, bytes): (usize, &Cell<usize>)| budgets.0 >> index & 1 == 1 && bytes.get() > 0;
        budgets.0 != 0 && self.bytes.iter().enumerate().any(is_held)
    }

    #[inline]
    pub(crate) fn is_queued(&self) -> bool {
        self.queued.get() > 0
    }

    pub(crate) fn join_queue(&self) {
        self.queued.update(|requests| requests + 1);
    }

    pub(crate) fn leave_queue(&self) {
        self.queued.update(|requests| requests - 1);
    }

    #[inline]
    pub(crate) fn add(&self, id: BudgetId, bytes: usize) {
        self.bytes[id as usize].update(|held| held + bytes);
    }

    #[inline]
    pub(super) fn subtract(&self, id: BudgetId, bytes: usize) {
        self.bytes[id as usize].update(|held| held - bytes);
    }
}

impl BudgetSet {
    pub(crate) const NONE: Self = Self(0);

    pub(crate) const fn with(self, id: BudgetId) -> Self {
        Self(self.0 | 1 << id as u32)
    }

    pub(crate) fn without(self, id: BudgetId) -> Self {
        Self(self.0 & !(1 << id as u32))
    }

    pub(crate) fn has(self, id: BudgetId) -> bool {
        self.with(id) == self
    }
}
