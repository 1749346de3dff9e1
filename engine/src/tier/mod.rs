//! Tiered storage: closed segments in an object store, in the format of Aiven's plug-in for Kafka.

pub mod catalog;
mod chunks;
#[cfg(test)]
mod format_tests;
pub mod manifest;
pub mod names;
pub mod record;

// The separators keep our edits apart.

// mod memory;
// mod metrics;

// Reads.

// mod read;
