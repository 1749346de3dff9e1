//! The search for the highest rate judges real runs. Its unit test checks which rates it tries.

use std::time::Duration;

use super::fake::{FakeBroker, Lie};
use perf::saturate::{Bound, search};
use perf::{RunOptions, Workload};

/// The tried rates, whether each kept the bound, and the result.
fn found(bound: &str, lie: Lie) -> (Vec<(f64, bool)>, Option<f64>) {
    let text = "about = \"x\"\nwarmup = \"0s\"\nduration = \"500ms\"\ndrain = \"3s\"\n\
                [[produce]]\nrate = 10\n";
    let workload = Workload::parse("x", text).expect("sound");
    // The broker serves one request at a time in 10 ms, so 100 per second.
    let broker = FakeBroker::start(lie, |_| Duration::from_millis(10));
    let options = RunOptions { bootstrap: broker.address, threads: 1, ..RunOptions::default() };
    let bound: Bound = bound.parse().expect("sound");
    let mut tried = Vec::new();
    let best = search(&workload, &options, bound, |rate, _, kept| tried.push((rate, kept)));
    (tried, best.expect("the runs end").map(|(rate, _)| rate))
}

#[test]
fn no_rate_is_found_where_none_keeps_the_bound() {
    let (tried, best) = found("p50<5ms", Lie::None);
    assert!(best.is_none() && tried.len() < 10, "{tried:?}");
    assert!(tried.iter().all(|(_, kept)| !kept), "{tried:?}");
}

#[test]
fn a_broker_that_lies_keeps_no_bound() {
    // Every tenth batch is duplicated, and the second rate tried is the first at which ten batches are sent.
    let (tried, _) = found("max<10s", Lie::Repeat);
    assert_eq!(tried[..2], [(10.0, true), (20.0, false)]);
}
