//! The warning of nodes whose settings hold the admin's password.

use super::{facts_of, healthy, judge, kinds};

#[test]
fn the_status_names_the_next_round_and_holds_up_no_restart() {
    let mut survey = healthy();
    for (id, round) in [(1, 3), (2, 2), (3, 0)] {
        facts_of(&mut survey, id).node.secure_round = round;
    }
    let status = judge(&survey);
    assert_eq!((kinds(&status), status.is_well()), (vec!["admin-password"], true));
    let problem = &status.problems[0];
    assert!(problem.fix.contains("round 2 of 3 is due on node 2"), "{problem:?}");
}
