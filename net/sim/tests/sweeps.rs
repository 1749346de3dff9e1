//! A sample of each sweep passes. `.ci/long sweep` tries all cases.

use std::sync::Mutex;

use sim::{Sweep, SweepKind};

#[test]
fn a_sample_of_the_damages_passes() {
    sample(SweepKind::Damage, 2);
}

#[test]
fn a_sample_of_the_failed_calls_passes() {
    sample(SweepKind::Calls, 1);
}

/// Tries `count` cases for each history and number of replicas.
fn sample(kind: SweepKind, count: usize) {
    let results = Mutex::new(Vec::new());
    Sweep { sample: Some(count), ..Sweep::new(kind) }.run(&|name, failure| {
        let failure = failure.map(|what| format!("{name}: {what}"));
        results.lock().expect("no thread panics").push(failure);
    });
    let results = results.into_inner().expect("no thread panics");
    let failed: Vec<_> = results.iter().flatten().collect();
    assert!(failed.is_empty(), "see `odradek sim --sweep KIND --case NAME --trace`: {failed:#?}");
    assert_eq!(results.len(), count * RUNS);
}

/// The histories, counted once for each number of replicas.
const RUNS: usize = 27;
