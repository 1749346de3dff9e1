//! The memory limit of coordinators: an estimate of their usage, summed over all shards of a core.

use std::cell::Cell;
use std::rc::Rc;

/// The memory limit has been reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OutOfMemory;

/// A core's memory for coordinators of one kind.
#[derive(Debug)]
pub struct Memory {
    used: Cell<usize>,
    max: usize,
    /// The configuration key that sets the limit.
    key: &'static str,
    /// The warning about the limit has been logged, and usage has not dropped since.
    has_logged_full: Cell<bool>,
}

impl Memory {
    /// Creates a limit of `max` bytes: one core's share of what the configuration `key` allows.
    #[must_use]
    pub fn new(max: usize, key: &'static str) -> Rc<Self> {
        Rc::new(Self { used: Cell::new(0), max, key, has_logged_full: Cell::new(false) })
    }

    /// Bytes in use; loaded state may exceed the limit.
    #[must_use]
    pub fn used(&self) -> usize {
        self.used.get()
    }

    /// The limit.
    #[must_use]
    pub fn max(&self) -> usize {
        self.max
    }

    /// Checks that a new group, member or offset of this size fits.
    pub(crate) fn admit(&self, bytes: usize) -> Result<(), OutOfMemory> {
        self.check(bytes, self.max)
    }

    /// Checks that an existing group, member or offset may grow by `more` bytes, up to twice the
    /// limit in total. An update without growth always passes, or its group would stall.
    pub(crate) fn admit_growth(&self, more: usize) -> Result<(), OutOfMemory> {
        if more == 0 { Ok(()) } else { self.check(more, self.max.saturating_mul(2)) }
    }

    fn check(&self, more: usize, max: usize) -> Result<(), OutOfMemory> {
        if self.used.get().saturating_add(more) <= max {
            return Ok(());
        }
        if !self.has_logged_full.replace(true) {
            tracing::warn!(
                used = self.used.get(),
                max = self.max,
                "this core's share of {} is used up: new groups, members, offsets or \
                 transactional ids are rejected, existing ones keep working",
                self.key
            );
        }
        Err(OutOfMemory)
    }

    fn set_used(&self, used: usize) {
        self.used.set(used);
        if used < self.max / 8 * 7 {
            self.has_logged_full.set(false);
        }
    }
}

/// Bytes charged to a [`Memory`], released on drop.
#[derive(Debug)]
pub(crate) struct Charge {
    memory: Rc<Memory>,
    bytes: usize,
}

impl Charge {
    pub(crate) fn new(memory: &Rc<Memory>, bytes: usize) -> Self {
        let mut charge = Self { memory: Rc::clone(memory), bytes: 0 };
        charge.set(bytes);
        charge
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        self.memory.set_used(self.memory.used.get() - self.bytes + bytes);
        self.bytes = bytes;
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.set(self.bytes + bytes);
    }

    pub(crate) fn sub(&mut self, bytes: usize) {
        self.set(self.bytes - bytes);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
