//! Swaps large items for small ones. A bin with few large items and one with many small items stay
//! uneven under single moves, each of which helps one measure and harms the other.

use super::{Bins, Item, MEASURES, Reason, Rules, dot};

impl Bins {
    /// Makes the swaps whose gap exceeds `gap`. Returns whether there were any.
    /// The small item moves only to keep the count even, so its reason is `counted`.
    pub(super) fn swap(
        &mut self,
        items: &mut [Item],
        gap: f64,
        counted: Reason,
        rules: &mut impl Rules,
    ) -> bool {
        let mut has_swapped = false;
        for (measure, reason) in [(1, Reason::Bytes), (2, Reason::Traffic)] {
            let mut order = self.open.clone();
            order.sort_by(|a, b| self.loads[*a][measure].total_cmp(&self.loads[*b][measure]));
            let differ = |bins: &Self, a: usize, b: usize| {
                bins.loads[a][measure] - bins.loads[b][measure] > gap
            };
            if order.is_empty() || !differ(self, order[order.len() - 1], order[0]) {
                continue;
            }
            let mut held = vec![Vec::new(); self.loads.len()];
            items.iter().enumerate().for_each(|(at, item)| held[item.bin].push(at));
            for held in &mut held {
                // The bits of positive numbers have their order.
                held.sort_by_cached_key(|at| {
                    (items[*at].load[measure].to_bits(), items[*at].partition)
                });
            }
            self.steps += items.len() as u64;
            for &heavy in order.iter().rev() {
                for &light in &order {
                    if differ(self, heavy, light) {
                        let pair = Pair { heavy, light, measure, gap, reason, counted };
                        has_swapped |= self.exchange(items, &held, &pair, rules);
                    }
                }
            }
        }
        has_swapped
    }

    /// Swaps the largest items of one bin for the smallest of the other. `held` has the items that
    /// each bin had before any swap, the smallest first.
    fn exchange(
        &mut self,
        items: &mut [Item],
        held: &[Vec<usize>],
        pair: &Pair,
        rules: &mut impl Rules,
    ) -> bool {
        let mut smallest = held[pair.light].iter().copied().take(TRIES_MAX).peekable();
        let mut has_swapped = false;
        for &large in held[pair.heavy].iter().rev().take(TRIES_MAX) {
            self.steps += 1;
            if !may_go(&items[large], pair.heavy, pair.light, rules) {
                continue;
            }
            while smallest
                .next_if(|it| !may_go(&items[*it], pair.light, pair.heavy, rules))
                .is_some()
            {
                self.steps += 1;
            }
            let Some(&small) = smallest.peek() else { break };
            let (out, back) = (items[large].load, items[small].load);
            let net = MEASURES.map(|it| out[it] - back[it]);
            let effect: f64 = net.iter().map(|it| it.abs()).sum();
            let ahead = MEASURES
                .map(|it| self.loads[pair.heavy][it] - self.loads[pair.light][it] - net[it]);
            if net[pair.measure] > EFFECT_MIN * (out[pair.measure] + back[pair.measure])
                && dot(net, ahead) > pair.gap * effect
            {
                self.shift(&mut items[large], pair.light, pair.reason, rules);
                self.shift(&mut items[small], pair.heavy, pair.counted, rules);
                has_swapped = true;
            }
        }
        has_swapped
    }
}

/// Two bins that differ in one measure.
struct Pair {
    heavy: usize,
    light: usize,
    measure: usize,
    gap: f64,
    reason: Reason,
    counted: Reason,
}

fn may_go(item: &Item, from: usize, to: usize, rules: &impl Rules) -> bool {
    item.bin == from
        && rules.choices(item).is_none_or(|choices| choices.contains(&to))
        && rules.allows(item, to)
}

/// How many items of each bin are tried for one pair of bins.
const TRIES_MAX: usize = 128;
/// The part of what a swap moves that must not cancel out.
const EFFECT_MIN: f64 = 0.1;
