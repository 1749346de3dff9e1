//! Finds the log of one partition among its segments in the store.

use std::ops::Range;

use engine::ids::Offset;
use engine::log::RemoteStart;
use engine::producer::snapshot;
use engine::rt::store::{StoreError, StoreErrorKind};
use engine::tier::catalog::belongs;
use engine::tier::manifest::Manifest;
use engine::tier::names::{ObjectKind, ObjectNames, ParsedName};
use engine::tier::record::{RemoteSegment, SegmentId, custom_bytes};
use futures_util::{StreamExt, TryStreamExt, stream};
use wire::plant::PlantedBug;
use wire::primitives::Uuid;

use crate::delete::ATTEMPTS;
use crate::folder::failed;
use crate::inventory::{Sizes, StoredSegments};
use crate::manage::Job;

/// A partition's log as it is restored.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) start: RemoteStart,
    /// The segments by base offset, as their COPY_STARTED records announce them.
    pub(super) segments: Vec<RemoteSegment>,
    /// The offsets that no segment has. Unless gaps are kept, the log begins after the last.
    pub(super) gaps: Vec<Range<i64>>,
    pub(super) highest_producer_id: i64,
}

impl Log {
    /// A log without records.
    pub(super) fn empty(at: i64) -> Self {
        Self {
            start: RemoteStart::empty(at),
            segments: Vec::new(),
            gaps: Vec::new(),
            highest_producer_id: -1,
        }
    }

    /// The log that ends at `end`, made of those `segments` that belong to its history. `log_start` is the
    /// log start offset in the backup.
    pub(super) fn of(
        end: RemoteStart,
        mut segments: Vec<RemoteSegment>,
        log_start: i64,
        keeps_gaps: bool,
    ) -> Self {
        let mut start = end.starting_at(log_start);
        let Range { start: first, end } = start.offsets();
        segments.retain(|it| it.end >= first && belongs(it, start.epochs(), end));
        segments.sort_by_key(|it| (it.start, it.id));
        // What lies before the first segment has expired since the backup.
        let first = segments.first().map_or(end, |it| it.start.max(first));
        let (mut gaps, mut next) = (Vec::new(), first);
        for segment in &segments {
            gaps.extend((segment.start > next).then_some(next..segment.start));
            next = next.max(segment.end + 1);
        }
        let first = gaps.last().filter(|_| !keeps_gaps).map_or(first, |gap| gap.end);
        segments.retain(|it| it.end >= first);
        start = start.starting_at(first);
        Self { start, segments, gaps, highest_producer_id: -1 }
    }

    /// Reads the manifests of a partition's segments. `of` names the partition, by the id of any segment.
    pub(super) async fn read(
        job: Job<'_>,
        of: &SegmentId,
        stored: &StoredSegments,
        log_start: i64,
    ) -> Result<Self, String> {
        let log = Self::of_whole_segments(job, of, stored, log_start).await?;
        // A manifest is written last and deleted first. Only a drill's listing can race with that.
        for (&(start, id), sizes) in stored.range((log_start, Uuid::ZERO)..) {
            let missing = ObjectKind::ALL.into_iter().find(|it| sizes.of(*it).is_none());
            if let Some(kind) = missing
                && sizes.of(ObjectKind::Manifest).is_some()
                && !log.segments.iter().any(|it| (it.start..=it.end).contains(&start))
            {
                let name = ParsedName { id: SegmentId { id, ..of.clone() }, start, kind };
                let key = name.key(&job.tier.config.prefix, kind);
                let text = format!("{key} is missing, so its segment is left out");
                job.report.add("damaged_segment", !job.request.is_drill, text);
            } else if sizes.of(ObjectKind::Manifest).is_none()
                && sizes.of(ObjectKind::Log).is_some()
                && start >= log.start.offsets().end
            {
                let id = SegmentId { id, ..of.clone() };
                let name = ParsedName { id, start, kind: ObjectKind::Log };
                let key = name.key(&job.tier.config.prefix, name.kind);
                let text =
                    format!("{key} has later records, but is left out for lack of a manifest");
                job.report.note("unfinished_segment", text);
            }
        }
        Ok(log)
    }

    async fn of_whole_segments(
        job: Job<'_>,
        of: &SegmentId,
        stored: &StoredSegments,
        log_start: i64,
    ) -> Result<Self, String> {
        let Job { tier, request, report, .. } = job;
        let whole = stored.iter().filter(|(_, sizes)| sizes.total().is_some()).map(
            |(&(start, id), sizes)| {
                let id = SegmentId { id, ..of.clone() };
                read_manifest(job, ParsedName { id, start, kind: ObjectKind::Manifest }, *sizes)
            },
        );
        let read: Vec<_> =
            stream::iter(whole).buffer_unordered(MANIFESTS_MAX).try_collect().await?;
        let mut segments: Vec<RemoteSegment> = read.into_iter().flatten().collect();
        // The latest leader's segments count, even if an earlier one had got further.
        segments.sort_by_key(|it| (it.epochs.last().map(|(epoch, _)| *epoch), it.end, it.id));
        if tier.rt.planted(PlantedBug::ShortRestore) {
            segments.pop();
        }
        while let Some(last) = segments.last() {
            let names = ObjectNames::of_id(&tier.config.prefix, of, last);
            match read_end(job, &names, last).await {
                Ok((end, highest_producer_id)) => {
                    let log = Self::of(end, segments, log_start, request.keeps_gaps);
                    return Ok(Self { highest_producer_id, ..log });
                }
                Err(StoreError {
                    kind: StoreErrorKind::NotFound | StoreErrorKind::Damaged,
                    message,
                }) => {
                    report.problem(
                        "damaged_segment",
                        format!("{} is left out: {message}", names.log),
                    );
                    segments.pop();
                }
                Err(error) => return Err(failed("read", &names.indexes, &error)),
            }
        }
        Ok(Self::empty(log_start))
    }
}

/// The state of the log after this segment, and the highest producer id in it.
async fn read_end(
    job: Job<'_>,
    names: &ObjectNames,
    segment: &RemoteSegment,
) -> Result<(RemoteStart, i64), StoreError> {
    let indexes = job.tier.segment_indexes(names).await?;
    let (epochs, producers) = (indexes.leader_epochs(), indexes.producer_snapshot());
    let damaged = |why: String| StoreError::new(StoreErrorKind::Damaged, why);
    let end = RemoteStart::restored(Offset(0), Offset(segment.end + 1), epochs, producers)
        .map_err(damaged)?;
    if !belongs(segment, end.epochs(), segment.end + 1) {
        return Err(damaged("its leader epochs differ from those in its manifest".to_owned()));
    }
    // The epochs begin at the log start offset of the time of the upload.
    let log_start = end.epochs().first().map_or(0, |(_, start)| *start);
    let ids = snapshot::decode(producers).unwrap_or_default().into_iter().map(|(id, _)| id.0);
    Ok((end.starting_at(log_start), ids.max().unwrap_or(-1)))
}

/// `None` if the segment cannot be used.
pub(super) async fn read_manifest(
    job: Job<'_>,
    name: ParsedName,
    sizes: Sizes,
) -> Result<Option<RemoteSegment>, String> {
    let Job { tier, report, .. } = job;
    let key = &name.key(&tier.config.prefix, name.kind);
    let bytes = match tier
        .retry(ATTEMPTS, async |store| store.get(key, 0..Manifest::BYTES_MAX).await)
        .await
    {
        Ok(bytes) => bytes,
        // During a drill, the cluster goes on deleting.
        Err(error) if error.kind == StoreErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed("read", key, &error)),
    };
    let count = report.count("manifests", 1);
    if count % 500 == 0 {
        report.progress(format!("reading the manifests: {count}"));
    }
    let segment = segment_in(&bytes, &name, sizes);
    Ok(segment
        .inspect_err(|why| report.problem("damaged_segment", format!("{key} is left out: {why}")))
        .ok())
}

/// The segment that a manifest describes, if that fits the names and sizes of its objects.
pub(super) fn segment_in(
    manifest: &[u8],
    name: &ParsedName,
    sizes: Sizes,
) -> Result<RemoteSegment, String> {
    let Manifest { chunks, indexes, segment, .. } =
        Manifest::decode(manifest).map_err(|it| it.0)?;
    let (id, segment) = segment.ok_or("it does not describe its segment")?;
    if id != name.id || segment.start != name.start {
        return Err(format!("it describes {id}, from offset {}", segment.start));
    }
    let [log_bytes, index_bytes] =
        [ObjectKind::Log, ObjectKind::Indexes].map(|it| sizes.of(it).unwrap_or(0));
    if log_bytes != chunks.stored_bytes() || index_bytes < indexes.end() {
        return Err(format!(
            "its records and indexes have {log_bytes} and {index_bytes} bytes instead of {} and {}",
            chunks.stored_bytes(),
            indexes.end()
        ));
    }
    Ok(RemoteSegment { custom: sizes.total().map(custom_bytes), ..segment })
}

/// The manifests of one partition that are read at a time.
pub(super) const MANIFESTS_MAX: usize = 16;
