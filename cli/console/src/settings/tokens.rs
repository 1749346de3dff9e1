//! Logins by token: where the console sends a token, and why a broker may have rejected it.

use std::sync::Arc;

use client::conn::Access;
use config::oauth::OAuth;
use security::oauth::openid::Stated;

use crate::oidc::{ClaimNames, Provider, TOKEN_BYTES_MAX, now_s};

pub(crate) struct TokenSettings {
    /// Leads to a listener with OAUTHBEARER, and has no credentials.
    pub(crate) access: Access,
    pub(crate) claims: ClaimNames,
    /// What the listener requires of a token, which only a console in a node knows.
    pub(crate) expected: Option<OAuth>,
    /// `None` without single sign-on. The HTTP API takes tokens all the same.
    pub(crate) provider: Option<Arc<Provider>>,
}

/// What is wrong with a token.
pub(crate) struct Fault {
    /// Words that follow "the token".
    pub(crate) text: String,
    /// Whether the provider's other kind of token, for access or for the ID, may do better.
    pub(crate) depends_on_kind: bool,
}

impl TokenSettings {
    /// What is wrong with a token that a broker has rejected, which tells its clients no reason. Anybody
    /// can send a token, so the text has the listener's settings only if it `is_from_provider`.
    pub(crate) fn fault_of(&self, token: &str, is_from_provider: bool) -> Fault {
        let of_kind = |text| Fault { text, depends_on_kind: true };
        let other = |text| Fault { text, depends_on_kind: false };
        // The rest of the message to the broker has a few bytes.
        if token.len() > TOKEN_BYTES_MAX - 32 {
            return other(format!(
                "has {} bytes, and the limit is 64 KiB. Let the provider put fewer groups into it",
                token.len()
            ));
        }
        let Some(stated) = Stated::by(token) else {
            let text = "is no JWT, so brokers cannot check it. Let the provider issue JWTs for the \
                        listener's audience";
            return of_kind(text.to_owned());
        };
        let skew_s = self.expected.as_ref().map_or(0, |it| it.skew_s);
        if let Some(why) = stated.untimely(now_s(), skew_s) {
            return other(why);
        }
        let (issuer, audiences) = (stated.text("iss").unwrap_or_default(), stated.audiences());
        let [from, to] = [issuer, &audiences.join(", ")].map(|it| format!("\"{it:.200}\""));
        let is_meant = |rules: &OAuth| match rules.audiences.is_empty() {
            true => audiences.is_empty() || rules.allows_any_audience,
            false => rules.audiences.iter().any(|it| audiences.contains(&it.as_str())),
        };
        let value = |own: &str| match is_from_provider {
            true => format!(", which is \"{own:.200}\""),
            false => String::new(),
        };
        match &self.expected {
            Some(OAuth { issuer: Some(own), .. }) if own != issuer => other(format!(
                "is from {from}, and not from sasl.oauthbearer.expected.issuer{}",
                value(own)
            )),
            Some(rules) if !is_meant(rules) => of_kind(format!(
                "is for {to}, and not for one of sasl.oauthbearer.expected.audience{}. Let the \
                 provider add the listener's audience",
                value(&rules.audiences.join(", "))
            )),
            _ if stated.text(&self.claims.user).is_none_or(|it| it.trim().is_empty()) => {
                of_kind(format!(
                    "has no claim {} with the user's name; see sasl.oauthbearer.sub.claim.name",
                    self.claims.user
                ))
            }
            Some(_) => {
                let text = "has the expected issuer, audience and lifetime, so its key may be missing \
                            at sasl.oauthbearer.jwks.endpoint.url, or the broker cannot read that \
                            URL. Or its name belongs to a user with a password, a node or a super \
                            user. The broker's log has the reason";
                other(text.to_owned())
            }
            None => other(format!(
                "is from {from} and for {to}. Compare that with sasl.oauthbearer.expected.issuer and \
                 sasl.oauthbearer.expected.audience. The broker's log has the reason"
            )),
        }
    }
}
