//! The users who are logged in, and their browsers' sessions.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use http_server::Attempts;
use hyper::header::{self, HeaderMap};
use security::client::random_text;
use security::plain::is_same_secret;

use crate::cache::lock;
use crate::failure::unavailable;
use crate::http::{cookie_value, header_text};
use crate::oidc::Grant;
use crate::viewer::Viewer;

pub(crate) struct Sessions {
    /// The port that the console listens on.
    port: u16,
    pub(crate) attempts: Attempts,
    users: Mutex<Vec<User>>,
}

struct User {
    viewer: Arc<Viewer>,
    proof: Proof,
    /// Until then a script's credentials need no new login at the cluster.
    trusted_until: Instant,
    /// The oldest first.
    sessions: Vec<Session>,
}

/// What a user has logged in with.
pub(crate) enum Proof {
    Password(String),
    Bearer(String),
    /// Single sign-on. Each such login has one session.
    Grant(Arc<Grant>),
}

struct Session {
    token: String,
    begun: Instant,
    used: Instant,
}

impl User {
    fn is(&self, user: &str, proof: &Proof) -> bool {
        self.viewer.user() == Some(user)
            && match (&self.proof, proof) {
                (Proof::Password(own), Proof::Password(given))
                | (Proof::Bearer(own), Proof::Bearer(given)) => is_same_secret(given, own),
                _ => false,
            }
    }
}

impl Sessions {
    pub(crate) fn new(port: u16) -> Self {
        Self { port, attempts: <_>::default(), users: <_>::default() }
    }

    /// The cookie's name. Browsers share cookies between the ports of a host, so it has the port that the
    /// browser uses, which behind a tunnel is not the console's.
    pub(crate) fn cookie(&self, headers: &HeaderMap) -> String {
        let host = header_text(headers, header::HOST).unwrap_or_default();
        let port = host.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        format!("odradek_{}", port.unwrap_or(self.port))
    }

    pub(crate) fn token<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        cookie_value(headers, &self.cookie(headers))
    }

    /// The viewer for credentials that the cluster has just accepted. That is `viewer`, unless the same
    /// credentials have one already.
    pub(crate) fn viewer(&self, viewer: Arc<Viewer>, proof: Proof) -> Result<Arc<Viewer>> {
        let (name, mut users) = (viewer.user().unwrap_or_default(), lock(&self.users));
        let left = viewer.identity.as_ref().and_then(|it| it.time_left());
        let trusted_until = Instant::now() + left.map_or(TRUSTED, |it| it.min(TRUSTED));
        if let Some(known) = users.iter_mut().find(|it| it.is(name, &proof)) {
            known.trusted_until = trusted_until;
            return Ok(Arc::clone(&known.viewer));
        }
        make_room(&mut users, name)?;
        users.push(User {
            viewer: Arc::clone(&viewer),
            proof,
            trusted_until,
            sessions: Vec::new(),
        });
        Ok(viewer)
    }

    /// The viewer for credentials that the cluster has accepted a moment ago, which saves a script a
    /// login for each request.
    pub(crate) fn known(&self, user: &str, proof: &Proof) -> Option<Arc<Viewer>> {
        let (users, now) = (lock(&self.users), Instant::now());
        let found = users.iter().find(|it| it.is(user, proof) && now < it.trusted_until);
        found.map(|it| Arc::clone(&it.viewer))
    }

    /// Returns the new session's token.
    pub(crate) fn begin(&self, viewer: Arc<Viewer>) -> String {
        let (token, now) = (random_text(), Instant::now());
        let mut users = lock(&self.users);
        if let Some(user) = users.iter_mut().find(|it| Arc::ptr_eq(&it.viewer, &viewer)) {
            if user.sessions.len() >= SESSIONS_OF_USER_MAX {
                user.sessions.remove(0);
            }
            user.sessions.push(Session { token: token.clone(), begun: now, used: now });
        }
        token
    }

    /// The viewer of a session. Fails if the session's token from the provider has ended. Never blocks.
    pub(crate) fn resume(&self, token: &str) -> Result<Option<Arc<Viewer>>> {
        let mut users = lock(&self.users);
        let Some((at, nth)) = find(&users, token) else { return Ok(None) };
        let user = &mut users[at];
        user.sessions[nth].used = Instant::now();
        if let Proof::Grant(grant) = &user.proof {
            let identity = grant.identity()?;
            if !user.viewer.identity.as_ref().is_some_and(|it| Arc::ptr_eq(it, &identity)) {
                user.viewer = user.viewer.successor(identity);
            }
        }
        Ok(Some(Arc::clone(&user.viewer)))
    }

    /// The tokens of a session that began by single sign-on.
    pub(crate) fn grant(&self, token: &str) -> Option<Arc<Grant>> {
        let users = lock(&self.users);
        match &users[find(&users, token)?.0].proof {
            Proof::Grant(grant) => Some(Arc::clone(grant)),
            _ => None,
        }
    }

    /// Returns the viewer of the session that has ended.
    pub(crate) fn end(&self, token: Option<&str>) -> Option<Arc<Viewer>> {
        let mut users = lock(&self.users);
        let (at, nth) = find(&users, token?)?;
        if matches!(users[at].proof, Proof::Grant(_)) {
            return Some(users.remove(at).viewer);
        }
        users[at].sessions.remove(nth);
        Some(Arc::clone(&users[at].viewer))
    }

    /// Ends all sessions of credentials that the cluster has rejected.
    pub(crate) fn revoke(&self, viewer: &Arc<Viewer>) {
        lock(&self.users).retain(|it| !Arc::ptr_eq(&it.viewer, viewer));
    }

    pub(crate) fn expire(&self) {
        let (mut users, now) = (lock(&self.users), Instant::now());
        users.retain_mut(|user| {
            user.viewer.release_if_idle();
            user.sessions.retain(|it| it.used.elapsed() < IDLE && it.begun.elapsed() < LIFE);
            !user.sessions.is_empty() || now < user.trusted_until
        });
        let mut viewers: Vec<_> = users.iter().map(|it| (it.viewer.used(), &it.viewer)).collect();
        viewers.sort_by_key(|it| std::cmp::Reverse(it.0));
        viewers.iter().skip(CACHED_MAX).for_each(|it| it.1.release());
    }
}

/// The positions of a session's user, and of the session among that user's.
fn find(users: &[User], token: &str) -> Option<(usize, usize)> {
    users.iter().enumerate().find_map(|(at, user)| {
        Some((at, user.sessions.iter().position(|it| is_same_secret(token, &it.token))?))
    })
}

/// Removes a login if `name` or the console is at its limit. A script's login goes first, because the
/// script does not notice that. Nobody loses an open page for another user's sake.
fn make_room(users: &mut Vec<User>, name: &str) -> Result<()> {
    let is_own = |user: &User| user.viewer.user() == Some(name);
    let has_too_many = users.iter().filter(|it| is_own(it)).count() >= SESSIONS_OF_USER_MAX;
    if !has_too_many && users.len() < LOGINS_MAX {
        return Ok(());
    }
    let used = |user: &User| user.sessions.iter().map(|it| it.used).max();
    let may_go = |user: &User| match has_too_many {
        true => is_own(user),
        false => used(user).is_none_or(|at| at.elapsed() >= IDLE_IF_FULL),
    };
    let oldest =
        (0..users.len()).filter(|at| may_go(&users[*at])).min_by_key(|at| used(&users[*at]));
    users.remove(oldest.ok_or_else(|| {
        unavailable(format!(
            "{LOGINS_MAX} users are logged in, which is the limit; use another node's console"
        ))
    })?);
    Ok(())
}

/// A login takes a few KiB, or about 150 KiB with 1 000 groups.
const LOGINS_MAX: usize = 256;
/// A viewer's caches hold the state of the whole cluster, so only the latest viewers keep them for long.
const CACHED_MAX: usize = 32;
const SESSIONS_OF_USER_MAX: usize = 16;
const TRUSTED: Duration = Duration::from_secs(60);
const IDLE: Duration = Duration::from_hours(1);
const IDLE_IF_FULL: Duration = Duration::from_mins(10);
const LIFE: Duration = Duration::from_hours(12);

#[cfg(test)]
mod tests {
    use client::conn::Access;
    use config::client::ClientLogin;

    use super::*;

    fn log_in(sessions: &Sessions, user: &str, proof: Proof) -> Result<Arc<Viewer>> {
        let mut access = Access::default();
        access.security.login = Some(ClientLogin { user: user.to_owned(), ..<_>::default() });
        sessions.viewer(Viewer::new(access), proof)
    }

    #[test]
    fn scripts_and_further_users_end_no_open_session() {
        let sessions = Sessions::new(1);
        let begin = |user: &str| {
            log_in(&sessions, user, Proof::Password("p".to_owned())).map(|it| sessions.begin(it))
        };
        let first = begin("anna").expect("there is room");
        for nth in 0..1_000 {
            log_in(&sessions, "anna", Proof::Bearer(nth.to_string())).expect("there is room");
        }
        assert_eq!(lock(&sessions.users).len(), SESSIONS_OF_USER_MAX);
        let admitted = (0..1_000).filter(|it| begin(&it.to_string()).is_ok()).count();
        assert_eq!(admitted + 1, LOGINS_MAX);
        assert!(sessions.resume(&first).is_ok_and(|it| it.is_some()));
        assert!(sessions.known("anna", &Proof::Password("p".to_owned())).is_some());
        assert!(sessions.known("anna", &Proof::Bearer("p".to_owned())).is_none());
    }
}
