//! A failed broker delays the others only for a bounded time: soon after its session has expired,
//! it is in no ISR that has other members. To test this, some runs end with a broker that is cut
//! off permanently.

use super::Report;
use crate::history::History;

pub(super) fn check(history: &History, report: &mut Report) {
    let Some((broker, image)) = history.ending.cut_off.zip(history.newest_image()) else { return };
    for (topic, id, partition) in image.topics().partitions() {
        if partition.isr.len() > 1 && partition.isr.contains(&broker) {
            let (topic, id) = (&topic.name, id.0);
            report
                .violated(format!("{topic}-{id} still waits for node {broker}, which is cut off"));
        }
    }
}
