//! An issuer's public keys (JWKS, RFC 7517), and the verification of signatures with them.

use p521::ecdsa::signature::Verifier as _;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::{Map, Value};

use super::{OAuthError, decode, shown};

/// The public keys that verify tokens.
#[derive(Debug, Default)]
pub struct KeySet {
    usable: Vec<SigningKey>,
    skipped: Vec<SkippedKey>,
}

/// A signing key of the issuer that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the key {:?} cannot be used: {why}", .id.as_deref().unwrap_or_default())]
pub struct SkippedKey {
    id: Option<String>,
    why: &'static str,
}

#[derive(Debug)]
struct SigningKey {
    id: Option<String>,
    /// The only algorithm that the key may be used with, if the JWKS names one.
    algorithm: Option<String>,
    public: PublicKey,
}

#[derive(Debug)]
enum PublicKey {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    P256(Vec<u8>),
    P384(Vec<u8>),
    /// Uses the `p521` crate, because `ring` lacks this curve.
    P521(Box<p521::ecdsa::VerifyingKey>),
    Ed25519(Vec<u8>),
}

impl KeySet {
    /// Reads a JWKS. Keys for encryption are left out.
    ///
    /// # Errors
    /// If the JSON is not a JWKS, or has no usable key.
    pub fn read(json: &[u8]) -> Result<Self, String> {
        // A file may have a byte order mark.
        let json = config::text::decode(json)
            .map_err(|it| format!("not a JWKS: line {}: {it}", it.line))?;
        let set: Value = serde_json::from_slice(json.as_bytes())
            .map_err(|error| format!("not a JWKS: {error}"))?;
        let keys = set.get("keys").and_then(Value::as_array).ok_or("not a JWKS: it has no keys")?;
        let mut set = Self::default();
        for key in keys {
            let text = |name| key.get(name).and_then(Value::as_str);
            if text("use").is_some_and(|purpose| purpose != "sig") {
                continue;
            }
            let public = match set.usable.len() < KEYS_MAX {
                true => PublicKey::read(key),
                false => Err("only the first 64 keys are used"),
            };
            let (id, algorithm) = (text("kid").map(str::to_owned), text("alg").map(str::to_owned));
            match public {
                Ok(public) => set.usable.push(SigningKey { id, algorithm, public }),
                Err(why) if set.skipped.len() < KEYS_MAX => {
                    set.skipped.push(SkippedKey { id: id.as_deref().map(shown), why });
                }
                Err(_) => {}
            }
        }
        match (set.usable.is_empty(), set.skipped.first()) {
            (false, _) => Ok(set),
            (true, Some(skipped)) => Err(format!("it has no usable key; {skipped}")),
            (true, None) => Err("it has no key for signatures".to_owned()),
        }
    }

    /// How many keys can be used.
    #[must_use]
    pub fn count(&self) -> usize {
        self.usable.len()
    }

    /// The signing keys that cannot be used.
    #[must_use]
    pub fn skipped(&self) -> &[SkippedKey] {
        &self.skipped
    }

    pub(super) fn verify(
        &self,
        header: &Map<String, Value>,
        signed: &[u8],
        signature: &[u8],
    ) -> Result<(), OAuthError> {
        let text = |name| header.get(name).and_then(Value::as_str);
        let algorithm = text("alg").ok_or(OAuthError::Malformed("the token names no algorithm"))?;
        if algorithm.eq_ignore_ascii_case("none") {
            return Err(OAuthError::Unsigned);
        }
        // RFC 7515 requires extensions listed in `crit` to be understood, and we support none.
        if header.contains_key("crit") {
            return Err(OAuthError::Malformed("the token requires an unsupported extension"));
        }
        let id = text("kid");
        let named = |key: &&SigningKey| id.is_none() || key.id.as_deref() == id;
        let mut named = self.usable.iter().filter(named).peekable();
        if named.peek().is_none() {
            if let Some(skipped) = self.skipped.iter().find(|key| key.id.as_deref() == id) {
                return Err(OAuthError::UnusableKey(skipped.clone()));
            }
            return Err(OAuthError::UnknownKey(shown(id.unwrap_or("without a name"))));
        }
        let mut fitting = named.filter(|key| key.is_for(algorithm)).peekable();
        if fitting.peek().is_none() {
            return Err(OAuthError::Algorithm(shown(algorithm)));
        }
        match fitting.any(|key| key.public.verifies(algorithm, signed, signature)) {
            true => Ok(()),
            false => Err(OAuthError::Forged),
        }
    }
}

impl SigningKey {
    fn is_for(&self, algorithm: &str) -> bool {
        self.algorithm.as_deref().is_none_or(|own| own == algorithm)
            && match &self.public {
                PublicKey::Rsa(_) => rsa(algorithm).is_some(),
                PublicKey::P256(_) => algorithm == "ES256",
                PublicKey::P384(_) => algorithm == "ES384",
                PublicKey::P521(_) => algorithm == "ES512",
                PublicKey::Ed25519(_) => matches!(algorithm, "EdDSA" | "Ed25519"),
            }
    }
}

impl PublicKey {
    fn read(key: &Value) -> Result<Self, &'static str> {
        const BROKEN: &str = "a number in it is missing or malformed";
        let text = |name| key.get(name).and_then(Value::as_str);
        let bytes = |name| text(name).and_then(decode_number).ok_or(BROKEN);
        // Strip leading zeros: some issuers add one, and others drop one (RFC 7518, section
        // 6.3.1.1).
        let number = |name| {
            bytes(name).map(|it| it.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>())
        };
        let point = |len: usize| {
            let mut point = vec![UNCOMPRESSED];
            for number in [number("x")?, number("y")?] {
                point.resize(point.len() + len.checked_sub(number.len()).ok_or(BROKEN)?, 0);
                point.extend(number);
            }
            Ok::<_, &'static str>(point)
        };
        Ok(match (text("kty"), text("crv")) {
            (Some("RSA"), _) => {
                let (n, e) = (number("n")?, number("e")?);
                if !(2048 / 8..=8192 / 8).contains(&n.len()) {
                    return Err("an RSA key needs 2048 to 8192 bits");
                }
                Self::Rsa(RsaPublicKeyComponents { n, e })
            }
            (Some("EC"), Some("P-256")) => Self::P256(point(32)?),
            (Some("EC"), Some("P-384")) => Self::P384(point(48)?),
            (Some("EC"), Some("P-521")) => {
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(&point(66)?);
                Self::P521(Box::new(key.map_err(|_| BROKEN)?))
            }
            (Some("OKP"), Some("Ed25519")) => Self::Ed25519(bytes("x")?),
            _ => return Err("its type is not RSA, P-256, P-384, P-521 or Ed25519"),
        })
    }

    /// Whether `signature` is valid for this key. The caller has checked that `algorithm` fits the
    /// key.
    fn verifies(&self, algorithm: &str, signed: &[u8], signature: &[u8]) -> bool {
        let by = |how: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(how, key).verify(signed, signature).is_ok()
        };
        match self {
            Self::Rsa(key) => {
                rsa(algorithm).is_some_and(|how| key.verify(how, signed, signature).is_ok())
            }
            Self::P256(key) => by(&signature::ECDSA_P256_SHA256_FIXED, key),
            Self::P384(key) => by(&signature::ECDSA_P384_SHA384_FIXED, key),
            Self::P521(key) => p521::ecdsa::Signature::from_slice(signature)
                .is_ok_and(|signature| key.verify(signed, &signature).is_ok()),
            Self::Ed25519(key) => by(&signature::ED25519, key),
        }
    }
}

/// Like Kafka, this also accepts the standard alphabet of Base64 and line breaks, which some issuers use.
fn decode_number(text: &str) -> Option<Vec<u8>> {
    decode(&text.replace('+', "-").replace('/', "_").replace(char::is_whitespace, ""))
}

fn rsa(algorithm: &str) -> Option<&'static signature::RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

/// Limit on the number of keys, because a token without `kid` is tried with each one.
const KEYS_MAX: usize = 64;
/// The prefix of an uncompressed elliptic curve point (SEC 1).
const UNCOMPRESSED: u8 = 4;
