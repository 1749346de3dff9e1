//! The page of mirrors, and the badge of mirrored topics.

use std::cmp::Reverse;

use anyhow::Result;
use maud::html;
use operations::mirrors::{Lag, MirrorSummary, PartitionSummary, TopicSummary, Unknown, words};
use operations::status::Problem;
use replication::mirror::{MirrorState, TopicState};
use serde_json::{Value, json};
use wire::mirror_facts::MirrorPartitionFacts;

use super::overview::problems;
use crate::request::Request;
use crate::response::Response;
use crate::snapshot::Snapshot;
use crate::url::Url;
use crate::view::{Cell, Page, Table, Tone, cell};

pub(super) fn show(request: &Request<'_>) -> Result<Response> {
    let snapshot = request.snapshot()?;
    let status = snapshot.status()?;
    let mirrors = &status.mirrors;
    let found: Value =
        status.problems.iter().filter(|it| it.is_of_mirror()).map(Problem::json).collect();
    let nodes: Value = status.nodes.iter().map(|it| json!({"id": it.id})).collect();
    let card = problems::card(request, &json!({"problems": found, "nodes": nodes}));
    let about = "Copies of other clusters' topics and groups, with the same offsets.";
    let mut page = Page::new("Mirrors").about(html! { (about) }).live().json("problems", found);
    page = page.html(card).table(request, mirror_table(request, mirrors));
    if !mirrors.is_empty() {
        page = page.table(request, topic_table(mirrors)).table(request, partition_table(mirrors));
    }
    Ok(page.command(request.command(["mirror", "describe"])).into())
}

/// A topic's mirror and its state there, unless the topic accepts writes again.
pub(super) fn of_topic<'a>(
    snapshot: &'a Snapshot,
    name: &str,
) -> Option<(&'a MirrorSummary, &'a TopicSummary)> {
    let mut mirrors = snapshot.status.as_ref()?.mirrors.iter();
    let found = mirrors.find_map(|mirror| Some((mirror, mirror.topic(name)?)));
    found.filter(|(_, topic)| topic.state != Some(TopicState::Stopped))
}

/// The mark of a mirrored topic, which leads to its rows on this page. JSON gets the mirror's name.
pub(super) fn badge(mirror: &MirrorSummary, topic: &TopicSummary) -> Cell {
    let url = Url::of(&["mirrors"]).with("topics.filter", &topic.name);
    let tone = Some(tone(topic)).filter(|it| *it != Tone::Good).unwrap_or(Tone::Plain);
    let label = match topic.state {
        Some(TopicState::Failed(_)) => "mirror failed",
        Some(TopicState::Paused) => "mirror paused",
        _ if tone == Tone::Warn => "mirror stalled",
        _ => "mirrored",
    };
    let badge = Cell::new(mirror.name.as_str(), html! { (label) });
    badge.badge(tone).link(&url.with("partitions.filter", &topic.name))
}

/// Says on a topic's page why it accepts no records.
pub(super) fn with_notice(page: Page, found: Option<(&MirrorSummary, &TopicSummary)>) -> Page {
    let Some((mirror, topic)) = found else { return page.json("mirror", Value::Null) };
    let badge = badge(mirror, topic);
    let text = html! {
        (badge.html) " This topic is read-only, because it belongs to the mirror "
        b { (cell::shown(&mirror.name)) } ". Its state is " (words::topic_state(topic)) "."
    };
    page.json("mirror", badge.json).notice(Tone::Plain, text)
}

fn tone(topic: &TopicSummary) -> Tone {
    match topic.state {
        Some(TopicState::Mirroring) if topic.lag.unknown.is_none() => Tone::Good,
        Some(TopicState::Failed(_)) => Tone::Bad,
        Some(TopicState::Stopped | TopicState::LogAlignment) => Tone::Plain,
        _ => Tone::Warn,
    }
}

/// A lag that is unknown says so, because a dash could pass for "none".
fn lag(lag: &Lag, value: Option<i64>, cell: fn(Option<i64>) -> Cell) -> Cell {
    match value {
        None if lag.unknown != Some(Unknown::NotCopied) => {
            Cell::new(Value::Null, html! { span.faint { "unknown" } })
        }
        value => cell(value),
    }
}

/// Adds the columns of the lag.
fn with_lag<'a, T: 'a>(table: Table<'a, T>, of: fn(&T) -> &Lag) -> Table<'a, T> {
    table
        .number("lag_records", "Lag", move |it| lag(of(it), of(it).records(), cell::count))
        .number("lag_ms", "Lag in time", move |it| lag(of(it), of(it).ms(), cell::duration))
        .column("lag_unknown", "", move |it| {
            cell::maybe(of(it).unknown.map(Unknown::name), cell::text)
        })
}

fn note(text: Option<String>) -> Cell {
    let html = html! { @if let Some(text) = &text { small.reason { (cell::shown(text)) } } };
    Cell::new(text, html)
}

/// Puts what needs attention first: failures, then unknown lags, then the largest lags.
fn urgency(topic: &TopicSummary, lag: &Lag) -> Reverse<(bool, bool, Option<i64>)> {
    let is_unknown = lag.unknown.is_some_and(|it| it != Unknown::NotCopied);
    Reverse((words::failure(topic).is_some(), is_unknown, lag.records()))
}

fn mirror_table<'a>(
    request: &Request<'_>,
    all: &'a [MirrorSummary],
) -> Table<'a, &'a MirrorSummary> {
    let table = Table::new("mirrors", "Mirrors", all)
        .column("name", "Name", |it| cell::text(&it.name))
        .column("state", "State", |it| {
            cell::text(words::mirror_state(it)).badge(match it.state {
                Some(MirrorState::Running) if it.lag.unknown.is_none() => Tone::Good,
                Some(MirrorState::Stopped) => Tone::Plain,
                _ => Tone::Warn,
            })
        })
        .column("source", "Source", |it| cell::code(&words::source(it)))
        .column("source_cluster_id", "", |it| {
            cell::maybe(it.source_cluster_id.as_deref(), cell::text)
        })
        .number("topic_count", "Topics", |it| cell::len(it.topics.len()));
    with_lag(table, |it| &it.lag)
        .number("group_count", "Groups", |it| {
            let poll = it.poll.as_ref().filter(|it| it.1.groups > 0 || it.1.groups_age_ms >= 0);
            lag(&it.lag, poll.map(|it| it.1.groups.into()), cell::count)
        })
        .number("groups_age_ms", "Age of offsets", |it| cell::duration(words::groups_age_ms(it)))
        .column("note", "Note", |it| note(words::why_unknown(&it.lag)))
        .empty(html! {
            "No mirrors yet. To copy another cluster, run "
            code { (request.command(["mirror", "create", "NAME", "--from", "HOST:PORT"])) }
        })
}

fn topic_table(all: &[MirrorSummary]) -> Table<'_, (&MirrorSummary, &TopicSummary)> {
    let rows = all.iter().flat_map(|mirror| mirror.topics.iter().map(move |it| (mirror, it)));
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|(_, it)| urgency(it, &it.lag));
    let table = Table::new("topics", "Topics", rows)
        .limit(ROWS)
        .filtered_by(|(_, it)| it.name.clone())
        .column("name", "Topic", |(_, it)| cell::topic(&it.name))
        .column("mirror", "Mirror", |(mirror, _)| cell::text(&mirror.name))
        .column("state", "State", |(_, it)| cell::text(words::topic_state(it)).badge(tone(it)))
        .column("failure", "", |(_, it)| cell::maybe(words::failure(it), cell::text))
        .number("partitions", "Partitions", |(_, it)| cell::len(it.partitions.len()));
    with_lag(table, |(_, it)| &it.lag)
        .column("note", "Note", |(_, it)| note(words::topic_note(it)))
        .empty(html! { "No topic is mirrored yet." })
}

fn partition_table(all: &[MirrorSummary]) -> Table<'_, (&TopicSummary, &PartitionSummary)> {
    let mut rows: Vec<_> = all.iter().flat_map(MirrorSummary::partitions).collect();
    rows.sort_by_key(|(topic, it)| urgency(topic, &it.lag));
    let offset = |it: &PartitionSummary, of: fn(&MirrorPartitionFacts) -> i64| {
        cell::plain(it.facts.as_ref().map(of))
    };
    let table = Table::new("partitions", "Partitions", rows)
        .limit(ROWS)
        .filtered_by(|(topic, it)| format!("{}-{}", topic.name, it.index))
        .column("topic", "Topic", |(topic, _)| cell::topic(&topic.name))
        .number("partition", "Partition", |(_, it)| cell::plain(i64::from(it.index)))
        .number("leader", "Leader", |(_, it)| cell::maybe(it.leader, cell::node))
        .number("high_watermark", "End here", move |(_, it)| offset(it, |it| it.high_watermark))
        .number("source_high_watermark", "End at the source", move |(_, it)| {
            offset(it, |it| it.source_high_watermark)
        });
    with_lag(table, |(_, it)| &it.lag)
        .column("note", "Note", |(_, it)| note(words::partition_note(it)))
}

/// The rows of each table on one page.
const ROWS: usize = 20;
