//! Verifies a password or a token with the mechanisms that a listener offers, and with no others.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use config::logins::{Logins, MechanismKind};
use http_server::headers::{basic, bearer};
use hyper::header::HeaderMap;
use net_core::calls::login::Voucher;
use net_core::core::node::Node;
use net_core::core::token_keys::TokenKeys;
use replication::image::{Image, ScramCredential};
use security::oauth::{BearerMessage, Groups, KeySet};
use security::plain::is_same_secret;
use security::scram::Hash;

pub(super) enum Credentials {
    Password { user: String, password: String },
    Token(String),
}

pub(super) struct Verifier {
    pub(super) logins: Arc<Logins>,
    pub(super) tokens: Option<Tokens>,
}

/// What checks a token's signature, and then its user's name.
pub(in crate::port) struct Tokens {
    pub(in crate::port) keys: Arc<TokenKeys>,
    pub(in crate::port) node: Arc<Node>,
}

pub(super) struct Verified {
    pub(super) user: String,
    pub(super) groups: Groups,
    /// The memory of `groups`.
    pub(super) groups_bytes: usize,
    against: Against,
}

enum Against {
    /// The users of PLAIN change only with a restart.
    Plain,
    /// With the mechanism's number.
    Scram(i8, Arc<ScramCredential>),
    /// With the token's expiry in Unix seconds.
    Keys(Arc<KeySet>, i64),
}

impl Credentials {
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        if let Some(token) = bearer(headers) {
            return Some(Self::Token(token.to_owned()));
        }
        let is_usable = |text: &str| (1..=BYTES_MAX).contains(&text.len()) && !text.contains('\0');
        let (user, password) = basic(headers).filter(|it| is_usable(&it.0) && is_usable(&it.1))?;
        Some(Self::Password { user, password })
    }

    pub(super) fn user(&self) -> Option<&str> {
        match self {
            Self::Password { user, .. } => Some(user.as_str()),
            Self::Token(_) => None,
        }
    }
}

impl Verifier {
    /// Takes milliseconds. The error is for the log.
    pub(super) fn verify(&self, sent: &Credentials, image: &Image) -> Result<Verified, String> {
        match sent {
            Credentials::Password { user, password } => {
                let mut offered = self.logins.mechanisms.iter();
                let against = offered.find_map(|it| self.password(it.kind, user, password, image));
                let against = against.ok_or_else(|| DENIED.to_owned())?;
                Ok(Verified {
                    user: user.clone(),
                    groups: Groups::default(),
                    groups_bytes: 0,
                    against,
                })
            }
            Credentials::Token(token) => {
                let Tokens { keys, node } =
                    self.tokens.as_ref().ok_or_else(|| NO_TOKENS.to_owned())?;
                let (current, message) = (keys.current(), BearerMessage::message(token));
                let proven = BearerMessage::read(&message).and_then(|it| keys.check(&it, now_s()));
                let proven = proven.map_err(|error| error.to_string())?;
                let (user, groups) = (proven.user, proven.groups);
                node.check_token_user(image, &user).map_err(|error| error.to_string())?;
                let groups_bytes =
                    groups.names().iter().map(|it| size_of::<String>() + it.len()).sum();
                let against = Against::Keys(current, proven.until_s);
                Ok(Verified { user, groups, groups_bytes, against })
            }
        }
    }

    /// Whether the same credentials would be accepted again.
    pub(super) fn still_holds(&self, verified: &Verified, image: &Image) -> bool {
        match &verified.against {
            Against::Plain => true,
            Against::Scram(id, stored) => image.scram().get(*id, &verified.user) == Some(stored),
            Against::Keys(keys, until_s) => self.tokens.as_ref().is_some_and(|it| {
                let voucher = Voucher::Provider { until_ms: until_s.saturating_mul(1000) };
                now_s() < *until_s
                    && Arc::ptr_eq(&it.keys.current(), keys)
                    && voucher.withdrawal(&it.node, image, &verified.user).is_none()
            }),
        }
    }

    /// An unknown user takes as long as a known one, so that nobody learns which users exist.
    fn password(
        &self,
        kind: MechanismKind,
        user: &str,
        password: &str,
        image: &Image,
    ) -> Option<Against> {
        let hash = match kind {
            MechanismKind::ScramSha256 => Hash::Sha256,
            MechanismKind::ScramSha512 => Hash::Sha512,
            MechanismKind::Plain => {
                let own = self.logins.users.get(user).map(|it| it.reveal());
                let is_right = is_same_secret(own.unwrap_or_default(), password);
                return own.filter(|_| is_right).map(|_| Against::Plain);
            }
            _ => return None,
        };
        let id = hash.mechanism_id();
        let (_, _, model) = image.scram().iter().find(|it| it.0 == id)?;
        let own = image.scram().get(id, user);
        let tried = own.unwrap_or(model);
        let iterations = u32::try_from(tried.iterations).unwrap_or_default();
        let salted = hash.salt_password(password, &tried.salt, iterations);
        let is_right = hash.matches_stored_key(&salted, &tried.stored_key);
        own.filter(|_| is_right).map(|it| Against::Scram(id, Arc::clone(it)))
    }
}

fn now_s() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs().cast_signed()
}

pub(super) const DENIED: &str = "unknown user for the listener's mechanisms, or wrong password";
const NO_TOKENS: &str = "the client sent a token, but the listener does not offer OAUTHBEARER";
/// Of a name and of a password, as in the console.
const BYTES_MAX: usize = 1024;
