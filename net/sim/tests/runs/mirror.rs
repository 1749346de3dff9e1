//! Runs with two clusters and a mirror: the invariants hold for a few seeds.

use sim::{Options, campaign};

#[test]
fn a_few_seeds_hold() {
    let summary = campaign(1, 3, Options { has_mirror: true, ..Options::new(3, 0) }, |_| ());
    assert!(summary.failed.is_empty(), "{:#?}", summary.failed);
    assert_eq!(summary.actions["comparisons of the clusters"], 9);
    for action in ["failovers", "cuts of partitions", "switches", "lags of 0 that were checked"] {
        assert!(summary.actions.get(action) > Some(&0), "no {action}: {:?}", summary.actions);
    }
}
