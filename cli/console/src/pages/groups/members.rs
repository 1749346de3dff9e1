//! The members of a group, and which of them holds it back.

use std::cmp::Reverse;

use client::groups::{Group, Kind, Member};
use client::partitions::{TopicPartition, by_topic};
use lean::SortedMap;
use maud::html;
use operations::lag::{Lag, PartitionLag};
use operations::status::groups::stall;
use operations::words::{some, span};
use wire::msg::describe_facts::{GroupFacts, MemberFacts};

use super::lags::records_cell;
use crate::view::{Cell, Table, Tone, cell};

pub(super) struct Row<'a> {
    member: &'a Member,
    facts: Option<&'a MemberFacts>,
    lag: Lag,
    /// `stalled` or `slow`, with the reason.
    mark: Option<(&'static str, String)>,
}

/// The members, the furthest behind first. `partitions` are sorted.
pub(super) fn judge<'a>(
    group: &'a Group,
    facts: Option<&'a GroupFacts>,
    partitions: &[PartitionLag],
) -> Vec<Row<'a>> {
    let facts = facts.into_iter().flat_map(|it| &it.members);
    let facts: SortedMap<_, _> = facts.map(|it| (it.id.as_str(), it)).collect();
    let find =
        |at: &TopicPartition| partitions.get(partitions.binary_search_by(|it| it.at.cmp(at)).ok()?);
    let rows = group.members.iter().map(|member| {
        // The members of a share group have their partitions in common, and so their backlog.
        let own = member.has.iter().filter(|_| group.kind != Kind::Share);
        let (lag, facts) = (Lag::of(own.filter_map(find)), facts.get(member.id.as_str()).copied());
        let stalled = facts.and_then(|it| stall(it, lag.age_ms));
        let mark =
            stalled.map(|(what, ms)| ("stalled", format!("its last {what} was {} ago", span(ms))));
        Row { member, facts, lag, mark }
    });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|it| (it.mark.is_none(), Reverse(it.lag.records)));
    let lags: Vec<_> = rows.iter().map(|it| it.lag.records).collect();
    if let Some((place, percent)) = slow(&lags) {
        let reason = format!("it has {percent} % of the members' lag");
        rows[place].mark.get_or_insert(("slow", reason));
    }
    rows
}

/// The member whose lag is far above the lag of the other members, and its percentage of the whole.
fn slow(lags: &[Option<i64>]) -> Option<(usize, i64)> {
    let known = lags.iter().enumerate().filter_map(|(place, lag)| Some((place, (*lag)? as f64)));
    let (place, most) = known.clone().max_by(|a, b| a.1.total_cmp(&b.1))?;
    let (others, sum) = (known.clone().count() - 1, known.map(|it| it.1).sum::<f64>());
    let is_slow =
        others > 0 && most >= SLOW_RECORDS && most > SLOW_FACTOR * (sum - most) / others as f64;
    is_slow.then(|| (place, (most * 100.0 / sum) as i64))
}

/// Names the members that are marked, if there are any.
pub(super) fn warning(rows: &[Row<'_>]) -> Option<String> {
    let marked = rows.iter().filter_map(|row| {
        let (mark, reason) = row.mark.as_ref()?;
        let (client, host) =
            (cell::shown(&row.member.client), cell::shown(cell::bare_host(&row.member.host)));
        Some(format!("{client} at {host} is {mark} ({reason})"))
    });
    Some(some(marked)).filter(|text| !text.is_empty())
}

pub(super) fn table(rows: Vec<Row<'_>>, is_queue: bool) -> Table<'_, Row<'_>> {
    let unless_queue = |label: &'static str| if is_queue { "" } else { label };
    Table::new("members", "Members", rows)
        .column("client_id", "Client", client)
        .column("id", "", |it| cell::code(&it.member.id))
        .column("instance_id", "", |it| cell::maybe(it.member.instance.as_deref(), cell::code))
        .column("mark", "", |it| cell::maybe(it.mark.as_ref(), |mark| cell::text(mark.0)))
        .column("host", "Host", |it| cell::host(&it.member.host))
        .column("assignment", "Partitions", |it| assignment(&it.member.has))
        .number("lag_records", unless_queue("Lag"), |it| records_cell(it.lag))
        .number("lag_ms", "", |it| cell::duration(it.lag.age_ms))
        .number("commit_age_ms", unless_queue("Since commit"), |it| {
            cell::duration(it.facts.map(|it| it.commit_age_ms))
        })
        .number("heartbeat_age_ms", "Since heartbeat", |it| {
            cell::duration(it.facts.map(|it| it.heartbeat_age_ms))
        })
        .filtered_by(|it| format!("{} {} {}", it.member.client, it.member.host, it.member.id))
        .empty(html! { "No consumer is running. The offsets below stay for the next one." })
}

fn client(row: &Row<'_>) -> Cell {
    let html = html! {
        span title={ "Member " (cell::shown(&row.member.id)) } { (cell::shown(&row.member.client)) }
        @if let Some((mark, _)) = &row.mark {
            @let tone = if *mark == "slow" { Tone::Warn } else { Tone::Bad };
            " " (cell::text(mark).badge(tone).html)
        }
    };
    Cell::new(row.member.client.as_str(), html)
}

fn assignment(partitions: &[TopicPartition]) -> Cell {
    let topics = by_topic(partitions.iter().map(|at| (at, ())));
    cell::list(topics.into_iter().map(|(topic, partitions)| {
        let ids: Vec<_> = partitions.into_iter().map(|(id, ())| id).collect();
        let html = cell::topic(topic).note(&some(&ids)).html;
        Cell::new(serde_json::json!({"topic": topic, "partitions": ids}), html)
    }))
}

/// A lower lag is what any consumer has between two commits.
const SLOW_RECORDS: f64 = 100.0;
/// A member is slow if its lag is this many times the mean lag of the other members.
const SLOW_FACTOR: f64 = 3.0;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::groups::lags::tests::behind;
    use client::groups::Coordinator;

    #[test]
    fn a_member_is_slow_only_if_it_is_far_behind_the_others() {
        assert_eq!(slow(&[Some(50), None, Some(900), Some(50)]), Some((2, 90)));
        assert_eq!(slow(&[Some(900), Some(800)]), None);
        assert_eq!(slow(&[Some(900), None]), None);
        assert_eq!((slow(&[Some(20), Some(0)]), slow(&[])), (None, None));
    }

    #[test]
    fn a_stalled_member_comes_before_a_slow_one() {
        let member = |index: i32| Member {
            id: index.to_string(),
            instance: None,
            client: format!("c{index}"),
            host: "/h".to_owned(),
            has: vec![TopicPartition::new("t", index)],
            modern: None,
        };
        let group = Group {
            kind: Kind::Classic,
            state: "Stable".to_owned(),
            assignor: String::new(),
            coordinator: Coordinator { id: 1, host_port: String::new() },
            epochs: None,
            members: (0..3).map(member).collect(),
        };
        let idle = |id: &str| MemberFacts {
            id: id.to_owned(),
            commit_age_ms: 60_000,
            ..Default::default()
        };
        let facts = GroupFacts { members: vec![idle("0"), idle("2")], ..Default::default() };
        let partitions = [
            behind(0, Some(0), Some(0)),
            behind(1, Some(999), None),
            behind(2, Some(1), Some(60_000)),
        ];
        let rows = judge(&group, Some(&facts), &partitions);
        assert!(warning(&rows).is_some_and(|it| it.starts_with("c2 at h is stalled")));
        let marks = rows.iter().map(|it| (it.member.id.as_str(), it.mark.as_ref().map(|it| it.0)));
        assert_eq!(
            marks.collect::<Vec<_>>(),
            [("2", Some("stalled")), ("1", Some("slow")), ("0", None)]
        );
    }
}
