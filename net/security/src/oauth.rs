//! OAUTHBEARER (RFC 7628): the client shows a token (JWT, RFC 7519) that somebody else has signed.
//!
//! ```text
//! client  n,,^Aauth=Bearer <token>^A^A      Bearer::read
//! server  (empty), or {"status":"invalid_token"}, upon which the client sends ^A and is refused
//! ```
//!
//! Which algorithms a signature may have follows from the key, never from the token: one with `none`, or
//! with a secret in place of a key pair, is believed by nobody.

mod keys;

use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde_json::{Map, Value};

pub use self::keys::{KeySet, SkippedKey};

/// What a client shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer<'a> {
    token: &'a str,
    /// As whom it wants to act, where it says so.
    identity: Option<&'a str>,
}

/// What a token has to say.
#[derive(Clone, Copy, Debug)]
pub struct Claims<'a> {
    /// For whom: one of these; where there are none, for nobody in particular.
    pub audiences: &'a [String],
    /// By whom.
    pub issuer: Option<&'a str>,
    /// By how much clocks may differ, seconds.
    pub skew_s: i64,
    /// Which claim is the user's name.
    pub user: &'a str,
    /// Which claim is the scope.
    pub scope: &'a str,
}

/// Who a token stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proven {
    /// The user's name.
    pub user: String,
    /// Until when, Unix seconds.
    pub until_s: i64,
}

/// Why a token is not believed; it is never shown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OAuthError {
    /// Not in this form.
    #[error("a message of OAUTHBEARER cannot be read: {0}")]
    Malformed(&'static str),
    /// Nobody signed it.
    #[error("its token is not signed (alg: none)")]
    Unsigned,
    /// No key is for this algorithm.
    #[error("its token is signed by {0}, which none of the keys is for")]
    Algorithm(String),
    /// The key is not in the set, perhaps not yet.
    #[error(
        "its token is signed by a key that sasl.oauthbearer.jwks.endpoint.url does not have: {0}"
    )]
    UnknownKey(String),
    /// The key is in the set, and of no use here.
    #[error("its token cannot be checked, because {0}")]
    UnusableKey(SkippedKey),
    /// Somebody changed it, or another key signed it.
    #[error("the signature of its token is wrong")]
    Forged,
    /// A claim is missing or other than it should be.
    #[error("its token {0}")]
    Claim(String),
}

impl<'a> Bearer<'a> {
    /// Reads the client's message.
    ///
    /// # Errors
    /// If it has another form.
    pub fn read(message: &'a [u8]) -> Result<Self, OAuthError> {
        let malformed = OAuthError::Malformed;
        if message.len() > MESSAGE_LEN_MAX {
            return Err(malformed("it is too long"));
        }
        let text = std::str::from_utf8(message).map_err(|_| malformed("it is no text"))?;
        let (head, pairs) = text.split_once('\u{1}').ok_or(malformed("it has no parts"))?;
        let head = head.strip_prefix("n,").and_then(|head| head.strip_suffix(','));
        let identity = match head.ok_or(malformed("channel binding is not offered"))? {
            "" => None,
            named => Some(named.strip_prefix("a=").ok_or(malformed("a= is missing"))?),
        };
        let pairs = pairs.strip_suffix("\u{1}\u{1}").ok_or(malformed("its end is missing"))?;
        let auth = pairs.split('\u{1}').find_map(|pair| pair.strip_prefix("auth="));
        let (scheme, token) =
            auth.and_then(|auth| auth.split_once(' ')).ok_or(malformed("the token is missing"))?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Err(malformed("the token is no bearer's"));
        }
        Ok(Self { token: token.trim(), identity })
    }

    /// The client's message with a token.
    #[must_use]
    pub fn message(token: &str) -> Vec<u8> {
        format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}").into_bytes()
    }

    /// Whom the token stands for at `now_s`, Unix seconds.
    ///
    /// # Errors
    /// If it is not believed.
    pub fn check(
        &self,
        keys: &KeySet,
        claims: &Claims<'_>,
        now_s: i64,
    ) -> Result<Proven, OAuthError> {
        let malformed = OAuthError::Malformed;
        let (signed, signature) =
            self.token.rsplit_once('.').ok_or(malformed("the token has no signature"))?;
        let (header, payload) =
            signed.split_once('.').ok_or(malformed("the token has two parts"))?;
        let signature = decode(signature).ok_or(malformed("the token's signature"))?;
        let header = object(header).ok_or(malformed("the token's header"))?;
        keys.verify(&header, signed.as_bytes(), &signature)?;
        let payload = object(payload).ok_or(malformed("the token's claims"))?;
        let proven = claims.check(&payload, now_s)?;
        match self.identity {
            Some(identity) if identity != proven.user => {
                Err(OAuthError::Claim("stands for another user than the client asks to be".into()))
            }
            _ => Ok(proven),
        }
    }
}

impl Claims<'_> {
    /// Kafka's rules.
    fn check(&self, token: &Map<String, Value>, now_s: i64) -> Result<Proven, OAuthError> {
        let wrong = |why: &str| Err(OAuthError::Claim(why.to_owned()));
        let (Some(until_s), Some(issued_s)) = (time(token, "exp"), time(token, "iat")) else {
            return wrong("lacks exp or iat, which say how long it holds");
        };
        if until_s <= issued_s || now_s >= until_s.saturating_add(self.skew_s) {
            return wrong("has expired");
        }
        if time(token, "nbf").is_some_and(|begins| begins.saturating_sub(self.skew_s) > now_s) {
            return wrong("does not hold yet");
        }
        let audience = texts(token.get("aud"));
        let is_meant = match self.audiences.is_empty() {
            true => audience.is_empty(),
            false => self.audiences.iter().any(|own| audience.contains(&own.as_str())),
        };
        if !is_meant {
            let audience = shown(&audience.join(", "));
            return Err(OAuthError::Claim(format!(
                "is for {audience:?}, and not for one of sasl.oauthbearer.expected.audience"
            )));
        }
        let issuer = token.get("iss").and_then(Value::as_str);
        if self.issuer.is_some_and(|expected| issuer != Some(expected)) {
            let issuer = shown(issuer.unwrap_or_default());
            return Err(OAuthError::Claim(format!(
                "is from {issuer:?}, and not from sasl.oauthbearer.expected.issuer"
            )));
        }
        if token
            .get(self.scope)
            .is_some_and(|scope| texts(Some(scope)).iter().all(|it| it.is_empty()))
        {
            return wrong("has an empty scope");
        }
        match token.get(self.user).and_then(Value::as_str) {
            // It has expired, but by less than clocks may differ: it holds until that time is over, too.
            Some(user) if !user.trim().is_empty() && until_s <= now_s => {
                Ok(Proven { user: user.to_owned(), until_s: until_s.saturating_add(self.skew_s) })
            }
            Some(user) if !user.trim().is_empty() => Ok(Proven { user: user.to_owned(), until_s }),
            _ => Err(OAuthError::Claim(format!("has no {}, which would be the user", self.user))),
        }
    }
}

/// A time in Unix seconds, perhaps with a fraction.
fn time(token: &Map<String, Value>, name: &str) -> Option<i64> {
    let value = token.get(name)?;
    // Beyond the range of the integer it is the end of that.
    value.as_i64().or_else(|| value.as_f64().map(|seconds| seconds as i64))
}

/// One text or a list of them.
fn texts(value: Option<&Value>) -> Vec<&str> {
    match value {
        Some(Value::String(text)) => vec![text],
        Some(Value::Array(list)) => list.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}

fn object(part: &str) -> Option<Map<String, Value>> {
    match serde_json::from_slice(&decode(part)?).ok()? {
        Value::Object(object) => Some(object),
        _ => None,
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text).ok()
}

/// Of what a stranger says, in the log.
fn shown(text: &str) -> String {
    text.chars().take(SHOWN_MAX).collect()
}

/// Some issuers pad keys.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// Tokens have a few kilobytes.
const MESSAGE_LEN_MAX: usize = 64 << 10;
const SHOWN_MAX: usize = 100;

#[cfg(test)]
mod tests;
