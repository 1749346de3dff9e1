//! What is about to be deleted without a command, and what is not deleted although its time may have come.

use wire::msg::describe_facts::{NodeFacts, SetAsideFacts};

use super::{Level, Problem};
use crate::survey::Survey;
use crate::words::{count, size, span};

pub(super) fn problems(survey: &Survey) -> Vec<Problem> {
    let mut problems = Vec::new();
    for facts in survey.nodes.values().flatten() {
        problems.extend(facts.node.set_aside.iter().map(|it| copies_in_dir(facts.node_id, it)));
        problems.extend(clock_ahead(facts.node_id, &facts.node));
    }
    problems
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
    // After a downtime, the node believes its clock within an hour unless another node contradicts it.
    let needs_operator = node.has_clock_jumped || node.uptime_ms > 2 * 3_600_000;
    let ahead = span(Some(node.clock_ahead_ms).filter(|it| *it > 0 && needs_operator)?);
    let text = format!(
        "the clock of node {id} is {ahead} ahead of the time that has elapsed, by which its data expires"
    );
    let fix = "correct the clock; if all clocks are right, run `odradek config alter --broker-default --set \
               odradek.clock.jump.wait.ms=0`, and delete that setting when this warning has gone";
    Some(Level::Warning.problem("clock-ahead", text, fix))
}
