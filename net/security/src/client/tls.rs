//! TLS for clients: the trusted certificates, and the client's own.

use std::sync::Arc;

use config::client::ClientTls;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::crypto::ring::kx_group::SECP384R1;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, Error, version};
use webpki::KeyUsage;

use super::{common_name, load_identity, load_trusted};
use crate::tls::{
    Identity, Trust, explain, parsable, provider, read_trusted, verify_signatures_by_trust,
};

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
            Some(store) => load_trusted(store).map_err(ClientTlsError)?,
            None => system_trust_store()?,
        };
        let key_password = settings.key_password.as_ref().map(|it| it.reveal());
        let identity = settings.identity.as_ref().map(|store| load_identity(store, key_password));
        let identity = identity.transpose().map_err(ClientTlsError)?;
        Ok(Self { trusted, identity, checks_names: settings.checks_names })
    }

    /// Builds the `rustls` configuration.
    ///
    /// # Errors
    /// If the key does not match the certificate, or no certificate is trusted.
    pub fn build(self) -> Result<ClientConfig, ClientTlsError> {
        let wrong = |error| ClientTlsError(explain(&error));
        let mut provider = provider();
        // Offer P-384 too, for servers that support no other key exchange group.
        provider.kx_groups.push(SECP384R1);
        let provider = Arc::new(provider);
        let trust = Trust::new(self.trusted).map_err(ClientTlsError)?;
        let verifier = Verifier { trust, checks_names: self.checks_names };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&version::TLS13, &version::TLS12])
            .map_err(wrong)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        match self.identity {
            None => Ok(builder.with_no_client_auth()),
            Some(identity) => {
                Ok(builder.with_client_cert_resolver(identity.into_resolver().map_err(wrong)?))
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

/// The system's trusted certificates, from the paths that Linux distributions use.
fn system_trust_store() -> Result<Vec<CertificateDer<'static>>, ClientTlsError> {
    let bytes = SYSTEM_STORES.iter().find_map(|path| config::input::read_settings(path).ok());
    let missing = || {
        ClientTlsError(
            "the system has no list of trusted certificates; set ssl.truststore.location to the \
             server's CA"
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

/// Verifies server certificates. As Java does, it also accepts a host name in the CN. Without
/// `checks_names` it accepts any name.
#[derive(Debug)]
struct Verifier {
    trust: Trust,
    checks_names: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain = self.trust.verify(end_entity, intermediates, KeyUsage::server_auth(), now)?;
        if !self.checks_names {
            return Ok(ServerCertVerified::assertion());
        }
        let certificate = parsable(end_entity);
        // Name constraints are checked only against subjectAltName, so under them a CN proves nothing.
        let is_in_cn = || !chain.has_name_constraints && common_name::is_for(end_entity, name);
        match rustls::client::verify_server_name(&ParsedCertificate::try_from(&certificate)?, name)
        {
            Err(error) if !is_in_cn() => Err(error),
            _ => Ok(ServerCertVerified::assertion()),
        }
    }

    verify_signatures_by_trust!();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cn_counts_only_where_nothing_else_names_hosts() {
        let all = read_trusted(include_bytes!("../../testdata/name-in-cn.pem"), None);
        let [in_cn, with_other_name, ca, limited_ca] = &all.expect("a store")[..] else {
            panic!("four certificates");
        };
        let verify = |certificate, trusted: &CertificateDer<'static>, host| {
            let trust = Trust::new(vec![trusted.clone()]).expect("a certificate");
            let verifier = Verifier { trust, checks_names: true };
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
