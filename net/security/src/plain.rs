//! PLAIN (RFC 4616): one message, `[authzid] NUL user NUL password`, in UTF-8.

use ring::digest::{SHA256, digest};
use subtle::ConstantTimeEq;

/// The user name and password from a PLAIN message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Credentials<'a> {
    /// The user name.
    pub user: &'a str,
    password: &'a str,
}

/// Why a PLAIN login fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlainError {
    /// The message is malformed.
    #[error("the message is not a user and a password in UTF-8")]
    Malformed,
    /// The authorization identity differs from the user.
    #[error("the client asks to act as a different user")]
    OtherIdentity,
    /// Unknown user or wrong password.
    #[error("unknown user or wrong password")]
    Denied,
}

impl<'a> Credentials<'a> {
    /// Reads the client's message.
    ///
    /// # Errors
    /// If the message is malformed, or its authorization identity differs from the user.
    pub fn read(message: &'a [u8]) -> Result<Self, PlainError> {
        let text = std::str::from_utf8(message).map_err(|_| PlainError::Malformed)?;
        let mut parts = text.split('\0');
        let (Some(identity), Some(user), Some(password), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(PlainError::Malformed);
        };
        match () {
            () if user.is_empty() || password.is_empty() => Err(PlainError::Malformed),
            () if !identity.is_empty() && identity != user => Err(PlainError::OtherIdentity),
            () => Ok(Self { user, password }),
        }
    }

    /// Compares with the user's password. `None` stands for an unknown user, and takes the same
    /// time.
    ///
    /// # Errors
    /// If the password is wrong or the user is unknown.
    pub fn check(&self, password: Option<&str>) -> Result<(), PlainError> {
        match password.is_some() & is_same_secret(password.unwrap_or_default(), self.password) {
            true => Ok(()),
            false => Err(PlainError::Denied),
        }
    }
}

/// Compares two secrets in a time that reveals neither their contents nor their lengths.
#[must_use]
pub fn is_same_secret(one: &str, other: &str) -> bool {
    let hash = |text: &str| digest(&SHA256, text.as_bytes());
    hash(one).as_ref().ct_eq(hash(other).as_ref()).into()
}

/// A hash by which a secret is recognized without keeping it. With a random `salt`, the time of a search
/// among such hashes reveals nothing.
#[must_use]
pub fn fingerprint(salt: &str, secret: &[u8]) -> [u8; 32] {
    let hash = digest(&SHA256, &[salt.as_bytes(), secret].concat());
    hash.as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_as_kafka_reads_them() {
        for message in [&b"\0alice\0secret"[..], b"alice\0alice\0secret"] {
            let read = Credentials::read(message).map(|it| (it.user, it.password));
            assert_eq!(read, Ok(("alice", "secret")));
        }
        let wrong =
            [&b""[..], b"alice", b"alice\0x", b"\0\0x", b"\0a\0", b"\0a\0b\0c", b"\0a\0\xff"];
        for message in wrong {
            assert_eq!(Credentials::read(message).err(), Some(PlainError::Malformed));
        }
        let other = Credentials::read(b"admin\0alice\0secret").err();
        assert_eq!(other, Some(PlainError::OtherIdentity));
    }

    #[test]
    fn only_the_users_own_password_counts() {
        let alice = Credentials::read("\0alice\0p\u{e4}ss".as_bytes()).expect("valid");
        assert_eq!(alice.check(Some("p\u{e4}ss")), Ok(()));
        for other in [Some("pass"), Some(""), Some("p\u{e4}ss2"), None] {
            assert_eq!(alice.check(other), Err(PlainError::Denied));
        }
    }
}
