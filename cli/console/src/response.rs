//! What a page returns, and its form in HTTP.

use hyper::{StatusCode, header};

use crate::http::{HttpResponse, http_response, with_header};
use crate::links;
use crate::request::Request;
use crate::url::Url;
use crate::view::{Page, layout};

pub(super) enum Response {
    Page(Box<Page>),
    Redirect(Url),
    /// A file that the browser saves, and never shows.
    Download {
        name: String,
        bytes: Vec<u8>,
    },
}

impl From<Page> for Response {
    fn from(page: Page) -> Self {
        Self::Page(Box::new(page))
    }
}

pub(crate) fn finish(request: &Request<'_>, response: Response) -> HttpResponse {
    finish_without(request, response, &|_| false)
}

/// Like [`finish`], but leaves out the buttons whose path `is_denied`.
pub(crate) fn finish_without(
    request: &Request<'_>,
    response: Response,
    is_denied: &dyn Fn(&str) -> bool,
) -> HttpResponse {
    let prefix = &request.console.settings.proxy.prefix;
    match response {
        Response::Page(page) if request.wants_json => {
            let (mut json, freshness) = (page.json, request.freshness.borrow());
            json.insert("stale".to_owned(), freshness.gaps.clone().into());
            json.extend(freshness.as_of_ms.map(|ms| ("as_of_ms".to_owned(), ms.into())));
            let text = serde_json::Value::Object(json).to_string() + "\n";
            http_response(page.status, "application/json", text.into())
        }
        Response::Page(page) => {
            let html =
                links::without_buttons(&layout::document(request, &page).into_string(), is_denied);
            let html = links::with_prefix(html, prefix);
            http_response(page.status, "text/html; charset=utf-8", html.into())
        }
        Response::Redirect(url) => {
            let response = http_response(StatusCode::SEE_OTHER, "text/plain", Vec::new());
            with_header(response, header::LOCATION, &format!("{prefix}{url}"))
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
