//! Under one leader, no record has two holders in a share group. A member holds a record until it
//! acknowledges it, its lock times out, or its share session ends.

use std::time::Duration;

use super::Report;
use crate::history::History;
use crate::history::deliveries::{Deliveries, Delivery, LOCK_DURATION};

pub(super) fn check(history: &History, report: &mut Report) {
    let deliveries = &history.deliveries;
    for ((place, offset), all) in deliveries.by_record() {
        for (at, later) in all.iter().enumerate() {
            let conflicts = |earlier: &&&Delivery| {
                have_one_leader(earlier, later) && overlap(deliveries, earlier, later)
            };
            if let Some(earlier) = all[..at].iter().find(conflicts) {
                report.violated(format!(
                    "offset {offset} of {place} went to session {} at {:?}, but session {} has held it \
                     since {:?}",
                    later.session, later.fetch.got, earlier.session, earlier.fetch.got
                ));
            }
        }
    }
}

/// Locks are not stored, so each leader epoch begins without them.
fn have_one_leader(one: &Delivery, other: &Delivery) -> bool {
    let (one, other) = (one.fetch, other.fetch);
    one.epoch_min.min(other.epoch_min) == one.epoch_max.max(other.epoch_max)
}

/// Whether both locks have certainly existed at one time. A lock begins at an unknown moment between its
/// request and its response.
fn overlap(deliveries: &Deliveries, earlier: &Delivery, later: &Delivery) -> bool {
    let later_lasts = later.fetch.sent.max(held_until(deliveries, later));
    later.fetch.got < held_until(deliveries, earlier) && earlier.fetch.got < later_lasts
}

/// The earliest time at which a lock may have ended.
fn held_until(deliveries: &Deliveries, delivery: &Delivery) -> Duration {
    let session_end = deliveries.sessions.get(&delivery.session).copied().unwrap_or_default();
    let timeout = delivery.fetch.sent + LOCK_DURATION;
    session_end.min(timeout).min(delivery.acknowledged.unwrap_or(Duration::MAX))
}
