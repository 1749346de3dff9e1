//! Seeded choices for model tests.

/// A random number generator for model tests. The same seed gives the same sequence.
pub(crate) struct Choices(pub(crate) u64);

impl Choices {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    pub(crate) fn one_in(&mut self, of: u64) -> bool {
        self.below(of) == 0
    }

    /// The next number of SplitMix64.
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// Runs a test with seeds 0 to `count`, or with `ODRADEK_SEEDS` seeds starting at `ODRADEK_SEED`,
/// and returns the results. A failing run prints its seed.
pub(crate) fn for_seeds<T>(
    count: u64,
    run: impl Fn(u64) -> T + std::panic::RefUnwindSafe,
) -> Vec<T> {
    let number = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = number("ODRADEK_SEED").unwrap_or(0);
    let count = number("ODRADEK_SEEDS").unwrap_or(count);
    let run_seed = |seed| match std::panic::catch_unwind(|| run(seed)) {
        Ok(result) => result,
        Err(_) => panic!("failed with ODRADEK_SEED={seed}"),
    };
    (first..first + count).map(run_seed).collect()
}
