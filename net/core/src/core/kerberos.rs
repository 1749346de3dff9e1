//! Checks the Kerberos tickets of a listener's clients. That reads files, so it has threads of its own, where a
//! flood of logins delays no core and no disk.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use config::kerberos::KerberosListener;
use engine::rt::real::BlockingPool;
use engine::rt::{Instant, Rt};
use security::kerberos::{AcceptedClient, Acceptor, Rejection, ReplayCache};

use crate::core::deadlines::within;

/// The Kerberos logins of one listener; all cores share it.
#[derive(Debug)]
pub struct Kerberos {
    acceptor: Acceptor,
    replays: Arc<ReplayCache>,
    /// Not shared with other listeners, so that clients cannot crowd out the nodes.
    pool: BlockingPool,
    has_current_rules: AtomicBool,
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
        if let Some(why) = security::kerberos::skipped_section() {
            logging::warn!("{why}");
        }
        let pool = BlockingPool::new(ACCEPTING_THREADS, WAITING_MAX);
        Ok(Self { acceptor, replays, pool, has_current_rules: AtomicBool::new(false) })
    }

    /// Records that every core has the cluster's current metadata, and so its stored rules.
    pub fn set_rules_current(&self) {
        self.has_current_rules.store(true, Ordering::Release);
    }

    /// When a session must end whose rules are read now. Voters must log in before this node has the current
    /// metadata, whose rules might reject the same principal.
    pub fn session_deadline(&self, now: Instant) -> Option<Instant> {
        (!self.has_current_rules.load(Ordering::Acquire)).then(|| now + SESSION_WHILE_STARTING)
    }

    /// See [`ReplayCache::failure`].
    pub fn replay_cache_failure(&self) -> Option<&str> {
        self.replays.failure()
    }

    /// See [`Acceptor::user_of`].
    pub(super) fn user_of(&self, principal: &str) -> Option<String> {
        self.acceptor.user_of(principal)
    }

    /// See [`Acceptor::accept`].
    pub async fn accept(
        self: &Arc<Self>,
        rt: &Rt,
        token: &[u8],
        stored_rules: Option<Vec<String>>,
    ) -> Result<(AcceptedClient, Vec<u8>), Rejection> {
        let (this, token) = (Arc::clone(self), token.to_vec());
        let accept = move || this.acceptor.accept(&token, &this.replays, stored_rules.as_deref());
        let why = match within(rt, TIMEOUT, self.pool.run(accept)).await {
            Some(Ok(outcome)) => return outcome,
            Some(Err(why)) => why,
            None => format!(
                "timeout after {TIMEOUT:?}; check the disks of the keytab and of the replay cache"
            ),
        };
        Err(Rejection::new(format!("cannot check its ticket: {why}"), true))
    }
}

const ACCEPTING_THREADS: usize = 4;
/// Logins of one listener that wait for a thread.
const WAITING_MAX: usize = 1024;
const TIMEOUT: Duration = Duration::from_secs(10);
const SESSION_WHILE_STARTING: Duration = Duration::from_secs(10);
