//! What is about to be deleted without a command, whether a deletion is final, and what is not deleted although its time may have come.

use wire::msg::describe_facts::{NodeFacts, SetAsideFacts};

use super::{Level, Problem};
use crate::survey::Survey;
use crate::words::{count, size, span};

pub(super) fn problems(survey: &Survey) -> Vec<Problem> {
    let mut problems = Vec::new();
    for facts in survey.nodes.values().flatten() {
        problems.extend(facts.node.set_aside.iter().map(|it| copies_in_dir(facts.node_id, it)));
        problems.extend(clock_ahead(facts.node_id, &facts.node));
        problems.extend(clock_behind(facts.node_id, &facts.node));
    }
    problems.extend(deletion_ahead(survey));
    problems.extend(final_deletions(survey));
    problems
}

fn final_deletions(survey: &Survey) -> Option<Problem> {
    // Each node is checked, because an older one does not report this.
    let older = survey.nodes.values().flatten().map(|it| it.quorum.older_node).find(|id| *id >= 0);
    let (why, fix) = match older {
        Some(id) => (
            format!("node {id} is Apache Kafka or Odradek 0.3"),
            format!("upgrade it, or run `odradek node remove {id}` if it is gone for good"),
        ),
        None if survey.cluster.are_deletions_final => (
            "odradek.tier.delete.grace.ms is 0".to_owned(),
            "if that is not intended, remove it from the brokers' settings, or run `odradek config alter \
             --broker-default --delete odradek.tier.delete.grace.ms`"
                .to_owned(),
        ),
        None => return None,
    };
    let text = format!("a topic that is deleted now cannot come back, because {why}");
    Some(Level::Warning.problem("deletions-final", text, fix))
}

fn deletion_ahead(survey: &Survey) -> Option<Problem> {
    let ahead = span(Some(survey.cluster.deletion_ahead_ms).filter(|it| *it > 0)?);
    let text = format!(
        "a topic's deletion was dated by a clock that was {ahead} ahead, so its records stay that much longer"
    );
    let fix = "find it with `odradek topic list --deleted`, and run `odradek topic purge` when it should go";
    Some(Level::Warning.problem("erasure-late", text, fix))
}

fn copies_in_dir(id: i32, facts: &SetAsideFacts) -> Problem {
    let SetAsideFacts { dir, copies, bytes, waiting, left_ms } = facts;
    let copies = count(*copies as usize, "copy", "copies");
    let mut text =
        format!("node {id} has set aside {copies} of records in {dir}, with {}", size(*bytes));
    if *left_ms >= 0 {
        text += &format!("; the first is deleted in {}", span(*left_ms));
    }
    if *waiting > 0 {
        text += &format!(
            "; {waiting} of them cannot expire, because a replica is out of sync or retention is on hold"
        );
    }
    let fix = "read the files *.aside.odradek and the directories *-stray there with `odradek log dump`, and move \
               away what you need";
    Level::Warning.problem("set-aside", text, fix)
}

fn clock_ahead(id: i32, node: &NodeFacts) -> Option<Problem> {
    let ahead = span(Some(node.clock_ahead_ms).filter(|it| *it > 0)?);
    // After a downtime, the node believes its clock within an hour unless another node contradicts it.
    if !node.has_clock_jumped && node.uptime_ms <= 2 * 3_600_000 {
        let text = format!(
            "node {id} seems to have been down for {ahead}, and its data expires that much late until it trusts \
             its clock"
        );
        let fix =
            format!("check the clock, and wait for up to an hour; or if it is right, {TRUST}");
        return Some(Level::Warning.problem("erasure-late", text, fix));
    }
    let text = format!(
        "the clock of node {id} is {ahead} ahead of the time that has elapsed, by which its data expires"
    );
    let fix = format!("correct the clock; if all clocks are right, {TRUST}");
    Some(Level::Warning.problem("clock-ahead", text, fix))
}

/// The node cannot tell whether its clock is wrong now, or was wrong before.
fn clock_behind(id: i32, node: &NodeFacts) -> Option<Problem> {
    let behind = span(Some(node.clock_behind_ms).filter(|it| *it > 0)?);
    let text = format!(
        "the clock of node {id} is {behind} behind a time that the node has seen, by which it dates deleted topics \
         and tombstones; if the clock is right, they are erased that much late"
    );
    let fix = format!(
        "correct the clock; if all clocks are right, {TRUST}. Then send those tombstones again that must go in time"
    );
    Some(Level::Warning.problem("clock-behind", text, fix))
}

const TRUST: &str = "run `odradek config alter --broker-default --set odradek.clock.jump.wait.ms=0`, and delete \
                     that setting when this warning has gone";
