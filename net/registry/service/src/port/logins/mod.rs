//! Logins by Basic and Bearer authentication, as the users of a SASL listener.
//!
//! Every request carries its credentials, and to verify them takes milliseconds. So good ones are
//! remembered by a salted hash, while they are in use and what they were verified against is unchanged.

#[cfg(test)]
mod tests;
mod verify;

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use config::logins::{Logins, MechanismKind};
use http_server::{Attempts, LockedOut};
use hyper::header::{self, HeaderMap, HeaderValue};
use lean::SortedMap;
use net_core::calls::broker::PublishedMetadata;
use net_core::calls::connections::Principal;
use net_core::core::audit::{Actor, AuditLog, Line, Resource};
use net_core::core::deadlines::millis;
use replication::image::Image;
use security::client::random_text;
use security::oauth::Groups;
use security::plain::fingerprint;

pub(super) use self::verify::Tokens;
use self::verify::{Credentials, Verified, Verifier};
use super::off_thread;
use crate::Response;

pub(super) struct Authenticator {
    verifier: Verifier,
    attempts: Attempts,
    /// Invalid tokens lock nobody out. This only limits their lines in the log.
    logged_tokens: Attempts,
    salt: String,
    audit: AuditLog,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// With the time of the last use.
    good: SortedMap<Fingerprint, (Verified, Instant)>,
    /// Passwords that have counted as an attempt, which limits them: when, and the metadata that they
    /// were last tried with. A client that repeats an outdated one must not lock out the user's others.
    tried: SortedMap<Fingerprint, (Instant, Weak<Image>)>,
    /// Those being verified, whose channel closes then.
    pending: SortedMap<Fingerprint, flume::Receiver<()>>,
}

/// Of an `Authorization` header.
type Fingerprint = [u8; 32];

impl Authenticator {
    pub(super) fn new(logins: Arc<Logins>, tokens: Option<Tokens>, audit: AuditLog) -> Self {
        Self {
            audit,
            verifier: Verifier { logins, tokens },
            attempts: Attempts::for_programs(),
            logged_tokens: Attempts::default(),
            salt: random_text(),
            state: Mutex::default(),
        }
    }

    /// The user that a request's credentials prove, and that user's groups.
    pub(super) async fn user(
        self: &Arc<Self>,
        headers: &HeaderMap,
        peer: IpAddr,
        published: PublishedMetadata,
    ) -> Result<(String, Groups), Response> {
        let sent = headers.get(header::AUTHORIZATION).zip(Credentials::of(headers));
        let (header, credentials) = sent.ok_or_else(|| Response::error(401, MISSING))?;
        let key = fingerprint(&self.salt, header.as_bytes());
        let is_password = credentials.user().is_some();
        // A caller who is locked out must not learn that a guess is right. Tokens cannot be guessed.
        if let Some(user) = credentials.user() {
            let checked = self.attempts.check(peer, user);
            checked
                .inspect_err(|_| self.audit_failure(Some(user), peer, LOCKED))
                .map_err(locked_out)?;
        }
        let mut user = self.remembered(&key, &published.image);
        if user.is_none()
            && let Some(done) = self.begin(key, credentials, peer, &published.image)?
        {
            let _ = done.recv_async().await;
            user = self.remembered(&key, &published.image);
        }
        let Some((user, groups)) = user else {
            let delay = millis(published.config.connection_failed_authentication_delay_ms);
            tokio::time::sleep(delay).await;
            return Err(Response::error(401, if is_password { WRONG } else { INVALID }));
        };
        if is_password {
            self.attempts.succeed(peer, &user);
        }
        Ok((user, groups))
    }

    /// Names the schemes that the listener's mechanisms stand for.
    pub(super) fn add_challenges(&self, headers: &mut HeaderMap) {
        let offered = &self.verifier.logins.mechanisms;
        for (is_token, challenge) in [(false, "Basic realm=\"Odradek\""), (true, "Bearer")] {
            let mut usable = offered.iter().filter(|it| it.kind != MechanismKind::Gssapi);
            if usable.any(|it| (it.kind == MechanismKind::OAuthBearer) == is_token) {
                headers.append(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
            }
        }
    }

    pub(super) fn expire(&self, now: Instant) {
        let mut state = self.state();
        state.good.retain(|_, it| now - it.1 < REMEMBERED);
        state.tried.retain(|_, it| now - it.0 < REMEMBERED);
    }

    fn remembered(&self, key: &Fingerprint, image: &Image) -> Option<(String, Groups)> {
        let mut state = self.state();
        let (verified, used) = state.good.get_mut(key)?;
        if !self.verifier.still_holds(verified, image) {
            return None;
        }
        *used = Instant::now();
        Some((verified.user.clone(), verified.groups.clone()))
    }

    /// Starts to verify credentials, unless they are known to be wrong. A new password counts at once,
    /// because a caller could see from the wait alone that a guess is not remembered, and hang up.
    fn begin(
        self: &Arc<Self>,
        key: Fingerprint,
        credentials: Credentials,
        peer: IpAddr,
        image: &Arc<Image>,
    ) -> Result<Option<flume::Receiver<()>>, Response> {
        let mut state = self.state();
        if let Some(done) = state.pending.get(&key) {
            return Ok(Some(done.clone()));
        }
        if state.pending.len() >= PENDING_MAX {
            return Err(Response::error(503, BUSY));
        }
        let (current, mut is_counted) = (Arc::downgrade(image), false);
        if let Some((_, last)) = state.tried.get_mut(&key) {
            if Weak::ptr_eq(last, &current) {
                self.audit_failure(credentials.user(), peer, verify::DENIED);
                return Ok(None);
            }
            *last = current;
        } else if let Some(user) = credentials.user() {
            let begun = self.attempts.begin(peer, user);
            begun
                .inspect_err(|_| self.audit_failure(Some(user), peer, LOCKED))
                .map_err(locked_out)?;
            state.tried.insert(key, (Instant::now(), current));
            is_counted = true;
        }
        let (running, done) = flume::bounded::<()>(1);
        state.pending.insert(key, done.clone());
        let (this, image) = (Arc::clone(self), Arc::clone(image));
        drop(off_thread(Box::new(move || {
            let outcome = this.verifier.verify(&credentials, &image);
            let user = credentials.user();
            match &outcome {
                Ok(verified) => this.audit_success(verified, user.is_some(), peer),
                Err(why) => this.audit_failure(user, peer, why),
            }
            if let Err(why) = &outcome {
                if is_counted || user.is_none() && this.logged_tokens.begin(peer, "").is_ok() {
                    logging::info!(%peer, user, "a login at the schema registry failed: {}", why.escape_debug());
                }
            } else if let Some(user) = user.filter(|_| is_counted) {
                this.attempts.excuse(peer, user);
            }
            this.finish(key, outcome.ok());
            drop(running);
        })));
        Ok(Some(done))
    }

    /// Credentials that are remembered get no further line.
    fn audit_success(&self, verified: &Verified, is_password: bool, peer: IpAddr) {
        if self.audit.is_on() {
            let groups = &mut verified.groups.names().iter().map(String::as_str);
            let actor = Actor::new(Some(&Principal::user(&verified.user)), groups, Some(peer), "");
            self.audit.login(&Line::login(actor, audited_port(scheme(is_password)), None));
        }
    }

    fn audit_failure(&self, user: Option<&str>, peer: IpAddr, why: &str) {
        if self.audit.is_on() {
            let actor = Actor::stranger(user.unwrap_or_default(), peer, "");
            self.audit.login(&Line::login(actor, audited_port(scheme(user.is_some())), Some(why)));
        }
    }

    fn finish(&self, key: Fingerprint, verified: Option<Verified>) {
        let mut state = self.state();
        state.pending.remove(&key);
        let Some(verified) = verified else { return };
        state.tried.remove(&key);
        while state.good.len() >= GOOD_MAX
            || state.good.values().map(|it| it.0.groups_bytes).sum::<usize>() > GROUPS_BYTES_MAX
        {
            let oldest = state.good.values().map(|it| it.1).min();
            state.good.retain(|_, it| Some(it.1) != oldest);
        }
        state.good.insert(key, (verified, Instant::now()));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The resource of a login in the audit log.
pub(super) fn audited_port(mechanism: &str) -> Resource {
    Resource::new("registry", "").text("mechanism", mechanism)
}

fn scheme(is_password: bool) -> &'static str {
    if is_password { "Basic" } else { "Bearer" }
}

fn locked_out(why: LockedOut) -> Response {
    Response::error(429, &why.to_string())
}

const MISSING: &str = "Unauthorized: the cluster requires a login; send a user's name and password \
    (Basic) or an OAuth token (Bearer)";
const WRONG: &str = "Unauthorized: the user name or password is wrong";
const INVALID: &str = "Unauthorized: the token is not valid; the node's log has the reason";
const LOCKED: &str = "locked out after too many failed logins";
const BUSY: &str = "The schema registry is busy with logins; try again in a moment";
const PENDING_MAX: usize = 1_024;
const REMEMBERED: Duration = Duration::from_secs(60);
/// One for each connection.
const GOOD_MAX: usize = 4_096;
/// For the groups of all remembered tokens.
const GROUPS_BYTES_MAX: usize = 16 << 20;
