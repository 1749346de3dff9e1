//! Tiered storage: a reader notices only the delay. An offset inside the log is never out of range, and a
//! search by time finds the first record at or after that time. The invariants of all runs check the records
//! and the aborted transactions.

use std::time::Duration;

use super::Report;
use super::log_start::deletion_of;
use crate::history::{Event, History, Place};

pub(super) fn check(history: &History, report: &mut Report) {
    if history.tier.steps.is_empty() {
        return;
    }
    let mut deleted = Vec::new();
    for (at, event) in &history.events {
        let is_off = |place| deletion_of(history, place).is_some_and(|it| !it.is_reported);
        match *event {
            Event::OutOfRange { place, .. } | Event::Found { place, .. } if is_off(place) => {}
            Event::DeleteSent { id } => deleted.push(id),
            Event::OutOfRange { place, sent, from, known_epoch } => {
                // Another leader's log may still be shorter.
                let mut reads = history.reads.iter().filter(|read| {
                    !history.several || (known_epoch >= 0 && read.known_epoch == known_epoch)
                });
                if reads.any(|it| it.place == place && it.got <= sent && it.high_watermark > from)
                    && from >= history.tier.start_by(place, *at)
                {
                    report.violated(format!("offset {from} of {place} was out of range at {at:?}"));
                }
            }
            // ListOffsets goes by name, which a new topic may have by then.
            Event::Found { place, sent, timestamp, offset }
                if timestamp >= 0 && !deleted.contains(&place.topic) =>
            {
                if let Some(why) = misses(history, place, sent..*at, timestamp, offset) {
                    report.violated(format!(
                        "time {timestamp} of {place} was at {offset}, but {why}"
                    ));
                }
            }
            _ => {}
        }
    }
}

/// Why `found` is not the first offset at or after `timestamp`.
fn misses(
    history: &History,
    place: Place,
    during: std::ops::Range<Duration>,
    timestamp: i64,
    found: i64,
) -> Option<String> {
    let start = history.tier.start_by(place, during.end);
    // A new leader's high watermark may be behind, so only an audit can rely on a record to be found.
    let sees_all = !history.several || history.is_calm(during.start);
    history.timestamps(place).find_map(|(offset, time, read_at)| {
        let is_earlier =
            if found < 0 { sees_all && read_at <= during.start } else { offset < found };
        let is_wrong = match offset == found {
            true => time < timestamp,
            false => is_earlier && offset >= start && time >= timestamp,
        };
        is_wrong.then(|| format!("offset {offset} has time {time}"))
    })
}
