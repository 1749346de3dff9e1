//! The first page: the status with its verdict, the last hour, and the latest events.

pub(super) mod problems;

use anyhow::Result;
use lean::SortedMap;
use maud::{Html, html};
use operations::status::json;
use operations::status::nodes::live_isr;
use operations::status::tier::{Totals, led};
use serde_json::Value;
use wire::msg::describe_facts::Sample;

use super::events::{self, Past};
use super::{groups, nodes};
use crate::request::Request;
use crate::response::Response;
use crate::snapshot::Snapshot;
use crate::url::Url;
use crate::view::cell::{self, shown};
use crate::view::{Cell, Chart, Page, Table, Tone, Unit};

pub(super) fn show(request: &Request<'_>) -> Result<Response> {
    let snapshot = request.snapshot()?;
    let (survey, page) = (&snapshot.survey, Page::new("Overview").live());
    let page = page.about(html! { "Cluster " code { (shown(&survey.cluster.cluster_id)) } });
    let Some(status) = &snapshot.status else {
        let page = page.json("status", Value::Null).figures(figures(&snapshot));
        return Ok(page.notice(Tone::Plain, html! {
            "The cluster's status needs DESCRIBE on the cluster. You can see the "
            a href="/topics" { "topics" } " and " a href="/groups" { "groups" } " that your ACLs allow."
        }).into());
    };
    // The same document as that of `odradek status --json`, so that the two cannot disagree.
    let judged = json::of(survey, status);
    let is_old = request.freshness.borrow().is_old;
    let mut page = page
        .html(verdict(&judged, is_old))
        .html(problems::card(request, &judged))
        .figures(figures(&snapshot));
    if survey.cluster.topics.is_empty() {
        page = page.notice(Tone::Plain, html! {
            "The cluster has no topics yet. " a href="/create-topic" { "Create the first one" } "."
        });
    }
    let past = request.optional("The last hour", request.cached::<Past>());
    page = page
        .charts(charts(request, past.as_deref()))
        .table(request, nodes::table(&snapshot, status));
    if !items(&judged["groups"]).is_empty() {
        page = page.table(request, behind(&judged));
    }
    if let Some(past) = &past {
        let latest = events::table("Latest events", past, |_| true).limit(EVENTS_SHOWN);
        page = page.table(request, latest);
    }
    Ok(page.json("status", judged).command(request.command(["status"])).into())
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn tone(level: &Value) -> Tone {
    match text(level) {
        "well" => Tone::Good,
        "failing" => Tone::Bad,
        "at risk" => Tone::Warn,
        _ => Tone::Plain,
    }
}

fn verdict(status: &Value, is_old: bool) -> Html {
    if is_old {
        return html! {
            section.verdict.(Tone::Bad.class()) #verdict {
                div {
                    h2 { "The cluster does not respond" }
                    p { "It was " (text(&status["verdict"])) " when it last responded." }
                }
            }
        };
    }
    let quorum = &status["quorum"];
    html! {
        section.verdict.(tone(&status["verdict"]).class()) #verdict {
            div {
                h2 { "The cluster is " (text(&status["verdict"])) }
                p { (sentence(text(&status["reason"]))) }
                @if let (Some(leader), Some(spare)) = (quorum["leader"].as_i64(), quorum["may_fail"].as_i64()) {
                    p.faint { "Node " (leader) " is the active controller. Voters that may fail without losing the majority: " (spare) "." }
                }
            }
        }
    }
}

fn sentence(text: &str) -> String {
    let mut text = shown(text) + ".";
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

fn figures(snapshot: &Snapshot) -> Vec<(&'static str, &'static str, Cell)> {
    let survey = &snapshot.survey;
    let brokers = survey.cluster.nodes.iter().filter(|it| it.is_broker).count();
    let judged = snapshot.status.iter().flat_map(|it| &it.nodes).zip(&survey.cluster.nodes);
    let absent = judged.filter(|(node, it)| it.is_broker && !node.state.serves()).count();
    let mut figures = vec![
        ("broker_count", "Brokers", broker_count(brokers, absent)),
        ("topic_count", "Topics", cell::len(survey.cluster.topics.len())),
        ("partition_count", "Partitions", cell::len(survey.partitions().count())),
    ];
    let lacking = survey.partitions().filter(|(_, it)| {
        let status = snapshot.status.as_ref();
        let in_sync = status.map_or(it.isr.len(), |status| live_isr(&status.nodes, it).len());
        in_sync < it.replicas.len().saturating_sub(it.adding.len())
    });
    figures.push(("under_replicated_count", "Under-replicated", cell::len(lacking.count())));
    let replicas = || survey.nodes.values().flatten().flat_map(|it| &it.replicas);
    if snapshot.status.is_some() {
        let size = replicas().map(|it| it.size_bytes.max(0)).sum::<i64>();
        figures.push(("size_bytes", "On disk", cell::bytes(size)));
    }
    if let Some(tier) = Totals::of(led(survey)) {
        figures.push(("remote_bytes", "Uploaded", cell::bytes(tier.remote_bytes)));
    }
    if replicas().any(|it| it.is_leader) {
        let rate = replicas().map(|it| it.records_in_per_s.max(0.0)).sum();
        figures.push(("records_in_per_s", "Records in", cell::per_s(rate)));
    }
    figures
}

fn broker_count(all: usize, absent: usize) -> Cell {
    match absent {
        0 => cell::len(all),
        _ => Cell::new(all, html! { (all - absent) " of " (all) }).note("serve"),
    }
}

fn charts(request: &Request<'_>, past: Option<&Past>) -> Vec<Chart> {
    let Some(past) = past.filter(|it| it.is_reported) else {
        // Kafka's brokers report no history, so the console keeps that of the lag.
        let samples = request.optional("The lag", groups::total_lag_samples(request));
        let points = samples.iter().flatten().map(|it| (it.time_ms, it.records));
        return vec![
            Chart::new("lag", "Consumer lag", Unit::Count).line("records", "records", points),
        ];
    };
    let line = |value: fn(&Sample) -> i64, join: fn(i64, i64) -> i64| {
        let mut points = SortedMap::new();
        for sample in past.samples.all().filter(|it| value(it) >= 0) {
            let point = points.entry(sample.time_ms).or_default();
            *point = join(*point, value(sample));
        }
        points
    };
    let sum = i64::saturating_add;
    let charts = [
        Chart::new("traffic", "Traffic", Unit::BytesPerS)
            .line("bytes_in_per_s", "in", line(|it| it.bytes_in_per_s, sum))
            .line("bytes_out_per_s", "out", line(|it| it.bytes_out_per_s, sum)),
        Chart::new("latency", "Produce latency, slowest broker", Unit::Micros)
            .line("p99_us", "p99", line(|it| it.produce_p99_us, i64::max))
            .line("p50_us", "median", line(|it| it.produce_p50_us, i64::max)),
        Chart::new("lag", "Consumer lag, all groups", Unit::Count).line(
            "records",
            "records",
            line(|it| it.lag_records, sum),
        ),
    ];
    charts.into_iter().map(|it| it.lacking(&past.lost)).collect()
}

fn behind(status: &Value) -> Table<'_, &Value> {
    Table::new("groups", "Groups furthest behind", items(&status["groups"]))
        .column("name", "Group", |it| {
            cell::text(text(&it["name"])).link(&Url::group(text(&it["name"])))
        })
        .column("state", "State", |it| cell::text(text(&it["state"])))
        .number("lag_records", "Lag", |it| cell::count(it["lag_records"].as_i64()))
        .number("lag_ms", "Lag in time", |it| {
            cell::duration(it["lag_seconds"].as_i64().map(|s| s * 1000))
        })
        .column("trend", "Trend", |it| cell::maybe(it["trend"].as_str(), cell::text))
}

const EVENTS_SHOWN: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_verdict_is_not_shown_as_current() {
        let status = serde_json::json!({"verdict": "well"});
        let says_well = |is_old| verdict(&status, is_old).into_string().contains("is well");
        assert_eq!((says_well(false), says_well(true)), (true, false));
    }

    #[test]
    fn a_dead_broker_shows_in_the_figure() {
        let Cell { json, html } = broker_count(3, 1);
        assert!(json == 3 && html.into_string().starts_with("2 of 3"));
    }
}
