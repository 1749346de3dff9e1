//! The timeline, merged from what each node has seen.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use client::times::now_ms;
use lean::{SortedMap, SortedSet};
use maud::html;
use wire::msg::describe_facts::{DescribeFactsRequest, EventFacts, section};

use crate::cache::lock;
use crate::request::Request;
use crate::response::Response;
use crate::samples::Samples;
use crate::snapshot::Snapshot;
use crate::view::{Form, Page, Table, Tone, cell};
use crate::viewer::{Source, Viewer};

/// What the nodes remember.
#[derive(Default)]
pub(super) struct Past {
    /// The events, the newest first, each with the node that reported it.
    events: Vec<(i32, EventFacts)>,
    /// Of all brokers.
    pub(super) samples: Samples,
    /// The brokers whose samples are lost, each with the time up to which they are.
    pub(super) lost: Vec<(i32, i64)>,
    /// Kafka's nodes report neither.
    pub(super) is_reported: bool,
    gaps: Vec<String>,
}

impl Source for Past {
    fn collect(viewer: &Arc<Viewer>) -> Result<Self> {
        let snapshot = viewer.cached::<Snapshot>()?.value;
        let status = snapshot.status()?;
        let sections = section::EVENTS | section::HISTORY;
        let request = DescribeFactsRequest { sections, ..DescribeFactsRequest::default() };
        let (mut past, kept) = (Self::default(), viewer.kept.get::<Mutex<Samples>>());
        for (node, facts) in snapshot.describe_all(&viewer.access(), request) {
            match facts {
                Ok(facts) => {
                    past.is_reported |= facts.has(section::EVENTS);
                    past.events.extend(facts.events.into_iter().map(|event| (node, event)));
                    lock(&kept).add(node, facts.samples);
                }
                Err(why) => {
                    past.gaps.push(format!("The history of node {node} is missing: it {why}."))
                }
            }
        }
        merge(&mut past.events);
        lock(&kept).expire(now_ms());
        past.samples = lock(&kept).clone();
        let nodes = status.nodes.iter().zip(&snapshot.survey.cluster.nodes);
        for (node, _) in nodes.filter(|(_, it)| it.is_broker) {
            let alive_ms = now_ms() - node.silent_ms.unwrap_or(0);
            past.lost.extend(past.samples.lost_until(node.id, alive_ms).map(|ms| (node.id, ms)));
        }
        Ok(past)
    }

    fn gaps(&self) -> Vec<String> {
        self.gaps.clone()
    }
}

/// Puts the newest first. Every node reports the events of the metadata, but may group them
/// differently, so those of one node are kept: of the one that remembers the most. It may have lost
/// contact with the controller, so later ones come from the node that has the newest.
fn merge(events: &mut Vec<(i32, EventFacts)>) {
    let mut spans = SortedMap::new();
    for (node, event) in events.iter().filter(|(_, it)| it.metadata_offset >= 0) {
        let span = spans.entry(*node).or_insert((event.metadata_offset, event.metadata_offset));
        *span = (span.0.min(event.metadata_offset), span.1.max(event.metadata_offset));
    }
    let spans = spans.into_iter().map(|(node, (first, last))| (node, first, last));
    let spans: Vec<(i32, i64, i64)> = spans.collect();
    let (best, _, end) = spans.iter().copied().max_by_key(|it| it.2 - it.1).unwrap_or_default();
    let (newest, ..) = spans.iter().copied().max_by_key(|it| it.2).unwrap_or_default();
    events.retain(|(node, it)| {
        let source = if it.metadata_offset > end { newest } else { best };
        it.metadata_offset < 0 || *node == source
    });
    // The controller reports who has changed a topic, which says more than the metadata's event.
    let subject = |it: &EventFacts| Some((it.kind.clone(), it.topic.clone()?));
    let by_users = events.iter().filter(|(_, it)| it.metadata_offset < 0);
    let by_users: SortedSet<_> =
        by_users.filter_map(|(_, it)| Some((subject(it)?, it.time_ms))).collect();
    events.retain(|(_, it)| {
        let Some(subject) = subject(it).filter(|_| it.metadata_offset >= 0) else { return true };
        let [from, to] =
            [-SAME_MS, SAME_MS].map(|ms| (subject.clone(), it.time_ms.saturating_add(ms)));
        by_users.range(from..=to).next().is_none()
    });
    events.sort_by_key(|(_, it)| it.time_ms);
    events.reverse();
}

pub(super) fn list(request: &Request<'_>) -> Result<Response> {
    let past = request.cached::<Past>()?;
    let [kind, topic, group] = ["kind", "topic", "group"].map(|it| request.params.get(it));
    let is_wanted = |event: &EventFacts| {
        kind.is_none_or(|kind| event.kind == kind)
            && topic.is_none_or(|topic| event.topic.as_deref() == Some(topic))
            && group.is_none_or(|group| event.group.as_deref() == Some(group))
    };
    let kinds = past.events.iter().map(|(_, it)| &*it.kind).chain(kind).collect::<SortedSet<_>>();
    let kinds = [("", "all")].into_iter().chain(kinds.into_iter().map(|it| (it, it)));
    let form = Form::new(request, "Show").choice("kind", "Kind", kinds);
    let form = form.text("topic", "Topic").text("group", "Group");
    let page = Page::new("Events")
        .about(html! { "These are the events that the nodes have seen since they started." });
    let table = table("Events", &past, is_wanted).filtered_by(|(_, it)| it.text.clone());
    Ok(page.live().html(form.for_query()).table(request, table).into())
}

pub(super) fn table<'a>(
    title: &str,
    past: &'a Past,
    is_wanted: impl Fn(&EventFacts) -> bool,
) -> Table<'a, &'a (i32, EventFacts)> {
    let empty = match past.is_reported {
        true => {
            "There are no events. Elections, ISR changes, rebalances and changed settings appear here."
        }
        false => {
            "These brokers report no events, traffic or latency. Only brokers of a current Odradek do."
        }
    };
    Table::new("events", title, past.events.iter().filter(|(_, it)| is_wanted(it)))
        .column("time_ms", "Time", |(_, it)| cell::time(it.time_ms))
        .column("kind", "Kind", |(_, it)| {
            cell::text(&it.kind).badge(if it.is_warning { Tone::Warn } else { Tone::Plain })
        })
        .column("text", "Event", |(_, it)| cell::text(&it.text))
        .column("", "Concerns", |(_, it)| match (&it.group, &it.topic) {
            (Some(group), _) => cell::group(group),
            (None, Some(topic)) => cell::topic(topic),
            (None, None) => cell::text(""),
        })
        .column("is_warning", "", |(_, it)| cell::yes_no(it.is_warning))
        .column("topic", "", |(_, it)| cell::maybe(it.topic.as_deref(), cell::text))
        .column("group", "", |(_, it)| cell::maybe(it.group.as_deref(), cell::text))
        .column("node", "", |(node, _)| cell::node(*node))
        .empty(html! { (empty) })
}

/// Two reports of one change are at most so far apart.
const SAME_MS: i64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_shown_once_with_its_user() {
        let event = |time_ms, metadata_offset| {
            let topic = Some("t".to_owned());
            (1, EventFacts { time_ms, metadata_offset, topic, ..EventFacts::default() })
        };
        let mut events = vec![event(10, 5), event(12, -1), event(9_000, 6)];
        merge(&mut events);
        assert_eq!(events.iter().map(|(_, it)| it.time_ms).collect::<Vec<_>>(), [9_000, 12]);
    }

    #[test]
    fn an_event_of_the_metadata_is_shown_once() {
        let event = |node, time_ms, metadata_offset| {
            (node, EventFacts { time_ms, metadata_offset, ..EventFacts::default() })
        };
        let mut events = vec![event(1, 12, 7), event(1, 20, -1), event(2, 10, 5), event(2, 11, 7)];
        merge(&mut events);
        let kept: Vec<_> = events.iter().map(|(node, it)| (*node, it.time_ms)).collect();
        assert_eq!(kept, [(1, 20), (2, 11), (2, 10)]);
        // Node 2 has stopped following the metadata.
        events.extend([event(1, 30, 8), event(3, 31, 8)]);
        merge(&mut events);
        assert_eq!((events.len(), events[0].1.metadata_offset), (4, 8));
    }
}
