//! How a REST call reaches a registry.

use anyhow::Result;

pub(super) trait Transport: Send {
    /// Returns the HTTP status and the body. `target` is the path with the query.
    fn send(&mut self, method: &str, target: &str, body: &str) -> Result<(u16, Vec<u8>)>;
}
