//! Evens out items over bins: replicas or leaders over brokers, and replicas over directories.
//!
//! A load has three measures, each as a fraction of a bin's average. The *gap* of a move is how far
//! its source would still be above its target halfway through, averaged over the measures by what
//! the item weighs in each. A move with a positive gap lowers the sum of all squared loads. So no
//! series of such moves leads back to where it began.

mod swap;

use super::Reason;

/// A count, bytes, and bytes per second.
pub(super) type Load = [f64; 3];

/// Something that may move.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item {
    /// The partition's index in the model.
    pub(super) partition: usize,
    pub(super) bin: usize,
    /// The item's load, as [`Bins::scaled`] returns it.
    pub(super) load: Load,
    pub(super) bytes: i64,
}

/// Where items may go.
pub(super) trait Rules {
    /// The only bins to try for this item; `None` for all open ones.
    fn choices(&self, _: &Item) -> Option<&[usize]> {
        None
    }

    fn allows(&self, item: &Item, to: usize) -> bool;

    /// Notes a move. The item is still in its old bin.
    fn record(&mut self, item: &Item, to: usize, reason: Reason);
}

/// When evening out begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Begin {
    /// Only if some gap exceeds [`GAP_TO_BEGIN`].
    IfUneven,
    Always,
}

/// The loads of the bins.
pub(super) struct Bins {
    loads: Vec<Load>,
    /// What counts as 1 in each measure.
    units: Load,
    /// The bins that may get items.
    pub(super) open: Vec<usize>,
    pub(super) steps: u64,
}

impl Bins {
    pub(super) fn new(loads: Vec<Load>, open: Vec<usize>) -> Self {
        let total = |measure: usize| loads.iter().map(|load| load[measure]).sum::<f64>();
        let average = |measure| total(measure) / open.len().max(1) as f64;
        let units = MEASURES.map(|it| (average(it) * TOLERANCES[it]).max(UNITS_MIN[it]));
        let mut bins = Self { loads: Vec::new(), units, open, steps: 0 };
        bins.loads = loads.into_iter().map(|load| bins.scaled(load)).collect();
        bins
    }

    pub(super) fn scaled(&self, load: Load) -> Load {
        MEASURES.map(|it| load[it] / self.units[it])
    }

    /// How loaded a bin is in the measures that matter for this item.
    pub(super) fn weight(&self, item: &Item, bin: usize) -> f64 {
        dot(item.load, self.loads[bin])
    }

    /// The least loaded of the open bins for which `fits` is true.
    pub(super) fn lightest(&mut self, item: &Item, fits: impl Fn(usize) -> bool) -> Option<usize> {
        self.steps += self.open.len() as u64;
        let mut best = None;
        for &bin in &self.open {
            let weight = self.weight(item, bin);
            if best.is_none_or(|(least, _)| weight < least) && fits(bin) {
                best = Some((weight, bin));
            }
        }
        best.map(|(_, bin)| bin)
    }

    /// Adds `times` the item's load to a bin.
    pub(super) fn charge(&mut self, item: &Item, bin: usize, times: f64) {
        add(&mut self.loads[bin], item.load.map(|it| it * times));
    }

    pub(super) fn shift(&mut self, item: &mut Item, to: usize, why: Reason, on: &mut impl Rules) {
        on.record(item, to, why);
        self.charge(item, item.bin, -1.0);
        self.charge(item, to, 1.0);
        item.bin = to;
    }

    /// Moves `excess[bin]` bytes out of each bin, as far as other bins accept them.
    pub(super) fn relieve(&mut self, items: &mut [Item], excess: &mut [i64], on: &mut impl Rules) {
        let is_over = |item: &&mut Item| excess[item.bin] > 0 && item.bytes > 0;
        let mut over: Vec<_> = items.iter_mut().filter(is_over).collect();
        over.sort_by_key(|item| -item.bytes);
        // First the largest that do not overshoot, and then the smallest that do.
        for overshoots in [false, true] {
            for item in &mut over {
                let (from, left) = (item.bin, excess[item.bin]);
                if left > 0
                    && (overshoots || item.bytes <= left)
                    && let Some(to) = self.lightest(item, |to| on.allows(item, to))
                {
                    excess[from] -= item.bytes;
                    self.shift(item, to, Reason::Room, on);
                }
            }
            over.reverse();
        }
    }

    /// Moves items until no gap exceeds [`GAP_TO_END`]. `counted` is the reason for a move that
    /// evens out the count.
    pub(super) fn even(
        &mut self,
        items: &mut [Item],
        begin: Begin,
        counted: Reason,
        rules: &mut impl Rules,
    ) {
        let has_begun = !self.open.is_empty()
            && (begin == Begin::Always
                || self.is_uneven(items, rules)
                || self.swap(items, GAP_TO_BEGIN, counted, rules));
        for _ in (0..SWAP_ROUNDS_MAX).filter(|_| has_begun) {
            self.close_gaps(items, counted, rules);
            if !self.swap(items, GAP_TO_SWAP, counted, rules) {
                return;
            }
        }
    }

    fn close_gaps(&mut self, items: &mut [Item], counted: Reason, rules: &mut impl Rules) {
        // The widest gaps close first. Otherwise an item would leave a bin that is refilled later.
        let least = self.least();
        let above = |load: &Load| MEASURES.map(|it| load[it] - least[it]);
        let mut gap = self.loads.iter().flat_map(above).fold(GAP_TO_END, f64::max);
        for round in 0..ROUNDS_MAX {
            gap = (gap * GAP_SHRINKS).max(GAP_TO_END);
            let (least, width) = (self.least(), width(items.len()));
            let mut has_moved = false;
            for (at, item) in items.iter_mut().enumerate() {
                let search = Search { gap, least, width, start: (at + round) * width };
                if let Some(to) = self.target(item, &search, rules) {
                    let reason = self.reason(item, to, counted);
                    self.shift(item, to, reason, rules);
                    has_moved = true;
                }
            }
            if !has_moved && gap <= GAP_TO_END {
                return;
            }
        }
    }

    fn is_uneven(&mut self, items: &[Item], rules: &impl Rules) -> bool {
        let (least, width) = (self.least(), width(items.len()));
        items.iter().enumerate().any(|(at, item)| {
            let search = Search { gap: GAP_TO_BEGIN, least, width, start: at * width };
            self.target(item, &search, rules).is_some()
        })
    }

    /// The lowest load of any open bin, in each measure.
    fn least(&self) -> Load {
        MEASURES.map(|it| self.open.iter().map(|&bin| self.loads[bin][it]).fold(f64::MAX, f64::min))
    }

    /// The best bin for an item, if the gap to it is wide enough.
    fn target(&mut self, item: &Item, search: &Search, rules: &impl Rules) -> Option<usize> {
        self.steps += 1;
        let [count, bytes, traffic] = item.load;
        let mut limit = self.weight(item, item.bin)
            - dot(item.load, item.load)
            - search.gap * (count + bytes + traffic);
        if dot(item.load, search.least) >= limit {
            return None;
        }
        let choices = rules.choices(item).unwrap_or(&self.open);
        let tries = choices.len().min(search.width);
        let (before, after) = choices.split_at(search.start % choices.len().max(1));
        let mut best = None;
        for &bin in after.iter().chain(before).take(tries) {
            let weight = self.weight(item, bin);
            if weight < limit && rules.allows(item, bin) {
                (limit, best) = (weight, Some(bin));
            }
        }
        self.steps += tries as u64;
        best
    }

    /// The measure that gains most from a move.
    fn reason(&self, item: &Item, to: usize, counted: Reason) -> Reason {
        let (from, to, load) = (self.loads[item.bin], self.loads[to], item.load);
        let [count, bytes, traffic] = MEASURES.map(|it| load[it] * (from[it] - to[it] - load[it]));
        if count >= bytes.max(traffic) {
            counted
        } else if bytes >= traffic {
            Reason::Bytes
        } else {
            Reason::Traffic
        }
    }
}

/// How a target is looked for.
struct Search {
    gap: f64,
    /// See [`Bins::least`].
    least: Load,
    /// How many bins to try, from `start` on.
    width: usize,
    start: usize,
}

/// How many bins each item tries. Among many items a few each suffice, because their neighbours try
/// the other bins.
fn width(items: usize) -> usize {
    (TRIES_PER_ROUND / items.max(1)).max(6)
}

pub(super) fn add(sum: &mut Load, load: Load) {
    *sum = [sum[0] + load[0], sum[1] + load[1], sum[2] + load[2]];
}

fn dot(a: Load, b: Load) -> f64 {
    a[0] * b[0] + a[1] * b[1] + a[2] * b[2]
}

/// The numbers below `len`, in an order of which every prefix is spread evenly over them. Moves
/// that are chosen in this order take a fair part of each topic.
pub(super) fn spread(len: usize) -> impl Iterator<Item = usize> {
    let bits = len.next_power_of_two().trailing_zeros();
    let reversed = move |at: usize| at.reverse_bits().checked_shr(usize::BITS - bits).unwrap_or(0);
    (0..len.next_power_of_two()).map(reversed).filter(move |at| *at < len)
}

const MEASURES: [usize; 3] = [0, 1, 2];
/// Traffic changes by the minute, so it may be twice as uneven as the other measures.
const TOLERANCES: Load = [1.0, 1.0, 2.0];
/// An idle or empty cluster is not balanced by the few bytes that it has.
const UNITS_MIN: Load = [1.0, 1_048_576.0, 10_485_760.0];
/// The distance between these two is the hysteresis: after a plan, loads must drift far before the
/// next one.
const GAP_TO_BEGIN: f64 = 0.1;
const GAP_TO_END: f64 = 0.01;
/// A swap copies two items for the effect of their difference, so it needs a wider gap.
const GAP_TO_SWAP: f64 = 0.05;
const SWAP_ROUNDS_MAX: usize = 6;
const GAP_SHRINKS: f64 = 0.75;
/// Enough to shrink the gap of one loaded broker among a thousand, with rounds to spare.
const ROUNDS_MAX: usize = 48;
const TRIES_PER_ROUND: usize = 250_000;
