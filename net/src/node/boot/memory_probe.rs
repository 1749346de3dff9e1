//! Lets a simulation read a node's memory budgets.

use std::sync::Arc;

use crate::core::budgets::Budgets;
use crate::core::node::Node;

/// A node reports this once when it starts; see [`engine::rt::Rt::report`].
#[derive(Debug)]
pub struct MemoryProbe(pub(super) Arc<Node>);

impl MemoryProbe {
    #[must_use]
    pub fn budgets(&self) -> &Budgets {
        &self.0.resources.budgets
    }
}
