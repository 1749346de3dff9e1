//! The records that a share group has delivered and not finished, and their release.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use client::cause::Cause;
use client::gaps::Gaps;
use client::groups::{Groups, Member};
use client::partitions::TopicPartition;
use client::queue::{Release, select, share_group, state_name};
use client::share::inspect;
use hyper::StatusCode;
use lean::SortedMap;
use maud::html;
use operations::words::{count, some};
use wire::msg::share_inspect::{UnfinishedRange, state};

use super::{below, change_heading, command, connect, heading, option};
use crate::action::{self, Done, Plan};
use crate::failure::{Failure, status_of};
use crate::params::Params;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Cell, Form, Page, Table, Tone, cell};

struct Row<'a> {
    at: &'a TopicPartition,
    range: UnfinishedRange,
    member: Option<&'a Member>,
}

pub(crate) fn stuck(request: &Request<'_>, name: &str) -> Result<Response> {
    let (topic, partition) = (request.params.get("topic"), request.params.number("partition")?);
    let options = [option("--topic", topic), option("--partition", partition)].concat();
    let command = command(request, ["queue", "describe"], name, &options);
    let page = heading(name, true).live();
    let found = connect(request).and_then(|mut groups| {
        let group = share_group(&mut groups, name)?;
        let partitions = unfinished(&mut groups, name, topic, partition)?;
        Ok((groups, group, partitions))
    });
    let (mut groups, group, partitions) = match found {
        Err(error) if status_of(&error) == StatusCode::SERVICE_UNAVAILABLE => {
            request.gap(format!("The group's coordinator cannot describe it now: {error:#}"));
            return Ok(page.command(command).into());
        }
        found => found?,
    };
    let members: SortedMap<_, _> = group.members.iter().map(|it| (it.id.as_str(), it)).collect();
    let rows =
        inspect_all(request, &mut groups, name, &partitions).into_iter().map(|(at, range)| {
            let member = range.member_id.as_deref().and_then(|id| members.get(id).copied());
            Row { at, range, member }
        });
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|it| Reverse((it.range.delivery_count, it.range.age_ms)));
    let records = |is_counted: fn(&UnfinishedRange) -> bool| {
        let ranges = rows.iter().map(|it| &it.range).filter(|it| is_counted(it));
        cell::count(ranges.map(|it| it.last_offset - it.first_offset + 1).sum::<i64>())
    };
    let oldest = rows.iter().map(|it| it.range.age_ms).max();
    let mut page = page.figures([
        ("held_records", "Held by members", records(|it| it.state == state::ACQUIRED)),
        ("delayed_records", "In backoff", records(|it| it.state == state::DELAYED)),
        ("redelivered_records", "Delivered more than once", records(|it| it.delivery_count > 1)),
        ("oldest_ms", "Longest unfinished", cell::duration(oldest)),
    ]);
    if rows.iter().any(|it| is_releasable(&it.range)) {
        page = page.button("Release all", below(name, "release").with("all", true));
    }
    Ok(page.table(request, table(name, rows)).command(command).into())
}

/// The selected partitions that may have unfinished records, the highest backlog first.
fn unfinished(
    groups: &mut Groups,
    name: &str,
    topic: Option<&str>,
    partition: Option<i32>,
) -> Result<Vec<TopicPartition>> {
    let mut starts: Vec<_> = select(groups, name, topic, partition)?.into_iter().collect();
    starts.retain(|(_, start)| start.offset.is_some() && start.backlog != Some(0));
    starts.sort_by_key(|(_, start)| Reverse(start.backlog));
    Ok(starts.into_iter().map(|(at, _)| at).collect())
}

/// Lists the records of the first partitions. Each costs a request to its leader.
fn inspect_all<'a>(
    request: &Request<'_>,
    groups: &mut Groups,
    name: &str,
    partitions: &'a [TopicPartition],
) -> Vec<(&'a TopicPartition, UnfinishedRange)> {
    let (mut found, until) = (Vec::new(), Instant::now() + LIST_LIMIT);
    for (done, at) in partitions.iter().enumerate() {
        if done >= PARTITIONS_MAX || Instant::now() > until {
            request.gap(format!(
                "Only {done} of the {} partitions with a backlog are shown. Select others with the \
                 parameters topic and partition, or run the command below.",
                partitions.len()
            ));
            break;
        }
        match request.optional("Some records", inspect::list(groups.cluster(), name, at)) {
            Some(Some(listed)) => {
                if listed.is_truncated {
                    request.gap(format!("Only the first records of {at} are listed."));
                }
                found.extend(listed.ranges.into_iter().map(|range| (at, range)));
            }
            Some(None) => request.gap(NOT_REPORTED.to_owned()),
            None => {}
        }
    }
    found
}

fn is_releasable(range: &UnfinishedRange) -> bool {
    matches!(range.state, state::ACQUIRED | state::DELAYED)
}

fn table<'a>(name: &'a str, rows: Vec<Row<'a>>) -> Table<'a, Row<'a>> {
    Table::new("records", "Delivered and not finished", rows)
        .column("topic", "Topic", |it| cell::topic(&it.at.topic))
        .number("partition", "Partition", |it| cell::plain(i64::from(it.at.partition)))
        .number("offset", "Offsets", |it| {
            let (first, last) = (it.range.first_offset, it.range.last_offset);
            let link = cell::plain(first).link(&Url::record(&it.at.topic, it.at.partition, first));
            if last > first { link.note(&format!("to {last}")) } else { link }
        })
        .number("last_offset", "", |it| cell::plain(it.range.last_offset))
        .column("state", "State", |it| cell::text(state_name(it.range.state)))
        .number("deliveries", "Deliveries", |it| {
            let count = cell::count(i64::from(it.range.delivery_count));
            if it.range.delivery_count > 1 { count.badge(Tone::Warn) } else { count }
        })
        .number("age_ms", "Since first delivery", |it| cell::duration(it.range.age_ms))
        .number("remaining_ms", "Lock or backoff left", |it| cell::duration(it.range.remaining_ms))
        .column("client_id", "Held by", |it| {
            cell::maybe(it.member, |member| cell::text(&member.client).note(cell::bare_host(&member.host)))
        })
        .column("host", "", |it| cell::maybe(it.member, |member| cell::code(&member.host)))
        .column("member_id", "", |it| cell::maybe(it.range.member_id.as_deref(), cell::code))
        .column("", "Actions", move |it| actions(name, it))
        .filtered_by(|it| format!("{} {}", it.at, it.member.map_or("", |it| it.client.as_str())))
        .empty(html! { "No record is in flight. A record is listed here from its delivery until it is acknowledged." })
}

fn actions(name: &str, row: &Row<'_>) -> Cell {
    let url =
        below(name, "release").with("topic", &row.at.topic).with("partition", row.at.partition);
    let url = url.with("offset", row.range.first_offset).with("last_offset", row.range.last_offset);
    let html = html! {
        span.nowrap {
            @if is_releasable(&row.range) { a.button.small href=(url) { "Release" } " " }
            @if row.range.state != state::ARCHIVING {
                a.button.small href=(url.clone().with("reject", true)) { "Reject" }
            }
        }
    };
    Cell { html, ..cell::unknown() }
}

pub(crate) fn release(request: &Request<'_>, name: &str) -> Result<Response> {
    let title = if request.params.flag("reject") { "Reject records" } else { "Release records" };
    let (page, form) = (change_heading(title, name), Form::new(request, title));
    action::run(request, page, &below(name, "stuck"), form, || {
        let (release, which) = read_release(&request.params, name)?;
        let (topic, partition) = (request.params.get("topic"), request.params.number("partition")?);
        let mut groups = connect(request)?;
        share_group(&mut groups, name)?;
        let selected = select(&mut groups, name, topic, partition)?.len();
        ensure!(
            release.offsets.is_none() || selected == 1,
            "offset needs one partition, not {selected}: add topic and partition"
        );
        let partitions = unfinished(&mut groups, name, topic, partition)?;
        let records = match (&release.offsets, release.member) {
            (Some(it), _) if it.start() == it.end() => format!("offset {}", it.start()),
            (Some(it), _) => format!("offsets {} to {}", it.start(), it.end()),
            (None, Some(member)) => format!("all that member {member} holds"),
            (None, None) => "all that are held or in backoff".to_owned(),
        };
        let names = cell::list(partitions.iter().map(|at| cell::text(&at.to_string())));
        let facts =
            [("selection", "Records", cell::text(&records)), ("partitions", "Partitions", names)];
        let options = [option("--topic", topic), option("--partition", partition), which].concat();
        let danger = if release.rejects { REJECTED } else { RELEASED };
        let command = command(request, ["queue", "release"], name, &options);
        let plan = Plan::new(command, move || apply(&mut groups, &release, &partitions));
        Ok(plan.preview(Page::new("").facts("Which records", facts)).destructive(title, danger))
    })
}

/// The records to release, and the options of the command that name them.
fn read_release<'a>(params: &'a Params, group: &'a str) -> Result<(Release<'a>, Vec<String>)> {
    let (first, last) = (params.number::<i64>("offset")?, params.number::<i64>("last_offset")?);
    let (member, rejects) = (params.get("member"), params.flag("reject"));
    let offsets = first.map(|first| first..=last.unwrap_or(first));
    let mut words = match (&offsets, member, params.flag("all")) {
        (Some(it), None, false) if it.is_empty() || *it.start() < 0 => {
            bail!("offset must be at least 0, and last_offset at least offset")
        }
        (Some(it), None, false) if it.start() == it.end() => option("--offset", first),
        (Some(it), None, false) => option("--offset", Some(format!("{}-{}", it.start(), it.end()))),
        (None, ..) if rejects || last.is_some() => bail!("reject and last_offset need an offset"),
        (None, Some(_), false) => option("--member", member),
        (None, None, true) => vec!["--all".to_owned()],
        _ => bail!("give exactly one of offset, member and all"),
    };
    words.extend(rejects.then(|| "--reject".to_owned()));
    Ok((Release { group, offsets, member, rejects }, words))
}

fn apply(
    groups: &mut Groups,
    release: &Release<'_>,
    partitions: &[TopicPartition],
) -> Result<Done> {
    let (mut gaps, mut changed, until) = (Gaps::default(), 0, Instant::now() + RELEASE_LIMIT);
    for (done, at) in partitions.iter().enumerate() {
        if Instant::now() > until {
            let left = count(partitions.len() - done, "partition", "partitions");
            gaps.add(format!("there was no time for {left}"));
            break;
        }
        changed += release.apply(groups.cluster(), at, &mut gaps);
    }
    let done = if release.rejects { "rejected" } else { "released" };
    let message = format!("{} {done}", count(changed as usize, "record", "records"));
    let cause = gaps.cause().unwrap_or(Cause::Unavailable);
    ensure!(gaps.list().is_empty(), cause.error(format!("{message}, but {}", some(gaps.list()))));
    if changed == 0 && (release.offsets.is_some() || release.member.is_some()) {
        let text = "no such record is in flight; it may have been finished meanwhile";
        return Err(Failure(StatusCode::CONFLICT, text.to_owned()).into());
    }
    Ok(Done::new(message + ".", below(release.group, "stuck")).with("records", changed))
}

const PARTITIONS_MAX: usize = 64;
const LIST_LIMIT: Duration = Duration::from_secs(2);
const RELEASE_LIMIT: Duration = Duration::from_secs(10);
const NOT_REPORTED: &str = "Apache Kafka does not report who holds a record.";
const RELEASED: &str =
    "The records are delivered again at once, even if a member is still working on them.";
const REJECTED: &str = "The records are never delivered again. They become dead letters, unless the \
    group has switched those off.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_names_its_records_in_exactly_one_way() {
        let words = |query: &str| {
            let mut params = Params::default();
            params.add_encoded(query).expect("a query");
            read_release(&params, "g").ok().map(|(_, words)| words.join(" "))
        };
        assert_eq!(words("offset=3&last_offset=3").as_deref(), Some("--offset 3"));
        assert_eq!(
            words("offset=3&last_offset=5&reject=1").as_deref(),
            Some("--offset 3-5 --reject")
        );
        assert_eq!(words("member=-m").as_deref(), Some("--member=-m"));
        assert_eq!(words("all=true").as_deref(), Some("--all"));
        for query in ["", "all=1&reject=1", "all=1&offset=1", "offset=2&last_offset=1", "offset=-1"]
        {
            assert_eq!(words(query), None, "{query}");
        }
    }
}
