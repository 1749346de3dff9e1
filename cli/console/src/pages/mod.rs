//! The routes. Those of the first table only read, and take GET. Those of the second are
//! [changes](crate::action), and take GET and POST.

mod clients;
mod events;
mod groups;
mod nodes;
mod overview;
mod records;
mod security;
mod tier;
mod topics;

use anyhow::Result;
use hyper::StatusCode;

use crate::failure::{Failure, not_found};
use crate::request::Request;
use crate::response::Response;

pub(super) fn respond(request: &Request<'_>) -> Result<Response> {
    let path: Vec<_> = request.path.iter().map(String::as_str).collect();
    if let Some(response) = change(request, &path) {
        return response;
    }
    if request.is_post {
        let text = "This address takes only GET".to_owned();
        return Err(Failure(StatusCode::METHOD_NOT_ALLOWED, text).into());
    }
    match path[..] {
        [] => overview::show(request),
        ["events"] => events::list(request),
        ["nodes"] => nodes::list(request),
        ["nodes", id] => nodes::show(request, id),
        ["map"] => nodes::map(request),
        ["moves"] => nodes::moves(request),
        ["topics"] => topics::list(request),
        ["topics", topic] => topics::show(request, topic),
        ["topics", topic, "settings"] => topics::settings(request, topic),
        ["topics", topic, "producers"] => topics::producers(request, topic),
        ["topics", topic, "records"] => records::list(request, topic),
        ["topics", topic, "records", partition, offset] => {
            records::show(request, topic, partition, offset)
        }
        ["groups"] => groups::list(request),
        ["groups", group] => groups::show(request, group),
        ["groups", group, "stuck"] => groups::stuck(request, group),
        ["groups", group, "dead-letters"] => groups::dead_letters(request, group),
        ["clients"] => clients::list(request),
        ["transactions"] => clients::transactions(request),
        ["security"] => security::denials(request),
        ["security", "users"] => security::users(request),
        ["security", "acls"] => security::acls(request),
        ["security", "quotas"] => security::quotas(request),
        _ => Err(not_found("There is no page at this address")),
    }
}

fn change(request: &Request<'_>, path: &[&str]) -> Option<Result<Response>> {
    Some(match *path {
        ["nodes", id, "drain"] => nodes::drain(request, id),
        ["nodes", id, "uncordon"] => nodes::uncordon(request, id),
        ["moves", "balance"] => nodes::balance(request),
        ["moves", "cancel"] => nodes::cancel(request),
        ["create-topic"] => topics::create(request),
        ["topics", topic, "alter"] => topics::alter(request, topic),
        ["topics", topic, "delete"] => topics::delete(request, topic),
        ["topics", topic, "send"] => records::send(request, topic),
        ["topics", topic, "records", partition, offset, "resend"] => {
            records::resend(request, topic, partition, offset)
        }
        ["groups", group, "reset"] => groups::reset(request, group),
        ["groups", group, "delete"] => groups::delete(request, group),
        ["groups", group, "release"] => groups::release(request, group),
        ["groups", group, "replay"] => groups::replay(request, group),
        _ => return None,
    })
}
