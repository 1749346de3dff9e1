//! Single values. JSON gets the exact number, and people get it with a unit.
//!
//! The functions for numbers take an `i64` or an `Option<i64>`. A negative number is one that is not
//! known, as in Kafka's responses.

use client::times::timestamp;
use jiff::Timestamp;
use maud::{Html, html};
use operations::words::{printable, size, span};
use serde_json::Value;

use crate::url::Url;

#[derive(Clone)]
pub(crate) struct Cell {
    /// Tables are also sorted and filtered by this.
    pub(crate) json: Value,
    pub(crate) html: Html,
}

/// The meaning of a colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Warn,
    Bad,
    Plain,
}

impl Tone {
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Warn => "warn",
            Self::Bad => "bad",
            Self::Plain => "plain",
        }
    }
}

impl Cell {
    pub(crate) fn new(json: impl Into<Value>, html: Html) -> Self {
        Self { json: json.into(), html }
    }

    pub(crate) fn link(self, url: &Url) -> Self {
        Self { html: html! { a href=(url) { (self.html) } }, ..self }
    }

    pub(crate) fn badge(self, tone: Tone) -> Self {
        Self { html: html! { span.badge.(tone.class()) { (self.html) } }, ..self }
    }

    /// Adds a faint remark, for people only.
    pub(crate) fn note(self, note: &str) -> Self {
        Self { html: html! { (self.html) " " span.faint { (shown(note)) } }, ..self }
    }

    /// Adds the reason below the cell. Keyboards and touch screens could not open a tooltip.
    pub(crate) fn reason(self, reason: &str) -> Self {
        Self { html: html! { (self.html) " " small.reason { (shown(reason)) } }, ..self }
    }
}

pub(crate) fn unknown() -> Cell {
    Cell::new(Value::Null, html! { span.faint { "–" } })
}

/// A name or a sentence.
pub(crate) fn text(text: &str) -> Cell {
    Cell::new(text, html! { (shown(text)) })
}

/// An id, a path or a setting, in a fixed font.
pub(crate) fn code(text: &str) -> Cell {
    Cell::new(text, html! { code { (shown(text)) } })
}

/// A member's host. JSON keeps Kafka's form.
pub(crate) fn host(host: &str) -> Cell {
    Cell::new(host, code(bare_host(host)).html)
}

/// Kafka puts a slash before an address, as Java prints it.
pub(crate) fn bare_host(host: &str) -> &str {
    host.strip_prefix('/').unwrap_or(host)
}

pub(crate) fn maybe<T>(value: Option<T>, cell: impl FnOnce(T) -> Cell) -> Cell {
    value.map_or_else(unknown, cell)
}

pub(crate) fn yes_no(flag: bool) -> Cell {
    Cell::new(flag, html! { (if flag { "yes" } else { "no" }) })
}

pub(crate) fn topic(name: &str) -> Cell {
    text(name).link(&Url::topic(name))
}

pub(crate) fn group(name: &str) -> Cell {
    let cell = if name.is_empty() { text(name).note("(no name)") } else { text(name) };
    cell.link(&Url::group(name))
}

pub(crate) fn node(id: i32) -> Cell {
    maybe((id >= 0).then_some(id), |id| plain(i64::from(id)).link(&Url::node(id)))
}

/// Several values, of which people see the first few.
pub(crate) fn list(cells: impl IntoIterator<Item = Cell>) -> Cell {
    let cells: Vec<_> = cells.into_iter().collect();
    let html = html! {
        @for (nth, cell) in cells.iter().take(LISTED_MAX).enumerate() {
            @if nth > 0 { ", " }
            (cell.html)
        }
        @if cells.len() > LISTED_MAX { span.faint { " and " (cells.len() - LISTED_MAX) " more" } }
        @if cells.is_empty() { span.faint { "none" } }
    };
    Cell::new(cells.into_iter().map(|cell| cell.json).collect::<Value>(), html)
}

fn number(value: impl Into<Option<i64>>, write: fn(i64) -> String) -> Cell {
    maybe(value.into().filter(|it| *it >= 0), |it| Cell::new(it, html! { (write(it)) }))
}

/// An id or an offset, which people may want to copy.
pub(crate) fn plain(value: impl Into<Option<i64>>) -> Cell {
    number(value, |it| it.to_string())
}

pub(crate) fn count(value: impl Into<Option<i64>>) -> Cell {
    number(value, grouped)
}

/// The length of a list.
pub(crate) fn len(value: usize) -> Cell {
    count(i64::try_from(value).ok())
}

pub(crate) fn bytes(value: impl Into<Option<i64>>) -> Cell {
    number(value, size)
}

pub(crate) fn bytes_per_s(value: impl Into<Option<i64>>) -> Cell {
    number(value, |it| format!("{}/s", size(it)))
}

/// Records or requests per second.
pub(crate) fn per_s(value: f64) -> Cell {
    maybe((value >= 0.0).then_some(value), |it| {
        let shown = if it > 0.0 && it < 10.0 { format!("{it:.1}") } else { grouped(it as i64) };
        Cell::new(it, html! { (shown) "/s" })
    })
}

/// A duration in milliseconds, also in JSON.
pub(crate) fn duration(ms: impl Into<Option<i64>>) -> Cell {
    number(ms, |ms| if (1..1_000).contains(&ms) { format!("{ms} ms") } else { span(ms) })
}

/// A duration in microseconds, also in JSON.
pub(crate) fn micros(us: impl Into<Option<i64>>) -> Cell {
    number(us, operations::words::micros)
}

/// A time in Unix milliseconds, also in JSON. The script can show it in the browser's zone.
pub(crate) fn time(ms: impl Into<Option<i64>>) -> Cell {
    maybe(ms.into().filter(|it| *it >= 0), |ms| {
        let Some(seconds) = date_and_time(ms) else { return plain(ms) };
        let exact = format!("{seconds}.{:03}", ms % 1000);
        let iso = exact.replace(' ', "T") + "Z";
        Cell::new(ms, html! { time datetime=(iso) title={ (ms) " ms" } { (exact) " UTC" } })
    })
}

/// How full something is. JSON gets the percentage.
pub(crate) fn fill(part: i64, whole: i64) -> Cell {
    maybe((part >= 0 && whole > 0).then(|| (part as f64 * 100.0 / whole as f64) as i64), |it| {
        let meter = html! {
            meter min="0" max="100" low="75" high="90" optimum="0" value=(it) aria-hidden="true" {}
        };
        Cell::new(it, html! { span.fill { (meter) (it) " %" } })
    })
}

pub(crate) fn grouped(number: i64) -> String {
    operations::words::grouped(number, ',')
}

/// `2026-01-31 12:00:00 UTC`, or the number if it is no date.
pub(crate) fn utc(ms: i64) -> String {
    date_and_time(ms).map_or_else(|| ms.to_string(), |text| text + " UTC")
}

fn date_and_time(ms: i64) -> Option<String> {
    Some(Timestamp::from_second(ms / 1000).ok()?.strftime("%Y-%m-%d %H:%M:%S").to_string())
}

/// Parses a time as the commands do, or as a page shows it in any zone.
pub(crate) fn parse_time(text: &str) -> anyhow::Result<i64> {
    timestamp(text.trim())
}

/// Users' text for one line of a page: shortened, and without characters that reorder its neighbours.
pub(crate) fn shown(text: &str) -> String {
    match text.char_indices().nth(LETTERS_MAX) {
        Some((end, _)) => printable(&text[..end]) + "…",
        None => printable(text),
    }
}

const LETTERS_MAX: usize = 600;
const LISTED_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_milliseconds_and_can_be_pasted_in_any_zone() {
        let (ms, in_utc) = (1_700_000_000_007_i64, "2023-11-14 22:13:20.007 UTC");
        let html = time(ms).html.into_string();
        assert!(html.contains(in_utc) && html.contains("2023-11-14T22:13:20.007Z"), "{html}");
        for text in [in_utc, "2023-11-15 03:43:20.007 +05:30", "2023-11-14 14:13:20.007 -08:00"] {
            assert_eq!(parse_time(text).expect(text), ms);
        }
        assert_eq!(time(i64::MAX).html.into_string(), i64::MAX.to_string());
    }

    #[test]
    fn only_json_has_the_slash_before_a_host() {
        let cell = host("/127.0.0.1");
        assert_eq!(cell.json, "/127.0.0.1");
        assert_eq!(cell.html.into_string(), "<code>127.0.0.1</code>");
    }

    #[test]
    fn names_stay_text_and_numbers_stay_exact() {
        let html = group("<script>\u{202e}\"").html.into_string();
        assert!(!html.contains("<script") && !html.contains('\u{202e}'), "{html}");
        let large = count(9_007_199_254_740_993);
        assert_eq!(large.json.to_string(), "9007199254740993");
        assert_eq!(large.html.into_string(), "9,007,199,254,740,993");
        assert_eq!((bytes(-1).json, utc(i64::MAX)), (Value::Null, i64::MAX.to_string()));
    }
}
