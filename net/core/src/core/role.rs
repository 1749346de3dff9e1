//! A slot for a component that exists once per node and runs on core 0, such as the broker or the controller.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

/// A weak reference to such a component, once it has started. The component holds the core, so a strong
/// reference would form a cycle, and leak the nodes that a simulation drops.
pub struct Role<T>(RefCell<Weak<T>>);

impl<T> Role<T> {
    /// Stores the role when it starts or restarts.
    pub fn begin(&self, role: &Rc<T>) {
        *self.0.borrow_mut() = Rc::downgrade(role);
    }

    /// The role while it runs; always `None` on cores other than core 0.
    pub fn get(&self) -> Option<Rc<T>> {
        self.0.borrow().upgrade()
    }
}

impl<T> Default for Role<T> {
    fn default() -> Self {
        Self(RefCell::new(Weak::new()))
    }
}
