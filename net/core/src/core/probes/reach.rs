//! Which other brokers this broker [reaches](replication::reach), and which do not reach it.
//!
//! Core 0 writes the results. Heartbeats, the health checks and DescribeFacts read it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use engine::ids::BrokerId;
use lean::{SortedMap, SortedSet};
use replication::reach::{ProbeResult, ProbeVerdict, Reachability};

/// The results of this broker's probes, and of the other brokers' probes of it.
#[derive(Debug, Default)]
pub struct ProbeResults(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// By broker id and epoch, with the error of the last probe if that has failed.
    probed: SortedMap<(BrokerId, i64), (ProbeVerdict, String)>,
    /// The brokers to which a fetcher has begun to connect, without success so far.
    connecting: SortedSet<BrokerId>,
    unreached_by: Vec<BrokerId>,
    /// Whether all other brokers have reached this broker, and it has not been unreachable since.
    is_proven: bool,
}

impl ProbeResults {
    /// Stores the result of a probe. Returns whether it has changed.
    pub fn note(&self, ProbeResult { broker, epoch, reach }: ProbeResult, error: String) -> bool {
        let before = self.state().probed.insert((broker, epoch), (reach, error));
        before.is_none_or(|(before, _)| before != reach)
    }

    /// Drops the result for a registration that is no longer probed.
    pub fn forget(&self, broker: BrokerId, epoch: i64) {
        self.state().probed.remove(&(broker, epoch));
    }

    pub fn is_probed(&self, broker: BrokerId, epoch: i64) -> bool {
        self.state().probed.contains_key(&(broker, epoch))
    }

    /// Notes that a fetcher begins to connect to a broker, or that a transaction coordinator has failed to.
    pub fn note_connecting(&self, broker: BrokerId) {
        self.state().connecting.insert(broker);
    }

    /// Removes that note, and returns whether there was one.
    pub fn take_connecting(&self, broker: BrokerId) -> bool {
        self.state().connecting.remove(&broker)
    }

    /// The results for a heartbeat.
    pub fn probed(&self) -> Vec<ProbeResult> {
        let state = self.state();
        let all = state.probed.iter();
        all.map(|(&(broker, epoch), &(reach, _))| ProbeResult { broker, epoch, reach }).collect()
    }

    /// The brokers that are unreachable from here, each with the last error.
    pub fn unreachable(&self) -> Vec<(BrokerId, String)> {
        let state = self.state();
        let failing =
            state.probed.iter().filter(|(_, (reach, _))| *reach == ProbeVerdict::Unreachable);
        failing.map(|((broker, _), (_, error))| (*broker, error.clone())).collect()
    }

    /// Stores what the controller knows about this broker; `None` if it keeps no reports.
    pub fn note_own(&self, own: Option<&Reachability>) {
        let mut state = self.state();
        // Once proven, a broker stays so while another starts or fails. Otherwise one ill broker would fail
        // the health checks of all.
        state.is_proven = own.is_none_or(|own| {
            own.unreached_by.is_empty() || state.is_proven && !own.is_unreachable
        });
        let lacking = own.filter(|_| !state.is_proven);
        state.unreached_by = lacking.map(|own| own.unreached_by.clone()).unwrap_or_default();
    }

    /// The brokers that have yet to reach this one.
    pub fn unreached_by(&self) -> Vec<BrokerId> {
        self.state().unreached_by.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_that_was_reached_stays_so_until_it_is_unreachable_for_all() {
        let reaches = ProbeResults::default();
        let lacking = |ids: &[i32], is_unreachable| {
            let unreached_by = ids.iter().copied().map(BrokerId).collect();
            reaches.note_own(Some(&Reachability { unreached_by, is_unreachable }));
            reaches.unreached_by().len()
        };
        assert_eq!([lacking(&[2, 3], false), lacking(&[3], false), lacking(&[], false)], [2, 1, 0]);
        assert_eq!([lacking(&[3], false), lacking(&[2, 3], true), lacking(&[3], false)], [0, 2, 1]);
        reaches.note_own(None);
        assert!(reaches.unreached_by().is_empty(), "Kafka's controller holds nothing back");
    }
}
