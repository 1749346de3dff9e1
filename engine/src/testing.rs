//! Helpers that the tests of several modules share.

use crate::rt::split_mix;

/// A random number generator for model tests. The same seed gives the same sequence, independently
/// of the simulator's own randomness.
pub(crate) struct Choices(pub(crate) u64);

impl Choices {
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        split_mix(&mut self.0) % bound
    }

    pub(crate) fn one_in(&mut self, of: u64) -> bool {
        self.below(of) == 0
    }
}

/// Runs a test with seeds 0 to `count`, or with `ODRADEK_SEEDS` seeds from `ODRADEK_SEED` on, and
/// returns the results. A failure prints its seed.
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

/// Whether slow tests run their full form, as in `.ci/release slow`.
pub(crate) fn is_slow_run() -> bool {
    std::env::var_os("ODRADEK_SLOW").is_some()
}
