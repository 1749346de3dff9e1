//! Accepts server certificates that name their host only in the subject's CN, as older guides
//! create them. Java accepts these, so clusters migrated from Kafka have them.

use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

/// Whether the certificate's most specific CN matches `host`. As in Java, the CN counts only for
/// DNS names, not IP addresses, and only if no subjectAltName is a DNS name.
pub(super) fn is_for(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> bool {
    let (ServerName::DnsName(host), Ok((_, parsed))) = (host, parse_x509_certificate(certificate))
    else {
        return false;
    };
    let Ok(names) = parsed.subject_alternative_name() else { return false };
    let mut names = names.iter().flat_map(|names| &names.value.general_names);
    if names.any(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::Invalid(..))) {
        return false;
    }
    let name = parsed.subject().iter_common_name().last();
    let name = name.and_then(|name| std::str::from_utf8(name.attr_value().data).ok());
    name.is_some_and(|name| matches(name, host.as_ref()))
}

fn matches(name: &str, host: &str) -> bool {
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, own))) => domain.contains('.') && domain.eq_ignore_ascii_case(own),
        _ => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_one_label() {
        assert!(matches("*.shop.example", "b1.SHOP.example") && matches("b1", "B1"));
        for (name, host) in [("*.shop.example", "a.b.shop.example"), ("*.com", "a.com"), ("*", "a")]
        {
            assert!(!matches(name, host), "{name} {host}");
        }
    }
}
