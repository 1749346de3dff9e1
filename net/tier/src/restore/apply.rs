//! Carries out a [`Plan`].

use std::time::Duration;

use engine::ids::{BrokerId, PartitionId, ProducerId, TopicId};
use engine::producer::ProducerEntry;
use engine::tier::record::{MetadataRecord, RemoteSegment, SegmentId, SegmentState};
use futures_util::{StreamExt, TryStreamExt, stream};
use lean::SortedMap;
use net_core::calls::Failure;
use net_core::calls::metadata::RestoreMetadata;
use net_metadata::controller::link::ControllerLink;
use replication::controller::restore::{Restore, RestoreStep};
use replication::cores::PartitionKey;
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::msg::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use wire::primitives::Uuid;
use wire::record::backup::{RestoredSetting, RestoredTopic, phase};
use wire::record::metadata;

use super::partition::Log;
use super::plan::Plan;
use super::{compacted, groups};
use crate::manage::{Job, Task};
use crate::metadata_log;

/// A partition of a restored topic.
type Part<'a> = (&'a RestoredTopic, i32, &'a Log);

/// Asks the controller whether it would take a step.
pub(super) async fn validate(job: impl Into<Task<'_>>, step: RestoreStep) -> Result<(), String> {
    send(job.into(), RestoreStep { validate_only: true, ..step }).await.map(drop)
}

pub(super) async fn commit(job: impl Into<Task<'_>>, step: RestoreStep) -> Result<(), String> {
    let job = job.into();
    for rejection in send(job, step).await? {
        job.report.problem("setting_left_out", rejection);
    }
    Ok(())
}

async fn send(job: Task<'_>, step: RestoreStep) -> Result<Vec<String>, String> {
    let link = ControllerLink::of(&job.core.broker.controller);
    let sent = persist(job, async || link.forward(RestoreMetadata::of(step.clone())).await);
    let sent = sent.await.map(|outcome| outcome.map_err(Failure::from));
    let is_rejected = matches!(&sent, Ok(Err(failure)) if !failure.code.is_retriable());
    if !step.validate_only && !is_rejected {
        job.report.note_change();
    }
    match sent.flatten() {
        Err(failure) if failure.code == ErrorCode::INVALID_REPLICATION_FACTOR => {
            Err(format!("{failure} Start more brokers, or give --replication-factor."))
        }
        outcome => outcome.map_err(|failure| failure.to_string()),
    }
}

/// Repeats `attempt` while it fails as it does during a change of leader.
pub(super) async fn persist<T>(
    job: impl Into<Task<'_>>,
    mut attempt: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let core = job.into().core;
    let give_up = core.rt.now() + RETRY_TIMEOUT;
    loop {
        match attempt().await {
            Err(failure)
                if failure.code.is_retriable()
                    && core.rt.now() < give_up
                    && !core.is_draining() =>
            {
                core.rt.sleep(RETRY_PAUSE).await;
            }
            outcome => return outcome,
        }
    }
}

/// Waits until this broker's metadata shows a change that the controller has committed.
pub(super) async fn until_published(
    job: impl Into<Task<'_>>,
    shows: impl Fn(&Image) -> bool,
) -> Result<(), String> {
    let job = job.into();
    let behind =
        || Failure::network("this broker's metadata does not catch up with the controller");
    let shown = persist(job, async || job.core.with_image(&shows).then_some(()).ok_or_else(behind));
    shown.await.map_err(|failure| failure.to_string())
}

/// The leader of a partition.
pub(super) fn leader<'a>(
    job: impl Into<Task<'a>>,
    topic: TopicId,
    partition: i32,
) -> Result<BrokerId, Failure> {
    let job = job.into();
    let leader =
        job.core.with_image(|it| it.topics().partition(topic, PartitionId(partition))?.leader);
    leader.ok_or(Failure::bare(ErrorCode::LEADER_NOT_AVAILABLE))
}

/// The steps that create the topics. Each fits into one batch of the metadata log.
fn topic_steps(restore: &Restore, plan: &Plan) -> Vec<RestoreStep> {
    let (mut steps, mut room) = (Vec::<RestoreStep>::new(), 0);
    for topic in plan.topics.iter().map(|it| &it.new) {
        let starts = topic.partitions.iter().map(|it| 2 + it.start.len() / 1_000);
        let weight = 1 + topic.configs.len() + starts.sum::<usize>();
        match steps.last_mut().filter(|_| weight <= room) {
            Some(step) => step.topics.push(topic.clone()),
            None => {
                steps.push(RestoreStep {
                    topics: vec![topic.clone()],
                    ..restore.step(phase::RUNNING)
                });
                room = RECORDS_PER_STEP;
            }
        }
        room = room.saturating_sub(weight);
    }
    steps
}

/// The settings of each step. A user that this cluster has gets no old password, not even for another
/// mechanism. So the passwords of one user share a step, or a repeated restore would leave one out.
fn setting_steps(
    job: Job<'_>,
    image: &Image,
    settings: &[RestoredSetting],
) -> Vec<Vec<RestoredSetting>> {
    let (mut others, mut users) = (Vec::new(), SortedMap::<String, Vec<_>>::new());
    for setting in settings.iter().cloned() {
        match metadata::MetadataRecord::decode(&setting.record) {
            Ok((metadata::MetadataRecord::UserScramCredential(it), _)) => {
                users.entry(it.name).or_default().push(setting);
            }
            _ => others.push(setting),
        }
    }
    for (_, name, _) in image.scram().iter() {
        if users.remove(&**name).is_some() {
            let text = format!(
                "user {name} exists here and keeps its passwords, but gets the ACLs of the old one"
            );
            job.report.note("existing_user", text);
        }
    }
    let users: Vec<_> = users.into_values().collect();
    let users = users.chunks(SETTINGS_PER_STEP / 2).map(<[_]>::concat);
    users.chain(others.chunks(SETTINGS_PER_STEP).map(<[_]>::to_vec)).collect()
}

pub(super) async fn validate_topics(
    job: Job<'_>,
    restore: &Restore,
    plan: &Plan,
) -> Result<(), String> {
    for step in topic_steps(restore, plan) {
        validate(job, step).await?;
    }
    Ok(())
}

/// Stops this cluster's uploads and deletions, and then creates its metadata topic.
pub(super) async fn begin(job: Job<'_>, restore: &Restore, plan: &Plan) -> Result<(), String> {
    job.report.progress("beginning the restore");
    let next_producer_id = plan.next_producer_id;
    commit(job, RestoreStep { next_producer_id, ..restore.step(phase::RUNNING) }).await?;
    until_published(job, |image| Restore::of(image).is_some()).await?;
    let any = PartitionKey { topic: TopicId(Uuid::ZERO), partition: PartitionId(0) };
    let created = persist(job, async || {
        metadata_log::partition_for(job.core, any).await.map_err(Failure::network)
    });
    created.await.map(drop).map_err(|failure| failure.to_string())
}

/// The records come before their topics, so that no replica finds its remote segments missing. ACLs and
/// quotas come last, as they could hinder the other steps.
pub(super) async fn finish(job: Job<'_>, restore: &Restore, plan: &Plan) -> Result<(), String> {
    let parts = || {
        let logs = plan
            .topics
            .iter()
            .flat_map(|it| it.logs.iter().map(|(index, log)| (&it.new, *index, log)));
        stream::iter(logs)
    };
    job.report.progress("writing the records of the segments");
    parts()
        .map(|part| write_records(job, part))
        .buffer_unordered(PARTITIONS_AT_ONCE)
        .try_collect::<()>()
        .await?;
    job.report.progress("creating the topics");
    for step in topic_steps(restore, plan) {
        commit(job, step).await?;
    }
    let has_all = |image: &Image| {
        plan.topics.iter().all(|it| image.topics().get(TopicId(it.new.topic_id)).is_some())
    };
    until_published(job, has_all).await?;
    job.report.progress("aborting open transactions");
    parts()
        .map(|(topic, index, log)| abort_transactions(job, topic, index, log.start.producers()))
        .buffer_unordered(PARTITIONS_AT_ONCE)
        .try_collect::<()>()
        .await?;
    compacted::restore(job, restore, plan).await?;
    groups::restore(job.into(), &plan.groups).await?;
    job.report.progress("restoring configs, ACLs and quotas");
    for settings in job.core.with_image(|image| setting_steps(job, image, &plan.settings)) {
        commit(job, RestoreStep { settings, ..restore.step(phase::RUNNING) }).await?;
    }
    commit(job, restore.step(phase::DONE)).await?;
    until_published(job, |image| Restore::of(image).is_some_and(|it| it.phase != phase::RUNNING))
        .await
}

async fn write_records(job: Job<'_>, (topic, partition, log): Part<'_>) -> Result<(), String> {
    let (topic, topic_id) = (topic.name.clone(), TopicId(topic.topic_id));
    let of = SegmentId { topic, topic_id, partition, id: Uuid::ZERO };
    record_segments(job, &of, &log.segments, |_| false).await
}

/// Records that `segments` are uploaded. `of` names their partition. One that `is_announced` is not announced
/// again, which would bring it back if it has been deleted meanwhile.
pub(super) async fn record_segments(
    job: Job<'_>,
    of: &SegmentId,
    segments: &[RemoteSegment],
    is_announced: impl Fn(&RemoteSegment) -> bool,
) -> Result<(), String> {
    let core = job.core;
    for segments in segments.chunks(SEGMENTS_PER_BATCH) {
        let records = segments.iter().flat_map(|segment| {
            let (id, skipped) = (SegmentId { id: segment.id, ..of.clone() }, is_announced(segment));
            let finished =
                segment.update(&id, SegmentState::CopyFinished, core.node.id.0, core.rt.wall_ms());
            let segment =
                RemoteSegment { custom: None, event_ms: core.rt.wall_ms(), ..segment.clone() };
            [MetadataRecord::Segment { id, segment }, finished].into_iter().skip(skipped.into())
        });
        let records: Vec<_> = records.collect();
        let appended = persist(job, async || {
            metadata_log::append(core, &records).await.map_err(Failure::network)
        });
        appended.await.map_err(|failure| failure.to_string())?;
    }
    Ok(())
}

/// The open transactions' markers were in segments that never reached the store. Without a marker,
/// `read_committed` consumers would wait for ever.
pub(super) async fn abort_transactions(
    job: Job<'_>,
    topic: &RestoredTopic,
    partition: i32,
    producers: Vec<(ProducerId, ProducerEntry)>,
) -> Result<(), String> {
    let markers = producers.into_iter().map(|(id, producer)| WritableTxnMarker {
        producer_id: id.0,
        producer_epoch: producer.epoch.0,
        transaction_result: false,
        topics: vec![WritableTxnMarkerTopic {
            name: &topic.name,
            partition_indexes: vec![partition].into(),
        }]
        .into(),
        coordinator_epoch: producer.coordinator_epoch.max(0),
        transaction_version: 0,
    });
    let request = WriteTxnMarkersRequest { markers: markers.collect() };
    if request.markers.is_empty() {
        return Ok(());
    }
    let written = persist(job, async || {
        let frame =
            job.core.send(leader(job, TopicId(topic.topic_id), partition)?, &request).await?;
        let response: WriteTxnMarkersResponse<'_> = frame.read().map_err(Failure::network)?;
        for marker in &response.markers {
            for topic in &marker.topics {
                topic.partitions.iter().try_for_each(|it| Failure::check(it.error_code))?;
            }
        }
        Ok(())
    });
    written.await.map_err(|failure| {
        format!("cannot abort the transactions of {}-{partition}: {failure}", topic.name)
    })
}

const PARTITIONS_AT_ONCE: usize = 16;
/// Two records with the longest topic name have about 700 bytes.
const SEGMENTS_PER_BATCH: usize = 500;
const RECORDS_PER_STEP: usize = 2_000;
const SETTINGS_PER_STEP: usize = 500;
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
