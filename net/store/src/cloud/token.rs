//! OAuth access tokens for Google and Azure.
//!
//! The library's own sources take addresses from the environment, and read files on the store thread.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use engine::rt::store::StoreErrorKind;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use object_store::client::{HttpError, HttpRequest, HttpRequestBody, HttpResponse, HttpService};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use serde_json::Value;

use super::failure::Failure;
use super::file;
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
    Metadata { name: &'static str, value: &'static str },
    /// A POST of this form, with the file's content appended.
    Assertion { form: String, path: PathBuf },
}

/// The outcome of the last attempt.
#[derive(Clone)]
struct Held {
    token: Result<String, Failure>,
    renew_at: Instant,
    expires_at: Instant,
}

impl Tokens {
    pub(super) fn new(url: String, grant: Grant, guard: Guard) -> Self {
        Self { url, grant, guard, held: Arc::default(), fetching: Arc::default() }
    }

    /// A token is renewed in the background after half its life, and serves until it expires.
    pub(super) async fn current(&self) -> Result<String, Failure> {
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
            self.held().take_if(|held| held.token.as_ref().is_ok_and(|it| it.as_bytes() == sent));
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
    async fn renew(&self) -> Result<String, Failure> {
        let fetched = tokio::time::timeout(FETCH_TIMEOUT, self.fetch()).await;
        let late = "the source of credentials has not responded in time";
        let (now, mut held) = (Instant::now(), self.held());
        let next = match (fetched.unwrap_or_else(|_| Err(Failure::transient(late))), held.take()) {
            (Ok((token, life)), _) => {
                Held { token: Ok(token), renew_at: now + life / 2, expires_at: now + life }
            }
            (Err(_), Some(old)) if now < old.expires_at => {
                Held { renew_at: now + (old.expires_at - now) / 2, ..old }
            }
            (Err(failure), _) => {
                Held { token: Err(failure), renew_at: now + PAUSE, expires_at: now + PAUSE }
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

/// Less than a request's default timeout, so that its error names the source.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The requests that have waited for a failed attempt share its failure.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest life that either cloud gives a token.
const LIFE_MAX: Duration = Duration::from_secs(86_400);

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

    #[tokio::test]
    async fn a_silent_source_delays_no_request_that_has_a_valid_token() {
        let (url, permits) = ("https://login.invalid", Arc::new(Semaphore::new(0)));
        let endpoint =
            Route::new(url, HttpClient::new(Source(Arc::clone(&permits)))).expect("a URL");
        let guard = Guard { endpoint, source: None, explain: crate::cloud::gcs::explain };
        let tokens = Tokens::new(url.to_owned(), Grant::Metadata { name: "a", value: "b" }, guard);
        let now = Instant::now();
        *tokens.held() =
            Some(Held { token: Ok("old".to_owned()), renew_at: now, expires_at: now + LIFE_MAX });
        let at_once = || tokens.current().now_or_never().expect("no wait").expect("a token");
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
