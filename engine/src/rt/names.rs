//! The addresses of host names, cached for all cores of a node. This module does no I/O.
//!
//! A lookup blocks for many seconds while the name service is down, and cannot be cancelled. So each name has
//! one lookup at a time, which all callers share, and its last good result is used while lookups hang or fail.
//! But a name that does not exist loses its addresses, because another machine may have them by now.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::select;

use super::{Instant, Rt};

/// One node's cache.
#[derive(Clone, Default)]
pub(super) struct Names(Arc<Mutex<BTreeMap<String, Entry>>>);

/// A host name lookup for the runtime to carry out. The callers that wait for it are woken when it is
/// dropped.
pub(super) struct Lookup {
    names: Names,
    host: String,
    _running: flume::Sender<()>,
}

struct Entry {
    /// The last addresses that were found, or else the last error.
    result: Result<Vec<SocketAddr>, String>,
    /// When the last lookup began.
    began: Instant,
    /// A channel that disconnects when the last lookup ends.
    ended: flume::Receiver<()>,
}

impl Names {
    /// The addresses of `host`, with port 0. `start` carries out a lookup if one is needed.
    pub(super) async fn resolve(
        &self,
        rt: &Rt,
        host: &str,
        start: impl FnOnce(Lookup),
    ) -> Result<Vec<SocketAddr>, String> {
        if let Some(lookup) = self.begin(rt.now(), host)? {
            start(lookup);
        }
        let running = self.entries().get(host).map(|entry| {
            (entry.ended.clone(), entry.result.is_ok().then_some(entry.began + STALE_AFTER))
        });
        match running {
            Some((ended, Some(limit))) => {
                select(pin!(ended.recv_async()), rt.sleep_until(limit)).await;
            }
            Some((ended, None)) => drop(ended.recv_async().await),
            None => {}
        }
        self.entries().get(host).map_or_else(|| Err(too_many()), |entry| entry.result.clone())
    }

    /// A new lookup, unless one is running or has just run.
    fn begin(&self, now: Instant, host: &str) -> Result<Option<Lookup>, String> {
        let mut entries = self.entries();
        match entries.get(host) {
            Some(entry) if entry.is_running() || now < entry.began + FRESH => return Ok(None),
            None if entries.len() >= NAMES_MAX => {
                let idle = entries.iter().filter(|(_, entry)| !entry.is_running());
                let oldest = idle.min_by_key(|(_, entry)| entry.began).ok_or_else(too_many)?;
                let oldest = oldest.0.clone();
                entries.remove(&oldest);
            }
            _ => {}
        }
        let (running, ended) = flume::bounded(0);
        let before = entries.remove(host).map(|entry| entry.result);
        let result = before.unwrap_or_else(|| Err("the lookup was abandoned".to_owned()));
        entries.insert(host.to_owned(), Entry { result, began: now, ended });
        Ok(Some(Lookup { names: self.clone(), host: host.to_owned(), _running: running }))
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entry {
    fn is_running(&self) -> bool {
        !self.ended.is_disconnected()
    }
}

impl Lookup {
    pub(super) fn host(&self) -> &str {
        &self.host
    }

    /// Stores the result. No addresses mean that the name does not exist. An error means that the name service
    /// has failed, and does not replace addresses.
    pub(super) fn finish(self, result: Result<Vec<SocketAddr>, String>) {
        let is_known = result.is_ok();
        let result = match result {
            Ok(addresses) if addresses.is_empty() => {
                Err("the name does not exist, or has no address".to_owned())
            }
            result => result,
        };
        if let Some(entry) = self.names.entries().get_mut(&self.host)
            && (is_known || entry.result.is_err())
        {
            entry.result = result;
        }
    }
}

fn too_many() -> String {
    format!("{NAMES_MAX} other names are being looked up; check the name service")
}

/// How long a result is reused. It is short because a restarted pod has a new address.
const FRESH: Duration = Duration::from_millis(250);
/// Callers use the last good result once a lookup has taken this long. A healthy name service is
/// faster.
const STALE_AFTER: Duration = Duration::from_millis(50);
/// More than the brokers and controllers of any cluster.
const NAMES_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use futures_util::FutureExt;
    use futures_util::future::join_all;

    use super::*;
    use crate::ids::CoreId;
    use crate::rt::sim::{ResolverOptions, SimOptions, World};

    const OUTAGE: ResolverOptions = ResolverOptions { delay: Duration::from_secs(10), fails: true };
    const OLD: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const NEW: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    #[test]
    fn cores_share_one_lookup_and_keep_the_last_good_result() {
        let world = World::new(1, SimOptions::default());
        let node = world.add_node(2);
        // Resolves the name for 20 callers on two cores, allowing them one second.
        let resolve = || {
            let callers = (0..20).map(|caller| {
                let rt = world.rt(node, CoreId(caller % 2));
                async move { rt.resolve("broker", 9092).await.ok().map(|found| found[0].ip()) }
            });
            world.block_on(Duration::from_secs(1), join_all(callers.collect::<Vec<_>>()))
        };
        assert_eq!((resolve(), world.lookups(node)), (Some(vec![None; 20]), 1));
        world.set_host("broker", &[OLD]);
        world.run_for(FRESH);
        assert_eq!((resolve(), world.lookups(node)), (Some(vec![Some(OLD); 20]), 2));
        world.set_resolver(node, OUTAGE);
        world.set_host("broker", &[NEW]);
        for _ in 0..15 {
            world.run_for(Duration::from_secs(1));
            assert_eq!(resolve(), Some(vec![Some(OLD); 20]));
        }
        assert_eq!(world.lookups(node), 4, "one has failed, and one hangs");
        world.set_resolver(node, ResolverOptions::default());
        world.run_for(OUTAGE.delay);
        assert_eq!(resolve(), Some(vec![Some(NEW); 20]));
        world.set_host("broker", &[]);
        world.run_for(FRESH);
        assert_eq!(resolve(), Some(vec![None; 20]), "the name does not exist any more");
    }

    #[test]
    fn the_number_of_names_is_limited() {
        let world = World::new(2, SimOptions::default());
        let node = world.add_node(1);
        let rt = world.rt(node, CoreId(0));
        world.set_resolver(node, OUTAGE);
        for name in 0..NAMES_MAX {
            assert_eq!(rt.resolve(&format!("host-{name}"), 1).now_or_never(), None);
        }
        let rejected = rt.resolve("another", 1).now_or_never().expect("at once");
        assert!(rejected.is_err_and(|error| error.contains("4096 other names")));
        world.run_for(2 * OUTAGE.delay);
        assert_eq!(rt.resolve("another", 1).now_or_never(), None, "it replaces the oldest");
        assert_eq!(world.lookups(node), NAMES_MAX as u64 + 1);
    }
}
