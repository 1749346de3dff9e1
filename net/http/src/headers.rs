//! The headers that say who sends a request.

use std::net::IpAddr;

use base64::Engine;
use hyper::header::{self, HeaderMap};
use hyper::http::uri::Authority;

/// The user and password of Basic authentication.
#[must_use]
pub fn basic(headers: &HeaderMap) -> Option<(String, String)> {
    let encoded = credentials(headers, "basic")?;
    let bytes = base64::engine::general_purpose::STANDARD.decode(encoded).ok()?;
    let (user, password) = std::str::from_utf8(&bytes).ok()?.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}

/// The token of Bearer authentication.
#[must_use]
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    credentials(headers, "bearer")
}

fn credentials<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let value = std::str::from_utf8(headers.get(header::AUTHORIZATION)?.as_bytes()).ok()?;
    let (sent, rest) = value.split_once(' ')?;
    sent.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}

/// Whether a web site may have sent the request, by pointing its own name at this machine (DNS
/// rebinding). Such a name is in the public DNS, and a browser always sends it.
#[must_use]
pub fn is_foreign(headers: &HeaderMap, hosts: &[String]) -> bool {
    // Prometheus and other scrapers in Go offer only gzip. Browsers offer more, and no script can set
    // this header.
    if headers.get(header::ACCEPT_ENCODING).is_some_and(|it| it.as_bytes() == b"gzip") {
        return false;
    }
    let is_own = |authority: Authority| {
        let name = authority.host().trim_matches(['[', ']']);
        let is_private =
            |last: &str| PRIVATE_DOMAINS.iter().any(|it| it.eq_ignore_ascii_case(last));
        name.rsplit_once('.').is_none_or(|(_, last)| is_private(last))
            || name.parse::<IpAddr>().is_ok()
            || hosts.iter().any(|own| own.eq_ignore_ascii_case(name))
    };
    let sent = headers.get_all(header::HOST);
    sent.iter().any(|host| !Authority::try_from(host.as_bytes()).is_ok_and(is_own))
}

/// Nobody can register a name in these, such as `host.docker.internal`.
const PRIVATE_DOMAINS: [&str; 2] = ["internal", "localhost"];
