//! Gives the groups their offsets back, as an admin client would.

use engine::ids::{BrokerId, TopicId};
use futures_util::{StreamExt, TryStreamExt, stream};
use net_broker::coordinator::{CONSUMER_OFFSETS, new_topic, partition_of};
use net_core::calls::Failure;
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::msg::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponse,
};
use wire::msg::manage_tier::action;
use wire::msg::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use wire::record::backup::{BackupGroup, BackupOffset};

use super::apply::{leader, persist};
use crate::manage::Task;

pub(super) async fn restore(job: Task<'_>, groups: &[BackupGroup]) -> Result<(), String> {
    if groups.is_empty() {
        return Ok(());
    }
    job.report.progress("restoring the offsets of the groups");
    let topic = persist(job, async || offsets_topic(job).await.map_err(Failure::network)).await;
    let topic = topic.map_err(|failure| format!("cannot create {CONSUMER_OFFSETS}: {failure}"))?;
    let restored = stream::iter(groups).map(|group| restore_group(job, topic, group));
    restored.buffer_unordered(GROUPS_AT_ONCE).try_collect().await
}

/// The id of the offsets topic and its number of partitions. Creates it if it is missing.
async fn offsets_topic(Task { core, .. }: Task<'_>) -> Result<(TopicId, usize), Failure> {
    let find = |image: &Image| {
        image.topics().named(CONSUMER_OFFSETS).map(|it| (it.id, it.partition_count()))
    };
    if core.with_image(find).is_none()
        && let Some(new) =
            new_topic(CONSUMER_OFFSETS, &core.config(), &core.image(), core.broker.uptime())
    {
        core.broker.create_topic(new).await?;
    }
    core.with_image(find).ok_or(Failure::bare(ErrorCode::COORDINATOR_NOT_AVAILABLE))
}

async fn restore_group(
    job: Task<'_>,
    (topic, partitions): (TopicId, usize),
    group: &BackupGroup,
) -> Result<(), String> {
    let id = &group.group_id;
    let restored = persist(job, async || {
        let coordinator = leader(job, topic, partition_of(id, partitions))?;
        match group.is_share_group {
            true => start_shares(job, coordinator, group).await,
            false => commit(job, coordinator, group).await,
        }
    });
    // The old start offsets stay only until the undelete ends.
    let can_wait = job.request.action == action::UNDELETE;
    match restored.await {
        Err(failure) if failure.code.is_retriable() || can_wait => {
            let hint = match failure.code {
                ErrorCode::GROUP_AUTHORIZATION_FAILED | ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                    ", for which the brokers' principal needs READ on the group and the topic"
                }
                _ => "",
            };
            return Err(format!("cannot restore the offsets of group {id}{hint}: {failure}"));
        }
        // The group's members may have come back too early, which is no reason to stop halfway.
        Err(failure) => job.report.problem(
            "group_left_out",
            format!("the offsets of group {id} are rejected: {failure}"),
        ),
        Ok(()) => {}
    }
    Ok(())
}

/// The group's offsets for each topic, with its name.
fn by_topic<'a>(
    image: &'a Image,
    group: &'a BackupGroup,
) -> impl Iterator<Item = (&'a str, &'a [BackupOffset])> {
    let topics = group.offsets.chunk_by(|a, b| a.topic_id == b.topic_id);
    topics.filter_map(|offsets| {
        Some((&*image.topics().get(TopicId(offsets[0].topic_id))?.name, offsets))
    })
}

async fn commit(
    Task { core, .. }: Task<'_>,
    coordinator: BrokerId,
    group: &BackupGroup,
) -> Result<(), Failure> {
    let image = core.image();
    let topics = by_topic(&image, group).map(|(name, offsets)| {
        let partitions = offsets.iter().map(|it| OffsetCommitRequestPartition {
            partition_index: it.partition,
            committed_offset: it.offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(&it.metadata),
        });
        OffsetCommitRequestTopic {
            name,
            topic_id: offsets[0].topic_id,
            partitions: partitions.collect(),
        }
    });
    let request = OffsetCommitRequest {
        group_id: &group.group_id,
        topics: topics.collect(),
        ..Default::default()
    };
    let frame = core.send(coordinator, &request).await?;
    let response: OffsetCommitResponse<'_> = frame.read().map_err(Failure::network)?;
    for topic in &response.topics {
        topic.partitions.iter().try_for_each(|it| Failure::check(it.error_code))?;
    }
    Ok(())
}

async fn start_shares(
    Task { core, .. }: Task<'_>,
    coordinator: BrokerId,
    group: &BackupGroup,
) -> Result<(), Failure> {
    let image = core.image();
    let topics = by_topic(&image, group).map(|(topic_name, offsets)| {
        let partitions = offsets.iter().map(|it| AlterShareGroupOffsetsRequestPartition {
            partition_index: it.partition,
            start_offset: it.offset,
        });
        AlterShareGroupOffsetsRequestTopic { topic_name, partitions: partitions.collect() }
    });
    let request =
        AlterShareGroupOffsetsRequest { group_id: &group.group_id, topics: topics.collect() };
    let frame = core.send(coordinator, &request).await?;
    let response: AlterShareGroupOffsetsResponse<'_> = frame.read().map_err(Failure::network)?;
    Failure::check(response.error_code)?;
    for topic in &response.responses {
        topic.partitions.iter().try_for_each(|it| Failure::check(it.error_code))?;
    }
    Ok(())
}

const GROUPS_AT_ONCE: usize = 8;
