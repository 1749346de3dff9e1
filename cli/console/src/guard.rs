//! Keeps other web sites from using a browser against the console.

use std::net::IpAddr;

use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{Method, StatusCode};

use crate::failure::Failure;
use crate::http::header_text;

/// Checks the head of a request, before its body is read. `hosts` are the names of this console.
pub(super) fn check(method: &Method, headers: &HeaderMap, hosts: &[String]) -> Result<(), Failure> {
    if ![Method::GET, Method::HEAD, Method::POST].contains(method) {
        let text = format!("The console takes GET and POST, not {:.20}", method.as_str());
        return Err(Failure(StatusCode::METHOD_NOT_ALLOWED, text));
    }
    if headers.get_all(header::HOST).iter().count() != 1 {
        let text = "A request must have exactly one Host header".to_owned();
        return Err(Failure(StatusCode::BAD_REQUEST, text));
    }
    let host = header_text(headers, header::HOST).unwrap_or_default();
    if !is_own(host, hosts) {
        let text = format!(
            "The console does not know the host name {host:.100}. Use its IP address, or add the \
             name to odradek.console.hosts (--host for odradek console)"
        );
        return Err(Failure(StatusCode::MISDIRECTED_REQUEST, text));
    }
    // A link from elsewhere may open a page, but no other site may load one unseen.
    let is_navigation = method != Method::POST
        && header_text(headers, "sec-fetch-dest").is_none_or(|dest| dest == "document");
    let is_other_site = header_text(headers, "sec-fetch-site")
        .is_some_and(|site| !matches!(site, "same-origin" | "none"));
    // The scheme may differ, behind a proxy that ends TLS. A proxy may also drop the port from `Host`,
    // and then only the browser knows whether it is the same.
    let is_same_port = header_text(headers, "sec-fetch-site") == Some("same-origin");
    let is_host = |authority: &str| {
        let name = authority.rsplit_once(':').filter(|_| is_same_port).map(|(name, _)| name);
        name.into_iter().chain([authority]).any(|it| it.eq_ignore_ascii_case(host))
    };
    let is_other_origin = headers.get(header::ORIGIN).is_some_and(|origin| {
        let origin = origin.to_str().ok().and_then(|it| it.split_once("://"));
        origin.is_none_or(|(_, authority)| !is_host(authority))
    });
    match is_other_origin || is_other_site && !is_navigation {
        true => Err(Failure(
            StatusCode::FORBIDDEN,
            "The request comes from another web site. A proxy must pass on the Host header with its \
             port; in nginx, that is $http_host".into(),
        )),
        false => Ok(()),
    }
}

/// Any site can point a name of its own at this machine (DNS rebinding), but not an IP address.
fn is_own(host: &str, hosts: &[String]) -> bool {
    let Some(authority) = host.parse::<Authority>().ok().filter(|_| !host.contains('@')) else {
        return false;
    };
    let name = authority.host().trim_matches(['[', ']']);
    name.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || hosts.iter().any(|own| own.eq_ignore_ascii_case(name))
}

pub(super) fn add_headers(headers: &mut HeaderMap) {
    for (name, value) in HEADERS {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
}

/// The header that says what a client can do about an error.
pub(super) fn advice(status: StatusCode, takes_post: bool) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = match status {
        StatusCode::METHOD_NOT_ALLOWED if takes_post => (header::ALLOW, "GET, HEAD, POST"),
        StatusCode::METHOD_NOT_ALLOWED => (header::ALLOW, "GET, HEAD"),
        // A failed login counts for a minute.
        StatusCode::TOO_MANY_REQUESTS => (header::RETRY_AFTER, "60"),
        // As often as a live page refreshes.
        StatusCode::SERVICE_UNAVAILABLE => (header::RETRY_AFTER, "5"),
        _ => return None,
    };
    Some((name, HeaderValue::from_static(value)))
}

const HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, browsers would send forms with `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
    ("vary", "Accept"),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn status(method: Method, headers: &[(&'static str, &'static str)]) -> u16 {
        let pair = |it: &(_, _)| (HeaderName::from_static(it.0), HeaderValue::from_static(it.1));
        let checked = check(&method, &headers.iter().map(pair).collect(), &["own".to_owned()]);
        checked.map_or_else(|failure| failure.0.as_u16(), |()| 200)
    }

    #[test]
    fn only_addresses_and_own_names_are_hosts() {
        for host in ["127.0.0.1:1", "[::1]:1", "localhost", "OWN:1", "10.0.0.1"] {
            assert_eq!(status(Method::GET, &[("host", host)]), 200, "{host}");
        }
        for host in ["other:1", "localhost.other", "other@127.0.0.1", ""] {
            assert_eq!(status(Method::GET, &[("host", host)]), 421, "{host}");
        }
        assert_eq!(status(Method::PUT, &[("host", "own")]), 405);
    }

    #[test]
    fn another_site_can_only_link_to_a_page() {
        let host = ("host", "own:1");
        assert_eq!(status(Method::POST, &[host]), 200);
        assert_eq!(status(Method::POST, &[host, ("origin", "https://own:1")]), 200);
        for origin in ["http://own:2", "http://other", "null"] {
            assert_eq!(status(Method::POST, &[host, ("origin", origin)]), 403, "{origin}");
        }
        let (site, dest) = (("sec-fetch-site", "same-site"), "sec-fetch-dest");
        assert_eq!(status(Method::GET, &[host, site, (dest, "document")]), 200);
        assert_eq!(status(Method::GET, &[host, site, (dest, "image")]), 403);
        assert_eq!(status(Method::POST, &[host, site, (dest, "document")]), 403);
    }

    #[test]
    fn a_request_has_exactly_one_host() {
        assert_eq!(status(Method::GET, &[]), 400);
        assert_eq!(status(Method::GET, &[("host", "own"), ("host", "own")]), 400);
    }

    #[test]
    fn a_host_may_lack_its_port_if_the_browser_reports_the_same_origin() {
        let (host, same) = (("host", "own"), ("sec-fetch-site", "same-origin"));
        assert_eq!(status(Method::POST, &[host, ("origin", "https://own:8443"), same]), 200);
        assert_eq!(status(Method::POST, &[host, ("origin", "https://own:8443")]), 403);
        assert_eq!(status(Method::POST, &[host, ("origin", "https://other:8443"), same]), 403);
    }

    #[test]
    fn a_temporary_error_says_when_to_retry() {
        for status in [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE] {
            assert_eq!(advice(status, false).map(|it| it.0), Some(header::RETRY_AFTER));
        }
        assert_eq!(advice(StatusCode::FORBIDDEN, false), None);
    }
}
