//! Searches for the highest rate at which a workload's latency stays under a bound.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Result, bail, ensure};

use crate::figure::main_load;
use crate::result::{REACHED, RunResult};
use crate::run::{RunOptions, run};
use crate::units::{Span, digits};
use crate::workload::Workload;

/// An upper bound on a latency percentile, such as `p99<10ms`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bound {
    percentile: Percentile,
    limit: Span,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Percentile {
    P50,
    P90,
    P99,
    P999,
    P9999,
    Max,
}

impl FromStr for Bound {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (name, limit) =
            text.split_once('<').context("a latency bound must have the form p99<10ms")?;
        let percentile = match name.trim() {
            "p50" => Percentile::P50,
            "p90" => Percentile::P90,
            "p99" => Percentile::P99,
            "p99.9" => Percentile::P999,
            "p99.99" => Percentile::P9999,
            "max" => Percentile::Max,
            other => bail!("{other} is none of p50, p90, p99, p99.9, p99.99, max"),
        };
        Ok(Self { percentile, limit: limit.trim().parse()? })
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self.percentile {
            Percentile::P50 => "p50",
            Percentile::P90 => "p90",
            Percentile::P99 => "p99",
            Percentile::P999 => "p99.9",
            Percentile::P9999 => "p99.99",
            Percentile::Max => "max",
        };
        write!(f, "{name} < {}", self.limit)
    }
}

impl Bound {
    pub(crate) fn p99(limit: Span) -> Self {
        Self { percentile: Percentile::P99, limit }
    }

    /// A run's latency at this bound's percentile, in nanoseconds.
    pub(crate) fn measured(&self, result: &RunResult) -> Option<u64> {
        let latency = &main_load(result)?.latency;
        Some(match self.percentile {
            Percentile::P50 => latency.p50,
            Percentile::P90 => latency.p90,
            Percentile::P99 => latency.p99,
            Percentile::P999 => latency.p999,
            Percentile::P9999 => latency.p9999,
            Percentile::Max => latency.max,
        })
    }

    pub(crate) fn allows(&self, latency_ns: u64) -> bool {
        latency_ns < self.limit.ns()
    }

    /// Whether a run passed: its latency is within the bound, it achieved the requested `rate`, and it had no
    /// errors.
    fn is_kept(&self, result: &RunResult, rate: f64) -> bool {
        let reached = result.loads.iter().map(|load| load.requests.max(load.records)).max();
        self.measured(result).is_some_and(|ns| self.allows(ns))
            && reached.is_some_and(|count| count as f64 >= rate * result.seconds * REACHED)
            && result.faults().is_empty()
    }
}

/// Doubles the rate, starting at the workload's own, until a run fails the latency bound, and then bisects.
/// Calls `seen` after every run. Returns the fastest run that passed, if any.
///
/// # Errors
/// When the workload has no rate to begin with, or a run fails.
pub fn search(
    workload: &Workload,
    options: &RunOptions,
    bound: Bound,
    mut seen: impl FnMut(f64, &RunResult, bool),
) -> Result<Option<(f64, RunResult)>> {
    let first = workload.produce.first().and_then(|load| load.rate);
    let first =
        first.context("the produce load needs a rate at which the search starts: give --rate")?;
    ensure!(
        workload.produce.len() == 1,
        "the workload must have exactly one produce load, whose rate the search varies"
    );
    narrow(first, workload.duration.0.as_secs_f64(), |rate| {
        let mut workload = workload.clone();
        workload.produce[0].rate = Some(rate);
        let options = RunOptions { turn: format!("{}/s", digits(rate)), ..options.clone() };
        let result = run(&workload, &options, &mut || Ok(Vec::new()))?;
        let kept = bound.is_kept(&result, rate);
        seen(rate, &result, kept);
        Ok((kept, result))
    })
}

/// Doubles the rate until `try_rate` misses the bound, and then bisects. A run lasts `seconds`.
fn narrow<T>(
    first: f64,
    seconds: f64,
    mut try_rate: impl FnMut(f64) -> Result<(bool, T)>,
) -> Result<Option<(f64, T)>> {
    let (mut good, mut bad): (Option<(f64, T)>, Option<f64>) = (None, None);
    let mut rate = first;
    for _ in 0..STEPS_MAX {
        let (kept, result) = try_rate(rate)?;
        if kept {
            good = Some((rate, result));
        } else {
            bad = Some(rate);
        }
        let low = good.as_ref().map_or(0.0, |(rate, _)| *rate);
        rate = match bad {
            None => rate * 2.0,
            Some(bad) if bad - low < bad * CLOSE => break,
            Some(bad) => f64::midpoint(low, bad),
        };
        // Stop at a rate so low that nothing would be sent during the measurement: such a run proves nothing.
        if rate * seconds < 1.0 {
            break;
        }
    }
    Ok(good)
}

/// The search ends when the highest passing and the lowest failing rate differ by less than this fraction.
const CLOSE: f64 = 0.05;
const STEPS_MAX: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_rate_is_the_last_that_kept_the_bound() {
        let mut tried = Vec::new();
        let best = narrow(10.0, 0.5, |rate| {
            tried.push(rate);
            Ok((rate <= 100.0, tried.len()))
        });
        assert_eq!(best.expect("no run fails"), Some((100.0, 7)));
        assert_eq!(tried, [10.0, 20.0, 40.0, 80.0, 160.0, 120.0, 100.0, 110.0, 105.0]);
    }

    #[test]
    fn bounds_are_read() {
        let bound: Bound = "p99.9 < 20ms".parse().expect("sound");
        assert_eq!(bound.percentile, Percentile::P999);
        assert_eq!(bound.limit.ns(), 20_000_000);
        for wrong in ["p99", "p98<1ms", "p99<fast"] {
            assert!(wrong.parse::<Bound>().is_err(), "{wrong}");
        }
    }
}
