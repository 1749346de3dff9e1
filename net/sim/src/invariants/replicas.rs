//! All replicas of a partition have the same records below the high watermark, at the same offsets.

use super::Report;
use crate::history::History;

pub(super) fn check(history: &History, report: &mut Report) {
    for pair in &history.operator.network.replicas {
        let offsets = pair.of_leader.keys().chain(pair.of_follower.keys());
        let differing = offsets.filter(|it| pair.of_leader.get(*it) != pair.of_follower.get(*it));
        if let Some(offset) = differing.min() {
            report.violated(format!(
                "offset {offset} of {} is {:?} on its leader {}, and {:?} on {}, which is in the ISR",
                pair.at,
                pair.of_leader.get(offset),
                pair.leader,
                pair.of_follower.get(offset),
                pair.follower
            ));
        }
    }
    for copy in &history.copies {
        let (original, node) = (&history.audits[copy.original], copy.node);
        // The replicas' log start offsets may differ for a while.
        let start = original.log_start.max(copy.audit.log_start);
        let differs = (start..original.high_watermark)
            .find(|offset| original.records.get(offset) != copy.audit.records.get(offset));
        if let Some(offset) = differs {
            report.violated(format!(
                "offset {offset} of {} is {:?} on its leader and {:?} on node {node}",
                original.place,
                original.records.get(&offset),
                copy.audit.records.get(&offset),
            ));
        }
    }
}
