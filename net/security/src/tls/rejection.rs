//! Explains why a certificate is rejected, with the remedy.

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{CertificateError, Error, OtherError};
use x509_parser::parse_x509_certificate;
use x509_parser::public_key::PublicKey;

use super::algorithms::{self, SUPPORTED_KEYS};
use super::der;
use super::trust::may_sign;

/// Describes a `rustls` error, with the remedy for common certificate mistakes.
#[must_use]
pub fn explain(error: &Error) -> String {
    use CertificateError as E;
    let cause = match error {
        Error::InvalidCertificate(cause) => cause,
        Error::InconsistentKeys(_) => {
            return "the private key belongs to another certificate".to_owned();
        }
        _ => return error.to_string(),
    };
    match cause {
        E::Expired | E::ExpiredContext { .. } => "the certificate has expired; renew it".to_owned(),
        E::UnknownIssuer => {
            format!("{error}; add the CA that signed it to ssl.truststore.location")
        }
        E::BadSignature => format!(
            "{error}; check that the trust store has the CA that signed it, and not another of \
             the same name"
        ),
        E::InvalidPurpose => "the extendedKeyUsage of the certificate or its CA forbids this use; \
             a client needs clientAuth, a server serverAuth, and a node both"
            .to_owned(),
        E::NotValidForNameContext { expected, .. } => {
            let kind = if matches!(expected, ServerName::IpAddress(_)) { "IP" } else { "DNS" };
            let host = expected.to_str();
            format!(
                "the server's certificate is not for {host}; connect to a name that it has, or \
                 sign it again with subjectAltName={kind}:{host}"
            )
        }
        E::UnsupportedSignatureAlgorithmForPublicKeyContext {
            signature_algorithm_id: signature,
            public_key_algorithm_id: key,
        } => unsupported_pair(signature, key),
        E::Other(reason) => format!("invalid peer certificate: {reason}"),
        _ => error.to_string(),
    }
}

/// Converts the error of a chain. The variant decides which alert the peer receives.
pub(super) fn of_chain(
    error: webpki::Error,
    peer: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'_>],
) -> Error {
    use webpki::Error as E;
    match error {
        E::BadDer | E::BadDerTime | E::TrailingData(_) => CertificateError::BadEncoding.into(),
        E::CertExpired { .. } | E::InvalidCertValidity => CertificateError::Expired.into(),
        E::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }.into()
        }
        E::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose.into(),
        E::UnknownIssuer if issuers(peer, &[], trusted).any(|it| !may_sign(it)) => other(NO_CA),
        E::UnknownIssuer => CertificateError::UnknownIssuer.into(),
        E::EndEntityUsedAsCa => other(NO_CA),
        E::InvalidSignatureForPublicKey => issuers(peer, intermediates, trusted)
            .find_map(of_short_key)
            .unwrap_or_else(|| CertificateError::BadSignature.into()),
        E::CaUsedAsEndEntity => other(
            "it is marked as a CA; add it to ssl.truststore.location, or sign it again with \
             basicConstraints=CA:FALSE",
        ),
        E::UnsupportedCertVersion => other(
            "a CA in its chain is not X.509 version 3, and so counts only if it is in the trust \
             store; add it to ssl.truststore.location",
        ),
        E::UnsupportedSignatureAlgorithmContext(it) => other(&format!(
            "its chain has a signature of the unsupported type {}; sign it again with SHA-256 and \
             an RSA or EC key, as in openssl x509 -req -sha256",
            algorithms::name(&it.signature_algorithm_id)
        )),
        E::UnsupportedSignatureAlgorithmForPublicKeyContext(it) => {
            other(&unsupported_pair(&it.signature_algorithm_id, &it.public_key_algorithm_id))
        }
        error => other(&error.to_string()),
    }
}

const NO_CA: &str = "its issuer is not marked as a CA; use a CA with \
    basicConstraints=CA:TRUE and keyUsage=keyCertSign";

/// The error for a certificate whose RSA key is too short. `ring` reports only a bad signature.
pub(super) fn of_short_key(certificate: &[u8]) -> Option<Error> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    let PublicKey::RSA(key) = parsed.public_key().parsed().ok()? else { return None };
    let bits = algorithms::bits(key.modulus);
    (bits < 2048).then(|| {
        other(&format!(
            "its chain has an RSA key of {bits} bits, and the minimum is 2048; replace that key"
        ))
    })
}

/// The certificates that a certificate of the chain names as its issuer.
fn issuers<'a>(
    peer: &'a [u8],
    intermediates: &'a [CertificateDer<'a>],
    trusted: &'a [CertificateDer<'a>],
) -> impl Iterator<Item = &'a [u8]> {
    let chain = intermediates.iter().map(|it| &it[..]).chain([peer]);
    let parsed = chain.flat_map(parse_x509_certificate);
    let names: Vec<_> = parsed.map(|(_, it)| it.issuer().as_raw().to_vec()).collect();
    let is_named = move |it: &&CertificateDer<'_>| {
        webpki::anchor_from_trusted_cert(it)
            .is_ok_and(|it| names.iter().any(|name| der::sequence(name) == Some(&it.subject)))
    };
    intermediates.iter().chain(trusted).filter(is_named).map(|it| &it[..])
}

fn unsupported_pair(signature: &[u8], key: &[u8]) -> String {
    format!(
        "a signature of the type {} is not supported for a key of the type {}; use SHA-256, and \
         {SUPPORTED_KEYS}",
        algorithms::name(signature),
        algorithms::name(key)
    )
}

fn other(reason: &str) -> Error {
    let reason: Box<dyn std::error::Error + Send + Sync> = reason.into();
    CertificateError::Other(OtherError(Arc::from(reason))).into()
}
