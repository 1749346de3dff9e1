//! The memory budgets on a node's page.

use std::cmp::Reverse;

use maud::html;
use operations::words::{size, span};
use serde_json::{Value, json};
use wire::msg::describe_facts::BudgetFacts;

use crate::request::Request;
use crate::view::cell::shown;
use crate::view::{Cell, Page, Table, Tone, cell};

/// Adds nothing for a node of Kafka, which reports no budgets.
pub(super) fn add(page: Page, request: &Request<'_>, budgets: &[BudgetFacts]) -> Page {
    if budgets.is_empty() {
        return page;
    }
    let mut budgets: Vec<_> = budgets.iter().collect();
    // The budgets are not sorted by their use, or the rows would change places at each refresh.
    budgets.sort_by_key(|it| Reverse((it.stays_full, it.waited_ms > 0)));
    let full = budgets.iter().filter(|it| it.stays_full).count();
    let table = Table::new("budgets", "Memory budgets", budgets)
        .limit(full.max(ROWS_SHOWN))
        .column("name", "Budget", |it| cell::code(&it.name).reason(&it.holds))
        .column("stays_full", "State", |it| state(it))
        .column("used_percent", "Use", |it| cell::fill(it.used_bytes, it.limit_bytes))
        .number("used_bytes", "Used", |it| cell::bytes(it.used_bytes))
        .number("limit_bytes", "Limit", |it| cell::bytes(it.limit_bytes))
        .number("waiting", "Waiting", |it| cell::count(it.waiting))
        .number("waited_ms", "Waited", |it| cell::duration(it.waited_ms))
        .column("users", "Largest users", |it| users(it))
        .column("full_ms", "", |it| cell::duration(it.full_ms))
        .column("holds", "", |it| cell::text(&it.holds))
        .column("remedy", "", |it| cell::text(&it.remedy));
    page.table(request, table)
}

fn state(budget: &BudgetFacts) -> Cell {
    let cell = |text: &str| Cell::new(budget.stays_full, html! { (text) });
    let full = format!("full for {}", span(budget.full_ms));
    match (budget.stays_full, budget.full_ms) {
        (true, _) => cell(&full).badge(Tone::Warn).reason(&format!("Fix: {}", budget.remedy)),
        (false, 1..) => cell(&full).badge(Tone::Plain),
        (false, _) => cell("has room").badge(Tone::Good),
    }
}

fn users(budget: &BudgetFacts) -> Cell {
    match (budget.hides_users, budget.full_ms) {
        (true, 1..) => cell::unknown().note("needs ALTER on the cluster"),
        (true, _) => cell::unknown(),
        (false, _) => {
            let json = budget.users.iter().map(|it| json!({"name": it.name, "bytes": it.bytes}));
            let html = html! {
                @for user in &budget.users {
                    small.reason { (size(user.bytes)) ": " (shown(&user.name)) }
                }
            };
            Cell::new(json.collect::<Value>(), html)
        }
    }
}

/// Most budgets are nearly empty at any time, and would push the node's cores and replicas far down.
const ROWS_SHOWN: usize = 6;

#[cfg(test)]
mod tests {
    use wire::msg::describe_facts::BudgetUser;

    use super::*;

    #[test]
    fn the_names_of_users_stay_text() {
        let user = BudgetUser { name: "<script>\u{202e}".into(), bytes: 1 };
        let cell = users(&BudgetFacts { users: vec![user], ..BudgetFacts::default() });
        let html = cell.html.into_string();
        assert!(html.contains("&lt;script&gt;") && !html.contains('\u{202e}'), "{html}");
        assert_eq!(cell.json[0]["name"], "<script>\u{202e}");
    }
}
