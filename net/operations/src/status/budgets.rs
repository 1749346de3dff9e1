//! Memory budgets that stay full.
//!
//! They are warnings, and leave the verdict alone: a node at its maximum is slow, but has lost no
//! redundancy, and scripts that wait for "well" must not wait for the load to end.

use lean::SortedMap;
use serde_json::{Value, json};
use wire::msg::describe_facts::{BudgetFacts, BudgetUser};

use super::{Level, Problem};
use crate::survey::Survey;
use crate::words::{count, printable, size, some, span};

/// One problem for each budget, with the figures of the node on which it has been full longest.
pub(super) fn problems(survey: &Survey) -> Vec<Problem> {
    let mut by_name = SortedMap::<&str, Vec<(i32, &BudgetFacts)>>::new();
    for facts in survey.nodes.values().flatten() {
        for budget in facts.node.budgets.iter().filter(|it| it.stays_full) {
            by_name.entry(&budget.name).or_default().push((facts.node_id, budget));
        }
    }
    let problem = |mut nodes: Vec<(i32, &BudgetFacts)>| {
        nodes.sort_by_key(|(_, budget)| std::cmp::Reverse(budget.full_ms));
        let ((node, budget), others) = (nodes[0], &nodes[1..]);
        let mut text = fullness(node, budget);
        if !others.is_empty() {
            text += &format!("; it is also full on node {}", some(others.iter().map(|it| it.0)));
        }
        match largest_users(budget) {
            Some(users) => text += &format!("; {users}"),
            None if budget.hides_users => text += "; seeing its users needs ALTER on the cluster",
            None => {}
        }
        Level::Warning.problem("budget-full", text, &budget.remedy)
    };
    by_name.into_values().map(problem).collect()
}

/// Which budget is full, and how full. It has no text of clients.
pub fn fullness(node: i32, budget: &BudgetFacts) -> String {
    let BudgetFacts { name, holds, .. } = budget;
    let mut text = format!(
        "the memory budget {name} of node {node}, for {holds}, has been full for {}: it holds {}",
        span(budget.full_ms),
        size(budget.used_bytes)
    );
    if budget.limit_bytes >= 0 {
        text += &format!(" of {}", size(budget.limit_bytes));
    }
    if let Ok(waiting @ 1..) = usize::try_from(budget.waiting) {
        text += &format!(", and {}", count(waiting, "request waits", "requests wait"));
    }
    text
}

/// The largest users as a clause, if any are known. Clients choose parts of their names.
pub fn largest_users(budget: &BudgetFacts) -> Option<String> {
    let user = |it: &BudgetUser| {
        let name = printable(&it.name);
        let end = name.floor_char_boundary(NAME_BYTES_MAX);
        let cut = if end < name.len() { "…" } else { "" };
        format!("{}{cut} with {}", &name[..end], size(it.bytes))
    };
    let users = some(budget.users.iter().map(user));
    match budget.users.len() {
        0 => None,
        1 => Some(format!("its largest user is {users}")),
        _ => Some(format!("its largest users are {users}")),
    }
}

pub(super) fn json(budget: &BudgetFacts) -> Value {
    let users = budget.users.iter().map(|it| json!({"name": it.name, "bytes": it.bytes}));
    json!({
        "name": budget.name, "limit_bytes": Some(budget.limit_bytes).filter(|it| *it >= 0),
        "used_bytes": budget.used_bytes, "waiting": budget.waiting,
        "waited_seconds": budget.waited_ms / 1000, "full_seconds": budget.full_ms / 1000,
        "stays_full": budget.stays_full,
        "users": (!budget.hides_users).then(|| users.collect::<Value>()),
    })
}

/// Names are cut to this length, so that one long name does not push the other names out of sight.
const NAME_BYTES_MAX: usize = 150;
