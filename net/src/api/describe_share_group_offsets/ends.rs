//! The high watermarks of partitions, from their leaders on this and on other brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator::share_state::TopicPartition;
use engine::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use engine::partition::{OffsetQuery, ReadBound};
use futures_util::future::{join, join_all};
use replication::image::Image;
use wire::error_code::ErrorCode;
use wire::msg::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};

use crate::api::Cx;
use crate::api::scatter::Scatter;
use crate::calls::logs::{ListOffset, ListOffsets};

/// Partitions whose leader does not respond are left out.
pub(super) async fn high_watermarks(
    cx: &Cx,
    image: &Image,
    partitions: BTreeSet<TopicPartition>,
) -> BTreeMap<TopicPartition, i64> {
    let mut by_leader: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    for at in partitions {
        let partition = image.topics().partition(TopicId(at.topic), PartitionId(at.partition));
        if let Some(leader) = partition.and_then(|partition| partition.leader) {
            by_leader.entry(leader).or_default().push(at);
        }
    }
    let own = by_leader.remove(&cx.core.node.id).unwrap_or_default();
    let others = by_leader.iter().map(async |(leader, partitions)| {
        match remote(cx, image, *leader, partitions, CONSUMER).await {
            // A node that may replicate but not describe topics gets the log end offsets.
            Err(Denied) => remote(cx, image, *leader, partitions, cx.core.node.id.0).await,
            found => found,
        }
    });
    let (own, others) = join(local(cx, &own), join_all(others)).await;
    own.into_iter().chain(others.into_iter().flatten().flatten()).collect()
}

async fn local(cx: &Cx, partitions: &[TopicPartition]) -> Vec<(TopicPartition, i64)> {
    let mut scatter = Scatter::new();
    for (slot, at) in partitions.iter().enumerate() {
        let Ok((key, home)) = cx.home(TopicId(at.topic), at.partition) else { continue };
        let (query, up_to) = (OffsetQuery::Latest, ReadBound::HighWatermark);
        let part = ListOffset { key, epoch: LeaderEpoch(-1), query, up_to, from_followers: false };
        scatter.add(home.core, slot, part);
    }
    let found = scatter.ask(cx, |parts| ListOffsets(parts.into_vec())).await.into_iter();
    found
        .filter_map(|(slot, found)| Some((partitions[slot], found.ok()?.ok()??.offset.0)))
        .collect()
}

/// This broker may not describe a topic.
struct Denied;

/// Sends ListOffsets for `partitions`, which are sorted.
async fn remote(
    cx: &Cx,
    image: &Image,
    leader: BrokerId,
    partitions: &[TopicPartition],
    replica_id: i32,
) -> Result<Vec<(TopicPartition, i64)>, Denied> {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(|all| {
        let partitions = all.iter().map(|at| ListOffsetsPartition {
            partition_index: at.partition,
            current_leader_epoch: -1,
            timestamp: LATEST,
        });
        let name = &image.topics().get(TopicId(all[0].topic))?.name;
        Some(ListOffsetsTopic { name, partitions: partitions.collect() })
    });
    let request = ListOffsetsRequest { replica_id, topics: topics.collect(), ..Default::default() };
    let (peers, mut ends) = (&cx.core.peers, Vec::new());
    let Some(endpoint) = peers.broker_endpoint(leader) else { return Ok(ends) };
    let Ok(frame) = peers.brokers.ask(&endpoint, &request, TIMEOUT).await else { return Ok(ends) };
    let Ok(response) = frame.read::<ListOffsetsResponse<'_>>() else { return Ok(ends) };
    for topic in &response.topics {
        let Some(known) = image.topics().named(topic.name) else { continue };
        for found in &topic.partitions {
            let at = TopicPartition { topic: known.id.0, partition: found.partition_index };
            match ErrorCode(found.error_code) {
                ErrorCode::NONE if found.offset >= 0 => ends.push((at, found.offset)),
                ErrorCode::TOPIC_AUTHORIZATION_FAILED => return Err(Denied),
                _ => {}
            }
        }
    }
    Ok(ends)
}

/// The timestamp that stands for the latest offset.
const LATEST: i64 = -1;
/// The replica id of a client.
const CONSUMER: i32 = -1;
/// How long a leader may take to respond.
const TIMEOUT: Duration = Duration::from_secs(5);
