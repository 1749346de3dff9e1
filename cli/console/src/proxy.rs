//! A reverse proxy in front of the console.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Result, anyhow};
use config::proxy::{Network, path_prefix};
use hyper::header::HeaderMap;

#[derive(Default, Clone)]
pub(crate) struct Proxy {
    /// Empty, or a path without a final slash.
    pub(crate) prefix: String,
    trusted: Vec<Network>,
}

impl Proxy {
    pub(crate) fn new(prefix: &str, trusted: &[String]) -> Result<Self> {
        let prefix = path_prefix(prefix).map_err(|why| anyhow!("the path prefix {why}"))?;
        let trusted: Result<Vec<_>, String> = trusted.iter().map(|it| Network::parse(it)).collect();
        let trusted = trusted.map_err(|why| anyhow!("the trusted proxy {why}"))?;
        Ok(Self { prefix: prefix.to_owned(), trusted })
    }

    /// A request's path without the prefix, which the proxy may have removed already.
    pub(crate) fn local_path<'a>(&self, path: &'a str) -> &'a str {
        let rest = path.strip_prefix(self.prefix.as_str());
        rest.filter(|it| it.is_empty() || it.starts_with('/')).unwrap_or(path)
    }

    /// The browser's address. Each proxy appends its own peer to `X-Forwarded-For`, so an entry counts
    /// only if the next one is trusted.
    pub(crate) fn client(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let lines = headers.get_all("x-forwarded-for").iter().rev();
        let mut entries = lines.flat_map(|it| it.as_bytes().rsplit(|byte| *byte == b','));
        let mut client = peer;
        while self.trusted.iter().any(|it| it.contains(client)) {
            let Some(address) = entries.next().and_then(address_in) else { break };
            client = address;
        }
        client.to_canonical()
    }
}

/// Some proxies add the port.
fn address_in(entry: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(entry).ok()?.trim();
    text.parse::<IpAddr>().or_else(|_| text.parse::<SocketAddr>().map(|it| it.ip())).ok()
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    #[test]
    fn only_a_trusted_proxy_names_the_client() {
        let proxy = Proxy::new("", &["10.0.0.0/8".to_owned()]).expect("valid");
        let client = |peer: &str, lines: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for &line in lines {
                headers.append("x-forwarded-for", HeaderValue::from_static(line));
            }
            proxy.client(peer.parse().expect("an address"), &headers).to_string()
        };
        assert_eq!(client("192.0.2.9", &["192.0.2.1"]), "192.0.2.9");
        assert_eq!(client("10.0.0.1", &["192.0.2.1, 192.0.2.2:80, 10.0.0.2"]), "192.0.2.2");
        assert_eq!(client("10.0.0.1", &["192.0.2.1", "192.0.2.2"]), "192.0.2.2");
        assert_eq!(client("10.0.0.1", &["192.0.2.1, unknown"]), "10.0.0.1");
        assert_eq!(client("10.0.0.1", &[]), "10.0.0.1");
    }

    #[test]
    fn the_prefix_is_removed_only_as_whole_segments() {
        let proxy = Proxy::new("/console/", &[]).expect("valid");
        let paths = ["/console", "/console/map", "/map", "/console.css"];
        assert_eq!(paths.map(|it| proxy.local_path(it)), ["", "/map", "/map", "/console.css"]);
    }
}
