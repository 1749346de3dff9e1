//! A topic's overview.

use anyhow::Result;
use client::offsets::{self, EARLIEST, LATEST};
use client::times::now_ms;
use maud::html;
use serde_json::Value;
use wire::msg::describe_facts::{PartitionFacts, TopicFacts};

use super::figures::{Figures, is_hot, replication_factor};
use super::frame;
use crate::pages::{groups, mirrors, subjects, tier};
use crate::request::Request;
use crate::response::Response;
use crate::snapshot::Snapshot;
use crate::traffic::{self, Traffic};
use crate::url::Url;
use crate::view::{Cell, Chart, Page, Table, Tone, Unit, cell};

struct Row<'a> {
    partition: &'a PartitionFacts,
    figures: Figures,
    /// −1 if unknown.
    log_start: i64,
    high_watermark: i64,
    is_hot: bool,
}

pub(crate) fn show(request: &Request<'_>, name: &str) -> Result<Response> {
    let snapshot = request.snapshot()?;
    let looked_up;
    let topic = match snapshot.survey.cluster.topics.iter().find(|it| it.name == name) {
        Some(topic) => topic,
        None => {
            looked_up = look_up(request, name)?;
            &looked_up
        }
    };
    let total = Figures::of_topic(&snapshot, topic);
    let rows = rows(request, &snapshot, topic, &total);
    let known = rows.iter().filter(|it| it.log_start >= 0 && it.high_watermark >= 0);
    let offsets = known.map(|it| it.high_watermark - it.log_start).reduce(i64::saturating_add);
    let factor = topic.partitions.first().map(replication_factor);
    let tiered = tier::of_topic(&snapshot, name);
    let size = if tiered.is_empty() { "Size of one replica" } else { "On disk, one replica" };
    let mut page = frame(name)
        .live()
        .button("Send a record", Url::of(&["topics", name, "send"]))
        .button("Alter", Url::of(&["topics", name, "alter"]))
        .button("Empty", Url::of(&["topics", name, "empty"]))
        .button("Delete", Url::of(&["topics", name, "delete"]))
        .json("topic_id", topic.id.to_string())
        .json("records_in_per_s", total.records_in_per_s)
        .figures([
            ("health", "Health", total.health.cell()),
            ("replication_factor", "Replication factor", cell::maybe(factor, cell::len)),
            ("retained_offsets", "Retained offsets", cell::count(offsets)),
            ("size_bytes", size, cell::bytes(total.size_bytes)),
            ("bytes_in_per_s", "In", cell::bytes_per_s(total.bytes_in_per_s)),
            ("bytes_out_per_s", "Out, with replication", cell::bytes_per_s(total.bytes_out_per_s)),
        ]);
    page = mirrors::with_notice(page, mirrors::of_topic(&snapshot, name));
    page = with_subjects(page, request, name);
    if total.bytes_in_per_s.is_none() {
        page = page.about(html! { (why_no_traffic(&snapshot)) });
    } else {
        page = page.charts([chart(request, &snapshot, topic)]);
    }
    let mut hot: Vec<_> = rows.iter().filter(|it| it.is_hot).collect();
    hot.sort_by_key(|it| std::cmp::Reverse(it.figures.bytes_in_per_s));
    if !hot.is_empty() {
        let list = cell::list(hot.iter().map(|it| partition_link(name, it.partition.index)));
        let text = "These partitions get over three times the traffic of the others: ";
        page = page.notice(Tone::Warn, html! { (text) (list.html) "." });
    }
    page = tier::summary(page, &tiered);
    if let Some(groups) = request.optional("Groups", groups::of_topic(request, name)) {
        page = page.table(request, groups);
    }
    page = page.table(request, table(name, rows));
    if !tiered.is_empty() {
        page = page.table(request, tier::uploads(tiered));
    }
    Ok(page.command(request.command_on(&["topic", "describe"], name, &[])).into())
}

fn with_subjects(page: Page, request: &Request<'_>, topic: &str) -> Page {
    match subjects::topics::of_topic(request, topic) {
        None => page.json("subjects", Value::Null),
        Some(found) if found.is_empty() => page.json("subjects", cell::list(found).json),
        Some(found) => {
            let list = cell::list(found);
            let line = html! { p #subjects { "Schemas of this topic: " (list.html) } };
            page.json("subjects", list.json).html(line)
        }
    }
}

fn chart(request: &Request<'_>, snapshot: &Snapshot, topic: &TopicFacts) -> Chart {
    let mut points = request.viewer.kept.get::<Traffic>().of(topic.id);
    if !request.freshness.borrow().is_old {
        points.extend(traffic::rates(&snapshot.survey, topic).map(|rates| (now_ms(), rates)));
    }
    Chart::new("traffic", "Traffic while the console was open", Unit::BytesPerS)
        .line("bytes_in_per_s", "in", points.iter().map(|it| (it.0, it.1[0])))
        .line("bytes_out_per_s", "out", points.iter().map(|it| (it.0, it.1[1])))
}

pub(super) fn why_no_traffic(snapshot: &Snapshot) -> &'static str {
    match snapshot.status {
        None => "Sizes and traffic need DESCRIBE on the cluster.",
        Some(_) => "No leader has reported traffic. Apache Kafka's brokers never do.",
    }
}

/// A topic that the snapshot lacks may be newer than it. If not, the broker's error says why.
fn look_up(request: &Request<'_>, name: &str) -> Result<TopicFacts> {
    let topic = request.cluster()?.find(name)?;
    let partitions = topic.partitions.into_iter().map(|it| PartitionFacts {
        index: it.index,
        leader: it.leader,
        replicas: it.replicas,
        isr: it.isr,
        ..PartitionFacts::default()
    });
    let partitions = partitions.collect();
    Ok(TopicFacts { name: topic.name, id: topic.id, partitions, ..TopicFacts::default() })
}

fn rows<'a>(
    request: &Request<'_>,
    snapshot: &Snapshot,
    topic: &'a TopicFacts,
    total: &Figures,
) -> Vec<Row<'a>> {
    let rows = topic.partitions.iter().map(|partition| {
        let figures = Figures::of(snapshot, topic, partition);
        let replica = snapshot.survey.leader_replica(&topic.name, partition.index);
        let rates = figures.bytes_in_per_s.zip(total.bytes_in_per_s);
        Row {
            partition,
            figures,
            log_start: replica.map_or(-1, |it| it.log_start),
            high_watermark: replica.map_or(-1, |it| it.high_watermark),
            is_hot: rates.is_some_and(|(own, all)| is_hot(own, all, topic.partitions.len())),
        }
    });
    let mut rows: Vec<_> = rows.collect();
    let unknown =
        rows.iter().filter(|it| it.high_watermark < 0 && !snapshot.is_silent(it.partition.leader));
    let unknown: Vec<_> = unknown.map(|it| it.partition.index).collect();
    if !unknown.is_empty() {
        request.optional("Offsets", add_offsets(request, &topic.name, &unknown, &mut rows));
    }
    rows
}

fn add_offsets(
    request: &Request<'_>,
    name: &str,
    wanted: &[i32],
    rows: &mut [Row<'_>],
) -> Result<()> {
    let mut cluster = request.cluster()?;
    let topic = cluster.find(name)?;
    for time in [EARLIEST, LATEST] {
        for (at, found) in offsets::in_topic(&mut cluster, &topic, wanted, time)? {
            match (found, rows.binary_search_by_key(&at.partition, |it| it.partition.index)) {
                (Ok(found), Ok(nth)) if time == EARLIEST => rows[nth].log_start = found.offset,
                (Ok(found), Ok(nth)) => rows[nth].high_watermark = found.offset,
                (Err(error), _) => request.gap(format!("Some offsets are missing: {error}")),
                (Ok(_), Err(_)) => {}
            }
        }
    }
    Ok(())
}

pub(super) fn partition_link(topic: &str, index: i32) -> Cell {
    cell::plain(i64::from(index)).link(&Url::records(topic).with("partition", index))
}

fn table<'a>(topic: &'a str, rows: Vec<Row<'a>>) -> Table<'a, Row<'a>> {
    let nodes = |ids: &[i32]| cell::list(ids.iter().map(|id| cell::node(*id)));
    Table::new("partitions", "Partitions", rows)
        .column("partition", "Partition", move |it| partition_link(topic, it.partition.index))
        .column("health", "Health", |it| it.figures.health.cell())
        .column("leader", "Leader", |it| cell::node(it.partition.leader))
        .column("replicas", "Replicas", move |it| nodes(&it.partition.replicas))
        .column("isr", "ISR", move |it| nodes(&it.partition.isr))
        .number("log_start_offset", "Log start", |it| cell::plain(it.log_start))
        .number("high_watermark", "High watermark", |it| cell::plain(it.high_watermark))
        .number("size_bytes", "Size", |it| cell::bytes(it.figures.size_bytes))
        .number("bytes_in_per_s", "In", |it| {
            let rate = cell::bytes_per_s(it.figures.bytes_in_per_s);
            if it.is_hot { rate.badge(Tone::Warn) } else { rate }
        })
        .number("bytes_out_per_s", "Out", |it| cell::bytes_per_s(it.figures.bytes_out_per_s))
        .column("is_hot", "", |it| cell::yes_no(it.is_hot))
}
