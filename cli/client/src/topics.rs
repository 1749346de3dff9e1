//! Creates and deletes topics, adds partitions and deletes records.

use anyhow::{Context, Result};
use lean::SortedMap;
use operations::words;
use wire::error_code::ErrorCode;
use wire::msg::create_partitions::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsResponse,
    CreatePartitionsTopic,
};
use wire::msg::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};
use wire::primitives::Uuid;

pub use connection::NewTopic;

use crate::cluster::Cluster;
use crate::conn::{Rejection, check_with};
use crate::partitions::{TopicPartition, by_topic};

/// What else is lost with the records of a topic, if it is the schema registry's.
#[must_use]
pub fn schema_loss(topic: &str) -> Option<&'static str> {
    (topic == "_schemas").then_some(
        "_schemas is the schema registry's topic. Without its schemas, records that use them cannot be \
         decoded, and their ids may be given to other schemas.",
    )
}

/// A sentence that says whether a topic that is deleted now can come back.
pub fn way_back(cluster: &mut Cluster) -> String {
    let request =
        ManageTierRequest { action: action::LIST_DELETED, is_dry_run: true, ..Default::default() };
    let response: Result<ManageTierResponse> = cluster.any().call(&request);
    let response = response.unwrap_or_default();
    match response.counts.iter().find(|it| it.name == "grace_ms").map(|it| it.value) {
        Some(ms @ 1..) => format!(
            "For {}, `odradek topic undelete` can bring it back, unless a disk needs the space.",
            words::span(ms)
        ),
        None if response.error_code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED.0 => {
            "Only an administrator may be able to bring it back.".to_owned()
        }
        _ => "This cannot be undone.".to_owned(),
    }
}

/// Creates a topic.
pub fn create(cluster: &mut Cluster, new: &NewTopic<'_>) -> Result<()> {
    cluster.any().create_topic(new, TIMEOUT_MS)
}

/// Deletes a topic and all its records.
pub fn delete(cluster: &mut Cluster, name: &str) -> Result<()> {
    delete_exactly(cluster, name, Uuid::ZERO)
}

/// Like [`delete`], but spares a newer topic of the same name, unless `topic_id` is zero.
pub fn delete_exactly(cluster: &mut Cluster, name: &str, topic_id: Uuid) -> Result<()> {
    cluster.any().delete_topic(name, topic_id, TIMEOUT_MS)
}

/// Adds partitions until there are `count`. `brokers_of_new`, unless empty, gives their replicas.
pub fn grow(
    cluster: &mut Cluster,
    topic: &str,
    count: i32,
    brokers_of_new: &[Vec<i32>],
) -> Result<()> {
    let assignments = brokers_of_new.iter();
    let assignments =
        assignments.map(|brokers| CreatePartitionsAssignment { broker_ids: brokers.into() });
    let assignments = assignments.collect::<Vec<_>>();
    let topics = [CreatePartitionsTopic {
        name: topic,
        count,
        assignments: (!assignments.is_empty()).then(|| assignments.into()),
    }];
    let request = CreatePartitionsRequest {
        topics: (&topics).into(),
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
    };
    let response: CreatePartitionsResponse<'_> = cluster.any().call(&request)?;
    let result = response.results.first().context(SILENCE)?;
    check_with(result.error_code, result.error_message, &format!("topic {topic}"))
}

/// Deletes the records before these offsets (−1 deletes all). Returns the new low watermark or the
/// error for each partition.
pub fn delete_records(
    cluster: &mut Cluster,
    before: &SortedMap<TopicPartition, i64>,
) -> Result<SortedMap<TopicPartition, Result<i64, Rejection>>> {
    let names: Vec<&str> = before.keys().map(|at| &*at.topic).collect();
    let topics = cluster.topics_of(names)?;
    let mut outcomes = SortedMap::new();
    let mut leaders: SortedMap<i32, Vec<(&TopicPartition, i64)>> = SortedMap::new();
    for (at, &offset) in before {
        match topics.get(&at.topic).and_then(|topic| topic.partition(at.partition)) {
            Some(partition) => leaders.entry(partition.leader).or_default().push((at, offset)),
            None => {
                let gone = Rejection::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0, None);
                outcomes.insert(at.clone(), Err(gone));
            }
        }
    }
    for (leader, wanted) in leaders {
        let topics = by_topic(wanted).into_iter().map(|(name, of)| {
            let of = of.into_iter();
            let partitions = of.map(|(partition_index, offset)| DeleteRecordsPartition {
                partition_index,
                offset,
            });
            DeleteRecordsTopic { name, partitions: partitions.collect::<Vec<_>>().into() }
        });
        let request = DeleteRecordsRequest {
            topics: topics.collect::<Vec<_>>().into(),
            timeout_ms: TIMEOUT_MS,
        };
        let response: DeleteRecordsResponse<'_> = cluster.broker(leader)?.call(&request)?;
        for topic in &response.topics {
            outcomes.extend(topic.partitions.iter().map(|it| {
                let outcome = match ErrorCode(it.error_code) {
                    ErrorCode::NONE => Ok(it.low_watermark),
                    _ => Err(Rejection::new(it.error_code, None)),
                };
                (TopicPartition::new(topic.name, it.partition_index), outcome)
            }));
        }
    }
    Ok(outcomes)
}

const SILENCE: &str = "the broker's response has no entry for the topic";

const TIMEOUT_MS: i32 = 30_000;
