//! Denials, users, ACLs and quotas. Users and quotas are changed by the commands that are shown.

use std::sync::Arc;

use anyhow::Result;
use client::cluster::Cluster;
use client::conn::code_of;
use client::times::now_ms;
use client::users::User;
use client::{acl_words, quotas};
use maud::{Html, html};
use operations::words::span;
use wire::error_code::ErrorCode;
use wire::msg::describe_facts::DenialFacts;

use super::clients::{Activity, named};
use crate::failure::needing;
use crate::request::Request;
use crate::response::Response;
use crate::url::Url;
use crate::view::{Cell, Page, Table, Tone, cell, command_line};
use crate::viewer::{Source, Viewer};

fn tabs(title: &str) -> Page {
    Page::new(title)
        .tab("Denials", Url::of(&["security"]))
        .tab("Users", Url::of(&["security", "users"]))
        .tab("ACLs", Url::of(&["security", "acls"]))
        .tab("Quotas", Url::of(&["security", "quotas"]))
}

pub(crate) fn denials(request: &Request<'_>) -> Result<Response> {
    let activity = request.cached::<Activity>()?;
    let (logins, denied): (Vec<&DenialFacts>, Vec<&DenialFacts>) =
        activity.denials.iter().partition(|it| it.operation == "LOGIN");
    // Only an authorizer denies. A user who may not see denials must not cause one here.
    let lacks_authorizer = denied.is_empty()
        && activity.unavailable.is_none()
        && request.cached::<Acls>().is_ok_and(|it| it.0.is_none());
    let has_denials = !denied.is_empty();
    let denied = Table::new("denials", "Denied requests", denied)
        .column("principal", "Principal", |it| named(&it.principal).note(&it.host))
        .column("host", "", |it| cell::text(&it.host))
        .column("operation", "Operation", |it| cell::text(&it.operation).badge(Tone::Bad))
        .column("resource_type", "", |it| cell::text(&it.resource_type))
        .column("resource", "Resource", |it| {
            cell::code(&it.resource).note(&it.resource_type.to_lowercase())
        })
        .number("count", "Times", |it| cell::count(it.count))
        .number("last_ms", "Last", |it| ago(it.last_ms))
        .column("allow_command", "To allow it", |it| {
            let words =
                acl_words::allowing(&it.principal, &it.operation, &it.resource_type, &it.resource);
            cell::maybe(words.map(|words| request.command(words)), |it| {
                Cell::new(&*it, command_line(&it))
            })
        })
        .filtered_by(|it| format!("{} {} {} {}", it.principal, it.host, it.operation, it.resource))
        .empty(match lacks_authorizer {
            true => no_authorizer(),
            false => html! { "The ACLs have denied no request since the nodes started." },
        });
    let logins = Table::new("failed_logins", "Failed logins", logins)
        .column("principal", "Name tried", |it| named(&it.principal))
        .column("host", "Host", |it| cell::code(&it.host))
        .number("count", "Times", |it| cell::count(it.count))
        .number("last_ms", "Last", |it| ago(it.last_ms))
        .filtered_by(|it| format!("{} {}", it.principal, it.host))
        .empty(html! { "No login has failed since the nodes started." });
    let page = activity.page(tabs("Denials"), |page| {
        let mut page = page.table(request, denied);
        if has_denials {
            page = page.html(html! {
                p.faint {
                    "An ACL that denies overrides one that allows, so check "
                    a href=(Url::of(&["security", "acls"])) { "the ACLs" } " first."
                }
            });
        }
        page.table(request, logins)
    });
    Ok(page.into())
}

fn no_authorizer() -> Html {
    html! {
        "This cluster has no authorizer, so every client may do everything. "
        code { "odradek secure --help" } " shows how to set up logins and ACLs."
    }
}

fn ago(ms: i64) -> Cell {
    Cell::new(ms, html! { time title=(cell::utc(ms)) { (span((now_ms() - ms).max(0))) " ago" } })
}

/// A card with examples of commands, each with what it does.
fn examples(request: &Request<'_>, all: &[(&str, &str)]) -> Html {
    html! {
        section.card {
            header { h2 { "To change them" } }
            .body.examples {
                @for (what, words) in all {
                    p.faint { (what) }
                    (command_line(&request.command(words.split(' '))))
                }
            }
        }
    }
}

struct Users(Vec<User>);

impl Source for Users {
    fn collect(viewer: &Arc<Viewer>) -> Result<Self> {
        let mut users =
            client::users::describe(&mut Cluster::connect_briefly(viewer.access())?, &[])?;
        users.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Self(users))
    }
}

pub(crate) fn users(request: &Request<'_>) -> Result<Response> {
    let users = needing("DESCRIBE on the cluster", request.cached::<Users>())?;
    let table = Table::new("users", "SCRAM users", &users.0)
        .column("name", "User", |it| cell::text(&it.name))
        .column("mechanisms", "Logs in by", |it| match &it.logins {
            Ok(logins) => cell::list(logins.iter().map(|(name, _)| cell::text(name))),
            Err(why) => cell::unknown().note(&why.to_string()),
        })
        .column("", "Rights", |it| {
            cell::text("ACLs").link(&Url::of(&["security", "acls"]).with("acls.filter", &it.name))
        })
        .filtered_by(|it| it.name.clone())
        .empty(html! {
            "The cluster has no SCRAM user. Users with certificates, tokens or passwords in a file are not listed."
        });
    let examples = examples(
        request,
        &[
            ("Add a user, or set a password", "user set NAME"),
            ("Remove a user", "user remove NAME"),
        ],
    );
    let page = tabs("Users").table(request, table).html(examples);
    Ok(page.command(request.command(["user", "list"])).into())
}

/// `None` in a cluster without an authorizer.
struct Acls(Option<Vec<Rule>>);

struct Rule {
    /// User, permission, operation, resource and host.
    words: [String; 5],
    mistake: Option<String>,
    removal: Option<Url>,
}

impl Source for Acls {
    fn collect(viewer: &Arc<Viewer>) -> Result<Self> {
        let all = match client::acls::list(&mut Cluster::connect_briefly(viewer.access())?, None) {
            Err(error) if code_of(&error) == ErrorCode::SECURITY_DISABLED => return Ok(Self(None)),
            all => all?,
        };
        let rules = all.iter().map(|it| Rule {
            words: acl_words::in_words(it),
            mistake: acl_words::mistake(it),
            removal: super::acls::removal(it),
        });
        Ok(Self(Some(rules.collect())))
    }
}

pub(crate) fn acls(request: &Request<'_>) -> Result<Response> {
    let acls = needing("DESCRIBE on the cluster", request.cached::<Acls>())?;
    let has_authorizer = acls.0.is_some();
    let table = Table::new("acls", "ACLs", acls.0.iter().flatten())
        .column("user", "User or group", |it| cell::text(&it.words[0]))
        .column("permission", "Is", |it| {
            cell::text(&it.words[1]).badge(if it.words[1] == "denied" {
                Tone::Bad
            } else {
                Tone::Good
            })
        })
        .column("operation", "To", |it| cell::text(&it.words[2]))
        .column("resource", "Resource", |it| {
            cell::code(&it.words[3]).note(it.mistake.as_deref().unwrap_or_default())
        })
        .column("warning", "", |it| cell::maybe(it.mistake.as_deref(), cell::text))
        .column("host", "From", |it| {
            cell::text(if it.words[4].is_empty() { "*" } else { &it.words[4] })
        })
        .column("", "Actions", |it| {
            cell::maybe(it.removal.as_ref(), |url| {
                Cell::new("", html! { a.button.small href=(url) { "Remove" } })
            })
        })
        .filtered_by(|it| it.words.join(" "))
        .empty(html! {
            @if has_authorizer { "There is no ACL yet." } @else { (no_authorizer()) }
        });
    let page = tabs("ACLs").json("has_authorizer", has_authorizer).table(request, table);
    if !has_authorizer {
        return Ok(page.into());
    }
    let examples = examples(
        request,
        &[
            ("Let a user write to a topic", "acl allow NAME produce topic:TOPIC"),
            ("Let a user read it in a group", "acl allow NAME consume topic:TOPIC group:GROUP"),
            ("Let a token's group write to it", "acl allow Group:NAME produce topic:TOPIC"),
            ("Remove such a rule", "acl remove NAME produce topic:TOPIC"),
        ],
    );
    let page = page.live().button("Add an ACL", Url::of(&["security", "acls", "add"]));
    Ok(page.html(examples).command(request.command(["acl", "list"])).into())
}

/// Each limit with its entity and its key.
struct Quotas(Vec<(String, String, f64)>);

impl Source for Quotas {
    fn collect(viewer: &Arc<Viewer>) -> Result<Self> {
        let all = client::quotas::describe(&mut Cluster::connect_briefly(viewer.access())?, &[])?;
        let mut limits: Vec<(String, String, f64)> = Vec::new();
        for (holder, own) in all {
            limits.extend(
                own.into_iter().map(|(key, limit)| (quotas::entity_text(&holder), key, limit)),
            );
        }
        limits.sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
        Ok(Self(limits))
    }
}

pub(crate) fn quotas(request: &Request<'_>) -> Result<Response> {
    let quotas = needing("DESCRIBE_CONFIGS on the cluster", request.cached::<Quotas>())?;
    let table = Table::new("quotas", "Quotas", &quotas.0)
        .column("entity", "Applies to", |it| cell::code(&it.0))
        .column("key", "Quota", |it| cell::text(&it.1))
        .number("limit", "Limit for each broker", |it| {
            let html = match it.1.as_str() {
                "producer_byte_rate" | "consumer_byte_rate" => cell::bytes_per_s(it.2 as i64).html,
                "request_percentage" => html! { (it.2) " % of a core" },
                _ => html! { (it.2) "/s" },
            };
            Cell::new(it.2, html)
        })
        .filtered_by(|it| it.0.clone())
        .empty(html! { "There is no quota, so no client is throttled." });
    let examples = examples(
        request,
        &[
            ("Limit a user's traffic", "quota set user:NAME produce=10MiB consume=50MiB"),
            ("Remove a user's quotas", "quota remove user:NAME"),
        ],
    );
    let page = tabs("Quotas").table(request, table).html(examples);
    Ok(page.command(request.command(["quota", "list"])).into())
}
