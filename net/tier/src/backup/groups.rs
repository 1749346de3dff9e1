//! Reads the offsets of all groups, as a client would: their coordinators may be Apache Kafka's.

use engine::ids::{BrokerId, LeaderEpoch};
use lean::{SortedMap, SortedSet};
use net_broker::coordinator::CONSUMER_OFFSETS;
use net_core::calls::Failure;
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::msg::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponse,
};
use wire::msg::list_groups::{ListGroupsRequest, ListGroupsResponse};
use wire::msg::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse};
use wire::primitives::Uuid;
use wire::record::backup::{BackupGroup, BackupOffset};

use crate::TierCore;

/// Reads the groups of one coordinator.
struct Gathering<'a> {
    core: &'a TierCore,
    image: &'a Image,
    broker: BrokerId,
    groups: &'a mut SortedMap<String, BackupGroup>,
}

/// The groups that have offsets, and why some may be missing.
pub(super) async fn gather(
    core: &TierCore,
    image: &Image,
) -> (SortedMap<String, BackupGroup>, Option<String>) {
    let (mut groups, mut failure) = (SortedMap::new(), None);
    let partitions =
        image.topics().named(CONSUMER_OFFSETS).into_iter().flat_map(|it| it.partitions());
    for leader in partitions.map(|(_, it)| it.leader).collect::<SortedSet<_>>() {
        let Some(broker) = leader else {
            failure = Some(format!("a partition of {CONSUMER_OFFSETS} has no leader"));
            continue;
        };
        if let Err(error) = (Gathering { core, image, broker, groups: &mut groups }).run().await {
            failure = Some(format!("broker {broker}: {error}"));
        }
    }
    // A broker lists no group of a partition that it has just lost, and reports no error.
    match core.broker.controller.current_image().await {
        Ok(now) if leader_epochs(&now) == leader_epochs(image) => {}
        Ok(_) => failure = Some(format!("a leader of {CONSUMER_OFFSETS} has changed meanwhile")),
        Err(error) => failure = Some(error.to_string()),
    }
    (groups, failure)
}

fn leader_epochs(image: &Image) -> Vec<LeaderEpoch> {
    let topic = image.topics().named(CONSUMER_OFFSETS);
    topic.into_iter().flat_map(|it| it.partitions()).map(|(_, it)| it.leader_epoch).collect()
}

impl Gathering<'_> {
    async fn run(mut self) -> Result<(), Failure> {
        let frame = self.core.send(self.broker, &ListGroupsRequest::default()).await?;
        let listed: ListGroupsResponse<'_> = frame.read().map_err(Failure::network)?;
        let mut outcome = Failure::check(listed.error_code);
        let ids = |is_share: bool| -> Vec<&str> {
            let groups = listed.groups.iter();
            let groups =
                groups.filter(|it| it.group_type.eq_ignore_ascii_case("share") == is_share);
            groups.map(|it| it.group_id).collect()
        };
        for ids in ids(false).chunks(GROUPS_PER_REQUEST) {
            outcome = outcome.and(self.committed(ids).await?);
        }
        for ids in ids(true).chunks(GROUPS_PER_REQUEST) {
            outcome = outcome.and(self.share_starts(ids).await?);
        }
        outcome
    }

    /// The inner error is that of a group, after which the others are still read.
    async fn committed(&mut self, ids: &[&str]) -> Result<Result<(), Failure>, Failure> {
        let all =
            |&group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
        let request =
            OffsetFetchRequest { groups: ids.iter().map(all).collect(), ..Default::default() };
        let frame = self.core.send(self.broker, &request).await?;
        let response: OffsetFetchResponse<'_> = frame.read().map_err(Failure::network)?;
        let mut outcome = Ok(());
        for group in &response.groups {
            let (mut offsets, mut code) = (Vec::new(), group.error_code);
            for topic in &group.topics {
                let Some(topic_id) = self.id_of(topic.name, topic.topic_id) else { continue };
                for it in &topic.partitions {
                    code = if it.error_code == 0 { code } else { it.error_code };
                    let (partition, offset) = (it.partition_index, it.committed_offset);
                    let metadata = it.metadata.unwrap_or_default().to_owned();
                    offsets.push(BackupOffset { topic_id, partition, offset, metadata });
                }
            }
            outcome = outcome.and(self.add(group.group_id, false, code, offsets));
        }
        Ok(outcome)
    }

    async fn share_starts(&mut self, ids: &[&str]) -> Result<Result<(), Failure>, Failure> {
        let all = |&group_id| DescribeShareGroupOffsetsRequestGroup { group_id, topics: None };
        let request = DescribeShareGroupOffsetsRequest { groups: ids.iter().map(all).collect() };
        let frame = self.core.send(self.broker, &request).await?;
        let response: DescribeShareGroupOffsetsResponse<'_> =
            frame.read().map_err(Failure::network)?;
        let mut outcome = Ok(());
        for group in &response.groups {
            let (mut offsets, mut code) = (Vec::new(), group.error_code);
            for topic in &group.topics {
                let Some(topic_id) = self.id_of(topic.topic_name, topic.topic_id) else { continue };
                for it in &topic.partitions {
                    code = if it.error_code == 0 { code } else { it.error_code };
                    let (partition, offset) = (it.partition_index, it.start_offset);
                    offsets.push(BackupOffset {
                        topic_id,
                        partition,
                        offset,
                        metadata: String::new(),
                    });
                }
            }
            outcome = outcome.and(self.add(group.group_id, true, code, offsets));
        }
        Ok(outcome)
    }

    /// A response names a topic by id or by name, depending on its version.
    fn id_of(&self, name: &str, id: Uuid) -> Option<Uuid> {
        if id.is_zero() { Some(self.image.topics().named(name)?.id.0) } else { Some(id) }
    }

    fn add(
        &mut self,
        id: &str,
        is_share_group: bool,
        code: i16,
        mut offsets: Vec<BackupOffset>,
    ) -> Result<(), Failure> {
        // The group was deleted since it was listed.
        if ErrorCode(code) == ErrorCode::GROUP_ID_NOT_FOUND {
            return Ok(());
        }
        Failure::check(code).map_err(|it| Failure::new(it.code, format!("group {id}: {it}")))?;
        offsets.retain(|it| it.offset >= 0);
        offsets.sort_by_key(|it| (it.topic_id, it.partition));
        if !offsets.is_empty() {
            let group = BackupGroup { group_id: id.to_owned(), is_share_group, offsets };
            self.groups.insert(id.to_owned(), group);
        }
        Ok(())
    }
}

const GROUPS_PER_REQUEST: usize = 20;
