//! TLS for servers: key and trust stores, client certificates, and the resulting `rustls`
//! configuration. The caller does the I/O.

mod algorithms;
mod der;
mod identity;
mod mapping;
mod nodes;
mod p521;
mod pattern;
mod principal_check;
mod rejection;
mod store;
mod subject;
mod trust;
mod version_1;

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::server::ServerConfig;
use rustls::{SupportedProtocolVersion, version};

pub use rustls;

pub use self::identity::Identity;
pub(crate) use self::mapping::{Case, JavaRegex, replace, translate_replacement};
pub use self::mapping::{PrincipalRules, WrongRule};
pub use self::nodes::NodeTrust;
pub use self::principal_check::principal_mistake;
pub use self::rejection::explain;
pub(crate) use self::store::trust_warnings;
pub use self::store::{StoreError, read_identity, read_trusted};
pub use self::subject::{Certificate, describe};
use self::trust::ClientVerifier;
pub(crate) use self::trust::{Trust, verify_signatures_by_trust};
pub(crate) use self::version_1::parsable;

/// The values of `ssl.client.auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients are not requested a certificate.
    #[default]
    None,
    /// A client certificate is optional.
    Requested,
    /// A client certificate is required.
    Required,
    /// A client certificate is optional, and the handshake proves only that the client has its key. It means
    /// nothing until [`NodeTrust`] has checked it, so a client is not rejected for a certificate that it need not have.
    Unverified,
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

const NO_SUITE_FOR_VERSION: &str = "ssl.cipher.suites has no supported suite for the versions in \
    ssl.enabled.protocols; change one of the two";

impl ServerOptions<'_> {
    /// Builds the `rustls` configuration.
    ///
    /// # Errors
    /// If the key does not match the certificate, or no protocol or cipher suite is supported.
    pub fn build(self) -> Result<ServerConfig, TlsError> {
        let provider = Arc::new(self.provider()?);
        let versions = self.versions()?;
        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|_| TlsError::Nothing(NO_SUITE_FOR_VERSION.to_owned()))?;
        let builder = match self.client_auth {
            ClientAuth::None => builder.with_no_client_auth(),
            auth => builder.with_client_cert_verifier(Arc::new(ClientVerifier {
                trust: Trust::new(self.trusted).map_err(TlsError::Trust)?,
                auth,
            })),
        };
        let identity = self.identity.into_resolver().map_err(TlsError::Identity)?;
        let mut config = builder.with_cert_resolver(identity);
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
                "ssl.cipher.suites: none of the cipher suites is supported; choose from {}",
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

#[cfg(test)]
mod tests;
