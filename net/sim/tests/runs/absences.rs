//! Runs with long absences of replicas of compacted topics: the invariants hold for a few seeds.

use sim::{Options, campaign};

#[test]
fn a_few_seeds_hold() {
    let summary = campaign(1, 3, Options { has_absences: true, ..Options::new(3, 0) }, |_| ());
    assert!(summary.failed.is_empty(), "{:#?}", summary.failed);
    assert_eq!(summary.actions["comparisons of replicas"], 18);
    assert!(summary.actions["logs that were copied again"] > 0, "{:?}", summary.actions);
}
