//! Decrypts private keys. The older schemes are weak, but Java long supported no others, so guides
//! for Kafka recommend them.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit};
use md5::{Digest as _, Md5};
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::pkcs5::pbes2::Kdf;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use sha1::Sha1;

use super::{StoreError, jks};
use crate::tls::algorithms::name_of_oid;
use crate::tls::der::{self, INTEGER, OCTET_STRING, SEQUENCE};

/// Limits on the key derivation, so that a damaged number cannot stall the start.
const ITERATIONS_MAX: u32 = 10_000_000;
const SCRYPT_BYTES_MAX: u128 = 1 << 30;

/// Decrypts an `EncryptedPrivateKeyInfo`.
pub(super) fn pkcs8(info: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let (oid, parameters, data) = split(info).ok_or(StoreError::BrokenKey)?;
    let unsupported = || StoreError::UnsupportedEncryption(name_of_oid(&oid).to_owned());
    let (derive, cipher): (Derive, _) = match &*oid {
        "1.2.840.113549.1.5.13" => {
            let info = EncryptedPrivateKeyInfoRef::try_from(info).ok().filter(is_within_limits);
            let key = info.ok_or_else(unsupported)?.decrypt(password);
            return checked(key.ok().map(|key| key.as_bytes().to_vec()));
        }
        "1.3.6.1.4.1.42.2.17.1.1" => return checked(jks::decrypt(data, password)),
        "1.3.6.1.4.1.42.2.19.1" => (derive_jceks, Cipher::Des3),
        "1.2.840.113549.1.5.3" => (derive_pbkdf1, Cipher::Des),
        "1.2.840.113549.1.12.1.3" => (derive_pkcs12, Cipher::Des3),
        "1.2.840.113549.1.12.1.4" => (derive_pkcs12, Cipher::Des2),
        "1.2.840.113549.1.12.1.5" => (derive_pkcs12, Cipher::Rc2 { key_len: 16 }),
        "1.2.840.113549.1.12.1.6" => (derive_pkcs12, Cipher::Rc2 { key_len: 5 }),
        _ => return Err(unsupported()),
    };
    let (salt, iterations) = salt_and_iterations(parameters).ok_or(StoreError::BrokenKey)?;
    if iterations > ITERATIONS_MAX {
        let how = format!("{iterations} iterations (the limit is {ITERATIONS_MAX})");
        return Err(StoreError::UnsupportedEncryption(how));
    }
    checked(derive(password, salt, iterations, cipher).and_then(|derived| {
        let (key, iv) = derived.split_at_checked(cipher.key_len())?;
        cipher.decrypt(key, iv, data)
    }))
}

/// Decrypts a key in OpenSSL's traditional format, which has a `DEK-Info` header.
pub(super) fn traditional(
    cipher: Cipher,
    iv: &[u8],
    data: &[u8],
    password: &str,
) -> Result<Vec<u8>, StoreError> {
    let salt = iv.get(..8).ok_or(StoreError::BrokenKey)?;
    let salted = [password.as_bytes(), salt].concat();
    let first = md5(&salted, &[]);
    let key = [first, md5(&first, &salted)].concat();
    checked(cipher.decrypt(&key[..cipher.key_len()], iv, data))
}

/// One wrong password in 256 gives valid padding, so the result must also be one DER sequence.
fn checked(key: Option<Vec<u8>>) -> Result<Vec<u8>, StoreError> {
    let is_der = |mut key: &[u8]| der::take(&mut key, SEQUENCE).is_some() && key.is_empty();
    key.filter(|key| is_der(key)).ok_or_else(StoreError::wrong_key_password)
}

/// The scheme, its parameters and the encrypted data.
fn split(info: &[u8]) -> Option<(String, &[u8], &[u8])> {
    let mut fields = der::sequence(info)?;
    let mut algorithm = der::take(&mut fields, SEQUENCE)?;
    Some((der::take_oid(&mut algorithm)?, algorithm, der::take(&mut fields, OCTET_STRING)?))
}

fn salt_and_iterations(parameters: &[u8]) -> Option<(&[u8], u32)> {
    let mut fields = der::sequence(parameters)?;
    let salt = der::take(&mut fields, OCTET_STRING)?;
    let append = |number: u32, byte: &u8| Some(number.checked_mul(256)? + u32::from(*byte));
    Some((salt, der::take(&mut fields, INTEGER)?.iter().try_fold(0, append)?))
}

fn is_within_limits(info: &EncryptedPrivateKeyInfoRef<'_>) -> bool {
    match info.encryption_algorithm.pbes2().map(|parameters| &parameters.kdf) {
        Some(Kdf::Pbkdf2(it)) => it.iteration_count <= ITERATIONS_MAX,
        Some(Kdf::Scrypt(it)) => {
            let blocks = u128::from(it.block_size) * u128::from(it.parallelization);
            128 * blocks * u128::from(it.cost_parameter) <= SCRYPT_BYTES_MAX
        }
        _ => false,
    }
}

/// Derives a cipher's key, followed by its IV, from a password, a salt and an iteration count.
type Derive = fn(&str, &[u8], u32, Cipher) -> Option<Vec<u8>>;

/// RFC 7292, appendix B.
fn derive_pkcs12(password: &str, salt: &[u8], iterations: u32, cipher: Cipher) -> Option<Vec<u8>> {
    let iterations = i32::try_from(iterations).ok()?;
    let derive = |purpose, len| derive_key_utf8::<Sha1>(password, salt, purpose, iterations, len);
    let key = derive(Pkcs12KeyType::EncryptionKey, cipher.key_len()).ok()?;
    Some([key, derive(Pkcs12KeyType::Iv, cipher.block_len()).ok()?].concat())
}

/// RFC 8018, section 5.1, with MD5.
fn derive_pbkdf1(password: &str, salt: &[u8], iterations: u32, _: Cipher) -> Option<Vec<u8>> {
    Some((1..iterations).fold(md5(password.as_bytes(), salt), |sum, _| md5(&sum, &[])).to_vec())
}

/// Java's `PBEWithMD5AndTripleDES`, which hashes each half of the salt separately.
fn derive_jceks(password: &str, salt: &[u8], iterations: u32, _: Cipher) -> Option<Vec<u8>> {
    let password = password.as_bytes();
    let hash = |half| (1..iterations).fold(md5(half, password), |sum, _| md5(&sum, password));
    let (first, second) = salt.split_at_checked(4)?;
    Some([hash(first), hash(second)].concat())
}

fn md5(first: &[u8], second: &[u8]) -> [u8; 16] {
    Md5::new().chain_update(first).chain_update(second).finalize().into()
}

/// A block cipher in CBC mode.
#[derive(Clone, Copy)]
pub(super) enum Cipher {
    Aes128,
    Aes192,
    Aes256,
    Des,
    Des2,
    Des3,
    Rc2 { key_len: usize },
}

impl Cipher {
    /// The cipher of a `DEK-Info` header.
    pub(super) fn named(name: &str) -> Result<Self, StoreError> {
        Ok(match name {
            "AES-128-CBC" => Self::Aes128,
            "AES-192-CBC" => Self::Aes192,
            "AES-256-CBC" => Self::Aes256,
            "DES-CBC" => Self::Des,
            "DES-EDE3-CBC" => Self::Des3,
            _ => return Err(StoreError::UnsupportedEncryption(format!("{name:.20}"))),
        })
    }

    pub(super) fn block_len(self) -> usize {
        if matches!(self, Self::Aes128 | Self::Aes192 | Self::Aes256) { 16 } else { 8 }
    }

    fn key_len(self) -> usize {
        match self {
            Self::Des => 8,
            Self::Aes128 | Self::Des2 => 16,
            Self::Aes192 | Self::Des3 => 24,
            Self::Aes256 => 32,
            Self::Rc2 { key_len } => key_len,
        }
    }

    fn decrypt(self, key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Aes128 => cbc::<aes::Aes128>(key, iv, data),
            Self::Aes192 => cbc::<aes::Aes192>(key, iv, data),
            Self::Aes256 => cbc::<aes::Aes256>(key, iv, data),
            Self::Des => cbc::<des::Des>(key, iv, data),
            Self::Des2 => cbc::<des::TdesEde2>(key, iv, data),
            Self::Des3 => cbc::<des::TdesEde3>(key, iv, data),
            Self::Rc2 { .. } => cbc::<rc2::Rc2>(key, iv, data),
        }
    }
}

fn cbc<C: KeyInit + BlockCipherDecrypt>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mode = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, iv).ok()?;
    mode.decrypt_padded_vec::<Pkcs7>(data).ok()
}
