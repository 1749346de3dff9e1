//! OAUTHBEARER (RFC 7628): the client presents a token (JWT, RFC 7519) that an identity provider
//! has signed.
//!
//! ```text
//! client  n,,^Aauth=Bearer <token>^A^A      BearerMessage::read
//! server  (empty), or {"status":"invalid_token"}, upon which the client sends ^A and is refused
//! ```
//!
//! The key, never the token, determines the allowed signature algorithms. Tokens with `alg: none`,
//! or signed with a shared secret instead of a key pair, are always rejected.

mod groups;
mod keys;
pub mod openid;

use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde_json::{Map, Value};

pub use self::groups::{Groups, group_mistake, groups_in};
pub use self::keys::{KeySet, SkippedKey};

/// The client's OAUTHBEARER message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BearerMessage<'a> {
    token: &'a str,
    /// The authorization identity (the user to act as), if the client gives one.
    identity: Option<&'a str>,
}

/// The requirements on a token's claims.
#[derive(Clone, Copy, Debug)]
pub struct Claims<'a> {
    /// The token must be for one of these audiences. If the list is empty, it must name none.
    pub audiences: &'a [String],
    /// Whether the token may name any audience instead, if `audiences` is empty.
    pub allows_any_audience: bool,
    /// The required issuer, if any.
    pub issuer: Option<&'a str>,
    /// The allowed clock skew, in seconds.
    pub skew_s: i64,
    /// The name of the claim that holds the user name.
    pub user: &'a str,
    /// The name of the claim that holds the scope.
    pub scope: &'a str,
    /// The claim that holds the user's groups, if any; see [`groups_in`].
    pub groups: Option<&'a str>,
}

/// The identity that a valid token proves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenIdentity {
    /// The user's name.
    pub user: String,
    /// The user's groups.
    pub groups: Groups,
    /// When the login expires, in Unix seconds.
    pub until_s: i64,
}

/// Why a token is rejected. The error never contains the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OAuthError {
    /// The message or the token is malformed.
    #[error("malformed OAUTHBEARER message: {0}")]
    Malformed(&'static str),
    /// The token has no signature.
    #[error("the token is not signed (alg: none)")]
    Unsigned,
    /// No key supports the token's algorithm.
    #[error("the token is signed with {0}, which none of the keys supports")]
    Algorithm(String),
    /// The token's key is not in the key set, perhaps not yet.
    #[error(
        "the token is signed by a key that sasl.oauthbearer.jwks.endpoint.url does not have: {0}"
    )]
    UnknownKey(String),
    /// The keys have never been loaded, or were dropped for their age.
    #[error("the token cannot be checked, because no signing keys are loaded: {0}")]
    NoKeys(String),
    /// The token's key is in the key set, but cannot be used.
    #[error("the token cannot be checked, because {0}")]
    UnusableKey(SkippedKey),
    /// The token was modified, or signed by another key.
    #[error("the signature of the token is wrong")]
    Forged,
    /// A claim is missing or has a wrong value.
    #[error("the token {0}")]
    Claim(String),
}

impl<'a> BearerMessage<'a> {
    /// Reads the client's message.
    ///
    /// # Errors
    /// If the message is malformed.
    pub fn read(message: &'a [u8]) -> Result<Self, OAuthError> {
        let malformed = OAuthError::Malformed;
        if message.len() > MESSAGE_LEN_MAX {
            return Err(malformed("it is too long"));
        }
        let text = std::str::from_utf8(message).map_err(|_| malformed("it is not UTF-8"))?;
        let (head, pairs) = text.split_once('\u{1}').ok_or(malformed("it has no separators"))?;
        let head = head.strip_circumfix("n,", ',');
        let identity = match head.ok_or(malformed("channel binding is not offered"))? {
            "" => None,
            named => Some(named.strip_prefix("a=").ok_or(malformed("a= is missing"))?),
        };
        let pairs = pairs.strip_suffix("\u{1}\u{1}").ok_or(malformed("its end is missing"))?;
        let auth = pairs.split('\u{1}').find_map(|pair| pair.strip_prefix("auth="));
        let (scheme, token) =
            auth.and_then(|auth| auth.split_once(' ')).ok_or(malformed("the token is missing"))?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Err(malformed("the scheme is not Bearer"));
        }
        Ok(Self { token: token.trim(), identity })
    }

    /// Builds the client's message for a token.
    #[must_use]
    pub fn message(token: &str) -> Vec<u8> {
        format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}").into_bytes()
    }

    /// Verifies the token at `now_s` (Unix seconds) and returns the identity that it proves.
    ///
    /// # Errors
    /// If the token is rejected.
    pub fn check(
        &self,
        keys: &KeySet,
        claims: &Claims<'_>,
        now_s: i64,
    ) -> Result<TokenIdentity, OAuthError> {
        let malformed = OAuthError::Malformed;
        let (signed, signature) =
            self.token.rsplit_once('.').ok_or(malformed("the token has no signature"))?;
        let (header, payload) =
            signed.split_once('.').ok_or(malformed("the token has only two parts"))?;
        let signature = decode(signature).ok_or(malformed("the token's signature"))?;
        let header = object(header).ok_or(malformed("the token's header"))?;
        keys.verify(&header, signed.as_bytes(), &signature)?;
        let payload = object(payload).ok_or(malformed("the token's claims"))?;
        let proven = claims.check(&payload, now_s)?;
        match self.identity {
            Some(identity) if identity != proven.user => Err(OAuthError::Claim(
                "is for a different user than the client asks to act as".into(),
            )),
            _ => Ok(proven),
        }
    }
}

impl Claims<'_> {
    /// Checks the claims by the same rules as Kafka.
    fn check(&self, token: &Map<String, Value>, now_s: i64) -> Result<TokenIdentity, OAuthError> {
        let wrong = |why: &str| Err(OAuthError::Claim(why.to_owned()));
        let (Some(until_s), Some(issued_s)) = (time(token, "exp"), time(token, "iat")) else {
            return wrong("lacks exp or iat, which give its lifetime");
        };
        if until_s <= issued_s || now_s >= until_s.saturating_add(self.skew_s) {
            return wrong("has expired");
        }
        if time(token, "nbf").is_some_and(|begins| begins.saturating_sub(self.skew_s) > now_s) {
            return wrong("is not valid yet");
        }
        let audience = texts(token.get("aud"));
        let is_meant = match self.audiences.is_empty() {
            true => audience.is_empty() || self.allows_any_audience,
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
        // As in Kafka, null and an empty list mean that the token has no scope, which is allowed.
        let scopes = texts(token.get(self.scope));
        if !scopes.is_empty() && scopes.iter().all(|it| it.is_empty()) {
            return wrong("has an empty scope");
        }
        let user = token.get(self.user).and_then(Value::as_str);
        let Some(user) = user.filter(|user| !user.trim().is_empty()) else {
            return wrong(&format!("has no {} claim with the user name", self.user));
        };
        let listed = self.groups.map(|claim| groups::listed(token, claim)).unwrap_or_default();
        let Some(groups) = Groups::new(&mut listed.iter().copied()) else {
            return wrong(&format!(
                "has {} groups, but the limit is {}; let the provider send only those that ACLs name",
                listed.len(),
                Groups::COUNT_MAX
            ));
        };
        // A token that has expired within the clock skew stays valid until the skew has passed.
        let until_s = if until_s <= now_s { until_s.saturating_add(self.skew_s) } else { until_s };
        Ok(TokenIdentity { user: user.to_owned(), groups, until_s })
    }
}

/// When a token says that it expires, in Unix seconds. Its signature is not checked.
pub(crate) fn expiry_of(token: &str) -> Option<i64> {
    time(&object(token.split('.').nth(1)?)?, "exp")
}

/// Reads a time claim in Unix seconds, which may have a fraction.
fn time(token: &Map<String, Value>, name: &str) -> Option<i64> {
    let value = token.get(name)?;
    // The cast saturates for values outside the range of `i64`.
    value.as_i64().or_else(|| value.as_f64().map(|seconds| seconds as i64))
}

/// Reads a claim that is either one string or a list of strings.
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

/// Truncates text from an unauthenticated client, for the log.
fn shown(text: &str) -> String {
    text.chars().take(SHOWN_MAX).collect()
}

/// Accepts Base64 with or without padding, because some issuers pad their keys.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// Limit on the client's message. Tokens have a few kilobytes.
const MESSAGE_LEN_MAX: usize = 64 << 10;
const SHOWN_MAX: usize = 100;

#[cfg(test)]
mod tests;
