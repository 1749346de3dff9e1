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
    // The scheme may differ, behind a proxy that ends TLS.
    let is_other_origin = headers.get(header::ORIGIN).is_some_and(|origin| {
        let origin = origin.to_str().ok().and_then(|it| it.split_once("://"));
        origin.is_none_or(|(_, authority)| !authority.eq_ignore_ascii_case(host))
    });
    match is_other_origin || is_other_site && !is_navigation {
        true => Err(Failure(
            StatusCode::FORBIDDEN,
            "The request comes from another web site. A proxy must pass on the Host header".into(),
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
}
