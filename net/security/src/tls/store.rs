//! Reads key and trust stores in PEM, PKCS12 or JKS format, detected by content. File names and
//! `ssl.keystore.type` are ignored, because they are often wrong.

use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::pem::{self, Block};
use super::{Identity, jks};

/// Why a store cannot be used. The error never contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The format is not recognized.
    #[error("it is neither PEM, PKCS12 nor JKS")]
    Unknown,
    /// The store is corrupt, or the password is wrong.
    #[error("it is corrupt, or its password is wrong: {0}")]
    Locked(String),
    /// A PEM block cannot be read. Its text may be a private key, so it is not shown.
    #[error("its PEM block number {block} is cut off or is not Base64")]
    BrokenPem {
        /// The block's position, counted from 1.
        block: usize,
    },
    /// The private key uses OpenSSL's legacy encryption.
    #[error(
        "its private key uses OpenSSL's legacy encryption; convert it with openssl pkcs8 -topk8"
    )]
    LegacyEncryption,
    /// The private key is encrypted, and there is no password for it.
    #[error("its private key is encrypted; set ssl.key.password")]
    NeedsPassword,
    /// The store contains no private key.
    #[error("there is no private key in it")]
    NoKey,
    /// The store contains no certificate.
    #[error("there is no certificate in it")]
    NoCertificate,
}

/// Reads a store's private key and its certificate chain. `password` is the store's; `key_password`
/// is the key's, if that differs.
///
/// # Errors
/// If the store has no key or no certificate, or cannot be read.
pub fn read_identity(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Identity, StoreError> {
    let own = key_password.or(password);
    let identity = match kind(bytes)? {
        Kind::Pem(blocks) => {
            let key = pem_key(&blocks, own)?;
            Identity { chain: pem_certificates(&blocks)?, key }
        }
        Kind::Pkcs12 => {
            let store = pkcs12(bytes, password, Pkcs12ImportPolicy::Relaxed)?;
            let (_, chain) = store.private_key_chain().ok_or(StoreError::NoKey)?;
            let certificate = |it: &p12_keystore::Certificate| it.as_der().to_vec().into();
            Identity {
                chain: chain.certs().iter().map(certificate).collect(),
                key: PrivatePkcs8KeyDer::from(chain.key().as_der().to_vec()).into(),
            }
        }
        Kind::Jks => jks::identity(bytes, password, own.unwrap_or_default())?,
    };
    match identity.chain.is_empty() {
        true => Err(StoreError::NoCertificate),
        false => Ok(identity),
    }
}

/// The certificates of a trust store.
///
/// # Errors
/// If the store has no certificates, or cannot be read.
pub fn read_trusted(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let trusted = match kind(bytes)? {
        Kind::Pem(blocks) => pem_certificates(&blocks)?,
        Kind::Pkcs12 => {
            let store = pkcs12(bytes, password, Pkcs12ImportPolicy::Raw)?;
            let certificates = store.entries().filter_map(|(_, entry)| match entry {
                KeyStoreEntry::Certificate(certificate) => Some(certificate.as_der().to_vec()),
                _ => None,
            });
            certificates.map(CertificateDer::from).collect()
        }
        Kind::Jks => jks::trusted(bytes, password)?,
    };
    match trusted.is_empty() {
        true => Err(StoreError::NoCertificate),
        false => Ok(trusted),
    }
}

enum Kind {
    Pem(Vec<Block>),
    Pkcs12,
    Jks,
}

fn kind(bytes: &[u8]) -> Result<Kind, StoreError> {
    match bytes {
        _ if bytes.starts_with(&jks::MAGIC) => Ok(Kind::Jks),
        // PKCS12 starts with a DER sequence of more than 127 bytes.
        [0x30, len, ..] if *len >= 0x80 => Ok(Kind::Pkcs12),
        _ => match pem::blocks(bytes) {
            blocks if blocks.is_empty() => Err(StoreError::Unknown),
            blocks => Ok(Kind::Pem(blocks)),
        },
    }
}

fn pkcs12(
    bytes: &[u8],
    password: Option<&str>,
    policy: Pkcs12ImportPolicy,
) -> Result<KeyStore, StoreError> {
    KeyStore::from_pkcs12(bytes, password.unwrap_or_default(), policy)
        .map_err(|error| StoreError::Locked(error.to_string()))
}

fn pem_certificates(blocks: &[Block]) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let labels = ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"];
    let blocks = blocks.iter().filter(|block| labels.contains(&&*block.label));
    let certificates = blocks.map(|block| {
        let mut der = block.decode()?;
        // Cut off the trust settings that OpenSSL appends to a TRUSTED CERTIFICATE.
        let behind = x509_parser::parse_x509_certificate(&der).map_or(0, |(rest, _)| rest.len());
        der.truncate(der.len() - behind);
        Ok(der.into())
    });
    certificates.collect()
}

/// Reads a PKCS#8 (plain or encrypted), PKCS#1 or SEC1 key. Kafka accepts only PKCS#8.
fn pem_key(blocks: &[Block], password: Option<&str>) -> Result<PrivateKeyDer<'static>, StoreError> {
    for block in blocks {
        return Ok(match &*block.label {
            "PRIVATE KEY" => PrivateKeyDer::Pkcs8(block.decode()?.into()),
            "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(block.decode()?.into()),
            "EC PRIVATE KEY" => PrivateKeyDer::Sec1(block.decode()?.into()),
            _ => continue,
        });
    }
    let encrypted = blocks.iter().find(|block| block.label == "ENCRYPTED PRIVATE KEY");
    let encrypted = encrypted.ok_or(StoreError::NoKey)?.decode()?;
    let password = password.ok_or(StoreError::NeedsPassword)?;
    let locked = |error: &dyn std::fmt::Display| StoreError::Locked(error.to_string());
    let info = EncryptedPrivateKeyInfoRef::try_from(&*encrypted).map_err(|it| locked(&it))?;
    let key = info.decrypt(password).map_err(|error| locked(&error))?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}
