//! Finds the source's oldest records that the copy has deleted, as in a drill. They are not copied again, and count
//! as no lag. After a switch the source follows the copy's log start offset, and so deletes them too.

use anyhow::Result;
use client::cluster::{Cluster, Topic};
use client::configs::{self, Resource};
use client::offsets::{self, EARLIEST};
use client::times::now_ms;
use lean::SortedMap;
use operations::mirrors::MirrorSummary;
use operations::mirrors::failback::Shown;
use operations::mirrors::switch::copied;
use operations::words::some;

use super::drive::Clusters;
use super::preview;

/// Prints the unexpired records that the source has and this cluster has deleted. If there are any, it returns the
/// reason why the source must not start to copy this cluster.
pub(super) fn check(clusters: &mut Clusters, mirror: &MirrorSummary) -> Result<Option<String>> {
    let (here, source) = clusters.both()?;
    let lacking = below_starts(here, source, mirror)?;
    let lacking = unexpired(source, lacking)?;
    if lacking.is_empty() {
        return Ok(None);
    }
    println!(
        "This cluster has deleted these records, and does not copy them again. A source that copies this \
         cluster deletes them too:"
    );
    preview::print_offsets(&lacking);
    Ok(Some(format!(
        "the switch would delete records of {} that only the source has, and that have not expired. To \
         copy a topic anew, run `odradek mirror stop {} --topic TOPIC --execute` here, and delete the \
         topic here. To give the records up, add --delete-old-records",
        some(lacking.keys().map(ToString::to_string)),
        mirror.name
    )))
}

/// Keeps only those ranges of `oldest` that contain a record which has not expired under the topic's `retention.ms` in
/// `cluster`. Each range is at the start of a partition's log.
pub(super) fn unexpired(cluster: &mut Cluster, mut oldest: Shown) -> Result<Shown> {
    let (mut cutoffs, mut wanted) = (SortedMap::new(), SortedMap::new());
    for at in oldest.keys() {
        let cutoff = cutoffs.entry(at.topic.clone()).or_insert_with(|| {
            // The user may lack the permission to describe configs. No record counts as expired then.
            let all =
                configs::describe(cluster, &Resource::Topic(at.topic.clone())).unwrap_or_default();
            let config = |key: &str| all.iter().find(|it| it.name == key)?.value.clone();
            kept_since(&config, now_ms())
        });
        wanted.insert(at.clone(), *cutoff);
    }
    for (at, found) in offsets::look_up(cluster, &wanted)? {
        // A lookup by time does not find records without a timestamp. So if nothing expires, the range is kept even if
        // the lookup finds no record and returns −1.
        let lowest = if wanted[&at] == 0 { -1 } else { 0 };
        if !(lowest..oldest[&at].end).contains(&found?.offset) {
            oldest.remove(&at);
        }
    }
    Ok(oldest)
}

/// The offsets from the source's log start offsets to those here. Ours are read first, so that a deletion which the
/// copy follows meanwhile does not count.
fn below_starts(here: &mut Cluster, source: &mut Cluster, mirror: &MirrorSummary) -> Result<Shown> {
    let topics = here.topics_of(copied(mirror).map(|it| &*it.name))?;
    let all: Vec<_> = topics.values().flat_map(Topic::every).collect();
    let mut ours = offsets::all_at(here, &all, EARLIEST)?;
    ours.retain(|_, start| *start > 0);
    let theirs = offsets::all_at(source, ours.keys(), EARLIEST)?.into_iter();
    let below = theirs.filter_map(|(at, start)| Some((start..*ours.get(&at)?, at)));
    Ok(below.filter(|it| !it.0.is_empty()).map(|(range, at)| (at, range)).collect())
}

/// The timestamp before which the records of a topic with these configs have expired. `retention.bytes` and compaction
/// are ignored, because a record that they have removed looks the same as one that a drill has deleted.
fn kept_since(config: &dyn Fn(&str) -> Option<String>, now_ms: i64) -> i64 {
    let deletes = config("cleanup.policy").is_some_and(|it| it.contains("delete"));
    match config("retention.ms").and_then(|it| it.parse::<i64>().ok()) {
        Some(retention_ms @ 0..) if deletes => (now_ms + CLOCKS_DIFFER_MS - retention_ms).max(0),
        _ => 0,
    }
}

/// How far the brokers' clocks may be ahead of this one.
const CLOCKS_DIFFER_MS: i64 = 300_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_retention_by_time_excuses_the_records_that_a_copy_lacks() {
        let since = |policy: &str, bytes: i64, ms: i64| {
            let config = |key: &str| match key {
                "cleanup.policy" => Some(policy.to_owned()),
                "retention.bytes" => Some(bytes.to_string()),
                _ => Some(ms.to_string()),
            };
            kept_since(&config, 9_000_000)
        };
        let by_time = [since("delete", -1, 1_000_000), since("compact,delete", 4096, 1_000_000)];
        assert_eq!(by_time, [8_300_000; 2]);
        assert_eq!([since("delete", -1, -1), since("delete", -1, i64::MAX)], [0; 2]);
        assert_eq!([since("delete", 4096, -1), since("compact", -1, 1_000_000)], [0; 2]);
        assert_eq!(kept_since(&|_| None, 9_000_000), 0);
    }
}
