//! Groups of all types. A share group is also a queue, with stuck records and dead letters.

pub(crate) mod delete;
mod history;
mod lags;
mod letters;
pub(crate) mod list;
mod members;
pub(crate) mod reset;
pub(crate) mod show;
pub(crate) mod stuck;

use std::time::Duration;

use anyhow::Result;
use client::groups::Groups;
use lean::SortedMap;
use maud::html;
use operations::lag::Lag;
use wire::msg::describe_facts::LagSample;

pub(super) use self::delete::{delete, delete_offsets};
use self::history::History;
use self::lags::{Lags, records_cell};
pub(super) use self::letters::{dead_letters, replay};
pub(super) use self::list::list;
pub(super) use self::reset::reset;
pub(super) use self::show::show;
pub(super) use self::stuck::{release, stuck};
use crate::request::Request;
use crate::url::Url;
use crate::view::{Cell, Page, Table, Tone, cell};

/// The groups of one topic, with their lag in it.
pub(super) fn of_topic(
    request: &Request<'_>,
    topic: &str,
) -> Result<Table<'static, impl Sized + use<>>> {
    let lags = request.cached::<Lags>()?;
    let rows = lags.groups.iter().filter_map(|group| {
        let partitions = group.partitions.iter().filter(|it| it.at.topic == topic);
        partitions.clone().next()?;
        Some((group.name.clone(), group.kind.clone(), group.state.clone(), Lag::of(partitions)))
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|it| std::cmp::Reverse(it.3.records));
    let command = request.command_on(&["consume"], topic, &["--group", "NAME"]);
    Ok(Table::new("groups", "Groups", rows)
        .column("name", "Group", |it| cell::group(&it.0))
        .column("type", "Type", |it| cell::text(&it.1))
        .column("state", "State", |it| state(&it.2))
        .number("lag_records", "Lag", |it| records_cell(it.3))
        .number("lag_ms", "Lag in time", |it| cell::duration(it.3.age_ms))
        .filtered_by(|it| it.0.clone())
        .empty(html! { "No group has offsets in this topic. Start one with " code { (command) } }))
}

/// The names of the groups that have offsets in each topic, the furthest behind first.
pub(super) fn by_topic(request: &Request<'_>) -> Result<SortedMap<String, Vec<String>>> {
    let lags = request.cached::<Lags>()?;
    let mut topics: SortedMap<String, Vec<String>> = SortedMap::new();
    for group in &lags.groups {
        for topic in group.topics() {
            topics.entry(topic.to_owned()).or_default().push(group.name.clone());
        }
    }
    Ok(topics)
}

/// The lag of all groups together, as far as this user's pages have seen it. The oldest first.
pub(super) fn total_lag_samples(request: &Request<'_>) -> Result<Vec<LagSample>> {
    request.cached::<Lags>()?;
    Ok(request.viewer.kept.get::<History>().total())
}

/// Connections on which a missing coordinator costs a few seconds.
fn connect(request: &Request<'_>) -> Result<Groups> {
    let mut groups = Groups::of(request.cluster()?);
    groups.wait_up_to(COORDINATOR_TIMEOUT);
    Ok(groups)
}

/// The heading of a group's pages.
fn heading(name: &str, is_queue: bool) -> Page {
    let page = Page::new(cell::shown(name)).crumb("Groups", Url::of(&["groups"]));
    let page = page.json("name", name);
    match is_queue {
        true => page
            .tab("Backlog", Url::group(name))
            .tab("Stuck records", below(name, "stuck"))
            .tab("Dead letters", below(name, "dead-letters")),
        false => page,
    }
}

/// The heading of a change to a group.
fn change_heading(title: &str, name: &str) -> Page {
    let page = Page::new(title).crumb("Groups", Url::of(&["groups"]));
    page.crumb(&cell::shown(name), Url::group(name))
}

fn below(name: &str, page: &str) -> Url {
    Url::of(&["groups", name, page])
}

/// The command line `odradek VERB GROUP OPTIONS`.
fn command(request: &Request<'_>, verb: [&str; 2], name: &str, options: &[String]) -> String {
    let options: Vec<_> = options.iter().map(String::as_str).collect();
    request.command_on(&verb, name, &options)
}

/// The words of an option, or none without a value.
fn option(name: &str, value: Option<impl ToString>) -> Vec<String> {
    match value.map(|it| it.to_string()) {
        Some(value) if value.starts_with('-') => vec![format!("{name}={value}")],
        Some(value) => vec![name.to_owned(), value],
        None => Vec::new(),
    }
}

fn state(state: &str) -> Cell {
    cell::text(state).badge(match state {
        "Stable" => Tone::Good,
        "Empty" | "Dead" | "" => Tone::Plain,
        _ => Tone::Warn,
    })
}

fn trend(trend: Option<&str>) -> Cell {
    cell::maybe(trend, |trend| match trend {
        "growing" => cell::text(trend).badge(Tone::Warn),
        "shrinking" => cell::text(trend).badge(Tone::Good),
        _ => cell::text(trend),
    })
}

/// An offset, with a link to the records from there on.
fn offset(topic: &str, partition: i32, offset: Option<i64>) -> Cell {
    cell::maybe(offset, |offset| {
        let url = Url::records(topic).with("partition", partition).with("offset", offset);
        cell::plain(offset).link(&url)
    })
}

const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);
