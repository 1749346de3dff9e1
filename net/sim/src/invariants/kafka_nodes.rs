//! Kafka's nodes accept all that we send them. Kafka's process ends when a response to a Fetch of the metadata log
//!
//! - lowers its high watermark. Any earlier leader may have told it any committed offset, so only an offset that
//!   the leader has committed in its own epoch is safe;
//! - names a leader without an address, or names the fetching node itself;
//! - is a success from a node that does not name itself as the leader;
//! - names a snapshot that is not ahead of its log.

use std::collections::BTreeMap;

use engine::ids::{BrokerId, Offset};
use replication::fact::{Fact, MetadataFetch};

use super::Report;
use crate::history::{History, Step};

pub(super) fn check(history: &History, report: &mut Report) {
    let (mut epochs, mut committed) = (BTreeMap::new(), BTreeMap::new());
    for step in &history.steps {
        match step {
            Step::Reported(node, Fact::LedQuorum(epoch)) => drop(epochs.insert(node, *epoch)),
            Step::Reported(node, Fact::Committed { end, .. }) => {
                committed.insert(epochs.get(node).copied(), *end);
            }
            Step::Reported(node, Fact::ServedMetadata(fetch)) => {
                let in_epoch = committed.get(&Some(fetch.known.epoch)).copied();
                if let Some(fault) = fault_of(*node, fetch, in_epoch) {
                    report.violated(format!("controller {node} {fault}: {fetch:?}"));
                }
            }
            _ => {}
        }
    }
}

/// `committed` is the high watermark of the response's epoch.
fn fault_of(
    node: BrokerId,
    fetch: &MetadataFetch,
    committed: Option<Offset>,
) -> Option<&'static str> {
    let (leader, (last_epoch, end)) = (fetch.known.leader, fetch.position);
    if leader.is_some() && (!fetch.has_address || leader == fetch.replica) {
        return Some("named a leader that the replica cannot follow");
    }
    if !fetch.is_success {
        return None;
    }
    if leader != Some(node) {
        return Some("served a Fetch, and did not name itself as the leader");
    }
    if fetch.high_watermark.is_some() && fetch.high_watermark != committed {
        return Some("reported a high watermark that may be below what an earlier leader reported");
    }
    let is_stale = fetch.snapshot.is_some_and(|id| (id.epoch, id.end) <= (last_epoch.0, end));
    is_stale.then_some("named a snapshot that is not ahead of the replica's log")
}
