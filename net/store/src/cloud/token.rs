//! OAuth access tokens for Google and Azure.
//!
//! The library's own sources take addresses from the environment, and read files on the store thread.

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use engine::rt::store::StoreErrorKind;
use hyper::header::CONTENT_TYPE;
use object_store::client::{HttpRequest, HttpRequestBody, HttpService};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde_json::Value;
use tokio::sync::Mutex;

use super::failure::Failure;
use super::file;
use super::guard::Guard;

/// The tokens of one source.
pub(super) struct Tokens {
    url: String,
    grant: Grant,
    guard: Guard,
    /// Locked while a token is fetched, so that one request asks for all.
    held: Mutex<Option<Held>>,
}

/// How a token is requested.
pub(super) enum Grant {
    /// A GET with this header.
    Metadata { name: &'static str, value: &'static str },
    /// A POST of this form, with the file's content appended.
    Assertion { form: String, path: PathBuf },
}

/// The outcome of the last attempt.
struct Held {
    token: Result<String, Failure>,
    renew_at: Instant,
    expires_at: Instant,
}

impl Tokens {
    pub(super) fn new(url: String, grant: Grant, guard: Guard) -> Self {
        Self { url, grant, guard, held: Mutex::new(None) }
    }

    /// A token is renewed after half its life. If that fails, it serves until it expires.
    pub(super) async fn current(&self) -> Result<String, Failure> {
        let mut held = self.held.lock().await;
        if let Some(held) = held.as_ref().filter(|it| Instant::now() < it.renew_at) {
            return held.token.clone();
        }
        let fetched = tokio::time::timeout(FETCH_TIMEOUT, self.fetch()).await;
        let late = "the source of credentials has not responded in time";
        let now = Instant::now();
        let next = match (fetched.unwrap_or_else(|_| Err(Failure::transient(late))), held.take()) {
            (Ok((token, life)), _) => {
                Held { token: Ok(token), renew_at: now + life / 2, expires_at: now + life }
            }
            (Err(_), Some(old)) if now < old.expires_at => {
                Held { renew_at: now + (old.expires_at - now) / 2, ..old }
            }
            (Err(failure), _) => {
                Held { token: Err(failure), renew_at: now + PAUSE, expires_at: now }
            }
        };
        held.insert(next).token.clone()
    }

    async fn fetch(&self) -> Result<(String, Duration), Failure> {
        let request = self.request().await?;
        let response = self.guard.call(request).await?;
        let body = response.into_body().bytes().await?;
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        // Azure's metadata address sends the number as a string.
        let life = &json["expires_in"];
        match (access_token(&json), life.as_u64().or_else(|| life.as_str()?.parse().ok())) {
            (Some(token), Some(life)) => {
                Ok((token.to_owned(), LIFE_MAX.min(Duration::from_secs(life))))
            }
            _ => Err(denied("the response of the source of credentials has no token")),
        }
    }

    async fn request(&self) -> Result<HttpRequest, Failure> {
        let url = self.url.as_str();
        let request = match &self.grant {
            Grant::Metadata { name, value } => {
                hyper::Request::get(url).header(*name, *value).body(HttpRequestBody::empty())
            }
            Grant::Assertion { form, path } => {
                let unread =
                    |why: String| denied(&format!("cannot read {}: {why}", path.display()));
                let assertion = file::read(path.clone()).await.map_err(unread)?;
                let form = format!("{form}{}", escaped(assertion.trim_ascii()));
                hyper::Request::post(url)
                    .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
                    .body(HttpRequestBody::from(form))
            }
        };
        request.map_err(|_| denied("the address of the source of credentials is no URL"))
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens")
    }
}

/// The token in a JSON object, if a header can hold it.
pub(super) fn access_token(json: &Value) -> Option<&str> {
    let token = json["access_token"].as_str()?;
    (!token.is_empty() && token.bytes().all(|it| it.is_ascii_graphic())).then_some(token)
}

/// The bytes as a path or a value in a URL.
pub(super) fn escaped(bytes: &[u8]) -> String {
    const SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'/');
    percent_encode(bytes, SET).to_string()
}

fn denied(why: &str) -> Failure {
    Failure::new(StoreErrorKind::Denied, why)
}

/// Less than a request's default timeout, so that the request can go on with the old token.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The requests that have waited for a failed attempt share its failure.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest life that either cloud gives a token.
const LIFE_MAX: Duration = Duration::from_secs(86_400);
