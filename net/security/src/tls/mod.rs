//! TLS for servers: key and trust stores, client certificates, and the configuration of `rustls` that
//! follows from them. What moves bytes is the caller's.

mod jks;
mod mapping;
mod pem;
mod spelling;
mod store;
mod subject;

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ServerConfig, WebPkiClientVerifier};
use rustls::{RootCertStore, SupportedProtocolVersion, version};

pub use rustls;

pub use self::mapping::{PrincipalRules, WrongRule};
pub use self::spelling::principal_mistake;
pub use self::store::{StoreError, read_identity, read_trusted};
pub use self::subject::{Certificate, describe};

/// A private key and the certificates that vouch for it, the server's own first.
#[derive(Debug)]
pub struct Identity {
    /// The certificates.
    pub chain: Vec<CertificateDer<'static>>,
    /// The key of the first.
    pub key: PrivateKeyDer<'static>,
}

/// `ssl.client.auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients are not asked for a certificate.
    #[default]
    None,
    /// They may have one.
    Requested,
    /// They must.
    Required,
}

/// How a server speaks TLS.
#[derive(Debug)]
pub struct ServerOptions<'a> {
    /// Who it is.
    pub identity: Identity,
    /// Whose certificates are believed in clients.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Whether clients need one.
    pub client_auth: ClientAuth,
    /// `ssl.enabled.protocols`: `TLSv1.2`, `TLSv1.3`.
    pub protocols: &'a [String],
    /// `ssl.cipher.suites`, by Java's names; empty for all.
    pub cipher_suites: &'a [String],
}

/// Why there can be no TLS.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// None of the protocols or ciphers can be spoken.
    #[error("{0}")]
    Nothing(String),
    /// The key is of another certificate, or of a kind that is not known.
    #[error("the certificate or its key cannot be used: {}", explain(.0))]
    Identity(rustls::Error),
    /// Client certificates could not be checked.
    #[error("client certificates cannot be checked: {0}")]
    Trust(String),
}

/// An error of `rustls` in words, with the remedy for the common mistakes in certificates.
#[must_use]
pub fn explain(error: &rustls::Error) -> String {
    use rustls::CertificateError::{
        Expired, ExpiredContext, NotValidForNameContext, Other, UnknownIssuer,
    };
    use rustls::Error::{InconsistentKeys, InvalidCertificate};
    match error {
        InconsistentKeys(_) => "the private key belongs to another certificate".to_owned(),
        InvalidCertificate(Expired | ExpiredContext { .. }) => {
            "the certificate has expired; renew it".to_owned()
        }
        InvalidCertificate(UnknownIssuer) => {
            format!("{error}; add the CA that signed it to ssl.truststore.location")
        }
        InvalidCertificate(NotValidForNameContext { expected, .. }) => {
            let kind = if matches!(expected, ServerName::IpAddress(_)) { "IP" } else { "DNS" };
            let host = expected.to_str();
            format!(
                "its certificate is not for {host}; connect to a name that it has, or sign it \
                 again with subjectAltName={kind}:{host}"
            )
        }
        // `rustls` has no variant for it.
        InvalidCertificate(Other(other)) if other.to_string().contains("UnsupportedCertVersion") => {
            "the certificate is X.509 version 1, and version 3 is needed; sign it again with an extension, \
             as in openssl x509 -req -extfile FILE with subjectAltName=DNS:HOST in FILE"
                .to_owned()
        }
        _ => error.to_string(),
    }
}

impl ServerOptions<'_> {
    /// The configuration for `rustls`.
    ///
    /// # Errors
    /// If key and certificate do not fit, or nothing is left to speak.
    pub fn build(self) -> Result<ServerConfig, TlsError> {
        let provider = Arc::new(self.provider()?);
        let versions = self.versions()?;
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions)
            .map_err(|error| TlsError::Nothing(error.to_string()))?;
        let builder = match self.client_auth {
            ClientAuth::None => builder.with_no_client_auth(),
            auth => builder.with_client_cert_verifier(verifier(&provider, auth, self.trusted)?),
        };
        let Identity { chain, key } = self.identity;
        let mut config = builder.with_single_cert(chain, key).map_err(TlsError::Identity)?;
        // A client that comes back skips the costly part, whichever core it comes to.
        config.ticketer = ring::Ticketer::new().map_err(TlsError::Identity)?;
        Ok(config)
    }

    fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
        let named = |name: &String| match name.as_str() {
            "TLSv1.3" => Some(&version::TLS13),
            "TLSv1.2" => Some(&version::TLS12),
            _ => None,
        };
        let versions: Vec<_> = self.protocols.iter().filter_map(named).collect();
        match versions.is_empty() {
            true => Err(TlsError::Nothing("only TLSv1.3 and TLSv1.2 can be spoken".to_owned())),
            false => Ok(versions),
        }
    }

    fn provider(&self) -> Result<CryptoProvider, TlsError> {
        let mut provider = provider();
        if self.cipher_suites.is_empty() {
            return Ok(provider);
        }
        // `TLS13_AES_…` here is `TLS_AES_…` in Java and elsewhere.
        let name = |suite: &rustls::SupportedCipherSuite| {
            format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
        };
        let all: Vec<String> = provider.cipher_suites.iter().map(name).collect();
        provider.cipher_suites.retain(|suite| self.cipher_suites.contains(&name(suite)));
        match provider.cipher_suites.is_empty() {
            true => Err(TlsError::Nothing(format!(
                "none of the cipher suites is known; there are {}",
                all.join(", ")
            ))),
            false => Ok(provider),
        }
    }
}

/// What `ring` can do.
#[expect(
    deprecated,
    reason = "it lacks post-quantum key exchange, which needs another library in C"
)]
pub(crate) fn provider() -> CryptoProvider {
    // With P-384 among them `rustls` takes that wherever a client knows it, which costs more processor time
    // than all the rest of a handshake.
    let kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1];
    CryptoProvider { kx_groups, ..ring::default_provider() }
}

fn verifier(
    provider: &Arc<CryptoProvider>,
    auth: ClientAuth,
    trusted: Vec<CertificateDer<'static>>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let builder =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider));
    let builder =
        if auth == ClientAuth::Requested { builder.allow_unauthenticated() } else { builder };
    let inner = builder.build().map_err(|error| TlsError::Trust(error.to_string()))?;
    Ok(Arc::new(OrTrustedItself { inner, trusted }))
}

/// As Java does, also believes a certificate that is in the trust store itself, whatever it is for.
#[derive(Debug)]
struct OrTrustedItself {
    inner: Arc<dyn ClientCertVerifier>,
    trusted: Vec<CertificateDer<'static>>,
}

impl ClientCertVerifier for OrTrustedItself {
    fn offer_client_auth(&self) -> bool {
        self.inner.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[rustls::DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.inner.verify_client_cert(end_entity, intermediates, now);
        let is_trusted = || {
            let is_valid = describe(end_entity).is_some_and(|it| it.is_valid_at(now.as_secs()));
            is_valid && self.trusted.iter().any(|known| known == end_entity)
        };
        match verified {
            Err(_) if is_trusted() => Ok(ClientCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        self.inner.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests;
