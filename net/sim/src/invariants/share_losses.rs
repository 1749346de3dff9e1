//! A share group loses no record. Each one below the group's start offset was accepted, was rejected,
//! has reached the delivery limit, or was deleted; and what a member received is what the log has. The
//! audit checks that the start offset reaches the end of the log.

use std::time::Duration;

use super::Report;
use crate::history::deliveries::{Deliveries, Delivery};
use crate::history::{Event, History, Place};

pub(super) fn check(history: &History, report: &mut Report) {
    let (deliveries, audits) = (&history.deliveries, history.last_audits());
    let by_record = deliveries.by_record();
    for (place, start) in &deliveries.starts {
        let Some(audit) = audits.get(place) else { continue };
        let deleted = deleted_below(history, *place);
        for (offset, record) in audit.records.range(..start) {
            let all = by_record.get(&(*place, *offset)).map_or(&[][..], Vec::as_slice);
            if let Some(other) = all.iter().find(|delivery| delivery.record != *record) {
                report.violated(format!("the log has {record:?}, but not {other:?}"));
            }
            let is_finished = all.iter().any(|delivery| delivery.may_be_finished);
            let count = count_max(deliveries, *place, all);
            if *offset >= deleted && !is_finished && count < i64::from(deliveries.limit) {
                report.violated(format!(
                    "the group has passed offset {offset} of {place}, which nobody accepted or \
                     rejected, after at most {count} of {} deliveries",
                    deliveries.limit
                ));
            }
        }
    }
}

/// The highest delivery count that a record may have reached. A fetch whose response is lost raises it
/// unseen.
fn count_max(deliveries: &Deliveries, place: Place, all: &[&Delivery]) -> i64 {
    let lost_since = |since: Duration| {
        let lost = deliveries.lost_fetches.iter();
        lost.filter(|(of, until)| *of == place && *until >= since).count() as i64
    };
    let seen = all.iter().map(|it| i64::from(it.count) + lost_since(it.fetch.sent));
    seen.max().unwrap_or_else(|| lost_since(Duration::ZERO))
}

/// The highest log start offset that a leader may have had. A crash can undo a deletion, but the group
/// does not go back.
fn deleted_below(history: &History, of: Place) -> i64 {
    let starts = history.events.iter().filter_map(|(_, event)| match *event {
        Event::Trimmed { place, log_start, .. } => Some((place, log_start)),
        Event::DeleteRecordsFailed { place, before: -1 } => Some((place, i64::MAX)),
        Event::DeleteRecordsFailed { place, before } => Some((place, before)),
        _ => None,
    });
    starts.filter(|(place, _)| *place == of).map(|(_, start)| start).max().unwrap_or(0)
}
