//! Sorts, collections and joins for cold code: code that no record passes through.
//!
//! The standard library compiles a sort anew for each element type and comparison, about 8 KB
//! each time, and `collect` into a B-tree brings a sort of its own. The functions here share one
//! copy of the algorithm, at the price of an indirect call for each step.

mod join;
mod sort;

pub use join::{boxed, join_all};
pub use sort::Sort;

/// `collect` without the sort and the bulk insertion that a B-tree's `FromIterator` compiles.
pub trait Collect: Iterator + Sized {
    /// Inserts the items one by one. Of equal keys, a map keeps the last value, as with `collect`.
    ///
    /// The bound `FromIterator` only lets the compiler infer the same types as for `collect`.
    fn cold_collect<C: Default + Extend<Self::Item> + FromIterator<Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }
}

impl<I: Iterator> Collect for I {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::Collect;

    #[test]
    fn a_map_keeps_the_last_value_of_a_key() {
        let pairs = [(2, 'a'), (1, 'b'), (2, 'c')];
        assert_eq!(pairs.into_iter().cold_collect::<BTreeMap<_, _>>(), BTreeMap::from(pairs));
    }
}
