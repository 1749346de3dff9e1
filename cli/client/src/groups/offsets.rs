//! Fetches, commits and deletes the offsets of a group.

use anyhow::Result;
use lean::SortedMap;
use wire::error_code::ErrorCode;
use wire::msg::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse,
};
use wire::msg::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
    OffsetDeleteResponse,
};
use wire::msg::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse};

use super::{Committer, GroupOffset, Outcomes, ShareProgress, is_coordinator_error};
use crate::conn::{Conn, check_code, is_broken};
use crate::partitions::{TopicPartition, by_topic};

pub(super) fn fetch(
    conn: &mut Conn,
    group: &str,
    member: Option<&Committer<'_>>,
) -> Result<SortedMap<TopicPartition, GroupOffset>> {
    let groups = [OffsetFetchRequestGroup {
        group_id: group,
        member_id: member.filter(|by| !by.member_id.is_empty()).map(|by| by.member_id),
        member_epoch: member.map_or(-1, |by| by.epoch),
        topics: None,
    }];
    let old = conn.version::<OffsetFetchRequest<'_>>()? < 8;
    let request = match old {
        true => OffsetFetchRequest { group_id: group, topics: None, ..Default::default() },
        false => OffsetFetchRequest { groups: (&groups).into(), ..Default::default() },
    };
    let response: OffsetFetchResponse<'_> = conn.call_at_most(VERSION_OF_NAMES, &request)?;
    check_code(response.error_code, None)?;
    let mut offsets = SortedMap::new();
    for topic in &response.topics {
        offsets.extend(topic.partitions.iter().map(|it| {
            let (offset, leader_epoch) = (it.committed_offset, it.committed_leader_epoch);
            let at = TopicPartition::new(topic.name, it.partition_index);
            (at, GroupOffset { offset, leader_epoch })
        }));
    }
    for found in &response.groups {
        check_code(found.error_code, None)?;
        for topic in &found.topics {
            offsets.extend(topic.partitions.iter().map(|it| {
                let (offset, leader_epoch) = (it.committed_offset, it.committed_leader_epoch);
                let at = TopicPartition::new(topic.name, it.partition_index);
                (at, GroupOffset { offset, leader_epoch })
            }));
        }
    }
    offsets.retain(|_, committed| committed.offset >= 0);
    Ok(offsets)
}

/// The committed offsets of several groups. A group whose offsets cannot be read is left out.
pub(super) fn fetch_many(
    conn: &mut Conn,
    groups: &[&str],
) -> Result<SortedMap<String, SortedMap<TopicPartition, ShareProgress>>> {
    let start = |offset: i64| ShareProgress { offset: Some(offset), backlog: None };
    let mut all = SortedMap::new();
    if conn.version::<OffsetFetchRequest<'_>>()? < 8 {
        for group in groups {
            match fetch(conn, group, None) {
                Ok(found) => {
                    let found = found.into_iter().map(|(at, it)| (at, start(it.offset)));
                    all.insert((*group).to_owned(), found.collect());
                }
                Err(error) if is_broken(&error) => return Err(error),
                Err(_) => {}
            }
        }
        return Ok(all);
    }
    let wanted = groups.iter().map(|&group_id| OffsetFetchRequestGroup {
        group_id,
        member_id: None,
        member_epoch: -1,
        topics: None,
    });
    let request = OffsetFetchRequest { groups: wanted.collect(), ..Default::default() };
    let response: OffsetFetchResponse<'_> = conn.call_at_most(VERSION_OF_NAMES, &request)?;
    for found in response.groups.iter().filter(|it| it.error_code == 0) {
        let mut offsets = SortedMap::new();
        for topic in &found.topics {
            for it in topic.partitions.iter().filter(|it| it.committed_offset >= 0) {
                let at = TopicPartition::new(topic.name, it.partition_index);
                offsets.insert(at, start(it.committed_offset));
            }
        }
        all.insert(found.group_id.to_owned(), offsets);
    }
    Ok(all)
}

pub(super) fn commit(
    conn: &mut Conn,
    group: &str,
    by: &Committer<'_>,
    offsets: &SortedMap<TopicPartition, i64>,
    epoch: &dyn Fn(&TopicPartition, i64) -> Option<i32>,
) -> Result<Outcomes> {
    let partition = |(partition_index, (committed_offset, committed_leader_epoch))| {
        OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            committed_leader_epoch,
            committed_metadata: Some(""),
        }
    };
    let offsets =
        offsets.iter().map(|(at, &offset)| (at, (offset, epoch(at, offset).unwrap_or(-1))));
    let topics = by_topic(offsets).into_iter();
    let topics = topics.map(|(name, of)| OffsetCommitRequestTopic {
        name,
        partitions: of.into_iter().map(partition).collect::<Vec<_>>().into(),
        ..Default::default()
    });
    let request = OffsetCommitRequest {
        group_id: group,
        generation_id_or_member_epoch: by.epoch,
        member_id: by.member_id,
        group_instance_id: by.instance_id,
        topics: topics.collect::<Vec<_>>().into(),
        ..Default::default()
    };
    let response: OffsetCommitResponse<'_> = conn.call_at_most(VERSION_OF_NAMES, &request)?;
    let mut outcomes = Outcomes::new();
    for topic in &response.topics {
        for it in &topic.partitions {
            if is_coordinator_error(ErrorCode(it.error_code)) {
                check_code(it.error_code, None)?;
            }
            let at = TopicPartition::new(topic.name, it.partition_index);
            outcomes.insert(at, ErrorCode(it.error_code));
        }
    }
    Ok(outcomes)
}

pub(super) fn delete(
    conn: &mut Conn,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<Outcomes> {
    let topics = by_topic(partitions.iter().map(|at| (at, ()))).into_iter();
    let topics = topics.map(|(name, of)| {
        let of = of.into_iter();
        let partition = |(partition_index, ())| OffsetDeleteRequestPartition { partition_index };
        let partitions = of.map(partition).collect::<Vec<_>>().into();
        OffsetDeleteRequestTopic { name, partitions }
    });
    let request =
        OffsetDeleteRequest { group_id: group, topics: topics.collect::<Vec<_>>().into() };
    let response: OffsetDeleteResponse<'_> = conn.call(&request)?;
    check_code(response.error_code, None)?;
    let mut outcomes = Outcomes::new();
    for topic in &response.topics {
        outcomes.extend(topic.partitions.iter().map(|it| {
            let at = TopicPartition::new(topic.name, it.partition_index);
            (at, ErrorCode(it.error_code))
        }));
    }
    Ok(outcomes)
}

/// The last version of OffsetCommit and OffsetFetch with topic names. Later ones use topic ids.
const VERSION_OF_NAMES: i16 = 9;
