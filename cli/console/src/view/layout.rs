//! The document around a page: navigation, heading, and the marks of stale data.

use std::sync::atomic::Ordering;

use maud::{DOCTYPE, Html, html};

use super::cell::{shown, time};
use super::{Page, command_line};
use crate::registry::is_present;
use crate::request::Request;
use crate::snapshot::HasMirrors;

pub(crate) fn document(request: &Request<'_>, page: &Page) -> Html {
    let is_outside = request.console.settings.has_logins() && request.viewer.user().is_none();
    // The script must not send a form again.
    let refresh_s = page.refresh_s.filter(|_| !request.is_post);
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (shown(&page.title)) " · Odradek" }
                link rel="icon" href="/icon.svg";
                link rel="stylesheet" href="/console.css";
                script src="/console.js" {}
            }
            body.outside[is_outside] {
                a.skip href="#main" { "Skip to the content" }
                (side(request, is_outside))
                main #main data-refresh=[refresh_s] {
                    (heading(request, page))
                    (notices(request))
                    @for part in &page.parts { (part) }
                    footer {
                        @if let Some(ms) = request.freshness.borrow().as_of_ms {
                            span { "As of " (time(ms).html) }
                        }
                        @if let Some(seconds) = refresh_s {
                            span.scripted.live { "Refreshes every " (seconds) " s" }
                        }
                    }
                }
                p.notice.bad #offline role="alert" hidden {
                    "The console does not respond, so this page is stale. It keeps trying."
                }
            }
        }
    }
}

fn side(request: &Request<'_>, is_outside: bool) -> Html {
    let first = request.path.first().map_or("", String::as_str);
    let has_schemas = first == "schemas" || is_present(request);
    let sections = SECTIONS.into_iter().filter(|it| has_schemas || it.0 != "Schemas");
    let has_mirrors = request.viewer.kept.get::<HasMirrors>().0.load(Ordering::Relaxed);
    let sections = sections.filter(|it| has_mirrors || first == "mirrors" || it.0 != "Mirrors");
    html! {
        header.side {
            a.brand href="/" { img src="/icon.svg" alt="" width="26" height="26"; "Odradek" }
            @if !is_outside {
                nav aria-label="Main" {
                    @for (label, paths, icon) in sections {
                        a href={ "/" (paths[0]) }
                            aria-current=[paths.contains(&first).then_some("page")] {
                            svg viewBox="0 0 20 20" aria-hidden="true" { path d=(icon) {} }
                            (label)
                        }
                    }
                }
            }
            .account {
                @if let Some(user) = request.viewer.user() {
                    span.user { a href="/account" { (shown(user)) } }
                    @if let Some(identity) = &request.viewer.identity { (groups(&identity.groups)) }
                    form method="post" action="/logout" { button.small { "Log out" } }
                }
                @if !is_outside && !request.may_change() {
                    span.badge.plain title=(request.console.settings.read_only_remedy()) {
                        "read only"
                    }
                }
                button.small.scripted #theme type="button" aria-label="Switch light and dark" { "◐" }
            }
        }
    }
}

/// The first of the user's groups. The page `/account` has all.
fn groups(all: &[String]) -> Html {
    let (first, rest) = all.split_at(all.len().min(3));
    html! {
        span.faint.memberships {
            @if all.is_empty() { "no groups" } @else { (shown(&first.join(", "))) }
            @if !rest.is_empty() { " and " (rest.len()) " more" }
        }
    }
}

fn heading(request: &Request<'_>, page: &Page) -> Html {
    let here = request.path_url();
    html! {
        header.heading {
            div {
                @if !page.crumbs.is_empty() {
                    nav.crumbs aria-label="Breadcrumbs" {
                        @for (label, url) in &page.crumbs { a href=(url) { (shown(label)) } }
                    }
                }
                h1 { (shown(&page.title)) }
                p.about { (page.about) }
            }
            .buttons { @for (label, url) in &page.buttons { a.button href=(url) { (label) } } }
        }
        @if !page.tabs.is_empty() {
            nav.tabs aria-label="Views" {
                @for (label, url) in &page.tabs {
                    a href=(url) aria-current=[(*url == here).then_some("page")] { (label) }
                }
            }
        }
    }
}

/// Always one element, so that the parts keep their places when the script compares two versions.
fn notices(request: &Request<'_>) -> Html {
    let outcome = request.params.get("done").and_then(|id| request.viewer.outcome(id));
    let gaps = &request.freshness.borrow().gaps;
    html! {
        .notices {
            @if let Some(outcome) = outcome {
                .notice.good role="status" {
                    p { (shown(&outcome.message)) }
                    (command_line(&outcome.command))
                }
            }
            @if let Some(right) = &request.missing_right {
                p.notice.warn #denied {
                    "This change needs " (shown(right)) ", which the ACLs do not give you."
                }
            }
            @if !gaps.is_empty() {
                .notice.warn #stale {
                    b { "Stale or incomplete" }
                    @for gap in gaps { p { (shown(gap)) } }
                }
            }
        }
    }
}

/// Each with its label, the first segments of its paths, and its icon.
const SECTIONS: [(&str, &[&str], &str); 9] = [
    ("Overview", &[""], "M2 10h4l2.5-6 3 12 2.5-6h4"),
    ("Nodes", &["nodes", "map", "moves"], "M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h1M6 14h1"),
    ("Topics", &["topics", "create-topic"], "M3 5h14M3 10h9M3 15h12"),
    ("Schemas", &["schemas"], "M7 3H5v5l-2 2 2 2v5h2M13 3h2v5l2 2-2 2v5h-2"),
    ("Groups", &["groups"], "M2 10h5l4-6h7M7 10h11M7 10l4 6h7"),
    ("Mirrors", &["mirrors"], "M10 2v16M7 6l-5 8h5zM13 6l5 8h-5z"),
    ("Clients", &["clients", "transactions"], "M3 4h14v9H3zM7 17h6M10 13v4"),
    ("Security", &["security"], "M10 2l6 2.5V10c0 3.5-2.5 6-6 8-3.5-2-6-4.5-6-8V4.5z"),
    ("Events", &["events"], "M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14M10 6v4l3 2"),
];
