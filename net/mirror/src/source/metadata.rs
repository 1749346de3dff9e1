//! What a source's Metadata response says.

use engine::ids::{BrokerId, LeaderEpoch, TopicId};
use net_core::peer::Endpoint;
use wire::error_code::ErrorCode;
use wire::msg::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponsePartition,
    MetadataResponseTopic,
};

/// A source's brokers, and some or all of its topics.
#[derive(Clone, Debug, Default)]
pub struct SourceMetadata {
    pub cluster_id: String,
    pub brokers: Vec<(BrokerId, Endpoint)>,
    pub topics: Vec<TopicMetadata>,
}

/// A topic of the source.
#[derive(Clone, Debug)]
pub struct TopicMetadata {
    pub name: String,
    /// Zero if the source has no topic ids.
    pub id: TopicId,
    pub error: ErrorCode,
    pub is_internal: bool,
    /// Sorted by index.
    pub partitions: Vec<PartitionMetadata>,
}

/// A partition of the source.
#[derive(Clone, Copy, Debug)]
pub struct PartitionMetadata {
    pub index: i32,
    pub leader: Option<BrokerId>,
    /// −1 if the source gives none.
    pub leader_epoch: LeaderEpoch,
}

impl SourceMetadata {
    pub(super) fn of(response: &MetadataResponse<'_>) -> Self {
        let brokers = response.brokers.iter().take(BROKERS_MAX).filter_map(|it| {
            let endpoint = Endpoint { host: it.host.to_owned(), port: it.port.try_into().ok()? };
            Some((BrokerId(it.node_id), endpoint))
        });
        Self {
            cluster_id: response.cluster_id.unwrap_or_default().to_owned(),
            brokers: brokers.collect(),
            topics: response.topics.iter().map(|it| topic(&it)).collect(),
        }
    }
}

fn topic(topic: &MetadataResponseTopic<'_>) -> TopicMetadata {
    let mut partitions: Vec<_> = topic.partitions.iter().map(|it| partition(&it)).collect();
    partitions.sort_by_key(|it| it.index);
    TopicMetadata {
        name: topic.name.unwrap_or_default().to_owned(),
        id: TopicId(topic.topic_id),
        error: ErrorCode(topic.error_code),
        is_internal: topic.is_internal,
        partitions,
    }
}

fn partition(partition: &MetadataResponsePartition<'_>) -> PartitionMetadata {
    PartitionMetadata {
        index: partition.partition_index,
        leader: (partition.leader_id >= 0).then_some(BrokerId(partition.leader_id)),
        leader_epoch: LeaderEpoch(partition.leader_epoch),
    }
}

/// A request that creates no topic. `None` stands for all topics.
pub(super) fn request<'a>(topics: Option<&[&'a str]>) -> MetadataRequest<'a> {
    let named = |name: &&'a str| MetadataRequestTopic { name: Some(*name), ..Default::default() };
    MetadataRequest {
        topics: topics.map(|names| names.iter().map(named).collect::<Vec<_>>().into()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    }
}

const BROKERS_MAX: usize = 4096;
