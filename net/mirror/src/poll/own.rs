//! This cluster's side of a poll: the mirror's topics, and requests to the brokers that lead or coordinate.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use engine::ids::{BrokerId, TopicId};
use lean::{SortedMap, join_all};
use net_core::calls::Failure;
use replication::cores::PartitionKey;
use replication::image::{Image, Topic};
use replication::mirror::poll::topics::{Origin, is_followed};
use replication::mirror::{MirrorFailure, MirroredTopic, TopicState};
use wire::error_code::ErrorCode;
use wire::msg::copy_groups::{CopiedPartition, CopyGroupsRequest, CopyGroupsResponse};

use super::Poller;

/// The mirror's topics in one image.
pub(super) struct Scope {
    pub(super) image: Arc<Image>,
    /// The topics that the polls keep up to date.
    pub(super) followed: SortedMap<TopicId, OwnTopic>,
    /// The topics that have failed because their logs diverge. That may be the first sign of a recreated topic.
    pub(super) diverged: SortedMap<TopicId, OwnTopic>,
    /// Changes with every cut of one of the mirror's partitions, and when a topic is copied again after a drill.
    pub(super) cuts: i64,
}

/// A copy of a topic of the source.
pub(super) struct OwnTopic {
    pub(super) topic: Arc<Topic>,
    pub(super) entry: MirroredTopic,
}

impl OwnTopic {
    pub(super) fn origin(&self) -> Origin {
        let (topic, source_topic_id) = (self.topic.id, self.entry.source_topic_id);
        Origin { topic, source_topic_id, partitions: self.topic.partition_count() }
    }
}

impl Scope {
    pub(super) fn named(&self, name: &str) -> Option<&OwnTopic> {
        self.followed.get(&self.image.topics().named(name)?.id)
    }

    /// The partition's leader epoch, if it is being mirrored.
    pub(super) fn mirroring_epoch(&self, key: PartitionKey) -> Option<i32> {
        let own =
            self.followed.get(&key.topic).filter(|it| it.entry.state == TopicState::Mirroring)?;
        Some(own.topic.partition(key.partition)?.leader_epoch.0)
    }
}

impl Poller {
    pub(super) async fn scope(&self) -> Scope {
        let (image, mut pace) = (self.core.image(), self.core.rt.pace());
        let (mut followed, mut diverged, mut cuts) = (SortedMap::new(), SortedMap::new(), 0);
        for topic in image.topics().by_id() {
            pace.visit(1).await;
            let entry = image.mirrored_topic(topic.id).filter(|it| it.mirror == self.mirror.name);
            let Some(entry) = entry else { continue };
            for (partition, _) in topic.partitions() {
                cuts +=
                    image.mirror_cut(topic.id, partition).map_or(0, |it| 1 + i64::from(it.epoch.0));
                pace.visit(1).await;
            }
            cuts += entry.past_drill_ms().map_or(0, |it| it.end % i64::from(i32::MAX));
            if is_followed(entry.state) {
                followed.insert(topic.id, OwnTopic { topic: Arc::clone(topic), entry });
            } else if entry.state == TopicState::Failed(MirrorFailure::Diverged) {
                diverged.insert(topic.id, OwnTopic { topic: Arc::clone(topic), entry });
            }
        }
        Scope { image, followed, diverged, cuts }
    }

    /// Sends a request to a broker of this cluster, which may be this one.
    pub(super) async fn send(
        &self,
        to: BrokerId,
        request: CopyGroupsRequest,
    ) -> Result<CopyGroupsResponse, Failure> {
        let (broker_id, mirror) = (self.core.node.id.0, self.mirror.name.clone());
        let (request, peers) =
            (CopyGroupsRequest { broker_id, mirror, ..request }, &self.core.broker.peers);
        let endpoint =
            peers.broker_endpoint(to).ok_or_else(|| Failure::network("it has no listener"))?;
        let frame =
            peers.writes.call(&endpoint, &request, TIMEOUT).await.map_err(Failure::network)?;
        let response: CopyGroupsResponse = frame.read().map_err(Failure::network)?;
        Failure::check(response.error_code)?;
        if (response.groups.len(), response.offsets.len())
            != (request.groups.len(), request.partitions.len())
        {
            return Err(Failure::new(
                ErrorCode::UNKNOWN_SERVER_ERROR,
                "the response is incomplete",
            ));
        }
        Ok(response)
    }

    /// The last stable offsets or the log end offsets of partitions, for those whose leaders report them, and
    /// why a leader has not. A range is empty, unless the source's log ends in a gap of those offsets.
    pub(super) async fn ends(
        &self,
        image: &Image,
        keys: &[PartitionKey],
        wants_log_ends: bool,
    ) -> (Vec<(PartitionKey, Range<i64>)>, Option<String>) {
        let mut by_leader: SortedMap<BrokerId, Vec<(PartitionKey, i32)>> = SortedMap::new();
        let mut pace = self.core.rt.pace();
        for key in keys {
            if let Some(partition) = image.topics().partition(key.topic, key.partition)
                && let Some(leader) = partition.leader
            {
                by_leader.entry(leader).or_default().push((*key, partition.leader_epoch.0));
            }
            pace.visit(1).await;
        }
        let requests = by_leader.iter().map(async |(leader, keys)| {
            let mut ends = Vec::new();
            for keys in keys.chunks(PARTITIONS_PER_REQUEST) {
                let partitions = keys.iter().map(|(key, epoch)| CopiedPartition {
                    topic_id: key.topic.0,
                    partition: key.partition.0,
                    current_leader_epoch: *epoch,
                });
                let request = CopyGroupsRequest {
                    partitions: partitions.collect(),
                    wants_log_ends,
                    ..Default::default()
                };
                let response = self.send(*leader, request).await;
                let response = response.map_err(|failure| format!("broker {leader}: {failure}"))?;
                let gaps = response.offsets.into_iter().zip(response.beyond_gaps);
                let gaps = keys.iter().zip(gaps).map(|(it, (end, beyond))| (it.0, end..beyond));
                ends.extend(gaps.filter(|it| it.1.start >= 0));
            }
            Ok(ends)
        });
        let (mut all, mut failure) = (Vec::new(), None);
        for outcome in join_all(requests).await {
            match outcome {
                Ok(ends) => all.extend(ends),
                Err(why) => failure = Some(why),
            }
        }
        (all, failure)
    }
}

pub(super) const PARTITIONS_PER_REQUEST: usize = 500;
/// Outlasts a commit that times out.
const TIMEOUT: Duration = Duration::from_secs(15);
