//! Sends a new record, or the bytes of an old one.

use anyhow::{Context, Result, bail, ensure};
use client::lines::Content;
use client::producer::Producer;
use client::times::now_ms;
use engine::batch::NewRecord;
use serde_json::{Value, json};

use super::export::bytes_json;
use super::log::Log;
use super::query::decoded;
use super::show::consume_command;
use crate::action::{self, Done, Plan};
use crate::failure::needing;
use crate::pages::topics::below;
use crate::params::Params;
use crate::request::{Request, shell_word};
use crate::response::Response;
use crate::url::Url;
use crate::view::Form;

pub(crate) fn send(request: &Request<'_>, topic: &str) -> Result<Response> {
    let encodings = [("text", "Text"), ("base64", "Base64")];
    let form = Form::new(request, "Send")
        .hidden("empty_key_is_null", true)
        .text("key", "Key")
        .hint("Leave it empty for a record without a key.")
        .lines("value", "Value")
        .hint("It is sent as it is. To encode JSON by a schema, use odradek produce --encode.")
        .checkbox("tombstone", "Send a null value (a tombstone)")
        .lines("header_lines", "Headers")
        .hint("One KEY=VALUE on each line.")
        .number("partition", "Partition")
        .hint("Leave it empty to choose by the key, as Java clients do.")
        .choice("key_encoding", "The key is", encodings)
        .choice("value_encoding", "The value is", encodings)
        .choice("line_ends", "Line ends in the value", [("lf", "LF"), ("crlf", "CR LF")])
        .hint("A browser does not keep them as typed. For a mix of both, use base64.");
    action::run(request, below(topic, "Send a record"), &Url::records(topic), form, || {
        let content = content_of(&request.params)?;
        let partition = request.params.number("partition")?;
        let produce = produce_command(request, topic, partition);
        let command = match content.size() <= COMMAND_BYTES_MAX {
            true => format!("printf '%s\\n' {} | {produce}", shell_word(&line(&content))),
            false => format!("{produce} < RECORD.jsonl"),
        };
        Ok(Plan::new(command, move || deliver(request, topic, partition, &content)))
    })
}

pub(crate) fn resend(
    request: &Request<'_>,
    topic: &str,
    partition: &str,
    offset: &str,
) -> Result<Response> {
    let form = Form::new(request, "Send again")
        .text("to", "To topic")
        .default(topic)
        .hint("The key, the value and the headers keep their bytes. The timestamp is new.")
        .number("partition", "Partition")
        .hint("Leave it empty for the same partition, or in another topic to choose by the key.");
    let back = Url::of(&["topics", topic, "records", partition, offset]);
    let page = below(topic, format!("Send offset {offset:.20} of partition {partition:.10} again"));
    action::run(request, page, &back, form, || {
        let mut log = Log::open(request, topic)?;
        let row = log.record(partition, offset)?;
        ensure!(!row.state.is_control(), "this is a control record, which only brokers write");
        let to = request.params.get("to").map_or(topic, str::trim);
        let target = request.params.number("partition")?.or((to == topic).then_some(row.partition));
        let consume = consume_command(request, topic, &row);
        let command = format!("{consume} | {}", produce_command(request, to, target));
        let headers = row.headers.into_iter().map(|(key, it)| (key.bytes, it.map(|it| it.bytes)));
        let content = Content {
            key: row.key.map(|it| it.bytes),
            value: row.value.map(|it| it.bytes),
            headers: headers.collect(),
        };
        Ok(Plan::new(command, move || {
            // The record counts against the readers' memory until it is sent.
            let _log = log;
            deliver(request, to, target, &content)
        }))
    })
}

pub(super) fn content_of(params: &Params) -> Result<Content> {
    let key = params.raw("key").filter(|it| !(it.is_empty() && params.flag("empty_key_is_null")));
    let value = match (params.flag("tombstone"), params.raw("value")) {
        (true, None | Some("")) => None,
        (true, Some(_)) => bail!("a tombstone has no value; leave out one of the two"),
        (false, None) => bail!("value is missing; for a null value, set tombstone to true"),
        (false, Some(value)) => Some(match params.get("line_ends") {
            None => value.to_owned(),
            Some("lf") => value.replace("\r\n", "\n"),
            Some("crlf") => value.replace("\r\n", "\n").replace('\n', "\r\n"),
            Some(other) => bail!("line_ends must be lf or crlf, but is {other:.40}"),
        }),
    };
    let lines = params.all("header_lines").flat_map(str::lines).filter(|it| !it.trim().is_empty());
    let mut headers = Vec::new();
    for header in params.all("headers").chain(lines) {
        ensure!(headers.len() < HEADERS_MAX, "a record may have up to {HEADERS_MAX} headers here");
        let wrong = || format!("the header {header:.40} is not of the form KEY=VALUE");
        let (name, text) = header.split_once('=').with_context(wrong)?;
        headers.push((name.as_bytes().to_vec(), Some(decoded(params, "header_encoding", text)?)));
    }
    Ok(Content {
        key: key.map(|it| decoded(params, "key_encoding", it)).transpose()?,
        value: value.map(|it| decoded(params, "value_encoding", &it)).transpose()?,
        headers,
    })
}

/// The record as `odradek produce --json` reads it.
pub(super) fn line(content: &Content) -> String {
    let mut line = json!({"value": bytes_json(content.value.as_deref())});
    if content.key.is_some() {
        line["key"] = bytes_json(content.key.as_deref());
    }
    if !content.headers.is_empty() {
        let headers = content.headers.iter().map(|(key, value)| {
            json!({"key": bytes_json(Some(key.as_slice())), "value": bytes_json(value.as_deref())})
        });
        line["headers"] = headers.collect::<Value>();
    }
    line.to_string()
}

fn produce_command(request: &Request<'_>, topic: &str, partition: Option<i32>) -> String {
    let partition = partition.map(|it| it.to_string());
    let partition = partition.iter().flat_map(|it| ["--partition", it.as_str()]);
    let options: Vec<_> = ["--json"].into_iter().chain(partition).collect();
    request.command_on(&["produce"], topic, &options)
}

fn deliver(
    request: &Request<'_>,
    topic: &str,
    partition: Option<i32>,
    content: &Content,
) -> Result<Done> {
    let headers = content.header_slices();
    let (key, value) = (content.key.as_deref(), content.value.as_deref());
    let record = NewRecord { timestamp: now_ms(), key, value, headers: &headers };
    let sent = Producer::send_one(request.cluster()?, topic, partition, &record);
    let (partition, offset) = needing(&format!("WRITE on topic {topic}"), sent)?;
    let message =
        format!("Sent the record to partition {partition} of {topic}, at offset {offset}.");
    let done = Done::new(message, Url::records(topic));
    Ok(done.with("topic", topic).with("partition", partition).with("offset", offset))
}

/// A larger record is not spelled out in the command line.
const COMMAND_BYTES_MAX: usize = 8 << 10;
const HEADERS_MAX: usize = 1_000;
