//! The server side of SCRAM (RFC 5802, 7677). The password is never sent or stored.
//!
//! ```text
//! client  n,,n=alice,r=<client nonce>                      ClientFirst::read
//! server  r=<both nonces>,s=<salt>,i=<iterations>          Challenge::new
//! client  c=biws,r=<both nonces>,p=<proof>                 Challenge::respond
//! server  v=<signature>
//! ```
//!
//! As in Kafka, there is no channel binding, and passwords are their UTF-8 bytes without SASLprep.
//! An unknown user is challenged like any other, with a [decoy](Credential::decoy), and fails at
//! the last step.

mod client;

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

pub use self::client::ScramClient;

/// The hash function of a mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

/// What a server stores instead of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// The random salt.
    pub salt: Vec<u8>,
    /// The number of PBKDF2 iterations, which make guessing slow.
    pub iterations: u32,
    /// Verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// Proves to the client that the server knows the password, too.
    pub server_key: Vec<u8>,
}

/// The client's first message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientFirst<'a> {
    /// The user name or, for a delegation token, the token id.
    pub user: String,
    /// Whether `user` is the id of a delegation token.
    pub is_token: bool,
    nonce: &'a str,
    /// The message from the user name on (`client-first-message-bare`), which is signed.
    bare: &'a str,
}

/// The server's state between sending its challenge and receiving the client's proof.
#[derive(Clone)]
pub struct Challenge {
    hash: Hash,
    /// The server's part of the nonce.
    nonce: String,
    /// The messages so far, as they are signed.
    signed: String,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

/// Why a SCRAM login fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScramError {
    /// A message is malformed.
    #[error("malformed SCRAM message: {0}")]
    Malformed(&'static str),
    /// The authorization identity differs from the user.
    #[error("the client asks to act as a different user")]
    OtherIdentity,
    /// Unknown user or wrong password.
    #[error("unknown user for this mechanism, or wrong password")]
    Denied,
    /// The server's signature is wrong, so it does not know the password.
    #[error("the server could not prove that it knows the password")]
    Impostor,
}

impl Hash {
    fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    fn digest(self) -> &'static digest::Algorithm {
        self.hmac().digest_algorithm()
    }

    fn sign(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), message).as_ref().to_vec()
    }

    /// The mechanism's number in Kafka's metadata records.
    #[must_use]
    pub fn mechanism_id(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// Whether a credential's stored key was derived from this salted password.
    #[must_use]
    pub fn matches_stored_key(self, salted_password: &[u8], stored_key: &[u8]) -> bool {
        let derived = Credential::new(self, Vec::new(), 0, salted_password);
        derived.stored_key.as_slice().ct_eq(stored_key).into()
    }

    /// Derives the salted password with PBKDF2, which is what clients send when they set a
    /// password. Takes milliseconds.
    #[must_use]
    pub fn salt_password(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let rounds = std::num::NonZeroU32::new(iterations).unwrap_or(std::num::NonZeroU32::MIN);
        let mut salted = vec![0; self.digest().output_len()];
        pbkdf2::derive(algorithm, rounds, salt, password.as_bytes(), &mut salted);
        salted
    }
}

impl Credential {
    /// Derives the stored credential from a salted password.
    #[must_use]
    pub fn new(hash: Hash, salt: Vec<u8>, iterations: u32, salted_password: &[u8]) -> Self {
        let client_key = hash.sign(salted_password, b"Client Key");
        Self {
            salt,
            iterations,
            stored_key: digest::digest(hash.digest(), &client_key).as_ref().to_vec(),
            server_key: hash.sign(salted_password, b"Server Key"),
        }
    }

    /// A decoy credential for an unknown user, which matches no password. It looks like the real credential
    /// `model` and, like a real one, is the same on every call. Keep `secret` private: anyone who has it can
    /// tell decoys from real credentials.
    #[must_use]
    pub fn decoy(hash: Hash, secret: &[u8], user: &str, model: Option<&Self>) -> Self {
        let (salt_len, iterations) =
            model.map_or((SALT_LEN, ITERATIONS), |model| (model.salt.len(), model.iterations));
        let mut salt = Vec::new();
        while salt.len() < salt_len {
            let counted = [user.as_bytes(), &salt.len().to_be_bytes()].concat();
            salt.extend(hash.sign(secret, &counted));
        }
        salt.truncate(salt_len);
        // Kafka's tools draw salts from digits and lower-case letters.
        let is_letter = |byte: &u8| byte.is_ascii_digit() || byte.is_ascii_lowercase();
        if model.is_none_or(|model| model.salt.iter().all(is_letter)) {
            salt.iter_mut().for_each(|byte| *byte = LETTERS[usize::from(*byte) % LETTERS.len()]);
        }
        Self { salt, iterations, stored_key: Vec::new(), server_key: Vec::new() }
    }
}

impl<'a> ClientFirst<'a> {
    /// Reads the message.
    ///
    /// # Errors
    /// If the message is malformed, or asks for channel binding or another authorization identity.
    pub fn read(message: &'a [u8]) -> Result<Self, ScramError> {
        let text = text_of(message)?;
        let malformed = ScramError::Malformed;
        let rest = text.strip_prefix("n,").ok_or(malformed("channel binding is not offered"))?;
        let (identity, bare) = rest.split_once(',').ok_or(malformed("a comma is missing"))?;
        let identity = match identity {
            "" => None,
            named => Some(named.strip_prefix("a=").ok_or(malformed("a= is missing"))?),
        };
        let mut parts = bare.split(',');
        let user = parts.next().and_then(|part| part.strip_prefix("n="));
        let user = user.and_then(unescape).ok_or(malformed("the user"))?;
        let nonce = parts.next().and_then(|part| part.strip_prefix("r="));
        let nonce = nonce.filter(|it| is_nonce(it)).ok_or(malformed("the nonce"))?;
        if identity.is_some_and(|identity| unescape(identity).as_ref() != Some(&user)) {
            return Err(ScramError::OtherIdentity);
        }
        let is_token = parts.any(|part| part.eq_ignore_ascii_case("tokenauth=true"));
        Ok(Self { user, is_token, nonce, bare })
    }
}

impl Challenge {
    /// Creates the challenge, and the message to send. `nonce` must be unpredictable.
    #[must_use]
    pub fn new(
        hash: Hash,
        first: &ClientFirst<'_>,
        credential: &Credential,
        nonce: u128,
    ) -> (Self, Vec<u8>) {
        let nonce = format!("{nonce:032x}");
        let salt = STANDARD.encode(&credential.salt);
        let message = format!("r={}{nonce},s={salt},i={}", first.nonce, credential.iterations);
        let challenge = Self {
            hash,
            nonce,
            signed: format!("{},{message}", first.bare),
            stored_key: credential.stored_key.clone(),
            server_key: credential.server_key.clone(),
        };
        (challenge, message.into_bytes())
    }

    /// Verifies the client's proof. Returns the final message, with the server's signature.
    ///
    /// # Errors
    /// If the message is malformed, or the proof does not match the password.
    pub fn respond(&self, message: &[u8]) -> Result<Vec<u8>, ScramError> {
        let text = text_of(message)?;
        let malformed = ScramError::Malformed;
        let (unproved, proof) = text.rsplit_once(",p=").ok_or(malformed("the proof is missing"))?;
        let mut parts = unproved.split(',');
        // Kafka's clients always send `biws` (no channel binding) here. The value is not checked, but it is
        // covered by the client's proof.
        let binding = parts.next().and_then(|part| part.strip_prefix("c="));
        binding.ok_or(malformed("c= is missing"))?;
        let nonce = parts.next().and_then(|part| part.strip_prefix("r="));
        // Check only that the nonce ends with the server's part, as Kafka does: librdkafka before 2.10
        // repeats the client's part. The proof still covers the whole nonce.
        if !nonce.is_some_and(|nonce| nonce.ends_with(&self.nonce)) {
            return Err(malformed("the nonce does not match"));
        }
        let proof = STANDARD.decode(proof).map_err(|_| malformed("the proof"))?;
        let signed = format!("{},{unproved}", self.signed);
        let signature = self.hash.sign(&self.stored_key, signed.as_bytes());
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let stored_key = digest::digest(self.hash.digest(), &client_key);
        // A decoy's stored key is empty, so it never matches.
        let same = stored_key.as_ref().ct_eq(&self.stored_key);
        if proof.len() != signature.len() || !bool::from(same) {
            return Err(ScramError::Denied);
        }
        let own = self.hash.sign(&self.server_key, signed.as_bytes());
        Ok(format!("v={}", STANDARD.encode(own)).into_bytes())
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

impl fmt::Debug for Challenge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Challenge").field("hash", &self.hash).finish_non_exhaustive()
    }
}

fn text_of(message: &[u8]) -> Result<&str, ScramError> {
    if message.len() > MESSAGE_LEN_MAX {
        return Err(ScramError::Malformed("it is too long"));
    }
    std::str::from_utf8(message).map_err(|_| ScramError::Malformed("it is not UTF-8"))
}

fn is_nonce(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// Decodes a SCRAM user name, in which `=2C` is a comma and `=3D` is `=`.
fn unescape(name: &str) -> Option<String> {
    let mut plain = String::new();
    let mut parts = name.split('=');
    plain.push_str(parts.next()?);
    for part in parts {
        let (escape, rest) = part.split_at_checked(2)?;
        plain.push(match escape {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        plain.push_str(rest);
    }
    (!plain.is_empty()).then_some(plain)
}

/// Limit on a message: enough for a name, two nonces and extensions. The connection keeps the
/// message until the login is over.
const MESSAGE_LEN_MAX: usize = 4096;
/// The salt length, iteration count and salt alphabet that Kafka's tools use.
const SALT_LEN: usize = 25;
const ITERATIONS: u32 = 4096;
const LETTERS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// The exchange of RFC 7677, section 3.
    #[test]
    fn the_rfcs_exchange_succeeds() {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64");
        let salted = Hash::Sha256.salt_password("pencil", &salt, 4096);
        let credential = Credential::new(Hash::Sha256, salt, 4096, &salted);
        let first = ClientFirst::read(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").expect("valid");
        assert_eq!((&*first.user, first.is_token), ("user", false));
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let message = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let challenge = Challenge {
            hash: Hash::Sha256,
            nonce: nonce.to_owned(),
            signed: format!("{},{message}", first.bare),
            stored_key: credential.stored_key,
            server_key: credential.server_key,
        };
        let proof = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        let response = challenge.respond(proof.as_bytes()).expect("the right password");
        assert_eq!(response, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        let other = proof.replace("dHzb", "dHzc");
        assert_eq!(challenge.respond(other.as_bytes()), Err(ScramError::Denied));
    }

    /// An independent minimal client, for both hashes and any password.
    fn log_in(hash: Hash, credential: &Credential, password: &str) -> Result<Vec<u8>, ScramError> {
        let bare = "n=a=2Cb,r=abc,ext=1";
        let message = format!("n,a=a=2Cb,{bare}");
        let first = ClientFirst::read(message.as_bytes())?;
        assert_eq!(first.user, "a,b");
        let (challenge, requested) = Challenge::new(hash, &first, credential, 7);
        let requested = String::from_utf8(requested).expect("text");
        let salted = hash.salt_password(password, &credential.salt, credential.iterations);
        let client_key = hash.sign(&salted, b"Client Key");
        let stored_key = digest::digest(hash.digest(), &client_key);
        let unproved = format!("c=biws,{}", requested.split(',').next().expect("the nonce"));
        let signature =
            hash.sign(stored_key.as_ref(), format!("{bare},{requested},{unproved}").as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        challenge.respond(format!("{unproved},p={}", STANDARD.encode(proof)).as_bytes())
    }

    #[test]
    fn only_the_right_password_logs_in() {
        for hash in [Hash::Sha256, Hash::Sha512] {
            let salted = hash.salt_password("p\u{e4}ss", b"salt", 4096);
            let credential = Credential::new(hash, b"salt".to_vec(), 4096, &salted);
            assert!(log_in(hash, &credential, "p\u{e4}ss").is_ok());
            assert_eq!(log_in(hash, &credential, "pass"), Err(ScramError::Denied));
            let decoy = Credential::decoy(hash, b"secret", "a,b", Some(&credential));
            assert_eq!(log_in(hash, &decoy, "pass"), Err(ScramError::Denied));
        }
    }

    #[test]
    fn users_that_do_not_exist_look_like_others() {
        let model = Credential {
            salt: b"1p9x4gq0l7c3m8aeyn2b5dkt6".to_vec(),
            iterations: 8192,
            stored_key: Vec::new(),
            server_key: Vec::new(),
        };
        let decoy = |user| Credential::decoy(Hash::Sha512, b"secret", user, Some(&model));
        assert_eq!(decoy("bob"), decoy("bob"));
        assert_ne!(decoy("bob").salt, decoy("eve").salt);
        assert_eq!((decoy("bob").salt.len(), decoy("bob").iterations), (25, 8192));
        assert!(decoy("bob").salt.iter().all(u8::is_ascii_alphanumeric));
    }

    #[test]
    fn other_messages_are_rejected() {
        for message in [
            &b""[..],
            b"y,,n=a,r=b",
            b"p=tls-unique,,n=a,r=b",
            b"n,,n=,r=b",
            b"n,,n=a=2D,r=b",
            b"n,,n=a=,r=b",
            b"n,,r=b,n=a",
            b"n,,n=a,r=",
            b"n,,n=a,r=\xff",
            b"n,x,n=a,r=b",
            &[b'n'; 5000],
        ] {
            let error = ClientFirst::read(message).err();
            assert_matches!(error, Some(ScramError::Malformed(_)), "{message:?}");
        }
        assert_eq!(ClientFirst::read(b"n,a=c,n=a,r=b"), Err(ScramError::OtherIdentity));
        assert!(ClientFirst::read(b"n,,n=a,r=b,tokenauth=true").expect("valid").is_token);
    }
}
