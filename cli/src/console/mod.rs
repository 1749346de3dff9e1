//! The web console: a Kafka client that acts as the user who has logged in, and has no rights of
//! its own.
//!
//! ```text
//! server ─▶ guard ─▶ login ─▶ pages ─▶ view ─▶ HTML or JSON
//!                               └─▶ viewer: cache ─▶ crate::client ─▶ the cluster
//! ```
//!
//! `server` does the I/O on one thread, and runs each request on one of a few others. It shares
//! nothing with the broker's cores, and sends no request to the cluster while no page is open.

mod action;
mod assets;
mod cache;
mod claim;
mod guard;
mod login;
mod pages;
mod readers;
mod request;
mod response;
mod server;
mod settings;
mod snapshot;
mod view;
mod viewer;

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use hyper::header::{self, HeaderMap};
use hyper::{Method, StatusCode};
use maud::html;
use wire::error_code::ErrorCode;

use self::cache::ByType;
use self::login::{Mechanisms, Sessions};
use self::request::{Params, Request};
use self::response::{Failure, Response, status_of};
pub(crate) use self::server::Listener;
pub(crate) use self::settings::{DEFAULT_ADDRESS, NodeConsole, Settings};
use self::view::{Page, Url, layout};
use self::viewer::Viewer;
use crate::client::conn::code_of;

type HttpRequest = hyper::Request<Vec<u8>>;
type HttpResponse = hyper::Response<Vec<u8>>;

struct Console {
    settings: Settings,
    sessions: Sessions,
    mechanisms: Mechanisms,
    /// The one viewer of a cluster without logins. With logins it sees only the login page.
    anonymous: Arc<Viewer>,
    shared: ByType,
}

impl Console {
    fn new(settings: Settings, port: u16) -> Self {
        let anonymous = Viewer::new(settings.access.clone());
        let mechanisms = Mechanisms::new(&settings.mechanisms, &settings.plain_users);
        Self {
            sessions: Sessions::new(port),
            mechanisms,
            anonymous,
            shared: ByType::default(),
            settings,
        }
    }

    /// Responds to a request that [`guard::check`] has passed. Blocks while it waits for the cluster.
    fn respond(&self, http: &HttpRequest, peer: std::net::IpAddr) -> HttpResponse {
        let mut request = Request {
            console: self,
            viewer: Arc::clone(&self.anonymous),
            path: Vec::new(),
            params: Params::default(),
            is_post: http.method() == Method::POST,
            wants_json: wants_json(http.headers()),
            freshness: <_>::default(),
        };
        let outcome = read(http, &mut request).and_then(|()| {
            match login::admit(http.headers(), peer, &mut request)? {
                Some(response) => Ok(response),
                None => Ok(finish(&request, pages::respond(&request)?)),
            }
        });
        outcome.unwrap_or_else(|error| match status_of(&error) {
            StatusCode::UNAUTHORIZED => login::rejected(http.headers(), &mut request, &error),
            status => finish(&request, error_page(status, &error).into()),
        })
    }

    /// Ends old sessions, and frees what no open page needs.
    fn expire(&self) {
        self.anonymous.release_if_idle();
        self.sessions.expire();
    }
}

fn read(http: &HttpRequest, request: &mut Request<'_>) -> Result<()> {
    for segment in http.uri().path().split('/').filter(|it| !it.is_empty()) {
        request.path.push(Url::name_in(&request::decode(segment)?).to_owned());
    }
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

fn finish(request: &Request<'_>, response: Response) -> HttpResponse {
    match response {
        Response::Page(page) if request.wants_json => {
            let (mut json, freshness) = (page.json, request.freshness.borrow());
            json.insert("stale".to_owned(), freshness.gaps.clone().into());
            json.extend(freshness.as_of_ms.map(|ms| ("as_of_ms".to_owned(), ms.into())));
            let text = serde_json::Value::Object(json).to_string() + "\n";
            http_response(page.status, "application/json", text.into())
        }
        Response::Page(page) => {
            let html = layout::document(request, &page).into_string();
            http_response(page.status, "text/html; charset=utf-8", html.into())
        }
        Response::Redirect(url) => {
            let response = http_response(StatusCode::SEE_OTHER, "text/plain", Vec::new());
            with_header(response, header::LOCATION, &url.to_string())
        }
        Response::Download { name, bytes } => {
            let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
            let name = name.replace(|letter| !is_plain(letter), "_");
            let response = http_response(StatusCode::OK, "application/octet-stream", bytes);
            let disposition = format!("attachment; filename=\"{name}\"");
            with_header(response, header::CONTENT_DISPOSITION, &disposition)
        }
    }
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

fn http_response(status: StatusCode, content_type: &str, body: Vec<u8>) -> HttpResponse {
    let mut response = HttpResponse::new(body);
    *response.status_mut() = status;
    with_header(response, header::CONTENT_TYPE, content_type)
}

fn with_header(mut response: HttpResponse, name: header::HeaderName, value: &str) -> HttpResponse {
    if let Ok(value) = value.parse() {
        response.headers_mut().insert(name, value);
    }
    response
}

fn header_text(headers: &HeaderMap, name: impl header::AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

fn wants_json(headers: &HeaderMap) -> bool {
    let names_json = |name| header_text(headers, name).is_some_and(|it| it.contains("/json"));
    names_json(header::ACCEPT) || names_json(header::CONTENT_TYPE)
}
