//! A page: its heading, and its parts from top to bottom.

use hyper::StatusCode;
use maud::{Html, html};
use serde_json::{Map, Value};

use super::cell::{Cell, Tone};
use super::{Chart, Table};
use crate::request::Request;
use crate::url::Url;

pub(crate) struct Page {
    pub(crate) status: StatusCode,
    pub(crate) json: Map<String, Value>,
    pub(super) title: String,
    pub(super) about: Html,
    pub(super) crumbs: Vec<(String, Url)>,
    pub(super) buttons: Vec<(String, Url)>,
    pub(super) tabs: Vec<(String, Url)>,
    pub(super) parts: Vec<Html>,
    /// After how many seconds the script reloads the parts.
    pub(super) refresh_s: Option<u32>,
}

/// A value with its key in JSON and its label.
type Labelled = (&'static str, &'static str, Cell);

impl Page {
    pub(crate) fn new(title: impl Into<String>) -> Self {
        Self {
            status: StatusCode::OK,
            json: Map::new(),
            title: title.into(),
            about: html! {},
            crumbs: Vec::new(),
            buttons: Vec::new(),
            tabs: Vec::new(),
            parts: Vec::new(),
            refresh_s: None,
        }
    }

    /// A line below the title.
    pub(crate) fn about(self, about: Html) -> Self {
        Self { about, ..self }
    }

    /// Adds a link to a page above this page.
    pub(crate) fn crumb(mut self, label: &str, url: Url) -> Self {
        self.crumbs.push((label.to_owned(), url));
        self
    }

    /// Adds a button beside the title.
    pub(crate) fn button(mut self, label: &str, url: Url) -> Self {
        self.buttons.push((label.to_owned(), url));
        self
    }

    /// Adds a link to another view of the same thing. That of the request's path is marked.
    pub(crate) fn tab(mut self, label: &str, url: Url) -> Self {
        self.tabs.push((label.to_owned(), url));
        self
    }

    pub(crate) fn live(self) -> Self {
        self.refresh_every(5)
    }

    pub(crate) fn refresh_every(self, seconds: u32) -> Self {
        Self { refresh_s: Some(seconds), ..self }
    }

    /// Adds a field that is only in JSON.
    pub(crate) fn json(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.json.insert(key.to_owned(), value.into());
        self
    }

    /// Adds a part that is only in HTML.
    pub(crate) fn html(mut self, part: Html) -> Self {
        self.parts.push(part);
        self
    }

    /// Adds a card with a title and any content.
    pub(crate) fn card(self, key: &str, title: &str, content: Cell) -> Self {
        let html =
            html! { section.card #(key) { header { h2 { (title) } } .body { (content.html) } } };
        self.json(key, content.json).html(html)
    }

    pub(crate) fn notice(self, tone: Tone, text: Html) -> Self {
        self.html(html! { p.notice.(tone.class()) { (text) } })
    }

    /// Adds a row of the few figures that matter most.
    pub(crate) fn figures(self, figures: impl IntoIterator<Item = Labelled>) -> Self {
        let (page, list) = self.labelled(figures);
        page.html(html! { dl.figures { (list) } })
    }

    /// Adds a card with a list of labelled values.
    pub(crate) fn facts(self, title: &str, facts: impl IntoIterator<Item = Labelled>) -> Self {
        let (page, list) = self.labelled(facts);
        page.html(html! { section.card { header { h2 { (title) } } dl.facts { (list) } } })
    }

    fn labelled(mut self, values: impl IntoIterator<Item = Labelled>) -> (Self, Html) {
        let mut items = Vec::new();
        for (key, label, cell) in values {
            items.push(html! { div { dt { (label) } dd { (cell.html) } } });
            self.json.insert(key.to_owned(), cell.json);
        }
        (self, html! { @for item in items { (item) } })
    }

    pub(crate) fn table<T>(self, request: &Request<'_>, table: Table<'_, T>) -> Self {
        let key = table.key();
        let (json, html) = table.render(request);
        self.json(key, json).html(html)
    }

    /// Adds charts side by side.
    pub(crate) fn charts(self, charts: impl IntoIterator<Item = Chart>) -> Self {
        let charts: Vec<_> = charts.into_iter().collect();
        let json: Map<_, _> = charts.iter().map(|it| (it.key.to_owned(), it.json())).collect();
        self.json("charts", json).html(html! { .charts { @for it in &charts { (it.html()) } } })
    }

    /// Adds the command line that does what this page does.
    pub(crate) fn command(self, command: String) -> Self {
        let html = command_line(&command);
        self.json("command", command).html(html)
    }

    /// Adds the parts of another page.
    pub(crate) fn append(mut self, other: Self) -> Self {
        self.json.extend(other.json);
        self.parts.extend(other.parts);
        self
    }

    pub(crate) fn failed(self, status: StatusCode, error: &anyhow::Error) -> Self {
        let text = format!("{error:#}");
        let html = html! { p.notice.bad role="alert" { (super::cell::shown(&text)) } };
        Self { status, ..self }.json("error", text).html(html)
    }
}

pub(crate) fn command_line(command: &str) -> Html {
    html! {
        .command {
            code { (command) }
            button.copy.scripted type="button" { "Copy" }
        }
    }
}
