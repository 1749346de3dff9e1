//! The list of a topic's records.

use anyhow::Result;
use lean::SortedMap;
use maud::{Html, html};
use operations::words::{size, some};
use serde_json::{Value, json};

use super::download::download;
use super::export;
use super::filter::REGEX_BYTES_MAX;
use super::lane::Lane;
use super::log::Log;
use super::query::{LANES_MAX, Query, STARTS, Start};
use super::row::Row;
use super::scan::Scan;
use super::show::decode_options;
use super::table::table;
use crate::decoding::Decoder;
use crate::failure::{MissingRight, needing, status_of};
use crate::pages::topics::frame;
use crate::registry::is_present;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::cell::grouped;
use crate::view::{Form, Page, Tone, command_line};

/// What one request has read.
struct Found {
    query: Query,
    scan: Scan,
    lanes: Vec<Lane>,
    rows: Vec<Row>,
    partition_count: usize,
    /// The first partition with records that is beyond this view.
    next_partition: Option<i32>,
}

pub(crate) fn list(request: &Request<'_>, topic: &str) -> Result<Response> {
    let page = frame(topic).button("Send a record", Url::of(&["topics", topic, "send"]));
    let mut log = Log::open(request, topic)?;
    log.decoder = Some(Decoder::new(request, topic));
    if let Some(format) = request.params.get("download") {
        return download(&request.params, &mut log, format);
    }
    let found = read(request, &mut log, request.wants_json);
    let found = match needing(&format!("READ on topic {topic}"), found) {
        Ok(found) => found,
        Err(error) if request.wants_json => return Err(error),
        // A change has led here and has succeeded, so an error would mislead.
        Err(error) if error.is::<MissingRight>() && request.params.get("done").is_some() => {
            let why = html! { "Reading the records needs READ on topic " (topic) "." };
            return Ok(page.notice(Tone::Plain, why).into());
        }
        Err(error) => return Ok(page.failed(status_of(&error), &error).html(form(request)).into()),
    };
    let page = match request.wants_json {
        true => found.json(page)?,
        false => found.html(request, page.html(form(request)), topic),
    };
    Ok(match found.command(request, topic) {
        Some(command) => page.command(command).into(),
        None => page.into(),
    })
}

fn read(request: &Request<'_>, log: &mut Log, is_exact: bool) -> Result<Found> {
    let query = Query::of(&request.params)?;
    let (mut lanes, next_partition) = query.lanes(log)?;
    let mut scan = Scan::new(query.filter.clone(), query.limit, is_exact, query.is_backward());
    if is_tail(request, &query) {
        scan.bytes_max = TAIL_BYTES_MAX;
    }
    let rows = log.read(&mut scan, &mut lanes)?.into_iter().map(export::listed).collect();
    log.missing.extend(lanes.iter().filter_map(|it| Some((it.partition, it.error.clone()?))));
    if let Some(why) = log.decoding_gap(&scan.filter) {
        request.gap(format!("Some records were searched only as bytes. {why}"));
    }
    let mut by_cause: SortedMap<&str, Vec<i32>> = SortedMap::new();
    for (partition, why) in &log.missing {
        by_cause.entry(why.as_str()).or_default().push(*partition);
    }
    for (why, partitions) in by_cause {
        request
            .gap(format!("Records of these partitions are missing: {}. {why}", some(partitions)));
    }
    let partition_count = log.topic.partitions.len();
    Ok(Found { query, scan, lanes, rows, partition_count, next_partition })
}

fn is_tail(request: &Request<'_>, query: &Query) -> bool {
    request.params.flag("tail") && query.start == Start::Newest
}

fn form(request: &Request<'_>) -> Html {
    let mut form = Form::new(request, "Find");
    for name in ["limit", "key_encoding"] {
        if let Some(value) = request.params.get(name) {
            form = form.hidden(name, value);
        }
    }
    let form = form.text("search", "Contains").checkbox("regex", "Regular expression");
    let form = form.text("field", "JSON field (a.b)").text("equals", "Equals").text("key", "Key");
    // A link with a key alone has searched all partitions.
    let key_in = if request.params.get("key").is_some() { "all" } else { "hashed" };
    let scopes = [("hashed", "Its partition"), ("all", "All partitions")];
    let form = form.choice("key_in", "Search the key in", scopes).default(key_in);
    let form = form.number("partition", "Partition");
    form.number("offset", "From offset").text("time", "From time (UTC)").for_query()
}

/// This view without its start.
fn base(request: &Request<'_>) -> Url {
    request.url_without(&[&STARTS[..], &["tail"]].concat())
}

impl Found {
    /// The number of offsets that are left in the direction of reading.
    fn offsets_left(&self) -> i64 {
        self.lanes.iter().map(|it| it.beyond(it.cursor())).fold(0, i64::saturating_add)
    }

    fn key_partitions(&self) -> Option<Vec<i32>> {
        self.query.key_partitions(self.partition_count)
    }

    /// The cursors for `before` and `after`.
    fn cursors(&self) -> (String, String) {
        let begin = self.query.cursor(&self.lanes, |it| it.begin);
        let end = self.query.cursor(&self.lanes, Lane::cursor);
        if self.scan.is_backward { (end, begin) } else { (begin, end) }
    }

    fn json(&self, page: Page) -> Result<Page> {
        let records = self.rows.iter().map(export::record_json).collect::<Result<Vec<_>>>()?;
        let (before, after) = self.cursors();
        let page = page.json("records", records).json("before", before).json("after", after);
        let scan = json!({
            "read_records": self.scan.records_read,
            "read_bytes": self.scan.bytes_read,
            "left_offsets": self.offsets_left(),
            "is_cut": self.scan.is_cut,
            "partly_searched_fields": self.scan.filter.fields_cut,
        });
        let page = page.json("scan", scan).json("next_partition", self.next_partition);
        let page = page.json("key_partitions", self.key_partitions());
        let is_single = self.query.partition.is_some() || self.partition_count == 1;
        Ok(match &self.lanes[..] {
            [lane] if is_single => {
                let next = if self.scan.is_backward { lane.begin } else { lane.cursor() };
                let page = page.json("log_start_offset", lane.log.start);
                page.json("high_watermark", lane.log.end).json("next_offset", next)
            }
            _ => page.json("next_offset", Value::Null),
        })
    }

    fn html(&self, request: &Request<'_>, mut page: Page, topic: &str) -> Page {
        let is_live = is_tail(request, &self.query);
        if is_live {
            // Each refresh requests the offsets of all partitions.
            page = page.refresh_every(if self.partition_count > LANES_MAX { 5 } else { 1 });
        }
        for notice in self.notices(request) {
            page = page.notice(Tone::Plain, notice);
        }
        let (before, after) = self.cursors();
        // A download has the records that are shown, even if more have arrived.
        let same = match self.scan.is_backward {
            true => base(request).with("before", &after),
            false => base(request).with("after", &before),
        };
        let all = request.url_without(&["first_partition", "before", "after"]).with("all", true);
        let csv = |url: Url| match is_present(request) {
            true => url.with("download", "csv").with("decode", true),
            false => url.with("download", "csv"),
        };
        page.html(html! {
            .buttons.records-bar {
                @if is_live {
                    a.button href=(base(request)) { "Stop live tail" }
                    span.badge.good { "live" }
                    span.faint.tail-held { "New records are held back while a record has the keyboard focus." }
                } @else {
                    a.button href=(base(request).with("tail", true)) { "Start live tail" }
                    a.button href=(base(request)) { "Newest" }
                    a.button href=(base(request).with("offset", 0)) { "Oldest" }
                    @if self.scan.filter.is_set() {
                        a.button href=(all.clone().with("download", "jsonl")) { "All matches as JSON lines" }
                        a.button href=(csv(all)) { "All matches as CSV" }
                    } @else if !self.rows.is_empty() {
                        a.button href=(same.clone().with("download", "jsonl")) { "Download JSON lines" }
                        a.button href=(csv(same)) { "Download CSV" }
                    }
                }
            }
        })
        .html(html! {
            section.card #records {
                header { h2 {
                    "Records " span.faint {
                        span id="record-count" { (self.rows.len()) } ", "
                        (if self.scan.is_backward { "newest first" } else { "oldest first" })
                    }
                } }
                @if self.rows.is_empty() { (self.empty(request, topic)) }
                @else { (table(topic, &self.rows)) }
                (self.pager(request, &before, &after))
            }
        })
    }

    fn notices(&self, request: &Request<'_>) -> Vec<Html> {
        let mut notices = Vec::new();
        if let (Start::Offset(offset @ 1..), [lane]) = (&self.query.start, &self.lanes[..])
            && *offset < lane.log.start
        {
            notices
                .push(html! { "The records below offset " (lane.log.start) " have been deleted." });
        }
        if self.next_partition.is_some() || self.query.first_partition > 0 {
            let all = request.url_without(&["first_partition", "before", "after"]);
            notices.push(html! {
                "One view merges up to " (LANES_MAX) " partitions with records. This one has partitions "
                (self.query.first_partition) " to "
                (self.next_partition.map_or(self.partition_count as i64, i64::from) - 1) ". "
                @if let Some(next) = self.next_partition {
                    a href=(all.with("first_partition", next)) { "Next partitions" }
                } @else { a href=(all) { "First partitions" } }
            });
        }
        notices.extend(self.key_notice(request));
        if self.scan.filter.fields_cut > 0 {
            notices.push(html! {
                "Some records are larger than the " (size(REGEX_BYTES_MAX as i64))
                " that a regular expression searches. A search for text covers all their bytes."
            });
        }
        notices
    }

    /// Where the key was searched, with a link to the other choice.
    fn key_notice(&self, request: &Request<'_>) -> Option<Html> {
        let url = request.url_without(&["key_in", "first_partition", "before", "after"]);
        if let Some(partitions) = self.key_partitions() {
            return Some(html! {
                "The search covers only the partitions that Java clients and librdkafka choose for this key: "
                (some(partitions)) ". If producers choose otherwise, "
                @if is_present(request) { "the key has a schema, " }
                "or partitions were added, "
                a href=(url.with("key_in", "all")) { "search all partitions" } "."
            });
        }
        let is_spread = (self.scan.is_cut || self.next_partition.is_some()) && self.lanes.len() > 1;
        (is_spread && self.query.filter.key.is_some()).then(|| html! {
            "It is faster to " a href=(url.with("key_in", "hashed")) { "search only the key's partition" } "."
        })
    }

    fn empty(&self, request: &Request<'_>, topic: &str) -> Html {
        html! {
            @if self.key_partitions().is_none() && self.lanes.iter().all(|it| it.log.is_empty()) {
                p.empty {
                    "No records yet. "
                    a href=(Url::of(&["topics", topic, "send"])) { "Send the first one" } ", or run:"
                }
                .body { (command_line(&format!("echo hello | {}", request.command_on(&["produce"], topic, &[])))) }
            } @else if self.lanes.iter().any(|it| it.error.is_some()) {
                p.empty { "No record could be read." }
            } @else if self.scan.filter.is_set() {
                p.empty { @if self.scan.is_cut { "No match so far." } @else { "No record matches." } }
            } @else { p.empty { "There are no records from here on." } }
        }
    }

    fn pager(&self, request: &Request<'_>, before: &str, after: &str) -> Html {
        let (left, is_backward) = (self.offsets_left(), self.scan.is_backward);
        let has_skipped =
            self.lanes.iter().any(|it| it.beyond(it.begin) < it.log.end - it.log.start);
        let (has_older, has_newer) =
            if is_backward { (left > 0, has_skipped) } else { (has_skipped, left > 0) };
        let (older, newer) =
            (base(request).with("before", before), base(request).with("after", after));
        let is_search = self.scan.filter.is_set();
        // `records.js` follows the link `search-next` until the page has so many rows.
        let goes_on = is_search && self.scan.is_cut && !is_tail(request, &self.query);
        let wanted = goes_on.then_some(self.query.limit);
        let next_id = |is_next: bool| is_next.then_some("search-next");
        let read = self.scan.records_read;
        html! {
            @if has_older || has_newer || is_search {
                nav.pager aria-label="Pages of records" data-wanted=[wanted] {
                    span.faint id="search-progress" {
                        @if is_search {
                            "Searched " span data-read=(read) { (grouped(read)) } " records. "
                            @if left > 0 { "Up to " (grouped(left)) " are left. " }
                        }
                    }
                    span.faint id="search-state" role="status" tabindex="-1" {
                        @if self.scan.is_cut { "The search has stopped at the limit for one request." }
                    }
                    @if goes_on { button.scripted id="search-stop" type="button" { "Stop" } }
                    @if has_newer {
                        a.button id=[next_id(!is_backward)] href=(newer) {
                            (if is_search { "Search newer" } else { "Newer" })
                        }
                    }
                    @if has_older {
                        a.button id=[next_id(is_backward)] href=(older) {
                            (if is_search { "Search older" } else { "Older" })
                        }
                    }
                }
            }
        }
    }

    /// `odradek consume` has no filter, and one start for all partitions.
    fn command(&self, request: &Request<'_>, topic: &str) -> Option<String> {
        let limit = self.query.limit;
        let options = match self.query.start {
            _ if self.scan.filter.is_set() => return None,
            Start::Before(_) | Start::After(_) => return None,
            Start::Newest if is_tail(request, &self.query) => String::new(),
            Start::Newest => format!("--offset -{limit} --exit-at-end"),
            Start::Offset(0) => format!("--from-beginning -n {limit} --exit-at-end"),
            Start::Offset(offset) => format!("--offset {offset} -n {limit} --exit-at-end"),
            Start::Time(ms) => format!("--timestamp {ms} -n {limit} --exit-at-end"),
        };
        let partition = self.query.partition.map(|it| format!("--partition {it}"));
        let options = format!("{} {options} --json", partition.unwrap_or_default());
        let mut options: Vec<_> = options.split_whitespace().collect();
        options.extend(decode_options(request, &self.rows));
        Some(request.command_on(&["consume"], topic, &options))
    }
}

/// A live tail reads this much at most for each refresh.
const TAIL_BYTES_MAX: usize = 8 << 20;
