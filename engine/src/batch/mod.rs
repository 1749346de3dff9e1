//! Record batches of Kafka's format 2, the only one that is written.
//!
//! [`header`] reads and patches the 61-byte header, [`records`] iterates over the records, and
//! [`builder`] writes both. [`control`] handles control records, [`validate`] decides what a
//! partition may append, [`search`] finds a record by timestamp, `sift` filters a batch for
//! compaction, and [`legacy`] reads the older formats. Nothing here does I/O or reads a clock.

pub mod builder;
pub(crate) mod compact;
pub mod control;
pub mod header;
pub mod legacy;
mod range;
pub mod records;
pub mod schema_ids;
mod scratch;
pub mod search;
pub mod validate;
mod varint;

#[cfg(test)]
mod tests;

pub use builder::{BatchBuilder, BatchOptions, NewRecord};
pub use header::{BatchError, BatchHeader, BatchView, Batches, TimestampType};
pub(crate) use range::ReadRange;
pub use records::{Record, Records};
pub use scratch::Scratch;
