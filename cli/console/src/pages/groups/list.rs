//! All groups, the furthest behind first.

use anyhow::Result;
use maud::html;

use super::history::total;
use super::lags::{Lags, records_cell};
use super::{state, trend};
use crate::request::Request;
use crate::response::Response;
use crate::view::{Page, Table, cell};

pub(crate) fn list(request: &Request<'_>) -> Result<Response> {
    let lags = request.cached::<Lags>()?;
    let mut all = total(lags.groups.iter().map(|it| it.lag));
    // Whole groups may be missing.
    all.unknown += usize::from(request.has_gaps());
    let growing = lags.groups.iter().filter(|it| matches!(it.trend, Some(("growing", _))));
    let start = request.command(["consume", "TOPIC", "--group", "NAME"]);
    let table = Table::new("groups", "Groups", &lags.groups)
        .column("name", "Group", |it| cell::group(&it.name))
        .column("type", "Type", |it| cell::text(&it.kind))
        .column("state", "State", |it| state(&it.state))
        .number("members", "Members", |it| cell::maybe(it.members, cell::len))
        .column("topics", "Topics", |it| cell::list(it.topics().map(cell::topic)))
        .number("lag_records", "Lag", |it| records_cell(it.lag))
        .number("unknown_partitions", "", |it| cell::len(it.lag.unknown))
        .number("lag_ms", "Lag in time", |it| cell::duration(it.lag.age_ms))
        .column("trend", "Trend", |it| trend(it.trend.map(|it| it.0)))
        .filtered_by(|it| {
            let words = [it.name.as_str(), it.kind.as_str(), it.state.as_str()];
            words.into_iter().chain(it.topics()).collect::<Vec<_>>().join(" ")
        })
        .empty(html! {
            "There are no groups. One appears when its first consumer joins: " code { (start) }
        });
    let page = Page::new("Groups").live().figures([
        ("lag_records", "Lag of all groups", records_cell(all)),
        ("lag_ms", "Oldest unread record", cell::duration(all.age_ms)),
        ("growing_groups", "Groups that fall behind", cell::len(growing.count())),
    ]);
    let command = request.command(["group", "lag", "--seconds"]);
    Ok(page.table(request, table).command(command).into())
}
