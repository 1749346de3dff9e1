//! Requests a token with a client's id and secret (RFC 6749, 4.4), as Kafka's clients do.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use config::client::{ClientSecurity, TokenEndpoint};
use config::secret::{Secret, redact_url};
use serde_json::Value;
use url::form_urlencoded::byte_serialize;

use super::Failure;
use super::file::is_token;
use crate::client::{RestClient, Security};
use crate::oauth::expiry_of;

#[derive(Debug)]
pub(super) struct Endpoint {
    url: Secret,
    stores: ClientSecurity,
    /// What the stores held when they were last usable.
    security: Mutex<Security>,
    has_requested: AtomicBool,
    authorization: Secret,
    form: String,
}

impl Endpoint {
    pub(super) fn load(settings: &TokenEndpoint) -> Result<Self, String> {
        let is_tls = settings.url.reveal().starts_with("https:");
        let stores = ClientSecurity { tls: is_tls.then(|| settings.tls.clone()), login: None };
        let security = Security::load(&stores)
            .map_err(|why| format!("cannot set up TLS for the token endpoint: {why}"))?;
        let encoded = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
        let as_set = |text: &str| if settings.encodes { encoded(text) } else { text.to_owned() };
        let login =
            format!("{}:{}", as_set(&settings.client_id), as_set(settings.client_secret.reveal()));
        let mut form = "grant_type=client_credentials".to_owned();
        if let Some(scope) = &settings.scope {
            // Kafka sends the scope as it is written, so people encode it themselves.
            form += &format!("&scope={}", as_set(scope).replace(' ', "+"));
        }
        if let Some(audience) = &settings.audience {
            form += &format!("&audience={}", encoded(audience));
        }
        Ok(Self {
            url: settings.url.clone(),
            stores,
            security: Mutex::new(security),
            has_requested: AtomicBool::new(false),
            authorization: format!("Basic {}", STANDARD.encode(login)).into(),
            form,
        })
    }

    /// Reads the stores again for each renewal, because a node outlives its certificates. If they
    /// cannot be used, the previous ones stay, and the reason is returned too.
    fn reload(&self) -> (Security, Option<String>) {
        let is_renewal = self.has_requested.swap(true, Ordering::Relaxed);
        let loaded = is_renewal.then(|| Security::load(&self.stores));
        let mut security = self.security.lock().unwrap_or_else(PoisonError::into_inner);
        let error = loaded.and_then(|it| it.map(|new| *security = new).err());
        (security.clone(), error.map(|why| format!("; the previous TLS stores were used: {why}")))
    }

    /// A new token and its lifetime. No redirect is followed, so only this URL gets the secret.
    pub(super) fn request(&self) -> Result<(Secret, Duration), Failure> {
        let (security, note) = self.reload();
        let failure = |why: &str, is_transient| {
            let (url, note) = (redact_url(self.url.reveal()), note.as_deref().unwrap_or_default());
            Failure {
                why: format!("cannot get an OAuth token from {url}: {why}{note}"),
                is_transient,
            }
        };
        let headers = vec![
            ("authorization", self.authorization.clone()),
            ("content-type", "application/x-www-form-urlencoded".to_owned().into()),
            ("cache-control", "no-cache".to_owned().into()),
        ];
        let mut client = RestClient::new(&security, headers, TIMEOUT);
        let (status, body) = match client.send("POST", self.url.reveal(), &self.form, BYTES_MAX) {
            Ok(response) => response,
            Err(error) if error.is_untrusted => {
                return Err(failure(&(error.message + STORES), false));
            }
            Err(error) => return Err(failure(&error.message, true)),
        };
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        if !(200..300).contains(&status) || json["error"].is_string() {
            return Err(failure(&rejection(status, &json), matches!(status, 408 | 429 | 500..)));
        }
        // Kafka's clients accept both names.
        let token = ["access_token", "id_token"].iter().find_map(|name| json[*name].as_str());
        let token = token.map(str::trim).filter(|it| is_token(it));
        let token = token.ok_or_else(|| failure(&format!("{NO_TOKEN}; {CHECK_URL}"), false))?;
        Ok((token.to_owned().into(), lifetime(token, &json["expires_in"])))
    }
}

/// A provider's own description may repeat the secret, so only its codes are shown.
fn rejection(status: u16, json: &Value) -> String {
    let is_code =
        |it: &&str| it.len() <= 40 && it.bytes().all(|it| it.is_ascii_lowercase() || it == b'_');
    let code = json["error"].as_str().filter(is_code).unwrap_or_default();
    let remedy = match (status, code) {
        (_, "invalid_scope") => "check sasl.oauthbearer.scope",
        (_, "unauthorized_client" | "unsupported_grant_type") => {
            "check the client's id and secret, and allow the grant client_credentials for it"
        }
        (401 | 403, _) | (_, "invalid_client") => {
            "check the client's id and secret. If they have characters such as + or %, the \
             provider may need sasl.oauthbearer.header.urlencode=true"
        }
        (300..=399, _) => "redirects are not followed; use the URL that it redirects to",
        (408 | 429 | 500.., _) => "it may be down or overloaded",
        (400, _) => "check the client's id, secret and scope",
        _ => CHECK_URL,
    };
    let of_microsoft = json["error_codes"][0].as_u64().map(|it| format!(" AADSTS{it}"));
    let response = format!("{status} {code}");
    let (response, of_microsoft) = (response.trim_end(), of_microsoft.unwrap_or_default());
    format!("the provider responded with {response}{of_microsoft}; {remedy}")
}

/// The shorter of what the response and the token itself state. An expiry in the past is ignored,
/// because it more likely shows that this machine's clock is wrong.
fn lifetime(token: &str, expires_in: &Value) -> Duration {
    let stated = expires_in.as_u64().or_else(|| expires_in.as_str()?.parse().ok());
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let own = expiry_of(token).and_then(|it| u64::try_from(it).ok()?.checked_sub(now));
    let seconds = stated.into_iter().chain(own).filter(|it| *it > 0).min();
    seconds.map_or(LIFETIME_UNKNOWN, Duration::from_secs).min(LIFETIME_MAX)
}

/// The limit on one request, from the DNS lookup to the last byte.
const TIMEOUT: Duration = Duration::from_secs(10);
const BYTES_MAX: u64 = 256 << 10;
const LIFETIME_UNKNOWN: Duration = Duration::from_secs(60);
const LIFETIME_MAX: Duration = Duration::from_hours(24);
const NO_TOKEN: &str = "the response has no access_token";
const CHECK_URL: &str = "check sasl.oauthbearer.token.endpoint.url";
const STORES: &str =
    " (for the provider, ssl.truststore.location is an option in sasl.jaas.config)";
