//! The warnings of copies that were set aside, and of a clock that is ahead.

use wire::msg::describe_facts::SetAsideFacts;

use super::{facts_of, healthy, judge, kinds};

#[test]
fn copies_are_shown_before_they_are_deleted() {
    let (mut survey, dir) = (healthy(), "/data".to_owned());
    let copies = SetAsideFacts { dir, copies: 2, bytes: 10, waiting: 1, left_ms: 90_000 };
    facts_of(&mut survey, 2).node.set_aside.push(copies);
    let status = judge(&survey);
    assert_eq!((kinds(&status), status.is_well()), (vec!["set-aside"], true));
    assert!(status.problems[0].text.contains("deleted in 90 s; 1 of them cannot expire"));
}

#[test]
fn a_clock_that_is_ahead_needs_an_operator_only_after_a_jump() {
    for has_jumped in [false, true] {
        let mut survey = healthy();
        let node = &mut facts_of(&mut survey, 2).node;
        (node.clock_ahead_ms, node.has_clock_jumped, node.uptime_ms) =
            (90_000, has_jumped, 600_000);
        assert_eq!(kinds(&judge(&survey)).contains(&"clock-ahead"), has_jumped);
    }
}
