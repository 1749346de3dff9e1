//! Shows bytes as text, JSON or hexadecimal digits.

use std::fmt::Write;

use maud::{Html, html};
use operations::words::{printable, size};

use super::row::{Field, State};
use crate::decoding::Decoded;
use crate::view::{Cell, Tone, cell};

/// The first `most` bytes as text, unless they are binary. A character that the limit cuts is dropped.
pub(super) fn text_of(field: &Field, most: usize) -> Option<&str> {
    let bytes = &field.bytes[..field.bytes.len().min(most)];
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) if error.error_len().is_none() && bytes.len() < field.size => {
            std::str::from_utf8(&bytes[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    let is_binary = |it: char| it.is_control() && !matches!(it, '\t' | '\n' | '\r' | '\x1b');
    (!text.contains(is_binary)).then_some(text)
}

/// A field on one line.
pub(super) fn brief(field: Option<&Field>) -> Html {
    let Some(field) = field else { return html! { span.faint { "null" } } };
    let (shown, most, kind) = match text_of(field, LINE_BYTES) {
        Some(text) => (printable(text), text.len(), None),
        None => (hex(&field.bytes[..field.bytes.len().min(16)]), 16, Some("binary")),
    };
    html! {
        @if field.size == 0 { span.faint { "empty" } }
        @if let Some(kind) = kind { span.badge.plain { (kind) } " " }
        span.bytes { (shown) }
        @if field.size > most { span.faint.nowrap { "… " (size(field.size as i64)) } }
    }
}

/// A key or a value in a list: as JSON if it is decoded, and else its bytes.
pub(super) fn listed(field: Option<&Field>, decoded: Option<&Decoded>) -> Html {
    html! {
        @if let Some(json) = decoded.and_then(Decoded::text) { span.bytes { (printable(json)) } }
        @else { (brief(field)) }
        @if let Some(decoded) = decoded { (decoded.caption()) }
    }
}

/// Text with its lines, in which other control characters are visible.
pub(crate) fn lines(text: &str) -> String {
    let line = |line: &str| line.split('\t').map(printable).collect::<Vec<_>>().join("\t");
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
}

pub(super) fn hex_dump(bytes: &[u8]) -> String {
    let mut dump = String::new();
    for (nth, line) in bytes.chunks(16).enumerate() {
        let letter = |it: &u8| if (32..127).contains(it) { char::from(*it) } else { '.' };
        let letters: String = line.iter().map(letter).collect();
        let _ = writeln!(dump, "{:06x}  {:47}  {letters}", nth * 16, hex(line));
    }
    dump
}

/// Indents what has the form of a JSON object or array. Only white space between tokens changes, so
/// numbers, escapes, repeated keys and their order stay as they are.
pub(crate) fn indented(text: &str) -> Option<String> {
    let mut rest = text.trim_ascii();
    let (mut out, mut open) = (String::new(), Vec::new());
    let mut last = ',';
    while let Some(first) = rest.chars().next() {
        let length = token_length(rest)?;
        let is_close = matches!(first, '}' | ']');
        let starts_value = !is_close && !matches!(first, ',' | ':');
        let is_outside = open.is_empty() && !(out.is_empty() && matches!(first, '{' | '['));
        if is_outside || starts_value && !matches!(last, '{' | '[' | ',' | ':') {
            return None;
        }
        if is_close && open.pop()? != first {
            return None;
        }
        let was_open = matches!(last, '{' | '[');
        if !out.is_empty() && (was_open != is_close || last == ',') {
            out.push('\n');
            out.push_str(&"  ".repeat(open.len()));
        }
        out.push_str(&rest[..length]);
        match first {
            '{' => open.push('}'),
            '[' => open.push(']'),
            ':' => out.push(' '),
            _ => {}
        }
        if out.len() > INDENTED_BYTES_MAX {
            return None;
        }
        (last, rest) = (first, rest[length..].trim_ascii_start());
    }
    (open.is_empty() && !out.is_empty()).then_some(out)
}

/// The length of the JSON token that `text` starts with.
pub(super) fn token_length(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    match *bytes.first()? {
        b'{' | b'}' | b'[' | b']' | b',' | b':' => Some(1),
        b'"' => {
            let mut at = 1;
            while *bytes.get(at)? != b'"' {
                at += if bytes[at] == b'\\' { 2 } else { 1 };
            }
            Some(at + 1)
        }
        b'-' | b'0'..=b'9' => {
            Some(bytes.iter().take_while(|it| b"0123456789+-.eE".contains(it)).count())
        }
        _ => ["true", "false", "null"].into_iter().find(|it| text.starts_with(it)).map(str::len),
    }
}

pub(super) fn state(state: State) -> Cell {
    let tone = match state {
        State::Committed => Tone::Good,
        State::Aborted => Tone::Bad,
        State::Open | State::Unstable => Tone::Warn,
        _ => Tone::Plain,
    };
    cell::maybe(state.name(), |name| {
        Cell::new(name, html! { (name.replace('_', " ")) }).badge(tone)
    })
}

const LINE_BYTES: usize = 1_000;
const INDENTED_BYTES_MAX: usize = 1 << 20;
