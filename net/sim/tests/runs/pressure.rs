//! Runs under pressure: a seed determines the whole run, budgets fill, and the invariants hold for a few seeds.

use sim::{Options, campaign, run};

#[test]
fn seeds_under_pressure_hold() {
    let summary = campaign(1, 12, OPTIONS, |_| ());
    assert!(summary.failed.is_empty(), "{:#?}", summary.failed);
    for budget in ["pipelined", "produce", "coordinators", "responses"] {
        assert!(summary.full_budgets.contains_key(budget), "{:?}", summary.full_budgets);
    }
    for stall in ["pauses of a follower", "pauses of the active controller"] {
        assert!(summary.actions.contains_key(stall), "{:?}", summary.actions);
    }
}

#[test]
fn the_same_seed_gives_the_same_history() {
    let [one, other] = [1, 1].map(|seed| run(seed, OPTIONS));
    assert_eq!((one.hash, one.violations), (other.hash, other.violations));
}

const OPTIONS: Options = Options { is_under_pressure: true, ..Options::new(3, 0) };
