//! A user of the console. All sessions with the same credentials share one.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use client::cluster::Cluster;
use client::conn::Access;
use config::client::ClientLogin;
use security::client::random_text;

use crate::cache::{ByType, Cache, Entry, lock};
use crate::oidc::Identity;
use crate::recheck::Recheck;

pub(super) struct Viewer {
    access: Access,
    /// What the user's token says. Another viewer replaces this one when the groups change.
    pub(super) identity: Option<Arc<Identity>>,
    /// A few brokers that have responded, in case the bootstrap servers stop.
    others: Mutex<Vec<String>>,
    caches: ByType,
    /// Unlike the caches, this lasts as long as the viewer.
    pub(super) kept: ByType,
    used: Mutex<Instant>,
    recheck: Arc<Recheck>,
    /// The results of the last changes, by the id in the URL that shows each.
    results: Mutex<VecDeque<(String, Outcome)>>,
}

/// What a change has done, and its command line.
#[derive(Debug, Clone)]
pub(super) struct Outcome {
    pub(super) message: String,
    pub(super) command: String,
}

impl Viewer {
    pub(super) fn new(access: Access) -> Arc<Self> {
        Self::with_identity(access, None)
    }

    pub(super) fn with_identity(access: Access, identity: Option<Arc<Identity>>) -> Arc<Self> {
        Arc::new(Self {
            access,
            identity,
            others: Mutex::default(),
            caches: ByType::default(),
            kept: ByType::default(),
            used: Mutex::new(Instant::now()),
            recheck: Recheck::new(),
            results: Mutex::default(),
        })
    }

    /// A viewer with the same login that has seen nothing yet. Collections that are under way end in
    /// the old one.
    pub(super) fn successor(&self, identity: Arc<Identity>) -> Arc<Self> {
        let viewer = Self::with_identity(self.access.clone(), Some(identity));
        viewer.learn(lock(&self.others).clone());
        viewer
    }

    /// The servers of this user's listener.
    pub(super) fn bootstrap(&self) -> &str {
        self.access.bootstrap()
    }

    pub(super) fn has_tls(&self) -> bool {
        self.access.security.tls.is_some()
    }

    /// `None` in a cluster without logins.
    pub(super) fn user(&self) -> Option<&str> {
        self.login().map(|login| &*login.user)
    }

    pub(super) fn login(&self) -> Option<&ClientLogin> {
        self.access.security.login.as_ref()
    }

    pub(super) fn access(&self) -> Access {
        let others = lock(&self.others);
        let mut servers: Vec<_> = others.iter().map(String::as_str).collect();
        // The servers that responded last come first, so that a hung bootstrap server costs no timeout.
        let bootstrap = self.access.bootstrap().split(',');
        servers.extend(bootstrap.filter(|it| !others.iter().any(|other| other == it)));
        Access { servers: servers.join(","), ..self.access.clone() }
    }

    /// Fails if the cluster no longer accepts this user's password or token.
    pub(super) fn confirm_login(self: &Arc<Self>) -> Result<()> {
        let viewer = Arc::clone(self);
        self.recheck.confirm(Box::new(move || Cluster::connect_briefly(viewer.access()).map(drop)))
    }

    pub(super) fn learn(&self, responding: Vec<String>) {
        *lock(&self.others) = responding;
    }

    pub(super) fn cached<T: Source>(self: &Arc<Self>) -> Result<Entry<T>> {
        *lock(&self.used) = Instant::now();
        let viewer = Arc::clone(self);
        self.caches.get::<Cache<T>>().get(T::elements, move || T::collect(&viewer))
    }

    /// This user's one value of a type, which is freed with the caches.
    pub(super) fn own<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        *lock(&self.used) = Instant::now();
        self.caches.get()
    }

    /// Makes the next page wait for new data.
    pub(super) fn invalidate(&self) {
        self.caches.clear();
    }

    /// Frees the caches of a user who has no page open.
    pub(super) fn release_if_idle(&self) {
        if lock(&self.used).elapsed() > IDLE {
            self.invalidate();
        }
    }

    /// Frees the caches for other users' sake, and the charts too if no page is open.
    pub(super) fn release(&self) {
        self.invalidate();
        if self.used().elapsed() > IDLE {
            self.kept.clear();
        }
    }

    /// When a page last used the caches.
    pub(super) fn used(&self) -> Instant {
        *lock(&self.used)
    }

    /// Keeps the result of a change for the page that follows it, and returns its id.
    pub(super) fn keep_outcome(&self, outcome: Outcome) -> String {
        let (mut results, id) = (lock(&self.results), random_text());
        results.truncate(RESULTS_MAX - 1);
        results.push_front((id.clone(), outcome));
        id
    }

    pub(super) fn outcome(&self, id: &str) -> Option<Outcome> {
        lock(&self.results).iter().find(|(kept, _)| kept == id).map(|(_, it)| it.clone())
    }
}

/// A kind of data that is cached for each user.
pub(super) trait Source: Sized + Send + Sync + 'static {
    /// Collects the data as this user, within a few seconds.
    fn collect(viewer: &Arc<Viewer>) -> Result<Self>;

    /// What the data lacks, and why. Every page that uses it shows these gaps.
    fn gaps(&self) -> Vec<String> {
        Vec::new()
    }

    /// The number of partitions or offsets that the nodes had to describe for the data.
    fn elements(&self) -> usize {
        0
    }
}

const IDLE: Duration = Duration::from_secs(120);
const RESULTS_MAX: usize = 8;
