//! TLS for servers: key and trust stores, client certificates, and the resulting `rustls`
//! configuration. The caller does the I/O.

mod jks;
mod mapping;
mod pem;
mod principal_check;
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
pub use self::principal_check::principal_mistake;
pub use self::store::{StoreError, read_identity, read_trusted};
pub use self::subject::{Certificate, describe};

/// A private key and its certificate chain, the owner's certificate first.
#[derive(Debug)]
pub struct Identity {
    /// The certificate chain.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key of the first certificate.
    pub key: PrivateKeyDer<'static>,
}

/// The values of `ssl.client.auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients are not asked for a certificate.
    #[default]
    None,
    /// A client certificate is optional.
    Requested,
    /// A client certificate is required.
    Required,
}

/// A server's TLS settings.
#[derive(Debug)]
pub struct ServerOptions<'a> {
    /// The server's certificate chain and private key.
    pub identity: Identity,
    /// The certificates that client certificates are verified against.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Whether clients need a certificate.
    pub client_auth: ClientAuth,
    /// `ssl.enabled.protocols`: `TLSv1.2`, `TLSv1.3`.
    pub protocols: &'a [String],
    /// `ssl.cipher.suites`, by Java's names; empty for all.
    pub cipher_suites: &'a [String],
}

/// Why a TLS configuration cannot be built.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// None of the configured protocols or cipher suites is supported.
    #[error("{0}")]
    Nothing(String),
    /// The key belongs to another certificate, or its type is not supported.
    #[error("the certificate or its key cannot be used: {}", explain(.0))]
    Identity(rustls::Error),
    /// The verifier for client certificates cannot be built.
    #[error("client certificates cannot be checked: {0}")]
    Trust(String),
}

/// Describes a `rustls` error, with the remedy for common certificate mistakes.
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
                "the server's certificate is not for {host}; connect to a name that it has, or \
                 sign it again with subjectAltName={kind}:{host}"
            )
        }
        // `rustls` has no error variant for X.509 version 1, so match the text.
        InvalidCertificate(Other(other)) if other.to_string().contains("UnsupportedCertVersion") => {
            "the certificate is X.509 version 1, and version 3 is needed; sign it again with an extension, \
             as in openssl x509 -req -extfile FILE with subjectAltName=DNS:HOST in FILE"
                .to_owned()
        }
        _ => error.to_string(),
    }
}

impl ServerOptions<'_> {
    /// Builds the `rustls` configuration.
    ///
    /// # Errors
    /// If the key does not match the certificate, or no protocol or cipher suite is supported.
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
        // Session tickets let a returning client skip the full handshake, on any core.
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
            true => Err(TlsError::Nothing("only TLSv1.3 and TLSv1.2 are supported".to_owned())),
            false => Ok(versions),
        }
    }

    fn provider(&self) -> Result<CryptoProvider, TlsError> {
        let mut provider = provider();
        if self.cipher_suites.is_empty() {
            return Ok(provider);
        }
        // rustls calls `TLS13_AES_…` what Java and others call `TLS_AES_…`.
        let name = |suite: &rustls::SupportedCipherSuite| {
            format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
        };
        let all: Vec<String> = provider.cipher_suites.iter().map(name).collect();
        provider.cipher_suites.retain(|suite| self.cipher_suites.contains(&name(suite)));
        match provider.cipher_suites.is_empty() {
            true => Err(TlsError::Nothing(format!(
                "none of the cipher suites is supported; choose from {}",
                all.join(", ")
            ))),
            false => Ok(provider),
        }
    }
}

/// The `ring` crypto provider, with our choice of key exchange groups.
#[expect(
    deprecated,
    reason = "it lacks post-quantum key exchange, which needs another library in C"
)]
pub(crate) fn provider() -> CryptoProvider {
    // Leave out P-384: `rustls` would pick it whenever a client supports it, and it costs more CPU
    // time than all the rest of a handshake.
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

/// Verifies client certificates. As Java does, it also accepts a certificate that is itself in the
/// trust store, whatever its purpose.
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
