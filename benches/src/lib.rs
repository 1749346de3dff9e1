//! Benchmarks of single operations on the hot path.
//!
//! - [`input`]: batches, requests and logs to work on, the same in every run.
//! - [`ops`]: the operations that need no runtime, ready to be repeated.
//! - [`partition`], [`real`]: a partition and real cores, for operations that need a runtime.
//! - [`counts`]: instruction counts from callgrind, which CI compares with `counts.toml`.
//! - `../benches`: timings by criterion, also of operations that need a runtime; not checked by CI.

pub mod counts;
pub mod input;
pub mod ops;
pub mod partition;
pub mod real;
