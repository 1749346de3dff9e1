//! A problem that a store thread finds outside of any request.

use std::sync::{Arc, Mutex, PoisonError};

/// The problem's text, while it lasts. Clones share it. A core locks it only to report the node's status.
#[derive(Clone, Default)]
pub struct Notice(Arc<Mutex<Option<String>>>);

impl Notice {
    pub fn set(&self, text: Option<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = text;
    }

    #[must_use]
    pub fn get(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
