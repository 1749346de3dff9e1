//! HTTP messages and their headers.

use hyper::StatusCode;
use hyper::header::{self, HeaderMap};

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

pub(crate) fn wants_json(headers: &HeaderMap) -> bool {
    let names_json = |name| header_text(headers, name).is_some_and(|it| it.contains("/json"));
    names_json(header::ACCEPT) || names_json(header::CONTENT_TYPE)
}
