//! Reads key and trust stores in PEM, PKCS12, JKS or JCEKS format, detected by content. File names
//! and `ssl.keystore.type` are ignored, because they are often wrong.

mod decrypt;
mod error;
mod jks;
mod kind;
mod pem;
mod pkcs12;
mod warnings;

use rustls::pki_types::CertificateDer;

pub use self::error::StoreError;
use self::kind::Kind;
use self::pem::Block;
pub(crate) use self::warnings::trust_warnings;
use super::Identity;

/// Reads a store's private key and its certificate chain. `password` is the store's; `key_password`
/// is the key's, if that differs.
///
/// # Errors
/// If the store has no usable key with a certificate, or cannot be read.
pub fn read_identity(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Identity, StoreError> {
    let key_password = key_password.or(password);
    match kind::detect(bytes)? {
        Kind::Pem(blocks) if !blocks.iter().any(Block::is_key) => {
            Err(blocks.iter().find_map(kind::wrong_block).unwrap_or(StoreError::NoKey))
        }
        Kind::Pem(blocks) => first_usable(
            blocks
                .iter()
                .filter(|it| it.is_key())
                .map(|block| with_all(&block.key(key_password)?, pem_certificates(&blocks)?)),
        ),
        Kind::Pkcs12 => pkcs12::identity(bytes, password),
        Kind::Jks => {
            let entries = jks::read(bytes, password)?.into_iter();
            let keys = entries.filter_map(|entry| Some((entry.key?, entry.chain)));
            first_usable(keys.map(|(key, chain)| {
                with_all(&decrypt::pkcs8(&key, key_password.unwrap_or_default())?, chain)
            }))
        }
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
    let trusted = match kind::detect(bytes)? {
        Kind::Pem(mut blocks) => {
            blocks.retain(|block| !block.is_distrusted());
            pem_certificates(&blocks)?
        }
        Kind::Pkcs12 => pkcs12::trusted(bytes, password)?,
        // Java trusts a key entry's own certificate too, but not the rest of its chain.
        Kind::Jks => {
            let entries = jks::read(bytes, password)?.into_iter();
            entries.filter_map(|entry| entry.chain.into_iter().next()).collect()
        }
    };
    match trusted.iter().all(|it| webpki::anchor_from_trusted_cert(it).is_err()) {
        true => Err(StoreError::NoCertificate),
        false => Ok(trusted),
    }
}

/// The identity of the first usable key, or else the error of the first key.
fn first_usable(
    mut identities: impl Iterator<Item = Result<Identity, StoreError>>,
) -> Result<Identity, StoreError> {
    let first = identities.next().ok_or(StoreError::NoKey)?;
    first.or_else(|error| identities.find_map(Result::ok).ok_or(error))
}

/// An identity whose chain ends with the remaining certificates. Some peers may need those, for a
/// path through a cross-signed CA.
fn with_all(key: &[u8], mut pool: Vec<CertificateDer<'static>>) -> Result<Identity, StoreError> {
    let mut identity = Identity::assemble(key, &mut pool)?;
    pool.retain(|certificate| !identity.chain.contains(certificate));
    identity.chain.append(&mut pool);
    Ok(identity)
}

fn pem_certificates(blocks: &[Block]) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    if !blocks.iter().any(Block::is_certificate) {
        return Err(blocks.iter().find_map(kind::wrong_block).unwrap_or(StoreError::NoCertificate));
    }
    blocks.iter().filter(|block| block.is_certificate()).map(Block::certificate).collect()
}
