//! Copies remote segments to another topic, with the steps and records of an [upload](crate::upload). So the
//! sweeper and a purge find what an interrupted copy leaves.

use std::ops::Range;
use std::time::Duration;

use engine::buf::Slice;
use engine::tier::Purpose;
use engine::tier::manifest::Manifest;
use engine::tier::names::ObjectNames;
use engine::tier::record::{MetadataRecord, RemoteSegment, SegmentId, SegmentState, custom_bytes};
use futures_util::{StreamExt, TryStreamExt, stream};
use net_core::calls::Failure;
use operations::words;
use replication::controller::restore::Undelete;
use wire::primitives::Uuid;

use crate::check::Ledgers;
use crate::delete::{ATTEMPTS, update};
use crate::folder::failed;
use crate::manage::Job;
use crate::metadata_log;
use crate::restore::apply::persist;

/// Copies those `originals`, each with its partition, that have no finished copy yet. `old` is the name that their topic
/// had.
pub(super) async fn run(
    job: Job<'_>,
    undelete: &Undelete,
    old: &str,
    originals: &[(i32, RemoteSegment)],
    ledgers: &mut Ledgers,
) -> Result<(), String> {
    let (copier, segments) =
        (Copier { job, undelete, old }, uncopied(undelete, originals, ledgers));
    let total = segments.len();
    let copies = stream::iter(segments).enumerate().map(|(nth, (partition, segment))| {
        job.report.progress(format!("copying the segments: {nth} of {total}"));
        copier.copy(partition, segment)
    });
    copies.buffer_unordered(SEGMENTS_AT_ONCE).try_collect::<()>().await?;
    job.report.count("copied_segments", total);
    // The replicas will trust only the records.
    super::read_records(job, ledgers).await?;
    match uncopied(undelete, originals, ledgers).len() {
        0 => Ok(()),
        count => {
            let copies = words::count(count, "copied segment was", "copied segments were");
            Err(format!("{copies} deleted meanwhile"))
        }
    }
}

fn uncopied<'a>(
    undelete: &Undelete,
    originals: &'a [(i32, RemoteSegment)],
    ledgers: &Ledgers,
) -> Vec<(i32, &'a RemoteSegment)> {
    let lacks_copy = |(partition, old): &&(i32, RemoteSegment)| {
        let catalog = ledgers.catalog(undelete.copy, *partition);
        let mut copies = catalog.into_iter().flat_map(|it| it.holding(old.end));
        !copies.any(|it| (it.start, it.end, &it.epochs) == (old.start, old.end, &old.epochs))
    };
    originals.iter().filter(lacks_copy).map(|(partition, old)| (*partition, old)).collect()
}

#[derive(Clone, Copy)]
struct Copier<'a> {
    job: Job<'a>,
    undelete: &'a Undelete,
    old: &'a str,
}

impl Copier<'_> {
    async fn copy(self, partition: i32, original: &RemoteSegment) -> Result<(), String> {
        let (Job { core, tier, .. }, Undelete { source, copy, name }) = (self.job, self.undelete);
        self.check().await?;
        let from = ObjectNames::of(&tier.config.prefix, self.old, *source, partition, original);
        let manifest = Manifest::decode(&self.get(&from.manifest, 0..Manifest::BYTES_MAX).await?);
        let manifest = manifest.map_err(|why| format!("cannot use {}: {why}", from.manifest))?;
        let index_bytes = tier.retry(ATTEMPTS, async |store| store.head(&from.indexes).await).await;
        let index_bytes = index_bytes.map_err(|error| failed("read", &from.indexes, &error))?;
        let log_bytes = manifest.chunks.stored_bytes();

        let mut id = SegmentId { topic: name.clone(), topic_id: *copy, partition, id: Uuid::ZERO };
        core.rt.fill_random(&mut id.id.0);
        let (broker, event_ms) = (core.node.id.0, core.rt.wall_ms());
        let mut segment = RemoteSegment { id: id.id, broker, custom: None, ..original.clone() };
        let to = ObjectNames::of_id(&tier.config.prefix, &id, &segment);
        // The copy keeps its time, by which a restore would otherwise prefer an unfinished copy to its namesakes.
        let manifest =
            Manifest { segment: Some((id.clone(), segment.clone())), ..manifest }.encode();
        if log_bytes > tier.config.part_bytes as u64 {
            let begun = tier.retry(ATTEMPTS, async |store| store.begin_upload(&to.log).await).await;
            segment.upload = Some(begun.map_err(|error| failed("write", &to.log, &error))?.into());
        }
        let started = RemoteSegment { event_ms, ..segment.clone() };
        self.record(MetadataRecord::Segment { id: id.clone(), segment: started }).await?;
        self.copy_object(&from.log, &to.log, log_bytes, segment.upload.as_deref()).await?;
        self.copy_object(&from.indexes, &to.indexes, index_bytes, None).await?;
        segment.custom = Some(custom_bytes(log_bytes + index_bytes + manifest.len() as u64));
        let (key, body) = (&to.manifest, vec![Slice::from_vec(manifest)]);
        let put = core.change_manifest(async |store| store.put(key, body.clone()).await);
        put.await.map_err(|why| format!("cannot write {key}: {why}"))?;
        self.record(update(core, &id, &segment, SegmentState::CopyFinished)).await
    }

    /// Copies in parts if there is an `upload`.
    async fn copy_object(
        self,
        from: &str,
        to: &str,
        bytes: u64,
        upload: Option<&str>,
    ) -> Result<(), String> {
        let tier = self.job.tier;
        let part_bytes = upload.map_or(bytes.max(1), |_| tier.config.part_bytes as u64);
        let mut parts = Vec::new();
        for at in (0..bytes.div_ceil(part_bytes).max(1)).map(|nth| nth * part_bytes) {
            let len = part_bytes.min(bytes - at);
            self.throttle(len).await?;
            let _memory = tier.memory.reserve(Purpose::Upload, net_core::core::size(len)).await;
            let body = vec![self.get(from, at..at + len).await?];
            if body[0].len() as u64 != len {
                return Err(format!("{from} has fewer than its {bytes} bytes"));
            }
            self.check().await?;
            let index = parts.len();
            let put = tier.retry(ATTEMPTS, async |store| match upload {
                Some(upload) => store.put_part(to, upload, index, at, body.clone()).await,
                None => store.put(to, body.clone()).await.map(|()| String::new()),
            });
            parts.push(put.await.map_err(|error| failed("write", to, &error))?);
        }
        let Some(upload) = upload else { return Ok(()) };
        let complete = tier
            .retry(ATTEMPTS, async |store| store.complete_upload(to, upload, parts.clone()).await);
        complete.await.map_err(|error| failed("write", to, &error))
    }

    /// Shares `remote.log.manager.copy.max.bytes.per.second` with the uploads.
    async fn throttle(self, bytes: u64) -> Result<(), String> {
        let core = self.job.core;
        let (rate, now) = (core.config().tier_settings().copy_limit(), core.rt.now());
        if rate < i64::MAX as u64 {
            let limit =
                core.node.client_usage.accounts.of_replicas(now, rate as f64, "remote copy");
            let until = now + limit.account.owed(now);
            limit.account.charge(now, limit.cost(bytes as f64));
            while core.rt.now() < until && core.config().tier_settings().copy_limit() == rate {
                self.check().await?;
                core.rt.sleep_until(until.min(core.rt.now() + QUOTA_CHECK)).await;
            }
        }
        Ok(())
    }

    async fn check(self) -> Result<(), String> {
        let core = self.job.core;
        if core.is_draining() {
            return Err("this broker is shutting down".to_owned());
        }
        if core.with_image(|it| Undelete::of(it, self.undelete.copy)).is_none() {
            return Err("a purge or another undelete of the topic has ended this one".to_owned());
        }
        Ok(core.check_fence().await?)
    }

    async fn get(self, key: &str, bytes: Range<u64>) -> Result<Slice, String> {
        let get = self.job.tier.retry(ATTEMPTS, async |store| store.get(key, bytes.clone()).await);
        get.await.map_err(|error| failed("read", key, &error))
    }

    async fn record(self, record: MetadataRecord) -> Result<(), String> {
        let (job, records) = (self.job, [record]);
        let append =
            async || metadata_log::append(job.core, &records).await.map_err(Failure::network);
        persist(job, append).await.map(drop).map_err(|failure| failure.to_string())
    }
}

const SEGMENTS_AT_ONCE: usize = 4;
const QUOTA_CHECK: Duration = Duration::from_secs(1);
