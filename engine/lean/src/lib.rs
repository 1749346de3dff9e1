//! Sorted maps and sets, and joins, that compile to little machine code.
//!
//! The standard library's B-trees would do the same job. But the binary has some 200 pairs of key and value types,
//! and with the standard maps a release build takes more CPU time than its bound, which is 1.15 times that of 0.3.
//!
//! A search in a [`SortedMap`] or a [`SortedSet`] takes O(log n) comparisons, but an insertion or a removal moves
//! O(√n) entries. That cost matters for large maps, because code that handles records uses these containers too.
//!
//! [`count()`] is here because every crate may use this one, and all of them put numbers into messages.

mod count;
mod join;
pub mod sorted;

pub use count::count;
pub use join::{boxed, join_all};
pub use sorted::{SortedMap, SortedSet};
