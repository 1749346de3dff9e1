//! Lets `webpki` verify X.509 version 1 certificates, which `openssl x509 -req` creates unless it
//! is given extensions.
//!
//! Such a certificate means the same as one of version 3 without extensions. So `webpki` gets a
//! copy that is labeled version 3, and runs all its checks on that. Only the issuer's signature
//! must be verified over the original bytes. The copy has no extensions, so it cannot act as a CA.

use rustls::pki_types::CertificateDer;

use super::der::{self, INTEGER, SEQUENCE};

/// A version 1 certificate, labeled as version 3.
#[derive(Debug)]
pub(super) struct Relabeled {
    pub(super) certificate: CertificateDer<'static>,
    /// The copy's `TBSCertificate`.
    body: Vec<u8>,
    /// The original's `TBSCertificate`, which the issuer has signed.
    signed_body: Vec<u8>,
}

impl Relabeled {
    /// Returns `None` unless the certificate has exactly the fields of version 1.
    pub(super) fn new(mut certificate: &[u8]) -> Option<Self> {
        let mut rest = der::take(&mut certificate, SEQUENCE)?;
        let fields = der::take(&mut rest, SEQUENCE)?;
        let mut unread = fields;
        // Serial number, signature algorithm, issuer, validity, subject and public key.
        for tag in [INTEGER, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE] {
            der::take(&mut unread, tag)?;
        }
        let body = der::wrap(SEQUENCE, &[VERSION_3, fields]);
        (unread.is_empty() && certificate.is_empty()).then(|| Self {
            certificate: der::wrap(SEQUENCE, &[&body, rest]).into(),
            body,
            signed_body: der::wrap(SEQUENCE, &[fields]),
        })
    }

    /// The bytes that a signature must cover: the original's for this copy, otherwise `body`.
    pub(super) fn signed<'a>(&'a self, body: &'a [u8]) -> &'a [u8] {
        if body == self.body { &self.signed_body } else { body }
    }
}

const VERSION_3: &[u8] = &[0xa0, 3, INTEGER, 1, 2];

/// The certificate in a form from which `webpki` can read the public key and the names.
pub(crate) fn parsable<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    Relabeled::new(certificate).map_or_else(|| certificate[..].into(), |copy| copy.certificate)
}
