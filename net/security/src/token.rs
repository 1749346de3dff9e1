//! Delegation tokens (KIP-48). The holder logs in with SCRAM, using the token id as the user name.
//! The password is derived from the id and a secret that all nodes share.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hmac::{self, HMAC_SHA512, Key};

use crate::scram::{Credential, Hash};

/// The token's HMAC, which clients send to renew or expire it.
#[must_use]
pub fn hmac(secret: &str, id: &str) -> Vec<u8> {
    hmac::sign(&Key::new(HMAC_SHA512, secret.as_bytes()), id.as_bytes()).as_ref().to_vec()
}

/// Whether `hmac` belongs to the token `id`. Compares in constant time.
#[must_use]
pub fn is_of(hmac: &[u8], secret: &str, id: &str) -> bool {
    hmac::verify(&Key::new(HMAC_SHA512, secret.as_bytes()), id.as_bytes(), hmac).is_ok()
}

/// The SCRAM credential that verifies a login with the token. Takes milliseconds.
#[must_use]
pub fn credential(hash: Hash, secret: &str, id: &str, salt: Vec<u8>) -> Credential {
    let password = STANDARD.encode(hmac(secret, id));
    let salted = hash.salt_password(&password, &salt, ITERATIONS);
    Credential::new(hash, salt, ITERATIONS, &salted)
}

/// The lowest iteration count that clients accept. It is enough, as the password is 64 random
/// bytes.
const ITERATIONS: u32 = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hmac_is_of_one_token() {
        let own = hmac("secret", "id");
        assert_eq!(own.len(), 64);
        assert!(is_of(&own, "secret", "id"));
        assert!(!is_of(&own, "secret", "other") && !is_of(&own, "other", "id"));
        assert!(!is_of(&own[..63], "secret", "id"));
    }
}
