//! The dead letters of a share group, and their replay.

use std::cmp::Reverse;
use std::ops::{ControlFlow, Range};
use std::sync::{Mutex, TryLockError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use client::cause::Cause;
use client::conn::code_of;
use client::fetcher::{Fetcher, Reset};
use client::format::RecordView;
use client::groups::Groups;
use client::offsets::{EARLIEST, LATEST, all_at};
use client::partitions::TopicPartition;
use client::queue::replay::letter::{DeadLetterRecord, header};
use client::queue::replay::{Job, Report, TOPIC_KEY, letter_partitions, progress_group, topic_of};
use client::queue::{read, share_group};
use client::registry::id_header;
use hyper::StatusCode;
use lean::SortedMap;
use maud::html;
use operations::words::{count, some};
use wire::error_code::ErrorCode;

use super::{below, change_heading, command, connect, heading, option};
use crate::action::{self, Done, Plan};
use crate::decoding::{Decoded, Decoder};
use crate::failure::{status_of, unavailable};
use crate::readers::Turn;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Cell, Form, Page, Table, Tone, cell, command_line};

/// A dead letter without its copy of the record, which may be large.
struct Row {
    at: TopicPartition,
    offset: i64,
    time_ms: i64,
    origin: (TopicPartition, i64),
    deliveries: Option<i64>,
    cause: Option<String>,
    /// The start of the copy's key and value, if they name a schema.
    decoded: [Option<Decoded>; 2],
}

/// The offsets of each partition of a dead-letter topic.
type Extents = SortedMap<TopicPartition, Range<i64>>;
/// The offset up to which each partition is replayed.
type Replayed = SortedMap<TopicPartition, i64>;

/// Held during a replay, because two at once could write the same records.
#[derive(Default)]
struct Replaying(Mutex<()>);

pub(crate) fn dead_letters(request: &Request<'_>, name: &str) -> Result<Response> {
    match letters_page(request, name) {
        Err(error) if status_of(&error) == StatusCode::SERVICE_UNAVAILABLE => {
            request.gap(format!("The dead letters cannot be shown now: {error:#}"));
            Ok(heading(name, true).live().into())
        }
        page => Ok(page?.into()),
    }
}

fn letters_page(request: &Request<'_>, name: &str) -> Result<Page> {
    let mut groups = connect(request)?;
    share_group(&mut groups, name)?;
    let from = request.params.get("from");
    let topic = match from {
        Some(topic) => Some(topic.to_owned()),
        None => topic_of(groups.cluster(), name)?,
    };
    let page = heading(name, true);
    let Some(topic) = topic else { return Ok(without_topic(request, page, name)) };
    let extents = match extents(&mut groups, &topic) {
        Err(error)
            if code_of(&error) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION && from.is_none() =>
        {
            let text = html! {
                "The dead-letter topic " (cell::code(&topic).html) " does not exist. Unless the \
                brokers may create it, no dead letter can be written until you do."
            };
            let page = page.json("topic", topic.as_str()).notice(Tone::Warn, text);
            return Ok(page.command(create_command(request, &topic)));
        }
        extents => extents?,
    };
    let replayed = request.optional("What was replayed", replayed(&mut groups, name));
    let mut rows = newest(request, name, &extents)?;
    rows.sort_by_key(|it| Reverse((it.time_ms, it.offset)));
    let url = from.into_iter().fold(below(name, "replay"), |url, from| url.with("from", from));
    let waiting = replayed.as_ref().map(|replayed| left(&extents, replayed));
    let page = page.refresh_every(15).button("Replay", url).figures([
        ("topic", "Dead-letter topic", cell::topic(&topic)),
        ("topic_records", "Records in it", cell::count(left(&extents, &Replayed::new()))),
        ("left_records", "Not replayed yet", cell::count(waiting)),
    ]);
    let command =
        request.command_on(&["consume"], &topic, &["--from-beginning", "--exit-at-end", "--json"]);
    Ok(page.table(request, table(rows, replayed)).command(command))
}

fn without_topic(request: &Request<'_>, page: Page, name: &str) -> Page {
    let mut words = vec!["config".to_owned(), "alter".to_owned()];
    words.extend(option("--group", Some(name)));
    words.extend(option("--set", Some(format!("{TOPIC_KEY}={EXAMPLE_TOPIC}"))));
    let text = html! {
        "This group has no dead-letter topic, so a record that is rejected or reaches the delivery \
        limit is skipped. To keep a dead letter for each such record, create a topic and give it to the group:"
    };
    let page = page.json("topic", None::<String>).notice(Tone::Plain, text);
    page.html(command_line(&create_command(request, EXAMPLE_TOPIC)))
        .html(command_line(&request.command(words)))
}

fn create_command(request: &Request<'_>, topic: &str) -> String {
    let options = ["--config", "errors.deadletterqueue.group.enable=true"];
    request.command_on(&["topic", "create"], topic, &options)
}

fn extents(groups: &mut Groups, topic: &str) -> Result<Extents> {
    let partitions = letter_partitions(groups.cluster(), topic)?;
    let starts = all_at(groups.cluster(), &partitions, EARLIEST)?;
    let ends = all_at(groups.cluster(), &partitions, LATEST)?;
    let extent = |(at, end): (TopicPartition, i64)| {
        let start = starts.get(&at).copied().unwrap_or(end);
        (at, start..end)
    };
    Ok(ends.into_iter().map(extent).collect())
}

fn replayed(groups: &mut Groups, name: &str) -> Result<Replayed> {
    let starts = groups.starts(&progress_group(name))?.into_iter();
    Ok(starts.filter_map(|(at, start)| Some((at, start.offset?))).collect())
}

/// The records after those that were replayed. They include the letters of other groups.
fn left(extents: &Extents, replayed: &Replayed) -> i64 {
    let of = |(at, extent): (&TopicPartition, &Range<i64>)| {
        (extent.end - extent.start.max(replayed.get(at).copied().unwrap_or(0))).max(0)
    };
    extents.iter().map(of).sum()
}

/// The group's letters among the last records of each partition.
fn newest(request: &Request<'_>, name: &str, extents: &Extents) -> Result<Vec<Row>> {
    let _turn = Turn::take(request.shared())?;
    let filled: Vec<_> = extents.iter().filter(|(_, extent)| !extent.is_empty()).collect();
    let each = (RECORDS_MAX / filled.len().clamp(1, PARTITIONS_MAX)) as i64;
    let mut fetcher = Fetcher::new(request.cluster()?, Reset::Reject);
    let (mut rows, until) = (Vec::new(), Instant::now() + READ_LIMIT);
    let mut decoder = Decoder::new(request, "");
    let mut is_cut = filled.len() > PARTITIONS_MAX;
    for (at, extent) in filled.into_iter().take(PARTITIONS_MAX) {
        let last = extent.start.max(extent.end - each)..extent.end;
        let read = read::ranges(&mut fetcher, at, std::slice::from_ref(&last), &mut |record| {
            rows.extend(row(record, name, &mut decoder));
            Ok(if Instant::now() > until {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        });
        match read {
            Err(error) if status_of(&error) == StatusCode::FORBIDDEN => return Err(error),
            read => request.optional("Some letters", read),
        };
        if Instant::now() > until {
            is_cut = true;
            break;
        }
    }
    if is_cut {
        request.gap(format!(
            "Some dead letters are missing, because a page reads at most {PARTITIONS_MAX} partitions for {} s. \
             The command below reads all.",
            READ_LIMIT.as_secs()
        ));
    }
    Ok(rows)
}

fn row(record: &RecordView<'_>, group: &str, decoder: &mut Decoder) -> Option<Row> {
    // Anyone who may write to the topic can write any header.
    header(record, "topic").filter(|topic| topic.len() <= TOPIC_BYTES_MAX)?;
    let letter = DeadLetterRecord::of(record, group)?;
    decoder.topic.clone_from(&letter.origin.0.topic);
    let decoded = [(true, record.key), (false, record.value)].map(|(is_key, data)| {
        let decoded = decoder.decode(is_key, data?, id_header(record, is_key))?;
        Some(decoded.shortened(DECODED_LETTERS_MAX))
    });
    Some(Row {
        decoded,
        at: TopicPartition::new(record.topic, record.partition),
        offset: letter.offset,
        time_ms: record.timestamp_ms,
        origin: letter.origin,
        deliveries: header(record, "delivery.count").and_then(|it| it.parse().ok()),
        cause: header(record, "message").map(|it| it.chars().take(CAUSE_LETTERS_MAX).collect()),
    })
}

fn table(rows: Vec<Row>, replayed: Option<Replayed>) -> Table<'static, Row> {
    let record = |at: &TopicPartition, offset: i64| -> Cell {
        cell::plain(offset).link(&Url::record(&at.topic, at.partition, offset))
    };
    let label = |part: usize, label: &'static str| {
        if rows.iter().any(|it| it.decoded[part].is_some()) { label } else { "" }
    };
    let (key, value) = (label(0, "Key"), label(1, "Value"));
    Table::new("letters", "Newest dead letters", rows)
        .column("time_ms", "Time", |it| cell::time(it.time_ms))
        .column("origin_topic", "Topic", |it| cell::topic(&it.origin.0.topic))
        .number("origin_partition", "Partition", |it| cell::plain(i64::from(it.origin.0.partition)))
        .number("origin_offset", "Record", move |it| record(&it.origin.0, it.origin.1))
        .number("deliveries", "Deliveries", |it| cell::count(it.deliveries))
        .column("cause", "Cause", |it| cell::maybe(it.cause.as_deref(), cell::text))
        .column("key_decoded", key, |it| cell::maybe(it.decoded[0].as_ref(), decoded_cell))
        .column("value_decoded", value, |it| cell::maybe(it.decoded[1].as_ref(), decoded_cell))
        .column("is_replayed", "Replayed", move |it| {
            cell::maybe(replayed.as_ref(), |replayed| {
                cell::yes_no(replayed.get(&it.at).is_some_and(|next| it.offset < *next))
            })
        })
        .number("partition", "", |it| cell::plain(i64::from(it.at.partition)))
        .number("offset", "Letter", move |it| record(&it.at, it.offset))
        .filtered_by(|it| {
            let texts: String = it.decoded.iter().flatten().filter_map(Decoded::text).collect();
            format!("{} {} {texts}", it.origin.0, it.cause.as_deref().unwrap_or_default())
        })
        .empty(html! {
            "There are no dead letters. A record becomes one when it is rejected or reaches the delivery limit."
        })
}

fn decoded_cell(decoded: &Decoded) -> Cell {
    let text = cell::shown(decoded.text().unwrap_or_default());
    Cell::new(decoded.to_json(), html! { span.bytes { (text) } (decoded.caption()) })
}

pub(crate) fn replay(request: &Request<'_>, name: &str) -> Result<Response> {
    let form = Form::new(request, "Preview")
        .hidden("preview", true)
        .hidden("from", request.params.get("from").unwrap_or_default())
        .text("to", "Write to topic")
        .hint("Leave it empty to write each record to its own topic and partition.")
        .number("max_records", "At most")
        .default(REPLAY_DEFAULT)
        .hint("The next replay continues after the last dead letter of this one.")
        .checkbox("skip_missing", "Skip dead letters whose record is deleted and was not copied");
    let page = change_heading("Replay dead letters", name);
    action::run(request, page, &below(name, "dead-letters"), form, || {
        let params = &request.params;
        let most = params.number::<u64>("max_records")?.unwrap_or(REPLAY_DEFAULT);
        ensure!(
            (1..=REPLAY_MAX).contains(&most),
            "max_records is {most}, but must be from 1 to {REPLAY_MAX}; the command has no limit"
        );
        let mut options =
            [option("--from", params.get("from")), option("--to", params.get("to"))].concat();
        options.extend(option("--max-messages", Some(most)));
        options.extend(params.flag("skip_missing").then(|| "--skip-missing".to_owned()));
        options.push("--execute".to_owned());
        let command = command(request, ["queue", "replay"], name, &options);
        let mut plan = Plan::new(command, move || apply(request, name, most));
        if !request.is_post || params.flag("preview") || !params.flag("confirm") {
            plan = plan.preview(preview(&run(request, name, most, false)?));
        }
        Ok(plan.destructive("Replay", REPLAYED))
    })
}

fn run(request: &Request<'_>, name: &str, most: u64, execute: bool) -> Result<Report> {
    let _turn = Turn::take(request.shared())?;
    let until = Instant::now() + if execute { REPLAY_LIMIT } else { READ_LIMIT };
    let job = Job {
        group: name,
        from: request.params.get("from"),
        to: request.params.get("to"),
        max_messages: Some(most),
        skip_missing: request.params.flag("skip_missing"),
        execute,
        connect: &|| request.cluster(),
        should_stop: &|| Instant::now() > until,
        on_skip: &drop::<String>,
    };
    job.run()
}

fn preview(report: &Report) -> Page {
    let records = cell::count(report.replayed as i64);
    let page = Page::new("").figures([
        (
            "records",
            "Records to replay",
            if report.is_stopped { records.note("or more") } else { records },
        ),
        ("skipped_records", "Letters to skip", cell::count(report.skipped as i64)),
        ("topic", "Dead-letter topic", cell::topic(&report.from)),
    ]);
    let problems = report.gaps.list();
    let page = page.json("problems", problems.to_vec());
    match problems.is_empty() {
        true => page,
        false => page.notice(Tone::Warn, html! { (cell::shown(&some(problems))) }),
    }
}

fn apply(request: &Request<'_>, name: &str, most: u64) -> Result<Done> {
    let replaying = request.shared::<Replaying>();
    let held = replaying.0.try_lock();
    if matches!(held, Err(TryLockError::WouldBlock)) {
        return Err(unavailable("another replay is running; try again in a few seconds"));
    }
    let Report { from, replayed: records, skipped, gaps, .. } = run(request, name, most, true)?;
    drop(held);
    let mut message =
        format!("Replayed {} from {from}", count(records as usize, "record", "records"));
    if skipped > 0 {
        message += &format!(" and skipped {skipped}");
    }
    // A gap without an error is a letter whose record is missing.
    let cause = gaps.cause().unwrap_or(Cause::Conflict);
    ensure!(
        gaps.list().is_empty(),
        cause.error(format!("{message}, but then: {}", some(gaps.list())))
    );
    let waiting = connect(request).and_then(|mut groups| {
        Ok(left(&extents(&mut groups, &from)?, &replayed(&mut groups, name)?))
    });
    let waiting = waiting.ok();
    let message = match waiting {
        Some(0) => format!("{message}. Nothing is left."),
        Some(left) => format!("{message}. Up to {left} are left: replay again to continue."),
        None => format!("{message}."),
    };
    let named = request.params.get("from").into_iter();
    let next = named.fold(below(name, "dead-letters"), |url, from| url.with("from", from));
    let done = Done::new(message, next).with("records", records).with("skipped_records", skipped);
    Ok(done.with("left_records", waiting))
}

/// How many of the newest records a page reads, in all partitions together.
const RECORDS_MAX: usize = 512;
const PARTITIONS_MAX: usize = 32;
const READ_LIMIT: Duration = Duration::from_secs(2);
const TOPIC_BYTES_MAX: usize = 249;
const CAUSE_LETTERS_MAX: usize = 1_000;
const DECODED_LETTERS_MAX: usize = 240;
const REPLAY_DEFAULT: u64 = 1_000;
const REPLAY_MAX: u64 = 10_000;
/// No further chunk of letters is begun after this time.
const REPLAY_LIMIT: Duration = Duration::from_secs(10);
const EXAMPLE_TOPIC: &str = "dlq.letters";
const REPLAYED: &str = "A replayed record is a new record at the end of its topic. Every reader of \
    that topic receives it, not only this group.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_replayed_nor_deleted_letters_are_left() {
        let at = |partition| TopicPartition::new("dlq.g", partition);
        let extents = Extents::from([(at(0), 0..10), (at(1), 6..10), (at(2), 0..3), (at(3), 0..1)]);
        let replayed = Replayed::from([(at(0), 8), (at(1), 2), (at(3), 50)]);
        assert_eq!(left(&extents, &replayed), 2 + 4 + 3);
    }
}
