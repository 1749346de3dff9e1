//! A topic's configuration.

use anyhow::Result;
use client::configs::{self, Entry, Resource, Source};
use cold::Sort as _;
use maud::{Markup, html};

use super::frame;
use crate::failure::needing;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Cell, Table, Tone, cell};

pub(crate) fn settings(request: &Request<'_>, topic: &str) -> Result<Response> {
    let entries = configs::describe(&mut request.cluster()?, &Resource::Topic(topic.to_owned()));
    let entries = needing("DESCRIBE_CONFIGS on the topic", entries)?;
    let (own, mut others): (Vec<_>, Vec<_>) = entries.into_iter().partition(is_own);
    others.cold_sort_by_key(|it| it.source == Source::DEFAULT);
    let own = table("overrides", "Set for this topic", topic, own)
        .empty(html! { "None. This topic has the brokers' defaults." });
    let page = frame(topic).live().button("Alter", Url::of(&["topics", topic, "alter"]));
    let page = page.table(request, own);
    Ok(page.table(request, table("inherited", "Inherited", topic, others)).into())
}

fn is_own(entry: &Entry) -> bool {
    entry.source == Source::DYNAMIC_TOPIC
}

/// The value that a key has if the topic does not set it, in the unit of the topic's key.
pub(super) fn inherited(entry: &Entry) -> Option<String> {
    if !is_own(entry) {
        return entry.value.clone();
    }
    let synonym = entry.synonyms.iter().find(|it| it.source != Source::DYNAMIC_TOPIC)?;
    let value = synonym.value.as_deref()?;
    let unit_ms = match synonym.name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return Some(value.to_owned()),
    };
    Some(value.trim().parse::<i64>().ok()?.saturating_mul(unit_ms).max(-1).to_string())
}

/// A value, with its meaning if it is a long time or a large size.
pub(super) fn value(name: &str, value: Option<&str>) -> Cell {
    let Some(text) = value else { return cell::unknown() };
    let meaning = match text.parse::<i64>() {
        Ok(-1) if name.starts_with("retention.") => html! { "no limit" },
        Ok(i64::MAX) => html! { "no limit" },
        Ok(ms @ 1_000..) if name.ends_with(".ms") => cell::duration(ms).html,
        Ok(bytes @ 1_024..) if name.ends_with(".bytes") => cell::bytes(bytes).html,
        _ => return cell::code(text),
    };
    Cell::new(text, html! { (cell::code(text).html) " " span.faint { (meaning) } })
}

/// Documentation marks code with backticks.
fn with_code(text: &str) -> Markup {
    let text = cell::shown(text);
    let parts = text.split('`').zip([false, true].into_iter().cycle());
    html! { @for (part, is_code) in parts { @if is_code { code { (part) } } @else { (part) } } }
}

fn table<'a>(key: &'static str, title: &str, topic: &'a str, rows: Vec<Entry>) -> Table<'a, Entry> {
    let has_own = rows.iter().any(is_own);
    let table = Table::new(key, title, rows)
        .limit(100)
        .filtered_by(|it| it.name.clone())
        .column("name", "Key", |it| {
            let help = it.documentation.as_deref().and_then(|text| text.split(". ").next());
            let help =
                html! { @if let Some(help) = help { small.setting-help { (with_code(help)) } } };
            Cell::new(it.name.as_str(), html! { (cell::code(&it.name).html) (help) })
        })
        .column("value", "Value", |it| value(&it.name, it.value.as_deref()));
    let table = match has_own {
        true => table.column("default", "Default", |it| value(&it.name, inherited(it).as_deref())),
        false => table.column("source", "Source", |it| match it.source == Source::DEFAULT {
            true => Cell::new(it.source.name(), html! { span.faint { "default" } }),
            false => Cell::new(it.source.name(), html! { "broker" }).badge(Tone::Plain),
        }),
    };
    table.column("", "Actions", move |it| {
        let alter = Url::of(&["topics", topic, "alter"]);
        let set = format!("{}={}", it.name, it.value.as_deref().unwrap_or_default());
        let links = html! {
            .buttons {
                a.button.small href=(alter.clone().with("configs", set)) { "Change" }
                @if is_own(it) {
                    a.button.small href=(alter.with("delete_configs", &it.name)) { "Reset" }
                }
            }
        };
        Cell::new("", links)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::configs::Synonym;

    #[test]
    fn backticks_become_code() {
        assert_eq!(with_code("a `<b>` c").into_string(), "a <code>&lt;b&gt;</code> c");
    }

    #[test]
    fn a_default_in_hours_is_given_in_milliseconds() {
        let synonym = |name: &str, value: &str, source| Synonym {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source,
        };
        let entry = Entry {
            name: "retention.ms".to_owned(),
            value: Some("5".to_owned()),
            source: Source::DYNAMIC_TOPIC,
            sensitive: false,
            read_only: false,
            synonyms: vec![
                synonym("retention.ms", "5", Source::DYNAMIC_TOPIC),
                synonym("log.retention.hours", "168", Source::DEFAULT),
            ],
            documentation: None,
        };
        assert_eq!(inherited(&entry).as_deref(), Some("604800000"));
    }
}
