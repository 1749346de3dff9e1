//! The list of topics.

use anyhow::Result;
use maud::html;
use wire::msg::describe_facts::TopicFacts;

use super::figures::{Figures, Health, replication_factor};
use super::is_internal;
use crate::pages::{groups, mirrors};
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Cell, Page, Table, cell};

struct Row<'a> {
    topic: &'a TopicFacts,
    figures: Figures,
    groups: Option<usize>,
    /// The badge of a mirrored topic.
    mirror: Option<Cell>,
}

pub(crate) fn list(request: &Request<'_>) -> Result<Response> {
    let snapshot = request.snapshot()?;
    let survey = &snapshot.survey;
    let groups = request.optional("Groups", groups::by_topic(request));
    let rows = survey.cluster.topics.iter().map(|topic| Row {
        topic,
        figures: Figures::of_topic(&snapshot, topic),
        groups: groups.as_ref().map(|all| all.get(&topic.name).map_or(0, Vec::len)),
        mirror: mirrors::of_topic(&snapshot, &topic.name).map(|(of, it)| mirrors::badge(of, it)),
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|it| is_internal(&it.topic.name));
    let partitions: usize = rows.iter().map(|it| it.topic.partitions.len()).sum();
    let ill = rows.iter().filter(|it| it.figures.health > Health::Reassigning).count();
    let size = rows.iter().filter_map(|it| it.figures.size_bytes).reduce(i64::saturating_add);
    let rate = rows.iter().filter_map(|it| it.figures.bytes_in_per_s).reduce(i64::saturating_add);
    let page = Page::new("Topics").button("Create a topic", Url::of(&["create-topic"])).live();
    let mut page = page.figures([
        ("topic_count", "Topics", cell::len(rows.len())),
        ("partition_count", "Partitions", cell::len(partitions)),
        ("unhealthy_count", "Unhealthy topics", cell::len(ill)),
        ("size_bytes", "Size of one replica", cell::bytes(size)),
        ("bytes_in_per_s", "In", cell::bytes_per_s(rate)),
    ]);
    if partitions > 0 && rate.is_none() {
        page = page.about(html! { (super::show::why_no_traffic(&snapshot)) });
    }
    // Only the status counts the hidden topics.
    let may_hide = snapshot.status.is_none() || survey.cluster.hidden_topics != 0;
    let page = page.table(request, table(request, rows, may_hide));
    Ok(page.command(request.command(["topic", "list"])).into())
}

fn table<'a>(request: &Request<'_>, rows: Vec<Row<'a>>, may_hide: bool) -> Table<'a, Row<'a>> {
    let has_tiers = rows.iter().any(|it| it.figures.remote_bytes.is_some());
    let [size, remote] = if has_tiers { ["On disk", "Uploaded"] } else { ["Size", ""] };
    Table::new("topics", "Topics", rows)
        .filtered_by(|it| it.topic.name.clone())
        .column("name", "Name", |it| {
            let name = match is_internal(&it.topic.name) {
                true => cell::topic(&it.topic.name).note("internal"),
                false => cell::topic(&it.topic.name),
            };
            let html = html! { (name.html) @if let Some(badge) = &it.mirror { " " (badge.html) } };
            Cell { html, ..name }
        })
        .column("mirror", "", |it| it.mirror.clone().unwrap_or_else(cell::unknown))
        .column("is_internal", "", |it| cell::yes_no(is_internal(&it.topic.name)))
        .column("health", "Health", |it| it.figures.health.cell())
        .number("partitions", "Partitions", |it| cell::len(it.topic.partitions.len()))
        .number("replication_factor", "Replicas", |it| {
            cell::maybe(it.topic.partitions.first().map(replication_factor), cell::len)
        })
        .number("size_bytes", size, |it| cell::bytes(it.figures.size_bytes))
        .number("remote_bytes", remote, |it| cell::bytes(it.figures.remote_bytes))
        .number("bytes_in_per_s", "In", |it| cell::bytes_per_s(it.figures.bytes_in_per_s))
        .number("bytes_out_per_s", "Out", |it| cell::bytes_per_s(it.figures.bytes_out_per_s))
        .number("group_count", "Groups", |it| cell::maybe(it.groups, cell::len))
        .column("", "Browse", |it| {
            Cell::new("", html! { "Records" }).link(&Url::records(&it.topic.name))
        })
        .empty(html! {
            @if may_hide {
                "There is no topic that you may see, which needs DESCRIBE on it. "
            } @else {
                "No topics yet. "
            }
            a href=(Url::of(&["create-topic"])) { "Create one" } ", or run "
            code { (request.command(["topic", "create", "NAME"])) }
        })
}
