//! Tiered storage: a restore at any moment gives each partition a run of its committed records without gaps,
//! from its log start up to at least its last finished segment.

use super::Report;
use crate::history::History;
use crate::history::tier::Restored;

pub(super) fn check(history: &History, report: &mut Report) {
    for Restored { place, uploaded, audit } in &history.tier.restored {
        let Some(audit) = audit else {
            report.violated(format!("{place} had uploaded {uploaded:?}, and is not restored"));
            continue;
        };
        let mut due = audit.log_start.min(uploaded.start)..audit.high_watermark.max(uploaded.end);
        if let Some(offset) = due.find(|offset| !audit.records.contains_key(offset)) {
            report.violated(format!(
                "{place} had uploaded {uploaded:?}, and is restored as {}..{} without offset {offset}",
                audit.log_start, audit.high_watermark
            ));
        }
        let reads = history.reads.iter().filter(|read| read.place == *place);
        let batches = reads.flat_map(|read| &read.batches);
        let mut records = batches.flat_map(|batch| (batch.base..).zip(&batch.records));
        if let Some((offset, id)) =
            records.find(|(offset, id)| audit.records.get(offset).is_some_and(|it| it != *id))
        {
            report.violated(format!(
                "offset {offset} of {place} was {id:?}, and is restored as another"
            ));
        }
    }
}
