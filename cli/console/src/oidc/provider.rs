//! Requests to the identity provider. They block, and hold no lock meanwhile.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use config::secret::{Secret, redact_url};
use security::client::{RestClient, naming_trust_store};
use security::oauth::openid::{IdRules, Stated};
use security::oauth::{KeySet, OAuthError};
use serde_json::Value;

use super::client::{CA, Client, ISSUER, OidcOptions, SCOPES, web_url};
use super::identity::{ClaimNames, now_s};
use crate::cache::{lock, spawn};
use crate::failure::{unauthorized, unavailable};
use crate::http::is_private;
use crate::url::{encode, encode_pairs};

pub(crate) struct Provider {
    pub(crate) client: Client,
    pub(super) claims: ClaimNames,
    /// Each with the time at which it was read.
    endpoints: Mutex<Option<(Arc<Endpoints>, Instant)>>,
    keys: Mutex<Option<(Arc<KeySet>, Instant)>>,
    revocations: AtomicUsize,
}

/// What the provider says about itself (OpenID Connect Discovery).
pub(super) struct Endpoints {
    pub(super) issuer: String,
    pub(super) authorization: String,
    token: String,
    keys: String,
    pub(super) end_session: Option<String>,
    revocation: Option<String>,
    /// Whether each response to a login names the issuer (RFC 9207).
    pub(super) sends_issuer: bool,
    takes_secret_in_form: bool,
}

/// A response of the token endpoint.
pub(super) struct Tokens {
    pub(super) access: Option<Secret>,
    pub(super) id: Option<Secret>,
    pub(super) refresh: Option<Secret>,
    /// Of the access token.
    pub(super) expires_in_s: Option<i64>,
}

impl Provider {
    /// Returns `None` without single sign-on. The provider is first contacted at a login, so one that is
    /// down keeps no node from starting.
    pub(crate) fn new(options: &OidcOptions<'_>, claims: ClaimNames) -> Result<Option<Arc<Self>>> {
        if options.issuer.is_empty() {
            return Ok(None);
        }
        let (endpoints, keys, revocations) = Default::default();
        let client = Client::new(options)?;
        Ok(Some(Arc::new(Self { client, claims, endpoints, keys, revocations })))
    }

    pub(super) fn endpoints(&self) -> Result<Arc<Endpoints>> {
        let known = lock(&self.endpoints).clone();
        if let Some((endpoints, _)) = known.filter(|it| it.1.elapsed() < KEPT) {
            return Ok(endpoints);
        }
        let endpoints = Arc::new(self.discover()?);
        *lock(&self.endpoints) = Some((Arc::clone(&endpoints), Instant::now()));
        Ok(endpoints)
    }

    fn discover(&self) -> Result<Endpoints> {
        let (own, setting) = (self.client.issuer.trim_end_matches('/'), self.client.name(&ISSUER));
        let url = format!("{own}/.well-known/openid-configuration");
        let json: Value = serde_json::from_slice(&self.get(&url)?).unwrap_or_default();
        let wrong = |what: &str| unavailable(format!("{url} {what}; check {setting}"));
        let issuer = json["issuer"].as_str().ok_or_else(|| wrong("describes no provider"))?;
        if issuer.trim_end_matches('/') != own {
            return Err(wrong(&format!("names another issuer, \"{issuer:.200}\"")));
        }
        let optional = |name: &str| {
            let text = json[name].as_str()?;
            let is_safe = match self.client.security.tls.is_some() {
                true => web_url(text)?.scheme_str() == Some("https"),
                false => is_private(&web_url(text)?) || self.client.allows_insecure,
            };
            is_safe.then(|| text.to_owned())
        };
        let required = |name: &str| {
            optional(name).ok_or_else(|| wrong(&format!("has no {name}, or one without https")))
        };
        let methods = json["token_endpoint_auth_methods_supported"].as_array();
        let takes = |method: &str| methods.is_some_and(|all| all.iter().any(|it| it == method));
        Ok(Endpoints {
            issuer: issuer.to_owned(),
            authorization: required("authorization_endpoint")?,
            token: required("token_endpoint")?,
            keys: required("jwks_uri")?,
            end_session: optional("end_session_endpoint"),
            revocation: optional("revocation_endpoint"),
            sends_issuer: json["authorization_response_iss_parameter_supported"] == true,
            takes_secret_in_form: takes("client_secret_post") && !takes("client_secret_basic"),
        })
    }

    /// Asks for tokens. The error has the status 401 if the provider rejects the request, and 503 if it may give them
    /// later.
    pub(super) fn tokens(&self, at: &Endpoints, grant: &[(&str, &str)]) -> Result<Tokens> {
        let mut form = grant.to_vec();
        // RFC 8707 lets a provider require the resource in both requests.
        let resources = self.client.parameters.iter().filter(|it| it.0 == "resource");
        form.extend(resources.map(|it| (it.0.as_str(), it.1.as_str())));
        let (status, body) = self.post(at, &at.token, &form)?;
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        if status != 200 || !json.is_object() || json["error"].is_string() {
            return Err(self.rejection(status, &json));
        }
        let token = |name: &str| {
            let text = json[name].as_str().filter(|it| !it.is_empty())?;
            text.bytes().all(|it| it.is_ascii_graphic()).then(|| Secret::from(text.to_owned()))
        };
        let expires_in = &json["expires_in"];
        Ok(Tokens {
            access: token("access_token"),
            id: token("id_token"),
            refresh: token("refresh_token"),
            expires_in_s: expires_in.as_i64().or_else(|| expires_in.as_str()?.parse().ok()),
        })
    }

    /// A provider's own description may repeat a code or the secret, so only known errors are named.
    fn rejection(&self, status: u16, json: &Value) -> Error {
        let code = json["error"].as_str().unwrap_or_default();
        let is_rejection = (status == 401 || !code.is_empty() && matches!(status, 200 | 400 | 403))
            && !matches!(code, "temporarily_unavailable" | "server_error");
        let what = match code {
            _ if !is_rejection => {
                return unavailable(format!(
                    "The provider gave no tokens, but the status {status}; it may be down or overloaded"
                ));
            }
            "invalid_grant" => "invalid_grant: the login has ended or was used already".to_owned(),
            "invalid_scope" => format!("invalid_scope; check {}", self.client.name(&SCOPES)),
            "invalid_client" | "unauthorized_client" | "unsupported_grant_type" => {
                format!("{code}; check the client's id and secret, and the grants that it may use")
            }
            "invalid_request" | "invalid_target" | "access_denied" | "not_allowed" => {
                format!("{code}; its log has the reason")
            }
            _ => format!("the status {status}; check the client's id and secret"),
        };
        let of_microsoft = json["error_codes"][0].as_u64().map(|it| format!(" (AADSTS{it})"));
        unauthorized(format!(
            "The provider rejected the login with {what}{}",
            of_microsoft.unwrap_or_default()
        ))
    }

    /// The claims of a valid ID token. The caller checks its nonce.
    pub(super) fn verify(&self, at: &Endpoints, token: &Secret) -> Result<Stated> {
        let known = lock(&self.keys).clone().filter(|it| it.1.elapsed() < KEPT);
        let stated = match known.map(|it| Stated::signed_by(&it.0, token.reveal())) {
            Some(Ok(stated)) => Ok(stated),
            // The provider may have a new key. It has sent the token itself, so nobody else causes this.
            _ => Stated::signed_by(&*self.read_keys(at)?, token.reveal()),
        };
        let stated = stated.map_err(|error| match error {
            OAuthError::UnknownKey(id) => {
                format!("has a key that the provider does not list: {id}")
            }
            other => format!("cannot be verified: {other}"),
        });
        let rules = IdRules { issuer: &at.issuer, client_id: &self.client.id, skew_s: SKEW_S };
        let checked = stated.and_then(|it| rules.check(&it, now_s()).map(|()| it));
        checked.map_err(|why| unauthorized(format!("The provider's ID token {why}")))
    }

    fn read_keys(&self, at: &Endpoints) -> Result<Arc<KeySet>> {
        let keys = KeySet::read(&self.get(&at.keys)?).map(Arc::new).map_err(|why| {
            unavailable(format!("The provider's keys at {}: {why}", redact_url(&at.keys)))
        })?;
        *lock(&self.keys) = Some((Arc::clone(&keys), Instant::now()));
        Ok(keys)
    }

    /// Asks the provider to revoke a refresh token (RFC 7009), without waiting. One for `offline_access`
    /// would outlive the user's session there.
    pub(super) fn revoke(self: &Arc<Self>, at: &Arc<Endpoints>, token: Secret) {
        let Some(url) = at.revocation.clone() else { return };
        let (provider, at) = (Arc::clone(self), Arc::clone(at));
        let work = move || {
            let form = [("token", token.reveal()), ("token_type_hint", "refresh_token")];
            if let Err(error) = provider.post(&at, &url, &form) {
                tracing::info!(target: "console", "a refresh token was not revoked: {error}");
            }
            provider.revocations.fetch_sub(1, Ordering::Relaxed);
        };
        let has_room = self.revocations.fetch_add(1, Ordering::Relaxed) < REVOCATIONS_MAX;
        if !has_room || spawn(Box::new(work)).is_err() {
            self.revocations.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn get(&self, url: &str) -> Result<Vec<u8>> {
        match self.send("GET", url, Vec::new(), "")? {
            (200, body) => Ok(body),
            (status, _) => Err(unavailable(format!(
                "The provider responded to {} with the status {status}; check {}",
                redact_url(url),
                self.client.name(&ISSUER)
            ))),
        }
    }

    /// Sends a form as the client. No redirect is followed, so only `url` gets the secret.
    fn post(&self, at: &Endpoints, url: &str, form: &[(&str, &str)]) -> Result<(u16, Vec<u8>)> {
        let (mut form, id) = (form.to_vec(), self.client.id.as_str());
        let kind = Secret::from("application/x-www-form-urlencoded".to_owned());
        let mut headers = vec![("content-type", kind)];
        match self.client.secret.as_ref().map(Secret::reveal) {
            Some(secret) if at.takes_secret_in_form => {
                form.extend([("client_id", id), ("client_secret", secret)]);
            }
            Some(secret) => {
                let both = STANDARD.encode(format!("{}:{}", encode(id), encode(secret)));
                headers.push(("authorization", format!("Basic {both}").into()));
            }
            None => form.push(("client_id", id)),
        }
        self.send("POST", url, headers, &encode_pairs(&form))
    }

    fn send(
        &self,
        method: &str,
        url: &str,
        headers: Vec<(&'static str, Secret)>,
        body: &str,
    ) -> Result<(u16, Vec<u8>)> {
        let mut client = RestClient::new(&self.client.security, headers, TIMEOUT);
        client.send(method, url, body, RESPONSE_BYTES_MAX).map_err(|error| {
            let ca = self.client.name(&CA);
            let why = naming_trust_store(&error.message, ca);
            let hint = (error.is_untrusted && why == error.message).then(|| format!("; see {ca}"));
            let (url, hint) = (redact_url(url), hint.unwrap_or_default());
            unavailable(format!("The provider at {url} cannot be reached: {why}{hint}"))
        })
    }
}

/// An endpoint's URL with parameters. It may have some of its own.
pub(super) fn with_query(url: &str, pairs: &[(&str, &str)]) -> String {
    format!("{url}{}{}", if url.contains('?') { '&' } else { '?' }, encode_pairs(pairs))
}

/// For one request, from the DNS lookup to the last byte.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
/// Enough for three tokens at the brokers' limit.
const RESPONSE_BYTES_MAX: u64 = 256 << 10;
/// How long the provider's endpoints and keys are used before they are read again.
const KEPT: Duration = Duration::from_hours(1);
/// The nonce shows that an ID token is new, so its times can be checked generously.
const SKEW_S: i64 = 120;
const REVOCATIONS_MAX: usize = 16;
