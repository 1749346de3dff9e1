//! The threads that call the system's resolver.
//!
//! They are separate from the cores' blocking pools, which rename files and sync directories: an outage of the
//! name service must not hold up a write. A thread starts for a lookup and ends when none is waiting.

use std::collections::VecDeque;
use std::ffi::CStr;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use crate::rt::names::{Lookup, Names};

/// One process's resolver.
pub(in crate::rt) struct Resolver {
    pub(in crate::rt) names: Names,
    /// The blocking lookup function, which tests replace.
    look_up: fn(&str) -> io::Result<Vec<SocketAddr>>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    /// Pending lookups, at most one for each name in the cache.
    waiting: VecDeque<Lookup>,
    threads: usize,
}

impl Default for Resolver {
    fn default() -> Self {
        let look_up = |host: &str| (host, 0).to_socket_addrs().map(Iterator::collect);
        Self { names: Names::default(), look_up, queue: Mutex::default() }
    }
}

impl Resolver {
    /// Carries out a lookup in the background.
    pub(in crate::rt) fn start(self: &Arc<Self>, lookup: Lookup) {
        let mut queue = self.queue();
        queue.waiting.push_back(lookup);
        if queue.threads >= THREADS_MAX {
            return;
        }
        let resolver = Arc::clone(self);
        match thread::Builder::new().name("resolver".to_owned()).spawn(move || resolver.work()) {
            Ok(_) => queue.threads += 1,
            Err(error) => {
                let lookup = queue.waiting.pop_back().expect("pushed above");
                lookup.finish(Err(format!("cannot start a thread for the lookup: {error}")));
            }
        }
    }

    fn work(&self) {
        while let Some(lookup) = self.next() {
            let result = match (self.look_up)(lookup.host()).map_err(|error| error.to_string()) {
                Err(error) if is_unknown_name(&error) => Ok(Vec::new()),
                result => result,
            };
            lookup.finish(result);
        }
    }

    /// The next lookup. If there is none, the calling thread is counted as ended and must exit.
    fn next(&self) -> Option<Lookup> {
        let mut queue = self.queue();
        let next = queue.waiting.pop_front();
        queue.threads -= usize::from(next.is_none());
        next
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the name service has responded that the name has no address. The standard library reports only the
/// text of `getaddrinfo`'s error code, which differs between C libraries.
fn is_unknown_name(error: &str) -> bool {
    [libc::EAI_NONAME, libc::EAI_NODATA].into_iter().any(|code| {
        // SAFETY: `gai_strerror` returns a static string that ends with a NUL, for any code.
        let text = unsafe { CStr::from_ptr(libc::gai_strerror(code)) };
        error.ends_with(&*text.to_string_lossy())
    })
}

/// With several threads, a few names whose lookups hang do not delay the others.
const THREADS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use std::sync::RwLock;

    use futures_util::FutureExt;

    use super::*;
    use crate::rt::real::{CoreSpec, start};

    /// Lookups hang while this is locked for writing.
    static OUTAGE: RwLock<()> = RwLock::new(());

    fn hanging(_host: &str) -> io::Result<Vec<SocketAddr>> {
        drop(OUTAGE.read());
        Ok(vec![SocketAddr::from(([127, 0, 0, 1], 0))])
    }

    #[test]
    #[cfg(target_env = "gnu")]
    fn a_missing_name_is_distinguished_from_a_failure_of_the_name_service() {
        let is_unknown =
            |text| is_unknown_name(&format!("failed to lookup address information: {text}"));
        assert!(is_unknown("Name or service not known"));
        assert!(is_unknown("No address associated with hostname"));
        assert!(!is_unknown("Temporary failure in name resolution"));
    }

    #[test]
    fn lookups_that_hang_leave_the_blocking_pool_free() {
        let resolver = Arc::new(Resolver { look_up: hanging, ..Resolver::default() });
        let ((report, reported), outage) = (flume::bounded(1), OUTAGE.write());
        let main = async move |rt: crate::rt::Rt| {
            let hosts: Vec<_> = (0..20).map(|host| format!("host-{host}")).collect();
            let start = |lookup| resolver.start(lookup);
            for host in hosts.iter().chain(&hosts) {
                assert_eq!(resolver.names.resolve(&rt, host, start).now_or_never(), None);
            }
            rt.blocking(|| ()).await.expect("no panic");
            let threads = resolver.queue().threads;
            report.send(threads).expect("the test waits");
            for host in &hosts {
                let found = resolver.names.resolve(&rt, host, start).await;
                assert_eq!(found.map(|addresses| addresses.len()), Ok(1));
            }
        };
        let cores = start(vec![(CoreSpec::default(), main)]).expect("a core starts");
        assert_eq!(reported.recv(), Ok(THREADS_MAX));
        drop(outage);
        cores.join().expect("every name is resolved");
    }
}
