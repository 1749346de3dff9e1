//! Tables of settings, and of their changes.

use client::configs::values::{Difference, Values};
use client::configs::{Entry, Resource, Source};
use maud::{Html, html};

use crate::request::Request;
use crate::url::Url;
use crate::view::{Cell, Page, Table, Tone, cell};

/// Adds a topic's or a broker's own settings, and those that it inherits. `alter` is its form.
pub(crate) fn settings(request: &Request<'_>, page: Page, values: Values<'_>, alter: &Url) -> Page {
    let (own, mut others): (Vec<&Entry>, Vec<&Entry>) =
        values.entries.iter().partition(|it| it.source.is_own(values.resource));
    others.sort_by_key(|it| (it.source == Source::DEFAULT, it.read_only));
    let (title, none) = match values.resource {
        Resource::Topic(_) => (
            "Set for this topic",
            "This topic has no settings of its own, so it uses the brokers' defaults.",
        ),
        _ => ("Set for this broker", "This broker has only the settings that it was started with."),
    };
    let own = table("overrides", title, own)
        .column("default", "Default", |it| value(&it.name, values.inherited(&it.name).as_deref()))
        .column("", "Actions", |it| actions(it, values.resource, alter))
        .empty(html! { (none) });
    let others = table("inherited", "Inherited", others)
        .column("source", "Source", |it| source(it.source))
        .column("", "Actions", |it| actions(it, values.resource, alter));
    page.live().button("Alter", alter.clone()).table(request, own).table(request, others)
}

pub(crate) fn changes(differences: Vec<Difference>) -> Table<'static, Difference> {
    Table::new("changes", "Changes", differences)
        .limit(1_000)
        .column("name", "Key", |it| cell::code(&it.name))
        .column("before", "Now", |it| value(&it.name, it.before.as_deref()))
        .column("after", "Afterwards", |it| value(&it.name, it.after.as_deref()))
}

fn table<'a>(key: &'static str, title: &str, rows: Vec<&'a Entry>) -> Table<'a, &'a Entry> {
    Table::new(key, title, rows)
        .limit(100)
        .filtered_by(|it| it.name.clone())
        .column("name", "Key", |it| {
            let help = it.documentation.as_deref().and_then(|text| text.split(". ").next());
            let help =
                html! { @if let Some(help) = help { small.setting-help { (with_code(help)) } } };
            Cell::new(it.name.as_str(), html! { (cell::code(&it.name).html) (help) })
        })
        .column("value", "Value", |it| match it.sensitive {
            true => cell::unknown().note("hidden"),
            false => value(&it.name, it.value.as_deref()),
        })
        .column("is_read_only", "", |it| cell::yes_no(it.read_only))
}

fn source(source: Source) -> Cell {
    if source == Source::DEFAULT {
        return Cell::new(source.name(), html! { span.faint { "default" } });
    }
    let label = if source.is_own(&Resource::BrokerDefault) { "all brokers" } else { "broker" };
    Cell::new(source.name(), html! { (label) }).badge(Tone::Plain)
}

fn actions(entry: &Entry, resource: &Resource, alter: &Url) -> Cell {
    let is_broker = matches!(resource, Resource::Broker(_));
    if is_broker && entry.read_only {
        return Cell::new("", html! { span.faint { "set at the start" } });
    }
    let is_for_all = is_broker && entry.source.is_own(&Resource::BrokerDefault);
    let alter = if is_for_all { alter.clone().with("scope", "cluster") } else { alter.clone() };
    let change = alter.clone().with("key", &entry.name);
    let reset = alter.with("delete_configs", &entry.name).with("preview", true);
    let is_set = is_for_all || entry.source.is_own(resource);
    let links = html! {
        .buttons {
            @if !entry.sensitive { a.button.small href=(change) { "Change" } }
            @if is_set { a.button.small href=(reset) { "Reset" } }
        }
    };
    Cell::new("", links)
}

/// A value, with its meaning if it is a long time or a large size.
fn value(name: &str, value: Option<&str>) -> Cell {
    let Some(text) = value else { return cell::unknown() };
    let meaning = match text.parse::<i64>() {
        Ok(-1) if name.contains("retention.") => html! { "no limit" },
        Ok(i64::MAX) => html! { "no limit" },
        Ok(ms @ 1_000..) if name.ends_with(".ms") => cell::duration(ms).html,
        Ok(bytes @ 1_024..) if name.ends_with(".bytes") => cell::bytes(bytes).html,
        _ => return cell::code(text),
    };
    Cell::new(text, html! { (cell::code(text).html) " " span.faint.nowrap { "(" (meaning) ")" } })
}

/// Documentation marks code with backticks.
fn with_code(text: &str) -> Html {
    let text = cell::shown(text);
    let parts = text.split('`').zip([false, true].into_iter().cycle());
    html! { @for (part, is_code) in parts { @if is_code { code { (part) } } @else { (part) } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backticks_become_code() {
        assert_eq!(with_code("a `<b>` c").into_string(), "a <code>&lt;b&gt;</code> c");
    }
}
