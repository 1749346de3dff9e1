//! Merges ranges of offsets.
//!
//! For each offset the higher delivery count wins, and then the higher state. The result does not
//! depend on the order of the writes, so a leader may repeat a write whose response was lost.

use super::StateRange;

/// Sorts ranges that may overlap into disjoint ones, drops the offsets below `start`, and joins
/// equal neighbours.
#[must_use]
pub fn normalized(ranges: &[StateRange], start: i64) -> Vec<StateRange> {
    if ranges.array_windows().all(|[one, next]| one.last < next.first && next.first <= next.last) {
        return merged(ranges, &[], start);
    }
    let (left, right) = ranges.split_at(ranges.len() / 2);
    merged(&normalized(left, start), &normalized(right, start), start)
}

/// Like [`normalized`], for two lists that are each sorted and disjoint.
pub(super) fn merged(one: &[StateRange], other: &[StateRange], start: i64) -> Vec<StateRange> {
    let mut all: Vec<StateRange> = Vec::with_capacity(one.len().max(other.len()));
    let (mut lists, mut at) = ([one, other], start.max(0));
    loop {
        for list in &mut lists {
            while list.first().is_some_and(|range| range.last < at.max(range.first)) {
                *list = &list[1..];
            }
        }
        let heads = || lists.iter().filter_map(|list| list.first());
        let Some(first) = heads().map(|range| range.first.max(at)).min() else { return all };
        // The piece ends where a range ends, or before the next one begins.
        let end =
            |range: &StateRange| if range.first <= first { range.last } else { range.first - 1 };
        let last = heads().map(end).min().expect("there is a head");
        let covering = heads().filter(|range| range.first <= first);
        let winner = covering.max_by_key(|range| rank(range)).expect("a head begins at `first`");
        match all.last_mut() {
            Some(before) if before.last + 1 == first && rank(before) == rank(winner) => {
                before.last = last;
            }
            _ => all.push(StateRange { first, last, ..*winner }),
        }
        let Some(next) = last.checked_add(1) else { return all };
        at = next;
    }
}

fn rank(range: &StateRange) -> impl Ord + use<> {
    (range.delivery_count, range.state)
}
