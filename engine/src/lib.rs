//! The storage engine: everything that one broker does without its peers.
//!
//! ```text
//! partition   which offsets a replica keeps apart, who leads it, what may be appended and read
//!   producer    idempotent and transactional producers of a partition
//!   log         its segments, journal, recovery, compaction, moves: one partition's files
//!     cx          what all logs of one core share
//!     cache       what a core keeps of its files in memory
//! tier        closed segments in an object store
//! formats     indexes, block checksums and Odradek's own small files
//! batch       Kafka's record batches: read, check, build; `compress` and `checksum` for them
//! buf         memory that crosses cores without being copied
//! meter       metrics
//! waiters     how a task waits for another task of its core
//! rt          clocks, random numbers, files, sockets and cores, real (io_uring or epoll) or simulated
//! ```
//!
//! Read `partition` first, then `log`. The README explains how records are written, and the
//! invariants.

pub mod batch;
pub mod buf;
mod cache;
pub mod checksum;
pub mod compress;
pub mod dir_id;
pub mod error;
mod formats;
pub mod ids;
pub mod log;
pub mod meter;
pub mod partition;
pub mod producer;
pub mod rt;
#[cfg(test)]
mod testing;
pub mod tier;
pub mod volume;
pub mod waiters;

pub use log::cx;
pub use waiters::{FifoGuard, FifoLock, FifoWait};
