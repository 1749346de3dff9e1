//! The verdict on memory budgets that are full.

use wire::msg::describe_facts::{BudgetFacts, BudgetUser};

use super::{facts_of, healthy, judge, kinds};
use crate::status::{json, screen};

fn polls(full_ms: i64, users: &[&str]) -> BudgetFacts {
    let user = |name: &&str| BudgetUser { name: (*name).to_owned(), bytes: 300 << 10 };
    BudgetFacts {
        name: "polls".into(),
        holds: "long polls".into(),
        remedy: "raise it".into(),
        limit_bytes: 1 << 20,
        used_bytes: 900 << 10,
        waiting: 2,
        full_ms,
        stays_full: full_ms >= 30_000,
        users: users.iter().map(user).collect(),
        ..BudgetFacts::default()
    }
}

#[test]
fn a_budget_that_stays_full_is_one_warning_for_all_nodes() {
    let mut survey = healthy();
    facts_of(&mut survey, 1).node.budgets = vec![polls(5_000, &["brief"])];
    assert_eq!(kinds(&judge(&survey)), [""; 0]);
    facts_of(&mut survey, 2).node.budgets = vec![polls(31_000, &["later"])];
    facts_of(&mut survey, 3).node.budgets = vec![polls(45_000, &["a", "b"])];
    let status = judge(&survey);
    assert_eq!((status.is_well(), kinds(&status)), (true, vec!["budget-full"]));
    assert_eq!(
        status.problems[0].text,
        "the memory budget polls of node 3, for long polls, has been full for 45 s: it holds \
         900.0 KiB of 1.0 MiB, and 2 requests wait; it is also full on node 2; its largest users \
         are a with 300.0 KiB, b with 300.0 KiB"
    );
    assert_eq!(status.problems[0].fix, "raise it");
    let budget = &json::of(&survey, &status)["nodes"][2]["budgets"][0];
    assert_eq!((&budget["full_seconds"], &budget["users"][1]["name"]), (&45.into(), &"b".into()));
}

#[test]
fn the_names_of_users_stay_short_text_and_their_absence_is_explained() {
    let mut survey = healthy();
    let names = ["\u{1b}[2J\nfailing: x", &"€".repeat(85), "last"];
    facts_of(&mut survey, 1).node.budgets = vec![polls(45_000, &names)];
    let shown = screen::of(&survey, &judge(&survey));
    assert!(shown.contains(r"\u{1b}[2J\nfailing: x with") && shown.contains("€… with"), "{shown}");
    let hidden = BudgetFacts { hides_users: true, ..polls(45_000, &[]) };
    facts_of(&mut survey, 1).node.budgets = vec![hidden];
    assert!(judge(&survey).problems[0].text.ends_with("needs ALTER on the cluster"));
}
