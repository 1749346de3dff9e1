//! Who is told that it knows the leader epoch of a partition makes it known: from then on no earlier
//! one is taken for right, and nothing is appended under one. Kafka: KIP-101, KIP-320. Of several nodes a
//! former leader may not know for a while that it is one; what it appends then is never read, unless
//! it is elected again and so keeps its log.

use std::collections::BTreeMap;
use std::time::Duration;

use engine::ids::{PartitionId, TopicId};
use replication::fact::Fact;

use super::Report;
use crate::history::{History, Place, Read, Step};

pub(super) fn check(history: &History, report: &mut Report) {
    // Of each partition: since when, and the highest epoch that was taken for right.
    let mut known: BTreeMap<Place, Vec<(Duration, i32)>> = BTreeMap::new();
    for read in &history.reads {
        if read.known_epoch == -1 {
            continue;
        }
        let so_far = known.entry(read.place).or_default();
        let floor = floor(so_far, read.sent);
        if read.known_epoch < floor && !history.several {
            report.violated(format!(
                "{} was read under leader epoch {} at {:?}, after epoch {floor}",
                read.place, read.known_epoch, read.sent
            ));
        }
        let top = so_far.last().map_or(-1, |(_, top)| *top).max(read.known_epoch);
        so_far.push((read.got, top));
    }
    for read in &history.reads {
        let so_far = known.get(&read.place).map_or(&[][..], Vec::as_slice);
        appended(history, read, so_far, report);
    }
}

fn appended(history: &History, read: &Read, known: &[(Duration, i32)], report: &mut Report) {
    for batch in &read.batches {
        let sent = batch.records.first().and_then(|id| history.batches.get(id.batch())?.sent);
        let Some(sent) = sent else { continue };
        let floor = floor(known, sent);
        if batch.epoch < floor && !leads_again(history, read.place, batch.epoch, floor) {
            report.violated(format!(
                "offset {} of {}, sent at {sent:?}, was appended under epoch {}, after epoch {floor}",
                batch.base, read.place, batch.epoch
            ));
        }
    }
}

/// Whether the leader of epoch `stale` in a cluster also leads in epoch `floor` or a later one.
fn leads_again(history: &History, place: Place, stale: i32, floor: i32) -> bool {
    let leads = history.steps.iter().filter_map(|step| {
        let Step::Reported(_, Fact::Applied(image)) = step else { return None };
        let found = image.topics().partition(TopicId(place.topic), PartitionId(place.partition))?;
        Some((found.leader_epoch.0, found.leader?))
    });
    let leaders: BTreeMap<_, _> = leads.collect();
    history.several && leaders.range(floor..).any(|(_, leader)| leaders.get(&stale) == Some(leader))
}

/// The highest epoch that somebody knew at a time.
fn floor(known: &[(Duration, i32)], at: Duration) -> i32 {
    let before = known.partition_point(|(since, _)| *since <= at);
    before.checked_sub(1).map_or(-1, |last| known[last].1)
}
