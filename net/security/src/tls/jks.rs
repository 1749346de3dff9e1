//! Reads JKS, Java's own key store format, which is older than PKCS12.
//!
//! ```text
//! FE ED FE ED  version (1, 2)  count
//! 1  alias  time  encrypted key  certificates        a private key with its chain
//! 2  alias  time  certificate                        somebody to trust
//! SHA-1 of password, "Mighty Aphrodite" and all of the above
//! ```
//!
//! Numbers are big-endian. A key is XORed with a chain of SHA-1 sums that begins with a salt.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, digest};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use super::Identity;
use super::store::StoreError;

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// The store's first private key, with its certificate chain.
pub(super) fn identity(
    bytes: &[u8],
    password: Option<&str>,
    key_password: &str,
) -> Result<Identity, StoreError> {
    let entries = read(bytes, password)?;
    let mut keys = entries.into_iter().filter_map(|(key, chain)| Some((key?, chain)));
    let (encrypted, chain) = keys.next().ok_or(StoreError::NoKey)?;
    let key = decrypt(&encrypted, key_password)
        .ok_or_else(|| StoreError::Locked("the key's password is wrong".to_owned()))?;
    Ok(Identity { chain, key: PrivatePkcs8KeyDer::from(key).into() })
}

/// The certificates of the store's trusted certificate entries.
pub(super) fn trusted(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let entries = read(bytes, password)?;
    Ok(entries.into_iter().filter(|(key, _)| key.is_none()).flat_map(|(_, chain)| chain).collect())
}

/// A store entry: the encrypted private key, if it has one, and its certificates.
type Entry = (Option<Vec<u8>>, Vec<CertificateDer<'static>>);

/// Reads all entries. Without a password the checksum cannot be verified.
fn read(bytes: &[u8], password: Option<&str>) -> Result<Vec<Entry>, StoreError> {
    let broken = || StoreError::Locked("the file ends too early".to_owned());
    let (content, sum) = bytes.split_last_chunk::<20>().ok_or_else(broken)?;
    if let Some(password) = password {
        let signed = [&utf16(password), &b"Mighty Aphrodite"[..], content].concat();
        if digest(&SHA1, &signed).as_ref() != sum {
            return Err(StoreError::Locked("the checksum does not match".to_owned()));
        }
    }
    let mut content = content.strip_prefix(&MAGIC).ok_or_else(broken)?;
    entries(&mut content).ok_or_else(broken)
}

fn entries(rest: &mut &[u8]) -> Option<Vec<Entry>> {
    let version = number(rest)?;
    let count = number(rest)?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let tag = number(rest)?;
        let _alias = text(rest)?;
        let _time = take(rest, 8)?;
        entries.push(match tag {
            1 => {
                let key = block(rest)?.to_vec();
                let certificates = number(rest)?;
                let chain: Option<_> =
                    (0..certificates).map(|_| certificate(rest, version)).collect();
                (Some(key), chain?)
            }
            2 => (None, vec![certificate(rest, version)?]),
            _ => return None,
        });
    }
    Some(entries)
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

/// Decrypts the key in an `EncryptedPrivateKeyInfo`; `None` if the password is wrong.
fn decrypt(info: &[u8], password: &str) -> Option<Vec<u8>> {
    // SEQUENCE { SEQUENCE { algorithm }, OCTET STRING }. JKS has only one algorithm, so it is
    // ignored.
    let mut rest = element(&mut &*info, 0x30)?;
    let _algorithm = element(&mut rest, 0x30)?;
    let data = element(&mut rest, 0x04)?;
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

/// Consumes the next DER element and returns its content, if it has this tag.
fn element<'a>(rest: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let head = take(rest, 2)?;
    let len = match head[1] {
        len @ ..0x80 => usize::from(len),
        long => {
            let bytes = take(rest, usize::from(long & 0x7f))?;
            let add = |len: usize, byte: &u8| len.checked_mul(256)?.checked_add(usize::from(*byte));
            bytes.iter().try_fold(0, add)?
        }
    };
    (head[0] == tag).then(|| take(rest, len))?
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
