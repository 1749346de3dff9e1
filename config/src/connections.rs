//! Connection limits for individual listeners and IP addresses.

use std::net::IpAddr;

use crate::keys::Settings;
use crate::listener_settings::PerListenerSettings;

/// The limits set under `listener.name.<listener>.`. The broker-wide limits apply as well.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListenerLimits {
    /// Maximum number of open connections.
    pub connections: Option<u32>,
    /// Maximum number of new connections per second.
    pub creation_rate: Option<u32>,
}

impl ListenerLimits {
    pub(crate) fn read(set: &PerListenerSettings, listener: &str) -> Self {
        let number = |key| set.find(listener, "", key)?.0.reveal().trim().parse().ok();
        Self {
            connections: number("max.connections"),
            creation_rate: number("max.connection.creation.rate"),
        }
    }
}

impl Settings {
    /// The maximum number of open connections from `ip`.
    #[must_use]
    pub fn max_connections_from(&self, ip: IpAddr) -> u32 {
        let mut overrides =
            crate::value::address_counts(&self.max_connections_per_ip_overrides).flatten();
        let own = overrides.find(|(named, _)| *named == ip.to_canonical());
        own.map_or(self.max_connections_per_ip, |(_, count)| count)
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;

    #[test]
    fn an_address_has_its_own_limit() {
        let load = |overrides: &str| {
            let builder = Config::builder().set("max.connections.per.ip=5");
            builder.set(&format!("max.connections.per.ip.overrides={overrides}")).build()
        };
        let config = load("10.0.0.1:0, [::1]:7,fe80::2:9").expect("valid");
        let limits = ["10.0.0.1", "::ffff:10.0.0.1", "::1", "fe80::2", "10.0.0.2"]
            .map(|ip| config.max_connections_from(ip.parse().expect("an address")));
        assert_eq!(limits, [0, 0, 7, 9, 5]);
        for wrong in ["10.0.0.1", "10.0.0.1:-1", "example.com:3"] {
            assert!(load(wrong).expect_err(wrong).to_string().contains("IP:COUNT"));
        }
    }
}
