//! HTTP messages and their headers.

use std::net::IpAddr;
use std::time::Duration;

use hyper::header::{self, HeaderMap};
use hyper::{StatusCode, Uri};

/// How long a request may wait for a worker.
pub(crate) const QUEUE_LIMIT: Duration = Duration::from_secs(10);

pub(crate) type HttpRequest = hyper::Request<Vec<u8>>;

pub(crate) type HttpResponse = hyper::Response<Vec<u8>>;

pub(crate) fn http_response(status: StatusCode, content_type: &str, body: Vec<u8>) -> HttpResponse {
    let mut response = HttpResponse::new(body);
    *response.status_mut() = status;
    with_header(response, header::CONTENT_TYPE, content_type)
}

pub(crate) fn with_header(
    mut response: HttpResponse,
    name: header::HeaderName,
    value: &str,
) -> HttpResponse {
    if let Ok(value) = value.parse() {
        response.headers_mut().insert(name, value);
    }
    response
}

pub(crate) fn header_text(headers: &HeaderMap, name: impl header::AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

pub(crate) fn cookie_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok());
    let mut pairs = lines.flat_map(|it| it.split(';')).filter_map(|it| it.split_once('='));
    pairs.find(|pair| pair.0.trim() == name).map(|(_, value)| value)
}

pub(crate) fn wants_json(headers: &HeaderMap) -> bool {
    let names_json = |name| header_text(headers, name).is_some_and(|it| it.contains("/json"));
    names_json(header::ACCEPT) || names_json(header::CONTENT_TYPE)
}

/// Whether nobody on the network can read what is sent to this URL.
pub(crate) fn is_private(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback = host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback());
    url.scheme_str() == Some("https") || host == "localhost" || is_loopback
}
