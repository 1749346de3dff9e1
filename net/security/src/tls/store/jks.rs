//! Reads JKS, Java's own key store format, which is older than PKCS12. JCEKS differs in its first
//! bytes and in the encryption of keys.
//!
//! ```text
//! FE ED FE ED  version (1, 2)  count
//! 1  alias  time  encrypted key  certificates        a private key with its chain
//! 2  alias  time  certificate                        a trusted certificate
//! SHA-1 of password, "Mighty Aphrodite" and all of the above
//! ```
//!
//! Numbers are big-endian. A key is XORed with a chain of SHA-1 sums that begins with a salt.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, digest};
use rustls::pki_types::CertificateDer;

use super::error::{COPY_AGAIN, StoreError};

/// The first bytes of JKS and of JCEKS.
pub(super) const MAGICS: [[u8; 4]; 2] = [[0xfe, 0xed, 0xfe, 0xed], [0xce; 4]];

/// A private key with its chain, or one trusted certificate.
pub(super) struct Entry {
    /// The key as an `EncryptedPrivateKeyInfo`.
    pub(super) key: Option<Vec<u8>>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// Reads all entries. Without a password the checksum cannot be verified.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Vec<Entry>, StoreError> {
    let rest = &mut bytes.get(4..).ok_or(DAMAGED)?;
    let (version, count) = number(rest).zip(number(rest)).ok_or(DAMAGED)?;
    let entries = (0..count).map(|_| match number(rest).ok_or(DAMAGED)? {
        3 => Err(HAS_SECRET_KEY),
        tag => entry(rest, tag, version).ok_or(DAMAGED),
    });
    let entries = entries.collect::<Result<_, _>>()?;
    let (content, sum) = bytes.split_at(bytes.len() - rest.len());
    if sum.len() < SHA1.output_len() {
        return Err(DAMAGED);
    }
    if let Some(password) = password {
        let signed = [&utf16(password), &b"Mighty Aphrodite"[..], content].concat();
        if digest(&SHA1, &signed).as_ref() != sum {
            return Err(StoreError::wrong_checksum());
        }
    }
    Ok(entries)
}

const DAMAGED: StoreError =
    StoreError::WrongKind { kind: "a truncated or damaged Java key store", remedy: COPY_AGAIN };
/// A secret key is a serialized Java object without a length, so it cannot be skipped.
const HAS_SECRET_KEY: StoreError = StoreError::WrongKind {
    kind: "a JCEKS store with a secret key",
    remedy: "convert it with keytool -importkeystore -srckeystore FILE -destkeystore new.p12",
};

fn entry(rest: &mut &[u8], tag: usize, version: usize) -> Option<Entry> {
    let _alias = text(rest)?;
    let _time = take(rest, 8)?;
    let (key, certificates) = match tag {
        1 => (Some(block(rest)?.to_vec()), number(rest)?),
        2 => (None, 1),
        _ => return None,
    };
    let chain = (0..certificates).map(|_| certificate(rest, version)).collect::<Option<_>>()?;
    Some(Entry { key, chain })
}

fn certificate(rest: &mut &[u8], version: usize) -> Option<CertificateDer<'static>> {
    if version >= 2 {
        let _kind = text(rest)?;
    }
    Some(block(rest)?.to_vec().into())
}

fn take<'a>(rest: &mut &'a [u8], len: usize) -> Option<&'a [u8]> {
    let (taken, behind) = rest.split_at_checked(len)?;
    *rest = behind;
    Some(taken)
}

fn number(rest: &mut &[u8]) -> Option<usize> {
    let bytes: [u8; 4] = take(rest, 4)?.try_into().ok()?;
    usize::try_from(u32::from_be_bytes(bytes)).ok()
}

fn block<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = number(rest)?;
    take(rest, len)
}

fn text<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len: [u8; 2] = take(rest, 2)?.try_into().ok()?;
    take(rest, usize::from(u16::from_be_bytes(len)))
}

/// Decrypts a JKS key; `None` if the password is wrong.
pub(super) fn decrypt(data: &[u8], password: &str) -> Option<Vec<u8>> {
    let (salt, rest) = data.split_first_chunk::<20>()?;
    let (encrypted, sum) = rest.split_last_chunk::<20>()?;
    let password = utf16(password);
    let mut block = salt.to_vec();
    let mut key = Vec::with_capacity(encrypted.len());
    for part in encrypted.chunks(block.len()) {
        block = digest(&SHA1, &[&password[..], &block].concat()).as_ref().to_vec();
        key.extend(part.iter().zip(&block).map(|(a, b)| a ^ b));
    }
    (digest(&SHA1, &[&password[..], &key].concat()).as_ref() == sum).then_some(key)
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
