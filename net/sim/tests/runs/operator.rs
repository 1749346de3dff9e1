//! Runs with an operator: a seed determines the whole run, and the invariants hold for a few seeds.

use sim::{Operator, Options, campaign, run};

#[test]
fn seeds_without_slips_hold() {
    let summary = campaign(1, 4, with(Operator::Careful), |_| ());
    assert!(summary.failed.is_empty(), "{:#?}", summary.failed);
    assert!(summary.operations >= 100, "{} records were acknowledged", summary.operations);
    for action in ["joins", "verdicts \"well\" that were checked"] {
        assert!(summary.actions.contains_key(action), "{:?}", summary.actions);
    }
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let [one, other] = [1, 1].map(|seed| run(seed, with(Operator::Careless)));
    assert_eq!(
        (one.hash, one.actions, one.violations),
        (other.hash, other.actions, other.violations)
    );
}

fn with(operator: Operator) -> Options {
    Options { operator: Some(operator), ..Options::new(1, 0) }
}
