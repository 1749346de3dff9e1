//! The batches that a read returns, from a local log or from an object store.

/// How much to read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadRange {
    /// The read starts with the batch that contains this offset.
    pub(crate) from: i64,
    /// Only batches that start below this offset are returned.
    pub(crate) below: i64,
    pub(crate) max_bytes: u64,
    /// Whether to return the first batch even if it is larger than `max_bytes`.
    pub(crate) at_least_one: bool,
}
