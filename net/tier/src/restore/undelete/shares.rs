//! Gives share groups the start offsets that they had in the deleted topic. Their coordinators still have those under
//! its old id, until a group has got them. So a repeated undelete sets back only the groups that began by themselves.

use std::time::Duration;

use engine::ids::{BrokerId, TopicId};
use lean::SortedMap;
use net_broker::coordinator::{SHARE_GROUP_STATE, partition_of};
use net_core::calls::Failure;
use replication::controller::kept::Deleted;
use wire::msg::delete_share_group_state::{
    self as delete, DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, DeleteStateData,
};
use wire::msg::read_share_group_state_summary::{
    PartitionData, ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
    ReadStateSummaryData,
};
use wire::record::backup::{BackupGroup, BackupOffset};

use super::members;
use crate::manage::Task;
use crate::restore::apply::{leader, persist};
use crate::restore::groups;

/// Fails if a share group that has read the topic has members, because it could not be given its start offsets.
pub(super) async fn check(task: Task<'_>, deleted: &Deleted) -> Result<(), String> {
    if task.core.image().topics().named(SHARE_GROUP_STATE).is_none() {
        return Ok(());
    }
    let partitions = i32::try_from(deleted.partitions).unwrap_or(i32::MAX);
    let running = persist(task, async || {
        for (id, has_members) in share_groups(task).await? {
            if has_members && !starts(task, &id, deleted.id, partitions).await?.is_empty() {
                return Ok(Some(id));
            }
        }
        Ok(None)
    });
    let name = &deleted.name;
    match running.await {
        Ok(None) => Ok(()),
        Ok(Some(id)) => Err(format!(
            "share group {id} has read topic {name}, and gets its start offsets back only while it has no members; \
             stop all its consumers, also those of other topics, and repeat the command"
        )),
        // The undelete then does not end until the groups have their offsets.
        Err(_) if task.request.keeps_gaps => Ok(()),
        Err(why) => Err(format!(
            "cannot find out whether running share groups would skip records of topic {name}, and only \
             --keep-gaps brings it back before they have their start offsets: {why}"
        )),
    }
}

pub(super) async fn restore(
    task: Task<'_>,
    deleted: &Deleted,
    heir: TopicId,
) -> Result<(), String> {
    if task.core.image().topics().named(SHARE_GROUP_STATE).is_none() {
        return Ok(());
    }
    let failed = |why: Failure| format!("cannot read the offsets of the share groups: {why}");
    let partitions = i32::try_from(deleted.partitions).unwrap_or(i32::MAX);
    let ends = replication::controller::restore::known_ends(&task.core.image(), heir);
    let restore_one = async |group_id: String| {
        let starts = async |topic| {
            persist(task, async || starts(task, &group_id, topic, partitions).await)
                .await
                .map_err(failed)
        };
        let old = starts(deleted.id).await?;
        if old.is_empty() {
            return Ok(());
        }
        let new = starts(heir).await?;
        let wanted =
            old.iter().map(|(index, start)| (*index, *ends.get(index).unwrap_or(start).min(start)));
        let changed = wanted.filter(|(index, start)| new.get(index) != Some(start));
        let offset = |(partition, offset)| BackupOffset {
            topic_id: heir.0,
            partition,
            offset,
            ..Default::default()
        };
        let offsets: Vec<_> = changed.map(offset).collect();
        if !offsets.is_empty() {
            let group = BackupGroup { group_id: group_id.clone(), is_share_group: true, offsets };
            groups::restore(task, &[group]).await?;
        }
        let forgotten =
            persist(task, async || forget(task, &group_id, deleted.id, partitions).await).await;
        forgotten.map_err(|why| {
            format!("cannot delete the old offsets of share group {group_id}: {why}")
        })
    };
    task.report.progress("restoring the offsets of the share groups");
    let (mut outcome, mut give_up) = (Ok(()), None);
    for (group_id, _) in persist(task, async || share_groups(task).await).await.map_err(failed)? {
        // One group's members must not keep the others from their offsets. But each group waits for a coordinator
        // that is down, so the rest is soon left to the repetition.
        let began = task.core.rt.now();
        if give_up.is_some_and(|at| began >= at) {
            break;
        }
        outcome = outcome.and(restore_one(group_id).await);
        give_up = give_up.or(outcome.is_err().then(|| began + AFTER_FAILURE_MAX));
    }
    outcome
}

/// For each share group, whether it has members.
async fn share_groups(task: Task<'_>) -> Result<SortedMap<String, bool>, Failure> {
    let groups = members::list(task, &task.core.image(), None).await?;
    Ok(groups.into_iter().map(|it| (it.message, it.kind != "Empty")).collect())
}

/// The partitions of a topic, by the broker that stores a group's state of them.
fn by_coordinator(
    task: Task<'_>,
    group_id: &str,
    topic: TopicId,
    partitions: i32,
) -> Result<SortedMap<BrokerId, Vec<i32>>, Failure> {
    let (image, mut by_broker) = (task.core.image(), SortedMap::<BrokerId, Vec<_>>::new());
    let Some(states) = image.topics().named(SHARE_GROUP_STATE) else { return Ok(by_broker) };
    for partition in 0..partitions {
        let shard =
            partition_of(&format!("{group_id}:{topic}:{partition}"), states.partition_count());
        by_broker.entry(leader(task, states.id, shard)?).or_default().push(partition);
    }
    Ok(by_broker)
}

/// Deletes a group's state in a topic.
async fn forget(
    task: Task<'_>,
    group_id: &str,
    topic: TopicId,
    partitions: i32,
) -> Result<(), Failure> {
    for (broker, wanted) in by_coordinator(task, group_id, topic, partitions)? {
        let partitions =
            wanted.into_iter().map(|partition| delete::PartitionData { partition }).collect();
        let topics = vec![DeleteStateData { topic_id: topic.0, partitions }].into();
        let frame =
            task.core.send(broker, &DeleteShareGroupStateRequest { group_id, topics }).await?;
        let response: DeleteShareGroupStateResponse<'_> = frame.read().map_err(Failure::network)?;
        for result in &response.results {
            result.partitions.iter().try_for_each(|it| Failure::check(it.error_code))?;
        }
    }
    Ok(())
}

/// The start offsets that a group has in a topic, by partition.
async fn starts(
    task: Task<'_>,
    group_id: &str,
    topic: TopicId,
    partitions: i32,
) -> Result<SortedMap<i32, i64>, Failure> {
    let mut starts = SortedMap::new();
    for (broker, wanted) in by_coordinator(task, group_id, topic, partitions)? {
        let partitions = wanted
            .into_iter()
            .map(|partition| PartitionData { partition, leader_epoch: -1 })
            .collect();
        let topics = vec![ReadStateSummaryData { topic_id: topic.0, partitions }].into();
        let frame =
            task.core.send(broker, &ReadShareGroupStateSummaryRequest { group_id, topics }).await?;
        let response: ReadShareGroupStateSummaryResponse<'_> =
            frame.read().map_err(Failure::network)?;
        for result in &response.results {
            for it in &result.partitions {
                Failure::check(it.error_code)?;
                starts.extend((it.start_offset >= 0).then_some((it.partition, it.start_offset)));
            }
        }
    }
    Ok(starts)
}

const AFTER_FAILURE_MAX: Duration = Duration::from_secs(20);
