//! The style sheet, the script and the icon, which are part of the binary.

use hyper::StatusCode;

use crate::http::{HttpResponse, http_response};

pub(super) fn respond(path: &str) -> Option<HttpResponse> {
    let (content_type, text) = match path {
        "/console.css" => ("text/css; charset=utf-8", STYLES),
        "/console.js" => ("text/javascript; charset=utf-8", SCRIPTS),
        "/icon.svg" | "/favicon.ico" => ("image/svg+xml", include_str!("assets/icon.svg")),
        _ => return None,
    };
    Some(http_response(StatusCode::OK, content_type, text.into()))
}

const SCRIPTS: &str = concat!(include_str!("assets/console.js"), include_str!("assets/records.js"));
const STYLES: &str = concat!(
    include_str!("assets/console.css"),
    include_str!("assets/nodes.css"),
    include_str!("assets/records.css"),
);
