//! The parts of pages that show tiered storage. They are absent from clusters that do not use it.

use maud::html;
use operations::status::tier::{TieredReplica, Totals, led, why_waiting};
use operations::survey::Facts;

use crate::snapshot::Snapshot;
use crate::view::{Cell, Page, Table, Tone, cell};

/// A topic's tiered partitions, as far as their leaders report them.
pub(super) fn of_topic<'a>(snapshot: &'a Snapshot, name: &str) -> Vec<TieredReplica<'a>> {
    let mut rows: Vec<_> = led(&snapshot.survey).filter(|it| it.replica.topic == name).collect();
    rows.sort_by_key(|it| it.replica.partition);
    rows
}

/// Adds the sums of a topic's partitions, and the worst of their failures.
pub(super) fn summary(mut page: Page, rows: &[TieredReplica<'_>]) -> Page {
    let Some(totals) = Totals::of(rows.iter().copied()) else { return page };
    let failures = rows.iter().filter_map(|it| Some((it, failure(it)?)));
    if let Some((first, why)) = failures.min_by_key(|(it, _)| !it.tier.is_unreadable) {
        let tone = if first.tier.is_unreadable { Tone::Bad } else { Tone::Warn };
        let index = first.replica.partition;
        let text =
            html! { "Tiered storage fails for partition " (index) ": " (cell::shown(why)) "." };
        page = page.notice(tone, text);
    }
    page.facts("Tiered storage", figures(Some(totals)))
}

/// Adds a node's store, and the sums of the partitions that it leads.
pub(super) fn of_node(mut page: Page, snapshot: &Snapshot, node: &Facts) -> Page {
    let Some(store) = &node.store else { return page };
    if let Some(why) = &node.store_failure {
        let text = html! { "This node cannot use its object store: " (cell::shown(why)) "." };
        page = page.notice(Tone::Warn, text);
    }
    let totals = Totals::of(led(&snapshot.survey).filter(|it| it.node.node_id == node.node_id));
    let own = [("store", "Store", cell::text(store)), ("store_state", "State", store_state(node))];
    page.json("store_failure", node.store_failure.clone())
        .facts("Tiered storage of the partitions led here", own.into_iter().chain(figures(totals)))
}

pub(super) fn store_state(node: &Facts) -> Cell {
    match (&node.store, &node.store_failure) {
        (None, _) => cell::unknown(),
        (_, None) => cell::text("works").badge(Tone::Good),
        (_, Some(why)) => cell::text("fails").badge(Tone::Bad).reason(why),
    }
}

fn figures(totals: Option<Totals>) -> [(&'static str, &'static str, Cell); 5] {
    let totals = totals.unwrap_or_default();
    [
        ("remote_bytes", "Uploaded", cell::bytes(totals.remote_bytes)),
        ("remote_segments", "Remote segments", cell::count(totals.remote_segments)),
        ("waiting_bytes", "Waits for upload", cell::bytes(totals.waiting_bytes)),
        ("waiting_segments", "Waiting segments", cell::count(totals.waiting_segments)),
        ("waiting_ms", "Longest wait", cell::duration(totals.waiting_ms)),
    ]
}

/// A failing store shows before the partition has failed often enough to report it.
fn failure<'a>(it: &TieredReplica<'a>) -> Option<&'a str> {
    let of_store = it.node.store_failure.as_deref().filter(|_| it.tier.waiting_segments > 0);
    it.tier.problem.as_deref().or(of_store)
}

fn state(it: &TieredReplica<'_>) -> Cell {
    let (word, tone) = match (failure(it), why_waiting(it.tier)) {
        _ if it.tier.is_unreadable => ("unreadable", Tone::Bad),
        (Some(_), _) => ("failing", Tone::Warn),
        (None, Some(why)) => return cell::text("waiting").badge(Tone::Plain).note(why),
        _ if it.node.store_failure.is_some() => ("store fails", Tone::Warn),
        _ if it.tier.waiting_segments > 0 => ("uploading", Tone::Plain),
        _ => ("idle", Tone::Good),
    };
    let badge = cell::text(word).badge(tone);
    match failure(it) {
        Some(why) => badge.reason(why),
        None => badge,
    }
}

pub(super) fn uploads(rows: Vec<TieredReplica<'_>>) -> Table<'_, TieredReplica<'_>> {
    Table::new("uploads", "Uploads", rows)
        .column("partition", "Partition", |it| cell::plain(i64::from(it.replica.partition)))
        .column("state", "State", state)
        .column("reason", "", |it| cell::maybe(failure(it).or(why_waiting(it.tier)), cell::text))
        .number("local_start_offset", "First local offset", |it| cell::plain(it.tier.local_start))
        .number("uploaded_end_offset", "Next offset to upload", |it| {
            cell::plain(it.tier.uploaded_end)
        })
        .number("remote_bytes", "Uploaded", |it| cell::bytes(it.tier.remote_bytes))
        .number("waiting_bytes", "Waiting", |it| cell::bytes(it.tier.waiting_bytes))
        .number("waiting_ms", "Longest wait", |it| cell::duration(it.tier.waiting_ms))
}
