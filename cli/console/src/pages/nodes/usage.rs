//! How busy the cores and the drives of one node are.

use std::cmp::Reverse;

use maud::{Html, html};
use operations::words::size;
use serde_json::{Value, json};
use wire::msg::describe_facts::{BusyPartition, CoreLoad, DriveLoad, LoadFacts};

use super::load::{Core, LEVELS};
use crate::request::Request;
use crate::url::Url;
use crate::view::cell::shown;
use crate::view::{Cell, Page, Table, Tone, cell};

/// One core. A controller has no replicas on it.
struct Row<'a> {
    id: Option<i32>,
    load: Option<&'a CoreLoad>,
    placed: Option<&'a Core<'a>>,
}

pub(super) fn add(
    mut page: Page,
    request: &Request<'_>,
    node: i32,
    load: Option<&LoadFacts>,
    cores: &[Core<'_>],
) -> Page {
    if let Some(warning) = load.and_then(warning) {
        page = page.notice(Tone::Warn, warning);
    }
    if let Some(load) = load.filter(|it| it.cores.len() > FEW_CORES) {
        page = page.html(picture(load));
    }
    let rows = rows(load, cores);
    if rows.iter().any(|it| it.id.is_some()) {
        let table = table(node, rows);
        page = page.table(request, if request.wants_json { table } else { table.limit(FEW_CORES) });
    }
    let Some(load) = load else { return page };
    if load.spin_us > 0 {
        page = page.html(html! { p.faint {
            "Because of " code { "cores.spin.us=" (load.spin_us) }
            ", a core polls for work before it sleeps. That time counts as CPU use."
        } });
    }
    page.table(request, drives(load))
}

/// The CPU use of the node's busiest core.
pub(super) fn busiest(load: Option<&LoadFacts>) -> Option<i64> {
    load?.cores.iter().filter_map(percent).max()
}

pub(super) fn percent(core: &CoreLoad) -> Option<i64> {
    (core.busy_percent >= 0.0).then(|| core.busy_percent.round().min(100.0) as i64)
}

pub(super) fn meter(percent: Option<i64>) -> Cell {
    cell::maybe(percent, |percent| cell::fill(percent, 100))
}

/// Names a core that has nearly no time left. A core that polls always looks like that.
fn warning(load: &LoadFacts) -> Option<Html> {
    let known =
        || load.cores.iter().enumerate().filter_map(|(id, it)| Some((percent(it)?, id, it)));
    let (highest, id, core) = known().max_by_key(|it| (it.0, Reverse(it.1)))?;
    if highest < FULL_PERCENT || load.spin_us > 0 {
        return None;
    }
    let others =
        (known().map(|it| it.0).sum::<i64>() - highest).checked_div(known().count() as i64 - 1);
    Some(html! {
        b { "Core " (id) " is " (highest) " % busy" }
        @if let Some(others) = others { ", and the other cores average " (others) " %" }
        ". Its requests may have to wait."
        @if let Some(top) = core.busiest.first() {
            " Its busiest partition is " (link(top)) " with " (size(traffic(top))) "/s."
        }
    })
}

/// All cores in their order, so that an uneven load shows at a glance however many they are.
fn picture(load: &LoadFacts) -> Html {
    html! {
        section.card #uses {
            header { h2 { "CPU use of each core" } }
            ol.uses { @for (id, core) in load.cores.iter().enumerate() {
                @let level = percent(core).map_or(0, |it| (it + 10) * LEVELS / 100);
                li.(format!("heat{level}")) {
                    small { "Core " (id) }
                    " "
                    b { @if let Some(percent) = percent(core) { (percent) " %" } @else { "silent" } }
                }
            } }
        }
    }
}

/// Few cores stay in their order. Of many, the busiest come first.
fn rows<'a>(load: Option<&'a LoadFacts>, cores: &'a [Core<'a>]) -> Vec<Row<'a>> {
    let placed = cores.iter().map(|it| Row { id: it.core, load: it.load, placed: Some(it) });
    let mut rows: Vec<_> = placed.collect();
    if rows.iter().all(|it| it.id.is_none()) {
        let own = (0..).zip(load.iter().flat_map(|it| &it.cores));
        rows = own.map(|(id, it)| Row { id: Some(id), load: Some(it), placed: None }).collect();
    }
    if rows.len() > FEW_CORES {
        // In coarse steps, or the rows would change places at each refresh. A silent core is the busiest.
        let step = |it: &CoreLoad| percent(it).map_or(i64::MAX, |percent| percent / 5);
        let traffic = |it: &Row<'_>| it.placed.and_then(|it| it.traffic?.checked_ilog2());
        rows.sort_by_key(|it| Reverse((it.load.map(step), traffic(it))));
    }
    rows
}

fn table(node: i32, rows: Vec<Row<'_>>) -> Table<'_, Row<'_>> {
    let of = |field: fn(&CoreLoad) -> i64| move |row: &Row<'_>| row.load.map(field);
    let replicas = |row: &Row<'_>, only_led: bool| {
        let all = row.placed.map(|it| it.replicas.iter().filter(|it| it.is_leader || !only_led));
        cell::maybe(all.map(Iterator::count), cell::len)
    };
    let (step, received, sent, connections) = (
        of(|it| it.longest_step_us),
        of(|it| it.bytes_received_per_s),
        of(|it| it.bytes_sent_per_s),
        of(|it| it.connections),
    );
    Table::new("cores", "Cores", rows)
        .column("node", "", move |_| cell::node(node))
        .column("core", "Core", |it| cell::plain(it.id.map(i64::from)))
        .column("cpu", "Pinned to", |it| cell::maybe(it.load, pinned))
        .column("busy_percent", "CPU use", |it| meter(it.load.and_then(percent)))
        .number("longest_step_us", "Longest step", move |it| match step(it) {
            Some(0) => Cell::new(0, html! { span.faint { "< 1 ms" } }),
            other => cell::micros(other),
        })
        .number("connections", "", move |it| cell::count(connections(it)))
        .number("requests_per_s", "Requests", |it| {
            cell::maybe(it.load, |it| cell::per_s(it.requests_per_s))
        })
        .number("received_bytes_per_s", "Received", move |it| cell::bytes_per_s(received(it)))
        .number("sent_bytes_per_s", "Sent", move |it| cell::bytes_per_s(sent(it)))
        .number("leaders", "Leaders", move |it| replicas(it, true))
        .number("replicas", "Replicas", move |it| replicas(it, false))
        .number("size_bytes", "", |it| cell::bytes(it.placed.map(|it| it.size)))
        .number("traffic_bytes_per_s", "", |it| {
            cell::bytes_per_s(it.placed.and_then(|it| it.traffic))
        })
        .column("busiest", "Busiest partitions", |it| cell::maybe(it.load, partitions))
}

fn pinned(core: &CoreLoad) -> Cell {
    match core.cpu {
        ..0 => Cell::new(Value::Null, html! { span.faint.nowrap { "not pinned" } }),
        cpu => Cell::new(cpu, html! { span.nowrap { "CPU " (cpu) } }),
    }
}

fn partitions(core: &CoreLoad) -> Cell {
    let json = core.busiest.iter().map(|it| {
        json!({
            "topic": it.topic, "partition": it.partition,
            "in_bytes_per_s": it.bytes_in_per_s, "out_bytes_per_s": it.bytes_out_per_s,
        })
    });
    let html = html! {
        @for it in core.busiest.iter().take(PARTITIONS_SHOWN) {
            .busy { (link(it)) " " span.faint.nowrap { (size(traffic(it))) "/s" } }
        }
        @if core.busiest.is_empty() { span.faint { "none" } }
    };
    Cell::new(json.collect::<Value>(), html)
}

fn link(partition: &BusyPartition) -> Html {
    let BusyPartition { topic, partition, .. } = partition;
    html! { a href=(Url::topic(topic)) { (shown(topic)) "-" (partition) } }
}

fn traffic(partition: &BusyPartition) -> i64 {
    partition.bytes_in_per_s.saturating_add(partition.bytes_out_per_s)
}

fn drives(load: &LoadFacts) -> Table<'_, &DriveLoad> {
    Table::new("drives", "Drives", &load.drives)
        .column("path", "Directory", |it| cell::code(&it.path))
        .number("written_bytes_per_s", "Written", |it| cell::bytes_per_s(it.bytes_written_per_s))
        .number("read_bytes_per_s", "Read", |it| cell::bytes_per_s(it.bytes_read_per_s))
        .number("syncs_per_s", "Syncs", |it| cell::per_s(it.syncs_per_s))
        .number("sync_us", "Time for a sync", |it| cell::micros(it.sync_us))
}

/// So many cores are listed in full, and need no picture.
const FEW_CORES: usize = 8;
const PARTITIONS_SHOWN: usize = 3;
const FULL_PERCENT: i64 = 90;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_full_core_of_many_is_named_and_listed_after_a_silent_one() {
        let core = |busy_percent| CoreLoad { busy_percent, ..CoreLoad::default() };
        let mut load = LoadFacts { cores: vec![core(12.0); 64], ..LoadFacts::default() };
        assert!(warning(&load).is_none());
        (load.cores[41], load.cores[50]) = (core(97.4), CoreLoad::default());
        let hot = BusyPartition { topic: "<t>".into(), bytes_in_per_s: 2048, ..Default::default() };
        load.cores[41].busiest.push(hot);
        let text = warning(&load).expect("it is full").into_string();
        for part in ["Core 41 is 97 % busy", "average 12 %", "&lt;t&gt;-0</a> with 2.0 KiB/s"] {
            assert!(text.contains(part), "{text}");
        }
        let first: Vec<_> = rows(Some(&load), &[]).iter().take(3).map(|it| it.id).collect();
        assert_eq!(first, [50, 41, 0].map(Some));
        let tiles = picture(&load).into_string();
        assert_eq!(["<li", "heat5", "silent"].map(|it| tiles.matches(it).count()), [64, 1, 1]);
        assert_eq!((busiest(Some(&load)), busiest(None)), (Some(97), None));
        load.spin_us = 100;
        assert!(warning(&load).is_none());
    }
}
