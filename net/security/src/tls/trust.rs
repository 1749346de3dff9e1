//! Verifies a peer's certificate against a trust store, for servers and clients alike.

use std::sync::atomic::{AtomicUsize, Ordering};

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    TrustAnchor, UnixTime, alg_id,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Version;

use super::version_1::{Relabeled, parsable};
use super::{ClientAuth, describe, p521, provider, rejection};

/// The content of a trust store.
#[derive(Debug)]
pub(crate) struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    /// The certificates that may sign others.
    anchors: Vec<TrustAnchor<'static>>,
    subjects: Vec<DistinguishedName>,
    ring: WebPkiSupportedAlgorithms,
}

/// A chain that leads to a trusted certificate.
#[derive(Debug)]
pub(crate) struct Verified {
    /// Whether one of its CAs may sign only for certain names.
    pub(crate) has_name_constraints: bool,
}

impl Trust {
    pub(crate) fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, String> {
        let (mut anchors, mut subjects) = (Vec::new(), Vec::new());
        for certificate in &certificates {
            let Ok(anchor) = anchor_from_trusted_cert(certificate) else { continue };
            subjects.push(DistinguishedName::in_sequence(&anchor.subject));
            if may_sign(certificate) {
                anchors.push(anchor.to_owned());
            }
        }
        if subjects.is_empty() {
            return Err("the trust store has no valid certificate".to_owned());
        }
        let ring = provider().signature_verification_algorithms;
        Ok(Self { certificates, anchors, subjects, ring })
    }

    /// Verifies a chain. As Java does, it also accepts a certificate that is itself in the trust
    /// store, whatever its purpose.
    pub(crate) fn verify(
        &self,
        peer: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<Verified, Error> {
        if self.certificates.iter().any(|trusted| trusted == peer)
            && describe(peer).is_some_and(|it| it.is_valid_at(now.as_secs()))
        {
            return Ok(Verified { has_name_constraints: false });
        }
        let intermediates = &intermediates[..intermediates.len().min(INTERMEDIATES_MAX)];
        let rejected = |error| rejection::of_chain(error, peer, intermediates, &self.certificates);
        let (copy, count) = (Relabeled::new(peer), &AtomicUsize::new(0));
        let copy = copy.as_ref();
        let algorithms = self.ring.all.iter().chain(p521::ALGORITHMS.all);
        let checks: Vec<_> =
            algorithms.map(|&algorithm| ChainCheck { algorithm, copy, count }).collect();
        let checks: Vec<_> =
            checks.iter().map(|it| it as &dyn SignatureVerificationAlgorithm).collect();
        let parsed =
            EndEntityCert::try_from(copy.map_or(peer, |it| &it.certificate)).map_err(rejected)?;
        let path = parsed
            .verify_for_usage(&checks, &self.anchors, intermediates, now, usage, None, None)
            .map_err(rejected)?;
        let has_name_constraints = path.anchor().name_constraints.is_some()
            || path.intermediate_certificates().any(|ca| has_name_constraints(&ca.der()));
        Ok(Verified { has_name_constraints })
    }

    /// Verifies that a TLS 1.2 peer has the private key of its certificate.
    pub(crate) fn verify_tls12_signature(
        &self,
        message: &[u8],
        peer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, &parsable(peer), signed, self.algorithms(signed))
            // In TLS 1.2, a P-521 key may also sign with the scheme of another curve.
            .or_else(|error| {
                crypto::verify_tls12_signature(message, &parsable(peer), signed, &p521::ALGORITHMS)
                    .map_err(|_| error)
            })
            .map_err(|error| rejection::of_short_key(peer).unwrap_or(error))
    }

    /// Verifies that a TLS 1.3 peer has the private key of its certificate.
    pub(crate) fn verify_tls13_signature(
        &self,
        message: &[u8],
        peer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, &parsable(peer), signed, self.algorithms(signed))
            .map_err(|error| rejection::of_short_key(peer).unwrap_or(error))
    }

    /// The signature schemes, the preferred one first. P-521's is last, because in TLS 1.2 it also
    /// invites SHA-512 on other curves, which `ring` cannot verify.
    pub(crate) fn schemes(&self) -> Vec<SignatureScheme> {
        self.ring.supported_schemes().into_iter().chain([p521::SCHEME]).collect()
    }

    fn algorithms(&self, signed: &DigitallySignedStruct) -> &WebPkiSupportedAlgorithms {
        if signed.scheme == p521::SCHEME { &p521::ALGORITHMS } else { &self.ring }
    }
}

/// Limits on the work for a peer that is not yet authenticated. Java allows ten certificates too.
/// `webpki` would check 100 signatures, which blocks a core for too long if they are on P-521.
const INTERMEDIATES_MAX: usize = 9;
const P521_SIGNATURES_MAX: usize = 8;

/// A signature algorithm for the certificates of one chain.
#[derive(Debug)]
struct ChainCheck<'a> {
    algorithm: &'a dyn SignatureVerificationAlgorithm,
    /// The peer's certificate, if it has version 1.
    copy: Option<&'a Relabeled>,
    /// How many P-521 signatures have been checked.
    count: &'a AtomicUsize,
}

impl SignatureVerificationAlgorithm for ChainCheck<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        if self.public_key_alg_id() == alg_id::ECDSA_P521
            && self.count.fetch_add(1, Ordering::Relaxed) >= P521_SIGNATURES_MAX
        {
            return Err(InvalidSignature);
        }
        let signed = self.copy.map_or(message, |copy| copy.signed(message));
        self.algorithm.verify_signature(public_key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

/// Whether a trusted certificate is a CA by Java's rule. Without this check, a client whose own
/// certificate is in the trust store could sign one in any other user's name. Version 1 cannot
/// mark a CA, so it always counts as one, and the node warns of it.
pub(super) fn may_sign(certificate: &[u8]) -> bool {
    parse_x509_certificate(certificate).is_ok_and(|(_, it)| {
        let usage = it.key_usage().ok().flatten();
        it.version() != X509Version::V3
            || (it.is_ca() && usage.is_none_or(|usage| usage.value.key_cert_sign()))
    })
}

fn has_name_constraints(ca: &[u8]) -> bool {
    !parse_x509_certificate(ca).is_ok_and(|(_, ca)| matches!(ca.name_constraints(), Ok(None)))
}

/// The methods that `rustls` requires of the verifiers of both servers and clients, for a type with the field
/// `trust`.
macro_rules! verify_signatures_by_trust {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            cert: &rustls::pki_types::CertificateDer<'_>,
            dss: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            self.trust.verify_tls12_signature(message, cert, dss)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            cert: &rustls::pki_types::CertificateDer<'_>,
            dss: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            self.trust.verify_tls13_signature(message, cert, dss)
        }

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            self.trust.schemes()
        }
    };
}
pub(crate) use verify_signatures_by_trust;

/// Verifies client certificates.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) trust: Trust,
    pub(super) auth: ClientAuth,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.auth == ClientAuth::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.subjects
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.auth != ClientAuth::Unverified {
            self.trust.verify(end_entity, intermediates, KeyUsage::client_auth(), now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures_by_trust!();
}
