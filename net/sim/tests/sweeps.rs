//! A sample of each sweep passes. `.ci/long sweep` tries all cases.

use std::sync::Mutex;

use sim::{Sweep, SweepKind};

#[test]
fn a_sample_of_the_damages_passes() {
    sample(SweepKind::Damage, 2, FAILING_DAMAGES);
}

#[test]
fn a_sample_of_the_failed_calls_passes() {
    sample(SweepKind::Calls, 1, FAILING_CALLS);
}

/// Tries `count` cases for each history and number of replicas.
fn sample(kind: SweepKind, count: usize, skip: &[&str]) {
    let skip = skip.iter().map(|it| (*it).to_owned()).collect();
    let results = Mutex::new(Vec::new());
    Sweep { skip, sample: Some(count), ..Sweep::new(kind) }.run(&|name, failure| {
        let failure = failure.map(|what| format!("{name}: {what}"));
        results.lock().expect("no thread panics").push(failure);
    });
    let results = results.into_inner().expect("no thread panics");
    let failed: Vec<_> = results.iter().flatten().collect();
    assert!(failed.is_empty(), "see `odradek sim --sweep KIND --case NAME --trace`: {failed:#?}");
    assert_eq!(results.len(), count * RUNS);
}

/// Some of these cases have failed, so the sample leaves them out. `.ci/long sweep` does not.
const FAILING_DAMAGES: &[&str] = &[
    // Aborted records are served as committed until the scrub.
    "*/*/*.txnindex/*",
    // The batch inside a value is served if the header of the outer one is damaged.
    "*-in-value/*/*.log/flip-*",
    // A single node does not start, or loses the journal's records without reporting it.
    "*/1/*/partition.metadata/*",
    "*/1/*.journal/cut-*",
    "*/1/*.log/cut-*",
];
const FAILING_CALLS: &[&str] = &[
    // The journal stays failed until a restart.
    "*/*/*.journal/no-space-once",
    // The node does not start while one of its two disks hangs.
    "directories/*/*/hang-*",
];
/// The histories, counted once for each number of replicas.
const RUNS: usize = 27;
