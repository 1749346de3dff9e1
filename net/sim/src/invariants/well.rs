//! Once a fault has lasted a session timeout, `status` never says "well" while a partition cannot serve, a
//! record has fewer copies than it seems to have, or the loss of one rack would end a quorum that could
//! survive it.

use super::Report;
use crate::history::History;
use crate::history::operator::{InSync, Observation, Well};

pub(super) fn check(history: &History, report: &mut Report) {
    for observation in &history.operator.observations {
        let Observation::Well(well) = observation else { continue };
        let mut violated = |what: String| report.violated(format!("status says well, but {what}"));
        for (at, why) in &well.unserved {
            violated(format!("{at} accepts no records: {why}"));
        }
        for InSync { at, machine, due, held } in &well.in_sync {
            let mut records = history.operator.readable(at);
            if let Some((_, it)) = records.find(|(it, _)| due.contains(it) && !held.contains(it)) {
                violated(format!(
                    "offset {} of {at} is neither on the disk of machine {machine} nor in its store",
                    it.offset
                ));
            }
        }
        if let Some(rack) = needed_rack(well) {
            violated(format!(
                "the quorum needs rack {rack}: its voters are in {:?}, and controllers run in {:?}",
                well.voter_racks, well.controller_racks
            ));
        }
    }
}

/// A rack without which the voters have no majority, although three racks have controllers.
fn needed_rack(well: &Well) -> Option<&String> {
    let voters = &well.voter_racks;
    let is_needed =
        |rack: &&String| voters.iter().filter(|it| it != rack).count() <= voters.len() / 2;
    voters.iter().find(is_needed).filter(|_| well.controller_racks.len() >= 3)
}
