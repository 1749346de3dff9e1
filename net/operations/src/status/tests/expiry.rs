//! The warnings of copies that were set aside, of wrong clocks, and of deletions that are final.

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
        assert_eq!(
            kinds(&judge(&survey)),
            [if has_jumped { "clock-ahead" } else { "erasure-late" }]
        );
    }
}

#[test]
fn dates_in_the_future_are_shown_with_their_remedies() {
    let mut survey = healthy();
    facts_of(&mut survey, 2).node.clock_behind_ms = 90_000;
    survey.cluster.deletion_ahead_ms = 90_000;
    let status = judge(&survey);
    assert_eq!(kinds(&status), ["clock-behind", "erasure-late"]);
    assert!(status.problems[0].fix.contains("odradek.clock.jump.wait.ms=0"));
    assert!(status.problems[1].fix.contains("odradek topic purge"));
}

#[test]
fn deletions_are_final_beside_an_older_node_and_without_a_grace_period() {
    for (older_node, why) in [(3, "node 3 is Apache Kafka"), (-1, "grace.ms is 0")] {
        let mut survey = healthy();
        facts_of(&mut survey, 2).quorum.older_node = older_node;
        survey.cluster.are_deletions_final = older_node < 0;
        let status = judge(&survey);
        assert_eq!((kinds(&status), status.is_well()), (vec!["deletions-final"], true));
        assert!(status.problems[0].text.contains(why));
    }
}
