//! Runs with pods: a seed determines the whole run, and the invariants hold for a few seeds.

use sim::{Options, campaign, run};

#[test]
fn a_few_seeds_hold() {
    let summary = campaign(1, 4, OPTIONS, |_| ());
    assert!(summary.failed.is_empty(), "{:#?}", summary.failed);
    assert!(summary.operations >= 400, "{} writes and transactions succeeded", summary.operations);
    for action in ["pods at another pod's address", "verdicts \"well\" that were checked"] {
        assert!(summary.actions.contains_key(action), "{:?}", summary.actions);
    }
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let [one, other] = [1, 1].map(|seed| run(seed, OPTIONS));
    assert_eq!((one.hash, one.actions), (other.hash, other.actions));
}

const OPTIONS: Options = Options { has_pods: true, ..Options::new(3, 0) };
