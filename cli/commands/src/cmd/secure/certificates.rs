//! The certificate authority of a directory, and the certificates that it signs.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use security::client::random_text;
use security::tls::rustls::pki_types::CertificateDer;
use security::tls::{StoreError, read_identity, read_trusted};

use super::{CA, save};

/// A CA with its key.
pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(super) certificate: CertificateDer<'static>,
}

/// A key and its certificate, in PEM.
pub(super) struct Pair {
    pub(super) key: String,
    pub(super) certificate: String,
}

/// A new value for `odradek.node.subject`. It is random, so two clusters that trust one CA do not admit each other's
/// nodes.
pub(super) fn new_subject() -> String {
    format!("OU=nodes-{}", &random_text()[..TAG_LEN])
}

/// Creates a CA. Its name is new too, because some clients search their trust store by the name alone.
pub(super) fn new_authority() -> Result<Pair> {
    let mut params = params(Vec::new(), CA_DAYS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let name = format!("{CA_NAME} {}", &random_text()[..TAG_LEN]);
    params.distinguished_name.push(DnType::CommonName, name);
    let key = new_key()?;
    Ok(Pair { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

impl Authority {
    /// Reads the key in this file, and its certificate in `ca.pem`.
    pub(super) fn read(dir: &Path, key_file: &str) -> Result<Self> {
        let (ca_path, key_path) = (dir.join(CA), dir.join(key_file));
        let read = |path: &Path| {
            config::input::read_settings(path)
                .with_context(|| format!("cannot read {}", path.display()))
        };
        let (ca, key) = (read(&ca_path)?, read(&key_path)?);
        // Check the certificates alone first, so that an error names the right file and line.
        read_trusted(&ca, None).with_context(|| ca_path.display().to_string())?;
        let name = key_path.display();
        let identity = match read_identity(&[key, ca].join(&b'\n'), None, None) {
            Err(StoreError::NeedsPassword) => {
                bail!("{name} is encrypted; decrypt it with openssl pkey -in {name}")
            }
            identity => identity.with_context(|| name.to_string())?,
        };
        let key = KeyPair::try_from(&identity.key).with_context(|| {
            format!("{name}: only RSA, P-256, P-384 and Ed25519 keys can sign certificates")
        })?;
        // The rest of the chain is whatever else the file has.
        let certificate = identity.chain[0].clone();
        Ok(Self { issuer: Issuer::from_ca_cert_der(&certificate, key)?, certificate })
    }

    /// Writes or renews the certificate of one node.
    pub(super) fn certify(&self, dir: &Path, node: &str, subject: Option<&str>) -> Result<()> {
        let mut names: Vec<String> = vec![node.to_owned()];
        // Add the loopback names, for clients on the node itself.
        let own = ["localhost", "127.0.0.1", "::1"].iter().filter(|own| **own != node);
        names.extend(own.map(|own| (*own).to_owned()));
        let mut params = params(names, NODE_DAYS)?;
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        let Pair { key, certificate } = self.sign(params, node, subject)?;
        let pem = dir.join(format!("{node}.pem"));
        save(&pem, &(key + &certificate))?;
        println!("{}: certificate and key of {node}, valid for two years", pem.display());
        Ok(())
    }

    /// The admin's certificate opens the controllers' port, but is no login. Only a new CA ends it, so it lasts as
    /// the CA does.
    pub(super) fn for_admin(&self) -> Result<Pair> {
        self.sign(params(Vec::new(), CA_DAYS)?, "admin", None)
    }

    /// A certificate with which this command logs in as a node. It is never written to a file.
    pub(super) fn for_command(&self, subject: &str) -> Result<Pair> {
        self.sign(params(Vec::new(), 1)?, "odradek secure", Some(subject))
    }

    fn sign(
        &self,
        mut params: CertificateParams,
        name: &str,
        subject: Option<&str>,
    ) -> Result<Pair> {
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        params.use_authority_key_identifier_extension = true;
        if let Some(subject) = subject {
            let unit = subject.strip_prefix("OU=").filter(|it| !it.contains([',', '=', '\\']));
            let unit = unit.with_context(|| {
                format!(
                    "odradek.node.subject is {subject}, but this command signs only for OU=NAME"
                )
            })?;
            // A subject is written from its last part to its first.
            params.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        }
        params.distinguished_name.push(DnType::CommonName, name);
        let key = new_key()?;
        Ok(Pair {
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            key: key.serialize_pem(),
        })
    }
}

/// Generates a P-256 key, which is as strong as the TLS key exchange. With rcgen's default, P-384, a
/// handshake costs several times as much.
fn new_key() -> Result<KeyPair> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
}

/// A certificate for these hosts, still without a subject.
fn params(hosts: Vec<String>, days: u32) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    let day = Duration::from_hours(24);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let epoch = date_time_ymd(1970, 1, 1);
    // Backdate by a day to allow for clock skew.
    params.not_before = epoch + now.saturating_sub(day);
    params.not_after = epoch + (now + day * days);
    Ok(params)
}

pub(super) const CA_NAME: &str = "Odradek CA";
const CA_DAYS: u32 = 3650;
const NODE_DAYS: u32 = 730;
/// The length of the random part of a name.
const TAG_LEN: usize = 8;
