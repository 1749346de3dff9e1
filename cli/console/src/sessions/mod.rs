//! The users who are logged in, and their browsers' sessions.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use client::conn::Access;
use http_server::Attempts;
use hyper::header::{self, HeaderMap};
use security::client::random_text;
use security::plain::is_same_secret;

use crate::cache::lock;
use crate::failure::unavailable;
use crate::http::header_text;
use crate::viewer::Viewer;

pub(crate) struct Sessions {
    /// The port that the console listens on.
    port: u16,
    pub(crate) attempts: Attempts,
    users: Mutex<Vec<User>>,
}

struct User {
    viewer: Arc<Viewer>,
    password: String,
    /// When the cluster last accepted the password at a login.
    checked: Instant,
    /// The oldest first.
    sessions: Vec<Session>,
}

struct Session {
    token: String,
    begun: Instant,
    used: Instant,
}

impl User {
    fn is(&self, user: &str, password: &str) -> bool {
        self.viewer.user() == Some(user) && is_same_secret(password, &self.password)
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
        let lines = headers.get_all(header::COOKIE).iter().filter_map(|it| it.to_str().ok());
        let mut pairs = lines.flat_map(|it| it.split(';')).filter_map(|it| it.split_once('='));
        let cookie = self.cookie(headers);
        pairs.find(|(name, _)| name.trim() == cookie).map(|(_, token)| token)
    }

    /// The viewer for credentials that the cluster has just accepted.
    pub(crate) fn viewer(&self, access: Access, password: &str) -> Result<Arc<Viewer>> {
        let (viewer, mut users) = (Viewer::new(access), lock(&self.users));
        let name = viewer.user().unwrap_or_default();
        if let Some(known) = users.iter_mut().find(|it| it.is(name, password)) {
            known.checked = Instant::now();
            return Ok(Arc::clone(&known.viewer));
        }
        if users.len() >= USERS_MAX {
            return Err(unavailable(format!(
                "{USERS_MAX} users are logged in, which is the limit; use another node's console"
            )));
        }
        let (password, checked) = (password.to_owned(), Instant::now());
        users.push(User { viewer: Arc::clone(&viewer), password, checked, sessions: Vec::new() });
        Ok(viewer)
    }

    /// The viewer for credentials that the cluster has accepted a moment ago, which saves a script a
    /// login for each request.
    pub(crate) fn known(&self, user: &str, password: &str) -> Option<Arc<Viewer>> {
        let users = lock(&self.users);
        let found = users.iter().find(|it| it.is(user, password) && it.checked.elapsed() < TRUSTED);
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

    pub(crate) fn resume(&self, token: &str) -> Option<Arc<Viewer>> {
        lock(&self.users).iter_mut().find_map(|user| {
            let session = user.sessions.iter_mut().find(|it| is_same_secret(token, &it.token))?;
            session.used = Instant::now();
            Some(Arc::clone(&user.viewer))
        })
    }

    pub(crate) fn end(&self, token: Option<&str>) {
        for user in lock(&self.users).iter_mut() {
            user.sessions.retain(|it| !token.is_some_and(|token| is_same_secret(token, &it.token)));
        }
    }

    /// Ends all sessions of credentials that the cluster has rejected.
    pub(crate) fn revoke(&self, viewer: &Arc<Viewer>) {
        lock(&self.users).retain(|it| !Arc::ptr_eq(&it.viewer, viewer));
    }

    pub(crate) fn expire(&self) {
        lock(&self.users).retain_mut(|user| {
            user.viewer.release_if_idle();
            user.sessions.retain(|it| it.used.elapsed() < IDLE && it.begun.elapsed() < LIFE);
            !user.sessions.is_empty() || user.checked.elapsed() < TRUSTED
        });
    }
}

const USERS_MAX: usize = 32;
const SESSIONS_OF_USER_MAX: usize = 16;
const TRUSTED: Duration = Duration::from_secs(60);
const IDLE: Duration = Duration::from_secs(3_600);
const LIFE: Duration = Duration::from_secs(12 * 3_600);
