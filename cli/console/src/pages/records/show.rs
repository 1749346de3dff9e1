//! The page of one record.

use anyhow::{Result, bail};
use maud::{Html, html};
use operations::words::size;

use super::log::Log;
use super::row::{Field, Row};
use super::{export, value};
use crate::decoding::{Decoded, Decoder};
use crate::failure::not_found;
use crate::pages::topics::below;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Page, Table, cell};

pub(crate) fn show(
    request: &Request<'_>,
    topic: &str,
    partition: &str,
    offset: &str,
) -> Result<Response> {
    let mut log = Log::open(request, topic)?;
    log.decoder = request.params.get("download").is_none().then(|| Decoder::new(request, topic));
    let row = log.record(partition, offset)?;
    let (partition, offset) = (row.partition.to_string(), row.offset.to_string());
    if let Some(part) = request.params.get("download") {
        let field = match part {
            "key" => row.key,
            "value" => row.value,
            other => bail!("download must be key or value, but is {other:.40}"),
        };
        let field = field.ok_or_else(|| not_found(format!("The {part} of this record is null")))?;
        return export::file(format!("{topic}-{partition}-{offset}-{part}.bin"), field.bytes);
    }
    let view = request.params.get("view");
    if let Some(other) = view.filter(|it| !["text", "hex"].contains(it)) {
        bail!("view must be text or hex, but is {other:.40}");
    }
    let from_here = Url::records(topic).with("partition", &partition).with("offset", &offset);
    let mut page = below(topic, format!("Offset {offset} of partition {partition}"))
        .crumb("Records", Url::records(topic))
        .button("Read from here", from_here);
    if !row.state.is_control() {
        let resend = Url::of(&["topics", topic, "records", &partition, &offset, "resend"]);
        page = page.button("Send again", resend);
    }
    let page = match request.wants_json {
        true => page.json("record", export::record_json(&row)?),
        false => content(request, page, &row, view),
    };
    let time_type = if row.is_append_time { "LogAppendTime" } else { "CreateTime" };
    let facts = [
        ("timestamp_ms", "Timestamp", cell::time(row.timestamp_ms)),
        ("timestamp_type", "Timestamp type", cell::text(time_type)),
        ("transaction", "Transaction", value::state(row.state)),
        ("producer_id", "Producer id", cell::plain(row.producer_id)),
        ("compression", "Compression", cell::maybe(row.codec, |it| cell::text(&it.to_string()))),
    ];
    let page = page.facts("Details", facts);
    Ok(match row.state.is_control() {
        true => page.into(),
        false => page.command(consume_command(request, topic, &row)).into(),
    })
}

pub(super) fn consume_command(request: &Request<'_>, topic: &str, row: &Row) -> String {
    let (partition, offset) = (row.partition.to_string(), row.offset.to_string());
    let options =
        ["--partition", partition.as_str(), "--offset", offset.as_str(), "-n", "1", "--json"];
    request.command_on(
        &["consume"],
        topic,
        &[options.to_vec(), decode_options(request, std::slice::from_ref(row))].concat(),
    )
}

/// The options with which `odradek consume` shows these rows as the page does.
pub(super) fn decode_options<'a>(request: &'a Request<'_>, rows: &[Row]) -> Vec<&'a str> {
    if !rows.iter().flat_map(|it| &it.decoded).flatten().any(|it| it.json.is_ok()) {
        return Vec::new();
    }
    [vec!["--decode"], request.console.settings.registry.options()].concat()
}

fn content(request: &Request<'_>, page: Page, row: &Row, view: Option<&str>) -> Page {
    let page =
        page.html(card(request, ("key", "Key"), row.key.as_ref(), row.decoded[0].as_ref(), view));
    let page = page.html(card(
        request,
        ("value", "Value"),
        row.value.as_ref(),
        row.decoded[1].as_ref(),
        view,
    ));
    if row.headers.is_empty() {
        return page;
    }
    let shown = |field: Option<&Field>| cell::Cell::new("", value::brief(field));
    let headers = Table::new("headers", "Headers", &row.headers)
        .column("", "Key", |it| shown(Some(&it.0)))
        .column("", "Value", |it| shown(it.1.as_ref()));
    page.table(request, headers)
}

fn card(
    request: &Request<'_>,
    (name, title): (&str, &str),
    field: Option<&Field>,
    decoded: Option<&Decoded>,
    view: Option<&str>,
) -> Html {
    let Some(field) = field.filter(|it| it.size > 0 || decoded.is_some()) else {
        let text = match (field, name) {
            (Some(_), _) => "It is empty: it has no bytes, but is not null.",
            (None, "value") => "It is null. In a compacted topic this is a tombstone for its key.",
            (None, _) => "Null.",
        };
        return html! { section.card #(name) { header { h2 { (title) } } .body.faint { (text) } } };
    };
    let text = value::text_of(field, TEXT_BYTES_MAX);
    let (json, json_size) = match decoded.and_then(Decoded::text) {
        Some(json) => (Some(decoded_text(json)), json.len()),
        None => (text.filter(|it| it.len() == field.size).and_then(value::indented), field.size),
    };
    let has_json = json.is_some();
    let (kind, shown, most) = match (view, json, text) {
        (None, Some(json), _) => ("JSON", value::lines(&json), TEXT_BYTES_MAX),
        (None | Some("text"), _, Some(text)) => ("Text", value::lines(text), TEXT_BYTES_MAX),
        _ => ("Hex", value::hex_dump(&field.bytes[..field.size.min(HEX_BYTES_MAX)]), HEX_BYTES_MAX),
    };
    let is_cut = most < if kind == "JSON" { json_size } else { field.size };
    // The size and the download refer to the original bytes.
    let is_decoded = kind == "JSON" && decoded.and_then(Decoded::text).is_some();
    let before_size = if is_decoded { ", decoded from " } else { ", " };
    let url = request.path_url();
    let views = [
        ("JSON", url.clone(), has_json),
        ("Text", url.clone().with("view", "text"), text.is_some()),
        ("Hex", url.clone().with("view", "hex"), true),
    ];
    html! {
        section.card #(name) {
            header {
                h2 { (title) " " span.faint { (kind) (before_size) (size(field.size as i64)) } }
                .buttons {
                    @for (label, link, is_possible) in &views {
                        @if *is_possible && *label != kind { a.button.small href=(link) { (label) } }
                    }
                    a.button.small href=(url.with("download", name)) { "Download " (name) }
                }
            }
            .body {
                @if let Some(decoded) = decoded { (decoded.caption()) }
                // A parser drops one line end at the start of this element.
                pre.value.hex[kind == "Hex"] tabindex="0" { "\n" (shown) }
                @if is_cut {
                    p.faint { "These are the first " (size(most as i64)) ". The download has all." }
                }
            }
        }
    }
}

fn decoded_text(json: &str) -> String {
    let end = (0..=TEXT_BYTES_MAX.min(json.len())).rfind(|at| json.is_char_boundary(*at));
    let start = &json[..end.unwrap_or(0)];
    value::indented(start).unwrap_or_else(|| start.to_owned())
}

const TEXT_BYTES_MAX: usize = 256 << 10;
const HEX_BYTES_MAX: usize = 16 << 10;
