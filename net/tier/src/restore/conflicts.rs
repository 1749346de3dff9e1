//! Keeps a rebuild from recording segments that would replace other records, and keeps a restore from mixing them.
//!
//! Readers choose a segment by its offsets and leader epochs, and a node on an old backup uses both again. So a
//! segment must match every other copy of its offsets. Two histories do not meet again after they have parted,
//! so only the last batch that two copies share is compared.

use std::pin::pin;

use engine::batch::header::BatchHeader;
use engine::batch::legacy;
use engine::ids::PartitionId;
use engine::rt::store::{StoreError, StoreErrorKind};
use engine::tier::catalog::Catalog;
use engine::tier::names::ObjectNames;
use engine::tier::record::{RemoteSegment, SegmentId, SegmentState};
use futures_util::{StreamExt, stream};
use lean::{SortedMap, SortedSet};
use net_core::calls::Failure;
use operations::words;
use replication::cores::PartitionKey;
use wire::error_code::ErrorCode;
use wire::msg::fetch::{FetchRequest, FetchResponse};
use wire::primitives::{Records, Uuid};

use crate::backup::records::fetch;
use crate::diverged::epoch_ends;
use crate::manage::Job;

/// The log of a partition whose segments are rebuilt.
pub(super) struct LiveLog<'a> {
    pub(super) job: Job<'a>,
    /// Names the partition.
    pub(super) of: &'a SegmentId,
    pub(super) catalog: &'a Catalog,
    pub(super) start: i64,
    /// The first offset on the leader's disk. It must be older than the catalog.
    pub(super) local_start: i64,
}

/// Whether readers can take a segment for a part of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Served {
    Now,
    /// Readers can take the segment for a part of the log once producers have written other records at its offsets.
    Later,
    Never,
}

/// Two copies of some offsets.
#[derive(Clone, Copy)]
struct Overlap<'a> {
    segment: &'a RemoteSegment,
    /// `None` stands for the leader's disk.
    other: Option<&'a RemoteSegment>,
    last_offset: i64,
}

impl LiveLog<'_> {
    /// Returns the `lost` segments that can replace no record. Reports the other segments.
    pub(super) async fn without_conflicts(
        &self,
        mut lost: Vec<RemoteSegment>,
    ) -> Result<Vec<RemoteSegment>, String> {
        let Self { job, of, catalog, .. } = *self;
        if lost.is_empty() {
            return Ok(lost);
        }
        let name = format!("{}-{}", of.topic, of.partition);
        job.report.progress(format!("comparing the segments of {name} with its log"));
        let finished = catalog.iter().filter(|it| it.state == SegmentState::CopyFinished);
        let mut all: Vec<RemoteSegment> = finished.chain(lost.iter().cloned()).collect();
        // Read first, so that the ends of all earlier epochs are final.
        let epoch = job.core.with_image(|image| {
            Some(image.topics().partition(of.topic_id, PartitionId(of.partition))?.leader_epoch.0)
        });
        let Some((epoch, ends)) = epoch.zip(epoch_ends(job, of, &all).await) else {
            let text = format!(
                "{name} is left out, because no leader reports its epochs; repeat the command"
            );
            job.report.problem("no_leader", text);
            return Ok(Vec::new());
        };
        let mut accepted: SortedSet<Uuid> = lost.iter().map(|it| it.id).collect();
        for segment in lost.iter().filter(|it| served(it, &ends, epoch) == Served::Later) {
            accepted.remove(&segment.id);
            let why = format!("the log lacks its records, and will use their offsets. {REMEDY}");
            self.report(CONFLICT, segment, &why);
        }
        all.retain(|it| it.end >= self.start && served(it, &ends, epoch) == Served::Now);
        all.sort_by_key(|it| it.start);
        let compared = stream::iter(overlaps(&all, &accepted, self.local_start))
            .map(|it| async move { (it, is_same(job, of, it).await) });
        let mut compared = pin!(compared.buffered(COMPARISONS_MAX));
        while let Some((Overlap { segment, other, last_offset }, outcome)) = compared.next().await {
            let (kind, why) = match outcome {
                Ok(true) => continue,
                Ok(false) => (CONFLICT, format!("have different records there. {REMEDY}")),
                // Each further comparison would wait for its timeout.
                Err(failure) if failure.code == ErrorCode::NETWORK_EXCEPTION => {
                    return Err(format!("cannot compare the segments of {name}: {failure}"));
                }
                Err(failure) => (UNVERIFIED, format!("cannot be compared: {failure}")),
            };
            for (one, rival) in [(Some(segment), other), (other, Some(segment))] {
                let Some(one) = one.filter(|it| accepted.remove(&it.id)) else { continue };
                let rival =
                    rival.map_or_else(|| "the leader's log".to_owned(), |it| log_key(job, of, it));
                self.report(
                    kind,
                    one,
                    &format!("it and {rival} share offset {last_offset}, but {why}"),
                );
            }
        }
        lost.retain(|it| accepted.contains(&it.id));
        Ok(lost)
    }

    fn report(&self, kind: &str, segment: &RemoteSegment, why: &str) {
        let (key, first, last) = (log_key(self.job, self.of, segment), segment.start, segment.end);
        let text = format!("{key} with offsets {first} to {last} is left out, because {why}");
        self.job.report.problem(kind, text);
    }
}

/// Fails if a restore or an undelete would take segments for one log, although their records differ. A dry run only
/// reports them. Each log's segments are sorted by their base offsets.
pub(super) async fn reject_mixed(
    job: Job<'_>,
    logs: &[(&SegmentId, &[RemoteSegment])],
) -> Result<(), String> {
    let mut all: Vec<(&SegmentId, Overlap<'_>)> = Vec::new();
    for &(of, segments) in logs {
        let ids: SortedSet<Uuid> = segments.iter().map(|it| it.id).collect();
        all.extend(overlaps(segments, &ids, i64::MAX).into_iter().map(|it| (of, it)));
    }
    if all.is_empty() {
        return Ok(());
    }
    job.report.progress("comparing the segments that overlap");
    // The uploads of two brokers overlap after most changes of leader, so they come last.
    all.sort_by_key(|(_, it)| it.other.is_some_and(|other| other.broker != it.segment.broker));
    let (mut unverified, mut why) = (0, String::new());
    let compared = stream::iter(all)
        .map(|(of, it)| async move { (of, it, is_same(job, of, it).await) })
        .buffer_unordered(COMPARISONS_MAX);
    let mut compared = pin!(compared);
    while let Some((of, Overlap { segment, other, last_offset }, outcome)) = compared.next().await {
        match (outcome, other) {
            (Ok(false), Some(other)) => {
                let [one, other] = [segment, other].map(|it| log_key(job, of, it));
                let text = format!(
                    "{one} and {other} have different records at offset {last_offset}. The lost history can \
                     have more segments, which overlap none and are not reported. {REMEDY}"
                );
                if !job.request.is_dry_run {
                    return Err(format!("nothing was changed, because {text}"));
                }
                job.report.problem(CONFLICT, text);
            }
            (Err(failure), _) if failure.code == ErrorCode::NETWORK_EXCEPTION => {
                return Err(format!(
                    "cannot compare the segments that overlap, so repeat the command: {failure}"
                ));
            }
            // Consumers cannot read such a batch either.
            (Err(failure), _) => (unverified, why) = (unverified + 1, failure.to_string()),
            _ => {}
        }
    }
    if unverified > 0 {
        let pairs = words::count(
            unverified,
            "pair of overlapping segments is",
            "pairs of overlapping segments are",
        );
        let text = format!("{pairs} not compared: {why}");
        job.report.note(UNVERIFIED, text);
    }
    Ok(())
}

/// A header has the batch's producer and timestamps, and the checksum of its records.
async fn is_same(job: Job<'_>, of: &SegmentId, overlap: Overlap<'_>) -> Result<bool, Failure> {
    let Overlap { segment, other, last_offset } = overlap;
    let tier = job.core.tier().map_err(Failure::network)?;
    let failed = |error: StoreError| match error.kind {
        StoreErrorKind::Transient => Failure::network(error),
        _ => Failure::new(ErrorCode::INVALID_RECORD, error.to_string()),
    };
    let own = tier.batch_header(of, segment, last_offset).await.map_err(failed)?;
    let other = match other {
        Some(other) => tier.batch_header(of, other, last_offset).await.map_err(failed)?,
        None => Some(leader_header(job, of, last_offset).await?),
    };
    // A topic that was once compacted may have no batch there.
    let has_offset = |it: &BatchHeader| it.base_offset.0 <= last_offset;
    Ok(own.filter(has_offset) == other.filter(has_offset))
}

async fn leader_header(job: Job<'_>, of: &SegmentId, offset: i64) -> Result<BatchHeader, Failure> {
    let core = job.core;
    let key = PartitionKey { topic: of.topic_id, partition: PartitionId(of.partition) };
    let leader = core.with_image(|it| it.topics().partition(key.topic, key.partition)?.leader);
    let leader = leader.ok_or(Failure::bare(ErrorCode::LEADER_NOT_AVAILABLE))?;
    // The first batch is returned whatever its size.
    let request = FetchRequest {
        min_bytes: 1,
        max_bytes: 1,
        max_wait_ms: FETCH_WAIT_MS,
        isolation_level: READ_UNCOMMITTED,
        ..fetch(&of.topic, key, offset)
    };
    let frame = core.send(leader, &request).await?;
    let response: FetchResponse<'_> = frame.read().map_err(Failure::network)?;
    Failure::check(response.error_code)?;
    let data = response.responses.first().and_then(|topic| topic.partitions.first());
    let data = data.ok_or_else(|| Failure::network("its leader's response leaves it out"))?;
    Failure::check(data.error_code)?;
    let header = match data.records {
        Some(Records::Inline(bytes)) => legacy::stored_header(bytes).ok(),
        _ => None,
    };
    header.ok_or_else(|| Failure::new(ErrorCode::INVALID_RECORD, "the leader returns no batch"))
}

fn log_key(job: Job<'_>, of: &SegmentId, segment: &RemoteSegment) -> String {
    ObjectNames::of_id(&job.tier.config.prefix, of, segment).log
}

/// `ends` are the end offsets of the log's epochs. Only the segment's last epoch counts, because readers stop
/// comparing the earlier ones as the log start offset passes them.
fn served(segment: &RemoteSegment, ends: &SortedMap<i32, i64>, leader_epoch: i32) -> Served {
    match segment.epochs.iter().rfind(|it| it.1 <= segment.end).map(|it| it.0) {
        Some(last) if ends.get(&last).is_some_and(|end| segment.end < *end) => Served::Now,
        Some(last) if last >= leader_epoch => Served::Later,
        _ => Served::Never,
    }
}

/// The overlaps in which a `lost` segment takes part. `segments` are sorted by their base offsets.
fn overlaps<'a>(
    segments: &'a [RemoteSegment],
    lost: &SortedSet<Uuid>,
    local_start: i64,
) -> Vec<Overlap<'a>> {
    let mut found = Vec::new();
    for (index, segment) in segments.iter().enumerate() {
        let is_lost = lost.contains(&segment.id);
        if is_lost && segment.end >= local_start {
            found.push(Overlap { segment, other: None, last_offset: segment.end });
        }
        for other in segments[index + 1..].iter().take_while(|it| it.start <= segment.end) {
            if is_lost || lost.contains(&other.id) {
                let last_offset = segment.end.min(other.end);
                found.push(Overlap { segment, other: Some(other), last_offset });
            }
        }
    }
    found
}

pub(super) const CONFLICT: &str = "conflicting_segment";
const UNVERIFIED: &str = "unverified_segment";
const REMEDY: &str = "Move the objects of the lost history to another store, and repeat the command; see \
     \"Two histories with the same epochs\" in the manual";
/// Each holds a batch in memory.
const COMPARISONS_MAX: usize = 8;
/// The leader may have dropped the segment meanwhile, and then downloads the batch.
const FETCH_WAIT_MS: i32 = 5_000;
const READ_UNCOMMITTED: i8 = 0;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::tests::segment;

    #[test]
    fn a_log_can_grow_into_a_segment_until_its_last_epoch_has_ended() {
        let (_, uploaded) = segment(1, 80..100, &[(1, 80), (3, 90)]);
        let when = |end: (i32, i64), leader_epoch: i32| {
            let ends: SortedMap<i32, i64> = [end].into_iter().collect();
            served(&uploaded, &ends, leader_epoch)
        };
        assert_eq!(when((3, 100), 3), Served::Now);
        assert_eq!(when((3, 100), 4), Served::Now);
        assert_eq!(when((3, 99), 3), Served::Later);
        assert_eq!(when((1, 90), 2), Served::Later);
        assert_eq!(when((3, 99), 4), Served::Never);
        assert_eq!(when((1, 200), 4), Served::Never);
    }

    #[test]
    fn a_lost_segment_is_compared_with_every_other_copy_of_its_offsets() {
        let all = [(1, 0, 10), (2, 5, 20), (3, 19, 40), (4, 20, 30), (5, 40, 50)]
            .map(|(nth, start, end)| segment(nth, start..end, &[(0, start)]).1);
        let lost: SortedSet<Uuid> = all[2..4].iter().map(|it| it.id).collect();
        let found: Vec<_> = overlaps(&all, &lost, 39)
            .iter()
            .map(|it| (it.segment.start, it.other.map(|other| other.start), it.last_offset))
            .collect();
        assert_eq!(found, [(5, Some(19), 19), (19, None, 39), (19, Some(20), 29)]);
    }
}
