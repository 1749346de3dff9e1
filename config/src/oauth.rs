//! The settings for validating OAUTHBEARER tokens on one listener: Kafka's keys that begin with
//! `sasl.oauthbearer.`. Each can also be set for the listener or for its mechanism, as in
//! `listener.name.<listener>.oauthbearer.sasl.oauthbearer.expected.audience`.

use std::path::PathBuf;
use std::time::Duration;

use crate::client::token;
use crate::error::{LoadError, Origin};
use crate::jaas;
use crate::keys::Settings;
use crate::listener_settings::PerListenerSettings;
use crate::location::{StoreLocation, path_of};
use crate::sasl::JAAS;
use crate::secret::Secret;
use crate::value::{self, Value};

/// The settings for validating tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OAuth {
    /// Where the issuer publishes the keys that its tokens are signed with.
    pub keys: JwksLocation,
    /// How often the signing keys are fetched.
    pub refresh: Duration,
    /// How long the signing keys stay in use after the first of a series of failed fetches.
    pub max_stale: Duration,
    /// A token must name one of these audiences. If the list is empty, it must name no audience.
    pub audiences: Vec<String>,
    /// Whether a token may name any audience instead, if `audiences` is empty.
    pub allows_any_audience: bool,
    /// The issuer that a token must name; `None` only if the operator has allowed any.
    pub issuer: Option<String>,
    /// The allowed clock skew in seconds.
    pub skew_s: i64,
    /// The claim with the user's name.
    pub user_claim: String,
    /// The claim with the scope.
    pub scope_claim: String,
    /// The claim with the user's groups: a top-level name, or a JSON pointer.
    pub groups_claim: Option<String>,
}

/// The location of a key set (JWKS).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JwksLocation {
    /// In a file.
    File(PathBuf),
    /// At an HTTP or HTTPS URL.
    Url {
        /// As configured: `http://…` or `https://…`.
        url: String,
        /// The trust store for the server's certificate. If there is none, the system's CA
        /// certificates are used.
        trusted: Option<StoreLocation>,
    },
}

/// Reads the token validation settings of this listener.
pub(crate) fn read(
    settings: &Settings,
    of_listeners: &PerListenerSettings,
    listener: &str,
) -> Result<OAuth, LoadError> {
    let own = |key| {
        let found = of_listeners.find(listener, "oauthbearer", key);
        found.map(|(text, _)| text.reveal().trim().to_owned())
    };
    let text = |key, all: &Option<String>| own(key).or(all.clone()).filter(|text| !text.is_empty());
    let number = |key, all: i64| own(key).and_then(|text| text.parse().ok()).unwrap_or(all);
    let fail = |message| LoadError::new(Origin::Default, message);
    let url = text(URL, &settings.sasl_oauthbearer_jwks_endpoint_url).ok_or_else(|| {
        fail(format!(
            "the listener {listener} offers OAUTHBEARER, but has no keys to verify tokens with: \
             set {URL} to the URL of a JWKS, such as https://login.example.com/keys or \
             file:///etc/odradek/keys.json"
        ))
    })?;
    let keys = match path_of(&url) {
        Some(path) => JwksLocation::File(path),
        None if url.starts_with("http://") || url.starts_with("https://") => {
            JwksLocation::Url { url, trusted: trusted(of_listeners, listener) }
        }
        // The error omits the value, because we cannot redact a password in a malformed URL.
        None => {
            let why = "neither file:///… nor http(s)://…";
            return Err(fail(format!("{URL} of the listener {listener} is {why}")));
        }
    };
    let audiences = match own(AUDIENCE).map(|text| value::parse(crate::Kind::List, &text)) {
        Some(Ok(Value::List(names))) => names,
        _ => settings.sasl_oauthbearer_expected_audience.clone(),
    };
    let flag = |key, all: bool| own(key).map_or(all, |text| text.eq_ignore_ascii_case("true"));
    let issuer = text(ISSUER, &settings.sasl_oauthbearer_expected_issuer);
    if issuer.is_none() && !flag(ANY_ISSUER, settings.sasl_oauthbearer_allow_unverified_issuer) {
        return Err(fail(format!(
            "the listener {listener} offers OAUTHBEARER, but would accept the tokens of every tenant \
             that shares the provider's keys: set {ISSUER} to the claim iss of your tokens, or \
             {ANY_ISSUER}=true if they have none"
        )));
    }
    let time =
        |key, all| Duration::from_millis(u64::try_from(number(key, all)).unwrap_or_default());
    Ok(OAuth {
        keys,
        refresh: time(REFRESH, settings.sasl_oauthbearer_jwks_endpoint_refresh_ms),
        max_stale: time(MAX_STALE, settings.oauth_jwks_max_stale_ms),
        audiences,
        allows_any_audience: flag(
            ANY_AUDIENCE,
            settings.sasl_oauthbearer_allow_unverified_audience,
        ),
        issuer,
        skew_s: number(SKEW, settings.sasl_oauthbearer_clock_skew_seconds.into()),
        user_claim: own(USER).unwrap_or_else(|| settings.sasl_oauthbearer_sub_claim_name.clone()),
        scope_claim: own(SCOPE)
            .unwrap_or_else(|| settings.sasl_oauthbearer_scope_claim_name.clone()),
        groups_claim: text(GROUPS, &settings.oauth_groups_claim),
    })
}

/// The trust store for the JWKS URL. As in Kafka, it is set by an option of the login module.
fn trusted(of_listeners: &PerListenerSettings, listener: &str) -> Option<StoreLocation> {
    let (line, _) = of_listeners.find(listener, "oauthbearer", JAAS)?;
    let mut options = jaas::parse(line.reveal()).ok()?.options;
    let path = options.remove("ssl.truststore.location")?.into();
    let password = options.remove("ssl.truststore.password").map(Secret::from);
    Some(StoreLocation::File { path, password })
}

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
const MAX_STALE: &str = "odradek.oauth.jwks.max.stale.ms";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const ANY_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
const SKEW: &str = "sasl.oauthbearer.clock.skew.seconds";
const USER: &str = "sasl.oauthbearer.sub.claim.name";
const SCOPE: &str = "sasl.oauthbearer.scope.claim.name";
const GROUPS: &str = "odradek.oauth.groups.claim";
/// Keys that can also be set for one listener.
pub(crate) const KEYS: &[&str] = &[
    URL,
    REFRESH,
    MAX_STALE,
    AUDIENCE,
    ISSUER,
    ANY_AUDIENCE,
    ANY_ISSUER,
    SKEW,
    USER,
    SCOPE,
    GROUPS,
    token::URL,
    token::IDS[0],
    token::SECRETS[0],
    token::SCOPE,
    token::ENCODES,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn load(sets: &[&str]) -> Result<Config, String> {
        let builder = Config::builder().set("listeners=SASL_PLAINTEXT://h:1");
        let builder = builder.set("sasl.enabled.mechanisms=OAUTHBEARER");
        let builder = builder.set("sasl.oauthbearer.expected.issuer=someone");
        let builder = sets.iter().fold(builder, |builder, set| builder.set(set));
        builder.build().map_err(|errors| errors.to_string())
    }

    #[test]
    fn a_mechanisms_own_keys_win() {
        let config = load(&[
            "sasl.oauthbearer.jwks.endpoint.url=https://a/keys",
            "sasl.oauthbearer.expected.issuer=me",
            "listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.expected.audience=a, b",
            "listener.name.sasl_plaintext.sasl.oauthbearer.clock.skew.seconds=5",
            "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=\
             org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\
             a.B required ssl.truststore.location=\"/ca.pem\";",
        ]);
        let logins = config.expect("valid").logins("SASL_PLAINTEXT").cloned().expect("it has SASL");
        let oauth = logins.oauth.expect("tokens are taken");
        let trusted = Some(StoreLocation::File { path: "/ca.pem".into(), password: None });
        assert_eq!(oauth.keys, JwksLocation::Url { url: "https://a/keys".to_owned(), trusted });
        assert_eq!(oauth.audiences, ["a", "b"]);
        assert_eq!((oauth.issuer.as_deref(), oauth.skew_s), (Some("me"), 5));
        assert_eq!((&*oauth.user_claim, &*oauth.scope_claim), ("sub", "scope"));
        assert_eq!(oauth.refresh, Duration::from_hours(1));
    }

    #[test]
    fn any_audience_is_allowed_only_where_that_is_set() {
        let allows = |sets: &[&str]| {
            let config =
                load(&[&["sasl.oauthbearer.jwks.endpoint.url=file:/k"][..], sets].concat());
            let logins = config.expect("valid").logins("SASL_PLAINTEXT").cloned();
            logins.and_then(|it| it.oauth).expect("it accepts tokens").allows_any_audience
        };
        let on = "sasl.oauthbearer.allow.unverified.audience=true";
        let off = "listener.name.sasl_plaintext.sasl.oauthbearer.allow.unverified.audience=false";
        assert_eq!([allows(&[]), allows(&[on]), allows(&[on, off])], [false, true, false]);
    }

    #[test]
    fn the_issuer_is_required_unless_any_is_allowed() {
        let keys =
            ["sasl.oauthbearer.jwks.endpoint.url=file:/k", "sasl.oauthbearer.expected.issuer="];
        let with = |sets: &[&str]| load(&[&keys[..], sets].concat());
        let any = "sasl.oauthbearer.allow.unverified.issuer=true";
        let not_here =
            "listener.name.sasl_plaintext.sasl.oauthbearer.allow.unverified.issuer=false";
        for sets in [&[][..], &[any, not_here]] {
            assert!(with(sets).expect_err("no issuer").contains(&format!("set {ISSUER}")));
        }
        assert!(with(&[any]).is_ok());
        assert!(
            with(&["listener.name.sasl_plaintext.sasl.oauthbearer.expected.issuer=me"]).is_ok()
        );
    }

    #[test]
    fn tokens_that_nobody_could_check_are_rejected_at_start() {
        let url = |url| format!("sasl.oauthbearer.jwks.endpoint.url={url}");
        assert!(load(&[]).expect_err("no keys").contains("set sasl.oauthbearer.jwks.endpoint.url"));
        for wrong in ["ftp://me:zebra7@a", "me:zebra7@a/keys"] {
            let error = load(&[&url(wrong)]).expect_err(wrong);
            assert!(error.contains("neither file:///") && !error.contains("zebra7"), "{error}");
        }
        let handler =
            "listener.name.sasl_plaintext.oauthbearer.sasl.server.callback.handler.class=a.B";
        assert!(load(&[&url("file:/k"), handler]).expect_err("Java").contains("Java classes"));
        for file in ["file:/k", "file:///k", "file://localhost/k"] {
            let config = load(&[&url(file)]).expect(file);
            let oauth = config.logins("SASL_PLAINTEXT").and_then(|logins| logins.oauth.clone());
            assert_eq!(oauth.expect(file).keys, JwksLocation::File("/k".into()));
        }
    }

    #[test]
    fn a_listener_may_have_another_claim_for_groups_or_none() {
        let claim = |sets: &[&str]| {
            let config =
                load(&[&["sasl.oauthbearer.jwks.endpoint.url=file:/k"][..], sets].concat());
            let logins = config.expect("valid").logins("SASL_PLAINTEXT").cloned();
            logins.and_then(|it| it.oauth).expect("it accepts tokens").groups_claim
        };
        let all = "odradek.oauth.groups.claim=groups";
        let own = "listener.name.sasl_plaintext.odradek.oauth.groups.claim=";
        assert_eq!(claim(&[]), None);
        assert_eq!(claim(&[all]).as_deref(), Some("groups"));
        assert_eq!(claim(&[all, &format!("{own}/a/b")]).as_deref(), Some("/a/b"));
        assert_eq!(claim(&[all, own]), None);
    }
}
