//! Names of key types and signature algorithms, for errors.

use super::der;

/// The key types that work for our own certificate and for those of peers.
pub(super) const SUPPORTED_KEYS: &str =
    "RSA with 2048, 3072 or 4096 bits, EC on P-256, P-384 or P-521, or Ed25519";
const RSA: &str = "1.2.840.113549.1.1.1";
const EC: &str = "1.2.840.10045.2.1";

/// Names the content of an `AlgorithmIdentifier`.
pub(super) fn name(mut identifier: &[u8]) -> String {
    match der::take_oid(&mut identifier).as_deref() {
        None => "an unknown algorithm".to_owned(),
        Some(EC) => match der::take_oid(&mut identifier) {
            Some(curve) => format!("EC on {}", name_of_oid(&curve)),
            None => "EC with explicit curve parameters".to_owned(),
        },
        Some(oid) => name_of_oid(oid).to_owned(),
    }
}

pub(super) fn name_of_oid(oid: &str) -> &str {
    match oid {
        RSA => "RSA",
        "1.2.840.113549.1.1.4" => "MD5 with RSA",
        "1.2.840.113549.1.1.5" => "SHA-1 with RSA",
        "1.2.840.113549.1.1.10" => "RSASSA-PSS",
        "1.2.840.113549.1.1.14" => "SHA-224 with RSA",
        "1.2.840.113549.1.5.13" => "a variant of PBES2",
        "1.2.840.113549.1.12.1.1" | "1.2.840.113549.1.12.1.2" => "RC4",
        "1.2.840.10040.4.1" => "DSA",
        "1.2.840.10040.4.3" => "SHA-1 with DSA",
        "2.16.840.1.101.3.4.3.2" => "SHA-256 with DSA",
        "1.2.840.10045.4.1" => "SHA-1 with ECDSA",
        "1.2.840.10045.4.3.1" => "SHA-224 with ECDSA",
        "1.2.840.10045.4.3.2" => "SHA-256 with ECDSA",
        "1.2.840.10045.4.3.3" => "SHA-384 with ECDSA",
        "1.2.840.10045.4.3.4" => "SHA-512 with ECDSA",
        "1.2.840.10045.3.1.1" => "P-192",
        "1.3.132.0.33" => "P-224",
        "1.2.840.10045.3.1.7" => "P-256",
        "1.3.132.0.34" => "P-384",
        "1.3.132.0.35" => "P-521",
        "1.3.132.0.10" => "secp256k1",
        "1.3.101.110" => "X25519",
        "1.3.101.112" => "Ed25519",
        "1.3.101.113" => "Ed448",
        _ if oid.starts_with("1.3.36.3.3.2.8.1.1.") => "a Brainpool curve",
        _ => oid,
    }
}

/// The size of an RSA modulus.
pub(super) fn bits(modulus: &[u8]) -> usize {
    let modulus = der::without_leading_zeros(modulus);
    modulus.len() * 8 - modulus.first().map_or(0, |byte| byte.leading_zeros() as usize)
}
