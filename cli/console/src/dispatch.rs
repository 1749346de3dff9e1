//! The way of a request from its bytes to its page.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use client::conn::code_of;
use hyper::{Method, StatusCode, header};
use maud::html;
use wire::error_code::ErrorCode;

use crate::failure::{Failure, not_found, status_of};
use crate::http::{HttpRequest, HttpResponse, header_text, wants_json};
use crate::request::{Params, Request};
use crate::response::finish;
use crate::rights::Right;
use crate::snapshot::Snapshot;
use crate::state::Console;
use crate::view::Page;
use crate::{login, pages, url};

/// Responds to a request that the guard has passed. Blocks while it waits for the cluster.
pub(crate) fn respond(
    console: &Console,
    http: &HttpRequest,
    peer: std::net::IpAddr,
) -> HttpResponse {
    let mut request = Request {
        console,
        viewer: Arc::clone(&console.anonymous),
        path: Vec::new(),
        params: Params::default(),
        is_post: http.method() == Method::POST,
        wants_json: wants_json(http.headers()),
        freshness: <_>::default(),
    };
    let outcome = read(http, &mut request).and_then(|()| {
        match login::admit(http.headers(), peer, &mut request)? {
            Some(response) => Ok(response),
            None => serve(&mut request),
        }
    });
    outcome.unwrap_or_else(|error| match status_of(&error) {
        StatusCode::UNAUTHORIZED => login::rejected(http.headers(), &mut request, &error),
        status => finish(&request, error_page(status, &error).into()),
    })
}

/// Runs the request's route, within the rules of its row.
fn serve(request: &mut Request<'_>) -> Result<HttpResponse> {
    let (route, names) =
        pages::find(&request.path).ok_or_else(|| not_found("There is no page at this address"))?;
    ensure!(
        route.is_change || !request.is_post,
        Failure(StatusCode::METHOD_NOT_ALLOWED, "This address takes only GET".to_owned())
    );
    route.admit(&mut request.params, request.is_post)?;
    if route.right == Right::Status {
        request.viewer.cached::<Snapshot>()?.value.status()?;
    }
    Ok(finish(request, (route.handler)(request, &names)?))
}

fn read(http: &HttpRequest, request: &mut Request<'_>) -> Result<()> {
    request.path = url::segments(http.uri().path())?;
    request.params.add_encoded(http.uri().query().unwrap_or_default())?;
    if http.body().is_empty() {
        return Ok(());
    }
    // The parameters of a GET go into every link of its page.
    ensure!(request.is_post, "only a POST may have a body; put the parameters into the query");
    let kind = header_text(http.headers(), header::CONTENT_TYPE).unwrap_or_default();
    if kind.starts_with("application/json") {
        return request.params.add_json(http.body());
    }
    // curl labels every body as a form, unless it is given another type.
    ensure!(
        kind.starts_with("application/x-www-form-urlencoded") && !http.body().starts_with(b"{"),
        Failure(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "send a form, or a JSON object with Content-Type: application/json".to_owned()
        )
    );
    request.params.add_encoded(std::str::from_utf8(http.body()).context("the form is not UTF-8")?)
}

fn error_page(status: StatusCode, error: &anyhow::Error) -> Page {
    let title = match status {
        StatusCode::NOT_FOUND => "Not found",
        StatusCode::FORBIDDEN => "Not allowed",
        StatusCode::SERVICE_UNAVAILABLE => "Not available now",
        _ => "The request was rejected",
    };
    // Kafka's text for this code is about one broker, but the console has used the metadata.
    let unknown = anyhow::anyhow!("The topic or partition does not exist");
    let is_unknown = code_of(error) == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    let page = Page::new(title).failed(status, if is_unknown { &unknown } else { error });
    match status {
        StatusCode::SERVICE_UNAVAILABLE => page.live(),
        _ => page.html(html! { p { a href="/topics" { "Go to the topics" } } }),
    }
}
