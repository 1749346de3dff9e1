//! Gives share groups the start offsets that they had in the deleted topic. Their coordinators still have those under
//! its old id.

use engine::ids::{BrokerId, TopicId};
use lean::{SortedMap, SortedSet};
use net_broker::coordinator::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, partition_of};
use net_core::calls::Failure;
use replication::controller::kept::Deleted;
use wire::msg::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use wire::msg::list_groups::{ListGroupsRequest, ListGroupsResponse};
use wire::msg::read_share_group_state_summary::{
    PartitionData, ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
    ReadStateSummaryData,
};
use wire::record::backup::{BackupGroup, BackupOffset};

use crate::manage::Task;
use crate::restore::apply::{leader, persist};
use crate::restore::groups;

/// Fails if a share group that has read the topic has members, because it could not be given its start offsets.
pub(super) async fn check(task: Task<'_>, deleted: &Deleted) -> Result<(), String> {
    if task.core.image().topics().named(SHARE_GROUP_STATE).is_none() {
        return Ok(());
    }
    let partitions = i32::try_from(deleted.partitions).unwrap_or(i32::MAX);
    // A coordinator that fails must not keep the records away. It keeps the undelete from ending instead.
    for (id, has_members) in share_groups(task).await.unwrap_or_default() {
        if has_members
            && starts(task, &id, deleted.id, partitions).await.is_ok_and(|it| !it.is_empty())
        {
            return Err(format!(
                "share group {id} has read topic {}, and gets its start offsets back only while it has no members; \
                 stop all its consumers, also those of other topics, and repeat the command",
                deleted.name
            ));
        }
    }
    Ok(())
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
    let (partitions, mut found) =
        (i32::try_from(deleted.partitions).unwrap_or(i32::MAX), Vec::new());
    let ends = replication::controller::restore::known_ends(&task.core.image(), heir);
    for (group_id, _) in persist(task, async || share_groups(task).await).await.map_err(failed)? {
        let starts = async |topic| {
            persist(task, async || starts(task, &group_id, topic, partitions).await)
                .await
                .map_err(failed)
        };
        let mut old = starts(deleted.id).await?;
        if old.is_empty() {
            continue;
        }
        for (partition, end) in &ends {
            if let Some(start) = old.get_mut(partition) {
                *start = (*start).min(*end);
            }
        }
        // An earlier attempt may have restored the group, which may have gone on since.
        let new = starts(heir).await?;
        let is_ahead = old.iter().any(|(partition, start)| new.get(partition) > Some(start));
        if is_ahead {
            let text = format!(
                "share group {group_id} already reads the topic, and may have skipped records; to give it its old \
                 start offsets, reset it by partition to {old:?}"
            );
            task.report.problem("group_left_out", text);
            continue;
        }
        old.retain(|partition, start| new.get(partition) != Some(start));
        let offset = |(partition, offset)| BackupOffset {
            topic_id: heir.0,
            partition,
            offset,
            ..Default::default()
        };
        let offsets: Vec<_> = old.into_iter().map(offset).collect();
        if !offsets.is_empty() {
            found.push(BackupGroup { group_id, is_share_group: true, offsets });
        }
    }
    groups::restore(task, &found).await
}

/// For each share group, whether it has members.
async fn share_groups(task: Task<'_>) -> Result<SortedMap<String, bool>, Failure> {
    let (image, mut ids) = (task.core.image(), SortedMap::new());
    let Some(topic) = image.topics().named(CONSUMER_OFFSETS) else { return Ok(ids) };
    let leaders = topic.partitions().map(|(partition, _)| leader(task, topic.id, partition.0));
    for broker in leaders.collect::<Result<SortedSet<_>, _>>()? {
        if task.core.authorizer.is_on() {
            check_sees_all(task, broker).await?;
        }
        let request =
            ListGroupsRequest { types_filter: vec!["share"].into(), ..Default::default() };
        let frame = task.core.send(broker, &request).await?;
        let listed: ListGroupsResponse<'_> = frame.read().map_err(Failure::network)?;
        Failure::check(listed.error_code)?;
        ids.extend(
            listed.groups.iter().map(|it| (it.group_id.to_owned(), it.group_state != "Empty")),
        );
    }
    Ok(ids)
}

/// Without DESCRIBE on the cluster, ListGroups leaves groups out and reports no error. This request does.
async fn check_sees_all(task: Task<'_>, broker: BrokerId) -> Result<(), Failure> {
    let request = DescribeLogDirsRequest { topics: Some(Vec::new().into()), ..Default::default() };
    let frame = task.core.send(broker, &request).await?;
    let response: DescribeLogDirsResponse<'_> = frame.read().map_err(Failure::network)?;
    let remedy = "make the brokers' principal a super user, or give it DESCRIBE on the cluster and READ on \
                  the share groups and the topic";
    Failure::check(response.error_code).map_err(|it| Failure::new(it.code, remedy))
}

/// The start offsets that a group has in a topic, by partition.
async fn starts(
    task: Task<'_>,
    group_id: &str,
    topic: TopicId,
    partitions: i32,
) -> Result<SortedMap<i32, i64>, Failure> {
    let (image, mut starts) = (task.core.image(), SortedMap::new());
    let Some(states) = image.topics().named(SHARE_GROUP_STATE) else { return Ok(starts) };
    let mut by_broker = SortedMap::<BrokerId, Vec<_>>::new();
    for partition in 0..partitions {
        let shard =
            partition_of(&format!("{group_id}:{topic}:{partition}"), states.partition_count());
        let wanted = PartitionData { partition, leader_epoch: -1 };
        by_broker.entry(leader(task, states.id, shard)?).or_default().push(wanted);
    }
    for (broker, wanted) in by_broker {
        let topics =
            vec![ReadStateSummaryData { topic_id: topic.0, partitions: wanted.into() }].into();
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
