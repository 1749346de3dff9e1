//! Tiered storage: every offset from the log start on is on a replica's disk, or in a finished segment of its
//! history. A finished segment has all three objects.

use engine::tier::record::SegmentState;

use super::Report;
use crate::history::tier::{Expiry, TierStep};
use crate::history::{Event, History};

pub(super) fn check(history: &History, report: &mut Report) {
    let is_deleted = |topic| {
        history.events.iter().any(|(_, it)| matches!(it, Event::DeleteSent { id } if *id == topic))
    };
    history.tier.replay(|at, step, remote| {
        let place = step.place();
        match step {
            TierStep::Committed { record, has_objects: false, .. }
                if record.state() == SegmentState::CopyFinished
                    && !remote.has_record(record.id().id, SegmentState::DeleteStarted) =>
            {
                report.violated(format!(
                    "{} of {place} is finished without its objects",
                    record.id().id
                ));
            }
            TierStep::Committed { .. } | TierStep::Replica(..) => {}
            _ => return,
        }
        // A replica learns of such a change after the leader has begun to delete. The audits read what is left.
        if history.tier.expiry_of(place) == Some(Expiry::SwitchedOff) {
            return;
        }
        // Until its catalog is current, a replica may lack the epochs that a damaged disk has lost.
        for (node, it) in remote.replicas.iter().filter(|(_, it)| it.catalog.is_some()) {
            let hole = remote.catalog.covered_until(remote.highest_start, &it.epochs, it.log_end);
            if hole < it.local_start && !is_deleted(place.topic) {
                report.violated(format!(
                    "at {at:?} no finished segment has offset {hole} of {place}, and the files of \
                     node {node} begin at {}",
                    it.local_start
                ));
            }
        }
    });
}
