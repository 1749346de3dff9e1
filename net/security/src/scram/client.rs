//! The client side of SCRAM.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest;
use subtle::ConstantTimeEq;

use super::{Hash, ScramError, text_of};

/// The client's state during a SCRAM login.
pub struct ScramClient<'a> {
    hash: Hash,
    password: &'a str,
    nonce: String,
    /// The client's first message from the user name on, which is signed.
    bare: String,
    /// The server signature expected in the final message; `None` before the challenge.
    expected: Option<Vec<u8>>,
}

impl<'a> ScramClient<'a> {
    /// Starts a login. Also returns the first message. `nonce` must be unpredictable.
    #[must_use]
    pub fn begin(hash: Hash, user: &str, password: &'a str, nonce: u128) -> (Self, Vec<u8>) {
        Self::begin_as(hash, user, password, nonce, "")
    }

    /// Like `begin`, with a delegation token: `user` is the token id.
    #[must_use]
    pub fn delegated(hash: Hash, user: &str, password: &'a str, nonce: u128) -> (Self, Vec<u8>) {
        Self::begin_as(hash, user, password, nonce, ",tokenauth=true")
    }

    fn begin_as(
        hash: Hash,
        user: &str,
        password: &'a str,
        nonce: u128,
        extension: &str,
    ) -> (Self, Vec<u8>) {
        let nonce = format!("{nonce:032x}");
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let bare = format!("n={user},r={nonce}{extension}");
        let first = format!("n,,{bare}").into_bytes();
        (Self { hash, password, nonce, bare, expected: None }, first)
    }

    /// Processes the server's next message. Returns the reply, or `None` once both sides are
    /// authenticated.
    ///
    /// # Errors
    /// If the message is malformed, or the server cannot prove that it knows the password.
    pub fn respond(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ScramError> {
        let text = text_of(message)?;
        match self.expected.take() {
            None => self.prove(text).map(Some),
            Some(expected) => {
                let malformed = ScramError::Malformed("the server's signature");
                let signature = text.strip_prefix("v=").ok_or(malformed)?;
                let signature = STANDARD.decode(signature).map_err(|_| malformed)?;
                match bool::from(signature.ct_eq(&expected)) {
                    true => Ok(None),
                    false => Err(ScramError::Impostor),
                }
            }
        }
    }

    fn prove(&mut self, challenge: &str) -> Result<Vec<u8>, ScramError> {
        let mut parts = challenge.split(',');
        let mut part = |name: &str| parts.next().and_then(|part| part.strip_prefix(name));
        let malformed = ScramError::Malformed;
        let nonce = part("r=").filter(|nonce| nonce.starts_with(&self.nonce));
        let nonce = nonce.ok_or(malformed("the server's nonce"))?;
        let salt = part("s=").and_then(|salt| STANDARD.decode(salt).ok());
        let salt = salt.ok_or(malformed("the salt"))?;
        let iterations = part("i=").and_then(|count| count.parse().ok());
        let iterations = iterations.filter(|count| (1..=ITERATIONS_MAX).contains(count));
        let iterations = iterations.ok_or(malformed("the number of iterations"))?;
        let salted = self.hash.salt_password(self.password, &salt, iterations);
        let client_key = self.hash.sign(&salted, b"Client Key");
        let stored_key = digest::digest(self.hash.digest(), &client_key);
        let last = format!("c=biws,r={nonce}");
        let signed = format!("{},{challenge},{last}", self.bare);
        let signature = self.hash.sign(stored_key.as_ref(), signed.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let server_key = self.hash.sign(&salted, b"Server Key");
        self.expected = Some(self.hash.sign(&server_key, signed.as_bytes()));
        Ok(format!("{last},p={}", STANDARD.encode(proof)).into_bytes())
    }
}

/// Limit on the iterations that a server may demand, so that it cannot tie up the client. Kafka
/// allows at most 16 384.
const ITERATIONS_MAX: u32 = 1_000_000;

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::super::{Challenge, ClientFirst, Credential};
    use super::*;

    fn log_in(user: &str, known: &str, typed: &str) -> Result<(), ScramError> {
        let hash = Hash::Sha512;
        let salted = hash.salt_password(known, b"salt", 4096);
        let credential = Credential::new(hash, b"salt".to_vec(), 4096, &salted);
        let (mut client, first) = ScramClient::begin(hash, user, typed, 7);
        let first = ClientFirst::read(&first)?;
        assert_eq!(first.user, user);
        let (challenge, message) = Challenge::new(hash, &first, &credential, 9);
        let proof = client.respond(&message)?.expect("a proof");
        let signature = challenge.respond(&proof)?;
        assert_eq!(client.respond(&signature)?, None);
        Ok(())
    }

    #[test]
    fn both_sides_understand_each_other() {
        assert_eq!(log_in("al=i,ce", "p\u{e4}ss", "p\u{e4}ss"), Ok(()));
        assert_eq!(log_in("alice", "p\u{e4}ss", "pass"), Err(ScramError::Denied));
    }

    #[test]
    fn a_server_that_does_not_know_the_password_is_found_out() {
        let (mut client, _) = ScramClient::begin(Hash::Sha256, "alice", "x", 1);
        let challenge = format!("r={:032x}abc,s=c2FsdA==,i=4096", 1);
        assert!(client.respond(challenge.as_bytes()).expect("a challenge").is_some());
        assert_eq!(client.respond(b"v=AAAA"), Err(ScramError::Impostor));
        for wrong in ["", "r=other,s=c2FsdA==,i=4096", "e=other-error"] {
            let (mut client, _) = ScramClient::begin(Hash::Sha256, "alice", "x", 1);
            assert_matches!(client.respond(wrong.as_bytes()), Err(ScramError::Malformed(_)));
        }
        let (mut client, _) = ScramClient::begin(Hash::Sha256, "alice", "x", 1);
        let busy = challenge.replace("4096", "2000000000");
        assert!(client.respond(busy.as_bytes()).is_err());
    }
}
