//! Reads PKCS12 stores.

use p12_keystore::error::Error;
use p12_keystore::{CertificateBag, Pkcs12Archive};
use rustls::pki_types::CertificateDer;

use super::{Identity, StoreError, first_usable};
use crate::tls::der;

/// The first usable private key in the order of the aliases, with its certificate chain.
pub(super) fn identity(bytes: &[u8], password: Option<&str>) -> Result<Identity, StoreError> {
    let Pkcs12Archive { mut keys, certs, .. } = read(bytes, password)?;
    keys.sort_by(|a, b| a.friendly_name.cmp(&b.friendly_name));
    first_usable(keys.iter().map(|key| {
        let id: Option<&[u8]> = key.local_key_id.as_ref().map(AsRef::as_ref);
        let is_own = |bag: &CertificateBag| bag.local_key_id.as_deref() == id;
        let mut bags: Vec<_> = certs.iter().filter(|bag| is_own(bag) || !bag.trusted).collect();
        bags.sort_by_key(|bag| !is_own(bag));
        Identity::assemble(key.key.as_der(), &mut bags.into_iter().map(certificate).collect())
    }))
}

/// As in Java, the certificates that are marked as trusted or belong to a key, but not the rest of
/// a key's chain. OpenSSL marks none, so all count in a store without marks.
pub(super) fn trusted(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let mut bags = read(bytes, password)?.certs;
    if bags.iter().any(|bag| bag.trusted) {
        bags.retain(is_marked);
    }
    Ok(bags.iter().map(certificate).collect())
}

/// The certificates that Java does not trust.
pub(super) fn unmarked(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let (marked, mut others): (Vec<_>, _) =
        read(bytes, password)?.certs.into_iter().partition(is_marked);
    others.retain(|bag| marked.iter().all(|it| it.cert != bag.cert));
    Ok(others.iter().map(certificate).collect())
}

fn is_marked(bag: &CertificateBag) -> bool {
    bag.trusted || bag.local_key_id.is_some()
}

fn certificate(bag: &CertificateBag) -> CertificateDer<'static> {
    bag.cert.as_der().to_vec().into()
}

fn read(bytes: &[u8], password: Option<&str>) -> Result<Pkcs12Archive, StoreError> {
    // Java ignores what follows the store, such as a line break that a script has appended.
    let mut behind = bytes;
    let len =
        der::take(&mut behind, der::SEQUENCE).map_or(bytes.len(), |_| bytes.len() - behind.len());
    let archive = Pkcs12Archive::from_pkcs12(&bytes[..len], password.unwrap_or_default());
    archive.map_err(|error| match error {
        Error::MacError(_) if password.is_none() => StoreError::WrongKind {
            kind: "a PKCS12 store with a password",
            remedy: "set ssl.keystore.password or ssl.truststore.password",
        },
        Error::MacError(_) => StoreError::wrong_checksum(),
        Error::UnpadError | Error::Pkcs5Error(_) => StoreError::Locked(
            "an entry cannot be decrypted; in PKCS12, keys need the store's password".to_owned(),
        ),
        _ => StoreError::WrongKind {
            kind: "a PKCS12 store that is damaged, or has an unsupported encoding or encryption",
            remedy: "convert it with openssl pkcs12 -legacy -in FILE -out new.pem",
        },
    })
}
