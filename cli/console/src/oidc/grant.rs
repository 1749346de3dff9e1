//! A user's token from the provider, and its refreshes.
//!
//! The first use after half of the token's life starts a refresh on a thread of its own, and goes on with
//! the old token. Only one runs at a time, because providers end a login whose refresh token is used twice.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use anyhow::Result;
use config::client::{ClientLogin, TokenLogin, TokenSource, TokenSupply};
use config::secret::Secret;
use hyper::StatusCode;
use security::oauth::openid::Stated;

use super::identity::{Identity, now_s};
use super::provider::{Endpoints, Provider, TIMEOUT, Tokens, with_query};
use crate::cache::{lock, spawn};
use crate::failure::{status_of, unauthorized, unavailable};
use crate::http::QUEUE_LIMIT;

pub(crate) struct Grant {
    provider: Arc<Provider>,
    endpoints: Arc<Endpoints>,
    /// Those of the first ID token, which later ones must not contradict.
    subject: String,
    nonce: String,
    state: Mutex<State>,
    refreshed: Condvar,
    this: Weak<Self>,
}

struct State {
    held: Held,
    refresh: Option<Secret>,
    is_refreshing: bool,
    /// Why the last refresh has failed, if a later one may succeed.
    failure: Option<String>,
    /// Why the provider has ended the login.
    rejection: Option<String>,
}

/// The token that the brokers get.
struct Held {
    token: Secret,
    identity: Arc<Identity>,
    refresh_at: Instant,
    ends_at: Instant,
}

impl Grant {
    /// `id` has the claims of the ID token among `tokens`.
    pub(super) fn new(
        provider: &Arc<Provider>,
        endpoints: &Arc<Endpoints>,
        tokens: Tokens,
        id: &Stated,
    ) -> Result<Arc<Self>> {
        let held = Held::of(provider, &tokens, Some(id))?;
        let refresh = tokens.refresh;
        let state = State { held, refresh, is_refreshing: false, failure: None, rejection: None };
        Ok(Arc::new_cyclic(|this| Self {
            provider: Arc::clone(provider),
            endpoints: Arc::clone(endpoints),
            subject: id.text("sub").unwrap_or_default().to_owned(),
            nonce: id.text("nonce").unwrap_or_default().to_owned(),
            state: Mutex::new(state),
            refreshed: Condvar::new(),
            this: this.clone(),
        }))
    }

    /// A login at the brokers that always has the newest token, also in a drain that takes hours.
    pub(crate) fn login(self: &Arc<Self>) -> ClientLogin {
        // A source is read only to make a supply.
        let (source, supply) = (TokenSource::File(PathBuf::new()), Arc::clone(self));
        let login = TokenLogin { source, extensions: Vec::new(), supply: Some(supply) };
        ClientLogin { user: lock(&self.state).held.identity.user.clone(), ..login.into() }
    }

    /// Who the user is now. The value is the same `Arc` until the groups change. Never blocks.
    pub(crate) fn identity(&self) -> Result<Arc<Identity>> {
        self.used().valid().map(|held| Arc::clone(&held.identity))
    }

    /// Whether the token has ended or is about to, and a refresh is under way that is likely to succeed.
    pub(crate) fn needs_waiting(&self) -> bool {
        self.used().needs_waiting()
    }

    /// Blocks while [`Self::needs_waiting`].
    pub(crate) fn wait(&self) {
        drop(self.refreshed.wait_timeout_while(self.used(), TIMEOUT, |it| it.needs_waiting()));
    }

    /// Gives up the refresh token. Returns the URL at which a browser logs out at the provider. That URL
    /// has no ID token as a hint, because such a token may be a login at the brokers.
    pub(crate) fn log_out(&self) -> Option<String> {
        let refresh = lock(&self.state).refresh.take();
        if let Some(token) = refresh {
            self.provider.revoke(&self.endpoints, token);
        }
        let url = self.endpoints.end_session.as_ref()?;
        Some(with_query(url, &[("client_id", &self.provider.client.id)]))
    }

    /// The state, after a refresh has been started if one is due.
    fn used(&self) -> MutexGuard<'_, State> {
        let mut state = lock(&self.state);
        if !state.is_refreshing
            && Instant::now() >= state.held.refresh_at
            && let (Some(token), Some(grant)) = (state.refresh.clone(), self.this.upgrade())
        {
            state.is_refreshing = spawn(Box::new(move || grant.refresh(&token))).is_ok();
        }
        state
    }

    fn refresh(&self, token: &Secret) {
        let outcome = self.request_next(token);
        let mut state = lock(&self.state);
        let user = state.held.identity.user.clone();
        match outcome {
            Ok(mut held) => {
                if held.identity == state.held.identity {
                    held.identity = Arc::clone(&state.held.identity);
                }
                (state.held, state.failure) = (held, None);
            }
            Err(error) if status_of(&error) == StatusCode::UNAUTHORIZED => {
                let why = error.to_string();
                tracing::info!(target: "console", ?user, ?why, "a session at the console has ended");
                (state.refresh, state.rejection) = (None, Some(why));
            }
            Err(error) => {
                if state.failure.replace(error.to_string()).is_none() {
                    tracing::warn!(target: "console", ?user, "a token was not refreshed: {error}");
                }
                state.held.refresh_at = Instant::now() + PAUSE;
            }
        }
        state.is_refreshing = false;
        self.refreshed.notify_all();
    }

    fn request_next(&self, token: &Secret) -> Result<Held> {
        let form = [("grant_type", "refresh_token"), ("refresh_token", token.reveal())];
        let mut tokens = self.provider.tokens(&self.endpoints, &form)?;
        // The old one is used up, even if the rest fails.
        if let Some(next) = tokens.refresh.take() {
            match &mut lock(&self.state).refresh {
                Some(own) => *own = next,
                // The user has logged out meanwhile.
                None => self.provider.revoke(&self.endpoints, next),
            }
        }
        let id =
            tokens.id.as_ref().map(|it| self.provider.verify(&self.endpoints, it)).transpose()?;
        let held = Held::of(&self.provider, &tokens, id.as_ref())?;
        let is_same = |id: &Stated| {
            id.text("sub") == Some(&self.subject)
                && id.text("nonce").is_none_or(|it| it == self.nonce)
        };
        if !id.as_ref().is_none_or(is_same)
            || held.identity.user != lock(&self.state).held.identity.user
        {
            return Err(unauthorized("The provider's new token is for another user or login"));
        }
        Ok(held)
    }

    /// Lets time pass until the token has only `left` to live.
    #[cfg(test)]
    pub(crate) fn end_in(&self, left: Duration) {
        lock(&self.state).held.ends_at = Instant::now() + left;
    }

    /// Lets time pass.
    #[cfg(test)]
    pub(crate) fn age(&self, has_ended: bool) {
        let held = &mut lock(&self.state).held;
        held.refresh_at = Instant::now();
        if has_ended {
            held.ends_at = held.refresh_at;
        }
    }
}

impl State {
    fn valid(&self) -> Result<&Held> {
        match (&self.rejection, &self.failure) {
            (Some(why), _) => Err(unauthorized(format!("{why}. Log in again"))),
            _ if Instant::now() < self.held.ends_at => Ok(&self.held),
            _ if self.refresh.is_none() => Err(unauthorized("Your token has ended. Log in again")),
            (_, failure) => Err(unavailable(format!(
                "Your token has ended, and there is no new one yet. {}",
                failure.as_deref().unwrap_or("The provider has not responded")
            ))),
        }
    }

    fn needs_waiting(&self) -> bool {
        self.is_refreshing && self.failure.is_none() && Instant::now() + MARGIN >= self.held.ends_at
    }
}

impl Held {
    fn of(provider: &Provider, tokens: &Tokens, id: Option<&Stated>) -> Result<Self> {
        let (token, kind, expires_in_s) = match provider.client.uses_id_token {
            true => (&tokens.id, "ID", None),
            false => (&tokens.access, "access", tokens.expires_in_s),
        };
        let missing = || unauthorized(format!("The provider sent no {kind} token"));
        let token = token.clone().ok_or_else(missing)?;
        let stated = Stated::by(token.reveal());
        let life = life_of(stated.as_ref(), expires_in_s);
        let claims = stated.or_else(|| id.cloned()).unwrap_or_default();
        let identity = Identity { until_s: None, ..Identity::of(&claims, &provider.claims) };
        let (identity, now) = (Arc::new(identity), Instant::now());
        Ok(Self { token, identity, refresh_at: now + life / 2, ends_at: now + life })
    }
}

/// The shortest of what the response says, and of the token's life by our clock and by the provider's.
fn life_of(token: Option<&Stated>, expires_in_s: Option<i64>) -> Duration {
    let time = |name: &str| token?.time(name);
    let since = |start: Option<i64>| Some(time("exp")?.saturating_sub(start?));
    let all = [expires_in_s, since(Some(now_s())), since(time("iat"))];
    let seconds = all.into_iter().flatten().min().unwrap_or(LIFE_UNKNOWN_S);
    Duration::from_secs(seconds.clamp(LIFE_MIN_S, LIFE_MAX_S).unsigned_abs())
}

impl TokenSupply for Grant {
    fn token(&self) -> Result<Secret, String> {
        self.wait();
        let token = lock(&self.state).valid().map(|held| held.token.clone());
        token.map_err(|error| error.to_string())
    }
}

impl fmt::Debug for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Grant").finish_non_exhaustive()
    }
}

/// A request may wait this long for a worker, and would be rejected if its token ended meanwhile.
const MARGIN: Duration = QUEUE_LIMIT;
/// After a refresh that has failed.
const PAUSE: Duration = Duration::from_secs(3);
/// A token may have expired by our clock, while brokers still take it within their allowed skew.
const LIFE_MIN_S: i64 = 2;
const LIFE_UNKNOWN_S: i64 = 60;
const LIFE_MAX_S: i64 = 24 * 3_600;
