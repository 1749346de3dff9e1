//! OAuth access tokens for Google and Azure, and temporary access keys for Amazon.
//!
//! The library's own sources take addresses from the environment, and read files on the store thread.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use engine::rt::store::StoreErrorKind;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use object_store::client::{HttpError, HttpRequest, HttpResponse, HttpService};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde_json::Value;

use super::amazon;
use super::failure::{Failure, reason_in};
use super::file::read_token;
use super::guard::Guard;

/// The tokens of one source. Clones share them.
#[derive(Clone)]
pub(super) struct Tokens {
    url: String,
    grant: Grant,
    guard: Guard,
    held: Arc<Mutex<Option<Held>>>,
    /// Locked while a token is fetched, so that one fetch serves all requests.
    fetching: Arc<tokio::sync::Mutex<()>>,
}

/// How a token is requested.
#[derive(Clone)]
pub(super) enum Grant {
    /// A GET with this header.
    Metadata {
        name: &'static str,
        value: &'static str,
    },
    /// A POST of this form, with the file's content appended.
    Assertion {
        form: String,
        path: PathBuf,
    },
    Amazon(amazon::Source),
}

/// An access token, or Amazon's session token.
#[derive(Clone)]
pub(super) struct Token {
    pub(super) text: String,
    /// The id and the secret that belong to a session token.
    pub(super) access_key: Option<(String, String)>,
}

/// The outcome of the last attempt.
#[derive(Clone)]
struct Held {
    token: Result<Token, Failure>,
    renew_at: Instant,
    expires_at: Instant,
    /// Whether a renewal of this token has failed.
    is_stale: bool,
}

impl Tokens {
    pub(super) fn new(url: String, grant: Grant, guard: Guard) -> Self {
        Self { url, grant, guard, held: Arc::default(), fetching: Arc::default() }
    }

    /// A token is renewed in the background after half its life, and serves until it expires.
    pub(super) async fn current(&self) -> Result<Token, Failure> {
        let Some(held) = self.unexpired() else {
            let _turn = self.fetching.lock().await;
            return match self.unexpired() {
                Some(held) => held.token,
                None => self.renew().await,
            };
        };
        if Instant::now() >= held.renew_at
            && let Ok(turn) = Arc::clone(&self.fetching).try_lock_owned()
        {
            let tokens = self.clone();
            drop(tokio::spawn(async move {
                let _turn = turn;
                drop(tokens.renew().await);
            }));
        }
        held.token
    }

    /// Sends a request that has one of these tokens. If the store rejects it, the next request gets a new one.
    pub(super) async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let header = request.headers().get(AUTHORIZATION).cloned();
        let failure = match self.guard.call(request).await {
            Ok(response) => return Ok(response),
            Err(error) => Failure::from(error),
        };
        if failure.status == Some(401)
            && let Some(header) = header
            && let Some(sent) = header.as_bytes().strip_prefix(b"Bearer ")
        {
            // A late response must not cost the token that has replaced its own.
            self.held()
                .take_if(|held| held.token.as_ref().is_ok_and(|it| it.text.as_bytes() == sent));
        }
        Err(failure.into())
    }

    fn held(&self) -> MutexGuard<'_, Option<Held>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unexpired(&self) -> Option<Held> {
        self.held().as_ref().filter(|it| Instant::now() < it.expires_at).cloned()
    }

    /// The caller has locked `fetching`.
    async fn renew(&self) -> Result<Token, Failure> {
        let fetched = tokio::time::timeout(FETCH_TIMEOUT, self.fetch()).await;
        let late = "the source of credentials has not responded in time";
        let (now, mut held) = (Instant::now(), self.held());
        let next = match (fetched.unwrap_or_else(|_| Err(Failure::transient(late))), held.take()) {
            (Ok((token, life)), _) => {
                let life = life.min(LIFE_MAX);
                Held {
                    token: Ok(token),
                    renew_at: now + life / 2,
                    expires_at: now + life,
                    is_stale: false,
                }
            }
            (Err(error), Some(old)) if now < old.expires_at => {
                let left = old.expires_at - now;
                if !old.is_stale && old.token.is_ok() {
                    let what = "the object store's credentials could not be renewed; the renewal \
                                is retried, and the previous ones stay in use until they expire";
                    tracing::warn!(target: "net::tier", %error, seconds_left = left.as_secs(), "{what}");
                }
                Held { renew_at: now + RETRY_WITHIN.min(left / 2), is_stale: true, ..old }
            }
            (Err(failure), _) => Held {
                token: Err(failure),
                renew_at: now + PAUSE,
                expires_at: now + PAUSE,
                is_stale: false,
            },
        };
        held.insert(next).token.clone()
    }

    async fn fetch(&self) -> Result<(Token, Duration), Failure> {
        let url = self.url.as_str();
        let (request, form) = match &self.grant {
            Grant::Metadata { name, value } => {
                (hyper::Request::get(url).header(*name, *value), String::new())
            }
            Grant::Assertion { form, path } => {
                let assertion = escaped(read_token(path).await?.reveal().as_bytes());
                (
                    hyper::Request::post(url).header(CONTENT_TYPE, FORM_TYPE),
                    format!("{form}{assertion}"),
                )
            }
            Grant::Amazon(source) => return source.fetch(url, &self.guard).await,
        };
        let body = self.guard.text(request, form).await?;
        let json: Value = serde_json::from_slice(body.as_bytes()).unwrap_or_default();
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let found = access_token(&json).zip(seconds_left(&json, now));
        let (text, seconds) = found.ok_or_else(|| no_token(&body))?;
        Ok((Token { text: text.to_owned(), access_key: None }, Duration::from_secs(seconds)))
    }
}

/// Azure's metadata address may give a cached token with its original `expires_in`, so `expires_on` counts too.
fn seconds_left(json: &Value, now: u64) -> Option<u64> {
    // Azure also sends numbers as strings.
    let number = |name: &str| json[name].as_u64().or_else(|| json[name].as_str()?.parse().ok());
    let by_date = number("expires_on").map(|end| end.saturating_sub(now).max(SECONDS_LEFT_MIN));
    number("expires_in").into_iter().chain(by_date).min()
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

/// The failure for a response with a status of success, but without credentials.
pub(super) fn no_token(body: &str) -> Failure {
    let reason = reason_in(body).map(|it| format!(", but the code {it}")).unwrap_or_default();
    let why = format!("the response of the source of credentials has no token{reason}");
    Failure::new(StoreErrorKind::Denied, why)
}

/// Less than a request's default timeout, so that its error names the source.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The requests that have waited for a failed attempt share its failure.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest pause after a failed renewal.
const RETRY_WITHIN: Duration = Duration::from_secs(60);
/// Spares the source if this machine's clock is so far ahead that every token seems to have expired.
pub(super) const SECONDS_LEFT_MIN: u64 = 10;
pub(super) const FORM_TYPE: &str = "application/x-www-form-urlencoded";
/// The longest life that any of the clouds gives a token.
const LIFE_MAX: Duration = Duration::from_hours(24);

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use futures_util::FutureExt;
    use object_store::client::HttpClient;
    use tokio::sync::Semaphore;

    use super::*;
    use crate::cloud::guard::Route;

    /// Uses up a permit for each response, and is silent without one.
    #[derive(Debug)]
    struct Source(Arc<Semaphore>);

    #[async_trait]
    impl HttpService for Source {
        async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
            self.0.acquire().await.expect("open").forget();
            Ok(HttpResponse::new(r#"{"access_token":"new","expires_in":3600}"#.to_owned().into()))
        }
    }

    #[test]
    fn a_token_ends_at_the_earlier_of_its_two_times() {
        for (json, seconds) in [
            (r#"{"expires_in":"3600","expires_on":"1300"}"#, Some(300)),
            (r#"{"expires_in":60,"expires_on":1300}"#, Some(60)),
            (r#"{"expires_on":1300}"#, Some(300)),
            (r#"{"expires_in":3600,"expires_on":900}"#, Some(SECONDS_LEFT_MIN)),
            (r#"{"expires_in":3600,"expires_on":"tomorrow"}"#, Some(3600)),
            ("{}", None),
        ] {
            let parsed = serde_json::from_slice(json.as_bytes()).expect("JSON");
            assert_eq!(seconds_left(&parsed, 1000), seconds, "{json}");
        }
    }

    #[tokio::test]
    async fn a_silent_source_delays_no_request_that_has_a_valid_token() {
        let (url, permits) = ("https://login.invalid", Arc::new(Semaphore::new(0)));
        let endpoint =
            Route::new(url, HttpClient::new(Source(Arc::clone(&permits)))).expect("a URL");
        let guard = Guard { endpoint, source: None, explain: crate::cloud::gcs::explain };
        let tokens = Tokens::new(url.to_owned(), Grant::Metadata { name: "a", value: "b" }, guard);
        let now = Instant::now();
        let token = Ok(Token { text: "old".to_owned(), access_key: None });
        *tokens.held() =
            Some(Held { token, renew_at: now, expires_at: now + LIFE_MAX, is_stale: false });
        let at_once = || tokens.current().now_or_never().expect("no wait").expect("a token").text;
        for _ in 0..3 {
            assert_eq!(at_once(), "old");
            tokio::task::yield_now().await;
        }
        permits.add_permits(3);
        drop(tokens.fetching.lock().await);
        assert_eq!(at_once(), "new");
        assert_eq!(permits.available_permits(), 2, "one fetch for all");
    }
}
