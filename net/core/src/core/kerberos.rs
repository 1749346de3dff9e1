//! Keeps the blocking step of Kerberos logins off the cores.
//!
//! Accepting reads files, and initiating may wait for the KDC. Each has its own threads, so that a KDC that
//! hangs delays no client, and a flood of logins no disk.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cold::BTreeMap;
use config::kerberos::{KerberosListener, KerberosLogin};
use engine::rt::real::BlockingPool;
use engine::rt::{Instant, Rt};
use futures_util::lock::Mutex as AsyncMutex;
use security::kerberos::{Accepted, Acceptor, Initiator, Rejection, ReplayCache, forget_tickets};

/// The Kerberos logins of one listener; all cores share it.
#[derive(Debug)]
pub struct Kerberos {
    acceptor: Acceptor,
    replays: Arc<ReplayCache>,
    /// Not shared with other listeners, so that clients cannot crowd out the nodes.
    pool: BlockingPool,
}

/// A node's replay cache, in `dir`. The first login creates its file.
pub fn replay_cache(dir: &Path) -> Arc<ReplayCache> {
    Arc::new(ReplayCache::new(dir, |path, error| {
        logging::warn!(
            path = %path.display(),
            error,
            "cannot write the Kerberos replay cache, so it stays in memory until the next start; check the disk"
        );
    }))
}

impl Kerberos {
    /// Blocks.
    pub fn load(settings: &KerberosListener, replays: Arc<ReplayCache>) -> Result<Self, String> {
        let acceptor = Acceptor::load(settings)?;
        Ok(Self { acceptor, replays, pool: BlockingPool::new(ACCEPTING_THREADS, WAITING_MAX) })
    }

    /// See [`Acceptor::accept`].
    pub async fn accept(self: &Arc<Self>, token: &[u8]) -> Result<(Accepted, Vec<u8>), Rejection> {
        let (this, token) = (Arc::clone(self), token.to_vec());
        let outcome = self.pool.run(move || this.acceptor.accept(&token, &this.replays)).await;
        outcome.unwrap_or_else(|why| {
            Err(Rejection::new(format!("cannot check its ticket: {why}"), true))
        })
    }
}

/// The tickets with which a node logs in at others; all cores share them.
#[derive(Debug)]
pub struct OwnTickets {
    login: KerberosLogin,
    pool: BlockingPool,
    /// The lock is held only briefly.
    hosts: Mutex<BTreeMap<String, Arc<Host>>>,
}

#[derive(Debug, Default)]
struct Host {
    /// Held during a call, so that a host whose ticket hangs takes only one thread. It has the time at which the
    /// tickets were last dropped.
    turn: Arc<AsyncMutex<Option<Instant>>>,
    has_rejected: AtomicBool,
}

impl OwnTickets {
    pub(super) fn new(login: &KerberosLogin) -> Self {
        let pool = BlockingPool::new(INITIATING_THREADS, HOSTS_MAX);
        Self { login: login.clone(), pool, hosts: Mutex::default() }
    }

    /// See [`Initiator::begin`]. If this is cancelled, a call that has begun still leaves its ticket for the next.
    pub(crate) async fn begin(&self, rt: &Rt, name: &str) -> Result<(Initiator, Vec<u8>), String> {
        let host = self.host(name);
        let mut dropped_at = Arc::clone(&host.turn).lock_owned().await;
        let (login, name, now) = (self.login.clone(), name.to_owned(), rt.now());
        let begin = move || {
            if dropped_at.is_none_or(|at| now >= at + BETWEEN_DROPS)
                && host.has_rejected.swap(false, Ordering::Relaxed)
            {
                forget_tickets(&login, &name);
                *dropped_at = Some(now);
            }
            Initiator::begin(&login, &name)
        };
        self.pool.run(begin).await?
    }

    /// A host that rejects a ticket may have a new key, so the next login gets a new ticket.
    pub(crate) fn note_outcome(&self, host: &str, has_rejected: bool) {
        self.host(host).has_rejected.store(has_rejected, Ordering::Relaxed);
    }

    fn host(&self, name: &str) -> Arc<Host> {
        let mut hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(host) = hosts.get(name) {
            return Arc::clone(host);
        }
        if hosts.len() >= HOSTS_MAX {
            let (login, old) = (self.login.clone(), std::mem::take(&mut *hosts));
            self.pool.detach(move || old.keys().for_each(|name| forget_tickets(&login, name)));
        }
        let host = Arc::default();
        hosts.insert(name.to_owned(), Arc::clone(&host));
        host
    }
}

const ACCEPTING_THREADS: usize = 4;
/// Logins of one listener that wait for a thread.
const WAITING_MAX: usize = 1024;
const INITIATING_THREADS: usize = 8;
/// When a node has met more host names, it drops all tickets and gets those that it still needs.
const HOSTS_MAX: usize = 4096;
/// Spares the KDC while a host rejects every ticket.
const BETWEEN_DROPS: Duration = Duration::from_secs(5);
