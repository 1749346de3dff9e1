//! What the pages of subjects share.

use anyhow::{Context, Result};
use client::cause::Cause;
use client::registry::{Entry, Registry};

use crate::pages::records::indented;
use crate::readers::Turn;
use crate::registry::{Presence, explained};
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Cell, Page, cell};

/// Builds a page from what the registry shows this user now. Nothing is cached.
pub(super) fn respond(
    request: &Request<'_>,
    page: &dyn Fn(&mut Registry) -> Result<Page>,
) -> Result<Response> {
    // Schemas can take as much memory as records.
    let _turn = Turn::take(request.shared())?;
    let settings = &request.console.settings.registry;
    let page = page(&mut settings.client(request.access())?);
    let page = page.map_err(|error| explained(settings, error))?;
    request.shared::<Presence>().set(true);
    Ok(page.into())
}

pub(super) fn frame(title: &str) -> Page {
    Page::new(title).crumb("Schemas", Url::of(&["schemas"]))
}

/// A subject's versions, in order.
pub(super) struct Versions {
    pub(super) all: Vec<i32>,
    live: Vec<i32>,
}

impl Versions {
    pub(super) fn of(registry: &mut Registry, subject: &str) -> Result<Self> {
        let history = registry.history(subject)?;
        let all = history.iter().map(|it| it.0).collect();
        let live = history.iter().filter(|(_, is_deleted)| !is_deleted).map(|it| it.0).collect();
        Ok(Self { all, live })
    }

    /// The version that a path or a parameter names, by default the latest.
    pub(super) fn named(&self, text: Option<&str>) -> Result<i32> {
        let Some(text) = text.filter(|it| *it != "latest") else {
            return self.live.last().or(self.all.last()).copied().context("it has no version");
        };
        let number = text.parse::<i32>().ok().filter(|it| *it > 0);
        number
            .with_context(|| format!("a version is a number from 1 or latest, but not {text:.40}"))
    }

    pub(super) fn before(&self, version: i32) -> Option<i32> {
        self.all[..self.all.partition_point(|it| *it < version)].last().copied()
    }

    pub(super) fn is_deleted(&self, version: i32) -> Cell {
        cell::yes_no(self.live.binary_search(&version).is_err())
    }
}

pub(super) fn subject_cell(subject: &str) -> Cell {
    cell::text(subject).link(&Url::subject(subject))
}

pub(super) fn version_cell(subject: &str, version: i32) -> Cell {
    cell::plain(i64::from(version)).link(&Url::version(subject, version))
}

/// The compatibility level in force. It needs a right that readers of schemas often lack.
pub(super) fn level(request: &Request<'_>, registry: &mut Registry, subject: Option<&str>) -> Cell {
    match registry.effective_level(subject) {
        Err(error) if Cause::of(&error) == Cause::Denied => {
            cell::unknown().note("needs DESCRIBE_CONFIGS")
        }
        level => {
            let level = request.optional("The compatibility level", level);
            cell::maybe(level.as_deref(), cell::text)
        }
    }
}

/// The schema for people, within a limit.
pub(super) fn pretty(request: &Request<'_>, entry: &Entry) -> String {
    let text = entry.definition.text.trim_end();
    let Some((end, _)) = text.char_indices().nth(LETTERS_MAX) else {
        return indented(text).unwrap_or_else(|| text.to_owned());
    };
    request.gap(format!(
        "This page has the first {LETTERS_MAX} characters of version {}. Use odradek schema show.",
        entry.version
    ));
    text[..end].to_owned()
}

const LETTERS_MAX: usize = 1 << 20;
