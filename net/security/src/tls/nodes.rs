//! Recognises the certificates of a cluster's nodes.

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::KeyUsage;

use super::{Trust, describe, explain};

/// A trust store, and the end of the subject that marks a node.
#[derive(Debug)]
pub struct NodeTrust {
    trust: Trust,
    subject: String,
}

impl NodeTrust {
    /// `subject` is the value of `odradek.node.subject`.
    ///
    /// # Errors
    /// If no trusted certificate is valid.
    pub fn new(trusted: Vec<CertificateDer<'static>>, subject: &str) -> Result<Self, String> {
        Ok(Self { trust: Trust::new(trusted)?, subject: subject.to_owned() })
    }

    /// Returns the nodes' user name if the chain is a node's.
    ///
    /// # Errors
    /// Why it is not, with the remedy.
    pub fn user_of(&self, chain: &[CertificateDer<'_>]) -> Result<&str, String> {
        let (own, intermediates) = chain.split_first().ok_or("the peer sent no certificate")?;
        let verified =
            self.trust.verify(own, intermediates, KeyUsage::client_auth(), UnixTime::now());
        verified.map_err(|error| explain(&error))?;
        let subject = describe(own).map(|it| it.subject).unwrap_or_default();
        match ends_with_parts(&subject, &self.subject) {
            true => Ok(&self.subject),
            false => Err(format!(
                "the certificate's subject {subject} does not end in {}, which odradek.node.subject \
                 demands of a node; `odradek secure node` makes such a certificate",
                self.subject
            )),
        }
    }
}

/// No value can imitate a part, because a subject has a backslash before each `=` within a value.
fn ends_with_parts(subject: &str, end: &str) -> bool {
    end.contains('=')
        && subject.strip_suffix(end).is_some_and(|rest| rest.is_empty() || rest.ends_with(','))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::read_trusted;

    #[test]
    fn only_whole_parts_at_the_end_of_a_subject_count() {
        for subject in ["OU=nodes", "CN=a,OU=nodes"] {
            assert!(ends_with_parts(subject, "OU=nodes"), "{subject}");
        }
        for subject in [r"CN=a\,OU\=nodes", "OU=nodes,O=other", "CN=a+OU=nodes", "OU=no nodes"] {
            assert!(!ends_with_parts(subject, "OU=nodes"), "{subject}");
        }
        assert!(!ends_with_parts(r"CN=a\,nodes", "nodes"));
    }

    #[test]
    fn a_node_needs_both_the_ca_and_the_subject() {
        let read = |bytes: &[u8]| read_trusted(bytes, None).expect("certificates");
        let ca = read(include_bytes!("../../testdata/ca.pem"));
        let server = read(include_bytes!("../../testdata/server.pem"));
        let alice = read(include_bytes!("../../testdata/alice.pem"));
        let nodes = NodeTrust::new(ca, "CN=localhost").expect("a CA");
        assert_eq!(nodes.user_of(&server), Ok("CN=localhost"));
        assert!(nodes.user_of(&alice).expect_err("a client").contains("does not end in"));
        assert!(nodes.user_of(&[]).is_err());
        let other = NodeTrust::new(alice[..1].to_vec(), "CN=localhost").expect("a certificate");
        assert!(other.user_of(&server).expect_err("another CA").contains("add the CA"));
    }
}
