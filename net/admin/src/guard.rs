//! Access control for the admin port: TLS, a bearer token, and the names by which it is reached.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use config::Config;
use config::listener::parse_host_port;
use config::logins::Secret;
use config::tls::Tls;
use hyper::header::{self, HeaderMap};
use hyper::http::uri::Authority;
use security::plain::is_same_secret;
use tokio_rustls::rustls::ServerConfig;

/// The port's certificate. The node loads it like those of its listeners.
pub trait Certificate: fmt::Debug + Send + Sync {
    /// The TLS configuration for a new connection.
    fn current(&self) -> Arc<ServerConfig>;

    /// When the certificate expires, in Unix seconds.
    fn expires(&self) -> Option<i64>;

    /// Reloads the certificate if its files have changed. Does blocking I/O.
    fn refresh(&self, settings: &Tls);

    /// How often to call [`Self::refresh`].
    fn refresh_interval(&self) -> Duration;
}

/// Reads the certificate again whenever its file changes.
pub(super) async fn renew(certificates: Arc<dyn Certificate>, settings: Tls) {
    loop {
        tokio::time::sleep(certificates.refresh_interval()).await;
        certificates.refresh(&settings);
    }
}

/// Whether the request carries the token.
pub(super) fn has_token(headers: &HeaderMap, token: &Secret) -> bool {
    let value = headers.get(header::AUTHORIZATION);
    let value = value.and_then(|value| std::str::from_utf8(value.as_bytes()).ok());
    value.and_then(|value| value.split_once(' ')).is_some_and(|(scheme, sent)| {
        scheme.eq_ignore_ascii_case("bearer") && is_same_secret(sent.trim(), token.reveal())
    })
}

/// The names of a port that only its loopback address protects. `None` if any name will do.
pub(super) fn own_hosts(config: &Config, bound: SocketAddr) -> Option<Vec<String>> {
    let is_guarded = config.admin_token().is_some() || config.odradek_admin_tls;
    if is_guarded || !bound.ip().to_canonical().is_loopback() {
        return None;
    }
    let mut hosts = config.odradek_admin_hosts.clone();
    hosts.extend(parse_host_port(&config.odradek_admin_listener).map(|(host, _)| host));
    hosts.extend(config.advertised().iter().map(|it| it.host.clone()));
    Some(hosts)
}

/// Whether a web site may have sent the request, by pointing its own name at this machine (DNS
/// rebinding). Such a name is in the public DNS, and a browser always sends it.
pub(super) fn is_foreign(headers: &HeaderMap, hosts: &[String]) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unguarded_port_on_loopback_checks_names() {
        let hosts = |set: &str, ip: [u8; 4]| {
            own_hosts(&Config::builder().set(set).build().expect("valid"), (ip, 1).into())
        };
        assert_eq!(hosts("odradek.admin.token=a-long-random-text", [127, 0, 0, 1]), None);
        assert_eq!(hosts("odradek.admin.hosts=own.example", [0; 4]), None);
        let own = hosts("odradek.admin.hosts=own.example", [127, 0, 0, 1]).expect("it checks");
        let rejects = |host: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, header::HeaderValue::from_static(host));
            is_foreign(&headers, &own)
        };
        assert_eq!(
            ["127.0.0.1:1", "[::1]:1", "localhost", "OWN.example:1"].map(rejects),
            [false; 4]
        );
        assert_eq!(["other.example:1", "127.0.0.1.example", "a b"].map(rejects), [true; 3]);
        let private = ["host.docker.internal:1", "a.localhost", "internal.example", "a.example."];
        assert_eq!(private.map(rejects), [false, false, true, true]);
    }

    #[test]
    fn a_scraper_may_use_any_name() {
        let rejects = |encodings: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, header::HeaderValue::from_static("proxy.example"));
            headers.insert(header::ACCEPT_ENCODING, header::HeaderValue::from_static(encodings));
            is_foreign(&headers, &[])
        };
        // A browser sends the last with a range.
        assert_eq!(["gzip", "gzip, deflate", "identity"].map(rejects), [false, true, true]);
    }
}
