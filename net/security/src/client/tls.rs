//! TLS for clients: the trusted certificates, and the client's own.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use config::client::ClientTls;
use config::tls::StoreAt;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::ring::kx_group::SECP384R1;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    version,
};

use super::common_name;
use crate::tls::{Identity, describe, provider, read_identity, read_trusted};

/// A client's TLS settings.
#[derive(Debug)]
pub struct ClientOptions {
    /// The trusted certificates, usually of CAs.
    pub trusted: Vec<CertificateDer<'static>>,
    /// The client's certificate and key, if it has them.
    pub identity: Option<Identity>,
    /// Whether the server's certificate must match the host name that the client connects to.
    pub checks_names: bool,
}

/// Why a client's TLS settings or credentials cannot be loaded.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ClientTlsError(String);

impl ClientTlsError {
    pub(super) fn new(text: String) -> Self {
        Self(text)
    }
}

impl ClientOptions {
    /// Reads the stores.
    ///
    /// # Errors
    /// If a store cannot be read or used. The message names the store.
    pub fn load(settings: &ClientTls) -> Result<Self, ClientTlsError> {
        let trusted = match &settings.trusted {
            Some(store) => {
                let (bytes, password, place) = content(store).map_err(ClientTlsError)?;
                let wrong = |error| ClientTlsError(format!("{place}: {error}"));
                read_trusted(&bytes, password.as_deref()).map_err(wrong)?
            }
            None => system_trust_store()?,
        };
        let identity = match &settings.identity {
            Some(store) => {
                let (bytes, password, place) = content(store).map_err(ClientTlsError)?;
                let own = settings.key_password.as_ref().map(|it| it.reveal());
                let wrong = |error| ClientTlsError(format!("{place}: {error}"));
                Some(read_identity(&bytes, password.as_deref(), own).map_err(wrong)?)
            }
            None => None,
        };
        Ok(Self { trusted, identity, checks_names: settings.checks_names })
    }

    /// Builds the `rustls` configuration.
    ///
    /// # Errors
    /// If the key does not match the certificate, or no certificate is trusted.
    pub fn build(self) -> Result<ClientConfig, ClientTlsError> {
        let wrong = |error: &dyn std::fmt::Display| ClientTlsError(error.to_string());
        let mut provider = provider();
        // Offer P-384 too, for servers that support no other key exchange group.
        provider.kx_groups.push(SECP384R1);
        let provider = Arc::new(provider);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(self.trusted.iter().cloned());
        let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone());
        let inner = verifier.build().map_err(|error| wrong(&error))?;
        let verifier = Verifier { inner, trusted: self.trusted, checks_names: self.checks_names };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&version::TLS13, &version::TLS12])
            .map_err(|error| wrong(&error))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        match self.identity {
            None => Ok(builder.with_no_client_auth()),
            Some(Identity { chain, key }) => {
                builder.with_client_auth_cert(chain, key).map_err(|error| wrong(&error))
            }
        }
    }
}

/// The name that a server's certificate must match: a host name or an IP address.
///
/// # Errors
/// If `host` is neither a valid host name nor an IP address.
pub fn server_name(host: &str) -> Result<ServerName<'static>, ClientTlsError> {
    let name = ServerName::try_from(host.to_owned());
    name.map_err(|_| {
        ClientTlsError(format!("{host} is not a valid host name or IP address for TLS"))
    })
}

/// Returns a store's bytes, its password, and its name for error messages. Blocks.
///
/// # Errors
/// If its file cannot be read.
pub fn content(store: &StoreAt) -> Result<(Vec<u8>, Option<String>, String), String> {
    match store {
        StoreAt::File { path, password } => {
            let place = Path::display(path).to_string();
            let bytes = fs::read(path).map_err(|error| format!("cannot read {place}: {error}"))?;
            Ok((bytes, password.as_ref().map(|it| it.reveal().to_owned()), place))
        }
        StoreAt::Inline(text) => {
            let place = "the PEM text in the configuration".to_owned();
            Ok((text.reveal().as_bytes().to_vec(), None, place))
        }
    }
}

/// The system's trusted certificates, from the paths that Linux distributions use.
fn system_trust_store() -> Result<Vec<CertificateDer<'static>>, ClientTlsError> {
    let bytes = SYSTEM_STORES.iter().find_map(|path| fs::read(path).ok());
    let missing = || {
        ClientTlsError(
            "the system has no list of trusted certificates; set ssl.truststore.location to the \
             brokers' CA"
                .to_owned(),
        )
    };
    read_trusted(&bytes.ok_or_else(missing)?, None).map_err(|_| missing())
}

const SYSTEM_STORES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Verifies server certificates. As Java does, it also accepts a certificate that is itself in the
/// trust store, and a host name in the CN. Without `checks_names` it accepts any name.
#[derive(Debug)]
struct Verifier {
    inner: Arc<WebPkiServerVerifier>,
    trusted: Vec<CertificateDer<'static>>,
    checks_names: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use CertificateError::{NotValidForName, NotValidForNameContext};
        match self.inner.verify_server_cert(end_entity, intermediates, name, ocsp, now) {
            // rustls checks the name last, so the chain has already been verified.
            Err(Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }))
                if !self.checks_names || self.has_in_cn(end_entity, intermediates, name) =>
            {
                Ok(ServerCertVerified::assertion())
            }
            Err(_) if self.trusts(end_entity, now) => {
                if self.checks_names && !common_name::is_for(end_entity, name) {
                    let parsed = ParsedCertificate::try_from(end_entity)?;
                    rustls::client::verify_server_name(&parsed, name)?;
                }
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

impl Verifier {
    /// Whether the CN matches the host. The signing CA is not known here, so the CN is refused if
    /// any CA has name constraints.
    fn has_in_cn(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
    ) -> bool {
        common_name::is_for(certificate, name)
            && !intermediates.iter().any(common_name::has_name_constraints)
            && !self.trusted.iter().any(common_name::has_name_constraints)
    }

    fn trusts(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> bool {
        let is_valid = describe(certificate).is_some_and(|it| it.is_valid_at(now.as_secs()));
        is_valid && self.trusted.iter().any(|known| known == certificate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::explain;

    #[test]
    fn the_cn_counts_only_where_nothing_else_names_hosts() {
        let all = read_trusted(include_bytes!("../../testdata/name-in-cn.pem"), None);
        let [in_cn, with_other_name, ca, limited_ca] = &all.expect("a store")[..] else {
            panic!("four certificates");
        };
        let verify = |certificate, trusted: &CertificateDer<'static>, host| {
            let mut roots = RootCertStore::empty();
            roots.add(trusted.clone()).expect("a certificate");
            let inner =
                WebPkiServerVerifier::builder_with_provider(roots.into(), provider().into());
            let (inner, trusted) = (inner.build().expect("a root"), vec![trusted.clone()]);
            let verifier = Verifier { inner, trusted, checks_names: true };
            let name = server_name(host).expect("a name");
            let verified =
                verifier.verify_server_cert(certificate, &[], &name, &[], UnixTime::now());
            verified.map(drop).map_err(|error| explain(&error))
        };
        assert_eq!(verify(in_cn, ca, "localhost"), Ok(()));
        assert_eq!(verify(in_cn, in_cn, "localhost"), Ok(()));
        for (certificate, trusted, host, why) in [
            (in_cn, ca, "other", "subjectAltName=DNS:other"),
            (in_cn, ca, "127.0.0.1", "subjectAltName=IP:127.0.0.1"),
            (in_cn, limited_ca, "localhost", "subjectAltName=DNS:localhost"),
            (with_other_name, ca, "localhost", "subjectAltName=DNS:localhost"),
            (in_cn, with_other_name, "localhost", "add the CA"),
        ] {
            let error = verify(certificate, trusted, host).expect_err(why);
            assert!(error.contains(why), "{error}");
        }
    }
}
