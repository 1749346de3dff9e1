//! Tiered storage: no object is deleted before its DELETE_STARTED is committed.

use engine::tier::record::SegmentState;

use super::Report;
use crate::history::History;
use crate::history::tier::TierStep;

pub(super) fn check(history: &History, report: &mut Report) {
    history.tier.replay(|at, step, remote| {
        if let TierStep::Deletes(name) = step
            && !remote.has_record(name.id.id, SegmentState::DeleteStarted)
        {
            report.violated(format!("{name:?} is deleted at {at:?}, before its DELETE_STARTED"));
        }
    });
}
