//! The keys that verify OAUTHBEARER tokens on a listener. They are refetched periodically, and when
//! a token names an unknown key. They outlast an outage of the provider only for a limited time, because it
//! may have revoked one of them.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, SystemTime};

use config::client::{ClientSecurity, ClientTls};
use config::oauth::{JwksLocation, OAuth};
use config::secret::redact_url;
use engine::rt::Instant;
use security::client::{Security, fetch, naming_trust_store};
use security::oauth::{BearerMessage, Claims, KeySet, OAuthError, TokenIdentity};

/// One listener's token keys; all cores share them.
#[derive(Debug)]
pub struct TokenKeys {
    listener: String,
    settings: OAuth,
    /// The TLS settings for fetching the keys.
    security: Security,
    /// The keys in use. The lock is held only briefly.
    current: Mutex<Arc<KeySet>>,
    /// Set when a token named an unknown key.
    wanted: AtomicBool,
    seen: Mutex<Seen>,
    /// The last refresh, which may still run.
    refreshing: Mutex<Option<thread::JoinHandle<()>>>,
}

/// When the keys were last loaded.
#[derive(Debug, Default)]
struct Seen {
    /// When the keys were last fetched, and whether that succeeded.
    fetched: Option<(Instant, bool)>,
    /// The modification time of the keys' file.
    changed: Option<SystemTime>,
    /// Since when all attempts have failed, and why the last one did.
    failing: Option<(Instant, String)>,
}

/// The state of a listener whose last attempt to load the keys has failed.
#[derive(Debug, PartialEq, Eq)]
pub struct KeysFailure {
    pub why: String,
    /// The time since the first failure.
    pub lasted: Duration,
    /// How much longer the previous keys are used; `None` if there are none.
    pub left: Option<Duration>,
}

impl TokenKeys {
    /// Reads or fetches the keys. An unreachable provider is retried later; until then no client
    /// can authenticate. Blocks.
    pub fn load(listener: &str, settings: &OAuth, now: Instant) -> Result<Self, String> {
        let security = match &settings.keys {
            JwksLocation::Url { url, trusted } => {
                let (trusted, identity, key_password) = (trusted.clone(), None, None);
                let tls = ClientTls { trusted, identity, key_password, checks_names: true };
                let settings = ClientSecurity { tls: Some(tls), login: None };
                match Security::load(&settings) {
                    Ok(security) => security,
                    Err(error) if url.starts_with("https:") => {
                        return Err(naming_trust_store(&error.to_string(), &trust_store(listener)));
                    }
                    // A plain HTTP URL needs TLS only if it redirects, so ignore the error.
                    Err(_) => Security::default(),
                }
            }
            JwksLocation::File(_) => Security::default(),
        };
        let keys = Self {
            listener: listener.to_owned(),
            settings: settings.clone(),
            security,
            current: Mutex::default(),
            wanted: AtomicBool::new(false),
            seen: Mutex::default(),
            refreshing: Mutex::default(),
        };
        if settings.allows_any_audience && settings.audiences.is_empty() {
            logging::warn!(
                listener,
                "tokens for any audience are accepted, also those for other services; set \
                 sasl.oauthbearer.expected.audience"
            );
        }
        if settings.issuer.is_none() {
            logging::warn!(
                listener,
                "tokens of any issuer are accepted if one of the keys signed them, and providers \
                 may share keys between tenants; set sasl.oauthbearer.expected.issuer"
            );
        }
        match (&settings.keys, keys.read(now)) {
            (JwksLocation::File(_), Err(why)) => Err(why),
            _ => Ok(keys),
        }
    }

    /// The keys to verify a token with.
    pub fn current(&self) -> Arc<KeySet> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Verifies a token by the listener's settings, at `now_s` in Unix seconds.
    pub fn check(
        &self,
        bearer: &BearerMessage<'_>,
        now_s: i64,
    ) -> Result<TokenIdentity, OAuthError> {
        let settings = &self.settings;
        let claims = Claims {
            audiences: &settings.audiences,
            allows_any_audience: settings.allows_any_audience,
            issuer: settings.issuer.as_deref(),
            skew_s: settings.skew_s,
            user: &settings.user_claim,
            scope: &settings.scope_claim,
            groups: settings.groups_claim.as_deref(),
        };
        let proven = bearer.check(&self.current(), &claims, now_s);
        if matches!(proven, Err(OAuthError::UnknownKey(_))) {
            if let Some(why) = self.why_missing() {
                return Err(OAuthError::NoKeys(why));
            }
            self.want();
        }
        proven
    }

    /// Why there are no keys, so that every token is rejected.
    pub fn why_missing(&self) -> Option<String> {
        let failing = self.seen.lock().unwrap_or_else(PoisonError::into_inner).failing.clone();
        failing.filter(|_| self.current().count() == 0).map(|(_, why)| why)
    }

    /// `None` if the last attempt to load the keys has succeeded.
    pub fn failure(&self, now: Instant) -> Option<KeysFailure> {
        let (since, why) =
            self.seen.lock().unwrap_or_else(PoisonError::into_inner).failing.clone()?;
        let lasted = now.since(since);
        let left = self.settings.max_stale.saturating_sub(lasted);
        Some(KeysFailure { why, lasted, left: (self.current().count() > 0).then_some(left) })
    }

    /// Requests an early refresh, because a token named an unknown key.
    pub fn want(&self) {
        self.wanted.store(true, Ordering::Relaxed);
    }

    /// Refreshes the keys if that is due. It uses its own thread, so that a slow provider delays
    /// neither the reload of certificates nor the few threads that file operations share.
    pub(crate) fn refresh_in_background(self: &Arc<Self>, now: Instant) {
        let mut refreshing = self.refreshing.lock().unwrap_or_else(PoisonError::into_inner);
        if refreshing.as_ref().is_some_and(|thread| !thread.is_finished()) || !self.is_due(now) {
            return;
        }
        let keys = Arc::clone(self);
        match thread::Builder::new().name("token-keys".into()).spawn(move || keys.refresh(now)) {
            Ok(thread) => *refreshing = Some(thread),
            Err(error) => {
                logging::warn!("cannot start a thread to fetch the OAuth signing keys: {error}")
            }
        }
    }

    /// Refreshes the keys if that is due. Blocks.
    fn refresh(&self, now: Instant) {
        if self.is_due(now) {
            self.wanted.store(false, Ordering::Relaxed);
            // A failure has been logged already.
            drop(self.read(now));
        }
    }

    fn is_due(&self, now: Instant) -> bool {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if let JwksLocation::File(path) = &self.settings.keys {
            return seen.failing.is_some() || seen.changed != changed(path);
        }
        match seen.fetched {
            Some((at, true)) => {
                let age = now.since(at);
                let is_wanted = self.wanted.load(Ordering::Relaxed);
                age >= self.settings.refresh || (is_wanted && age >= BETWEEN_WANTED)
            }
            _ => true,
        }
    }

    fn read(&self, now: Instant) -> Result<(), String> {
        let (bytes, place, changed) = match &self.settings.keys {
            JwksLocation::File(path) => {
                let changed = changed(path);
                let bytes = config::input::read_settings(path).map_err(|error| error.to_string());
                (bytes, path.display().to_string(), changed)
            }
            JwksLocation::Url { url, .. } => (fetch(url, &self.security), redact_url(url), None),
        };
        let listener = &self.listener;
        let keys = bytes.and_then(|bytes| KeySet::read(&bytes)).map_err(|why| {
            format!("{place}: {}", naming_trust_store(&why, &trust_store(listener)))
        });
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let since = seen.failing.as_ref().map_or(now, |(since, _)| *since);
        let failing = keys.as_ref().err().map(|why| (since, why.clone()));
        *seen = Seen { fetched: Some((now, keys.is_ok())), changed, failing };
        drop(seen);
        match keys {
            Ok(keys) => {
                let count = keys.count();
                logging::debug!(listener, place, count, "loaded the OAuth signing keys");
                let known = self.current();
                for skipped in keys.skipped().iter().filter(|key| !known.skipped().contains(key)) {
                    logging::warn!(listener, place, "{skipped}; tokens that it signs are rejected");
                }
                *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(keys);
                Ok(())
            }
            Err(why) => {
                self.note_failure(&why, now.since(since));
                Err(why)
            }
        }
    }

    /// Logs a failed attempt, and drops the keys if attempts have failed for too long.
    fn note_failure(&self, why: &str, lasted: Duration) {
        let (listener, left) = (&self.listener, self.settings.max_stale.saturating_sub(lasted));
        let failed = "failed to load the OAuth signing keys";
        if self.current().count() == 0 {
            logging::warn!(
                listener,
                "{failed}, so none are loaded and all tokens are rejected: {why}"
            );
        } else if left.is_zero() {
            *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Arc::default();
            logging::error!(
                listener,
                "{failed} for longer than odradek.oauth.jwks.max.stale.ms. The provider may have \
                 revoked the previous ones, so all tokens are rejected until they can be loaded: {why}"
            );
        } else {
            let seconds_left = left.as_secs();
            logging::warn!(listener, seconds_left, "{failed}, keeping the previous ones: {why}");
        }
    }
}

/// The setting with the CA of the keys' URL.
fn trust_store(listener: &str) -> String {
    let listener = listener.to_lowercase();
    format!(
        "the option ssl.truststore.location in listener.name.{listener}.oauthbearer.sasl.jaas.config"
    )
}

fn changed(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|found| found.modified()).ok()
}

/// Minimum time between refreshes for unknown keys, so that forged tokens cannot cause constant
/// fetching.
const BETWEEN_WANTED: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    fn settings(keys: JwksLocation) -> OAuth {
        OAuth {
            keys,
            refresh: Duration::from_hours(1),
            max_stale: Duration::from_secs(100),
            audiences: Vec::new(),
            allows_any_audience: false,
            issuer: None,
            skew_s: 30,
            user_claim: "sub".to_owned(),
            scope_claim: "scope".to_owned(),
            groups_claim: None,
        }
    }

    fn at(second: u64) -> Instant {
        Instant::from_nanos(second * 1_000_000_000)
    }

    fn jwks(count: usize) -> String {
        let key = r#"{"kty":"OKP","crv":"Ed25519","x":"AAAA"}"#;
        format!(r#"{{"keys":[{}]}}"#, vec![key; count].join(","))
    }

    #[test]
    fn keys_are_fetched_when_it_is_time() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/keys", listener.local_addr().expect("bound"));
        thread::spawn(move || {
            for (count, stream) in (1..).zip(listener.incoming()) {
                let mut stream = stream.expect("a client");
                let _ = stream.read(&mut [0; 4096]).expect("a request");
                let response = format!("HTTP/1.1 200 OK\r\n\r\n{}", jwks(count));
                stream.write_all(response.as_bytes()).expect("sent");
            }
        });
        let keys = TokenKeys::load("L", &settings(JwksLocation::Url { url, trusted: None }), at(1));
        let keys = keys.expect("loaded");
        let after = |second| {
            keys.refresh(at(second));
            keys.current().count()
        };
        assert_eq!((after(1), after(900)), (1, 1));
        keys.want();
        assert_eq!((after(901), after(902)), (2, 2));
        keys.want();
        assert_eq!((after(930), after(961)), (2, 3), "once a minute at most");
        assert_eq!((after(4000), after(4561)), (3, 4));
    }

    #[test]
    fn a_slow_provider_holds_up_nobody_and_gets_one_request() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/keys", listener.local_addr().expect("bound"));
        let accept = || {
            let (mut stream, _) = listener.accept().expect("a client");
            let _ = stream.read(&mut [0; 4096]).expect("a request");
            stream
        };
        let respond = |count| format!("HTTP/1.1 200 OK\r\n\r\n{}", jwks(count));
        let keys = thread::scope(|scope| {
            scope.spawn(|| accept().write_all(respond(1).as_bytes()).expect("sent"));
            TokenKeys::load("L", &settings(JwksLocation::Url { url, trusted: None }), at(1))
        });
        let keys = Arc::new(keys.expect("loaded"));
        keys.refresh_in_background(at(4000));
        let mut waiting = accept();
        keys.refresh_in_background(at(4010));
        assert_eq!(keys.current().count(), 1);
        waiting.write_all(respond(2).as_bytes()).expect("sent");
        drop(waiting);
        let thread = keys.refreshing.lock().expect("not poisoned").take();
        thread.expect("it was started").join().expect("it ends");
        assert_eq!(keys.current().count(), 2);
        listener.set_nonblocking(true).expect("a socket");
        assert!(listener.accept().is_err(), "there was no second request");
    }

    #[test]
    fn a_failure_does_not_show_the_password_in_the_url() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound");
        thread::spawn(move || listener.incoming().take(2).for_each(drop));
        let url = format!("http://a:hush@{address}/keys?key=hush");
        let keys = TokenKeys::load("L", &settings(JwksLocation::Url { url, trusted: None }), at(1));
        let why = keys.expect("without keys").read(at(2)).expect_err("no response");
        assert!(why.starts_with(&format!("http://[hidden]@{address}/keys?[hidden]: ")), "{why}");
        assert!(!why.contains("hush"), "{why}");
    }

    #[test]
    fn keys_outlast_an_outage_only_for_a_limited_time() {
        let home = tempfile::tempdir().expect("a directory");
        let file = home.path().join("keys.json");
        fs::write(&file, jwks(1)).expect("written");
        let keys = TokenKeys::load("L", &settings(JwksLocation::File(file.clone())), at(1));
        let keys = keys.expect("loaded");
        let after = |second| {
            keys.refresh(at(second));
            let left = keys.failure(at(second)).map(|it| it.left.map(|left| left.as_secs()));
            (keys.current().count(), left)
        };
        assert_eq!(after(500), (1, None));
        fs::remove_file(&file).expect("removed");
        assert_eq!([after(1000), after(1099)], [(1, Some(Some(100))), (1, Some(Some(1)))]);
        assert_eq!(after(1100), (0, Some(None)));
        let message = BearerMessage::message("eyJhbGciOiJFZERTQSJ9.e30.AAAA");
        let checked = keys.check(&BearerMessage::read(&message).expect("a message"), 1);
        assert!(matches!(checked, Err(OAuthError::NoKeys(why)) if why.contains("keys.json: ")));
        fs::write(&file, jwks(2)).expect("written");
        assert_eq!(after(1110), (2, None));
        fs::remove_file(&file).expect("removed");
        assert_eq!(after(1120), (2, Some(Some(100))), "each outage has the whole time");
    }

    #[test]
    fn an_unreachable_provider_is_retried_but_a_missing_file_is_an_error() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}/keys", listener.local_addr().expect("bound"));
        drop(listener);
        let keys = TokenKeys::load("L", &settings(JwksLocation::Url { url, trusted: None }), at(1));
        let keys = keys.expect("without keys");
        assert_eq!(keys.current().count(), 0);
        // The token's header is {"alg":"EdDSA"}.
        let message = BearerMessage::message("eyJhbGciOiJFZERTQSJ9.e30.AAAA");
        let checked = keys.check(&BearerMessage::read(&message).expect("a message"), 1);
        assert!(matches!(checked, Err(OAuthError::NoKeys(why)) if why.contains("/keys: ")));

        let home = tempfile::tempdir().expect("a directory");
        let file = home.path().join("keys.json");
        let of_file = settings(JwksLocation::File(file.clone()));
        assert!(TokenKeys::load("L", &of_file, at(1)).is_err());
        fs::write(&file, jwks(1)).expect("written");
        let keys = TokenKeys::load("L", &of_file, at(1)).expect("loaded");
        fs::write(&file, jwks(2)).expect("written");
        let later = SystemTime::now() + Duration::from_secs(5);
        fs::File::options()
            .write(true)
            .open(&file)
            .and_then(|it| it.set_modified(later))
            .expect("set");
        keys.refresh(at(2));
        assert_eq!(keys.current().count(), 2);
        fs::remove_file(&file).expect("removed");
        keys.refresh(at(3));
        assert_eq!((keys.current().count(), keys.why_missing()), (2, None));
    }
}
