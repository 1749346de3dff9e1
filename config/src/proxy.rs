//! The values that describe a reverse proxy in front of the console.

use std::net::IpAddr;

use crate::error::Problem;
use crate::value::Value;

/// An IP address, or a range of them in CIDR notation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Network {
    address: IpAddr,
    /// The number of trailing bits in which its addresses differ.
    free_bits: u32,
}

impl Network {
    /// Parses `ADDRESS` or `ADDRESS/BITS`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = || format!("'{text:.60}' is not valid; write {NETWORKS}");
        let (address, fixed) = text.split_once('/').map_or((text, None), |it| (it.0, Some(it.1)));
        let address: IpAddr = address.parse().map_err(|_| wrong())?;
        let all: u32 = if address.is_ipv4() { 32 } else { 128 };
        let fixed = fixed.map_or(Ok(all), str::parse::<u32>).map_err(|_| wrong())?;
        Ok(Self { address, free_bits: all.checked_sub(fixed).ok_or_else(wrong)? })
    }

    /// Whether the address is in this range. An IPv4 address may be mapped into IPv6.
    pub fn contains(&self, address: IpAddr) -> bool {
        let bits = |address: IpAddr| match address {
            IpAddr::V4(it) => u128::from(it.to_ipv6_mapped()),
            IpAddr::V6(it) => u128::from(it),
        };
        (bits(self.address) ^ bits(address)).checked_shr(self.free_bits).unwrap_or(0) == 0
    }
}

/// Checks a path prefix, and returns it without a final slash. It needs no escaping in a URL, in HTML
/// or in a cookie.
pub fn path_prefix(text: &str) -> Result<&str, String> {
    let prefix = text.strip_suffix('/').unwrap_or(text);
    let is_plain = |segment: &str| {
        !matches!(segment, "" | "." | "..")
            && segment.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
    };
    let is_path = prefix.strip_prefix('/').is_some_and(|it| it.split('/').all(is_plain));
    match prefix.is_empty() || is_path && prefix.len() <= PREFIX_BYTES_MAX {
        true => Ok(prefix),
        false => Err(format!("'{text:.60}' is not valid; write {PREFIX}")),
    }
}

pub(crate) fn check_prefix(value: &Value) -> Result<(), Problem> {
    let Value::Text(text) = value else { return Ok(()) };
    path_prefix(text).map(drop).map_err(Problem::Text)
}

pub(crate) fn check_networks(value: &Value) -> Result<(), Problem> {
    let Value::List(entries) = value else { return Ok(()) };
    entries.iter().try_for_each(|it| Network::parse(it).map(drop).map_err(Problem::Text))
}

pub(crate) const NETWORKS: &str = "IP addresses, or ranges such as `10.0.0.0/8`";
pub(crate) const PREFIX: &str = "a path such as `/kafka`, of up to 128 letters, digits and `/._-`";
/// Every link of a page repeats it.
const PREFIX_BYTES_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_contains_only_its_addresses() {
        for (range, address, is_in) in [
            ("10.0.0.1", "::ffff:10.0.0.1", true),
            ("10.0.0.1", "10.0.0.0", false),
            ("10.0.0.0/8", "10.255.0.1", true),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "fd00::1", true),
        ] {
            let network = Network::parse(range).expect("a range");
            assert_eq!(network.contains(address.parse().expect("an address")), is_in, "{range}");
        }
        for text in ["", "proxy", "10.0.0.0/33", "10.0.0.0/"] {
            assert!(Network::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_prefix_is_a_plain_path() {
        assert_eq!(["", "/", "/a/b/"].map(path_prefix), [Ok(""), Ok(""), Ok("/a/b")]);
        for text in ["a", "//", "//other", "/a/..", "/a\"", "/a;b"] {
            assert!(path_prefix(text).is_err(), "{text}");
        }
    }
}
